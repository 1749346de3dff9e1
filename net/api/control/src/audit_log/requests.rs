//! The resources that each change names. Only what is picked here reaches the audit log, so no config's
//! value, password or token does.

use net_core::conn::read::Frame;
use net_core::conn::reply::RequestError;
use net_core::core::audit::{Resource, named};
use wire::api_key::ApiKey;
use wire::list::List;
use wire::msg::alter_client_quotas::EntityData;
use wire::msg::*;

use super::{Key, key};
use crate::{Cx, resources, tokens};

/// What a request is to change.
#[derive(Default)]
pub(super) struct Requested {
    /// One for each resource.
    pub(super) keys: Vec<Key>,
    pub(super) resources: Vec<Resource>,
    pub(super) is_dry_run: bool,
}

/// `None` if this request changes nothing, although others of its API do.
pub(super) async fn read(cx: &Cx, frame: &Frame) -> Result<Option<Requested>, RequestError> {
    let mut it = Requested::default();
    let (is_change, bytes) = it.read(cx, frame)?;
    cx.claim_bytes(bytes).await;
    Ok(is_change.then_some(it))
}

impl Requested {
    /// Returns whether the request is a change, and the memory that it needs.
    fn read(&mut self, cx: &Cx, frame: &Frame) -> Result<(bool, usize), RequestError> {
        let memory;
        macro_rules! request {
            () => {{
                let (request, bytes) = cx.decode_unclaimed(frame)?;
                memory = bytes;
                request
            }};
        }
        match cx.row.key {
            ApiKey::CreateTopics => self.create_topics(&request!()),
            ApiKey::DeleteTopics => self.delete_topics(cx, &request!()),
            ApiKey::CreatePartitions => self.create_partitions(&request!()),
            ApiKey::DeleteRecords => self.records(&request!()),
            ApiKey::AlterConfigs => self.alter_configs(&request!()),
            ApiKey::IncrementalAlterConfigs => self.incremental_configs(&request!()),
            ApiKey::CreateAcls => self.create_acls(&request!()),
            ApiKey::DeleteAcls => self.delete_acls(&request!()),
            ApiKey::AlterUserScramCredentials => self.credentials(&request!()),
            ApiKey::AlterClientQuotas => self.quotas(&request!()),
            ApiKey::CreateDelegationToken => self.create_token(cx, &request!()),
            ApiKey::RenewDelegationToken => self.renew_token(cx, &request!()),
            ApiKey::ExpireDelegationToken => self.expire_token(cx, &request!()),
            ApiKey::AlterReplicaLogDirs => self.log_dirs(&request!()),
            ApiKey::ElectLeaders => self.elections(&request!()),
            ApiKey::AlterPartitionReassignments => self.reassignments(&request!()),
            ApiKey::WriteTxnMarkers => self.markers(&request!()),
            ApiKey::DeleteGroups => self.delete_groups(&request!()),
            ApiKey::LeaveGroup => self.remove_members(&request!()),
            ApiKey::OffsetDelete => self.delete_offsets(&request!()),
            ApiKey::AlterShareGroupOffsets => self.alter_share_offsets(&request!()),
            ApiKey::DeleteShareGroupOffsets => self.delete_share_offsets_of(&request!()),
            ApiKey::ShareInspect => self.share_records(&request!()),
            ApiKey::UpdateFeatures => self.features(&request!()),
            ApiKey::UnregisterBroker => self.unregister_broker(&request!()),
            ApiKey::UnregisterController => self.unregister_controller(&request!()),
            ApiKey::AddRaftVoter => self.add_voter(&request!()),
            ApiKey::RemoveRaftVoter => self.remove_voter(&request!()),
            ApiKey::AlterMirror => self.alter_mirror(cx, &request!()),
            // The change gets its line, but a test fails until it names its resources.
            _ => memory = 0,
        }
        Ok((cx.row.changes == crate::Changes::Always || !self.resources.is_empty(), memory))
    }

    fn add(&mut self, name: &str, index: i32, resource: Resource) {
        self.keys.push(key(name, index));
        self.resources.push(resource);
    }

    /// Adds a resource whose outcome has the same position in the response.
    fn add_next(&mut self, resource: Resource) {
        self.add("", self.keys.len() as i32, resource);
    }

