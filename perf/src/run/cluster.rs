//! Reaches a run's cluster after some of its nodes have gone, and deletes the run's topics there.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};

use super::RunOptions;
use crate::access::Access;
use crate::control::Control;
use crate::start::Farewell;

/// The brokers that a cluster had when the run began.
#[derive(Clone, Debug)]
pub(super) struct Cluster {
    pub(super) brokers: Vec<(i32, SocketAddr)>,
    bootstrap: String,
    access: Access,
    retries: bool,
}

impl Cluster {
    pub(super) fn find(control: &mut Control, options: &RunOptions) -> Result<Self> {
        let mut brokers = control.brokers()?;
        brokers.sort();
        let RunOptions { bootstrap, access, retries, .. } = options.clone();
        Ok(Self { brokers, bootstrap, access, retries })
    }

    /// The bootstrap servers come last, because they are usually among the brokers.
    pub(super) fn servers(&self) -> Vec<String> {
        let brokers = self.brokers.iter().map(|(_, address)| address.to_string());
        brokers.chain([self.bootstrap.clone()]).collect()
    }

    /// Whether no network lies between the load and the brokers.
    pub(super) fn is_local(&self) -> bool {
        self.brokers.iter().all(|(_, address)| address.ip().is_loopback())
    }

    /// Opens a new connection: to the bootstrap server or, in a run with retries, to any broker.
    pub(super) fn open(&self) -> Result<Control> {
        match self.retries {
            true => Control::open(&self.responding()?.address().to_string(), &self.access),
            false => Control::open(&self.bootstrap, &self.access),
        }
    }

    /// A connection that waits only briefly, to the first broker that responds.
    fn responding(&self) -> Result<Control> {
        let (access, mut first) = (self.access.within(RESPONSE_LIMIT), None);
        for server in self.servers() {
            match Control::open(&server, &access) {
                Ok(control) => return Ok(control),
                Err(error) => _ = first.get_or_insert(error),
            }
        }
        Err(first.unwrap_or_else(|| anyhow!("the cluster has no broker")))
    }

    /// Does `work` on a new connection. In a run with retries, it is repeated while a failover may last.
    pub(super) fn with<T>(
        &self,
        mut work: impl FnMut(&mut Control) -> Result<T>,
        waiting: impl Fn(&anyhow::Error),
    ) -> Result<T> {
        let deadline = Instant::now() + FAILOVER_LIMIT;
        loop {
            match self.open().and_then(|mut control| work(&mut control)) {
                Err(error) if self.retries && Instant::now() < deadline => waiting(&error),
                outcome => return outcome,
            }
            thread::sleep(Duration::from_secs(1));
        }
    }

    /// Until the result is dropped, a signal deletes the topics of the run whose first topic is `name`.
    pub(super) fn clean_up_on_signal(&self, name: &str, keep: bool) -> Result<Farewell> {
        let (cluster, name) = (self.clone(), name.to_owned());
        Ok(Farewell::new(move || {
            if keep {
                return format!("The run was interrupted. Its topic {name} stays, as --keep asks.");
            }
            match cluster.responding().and_then(|mut control| delete_all(&mut control, &name)) {
                Ok(()) => format!("The run was interrupted. Its topic {name} was deleted."),
                Err(error) => format!("The run was interrupted, and {}", left(&name, &error)),
            }
        })?)
    }
}

/// Finds the topics by their names, because one may be being created right now.
fn delete_all(control: &mut Control, name: &str) -> Result<()> {
    let mut topics = control.topic_names()?;
    topics
        .retain(|it| it.strip_prefix(name).is_some_and(|it| it.is_empty() || it.starts_with('-')));
    topics.iter().try_for_each(|topic| control.delete_topic_named(topic))
}

/// Tells the user of topics that could not be deleted.
pub(super) fn left(name: &str, error: &anyhow::Error) -> String {
    format!(
        "the topic {name} may be left in the cluster ({error:#}): delete it, and any others whose \
         names begin so, with `odradek topic delete`"
    )
}

const RESPONSE_LIMIT: Duration = Duration::from_secs(10);
const FAILOVER_LIMIT: Duration = Duration::from_secs(30);
