//! Collects the state and the lag of mirrors from all brokers.

use std::time::Duration;

use anyhow::{Result, bail};
use operations::mirrors::{self, MirrorSummary};
use operations::survey::Survey;
use wire::msg::describe_facts::section;

use crate::conn::Access;
use crate::facts;

/// All mirrors, sorted by name, and the survey that they come from. It returns within `limit`, and needs
/// neither an active controller nor all brokers: what is missing makes a lag unknown.
pub fn gather(access: &Access, limit: Duration) -> Result<(Survey, Vec<MirrorSummary>)> {
    let survey = facts::survey(access, section::MIRRORS, limit)?;
    if !survey.nodes.values().flatten().any(|it| it.has(section::MIRRORS)) {
        match survey.nodes.iter().find_map(|(id, facts)| Some((id, facts.as_ref().err()?))) {
            Some((id, why)) => {
                bail!("no node has described its mirrors: node {id} {why}; see odradek status")
            }
            None => bail!(
                "the nodes at {} run Kafka; name the cluster that holds \
                 the copy with --bootstrap-server",
                survey.first.1
            ),
        }
    }
    let mirrors = mirrors::of_survey(&survey);
    Ok((survey, mirrors))
}
