//! What the controller moves replicas for, and the plan for it.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use config::Config;
use config::tier::METADATA_TOPIC;
use engine::ids::BrokerId;
use lean::{SortedMap, SortedSet};

use crate::balance::{self, Cluster, Move, Obstacle, Partition, Reason};
use crate::controller::Controller;
use crate::controller::agreement::accepts_replicas;
use crate::controller::defaults::REPLICAS;
use crate::controller::notes::Note;
use crate::controller::reassign::original_replicas;
use crate::controller::shortfall::Shortfall;
use crate::image::Image;
use crate::names::SCHEMAS;
use crate::names::TRANSACTIONS;

/// A reason to move replicas that somebody has asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Goal {
    /// In a cluster that grows by `--join`, the internal topics get these numbers of replicas.
    InternalTopics { offsets: usize, transactions: usize, share_state: usize, tier: usize },
    /// These topics, whose replication factor nobody has chosen, get three replicas.
    ThreeReplicas(SortedSet<Arc<str>>),
    /// These brokers have joined, and get their share.
    Share(Vec<BrokerId>),
    /// Continuous balancing is switched on.
    Balance,
}

/// The moves towards a goal.
#[derive(Clone, Debug, Default)]
pub struct PlannedMoves {
    pub(super) moves: VecDeque<Waiting>,
    /// Whether these moves reach the goal.
    pub(super) is_complete: bool,
    pub(super) obstacle: Option<Obstacle>,
}

/// A move that has not started.
#[derive(Clone, Debug)]
pub(super) struct Waiting {
    pub(super) planned: Move,
    /// The bytes per second by which the move's partition grows.
    pub(super) bytes_in: u64,
    /// Whether the move's partition rejects writes with `acks=all` during the copy.
    pub(super) pauses: bool,
}

impl Goal {
    /// The goal for the internal topics, if one of their partitions could have more replicas.
    pub(super) fn internal_topics(controller: &Controller) -> Option<Self> {
        let (image, config) = (controller.image(), controller.config());
        if !Note::Joinable.is_set(image) {
            return None;
        }
        let usable = image.brokers().iter().filter(|it| is_usable(image, it.id)).count();
        let wanted = |factor: i16| usable.min(factor.unsigned_abs().into());
        let offsets = wanted(config.offsets_topic_replication_factor);
        let transactions = wanted(config.transaction_state_log_replication_factor);
        let share_state = wanted(config.share().state_topic_replication_factor);
        let tier = wanted(config.tier_settings().metadata_replication_factor);
        let lacks = |name: &str, wanted: usize| {
            let mut partitions =
                image.topics().named(name).into_iter().flat_map(|it| it.partitions());
            partitions.any(|(_, it)| it.leader.is_some() && it.replicas.len() < wanted)
        };
        (lacks(OFFSETS, offsets)
            || lacks(SCHEMAS, offsets)
            || lacks(TRANSACTIONS, transactions)
            || lacks(SHARE_STATE, share_state)
            || lacks(METADATA_TOPIC, tier))
        .then_some(Self::InternalTopics { offsets, transactions, share_state, tier })
    }

    /// The goal for the topics that had too few brokers at their creation, if there are enough now.
    pub(super) fn three_replicas(controller: &Controller) -> Option<Self> {
        let (image, config) = (controller.image(), controller.config());
        image.brokers().iter().filter(|it| is_usable(image, it.id)).nth(REPLICAS - 1)?;
        let lacking = Shortfall::all(image).filter(|(topic, shortfall)| {
            let sizes = topic.partitions().filter(|(_, it)| it.leader.is_some());
            let fewest = sizes.map(|(_, it)| original_replicas(it).len()).min().unwrap_or(REPLICAS);
            // With fewer replicas than its minimum, a topic rejects writes during a copy. `status` reports
            // such a topic, and the operator chooses the moment.
            *shortfall == Shortfall::Replicas
                && fewest < REPLICAS
                && image.configs().of_topic(config, &topic.name).min_insync_replicas as usize
                    <= fewest
        });
        let topics: SortedSet<_> = lacking.map(|(topic, _)| Arc::clone(&topic.name)).collect();
        (!topics.is_empty()).then_some(Self::ThreeReplicas(topics))
    }

    /// Whether the plan for `planned` still serves this goal. The topics that have their replicas leave the goal
    /// one by one, and so does one whose factor is chosen, which changes its partitions and thus ends their moves.
    pub(super) fn continues(&self, planned: &Self) -> bool {
        self == planned
            || matches!((self, planned), (Self::ThreeReplicas(_), Self::ThreeReplicas(_)))
    }

