//! A share consumer's requests to the group coordinator, and the group's configuration.

use std::time::Duration;

use wire::error_code::ErrorCode;
use wire::msg::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};
use wire::msg::share_group_heartbeat::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use super::{Consumer, GROUP};
use crate::workload::admin::SHARED;
use crate::workload::{Client, Scene};

/// One member id, and its place in the group.
pub(super) struct Membership {
    pub(super) id: String,
    epoch: i32,
    pub(super) assigned: Vec<i32>,
    beat_at: Duration,
    /// Whether the next heartbeat names the topics, which makes its response have the assignment.
    subscribes: bool,
    /// Whether a request of a share session got no response. It may yet arrive, and end locks that the
    /// member has acquired since.
    pub(super) has_lost_request: bool,
}

impl Membership {
    pub(super) fn new(scene: &Scene) -> Self {
        Self {
            id: format!("worker{}", scene.number()),
            epoch: 0,
            assigned: Vec::new(),
            beat_at: Duration::ZERO,
            subscribes: true,
            has_lost_request: false,
        }
    }
}

impl Consumer {
    /// Sends a heartbeat if one is due. Like Kafka's consumer, it keeps fetching while the coordinator is
    /// away.
    pub(super) async fn beat_if_due(&mut self) {
        if self.client.scene.now() < self.membership.beat_at {
            return;
        }
        let response = self.beat(self.membership.epoch).await;
        let (scene, member) = (&self.client.scene, &mut self.membership);
        member.subscribes = true;
        member.beat_at = scene.now() + RETRY_INTERVAL;
        let Some(Beat { code, epoch, interval, assignment }) = response else { return };
        scene.say(|| format!("{}: {code}, epoch {epoch}, {assignment:?}", member.id));
        match code {
            ErrorCode::NONE => {
                (member.epoch, member.subscribes) = (epoch, false);
                member.beat_at = scene.now() + interval;
                if let Some(assignment) = assignment {
                    member.assigned = assignment;
                }
            }
            ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::FENCED_MEMBER_EPOCH => {
                member.epoch = 0;
                member.assigned.clear();
            }
            ErrorCode::NOT_COORDINATOR
            | ErrorCode::COORDINATOR_NOT_AVAILABLE
            | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS => {
                // That also creates `__consumer_offsets`.
                self.client.find_coordinator(GROUP).await;
            }
            _ => scene.violate("alive", format!("the heartbeat of {} gets {code}", member.id)),
        }
    }

    /// Closes the share sessions, leaves the group, and continues as a new member.
    pub(super) async fn leave(&mut self) {
        while !self.sessions.is_empty() {
            self.acknowledge(true).await;
        }
        self.beat(LEAVE_GROUP_EPOCH).await;
        self.membership = Membership::new(&self.client.scene);
    }

    async fn beat(&mut self, member_epoch: i32) -> Option<Beat> {
        let request = ShareGroupHeartbeatRequest {
            group_id: GROUP,
            member_id: &self.membership.id,
            member_epoch,
            subscribed_topic_names: self.membership.subscribes.then(|| vec![SHARED].into()),
            ..ShareGroupHeartbeatRequest::default()
        };
        self.client.turn_to_coordinator(GROUP).await;
        let response = self.client.call(1, &request, |cur, version| {
            let response = ShareGroupHeartbeatResponse::decode(cur, version)?;
            let assignment = response.assignment.map(|assignment| {
                let topics = assignment.topic_partitions.iter();
                topics.flat_map(|topic| topic.partitions.iter().collect::<Vec<_>>()).collect()
            });
            let interval_ms = response.heartbeat_interval_ms.unsigned_abs();
            let interval = Duration::from_millis(interval_ms.into());
            let (code, epoch) = (ErrorCode(response.error_code), response.member_epoch);
            Ok(Beat { code, epoch, interval, assignment })
        });
        response.await
    }
}

/// A heartbeat response.
struct Beat {
    code: ErrorCode,
    epoch: i32,
    interval: Duration,
    assignment: Option<Vec<i32>>,
}

impl Client {
    /// Makes the group begin at the log start offset, and sets its backoff. Returns whether that has
    /// succeeded.
    pub(super) async fn configure_share_group(&mut self, backoff_ms: u64) -> bool {
        let backoff = backoff_ms.to_string();
        let set = |name, value| AlterableConfig { name, config_operation: 0, value: Some(value) };
        let configs = vec![
            set("share.auto.offset.reset", "earliest"),
            set("odradek.share.retry.backoff.ms", backoff.as_str()),
            set("errors.deadletterqueue.topic.name", ""),
        ];
        let group = AlterConfigsResource {
            resource_type: GROUP_RESOURCE,
            resource_name: GROUP,
            configs: configs.into(),
        };
        let request =
            IncrementalAlterConfigsRequest { resources: vec![group].into(), validate_only: false };
        self.turn_to_any();
        let code = self.call(1, &request, |cur, version| {
            let response = IncrementalAlterConfigsResponse::decode(cur, version)?;
            Ok(response.responses.first().map(|it| ErrorCode(it.error_code)))
        });
        let code = code.await.flatten();
        self.scene.say(|| format!("configure {GROUP}: {code:?}"));
        code == Some(ErrorCode::NONE)
    }
}

/// The member epoch that means leaving the group.
const LEAVE_GROUP_EPOCH: i32 = -1;
const GROUP_RESOURCE: i8 = 32;
const RETRY_INTERVAL: Duration = Duration::from_millis(10);
