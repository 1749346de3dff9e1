//! The metadata quorum has one leader in each epoch, and a controller votes for one candidate in each epoch.

use std::collections::BTreeMap;

use replication::fact::Fact;

use super::Report;
use crate::history::{History, Step};

pub(super) fn check(history: &History, report: &mut Report) {
    let (mut leaders, mut votes) = (BTreeMap::new(), BTreeMap::new());
    for step in &history.steps {
        match step {
            Step::Reported(node, Fact::LedQuorum(epoch)) => {
                let first = *leaders.entry(epoch).or_insert(node);
                if first != node {
                    report.violated(format!(
                        "controllers {first} and {node} led the quorum in epoch {epoch}"
                    ));
                }
            }
            Step::Reported(node, Fact::Voted { epoch, candidate }) => {
                let first = *votes.entry((node, epoch)).or_insert(candidate);
                if first != candidate {
                    report.violated(format!(
                        "controller {node} voted for {first} and for {candidate} in epoch {epoch}"
                    ));
                }
            }
            _ => {}
        }
    }
}
