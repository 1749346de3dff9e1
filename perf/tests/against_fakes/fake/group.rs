//! A fake coordinator for one consumer group. The first member gets all partitions for a while, and
//! the others get theirs once it has revoked them. A leaving member's partitions go to the next one
//! before the response is sent.

use std::time::{Duration, Instant};

use wire::list::List;
use wire::msg::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use wire::msg::find_coordinator::{Coordinator, FindCoordinatorRequest, FindCoordinatorResponse};
use wire::msg::offset_commit::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
};
use wire::writer::Writer;

use super::put;

#[derive(Default)]
pub(super) struct Group {
    /// How long the first member keeps all partitions.
    forms_after: Duration,
    since: Option<Instant>,
    members: Vec<String>,
    is_shared: bool,
    /// The index of the first member that left; it gets no more partitions.
    left: Option<usize>,
}

impl Group {
    pub(super) fn new(forms_after: Duration) -> Self {
        Self { forms_after, ..Self::default() }
    }

    /// Handles a heartbeat, and returns how long to delay the response.
    pub(super) fn heartbeat(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest<'_>,
        partitions: usize,
        w: &mut Writer,
        version: i16,
    ) -> Duration {
        let known = self.members.iter().position(|member| member == request.member_id);
        let number = known.unwrap_or_else(|| {
            self.members.push(request.member_id.to_owned());
            self.members.len() - 1
        });
        let has_formed = self.since.get_or_insert_with(Instant::now).elapsed() >= self.forms_after;
        if request.member_epoch == -1 {
            self.left.get_or_insert(number);
            put(&ConsumerGroupHeartbeatResponse::default(), w, version);
            return LEAVING;
        }
        let members = self.members.len();
        let share = |number| (number..partitions).step_by(members).map(|number| number as i32);
        let owned = request.topic_partitions.as_ref().and_then(List::first);
        let owned = owned.map(|topic| topic.partitions.len());
        self.is_shared |= has_formed && number == 0 && owned == Some(share(number).len());
        let mut partitions: Vec<i32> = match (number, has_formed) {
            _ if self.left == Some(number) => Vec::new(),
            (0, false) => (0..partitions as i32).collect(),
            _ if number == 0 || self.is_shared => share(number).collect(),
            _ => Vec::new(),
        };
        if let Some(left) = self.left
            && number == (left + 1) % members
        {
            partitions.extend(share(left));
        }
        let topics =
            [TopicPartitions { topic_id: super::TOPIC_ID, partitions: (&partitions).into() }];
        let response = ConsumerGroupHeartbeatResponse {
            member_id: Some(request.member_id),
            member_epoch: 1,
            heartbeat_interval_ms: 3000,
            assignment: Some(Assignment { topic_partitions: (&topics).into() }),
            ..Default::default()
        };
        put(&response, w, version);
        Duration::ZERO
    }
}

/// The delay of the response to a member that leaves.
const LEAVING: Duration = Duration::from_millis(100);

pub(super) fn find(request: &FindCoordinatorRequest<'_>, port: u16, w: &mut Writer, version: i16) {
    let coordinators = [Coordinator {
        key: request.coordinator_keys.first().expect("a group"),
        node_id: 1,
        host: "127.0.0.1",
        port: i32::from(port),
        ..Default::default()
    }];
    let coordinators = (&coordinators).into();
    put(&FindCoordinatorResponse { coordinators, ..Default::default() }, w, version);
}

pub(super) fn commit(request: &OffsetCommitRequest<'_>, w: &mut Writer, version: i16) {
    let topic = request.topics.first().expect("one topic");
    let kept = |partition_index| OffsetCommitResponsePartition { partition_index, error_code: 0 };
    let partitions: Vec<_> =
        topic.partitions.iter().map(|partition| kept(partition.partition_index)).collect();
    let topics = [OffsetCommitResponseTopic {
        name: topic.name,
        partitions: (&partitions).into(),
        ..Default::default()
    }];
    put(&OffsetCommitResponse { topics: (&topics).into(), ..Default::default() }, w, version);
}
