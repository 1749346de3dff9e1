//! The permissions that Kafka demands, listed independently of the API table so that a test can
//! compare the two. Comments mark where Odradek also accepts CLUSTER_ACTION.

use net_core::core::authorizer::Operation::{
    self, Alter, AlterConfigs, ClusterAction, Create, CreateTokens, Delete, Describe,
    DescribeConfigs, IdempotentWrite, Read, Write,
};
use net_core::core::authorizer::ResourceKind::{
    self, Cluster, Group, Topic, TransactionalId, User,
};
use wire::api_key::ApiKey as Api;
use wire::error_code::ErrorCode;

use super::requests::Fields;
use super::requests::Value::{Empty, Null, Number, Present, Text};

pub(super) type Right = (Operation, ResourceKind);

/// A request needs one of these rights, or its response has this error code.
#[derive(Clone, Debug)]
pub(super) struct Need {
    pub(super) any_of: Vec<Right>,
    pub(super) code: ErrorCode,
}

/// The field values of one variant of a request, and the permissions it needs, in the order of
/// Kafka's checks.
pub(super) type Case = (Fields, Vec<Need>);

/// How a request arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Broker,
    Controller,
    Envelope,
}

pub(super) const NODE: Right = (ClusterAction, Cluster);

/// The APIs that an Envelope may contain.
pub(super) const FORWARDED: &[Api] = &[
    Api::CreateTopics,
    Api::DeleteTopics,
    Api::CreateAcls,
    Api::DeleteAcls,
    Api::AlterConfigs,
    Api::CreatePartitions,
    Api::CreateDelegationToken,
    Api::RenewDelegationToken,
    Api::ExpireDelegationToken,
    Api::ElectLeaders,
    Api::IncrementalAlterConfigs,
    Api::AlterPartitionReassignments,
    Api::ListPartitionReassignments,
    Api::AlterClientQuotas,
    Api::AlterUserScramCredentials,
    Api::DescribeQuorum,
    Api::UpdateFeatures,
    Api::UnregisterBroker,
    Api::AddRaftVoter,
    Api::RemoveRaftVoter,
    Api::UnregisterController,
    Api::AlterMirror,
];

/// The variants of a request that need different permissions.
pub(super) fn cases(api: Api, version: i16, route: Route) -> Vec<Case> {
    let one = |fields: Fields, need: Need| (fields, vec![need]);
    let follower = Need { any_of: vec![NODE], code: ErrorCode::TOPIC_AUTHORIZATION_FAILED };
    match api {
        Api::Produce => {
            vec![one(&[("acks", Number(1)), ("transactional_id", Null)], need(Write, Topic))]
        }
        Api::Fetch if route == Route::Broker => vec![
            one(&[("replica_id", Number(-1))], need(Read, Topic)),
            one(&[("replica_id", Number(7)), ("replica_state", Present)], follower),
            // Kafka demands READ of the debugging replica id; Odradek also accepts CLUSTER_ACTION.
            one(
                &[("replica_id", Number(-2)), ("replica_state", Present)],
                need(Read, Topic).or(NODE),
            ),
        ],
        Api::ListOffsets => vec![
            one(&[("replica_id", Number(-1))], need(Describe, Topic)),
            // Kafka demands DESCRIBE of these two replica ids; Odradek also accepts CLUSTER_ACTION.
            one(&[("replica_id", Number(7))], need(Describe, Topic).or(NODE)),
            one(&[("replica_id", Number(-2))], need(Describe, Topic).or(NODE)),
        ],
        Api::FindCoordinator if version >= 1 => vec![
            one(&[], need(Describe, Group)),
            one(&[("key_type", Number(1))], need(Describe, TransactionalId)),
        ],
        Api::Metadata => {
            let by_id = (version >= 12).then(|| one(&[("name", Null)], need(Describe, Topic)));
            by_id.into_iter().chain([one(&[("topic_id", Null)], need(Describe, Topic))]).collect()
        }
        // The group must still exist for later requests, so name a partition without a committed offset.
        Api::OffsetDelete => vec![(
            &[("group_id", Text("kept")), ("partition_index", Number(1))],
            vec![need(Delete, Group), need(Read, Topic)],
        )],
        Api::DeleteTopics => vec![one(
            &[("name", Text("gone")), ("topic_names", Text("gone")), ("topic_id", Null)],
            need(Delete, Topic).or((Delete, Cluster)),
        )],
        Api::InitProducerId => vec![
            one(&[], need(Write, TransactionalId)),
            one(
                &[
                    ("transactional_id", Null),
                    ("producer_id", Number(-1)),
                    ("producer_epoch", Number(-1)),
                ],
                need(IdempotentWrite, Cluster).or((Write, Topic)),
            ),
        ],
        Api::DescribeConfigs | Api::AlterConfigs | Api::IncrementalAlterConfigs => {
            let operation =
                if api == Api::DescribeConfigs { DescribeConfigs } else { AlterConfigs };
            vec![
                one(&[("resource_type", Number(2))], need(operation, Topic)),
                one(
                    &[("resource_type", Number(4)), ("resource_name", Text(""))],
                    need(operation, Cluster),
                ),
                one(&[("resource_type", Number(32))], need(operation, Group)),
            ]
        }
        Api::CreateDelegationToken if version >= 3 => vec![
            (&[("owner_principal_name", Null)], Vec::new()),
            one(&[("owner_principal_type", Text("User"))], need(CreateTokens, User)),
        ],
        _ => share_cases(api).unwrap_or_else(|| vec![(&[], needs(api, version, route))]),
    }
}

