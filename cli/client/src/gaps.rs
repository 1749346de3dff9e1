//! What a command could not find out on an ill cluster. It prints the rest, and then fails with this.

use anyhow::{Result, bail};

use crate::cause::Cause;
use crate::cluster::{Cluster, Topic};
use crate::conn::Conn;

/// The missing parts of a command's output.
#[derive(Debug, Default)]
pub struct Gaps {
    list: Vec<String>,
    cause: Option<Cause>,
}

impl Gaps {
    pub fn add(&mut self, gap: String) {
        self.list.push(gap);
    }

    pub fn list(&self) -> &[String] {
        &self.list
    }

    /// The cause of the first error that was recorded.
    pub fn cause(&self) -> Option<Cause> {
        self.cause
    }

    /// The value, or `None` after recording the error.
    pub fn keep<T>(&mut self, outcome: Result<T>) -> Option<T> {
        outcome.map_err(|error| self.record(&error)).ok()
    }

    fn record(&mut self, error: &anyhow::Error) {
        self.cause.get_or_insert(Cause::of(error));
        self.add(format!("{error:#}"));
    }

    /// Records the topic's partitions that have no leader, with what that means.
    pub fn add_offline(&mut self, topic: &Topic, consequence: &str) {
        if let Some(offline) = topic.offline() {
            self.add(format!("{offline}{consequence}; see odradek status"));
        }
    }

    /// Lists `what` at every broker that responds. Coordinators have their state in `internal_topic`,
    /// so the items of its offline partitions are listed by no broker.
    pub(crate) fn list_at_brokers<T>(
        &mut self,
        cluster: &mut Cluster,
        (what, internal_topic): (&str, &str),
        mut list: impl FnMut(&mut Conn) -> Result<Vec<T>>,
    ) -> Result<Vec<T>> {
        let mut listed = Vec::new();
        if let Some(topic) = cluster.topics()?.iter().find(|it| it.name == internal_topic) {
            self.add_offline(topic, &format!(", so the {what} that they hold are missing"));
        }
        for id in cluster.known_brokers() {
            let found = cluster.on_broker(id, &mut list);
            let found = found.map_err(|error| error.context(format!("{what} of broker {id}")));
            listed.extend(self.keep(found).into_iter().flatten());
        }
        Ok(listed)
    }

    /// Fails if anything is missing.
    pub fn finish(mut self) -> Result<()> {
        if self.list.len() > SHOWN_MAX {
            let more = self.list.split_off(SHOWN_MAX).len();
            self.add(format!("and {more} more"));
        }
        match self.list.is_empty() {
            true => Ok(()),
            false => bail!("{}", self.list.join("\n  ")),
        }
    }
}

const SHOWN_MAX: usize = 20;

#[cfg(test)]
mod tests {
    use wire::error_code::ErrorCode;

    use super::*;
    use crate::conn::check;

    #[test]
    fn a_cause_outlasts_a_context_and_a_list_of_gaps() {
        let error = Cause::Conflict.error("busy").context("nothing was changed");
        assert_eq!(Cause::of(&error), Cause::Conflict);
        assert_eq!(format!("{error:#}"), "nothing was changed: busy");
        let mut gaps = Gaps::default();
        gaps.keep(check(ErrorCode::GROUP_AUTHORIZATION_FAILED.0, "a release"));
        gaps.keep(Err::<(), _>(error));
        assert_eq!(gaps.cause(), Some(Cause::Denied));
    }
}
