//! The Kafka APIs. Each has one row in [the table](TABLE), one handler file and one schema file.
//!
//! # How to add an API
//! 1. The schema: `wire::msg::<api>` (net/wire/src/msg), with a row in `wire::msg`, and a row with
//!    its key and versions in `wire::api_key`.
//! 2. The handler: `net/src/api/<api>.rs` with
//!    ```text
//!    pub(super) async fn handle(cx: &Cx, req: XxxRequest<'_>) -> Reply {
//!        …
//!        cx.reply(&XxxResponse { … })
//!    }
//!    ```
//!    The response may borrow from the request, from an image held in a local, or from any local:
//!    [`Cx::reply`] encodes it before the handler returns. A field that the version lacks is
//!    dropped or rejected by the schema, not by the handler.
//! 3. The row below: `Xxx: xxx(XxxRequest) ordered, needs(cluster(Alter)), budget(64 KiB);`. The
//!    row drives ApiVersions, the version and [`permission`] checks, the request order, the memory
//!    charge and the hostile-input tests. Broker listeners serve the API, unless `on(Controllers)`
//!    or `on(Both)` says otherwise; `forwarded(ByDispatcher)` makes brokers forward it. The
//!    dispatcher checks a permission on the cluster before the handler runs, and builds the error
//!    response in [`reject`]: add a line there. `tests/permissions/kafka.rs` lists the permissions
//!    that Kafka demands, and a test compares every row with it.
//! 4. Errors of the engine and the controller are mapped to Kafka's codes in
//!    [`crate::error_codes`], and only there.
//!
//! **Order.** An `ordered` handler runs alone on its connection, after all earlier requests have
//! their responses. `pipelined` handlers (Produce) run concurrently, but are first polled in
//! request order. `serial` handlers (Fetch) run concurrently with those, but one at a time.
//!
//! **Where it runs.** A handler runs on the connection's core. Work on a partition's owner core is
//! a call: plain data in [`crate::calls`], with a row in its table, which the handler's file serves
//! with `impl Serve for Xxx`. Group all partitions of one core into one call. Metadata changes go
//! to core 0 with [`Cx::change`], one call per controller operation ([`crate::calls::metadata`]);
//! see `create_topics`. [`Cx::topic_id`], [`Cx::home`] and [`Scatter`](scatter::Scatter) group
//! partitions by owner core; see `produce` and `list_offsets`.
//!
//! **`whole`** rows get the undecoded [`Frame`] and decode it themselves ([`Cx::decode`]). That is
//! for handlers that wait long and must not keep the request's buffer, for Produce, which passes on
//! slices of it, and for ApiVersions, which responds to versions that it cannot decode.
//!
//! **Rules.** Never hold a borrow of shared state across an await. Nothing is unbounded: a response
//! is bounded by the request's size or by a configured limit, and its memory is reserved before it
//! is built ([`Cx::claim`]). A handler is never dropped half way, so it need not be cancellation
//! safe. A handler that long-polls must also wake on [`Cx::hurried`].

mod audit;
pub(crate) mod authz;
mod claim;
mod coordinators;
mod cx;
mod forward;
mod gate;
mod leaders;
mod permission;
mod reject;
mod request;
pub(crate) mod resources;
mod scatter;
mod scrub;
mod share_plan;
mod share_sessions;
mod share_state;
mod state;
#[cfg(test)]
mod tests;
pub(crate) mod throttle;
mod tokens;

