//! No node ever joins a cluster that its operator did not name, whichever node calls its address or responds at
//! another one. So the pods of two releases never have the same cluster id.

use super::Report;
use crate::history::History;

pub(super) fn check(history: &History, report: &mut Report) {
    let members = &history.operator.network.members;
    for (index, later) in members.iter().enumerate() {
        let first = members[..index].iter().find(|it| it.cluster_id == later.cluster_id);
        if let Some(first) = first.filter(|it| it.release != later.release) {
            report.violated(format!(
                "{} has joined the cluster of {}, although its --join names only its own release",
                later.pod, first.pod
            ));
        }
    }
}
