//! A StreamsGroupHeartbeat request, and the checks that need no group.

use wire::record::group::streams::{Endpoint, KeyValue};

use super::member::StreamsProfile;
use super::status::Rejection;
use super::tasks::{OffsetSums, Task, TaskLists};
use super::topology::{self, StreamsTopology};
use crate::group::GroupError;
use crate::group::commit::check_name;

/// A StreamsGroupHeartbeat request. `None` means "unchanged since the last heartbeat".
#[derive(Clone, Debug, Default)]
pub struct StreamsHeartbeat {
    pub group: String,
    /// The member id. A joining member also sends one.
    pub member: String,
    /// The member epoch: 0 to join, −1 to leave, −2 for a static member to leave temporarily.
    pub epoch: i32,
    /// The epoch of the endpoints that the member knows.
    pub endpoint_epoch: i32,
    /// The group instance id, for a static member.
    pub instance: Option<String>,
    pub rack: Option<String>,
    /// −1 means unchanged.
    pub rebalance_timeout_ms: i32,
    /// Only a joining member sends the topology.
    pub topology: Option<StreamsTopology>,
    /// The tasks that the member owns now.
    pub owned: Option<TaskLists>,
    pub process: Option<String>,
    pub endpoint: Option<Endpoint>,
    pub tags: Option<Vec<KeyValue>>,
    /// How far the member has read the changelogs of the tasks on its disk.
    pub offsets: Option<Vec<TaskOffset>>,
    /// Where those changelogs end.
    pub end_offsets: Option<Vec<TaskOffset>>,
    /// The member requests that all members stop.
    pub shutdown: bool,
    pub client_id: String,
    pub client_host: String,
}

/// The sum of the offsets in a task's changelogs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskOffset {
    pub subtopology: String,
    pub partition: i32,
    pub offset: i64,
}

/// The member epoch of a static member that has left temporarily.
pub(super) const LEFT_FOR_A_WHILE: i32 = -2;

impl StreamsHeartbeat {
    pub(super) fn joins(&self) -> bool {
        self.epoch == 0
    }

    /// Validates the request on its own. The messages are Kafka's.
    pub(super) fn check(&self) -> Result<(), Rejection> {
        let is_blank = |text: &str| text.trim().is_empty();
        let has_no_tasks = self.owned.as_ref().is_some_and(|it| *it == TaskLists::default());
        let mut subtopologies = self.topology.iter().flat_map(|it| &it.subtopologies);
        let breaches = [
            (
                subtopologies.any(|it| !it.source_topic_regex.is_empty()),
                "Regular expressions for source topics are not supported yet.",
            ),
            (is_blank(&self.member), "MemberId can't be empty."),
            (is_blank(&self.group), "GroupId can't be empty."),
            (self.instance.as_deref().is_some_and(is_blank), "InstanceId can't be empty."),
            (self.rack.as_deref().is_some_and(is_blank), "RackId can't be empty."),
            (
                self.joins() && self.rebalance_timeout_ms == -1,
                "RebalanceTimeoutMs must be provided in first request.",
            ),
            (
                self.joins() && !has_no_tasks,
                "ActiveTasks, StandbyTasks and WarmupTasks must be empty when (re-)joining.",
            ),
            (
                self.joins() && self.topology.is_none(),
                "Topology must be non-null when (re-)joining.",
            ),
            (
                self.epoch == LEFT_FOR_A_WHILE && self.instance.is_none(),
                "InstanceId can't be null.",
            ),
            (self.epoch < LEFT_FOR_A_WHILE, "MemberEpoch must be greater than or equal to -2."),
            (
                !self.joins() && self.topology.is_some(),
                "Topology can only be provided when (re-)joining.",
            ),
        ];
        if let Some((_, message)) = breaches.into_iter().find(|(is_breach, _)| *is_breach) {
            return Err(GroupError::InvalidRequest(message).into());
        }
        check_name(&self.group)?;
        check_name(&self.member)?;
        self.topology
            .as_ref()
            .map_or(Ok(()), topology::validate)
            .map_err(Rejection::invalid_topology)
    }

    /// The member's new profile: the request's fields, with the unchanged ones taken from `former`.
    pub(super) fn profile(&self, former: Option<&StreamsProfile>) -> StreamsProfile {
        let new =
            || StreamsProfile { instance_id: None, rack_id: None, ..StreamsProfile::default() };
        let former = former.cloned().unwrap_or_else(new);
        let tags = self.tags.clone().map(|mut tags| {
            tags.sort_by(|a, b| a.key.cmp(&b.key));
            tags.dedup_by(|a, b| a.key == b.key);
            tags
        });
        StreamsProfile {
            instance_id: self.instance.clone().or(former.instance_id),
            rack_id: self.rack.clone().or(former.rack_id),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout_ms: match self.rebalance_timeout_ms {
                -1 => former.rebalance_timeout_ms,
                ms => ms,
            },
            topology_epoch: self.topology.as_ref().map_or(former.topology_epoch, |it| it.epoch),
            process_id: self.process.clone().unwrap_or(former.process_id),
            // A member that joins without an endpoint has none.
            user_endpoint: self.endpoint.clone().or(former.user_endpoint.filter(|_| !self.joins())),
            client_tags: tags.unwrap_or(former.client_tags),
        }
    }
}

pub(super) fn offset_sums(offsets: Vec<TaskOffset>) -> OffsetSums {
    let sum = |it: TaskOffset| {
        (Task { subtopology: it.subtopology.into(), partition: it.partition }, it.offset)
    };
    offsets.into_iter().map(sum).collect()
}
