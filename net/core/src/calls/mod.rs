//! The messages that the cores of a node send each other: plain data, one file per family.
//!
//! A call is a type with a row in the table below. The receiving core serves it through
//! [`Serve`](crate::core::Serve). That trait is implemented in the file that does the work, so
//! neither this folder nor the transport depends on any handler.

pub mod acls;
pub mod append;
pub mod audit;
pub mod broker;
pub mod connections;
pub mod core_moves;
pub mod counts;
pub mod facts;
mod failure;
pub mod fetch;
pub mod fetch_rest;
pub mod fetch_watch;
pub mod groups;
pub mod login;
pub mod logs;
pub mod metadata;
pub mod no_host;
pub mod node;
pub mod produce;
pub mod quorum;
pub mod read;
pub mod sessions;
pub mod share_groups;
pub mod share_partitions;
pub mod share_state;
pub mod streams;
pub mod tier;
pub mod transactions;

use replication::controller::acls::{CreateAcls, DeleteAcls};
use replication::controller::activate::RegisterController;
use replication::controller::brokers::RegisterBroker;
use replication::controller::configs::AlterConfigs;
use replication::controller::create::CreateTopics;
use replication::controller::create_partitions::CreatePartitions;
use replication::controller::credentials::AlterCredentials;
use replication::controller::directories::AssignDirectories;
use replication::controller::heartbeat::Heartbeat;
use replication::controller::isr::AlterPartition;
use replication::controller::quotas::AlterQuotas;
use replication::controller::reassign::AlterReassignments;
use replication::controller::tokens::{ChangeToken, CreateToken};
use replication::controller::update_features::UpdateFeatures;
use smallvec::SmallVec;

use self::acls::GetAclState;
use self::append::{AppendAt, AppendBatch};
use self::broker::{
    ApplyChange, ChooseNewDirectories, DeletePartitions, FailDirectory, FinishAppends,
    GatherLogEnds, GatherPositions, MeasureLoads, MovePartitions, OpenPartitions, PartitionMoved,
    PreferDirectories, RecreateLog, ReportImpaired,
};
use self::core_moves::{
    AdoptPartition, DropCheckpointEntry, PausePartition, ReleasePartition, ResumePartition,
    WriteCheckpoint,
};
use self::counts::{GatherCounts, GatherHighWatermarks, GatherSample, ReadHeader};
use self::facts::{FindAges, GatherFacts, GetQuorumFacts};
pub use self::failure::Failure;
use self::fetch::{FetchCall, FetchWait};
use self::fetch_watch::WatchedFetch;
use self::groups::{
    CommitOffsets, ConsumerHeartbeatCall, CopyGroup, DeleteGroups, DeleteOffsets,
    DescribeConsumerGroups, DescribeGroups, FetchOffsets, GroupHeartbeat, JoinGroup, LeaveGroup,
    ListGroups, PassMirrorGaps, SyncGroup,
};
use self::logs::{
    DeleteRecords, DescribeLogDirs, FindEpochEnds, ListOffsets, ListProducers, ScrubPartitions,
};
use self::metadata::{
    AllocateProducerIds, AlterMirror, CreateMissing, DeleteTopics, DescribeQuorum, ElectLeaders,
    ForwardRequest, ListReassignments, NoteSchemaId, ReportMirror, RestoreMetadata,
    UnregisterBroker, UnregisterController,
};
use self::node::{ClosePartitions, DrainConnections};
use self::produce::ProduceCall;
use self::quorum::{
    AdmitNode, AwaitMetadataLog, ChangeVoters, DescribeLeader, ForeignRequest, GetQuorumLeader,
    ListControllers, ReadMetadataLog, ReadSnapshot, VoterRequest,
};
use self::read::ReadBatches;
use self::sessions::SessionCall;
use self::share_groups::{
    ChangeShareOffsets, DescribeShareGroups, ListSharePartitions, ShareHeartbeatCall,
};
use self::share_partitions::{InspectSharePartition, ShareCall, ShareWait};
use self::share_state::ShareStateCall;
use self::streams::{
    BeginTopicCreation, DescribeStreamsGroups, EndTopicCreation, StreamsHeartbeatCall,
};
use self::tier::{
    CheckFence, ListReaders, ManageTier, SettleOffsets, SettleUndeleted, SubscribeCatalog,
    TrimRemoteMetadata, UpdateCatalog,
};
use self::transactions::{
    AddToTxn, CommitTxnOffsets, DescribeTxns, EndTransactions, EndTxn, FindOpenTransactions,
    InitTxnProducer, ListTxns, MarkPartitions,
};