/// By the time of these requests, the heartbeats have given the share group `t` a member and the topic `t`.
fn share_cases(api: Api) -> Option<Vec<Case>> {
    // A partition that does not exist, so that the result does not depend on any state.
    const FETCH: Fields = &[
        ("partition_index", Number(7)),
        ("acknowledgement_batches", Empty),
        ("forgotten_topics_data", Empty),
    ];
    const ACKNOWLEDGE: Fields = &[
        ("partition_index", Number(7)),
        ("share_session_epoch", Number(1)),
        ("acknowledge_types", Number(1)),
    ];
    const WITHOUT_MEMBERS: Fields = &[("group_id", Text("idle"))];
    let reads = || vec![need(Read, Group), need(Read, Topic)];
    let describes = || vec![need(Describe, Group), need(Describe, Topic)];
    Some(match api {
        Api::ShareGroupDescribe | Api::DescribeShareGroupOffsets => vec![(&[], describes())],
        Api::ShareFetch => vec![(FETCH, reads())],
        Api::ShareAcknowledge => vec![(ACKNOWLEDGE, reads())],
        Api::AlterShareGroupOffsets => vec![(WITHOUT_MEMBERS, reads())],
        Api::DeleteShareGroupOffsets => {
            vec![(WITHOUT_MEMBERS, vec![need(Delete, Group), need(Read, Topic)])]
        }
        // Odradek's own. A change needs the permissions of AlterShareGroupOffsets.
        Api::ShareInspect => vec![
            (&[], describes()),
            (&[("action", Number(1))], reads()),
            (&[("action", Number(2))], reads()),
        ],
        _ => return None,
    })
}