pub(crate) mod add_offsets_to_txn;
pub(crate) mod add_partitions_to_txn;
mod add_raft_voter;
mod allocate_producer_ids;
mod alter_client_quotas;
mod alter_configs;
mod alter_partition;
mod alter_partition_reassignments;
pub(crate) mod alter_replica_log_dirs;
pub(crate) mod alter_share_group_offsets;
mod alter_user_scram_credentials;
mod api_versions;
mod assign_replicas_to_dirs;
mod begin_quorum_epoch;
mod broker_heartbeat;
mod broker_registration;
pub(crate) mod consumer_group_describe;
pub(crate) mod consumer_group_heartbeat;
mod controller_registration;
mod create_acls;
mod create_delegation_token;
mod create_partitions;
mod create_topics;
mod delete_acls;
pub(crate) mod delete_groups;
pub(crate) mod delete_records;
pub(crate) mod delete_share_group_offsets;
pub(crate) mod delete_share_group_state;
mod delete_topics;
mod describe_acls;
mod describe_client_quotas;
mod describe_cluster;
mod describe_configs;
mod describe_delegation_token;
pub(crate) mod describe_facts;
pub(crate) mod describe_groups;
pub(crate) mod describe_log_dirs;
pub(crate) mod describe_producers;
pub(crate) mod describe_quorum;
pub(crate) mod describe_share_group_offsets;
mod describe_topic_partitions;
pub(crate) mod describe_transactions;
mod describe_user_scram_credentials;
mod elect_leaders;
mod end_quorum_epoch;
pub(crate) mod end_txn;
mod envelope;
mod expire_delegation_token;
pub(crate) mod fetch;
mod fetch_snapshot;
mod find_coordinator;
pub(crate) mod get_telemetry_subscriptions;
mod groups;
pub(crate) mod heartbeat;
mod incremental_alter_configs;
pub(crate) mod init_producer_id;
pub(crate) mod initialize_share_group_state;
mod join_cluster;
pub(crate) mod join_group;
pub(crate) mod leave_group;
mod list_config_resources;
pub(crate) mod list_groups;
pub(crate) mod list_offsets;
mod list_partition_reassignments;
pub(crate) mod list_transactions;
mod loggers;
mod manage_tier;
mod metadata;
pub(crate) mod offset_commit;
pub(crate) mod offset_delete;
pub(crate) mod offset_fetch;
pub(crate) mod offset_for_leader_epoch;
pub(crate) mod produce;
pub(crate) mod push_telemetry;
mod quorum;
pub(crate) mod read_share_group_state;
pub(crate) mod read_share_group_state_summary;
mod remove_raft_voter;
mod renew_delegation_token;
mod restore_metadata;
mod sasl_authenticate;
mod sasl_handshake;
pub(crate) mod share_acknowledge;
pub(crate) mod share_fetch;
pub(crate) mod share_group_describe;
pub(crate) mod share_group_heartbeat;
mod share_inspect;
pub(crate) mod streams_group_describe;
pub(crate) mod streams_group_heartbeat;
pub(crate) mod streams_group_topology_description_update;
pub(crate) mod sync_group;
pub(crate) mod txn_offset_commit;
mod txns;
mod unregister_broker;
mod unregister_controller;
mod update_features;
mod update_raft_voter;
mod vote;
pub(crate) mod write_share_group_state;
pub(crate) mod write_txn_markers;

use wire::api_key::ApiKey;

use self::authz::Operation::{
    Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, IdempotentWrite,
    Read, Write,
};
use self::authz::ResourceKind::{Cluster, Group, Topic, TransactionalId};
use self::authz::{Operation, ResourceKind};
pub(crate) use self::cx::Cx;
use self::permission::{NOTHING, OWN_LOGIN, Permission, cluster, each, either};
pub(crate) use self::state::{ApiCore, ServingFloor};
use crate::conn::Order;
use crate::conn::read::Frame;
use crate::conn::reply::Reply;

/// One row of the API table: everything known about an API before its request is decoded.
#[derive(Debug)]
pub(crate) struct Row {
    /// Key, name and versions.
    pub(crate) key: ApiKey,
    /// Which listeners serve it.
    pub(crate) on: On,
    /// Whether its requests may run concurrently with others of the same connection.
    pub(crate) order: Order,
    /// Whether a broker forwards it to the controller. An Envelope may hold only such requests.
    forwarding: Forwarding,
    /// The permission that a principal needs.
    permission: Permission,
    /// Whether the dispatcher may have to forward or reject the request on a broker listener
    /// ([`gate`]). Precomputed, because every Produce and Fetch checks it.
    is_gated: bool,
    /// Memory that the handler may use besides the request's buffer. It is reserved while the handler runs.
    pub(crate) budget_bytes: usize,
}

/// Listeners that serve an API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum On {
    /// The listeners for clients and other brokers.
    Brokers,
    /// The listeners in `controller.listener.names`.
    Controllers,
    /// All listeners. A broker forwards such a request if the controller has to decide it.
    Both,
}

/// Whether a broker forwards a request to the active controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Forwarding {
    Never,
    /// The dispatcher forwards it unchanged, before any check.
    ByDispatcher,
    /// The handler forwards it, after checks that only the client's broker can make.
    ByHandler,
}

impl Row {
    /// Whether a request of this version is served. ApiVersions accepts any version, because its
    /// response is how a client learns the supported ones.
    pub(crate) fn accepts(&self, version: i16) -> bool {
        self.key == ApiKey::ApiVersions || self.key.supports(version)
    }

