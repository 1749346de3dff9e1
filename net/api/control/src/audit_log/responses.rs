//! The outcome of each resource of a change, from the error codes of its response.

use std::collections::BTreeMap;

use net_core::core::audit::{Line, Resource};
use net_core::error_codes::audit_outcome;
use wire::api_key::ApiKey;
use wire::cursor::Cursor;
use wire::error_code::ErrorCode;
use wire::header::ResponseHeader;
use wire::msg::*;
use wire::schema;

use super::requests::{entity, partition};
use super::{Key, key};

/// What a response says.
#[derive(Default)]
struct Responded {
    /// The error code of the whole request.
    whole: i16,
    /// A tree, because a response may have very many resources, in any order.
    each: BTreeMap<Key, i16>,
    /// Resources that only the response names.
    more: Vec<Resource>,
}

/// Completes `line`, whose resources have these `keys`. `frame` is the response with its length and header.
pub(super) fn read(api: ApiKey, version: i16, frame: &[u8], keys: &[Key], line: &mut Line) {
    let (mut it, mut cur) = (Responded::default(), Cursor::new(frame));
    let has_header = cur.i32().is_ok() && ResponseHeader::decode(&mut cur, api, version).is_ok();
    if !has_header || it.read(api, version, &mut cur, keys).is_none() {
        return;
    }
    line.outcome = audit_outcome(ErrorCode(it.whole));
    for (key, resource) in keys.iter().zip(&mut line.resources).filter(|_| it.whole == 0) {
        resource.outcome = it.each.get(key).map(|code| audit_outcome(ErrorCode(*code)));
    }
    line.resources.append(&mut it.more);
}

