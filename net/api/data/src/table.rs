//! The table of APIs. The comment at the top of `lib.rs` explains a row.

use net_core::conn::Order;
use net_core::conn::memory::Class;
use wire::api_key::ApiKey;

use super::authz::Operation::{
    Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, IdempotentWrite,
    Read, Write,
};
use super::authz::ResourceKind::{Cluster, Group, Topic, TransactionalId};
use super::permission::{NOTHING, OWN_LOGIN, cluster, each, either};
use super::{Changes, Forwarding, On, Row};

/// Hands the rows to another macro. The handler of a `data` row is in this crate, that of a `control`
/// one in `api_control`.
#[macro_export]
macro_rules! every_api {
    ($then:ident) => { $then! {
    Produce: data produce(whole) pipelined, needs(each(Write, Topic)), changes(Never), budget(Produce, 4 KiB);
    Fetch: data fetch(whole) serial, on(Both), needs(each(Read, Topic).at_controllers(cluster(ClusterAction))), changes(Never), budget(Reads, 4 KiB);
    ListOffsets: data list_offsets(ListOffsetsRequest) ordered, needs(each(Describe, Topic)), changes(Never), budget(Reads, 4 KiB);
    Metadata: data metadata(MetadataRequest) ordered, needs(each(Describe, Topic)), changes(ByHandler), budget(Reads, 16 KiB);
    OffsetCommit: data offset_commit(OffsetCommitRequest) pipelined, needs(each(Read, Group)), changes(ByHandler), budget(Coordinators, 8 KiB);
    OffsetFetch: control offset_fetch(OffsetFetchRequest) ordered, needs(each(Describe, Group)), changes(Never), budget(Coordinators, 16 KiB);
    FindCoordinator: control find_coordinator(FindCoordinatorRequest) ordered, needs(each(Describe, Group)), changes(ByHandler), budget(Reads, 8 KiB);
    JoinGroup: control join_group(whole) ordered, needs(each(Read, Group)), changes(Never), budget(Coordinators, 4 KiB);
    Heartbeat: control heartbeat(HeartbeatRequest) ordered, needs(each(Read, Group)), changes(Never), budget(Coordinators, 1 KiB);
    LeaveGroup: control leave_group(LeaveGroupRequest) ordered, needs(each(Read, Group)), changes(Sometimes), budget(Coordinators, 4 KiB);
    SyncGroup: control sync_group(whole) ordered, needs(each(Read, Group)), changes(Never), budget(Coordinators, 4 KiB);
    DescribeGroups: control describe_groups(DescribeGroupsRequest) ordered, needs(each(Describe, Group)), changes(Never), budget(Reads, 64 KiB);
    ListGroups: control list_groups(ListGroupsRequest) ordered, needs(each(Describe, Group)), changes(Never), budget(Reads, 64 KiB);
    SaslHandshake: control sasl_handshake(SaslHandshakeRequest) ordered, on(Both), needs(NOTHING), changes(Never), budget(Reads, 4 KiB);
    ApiVersions: control api_versions(whole) ordered, on(Both), needs(NOTHING), changes(Never), budget(Reads, 8 KiB);
    CreateTopics: control create_topics(CreateTopicsRequest) ordered, on(Both), forwarded(ByDispatcher), needs(each(Create, Topic)), changes(Always), budget(Admin, 64 KiB);
    DeleteTopics: control delete_topics(DeleteTopicsRequest) ordered, on(Both), forwarded(ByDispatcher), needs(each(Delete, Topic)), changes(Always), budget(Admin, 64 KiB);
    DeleteRecords: control delete_records(DeleteRecordsRequest) ordered, needs(each(Delete, Topic)), changes(Always), budget(Coordinators, 16 KiB);
    InitProducerId: control init_producer_id(InitProducerIdRequest) ordered, needs(each(IdempotentWrite, Cluster)), changes(ByHandler), budget(Coordinators, 4 KiB);
    OffsetForLeaderEpoch: control offset_for_leader_epoch(OffsetForLeaderEpochRequest) ordered, needs(each(Describe, Topic)), changes(Never), budget(Reads, 16 KiB);
    AddPartitionsToTxn: data add_partitions_to_txn(AddPartitionsToTxnRequest) ordered, needs(each(Write, TransactionalId).since(4, cluster(ClusterAction))), changes(Never), budget(Coordinators, 16 KiB);
    AddOffsetsToTxn: control add_offsets_to_txn(AddOffsetsToTxnRequest) ordered, needs(each(Write, TransactionalId)), changes(Never), budget(Coordinators, 4 KiB);
    EndTxn: control end_txn(EndTxnRequest) ordered, needs(each(Write, TransactionalId)), changes(Never), budget(Coordinators, 4 KiB);
    WriteTxnMarkers: control write_txn_markers(WriteTxnMarkersRequest) ordered, needs(either(ClusterAction, Alter)), changes(Always), budget(Coordinators, 64 KiB);
    TxnOffsetCommit: control txn_offset_commit(TxnOffsetCommitRequest) ordered, needs(each(Write, TransactionalId)), changes(Never), budget(Coordinators, 8 KiB);
    DescribeAcls: control describe_acls(DescribeAclsRequest) ordered, on(Both), needs(cluster(Describe)), changes(Never), budget(Reads, 64 KiB);
    CreateAcls: control create_acls(CreateAclsRequest) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(Alter)), changes(Always), budget(Admin, 64 KiB);
    DeleteAcls: control delete_acls(DeleteAclsRequest) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(Alter)), changes(Always), budget(Admin, 64 KiB);
    DescribeConfigs: control describe_configs(DescribeConfigsRequest) ordered, on(Both), needs(each(DescribeConfigs, Topic)), changes(Never), budget(Reads, 64 KiB);
    AlterConfigs: control alter_configs(AlterConfigsRequest) ordered, on(Both), forwarded(ByHandler), needs(each(AlterConfigs, Topic)), changes(Always), budget(Admin, 64 KiB);
    AlterReplicaLogDirs: control alter_replica_log_dirs(AlterReplicaLogDirsRequest) ordered, needs(cluster(Alter)), changes(Always), budget(Admin, 64 KiB);
    DescribeLogDirs: control describe_log_dirs(DescribeLogDirsRequest) ordered, needs(cluster(Describe)), changes(Never), budget(Reads, 64 KiB);
    SaslAuthenticate: control sasl_authenticate(whole) ordered, on(Both), needs(NOTHING), changes(Never), budget(Reads, 4 KiB);
    CreatePartitions: control create_partitions(CreatePartitionsRequest) ordered, on(Both), forwarded(ByDispatcher), needs(each(Alter, Topic)), changes(Always), budget(Admin, 64 KiB);
    CreateDelegationToken: control create_delegation_token(whole) ordered, on(Both), forwarded(ByHandler), needs(OWN_LOGIN), changes(Always), budget(Admin, 8 KiB);
    RenewDelegationToken: control renew_delegation_token(whole) ordered, on(Both), forwarded(ByHandler), needs(OWN_LOGIN), changes(Always), budget(Admin, 4 KiB);
    ExpireDelegationToken: control expire_delegation_token(whole) ordered, on(Both), forwarded(ByHandler), needs(OWN_LOGIN), changes(Always), budget(Admin, 4 KiB);
    DescribeDelegationToken: control describe_delegation_token(DescribeDelegationTokenRequest) ordered, on(Both), needs(OWN_LOGIN), changes(Never), budget(Reads, 64 KiB);
    DeleteGroups: control delete_groups(DeleteGroupsRequest) ordered, needs(each(Delete, Group)), changes(Always), budget(Coordinators, 16 KiB);
    ElectLeaders: control elect_leaders(ElectLeadersRequest) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(Alter)), changes(Always), budget(Admin, 64 KiB);
    IncrementalAlterConfigs: control incremental_alter_configs(IncrementalAlterConfigsRequest) ordered, on(Both), forwarded(ByHandler), needs(each(AlterConfigs, Topic)), changes(Always), budget(Admin, 64 KiB);
    AlterPartitionReassignments: control alter_partition_reassignments(AlterPartitionReassignmentsRequest) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(Alter)), changes(Always), budget(Admin, 64 KiB);
    ListPartitionReassignments: control list_partition_reassignments(ListPartitionReassignmentsRequest) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(Describe)), changes(Never), budget(Admin, 64 KiB);
    OffsetDelete: control offset_delete(OffsetDeleteRequest) ordered, needs(each(Delete, Group)), changes(Always), budget(Coordinators, 8 KiB);
    DescribeClientQuotas: control describe_client_quotas(DescribeClientQuotasRequest) ordered, on(Both), needs(cluster(DescribeConfigs)), changes(Never), budget(Reads, 64 KiB);
    AlterClientQuotas: control alter_client_quotas(AlterClientQuotasRequest) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(AlterConfigs)), changes(Always), budget(Admin, 64 KiB);
    DescribeUserScramCredentials: control describe_user_scram_credentials(DescribeUserScramCredentialsRequest) ordered, on(Both), needs(cluster(Describe)), changes(Never), budget(Reads, 64 KiB);
    AlterUserScramCredentials: control alter_user_scram_credentials(AlterUserScramCredentialsRequest) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(Alter)), changes(Always), budget(Admin, 64 KiB);
    Vote: control vote(VoteRequest) ordered, on(Controllers), needs(cluster(ClusterAction)), changes(Never), budget(Reads, 8 KiB);
    BeginQuorumEpoch: control begin_quorum_epoch(BeginQuorumEpochRequest) ordered, on(Controllers), needs(cluster(ClusterAction)), changes(Never), budget(Reads, 8 KiB);
    EndQuorumEpoch: control end_quorum_epoch(EndQuorumEpochRequest) ordered, on(Controllers), needs(cluster(ClusterAction)), changes(Never), budget(Reads, 8 KiB);
    DescribeQuorum: control describe_quorum(DescribeQuorumRequest) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(Describe)), changes(Never), budget(Admin, 8 KiB);
    AlterPartition: control alter_partition(AlterPartitionRequest) ordered, on(Controllers), needs(cluster(ClusterAction)), changes(Never), budget(Admin, 64 KiB);
    UpdateFeatures: control update_features(UpdateFeaturesRequest) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(Alter)), changes(Always), budget(Admin, 8 KiB);
    Envelope: control envelope(whole) ordered, on(Controllers), needs(cluster(ClusterAction)), changes(Never), budget(Admin, 64 KiB);
    FetchSnapshot: control fetch_snapshot(FetchSnapshotRequest) ordered, on(Controllers), needs(cluster(ClusterAction)), changes(Never), budget(Reads, 1024 KiB);
    DescribeCluster: control describe_cluster(whole) ordered, on(Both), needs(NOTHING.at_controllers(either(Alter, ClusterAction))), changes(Never), budget(Reads, 8 KiB);
    DescribeProducers: control describe_producers(DescribeProducersRequest) ordered, needs(each(Read, Topic)), changes(Never), budget(Reads, 64 KiB);
    BrokerRegistration: control broker_registration(BrokerRegistrationRequest) ordered, on(Controllers), needs(cluster(ClusterAction)), changes(Never), budget(Admin, 8 KiB);
    BrokerHeartbeat: control broker_heartbeat(BrokerHeartbeatRequest) ordered, on(Controllers), needs(cluster(ClusterAction)), changes(Never), budget(Admin, 4 KiB);
    UnregisterBroker: control unregister_broker(whole) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(Alter)), changes(Always), budget(Admin, 4 KiB);
    DescribeTransactions: control describe_transactions(DescribeTransactionsRequest) ordered, needs(each(Describe, TransactionalId)), changes(Never), budget(Reads, 64 KiB);
    ListTransactions: control list_transactions(ListTransactionsRequest) ordered, needs(each(Describe, TransactionalId)), changes(Never), budget(Reads, 64 KiB);
    AllocateProducerIds: control allocate_producer_ids(whole) ordered, on(Controllers), needs(cluster(ClusterAction)), changes(Never), budget(Admin, 4 KiB);
    ConsumerGroupHeartbeat: control consumer_group_heartbeat(ConsumerGroupHeartbeatRequest) ordered, needs(each(Read, Group)), changes(Never), budget(Coordinators, 4 KiB);
    ConsumerGroupDescribe: control consumer_group_describe(ConsumerGroupDescribeRequest) ordered, needs(each(Describe, Group)), changes(Never), budget(Reads, 64 KiB);
    ControllerRegistration: control controller_registration(ControllerRegistrationRequest) ordered, on(Controllers), needs(cluster(ClusterAction)), changes(Never), budget(Admin, 8 KiB);
    GetTelemetrySubscriptions: control get_telemetry_subscriptions(whole) ordered, needs(NOTHING), changes(Never), budget(Reads, 8 KiB);
    PushTelemetry: control push_telemetry(PushTelemetryRequest) ordered, needs(NOTHING), changes(Never), budget(Reads, 8 KiB);
    AssignReplicasToDirs: control assign_replicas_to_dirs(AssignReplicasToDirsRequest) ordered, on(Controllers), needs(cluster(ClusterAction)), changes(Never), budget(Admin, 64 KiB);
    ListConfigResources: control list_config_resources(ListConfigResourcesRequest) ordered, needs(cluster(DescribeConfigs)), changes(Never), budget(Reads, 64 KiB);
    DescribeTopicPartitions: control describe_topic_partitions(DescribeTopicPartitionsRequest) ordered, needs(each(Describe, Topic)), changes(Never), budget(Reads, 64 KiB);
    ShareGroupHeartbeat: control share_group_heartbeat(ShareGroupHeartbeatRequest) ordered, needs(each(Read, Group)), changes(Never), budget(Coordinators, 4 KiB);
    ShareGroupDescribe: control share_group_describe(ShareGroupDescribeRequest) ordered, needs(each(Describe, Group)), changes(Never), budget(Reads, 64 KiB);
    ShareFetch: data share_fetch(whole) serial, needs(each(Read, Group)), changes(Never), budget(Coordinators, 4 KiB);
    ShareAcknowledge: data share_acknowledge(ShareAcknowledgeRequest) ordered, needs(each(Read, Group)), changes(Never), budget(Coordinators, 4 KiB);
    AddRaftVoter: control add_raft_voter(AddRaftVoterRequest) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(Alter)), changes(Always), budget(Admin, 8 KiB);
    RemoveRaftVoter: control remove_raft_voter(RemoveRaftVoterRequest) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(Alter)), changes(Always), budget(Admin, 4 KiB);
    UpdateRaftVoter: control update_raft_voter(UpdateRaftVoterRequest) ordered, on(Controllers), needs(cluster(ClusterAction)), changes(Never), budget(Admin, 8 KiB);
    InitializeShareGroupState: control initialize_share_group_state(InitializeShareGroupStateRequest) ordered, needs(cluster(ClusterAction)), changes(Never), budget(Coordinators, 16 KiB);
    ReadShareGroupState: control read_share_group_state(ReadShareGroupStateRequest) ordered, needs(cluster(ClusterAction)), changes(Never), budget(Coordinators, 64 KiB);
    WriteShareGroupState: control write_share_group_state(WriteShareGroupStateRequest) ordered, needs(cluster(ClusterAction)), changes(Never), budget(Coordinators, 16 KiB);
    DeleteShareGroupState: control delete_share_group_state(DeleteShareGroupStateRequest) ordered, needs(cluster(ClusterAction)), changes(Never), budget(Coordinators, 16 KiB);
    ReadShareGroupStateSummary: control read_share_group_state_summary(ReadShareGroupStateSummaryRequest) ordered, needs(cluster(ClusterAction)), changes(Never), budget(Coordinators, 16 KiB);
    StreamsGroupHeartbeat: control streams_group_heartbeat(StreamsGroupHeartbeatRequest) ordered, needs(each(Read, Group)), changes(ByHandler), budget(Coordinators, 16 KiB);
    StreamsGroupDescribe: control streams_group_describe(StreamsGroupDescribeRequest) ordered, needs(each(Describe, Group)), changes(Never), budget(Reads, 64 KiB);
    DescribeShareGroupOffsets: control describe_share_group_offsets(DescribeShareGroupOffsetsRequest) ordered, needs(each(Describe, Group)), changes(Never), budget(Coordinators, 64 KiB);
    AlterShareGroupOffsets: control alter_share_group_offsets(AlterShareGroupOffsetsRequest) ordered, needs(each(Read, Group)), changes(Always), budget(Coordinators, 16 KiB);
    DeleteShareGroupOffsets: control delete_share_group_offsets(DeleteShareGroupOffsetsRequest) ordered, needs(each(Delete, Group)), changes(Always), budget(Coordinators, 16 KiB);
    StreamsGroupTopologyDescriptionUpdate: control streams_group_topology_description_update(StreamsGroupTopologyDescriptionUpdateRequest) ordered, needs(each(Read, Group)), changes(Never), budget(Coordinators, 4 KiB);
    UnregisterController: control unregister_controller(whole) ordered, on(Both), forwarded(ByDispatcher), needs(cluster(Alter)), changes(Always), budget(Admin, 4 KiB);
    DescribeFacts: control describe_facts(whole) ordered, on(Both), needs(either(Describe, ClusterAction)), changes(Never), budget(Reads, 64 KiB);
    JoinCluster: control join_cluster(JoinClusterRequest) ordered, on(Both), needs(cluster(ClusterAction)), changes(Never), budget(Admin, 16 KiB);
    ShareInspect: control share_inspect(ShareInspectRequest) ordered, needs(each(Describe, Group)), changes(Sometimes), budget(Coordinators, 16 KiB);
    ManageTier: control manage_tier(whole) ordered, needs(either(Describe, ClusterAction)), changes(ByHandler), budget(Admin, 16 KiB);
    RestoreMetadata: control restore_metadata(whole) ordered, on(Controllers), needs(cluster(ClusterAction)), changes(Never), budget(Admin, 64 KiB);
    SchemaRegistry: control schema_registry(SchemaRegistryRequest) ordered, needs(each(Describe, Topic)), changes(ByHandler), budget(Coordinators, 16 KiB);
    AppendSchemas: control append_schemas(AppendSchemasRequest) ordered, needs(cluster(ClusterAction)), changes(Never), budget(Coordinators, 4 KiB);
    AlterMirror: control alter_mirror(whole) ordered, on(Both), forwarded(ByHandler), needs(cluster(Alter)), changes(Always), budget(Admin, 16 KiB);
    ReportMirror: control report_mirror(whole) ordered, on(Controllers), needs(cluster(ClusterAction)), changes(Never), budget(Admin, 64 KiB);
    CopyGroups: control copy_groups(whole) ordered, needs(cluster(ClusterAction)), changes(Never), budget(Coordinators, 16 KiB);
    } };
}