    /// Whether the API is served on a controller listener (`true`) or a broker listener (`false`).
    pub(crate) fn is_on(&self, for_controllers: bool) -> bool {
        match self.on {
            On::Brokers => !for_controllers,
            On::Controllers => for_controllers,
            On::Both => true,
        }
    }
}

/// A pseudo version that marks a raw SASL message, which has no request header.
pub(crate) const BARE: i16 = -1;

/// The row of an API, if it is served on this kind of listener.
pub(crate) fn row(key: ApiKey, for_controllers: bool) -> Option<&'static Row> {
    TABLE.iter().find(|row| row.key == key && row.is_on(for_controllers))
}

/// The index of a row in the table.
pub(crate) fn row_index(row: &'static Row) -> usize {
    TABLE.element_offset(row).expect("rows are of the table")
}

/// Declares [`TABLE`] and [`dispatch`].
macro_rules! apis {
    ($($key:ident: $module:ident($input:ident) $order:ident
        $(, on($on:ident))? $(, forwarded($by:ident))?, needs($permission:expr), budget($budget:literal KiB);)*) => {
        /// Every API that is served, by key.
        pub(crate) static TABLE: &[Row] = &[$(Row {
            key: ApiKey::$key,
            on: apis!(@on $($on)?),
            order: apis!(@order $order),
            forwarding: apis!(@forwarding $($by)?),
            permission: $permission,
            is_gated: $permission.can_reject_at_brokers()
                || matches!(apis!(@forwarding $($by)?), Forwarding::ByDispatcher),
            budget_bytes: $budget << 10,
        },)*];

        /// The keys of the rows of [`TABLE`], in the same order.
        pub(crate) static KEYS: &[ApiKey] = &[$(ApiKey::$key),*];

        /// Runs the request's handler, unless the request is forwarded or rejected first.
        pub(crate) async fn dispatch(cx: Cx, frame: Frame) -> Reply {
            if (cx.row.is_gated || cx.conn.for_controllers)
                && let Some(reply) = Box::pin(gate::intercept(&cx, &frame)).await
            {
                return reply;
            }
            match cx.row.key {
                $(ApiKey::$key => apis!(@run $order $module $input cx frame),)*
                _ => unreachable!("a request has a row"),
            }
        }
    };
    (@on) => { On::Brokers };
    (@on $on:ident) => { On::$on };
    (@order pipelined) => { Order::Pipelined };
    (@order serial) => { Order::Serial };
    (@order ordered) => { Order::Ordered };
    (@forwarding) => { Forwarding::Never };
    (@forwarding $by:ident) => { Forwarding::$by };
    // The connection boxes the Produce future itself. The others are boxed here, so that the
    // largest of them does not set the size of every request's future.
    (@run pipelined $module:ident whole $cx:ident $frame:ident) => {
        apis!(@handle $module whole $cx $frame)
    };
    (@run $order:ident $module:ident $input:ident $cx:ident $frame:ident) => {
        Box::pin(async move { apis!(@handle $module $input $cx $frame) }).await
    };
    (@handle $module:ident whole $cx:ident $frame:ident) => {
        $module::handle(&$cx, $frame).await
    };
    (@handle $module:ident $request:ident $cx:ident $frame:ident) => {
        match $cx.decode::<wire::msg::$module::$request<'_>>(&$frame).await {
            Ok(request) => $module::handle(&$cx, request).await,
            Err(error) => Reply::Close(error),
        }
    };
}

