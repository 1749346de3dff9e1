//! Topics, records and objects go only by a command, or by the retention that the cluster has for them,
//! which no record of these runs reaches. A command that accepts a loss loses only what it names. A node
//! with data keeps its id against a node without.

use super::Report;
use crate::history::History;
use crate::history::operator::{Observation, Promise};

pub(super) fn check(history: &History, report: &mut Report) {
    let operator = &history.operator;
    for observation in &operator.observations {
        match observation {
            Observation::Topics { machine, listed, due } => {
                if let Some((name, _)) = due.iter().find(|(name, id)| listed.get(*name) != Some(id))
                {
                    report.violated(format!("machine {machine} has lost the topic {name}"));
                }
            }
            Observation::Read { at, sent, found, failure } => {
                let due = operator.readable(at).filter(|(index, _)| index < sent);
                let mut lost = due.filter(|(index, it)| found.get(&it.offset) != Some(index));
                let Some((_, first)) = lost.next() else { continue };
                report.violated(format!(
                    "{} acknowledged records of {at} cannot be read, the first at offset {}: {}",
                    lost.count() + 1,
                    first.offset,
                    failure.as_deref().unwrap_or("the log has other records")
                ));
            }
            Observation::LastCopies { machine, key, records } => {
                if records.iter().any(|it| operator.records[*it].promise >= Promise::Stored) {
                    report.violated(format!(
                        "machine {machine} has deleted {key}, the only copy of its records"
                    ));
                }
            }
            Observation::Displaced { id, machine, by } => report.violated(format!(
                "machine {machine} has the data of node {id}, but machine {by} has taken its id"
            )),
            Observation::Controllers { .. } | Observation::Well(_) => {}
        }
    }
}