macro_rules! table {
    ($($key:ident: $plane:ident $module:ident($input:ident) $order:ident
        $(, on($on:ident))? $(, forwarded($by:ident))?, needs($permission:expr), changes($changes:ident), budget($class:ident, $budget:literal KiB);)*) => {
        /// Every API that is served, by key.
        pub static TABLE: &[Row] = &[$(Row {
            key: ApiKey::$key,
            on: table!(@on $($on)?),
            order: table!(@order $order),
            forwarding: table!(@forwarding $($by)?),
            permission: $permission,
            changes: Changes::$changes,
            is_gated: $permission.can_reject_at_brokers()
                || matches!(table!(@forwarding $($by)?), Forwarding::ByDispatcher),
            class: Class::$class,
            budget_bytes: $budget << 10,
        },)*];

        /// The keys of the rows of [`TABLE`], in the same order.
        pub static KEYS: &[ApiKey] = &[$(ApiKey::$key),*];
    };
    (@on) => { On::Brokers };
    (@on $on:ident) => { On::$on };
    (@order pipelined) => { Order::Pipelined };
    (@order serial) => { Order::Serial };
    (@order ordered) => { Order::Ordered };
    (@forwarding) => { Forwarding::Never };
    (@forwarding $by:ident) => { Forwarding::$by };
}

every_api!(table);