apis! {
    Produce: produce(whole) pipelined, needs(each(Write, Topic)), budget(4 KiB);
    Fetch: fetch(whole) serial, on(Both), needs(each(Read, Topic).at_controllers(cluster(ClusterAction))), budget(4 KiB);
    ListOffsets: list_offsets(ListOffsetsRequest) ordered, needs(each(Describe, Topic)), budget(4 KiB);
    Metadata: metadata(MetadataRequest) ordered, needs(each(Describe, Topic)), budget(64 KiB);
    OffsetCommit: offset_commit(OffsetCommitRequest) pipelined, needs(each(Read, Group)), budget(8 KiB);
    OffsetFetch: offset_fetch(OffsetFetchRequest) ordered, needs(each(Describe, Group)), budget(16 KiB);
    FindCoordinator: find_coordinator(FindCoordinatorRequest) ordered, needs(each(Describe, Group)), budget(8 KiB);
    JoinGroup: join_group(whole) ordered, needs(each(Read, Group)), budget(4 KiB);
    Heartbeat: heartbeat(HeartbeatRequest) ordered, needs(each(Read, Group)), budget(1 KiB);
    LeaveGroup: leave_group(LeaveGroupRequest) ordered, needs(each(Read, Group)), budget(4 KiB);
    SyncGroup: sync_group(whole) ordered, needs(each(Read, Group)), budget(4 KiB);
    DescribeGroups: describe_groups(DescribeGroupsRequest) ordered, needs(each(Describe, Group)), budget(64 KiB);
    ListGroups: list_groups(ListGroupsRequest) ordered, needs(each(Describe, Group)), budget(64 KiB);
    SaslHandshake: sasl_handshake(SaslHandshakeRequest) ordered, on(Both), needs(NOTHING), budget(4 KiB);
    ApiVersions: api_versions(whole) ordered, on(Both), needs(NOTHING), budget(8 KiB);
    CreateTopics: create_topics(CreateTopicsRequest) ordered, on(Both), forwarded(ByDispatcher), needs(each(Create, Topic)), budget(64 KiB);
    DeleteTopics: delete_topics(DeleteTopicsRequest) ordered, on(Both), forwarded(ByDispatcher), needs(each(Delete, Topic)), budget(64 KiB);
    DeleteRecords: delete_records(DeleteRecordsRequest) ordered, needs(each(Delete, Topic)), budget(16 KiB);
    InitProducerId: init_producer_id(InitProducerIdRequest) ordered, needs(each(IdempotentWrite, Cluster)), budget(4 KiB);
    OffsetForLeaderEpoch: offset_for_leader_epoch(OffsetForLeaderEpochRequest) ordered, needs(each(Describe, Topic)), budget(16 KiB);
    AddPartitionsToTxn: add_partitions_to_txn(AddPartitionsToTxnRequest) ordered, needs(each(Write, TransactionalId).since(4, cluster(ClusterAction))), budget(16 KiB);
    AddOffsetsToTxn: add_offsets_to_txn(AddOffsetsToTxnRequest) ordered, needs(each(Write, TransactionalId)), budget(4 KiB);
    EndTxn: end_txn(EndTxnRequest) ordered, needs(each(Write, TransactionalId)), budget(4 KiB);
    WriteTxnMarkers: write_txn_markers(WriteTxnMarkersRequest) ordered, needs(either(ClusterAction, Alter)), budget(64 KiB);
    TxnOffsetCommit: txn_offset_commit(TxnOffsetCommitRequest) ordered, needs(each(Write, TransactionalId)), budget(8 KiB);
    DescribeAcls: describe_acls(DescribeAclsRequest) ordered, on(Both), needs(cluster(Describe)), budget(64 KiB);
    CreateAcls: create_acls(CreateAclsRequest) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(Alter)), budget(64 KiB);
    DeleteAcls: delete_acls(DeleteAclsRequest) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(Alter)), budget(64 KiB);
    DescribeConfigs: describe_configs(DescribeConfigsRequest) ordered, on(Both), needs(each(DescribeConfigs, Topic)), budget(256 KiB);
    AlterConfigs: alter_configs(AlterConfigsRequest) ordered, on(Both), forwarded(ByHandler), needs(each(AlterConfigs, Topic)), budget(64 KiB);
    AlterReplicaLogDirs: alter_replica_log_dirs(AlterReplicaLogDirsRequest) ordered, needs(cluster(Alter)), budget(64 KiB);
    DescribeLogDirs: describe_log_dirs(DescribeLogDirsRequest) ordered, needs(cluster(Describe)), budget(256 KiB);
    SaslAuthenticate: sasl_authenticate(whole) ordered, on(Both), needs(NOTHING), budget(4 KiB);
    CreatePartitions: create_partitions(CreatePartitionsRequest) ordered, on(Both), forwarded(ByDispatcher), needs(each(Alter, Topic)), budget(64 KiB);
    CreateDelegationToken: create_delegation_token(whole) ordered, on(Both), forwarded(ByHandler), needs(OWN_LOGIN), budget(8 KiB);
    RenewDelegationToken: renew_delegation_token(whole) ordered, on(Both), forwarded(ByHandler), needs(OWN_LOGIN), budget(4 KiB);
    ExpireDelegationToken: expire_delegation_token(whole) ordered, on(Both), forwarded(ByHandler), needs(OWN_LOGIN), budget(4 KiB);
    DescribeDelegationToken: describe_delegation_token(DescribeDelegationTokenRequest) ordered, needs(OWN_LOGIN), budget(64 KiB);
    DeleteGroups: delete_groups(DeleteGroupsRequest) ordered, needs(each(Delete, Group)), budget(16 KiB);
    ElectLeaders: elect_leaders(ElectLeadersRequest) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(Alter)), budget(64 KiB);
    IncrementalAlterConfigs: incremental_alter_configs(IncrementalAlterConfigsRequest) ordered, on(Both), forwarded(ByHandler), needs(each(AlterConfigs, Topic)), budget(64 KiB);
    AlterPartitionReassignments: alter_partition_reassignments(AlterPartitionReassignmentsRequest) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(Alter)), budget(64 KiB);
    ListPartitionReassignments: list_partition_reassignments(ListPartitionReassignmentsRequest) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(Describe)), budget(64 KiB);
    OffsetDelete: offset_delete(OffsetDeleteRequest) ordered, needs(each(Delete, Group)), budget(8 KiB);
    DescribeClientQuotas: describe_client_quotas(DescribeClientQuotasRequest) ordered, on(Both), needs(cluster(DescribeConfigs)), budget(64 KiB);
    AlterClientQuotas: alter_client_quotas(AlterClientQuotasRequest) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(AlterConfigs)), budget(64 KiB);
    DescribeUserScramCredentials: describe_user_scram_credentials(DescribeUserScramCredentialsRequest) ordered, on(Both), needs(cluster(Describe)), budget(64 KiB);
    AlterUserScramCredentials: alter_user_scram_credentials(AlterUserScramCredentialsRequest) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(Alter)), budget(64 KiB);
    Vote: vote(VoteRequest) ordered, on(Controllers), needs(cluster(ClusterAction)), budget(8 KiB);
    BeginQuorumEpoch: begin_quorum_epoch(BeginQuorumEpochRequest) ordered, on(Controllers), needs(cluster(ClusterAction)), budget(8 KiB);
    EndQuorumEpoch: end_quorum_epoch(EndQuorumEpochRequest) ordered, on(Controllers), needs(cluster(ClusterAction)), budget(8 KiB);
    DescribeQuorum: describe_quorum(DescribeQuorumRequest) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(Describe)), budget(8 KiB);
    AlterPartition: alter_partition(AlterPartitionRequest) ordered, on(Controllers), needs(cluster(ClusterAction)), budget(64 KiB);
    UpdateFeatures: update_features(UpdateFeaturesRequest) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(Alter)), budget(8 KiB);
    Envelope: envelope(whole) ordered, on(Controllers), needs(cluster(ClusterAction)), budget(64 KiB);
    FetchSnapshot: fetch_snapshot(FetchSnapshotRequest) ordered, on(Controllers), needs(cluster(ClusterAction)), budget(1024 KiB);
    DescribeCluster: describe_cluster(whole) ordered, on(Both), needs(NOTHING.at_controllers(either(Alter, ClusterAction))), budget(8 KiB);
    DescribeProducers: describe_producers(DescribeProducersRequest) ordered, needs(each(Read, Topic)), budget(64 KiB);
    BrokerRegistration: broker_registration(BrokerRegistrationRequest) ordered, on(Controllers), needs(cluster(ClusterAction)), budget(8 KiB);
    BrokerHeartbeat: broker_heartbeat(BrokerHeartbeatRequest) ordered, on(Controllers), needs(cluster(ClusterAction)), budget(4 KiB);
    UnregisterBroker: unregister_broker(whole) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(Alter)), budget(4 KiB);
    DescribeTransactions: describe_transactions(DescribeTransactionsRequest) ordered, needs(each(Describe, TransactionalId)), budget(64 KiB);
    ListTransactions: list_transactions(ListTransactionsRequest) ordered, needs(each(Describe, TransactionalId)), budget(64 KiB);
    AllocateProducerIds: allocate_producer_ids(whole) ordered, on(Controllers), needs(cluster(ClusterAction)), budget(4 KiB);
    ConsumerGroupHeartbeat: consumer_group_heartbeat(ConsumerGroupHeartbeatRequest) ordered, needs(each(Read, Group)), budget(4 KiB);
    ConsumerGroupDescribe: consumer_group_describe(ConsumerGroupDescribeRequest) ordered, needs(each(Describe, Group)), budget(64 KiB);
    ControllerRegistration: controller_registration(ControllerRegistrationRequest) ordered, on(Controllers), needs(cluster(ClusterAction)), budget(8 KiB);
    GetTelemetrySubscriptions: get_telemetry_subscriptions(whole) ordered, needs(NOTHING), budget(8 KiB);
    PushTelemetry: push_telemetry(PushTelemetryRequest) ordered, needs(NOTHING), budget(8 KiB);
    AssignReplicasToDirs: assign_replicas_to_dirs(AssignReplicasToDirsRequest) ordered, on(Controllers), needs(cluster(ClusterAction)), budget(64 KiB);
    ListConfigResources: list_config_resources(ListConfigResourcesRequest) ordered, needs(cluster(DescribeConfigs)), budget(64 KiB);
    DescribeTopicPartitions: describe_topic_partitions(DescribeTopicPartitionsRequest) ordered, needs(each(Describe, Topic)), budget(256 KiB);
    ShareGroupHeartbeat: share_group_heartbeat(ShareGroupHeartbeatRequest) ordered, needs(each(Read, Group)), budget(4 KiB);
    ShareGroupDescribe: share_group_describe(ShareGroupDescribeRequest) ordered, needs(each(Describe, Group)), budget(64 KiB);
    ShareFetch: share_fetch(whole) serial, needs(each(Read, Group)), budget(4 KiB);
    ShareAcknowledge: share_acknowledge(ShareAcknowledgeRequest) ordered, needs(each(Read, Group)), budget(4 KiB);
    AddRaftVoter: add_raft_voter(AddRaftVoterRequest) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(Alter)), budget(8 KiB);
    RemoveRaftVoter: remove_raft_voter(RemoveRaftVoterRequest) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(Alter)), budget(4 KiB);
    UpdateRaftVoter: update_raft_voter(UpdateRaftVoterRequest) ordered, on(Controllers), needs(cluster(ClusterAction)), budget(8 KiB);
    InitializeShareGroupState: initialize_share_group_state(InitializeShareGroupStateRequest) ordered, needs(cluster(ClusterAction)), budget(16 KiB);
    ReadShareGroupState: read_share_group_state(ReadShareGroupStateRequest) ordered, needs(cluster(ClusterAction)), budget(64 KiB);
    WriteShareGroupState: write_share_group_state(WriteShareGroupStateRequest) ordered, needs(cluster(ClusterAction)), budget(16 KiB);
    DeleteShareGroupState: delete_share_group_state(DeleteShareGroupStateRequest) ordered, needs(cluster(ClusterAction)), budget(16 KiB);
    ReadShareGroupStateSummary: read_share_group_state_summary(ReadShareGroupStateSummaryRequest) ordered, needs(cluster(ClusterAction)), budget(16 KiB);
    StreamsGroupHeartbeat: streams_group_heartbeat(StreamsGroupHeartbeatRequest) ordered, needs(each(Read, Group)), budget(16 KiB);
    StreamsGroupDescribe: streams_group_describe(StreamsGroupDescribeRequest) ordered, needs(each(Describe, Group)), budget(64 KiB);
    DescribeShareGroupOffsets: describe_share_group_offsets(DescribeShareGroupOffsetsRequest) ordered, needs(each(Describe, Group)), budget(64 KiB);
    AlterShareGroupOffsets: alter_share_group_offsets(AlterShareGroupOffsetsRequest) ordered, needs(each(Read, Group)), budget(16 KiB);
    DeleteShareGroupOffsets: delete_share_group_offsets(DeleteShareGroupOffsetsRequest) ordered, needs(each(Delete, Group)), budget(16 KiB);
    StreamsGroupTopologyDescriptionUpdate: streams_group_topology_description_update(StreamsGroupTopologyDescriptionUpdateRequest) ordered, needs(each(Read, Group)), budget(4 KiB);
    UnregisterController: unregister_controller(whole) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(Alter)), budget(4 KiB);
    DescribeFacts: describe_facts(whole) ordered, on(Both), needs(either(Describe, ClusterAction)), budget(256 KiB);
    JoinCluster: join_cluster(JoinClusterRequest) ordered, on(Both), needs(cluster(ClusterAction)), budget(16 KiB);
    ShareInspect: share_inspect(ShareInspectRequest) ordered, needs(each(Describe, Group)), budget(16 KiB);
    ManageTier: manage_tier(whole) ordered, needs(cluster(Describe)), budget(16 KiB);
    RestoreMetadata: restore_metadata(whole) ordered, on(Controllers), needs(cluster(ClusterAction)), budget(64 KiB);
}