    fn create_topics(&mut self, request: &create_topics::CreateTopicsRequest<'_>) {
        self.is_dry_run = request.validate_only;
        for it in &request.topics {
            let topic = Resource::new("topic", it.name).value("partitions", &it.num_partitions);
            let topic = topic.value("replication_factor", &it.replication_factor);
            self.add(it.name, 0, topic.list("keys", &mut it.configs.iter().map(|it| it.name)));
        }
    }

    fn delete_topics(&mut self, cx: &Cx, request: &delete_topics::DeleteTopicsRequest<'_>) {
        for name in &request.topic_names {
            self.add(name, 0, Resource::new("topic", name));
        }
        for it in &request.topics {
            let name = it.name.unwrap_or_default();
            let topic = Resource::new("topic", &cx.audited_topic(name, it.topic_id));
            match it.name {
                Some(name) => self.add(name, 0, topic),
                None => self.add(&it.topic_id.to_string(), 1, topic),
            }
        }
    }

    fn create_partitions(&mut self, request: &create_partitions::CreatePartitionsRequest<'_>) {
        self.is_dry_run = request.validate_only;
        for it in &request.topics {
            self.add(it.name, 0, Resource::new("topic", it.name).value("partitions", &it.count));
        }
    }

    fn records(&mut self, request: &delete_records::DeleteRecordsRequest<'_>) {
        for topic in &request.topics {
            for it in &topic.partitions {
                let resource = partition(topic.name, it.partition_index);
                self.add(topic.name, it.partition_index, resource.value("offset", &it.offset));
            }
        }
    }

    fn alter_configs(&mut self, request: &alter_configs::AlterConfigsRequest<'_>) {
        self.is_dry_run = request.validate_only;
        for it in &request.resources {
            let keys = &mut it.configs.iter().map(|it| it.name);
            self.add_configs(it.resource_type, it.resource_name, keys);
        }
    }

    fn incremental_configs(
        &mut self,
        request: &incremental_alter_configs::IncrementalAlterConfigsRequest<'_>,
    ) {
        self.is_dry_run = request.validate_only;
        for it in &request.resources {
            let keys = &mut it.configs.iter().map(|it| it.name);
            self.add_configs(it.resource_type, it.resource_name, keys);
        }
    }

    fn add_configs(&mut self, code: i8, name: &str, keys: &mut dyn Iterator<Item = &str>) {
        let kind = match code {
            resources::TOPIC => "topic",
            resources::BROKER => "broker",
            resources::BROKER_LOGGER => "broker_logger",
            resources::CLIENT_METRICS => "client_metrics",
            resources::GROUP => "group",
            _ => "unknown",
        };
        self.add(name, code.into(), Resource::new(kind, name).list("keys", keys));
    }

    fn create_acls(&mut self, request: &create_acls::CreateAclsRequest<'_>) {
        for it in &request.creations {
            let codes =
                [it.resource_type, it.resource_pattern_type, it.operation, it.permission_type];
            self.add_next(Resource::acl("acl", [it.resource_name, it.principal, it.host], codes));
        }
    }

    fn delete_acls(&mut self, request: &delete_acls::DeleteAclsRequest<'_>) {
        for it in &request.filters {
            let texts = [it.resource_name_filter, it.principal_filter, it.host_filter];
            let codes =
                [it.resource_type_filter, it.pattern_type_filter, it.operation, it.permission_type];
            self.add_next(Resource::acl("acl_filter", texts.map(Option::unwrap_or_default), codes));
        }
    }

    fn credentials(
        &mut self,
        request: &alter_user_scram_credentials::AlterUserScramCredentialsRequest<'_>,
    ) {
        let deleted = request.deletions.iter().map(|it| (it.name, it.mechanism, "delete"));
        let set = request.upsertions.iter().map(|it| (it.name, it.mechanism, "set"));
        for (name, mechanism, action) in deleted.chain(set) {
            let mechanism = named("UNKNOWN SCRAM-SHA-256 SCRAM-SHA-512", mechanism);
            let user = Resource::new("user", name).text("mechanism", mechanism);
            self.add(name, 0, user.text("action", action));
        }
    }

