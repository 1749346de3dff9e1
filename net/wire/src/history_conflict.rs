//! The words for a conflict between two histories, which the nodes' logs and `odradek status` share.

use crate::msg::describe_facts::HistoryConflict;

impl HistoryConflict {
    /// The conflict in the words of the logs and of `odradek status`.
    #[must_use]
    pub fn describe(&self) -> String {
        let Self { leader, leader_end, node, node_end, .. } = *self;
        let theirs =
            if leader_end < 0 { String::new() } else { format!(" up to offset {leader_end}") };
        let fencing = match self.is_leader_stale {
            true => {
                ". The active controller's history began on an outdated or empty disk, so it fences all its brokers"
            }
            false => "",
        };
        format!(
            "node {node} has another history than its cluster: it has committed metadata up to offset \
             {node_end}, and the active controller, node {leader}, other metadata{theirs}. What clients \
             write to one history is missing in the other{fencing}"
        )
    }

    /// The advice for the operator. It prefers neither side, because a log also grows while its cluster is idle.
    #[must_use]
    pub fn remedy(&self) -> &'static str {
        "stop the producers, keep the disks of all nodes, and choose a history by \"Two histories\" in the manual"
    }
}