/// The parts of a client's request that one core serves. Usually there is one, which needs no
/// allocation.
pub type Parts<T> = SmallVec<T, 1>;

/// A request from one core to another.
pub trait Call: Sized + 'static {
    /// The type of the response.
    type Response: 'static;
    /// Whether serving is cancelled when the caller drops its future. Only for calls that do nothing but
    /// wait.
    const CANCELLABLE: bool;

    fn into_request(self) -> Request;
    /// Extracts the response; `None` if the reply belongs to another type of call.
    fn response(reply: Reply) -> Option<Self::Response>;
}

/// Hands the table of all calls to another macro: `Call -> Response;`, and `cancellable` where the
/// call only waits.
///
/// Records pass through the `data` calls, which are served without an allocation. The others return
/// a boxed future; see [`Serve`](crate::core::Serve).
#[macro_export]
macro_rules! every_call {
    ($then:ident) => {
        $then! {
            data {
                ProduceCall -> produce::ProducedParts;
                FetchCall -> fetch::FetchedParts;
                FetchWait -> (), cancellable;
                WatchedFetch -> fetch_watch::WatchedFetchOutcome;
                SessionCall -> sessions::SessionOutcome;
                ShareCall -> Vec<share_partitions::ShareOutcome>;
                ShareWait -> (), cancellable;
                CommitOffsets -> groups::PartOutcomes;
            }
            control {
                OpenPartitions -> broker::OpenedPartitions;
                ApplyChange -> ();
                DeletePartitions -> ();
                FailDirectory -> ();
                FinishAppends -> ();
                MovePartitions -> broker::MovesStarted;
                PartitionMoved -> bool;
                ReleasePartition -> core_moves::ReleaseOutcome;
                PausePartition -> ();
                AdoptPartition -> ();
                ResumePartition -> ();
                WriteCheckpoint -> bool;
                DropCheckpointEntry -> ();
                ReportImpaired -> ();
                GatherLogEnds -> Vec<replication::controller::recovery::LogEnd>;
                ChooseNewDirectories -> broker::ChosenDirectories;
                PreferDirectories -> ();
                RecreateLog -> bool;
                GatherPositions -> broker::PositionsByDir;
                MeasureLoads -> broker::Loads;
                DrainConnections -> usize;
                ClosePartitions -> Vec<String>;
                GatherCounts -> net_metrics::counts::CoreReport;
                GatherSample -> Box<counts::CoreSample>;
                GatherHighWatermarks -> Vec<(replication::cores::PartitionKey, i64)>;
                ReadHeader -> Option<engine::batch::BatchHeader>;
                FindOpenTransactions -> Vec<transactions::OpenTransaction>;
                EndTransactions -> bool;
                InspectSharePartition -> share_partitions::InspectedSharePartition;
                AppendBatch -> append::BatchAppended;
                AppendAt -> Result<bool, Failure>;
                ReadBatches -> read::BatchesRead, cancellable;
                SubscribeCatalog -> Result<(), String>;
                UpdateCatalog -> bool;
                TrimRemoteMetadata -> Result<(), Failure>;
                CheckFence -> tier::FenceChecked;
                ManageTier -> tier::TierManaged;
                SettleUndeleted -> tier::TierManaged;
                ListReaders -> tier::TierManaged;
                SettleOffsets -> tier::TierManaged;
                ListOffsets -> logs::FoundOffsets;
                FindEpochEnds -> logs::EpochEnds;
                ListProducers -> logs::Producers;
                DeleteRecords -> logs::NewLogStartOffsets;
                DescribeLogDirs -> logs::Replicas;
                ScrubPartitions -> logs::ScrubsQueued;
                GatherFacts -> Box<facts::CoreFacts>;
                GetQuorumFacts -> facts::QuorumView;
                FindAges -> Vec<i64>;
                CreateTopics -> metadata::TopicsCreated;
                CreateMissing -> metadata::UncreatedTopics;
                DeleteTopics -> metadata::TopicsDeleted;
                CreatePartitions -> metadata::PartitionsCreated;
                AlterConfigs -> metadata::ConfigsAltered;
                UpdateFeatures -> metadata::ChangeAccepted;
                AlterCredentials -> metadata::CredentialsAltered;
                AlterQuotas -> metadata::QuotasAltered;
                CreateToken -> metadata::TokenCreated;
                ChangeToken -> metadata::TokenChanged;
                CreateAcls -> metadata::AclsCreated;
                DeleteAcls -> metadata::AclsDeleted;
                UnregisterBroker -> metadata::ChangeAccepted;
                UnregisterController -> metadata::ChangeAccepted;
                ElectLeaders -> metadata::LeadersElected;
                AlterReassignments -> metadata::ReassignmentsAltered;
                ListReassignments -> metadata::Reassignments;
                DescribeQuorum -> metadata::Quorum;
                RegisterBroker -> metadata::BrokerRegistered;
                Heartbeat -> metadata::HeartbeatAccepted;
                AlterPartition -> metadata::IsrsAltered;
                AssignDirectories -> metadata::DirectoriesAssigned;
                AllocateProducerIds -> metadata::ProducerIds;
                NoteSchemaId -> metadata::ControllerResult<()>;
                RestoreMetadata -> metadata::MetadataRestored;
                AlterMirror -> metadata::MirrorAltered;
                ReportMirror -> metadata::MirrorReported;
                ForwardRequest -> metadata::ForwardedResponse;
                RegisterController -> metadata::ChangeAccepted;
                GetAclState -> acls::AclState;
                GetQuorumLeader -> quorum::Leader;
                ReadMetadataLog -> Option<quorum::MetadataLogRead>;
                AwaitMetadataLog -> (), cancellable;
                ReadSnapshot -> Option<quorum::SnapshotRead>;
                VoterRequest -> quorum::VoterResponse;
                DescribeLeader -> Option<quorum::KnownLeader>;
                ChangeVoters -> quorum::VotersChanged;
                ListControllers -> quorum::ListedControllers;
                AdmitNode -> quorum::NodeAdmitted;
                ForeignRequest -> ();
                JoinGroup -> groups::JoinOutcome, cancellable;
                SyncGroup -> groups::SyncOutcome, cancellable;
                GroupHeartbeat -> groups::ClassicHeartbeatOutcome;
                LeaveGroup -> groups::PartOutcomes;
                ConsumerHeartbeatCall -> groups::ConsumerHeartbeatOutcome;
                StreamsHeartbeatCall -> streams::StreamsHeartbeatOutcome;
                BeginTopicCreation -> streams::TopicCreationBegun;
                EndTopicCreation -> ();
                DescribeStreamsGroups -> streams::StreamsGroupDescriptions;
                FetchOffsets -> groups::OffsetsOfGroups;
                DeleteOffsets -> groups::PartOutcomes;
                DescribeConsumerGroups -> groups::ConsumerGroupDescriptions;
                DescribeGroups -> groups::GroupDescriptions;
                ListGroups -> groups::GroupListing;
                DeleteGroups -> groups::GroupsDeleted;
                CopyGroup -> Result<(), Failure>;
                PassMirrorGaps -> Vec<i64>;
                ShareStateCall -> share_state::StateOutcomes;
                ShareHeartbeatCall -> groups::ConsumerHeartbeatOutcome;
                DescribeShareGroups -> share_groups::ShareGroupDescriptions;
                ListSharePartitions -> share_groups::SharePartitionLists;
                ChangeShareOffsets -> share_groups::ShareOffsetsChanged;
                InitTxnProducer -> transactions::TxnProducer;
                AddToTxn -> transactions::AddedToTxn;
                EndTxn -> transactions::TxnProducer;
                CommitTxnOffsets -> groups::PartOutcomes;
                MarkPartitions -> transactions::PartitionsMarked;
                DescribeTxns -> transactions::TxnDescriptions;
                ListTxns -> transactions::TxnListings;
            }
        }
    };
}

macro_rules! declare {
    (data { $($data:tt)* } control { $($control:tt)* }) => {
        declare! { $($data)* $($control)* }
    };
    ($($call:ident -> $response:ty $(, $cancellable:ident)?;)*) => {
        /// A call on its way to another core.
        pub enum Request {
            $($call($call),)*
        }

        /// The response to a call, on its way back.
        pub enum Reply {
            $($call($response),)*
        }

        $(impl Call for $call {
            type Response = $response;
            const CANCELLABLE: bool = declare!(@flag $($cancellable)?);

            fn into_request(self) -> Request {
                Request::$call(self)
            }

            fn response(reply: Reply) -> Option<$response> {
                match reply {
                    Reply::$call(response) => Some(response),
                    _ => None,
                }
            }
        })*
    };
    (@flag) => { false };
    (@flag cancellable) => { true };
}

every_call!(declare);