    /// The goal for the brokers that await their share and can take it.
    pub(super) fn share(image: &Image) -> Option<Self> {
        let waiting = Note::all(image).filter_map(|(note, _)| match note {
            Note::AwaitsShare(id) if is_usable(image, id) => Some(id),
            _ => None,
        });
        Some(waiting.collect::<Vec<_>>()).filter(|it| !it.is_empty()).map(Self::Share)
    }

    /// The goal's rank: the lowest is pursued first.
    pub(super) fn rank(&self) -> usize {
        match self {
            Self::InternalTopics { .. } => 0,
            Self::ThreeReplicas(_) => 1,
            Self::Share(_) => 2,
            Self::Balance => 3,
        }
    }

    /// Plans the moves. This can take a second, so the shell runs it on another thread.
    #[must_use]
    pub fn plan(&self, cluster: &Cluster) -> PlannedMoves {
        let plan = match self {
            &Self::InternalTopics { offsets, transactions, share_state, tier } => {
                let wanted = |partition: &Partition| match &*partition.topic {
                    OFFSETS | SCHEMAS => offsets,
                    TRANSACTIONS => transactions,
                    SHARE_STATE => share_state,
                    METADATA_TOPIC => tier,
                    _ => 0,
                };
                Ok(balance::add_replicas(cluster, wanted))
            }
            Self::ThreeReplicas(topics) => {
                let wanted = |it: &Partition| if topics.contains(&it.topic) { REPLICAS } else { 0 };
                Ok(balance::add_replicas(cluster, wanted))
            }
            Self::Share(brokers) => balance::share(cluster, brokers),
            Self::Balance => Ok(balance::balance(cluster)),
        };
        let plan = match plan {
            Ok(plan) => plan,
            Err(obstacle) => {
                return PlannedMoves { obstacle: Some(obstacle), ..PlannedMoves::default() };
            }
        };
        // A few partitions that stay ill must not keep a share open for ever.
        let is_lasting = |it: &Obstacle| matches!(it, Obstacle::MinIsr { .. });
        let is_complete = *self == Self::Balance
            || plan.obstacles.iter().all(is_lasting)
                && plan.skipped * 10 <= cluster.partitions.len();
        let notable =
            cluster.partitions.iter().filter(|it| it.bytes_in > 0 || it.pauses_for_copy());
        let notable: SortedMap<_, _> = notable.map(|it| ((it.topic.clone(), it.id), it)).collect();
        // Kafka's keys decide when preferred leaders return.
        let moves = plan.moves.into_iter().filter(|it| it.reason != Reason::PreferredLeader);
        let moves = moves.map(|planned| {
            let found = notable.get(&(planned.topic.clone(), planned.partition));
            let pauses = planned.bytes > 0 && found.is_some_and(|it| it.pauses_for_copy());
            Waiting { planned, bytes_in: found.map_or(0, |it| it.bytes_in), pauses }
        });
        PlannedMoves {
            moves: moves.collect(),
            is_complete,
            obstacle: plan.obstacles.into_iter().next(),
        }
    }
}

impl fmt::Display for Goal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InternalTopics { .. } => f.write_str("add replicas to the internal topics"),
            Self::ThreeReplicas(_) => {
                f.write_str("give three replicas to the topics whose factor nobody has chosen")
            }
            Self::Share(brokers) => {
                let ids: Vec<_> = brokers.iter().map(BrokerId::to_string).collect();
                match ids.split_last() {
                    Some((last, others @ [_, ..])) => {
                        write!(f, "give brokers {} and {last} their share", others.join(", "))
                    }
                    _ => write!(f, "give broker {} its share", ids.concat()),
                }
            }
            Self::Balance => f.write_str("even out the brokers"),
        }
    }
}

/// Whether a broker may get replicas.
pub(super) fn is_usable(image: &Image, broker: BrokerId) -> bool {
    image.brokers().is_active(broker) && accepts_replicas(image, broker)
}

/// The balancer's model of the metadata. To a plan, a barred broker is the same as a cordoned one.
#[must_use]
pub fn model(image: &Image, config: &Config) -> Cluster {
    let mut model = Cluster::of_image(image, config);
    model.brokers.iter_mut().for_each(|it| it.cordoned = !accepts_replicas(image, it.id));
    model
}

pub(super) const OFFSETS: &str = "__consumer_offsets";
pub(super) const SHARE_STATE: &str = "__share_group_state";