impl Responded {
    fn read(
        &mut self,
        api: ApiKey,
        version: i16,
        cur: &mut Cursor<'_>,
        keys: &[Key],
    ) -> Option<()> {
        macro_rules! response {
            ($($type:ty)?) => { schema::decode$(::<$type>)?(cur, version).ok()? };
        }
        macro_rules! whole {
            ($type:ty) => {
                self.whole = response!($type).error_code
            };
        }
        match api {
            ApiKey::CreateTopics => self.create_topics(&response!()),
            ApiKey::DeleteTopics => self.delete_topics(&response!()),
            ApiKey::CreatePartitions => self.create_partitions(&response!()),
            ApiKey::DeleteRecords => self.deleted_records(&response!()),
            ApiKey::AlterConfigs => self.alter_configs(&response!()),
            ApiKey::IncrementalAlterConfigs => self.incremental_configs(&response!()),
            ApiKey::CreateAcls => self.create_acls(&response!()),
            ApiKey::DeleteAcls => self.delete_acls(&response!()),
            ApiKey::AlterUserScramCredentials => self.credentials(&response!()),
            ApiKey::AlterClientQuotas => self.quotas(&response!()),
            ApiKey::CreateDelegationToken => self.create_token(&response!()),
            ApiKey::AlterReplicaLogDirs => self.log_dirs(&response!()),
            ApiKey::ElectLeaders => self.elections(&response!(), keys),
            ApiKey::AlterPartitionReassignments => self.reassignments(&response!()),
            ApiKey::WriteTxnMarkers => self.markers(&response!()),
            ApiKey::DeleteGroups => self.delete_groups(&response!()),
            ApiKey::LeaveGroup => self.remove_members(&response!()),
            ApiKey::OffsetDelete => self.deleted_offsets(&response!()),
            ApiKey::AlterShareGroupOffsets => self.altered_share_offsets(&response!()),
            ApiKey::DeleteShareGroupOffsets => self.deleted_share_offsets(&response!()),
            ApiKey::UpdateFeatures => self.features(&response!()),
            ApiKey::RenewDelegationToken => {
                whole!(renew_delegation_token::RenewDelegationTokenResponse)
            }
            ApiKey::ExpireDelegationToken => {
                whole!(expire_delegation_token::ExpireDelegationTokenResponse)
            }
            ApiKey::ShareInspect => whole!(share_inspect::ShareInspectResponse),
            ApiKey::UnregisterBroker => whole!(unregister_broker::UnregisterBrokerResponse<'_>),
            ApiKey::UnregisterController => {
                whole!(unregister_controller::UnregisterControllerResponse<'_>)
            }
            ApiKey::AddRaftVoter => whole!(add_raft_voter::AddRaftVoterResponse<'_>),
            ApiKey::RemoveRaftVoter => whole!(remove_raft_voter::RemoveRaftVoterResponse<'_>),
            ApiKey::AlterMirror => whole!(alter_mirror::AlterMirrorResponse),
            _ => return None,
        }
        Some(())
    }

    /// If a resource is named twice, a failure must not hide a success.
    fn add(&mut self, name: &str, index: i32, code: i16) {
        let known = self.each.entry(key(name, index)).or_insert(code);
        *known = if code == 0 { 0 } else { *known };
    }

    fn add_next(&mut self, code: i16) {
        self.add("", self.each.len() as i32, code);
    }

    fn create_topics(&mut self, response: &create_topics::CreateTopicsResponse<'_>) {
        response.topics.iter().for_each(|it| self.add(it.name, 0, it.error_code));
    }

    fn delete_topics(&mut self, response: &delete_topics::DeleteTopicsResponse<'_>) {
        for it in &response.responses {
            self.add(it.name.unwrap_or_default(), 0, it.error_code);
            self.add(&it.topic_id.to_string(), 1, it.error_code);
        }
    }

    fn create_partitions(&mut self, response: &create_partitions::CreatePartitionsResponse<'_>) {
        response.results.iter().for_each(|it| self.add(it.name, 0, it.error_code));
    }

    fn deleted_records(&mut self, response: &delete_records::DeleteRecordsResponse<'_>) {
        for topic in &response.topics {
            for it in &topic.partitions {
                self.add(topic.name, it.partition_index, it.error_code);
            }
        }
    }

    fn alter_configs(&mut self, response: &alter_configs::AlterConfigsResponse<'_>) {
        for it in &response.responses {
            self.add(it.resource_name, it.resource_type.into(), it.error_code);
        }
    }

    fn incremental_configs(
        &mut self,
        response: &incremental_alter_configs::IncrementalAlterConfigsResponse<'_>,
    ) {
        for it in &response.responses {
            self.add(it.resource_name, it.resource_type.into(), it.error_code);
        }
    }

    fn create_acls(&mut self, response: &create_acls::CreateAclsResponse<'_>) {
        response.results.iter().for_each(|it| self.add_next(it.error_code));
    }

    fn delete_acls(&mut self, response: &delete_acls::DeleteAclsResponse<'_>) {
        for filter in &response.filter_results {
            self.add_next(filter.error_code);
            for it in &filter.matching_acls {
                let codes = [it.resource_type, it.pattern_type, it.operation, it.permission_type];
                let deleted =
                    Resource::acl("acl", [it.resource_name, it.principal, it.host], codes);
                self.more.push(deleted.ended(audit_outcome(ErrorCode(it.error_code))));
            }
        }
    }

    fn credentials(
        &mut self,
        response: &alter_user_scram_credentials::AlterUserScramCredentialsResponse<'_>,
    ) {
        response.results.iter().for_each(|it| self.add(it.user, 0, it.error_code));
    }

    fn quotas(&mut self, response: &alter_client_quotas::AlterClientQuotasResponse<'_>) {
        response.entries.iter().for_each(|it| self.add(&entity(&it.entity), 0, it.error_code));
    }

    fn create_token(&mut self, it: &create_delegation_token::CreateDelegationTokenResponse<'_>) {
        self.whole = it.error_code;
        self.more
            .extend((it.error_code == 0).then(|| Resource::new("delegation_token", it.token_id)));
    }

    fn log_dirs(&mut self, response: &alter_replica_log_dirs::AlterReplicaLogDirsResponse<'_>) {
        for topic in &response.results {
            for it in &topic.partitions {
                self.add(topic.topic_name, it.partition_index, it.error_code);
            }
        }
    }

    fn elections(&mut self, response: &elect_leaders::ElectLeadersResponse<'_>, keys: &[Key]) {
        self.whole = response.error_code;
        let is_for_all = matches!(keys, [(name, -1)] if name.is_empty());
        for topic in &response.replica_election_results {
            for it in &topic.partition_result {
                self.add(topic.topic, it.partition_id, it.error_code);
                if is_for_all {
                    let outcome = audit_outcome(ErrorCode(it.error_code));
                    self.more.push(partition(topic.topic, it.partition_id).ended(outcome));
                }
            }
        }
    }

    fn reassignments(
        &mut self,
        response: &alter_partition_reassignments::AlterPartitionReassignmentsResponse<'_>,
    ) {
        self.whole = response.error_code;
        for topic in &response.responses {
            for it in &topic.partitions {
                self.add(topic.name, it.partition_index, it.error_code);
            }
        }
    }

    fn markers(&mut self, response: &write_txn_markers::WriteTxnMarkersResponse<'_>) {
        for marker in &response.markers {
            for topic in &marker.topics {
                topic.partitions.iter().for_each(|it| self.add_next(it.error_code));
            }
        }
    }

    fn delete_groups(&mut self, response: &delete_groups::DeleteGroupsResponse<'_>) {
        response.results.iter().for_each(|it| self.add(it.group_id, 0, it.error_code));
    }

    fn remove_members(&mut self, response: &leave_group::LeaveGroupResponse<'_>) {
        self.whole = response.error_code;
        for it in &response.members {
            self.add(it.group_instance_id.unwrap_or_default(), 0, it.error_code);
        }
    }

    fn deleted_offsets(&mut self, response: &offset_delete::OffsetDeleteResponse<'_>) {
        self.whole = response.error_code;
        for topic in &response.topics {
            for it in &topic.partitions {
                self.add(topic.name, it.partition_index, it.error_code);
            }
        }
    }

    fn altered_share_offsets(
        &mut self,
        response: &alter_share_group_offsets::AlterShareGroupOffsetsResponse<'_>,
    ) {
        self.whole = response.error_code;
        for topic in &response.responses {
            for it in &topic.partitions {
                self.add(topic.topic_name, it.partition_index, it.error_code);
            }
        }
    }

    fn deleted_share_offsets(
        &mut self,
        response: &delete_share_group_offsets::DeleteShareGroupOffsetsResponse<'_>,
    ) {
        self.whole = response.error_code;
        response.responses.iter().for_each(|it| self.add(it.topic_name, 0, it.error_code));
    }

    fn features(&mut self, response: &update_features::UpdateFeaturesResponse<'_>) {
        self.whole = response.error_code;
        response.results.iter().for_each(|it| self.add(it.feature, 0, it.error_code));
    }
}
