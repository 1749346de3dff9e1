//! At most one cluster with a given id acknowledges writes, once its nodes can reach each other. Nodes
//! that are started to form one cluster never form two, whatever their ids.

use super::Report;
use crate::history::History;
use crate::history::operator::Observation;

pub(super) fn check(history: &History, report: &mut Report) {
    let members = &history.operator.network.members;
    for (index, later) in members.iter().enumerate() {
        let first = members.iter().find(|it| it.release == later.release).unwrap_or(later);
        // A pod in the cluster of another release is the matter of `named_cluster`.
        let is_new = members[..index].iter().all(|it| it.cluster_id != later.cluster_id);
        if is_new && first.cluster_id != later.cluster_id {
            report.violated(format!("{} and {} are in two clusters", first.pod, later.pod));
        }
    }
    for observation in &history.operator.observations {
        let Observation::Controllers { active, is_founding } = observation else { continue };
        let active: Vec<_> = active.iter().filter(|it| it.accepts_writes).collect();
        for (index, one) in active.iter().enumerate() {
            for other in &active[index + 1..] {
                let both = format!("machines {} and {}", one.machine, other.machine);
                if *is_founding {
                    report.violated(format!("{both} have each begun a cluster"));
                } else if one.cluster_id == other.cluster_id {
                    report.violated(format!(
                        "{both} are both active controllers of cluster {}, and acknowledge writes",
                        one.cluster_id
                    ));
                }
            }
        }
    }
}