fn needs(api: Api, version: i16, route: Route) -> Vec<Need> {
    let transaction = need(Write, TransactionalId);
    match api {
        Api::DescribeTopicPartitions => vec![need(Describe, Topic)],
        Api::OffsetCommit => vec![need(Read, Group), need(Read, Topic)],
        Api::OffsetFetch => vec![need(Describe, Group), need(Describe, Topic)],
        Api::JoinGroup | Api::Heartbeat | Api::LeaveGroup | Api::SyncGroup => {
            vec![need(Read, Group)]
        }
        Api::ConsumerGroupHeartbeat | Api::ShareGroupHeartbeat => {
            vec![need(Read, Group), need(Describe, Topic)]
        }
        // These requests have no topology. `streams_groups` tests the permissions on its topics.
        Api::StreamsGroupHeartbeat | Api::StreamsGroupTopologyDescriptionUpdate => {
            vec![need(Read, Group)]
        }
        Api::StreamsGroupDescribe => vec![need(Describe, Group)],
        Api::GetTelemetrySubscriptions | Api::PushTelemetry => Vec::new(),
        // Odradek's own. It denies with an HTTP status, which `registry_shell` tests.
        Api::SchemaRegistry => Vec::new(),
        Api::FindCoordinator | Api::DescribeGroups | Api::ConsumerGroupDescribe => {
            vec![need(Describe, Group)]
        }
        Api::DeleteGroups => vec![need(Delete, Group)],
        // Kafka demands CREATE even of brokers; Odradek also accepts CLUSTER_ACTION.
        Api::CreateTopics if route == Route::Controller => {
            vec![need(Create, Topic).or((Create, Cluster)).or(NODE)]
        }
        Api::CreateTopics => vec![need(Create, Topic).or((Create, Cluster))],
        Api::DeleteRecords => vec![need(Delete, Topic)],
        Api::CreatePartitions => vec![need(Alter, Topic)],
        Api::DescribeProducers => vec![need(Read, Topic)],
        Api::OffsetForLeaderEpoch => vec![need(Describe, Topic).or(NODE)],
        Api::AddPartitionsToTxn if version <= 3 => vec![transaction, need(Write, Topic)],
        Api::AddOffsetsToTxn => vec![transaction, need(Read, Group)],
        Api::TxnOffsetCommit => vec![transaction, need(Read, Group), need(Read, Topic)],
        Api::EndTxn => vec![transaction],
        Api::DescribeTransactions => vec![need(Describe, TransactionalId)],
        Api::WriteTxnMarkers => vec![need(ClusterAction, Cluster).or((Alter, Cluster))],
        // Kafka demands ALTER; Odradek also accepts CLUSTER_ACTION.
        Api::DescribeCluster if route != Route::Broker => vec![need(Alter, Cluster).or(NODE)],
        // Odradek's own. The active controller sends it too.
        Api::DescribeFacts => vec![need(Describe, Cluster).or(NODE)],
        // Odradek's own. The broker that runs an undelete sends it too.
        Api::ManageTier => vec![need(Describe, Cluster).or(NODE)],
        _ => on_cluster(api).map(|operation| need(operation, Cluster)).into_iter().collect(),
    }
}

fn on_cluster(api: Api) -> Option<Operation> {
    Some(match api {
        // These APIs omit what a user may not see from their responses.
        Api::ListGroups | Api::ListTransactions | Api::DescribeDelegationToken => return None,
        Api::SaslHandshake | Api::SaslAuthenticate | Api::ApiVersions | Api::DescribeCluster => {
            return None;
        }
        Api::CreateDelegationToken | Api::RenewDelegationToken | Api::ExpireDelegationToken => {
            return None;
        }
        Api::DescribeAcls
        | Api::DescribeLogDirs
        | Api::ListPartitionReassignments
        | Api::DescribeUserScramCredentials
        | Api::DescribeQuorum => Describe,
        Api::CreateAcls
        | Api::DeleteAcls
        | Api::AlterReplicaLogDirs
        | Api::ElectLeaders
        | Api::AlterPartitionReassignments
        | Api::AlterUserScramCredentials
        | Api::UpdateFeatures
        | Api::UnregisterBroker
        | Api::UnregisterController
        | Api::AlterMirror
        | Api::AddRaftVoter
        | Api::RemoveRaftVoter => Alter,
        Api::DescribeClientQuotas | Api::ListConfigResources => DescribeConfigs,
        Api::AlterClientQuotas => AlterConfigs,
        // All other APIs are between nodes. A new API therefore fails the test unless it is listed
        // above or requires CLUSTER_ACTION.
        _ => ClusterAction,
    })
}

fn need(operation: Operation, kind: ResourceKind) -> Need {
    let code = match kind {
        Topic => ErrorCode::TOPIC_AUTHORIZATION_FAILED,
        Group => ErrorCode::GROUP_AUTHORIZATION_FAILED,
        Cluster => ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
        TransactionalId => ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        User | ResourceKind::DelegationToken => ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED,
    };
    Need { any_of: vec![(operation, kind)], code }
}

impl Need {
    fn or(mut self, right: Right) -> Self {
        self.any_of.push(right);
        self
    }
}
