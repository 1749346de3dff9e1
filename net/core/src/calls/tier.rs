//! The calls of tiered storage.

use engine::ids::TopicId;
use engine::partition::{CatalogUpdate, Subscription};
use engine::rt::Instant;
use engine::tier::TierJobError;
use replication::cores::PartitionKey;
use wire::msg::manage_tier::{ManageTierRequest, ManageTierResponse};

use super::Failure;

/// To core 0: a replica wants its records of `__remote_log_metadata`.
pub struct SubscribeCatalog(pub PartitionKey, pub Subscription);

/// To a replica's core: the replica's next records. The response is false if the subscription has ended.
pub struct UpdateCatalog(pub PartitionKey, pub CatalogUpdate);

/// Deletes the records before this offset from a partition of `__remote_log_metadata` that this broker leads.
pub struct TrimRemoteMetadata(pub PartitionKey, pub i64);

/// To the core that leads a partition of an undeleted topic: ends the transactions of this leader epoch and earlier ones.
pub struct SettleUndeleted(pub PartitionKey, pub i32);

/// To the core that leads this partition of `__consumer_offsets`: which of its groups have running consumers of the topic.
/// Without a topic, it lists the share groups.
pub struct ListReaders(pub i32, pub Option<String>);

/// To the same core: moves the offsets of that partition's groups to this undeleted topic.
pub struct SettleOffsets(pub i32, pub TopicId);

/// To core 0: whether another cluster was restored from this one's objects.
pub struct CheckFence;

/// Until when this node may change the store, or why it may not.
pub type FenceChecked = Result<Instant, TierJobError>;

/// To core 0: starts or polls a job of `odradek tier`.
pub struct ManageTier(pub Box<ManageTierRequest>, pub Option<super::audit::Actor>);

pub type TierManaged = Result<Box<ManageTierResponse>, Failure>;
