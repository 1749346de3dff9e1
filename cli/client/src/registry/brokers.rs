//! The cluster's own registry, reached over the Kafka protocol with the client's usual login.

use anyhow::{Error, Result};
use wire::error_code::ErrorCode;
use wire::msg::schema_registry::{SchemaRegistryRequest, SchemaRegistryResponse};

use super::transport::Transport;
use crate::cause::decisive;
use crate::cluster::Cluster;
use crate::conn::{Access, check_with};

pub(super) struct Brokers {
    access: Access,
    is_brief: bool,
    /// A connection that has served the last call, and its broker; `None` is the bootstrap server.
    serving: Option<(Cluster, Option<i32>)>,
}

/// No broker serves a registry.
#[derive(Debug, thiserror::Error)]
enum Off {
    #[error(
        "the cluster's schema registry is off, or the brokers that serve it are down; start a broker with \
         odradek.registry.listener=HOST:PORT, or give the command another registry with --registry URL"
    )]
    Disabled,
    #[error(
        "these brokers have no schema registry: they are Apache Kafka, or an Odradek from before \
         odradek.registry.listener; give the command another registry with --registry URL"
    )]
    Unsupported,
}

/// Whether a call failed because no broker serves a registry.
pub fn is_off(error: &Error) -> bool {
    error.is::<Off>()
}

impl Brokers {
    pub(super) fn new(access: Access, is_brief: bool) -> Self {
        Self { access, is_brief, serving: None }
    }

    /// Finds a broker that serves the registry. It probes with a read, so no write is sent twice.
    fn find(&mut self) -> Result<(Cluster, Option<i32>)> {
        let connect = if self.is_brief { Cluster::connect_briefly } else { Cluster::connect };
        let mut cluster = connect(self.access.clone())?;
        // This learns the brokers without listing all topics.
        cluster.topics_of([])?;
        if !self.access.servers.contains(',') {
            self.access = cluster.lasting_access();
        }
        let (mut failure, mut off, mut loading) = (None, Off::Unsupported, None);
        let probe = SchemaRegistryRequest { method: "GET", target: "/", body: &[] };
        for broker in [None].into_iter().chain(cluster.known_brokers().into_iter().map(Some)) {
            match send_to(&mut cluster, broker, &probe).map_err(Error::downcast::<Off>) {
                Ok((503, _)) => loading = Some(broker),
                Ok(_) => return Ok((cluster, broker)),
                Err(Ok(Off::Disabled)) => off = Off::Disabled,
                Err(Ok(Off::Unsupported)) => {}
                Err(Err(error)) => failure = Some(decisive(failure, error)),
            }
        }
        match loading {
            Some(broker) => Ok((cluster, broker)),
            None => Err(failure.unwrap_or_else(|| off.into())),
        }
    }
}

impl Transport for Brokers {
    fn send(&mut self, method: &str, target: &str, body: &str) -> Result<(u16, Vec<u8>)> {
        let (mut cluster, broker) = match self.serving.take() {
            Some(serving) => serving,
            None => self.find()?,
        };
        let request = SchemaRegistryRequest { method, target, body: body.as_bytes() };
        let response = send_to(&mut cluster, broker, &request)?;
        self.serving = Some((cluster, broker));
        Ok(response)
    }
}

fn send_to(
    cluster: &mut Cluster,
    broker: Option<i32>,
    request: &SchemaRegistryRequest<'_>,
) -> Result<(u16, Vec<u8>)> {
    let conn = match broker {
        Some(id) => cluster.broker(id)?,
        None => cluster.any(),
    };
    conn.version::<SchemaRegistryRequest<'_>>().map_err(|_| Off::Unsupported)?;
    let response: SchemaRegistryResponse<'_> = conn.call(request)?;
    if ErrorCode(response.error_code) == ErrorCode::UNSUPPORTED_VERSION {
        return Err(Off::Disabled.into());
    }
    check_with(response.error_code, response.error_message, "the schema registry")?;
    Ok((response.status.unsigned_abs(), response.body.to_vec()))
}
