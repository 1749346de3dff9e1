//! The topics of a run under pressure. Broker 1 bears most of the load, and one of the other two stalls.

use std::time::Duration;

use wire::error_code::ErrorCode;
use wire::msg::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
    CreateTopicsResponse,
};

use super::line::first_error;
use crate::history::Place;
use crate::workload::{Client, Scene};

/// A topic of the load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    /// A few partitions on all brokers.
    Narrow,
    /// Many partitions on all brokers.
    Wide,
    /// A few partitions on all brokers, led by the other broker that does not stall. So two leaders under
    /// load follow each other.
    Back,
    /// A few partitions without a replica on the broker that stalls.
    Apart,
    /// Many partitions that only broker 1 has.
    WideApart,
    /// The groups' offsets, on all brokers.
    Offsets,
}

/// Where the topics are.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    /// The broker that stalls: 2 or 3. It leads no partition of the load.
    pub(crate) victim: i32,
    /// The number of partitions of the wide topics.
    pub(crate) width: i32,
}

impl Target {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Narrow => "narrow",
            Self::Wide => "wide",
            Self::Back => "back",
            Self::Apart => "apart",
            Self::WideApart => "wide-apart",
            Self::Offsets => "__consumer_offsets",
        }
    }

    /// The first `count` partitions.
    pub(super) fn places(self, scene: &Scene, count: i32) -> Vec<Place> {
        let topics = scene.topics.borrow();
        let topic = topics.iter().find(|it| it.name == self.name()).expect("created at the start");
        let place = |partition| Place { topic: topic.id, partition };
        (0..count.min(topic.partitions)).map(place).collect()
    }
}

impl Layout {
    /// The brokers that have the topic, with the leader first.
    pub(super) fn replicas(self, target: Target) -> &'static [i32] {
        match (target, self.victim) {
            (Target::Narrow | Target::Wide | Target::Offsets, _) => &[1, 2, 3],
            (Target::Back, 2) => &[3, 1, 2],
            (Target::Back, _) => &[2, 1, 3],
            (Target::Apart, 2) => &[1, 3],
            (Target::Apart, _) => &[1, 2],
            (Target::WideApart, _) => &[1],
        }
    }

    pub(super) fn leader(self, target: Target) -> i32 {
        self.replicas(target)[0]
    }

    fn partitions(self, target: Target) -> i32 {
        match target {
            Target::Wide | Target::WideApart => self.width,
            Target::Narrow => 4,
            Target::Back | Target::Apart | Target::Offsets => 2,
        }
    }
}

impl Client {
    /// Creates the topics, and waits until they serve.
    pub(crate) async fn create_targets(&mut self, layout: Layout, targets: &[Target]) {
        let topic = |target: &Target| {
            let replicas = layout.replicas(*target);
            let assignment = |partition_index| CreatableReplicaAssignment {
                partition_index,
                broker_ids: replicas.to_vec().into(),
            };
            let (name, value) = match target {
                Target::Offsets => ("cleanup.policy", "compact"),
                _ => ("min.insync.replicas", if replicas.len() == 1 { "1" } else { "2" }),
            };
            CreatableTopic {
                name: target.name(),
                num_partitions: -1,
                replication_factor: -1,
                assignments: (0..layout.partitions(*target)).map(assignment).collect(),
                configs: vec![CreatableTopicConfig { name, value: Some(value) }].into(),
            }
        };
        let topics = targets.iter().map(topic).collect();
        let request = CreateTopicsRequest { topics, ..CreateTopicsRequest::default() };
        let created = self.call(7, &request, |cur, version| {
            let response = CreateTopicsResponse::decode(cur, version)?;
            Ok(first_error(response.topics.iter().map(|topic| topic.error_code)))
        });
        match created.await {
            Some(ErrorCode::NONE) => self.wait_until_converged().await,
            code => self.scene.violate("alive", format!("the topics are not created: {code:?}")),
        }
        self.list_topics().await;
        self.scene.rt.sleep(FOLLOWERS_START).await;
    }

    /// Audits the first and the last partitions of each topic. All of a wide topic would take longer than
    /// the load.
    pub(crate) async fn audit_sample(&mut self) {
        self.list_topics().await;
        let topics = self.scene.topics.borrow().clone();
        for topic in topics {
            for partition in
                (0..topic.partitions).filter(|it| *it < 4 || it + 1 == topic.partitions)
            {
                let place = Place { topic: topic.id, partition };
                if !self.append(place).await || !self.read_all(place).await {
                    return;
                }
            }
        }
        self.audit_copies().await;
    }
}

/// A follower that requests a partition before its leader has opened it backs off for a second.
const FOLLOWERS_START: Duration = Duration::from_millis(1_200);