    fn quotas(&mut self, request: &alter_client_quotas::AlterClientQuotasRequest<'_>) {
        self.is_dry_run = request.validate_only;
        for it in &request.entries {
            let (name, keys) = (entity(&it.entity), &mut it.ops.iter().map(|it| it.key));
            self.add(&name, 0, Resource::new("quota", &name).list("keys", keys));
        }
    }

    fn create_token(
        &mut self,
        cx: &Cx,
        request: &create_delegation_token::CreateDelegationTokenRequest<'_>,
    ) {
        let named = request.owner_principal_name.filter(|name| !name.is_empty());
        let own = cx.conn.identity.borrow().principal.name.clone();
        let renewers = &mut request.renewers.iter().map(|it| it.principal_name);
        self.add_next(Resource::new("user", named.unwrap_or(&own)).list("renewers", renewers));
    }

    fn renew_token(
        &mut self,
        cx: &Cx,
        it: &renew_delegation_token::RenewDelegationTokenRequest<'_>,
    ) {
        self.add_next(token(cx, it.hmac).value("period_ms", &it.renew_period_ms));
    }

    fn expire_token(
        &mut self,
        cx: &Cx,
        request: &expire_delegation_token::ExpireDelegationTokenRequest<'_>,
    ) {
        self.add_next(token(cx, request.hmac).value("period_ms", &request.expiry_time_period_ms));
    }

    fn log_dirs(&mut self, request: &alter_replica_log_dirs::AlterReplicaLogDirsRequest<'_>) {
        let mut add = |topics: &List<'_, alter_replica_log_dirs::AlterReplicaLogDirTopic<'_>>,
                       key,
                       text: &str| {
            for topic in topics {
                for index in &topic.partitions {
                    self.add(topic.name, index, partition(topic.name, index).text(key, text));
                }
            }
        };
        for dir in &request.dirs {
            add(&dir.topics, "log_dir", dir.path);
        }
        add(&request.scrub, "action", "scrub");
        add(&request.discard_damaged, "action", "discard_damaged");
    }

    fn elections(&mut self, request: &elect_leaders::ElectLeadersRequest<'_>) {
        let kind = named("preferred unclean", request.election_type);
        let Some(topics) = &request.topic_partitions else {
            return self.add("", -1, Resource::new("cluster", "").text("election", kind));
        };
        for it in topics {
            for index in &it.partitions {
                self.add(it.topic, index, partition(it.topic, index).text("election", kind));
            }
        }
    }

    fn reassignments(
        &mut self,
        request: &alter_partition_reassignments::AlterPartitionReassignmentsRequest<'_>,
    ) {
        for topic in &request.topics {
            for it in &topic.partitions {
                let resource = partition(topic.name, it.partition_index);
                let resource = match &it.replicas {
                    Some(ids) => {
                        let ids: Vec<_> = ids.iter().map(|id| id.to_string()).collect();
                        resource.text("replicas", &ids.join(","))
                    }
                    None => resource.text("action", "cancel"),
                };
                self.add(topic.name, it.partition_index, resource);
            }
        }
    }

    fn markers(&mut self, request: &write_txn_markers::WriteTxnMarkersRequest<'_>) {
        for marker in &request.markers {
            let action = if marker.transaction_result { "commit" } else { "abort" };
            for topic in &marker.topics {
                for index in &topic.partition_indexes {
                    let resource = partition(topic.name, index).text("action", action);
                    self.add_next(resource.value("producer_id", &marker.producer_id));
                }
            }
        }
    }

    fn delete_groups(&mut self, request: &delete_groups::DeleteGroupsRequest<'_>) {
        for name in &request.groups_names {
            self.add(name, 0, Resource::new("group", name));
        }
    }

    /// A member that leaves knows its id. An administrator names static members by their instance ids.
    fn remove_members(&mut self, request: &leave_group::LeaveGroupRequest<'_>) {
        for it in request.members.iter().filter(|it| it.member_id.is_empty()) {
            let instance = it.group_instance_id.unwrap_or_default();
            self.add(
                instance,
                0,
                Resource::new("group", request.group_id).text("member", instance),
            );
        }
    }

    fn delete_offsets(&mut self, request: &offset_delete::OffsetDeleteRequest<'_>) {
        for topic in &request.topics {
            for it in &topic.partitions {
                let resource = offsets(request.group_id, topic.name);
                let index = it.partition_index;
                self.add(topic.name, index, resource.value("partition", &index));
            }
        }
    }

    fn alter_share_offsets(
        &mut self,
        request: &alter_share_group_offsets::AlterShareGroupOffsetsRequest<'_>,
    ) {
        for topic in &request.topics {
            for it in &topic.partitions {
                let (name, index) = (topic.topic_name, it.partition_index);
                let resource = offsets(request.group_id, name).value("partition", &index);
                self.add(name, index, resource.value("offset", &it.start_offset));
            }
        }
    }

    fn delete_share_offsets_of(
        &mut self,
        request: &delete_share_group_offsets::DeleteShareGroupOffsetsRequest<'_>,
    ) {
        for it in &request.topics {
            self.add(it.topic_name, 0, offsets(request.group_id, it.topic_name));
        }
    }

    fn share_records(&mut self, it: &share_inspect::ShareInspectRequest<'_>) {
        if it.action != share_inspect::action::LIST {
            let resource = offsets(it.group_id, it.topic_name)
                .value("partition", &it.partition_index)
                .text("action", named("list release archive", it.action))
                .value("first_offset", &it.first_offset);
            self.add_next(resource.value("last_offset", &it.last_offset));
        }
    }

    fn features(&mut self, request: &update_features::UpdateFeaturesRequest<'_>) {
        self.is_dry_run = request.validate_only;
        for it in &request.feature_updates {
            let feature = Resource::new("feature", it.feature);
            self.add(it.feature, 0, feature.value("level", &it.max_version_level));
        }
    }

    fn alter_mirror(&mut self, cx: &Cx, request: &alter_mirror::AlterMirrorRequest) {
        self.is_dry_run = request.validate_only;
        let action = alter_mirror::action::name(request.action);
        let mirror = Resource::new("mirror", &request.mirror).text("action", action);
        self.add_next(mirror.list("keys", &mut request.settings.iter().map(|it| &*it.key)));
        for name in &request.topics {
            self.add_next(Resource::new("topic", name));
        }
        for it in &request.adopted {
            self.add_next(Resource::new("topic", &cx.audited_topic("", it.topic_id)));
        }
        for it in &request.cuts {
            let resource = partition(&cx.audited_topic("", it.topic_id), it.partition);
            self.add_next(resource.value("offset", &it.offset));
        }
    }

    fn unregister_broker(&mut self, request: &unregister_broker::UnregisterBrokerRequest) {
        self.add_next(Resource::new("broker", &request.broker_id.to_string()));
    }

    fn unregister_controller(&mut self, it: &unregister_controller::UnregisterControllerRequest) {
        self.add_next(Resource::new("controller", &it.controller_id.to_string()));
    }

    fn add_voter(&mut self, request: &add_raft_voter::AddRaftVoterRequest<'_>) {
        let hosts = &mut request.listeners.iter().map(|it| it.host);
        self.add_next(Resource::new("voter", &request.voter_id.to_string()).list("hosts", hosts));
    }

    fn remove_voter(&mut self, request: &remove_raft_voter::RemoveRaftVoterRequest<'_>) {
        self.add_next(Resource::new("voter", &request.voter_id.to_string()));
    }
}

pub(super) fn partition(topic: &str, index: i32) -> Resource {
    Resource::new("topic", topic).value("partition", &index)
}

fn offsets(group: &str, topic: &str) -> Resource {
    Resource::new("group", group).text("topic", topic)
}

/// The HMAC is the token's password, so the line has its id instead.
fn token(cx: &Cx, hmac: &[u8]) -> Resource {
    let found = tokens::secret(cx).ok().and_then(|secret| tokens::find(cx, secret, hmac));
    Resource::new("delegation_token", found.as_ref().map_or("", |it| &it.id))
}

/// Names the entity of a quota, such as `client-id=app,user=<default>`.
pub(super) fn entity(parts: &List<'_, EntityData<'_>>) -> String {
    let parts = parts
        .iter()
        .map(|it| format!("{}={}", it.entity_type, it.entity_name.unwrap_or("<default>")));
    // The response may have the parts in another order.
    parts.collect::<lean::SortedSet<_>>().into_iter().collect::<Vec<_>>().join(",")
}
