//! Requests to the active controller on another node: converts calls into Kafka requests, and the
//! responses back.
//!
//! A request is retried until its timeout while no controller is known, it does not respond, or it
//! is no longer active. Clients' requests are [forwarded](ForwardRequest) unchanged.
//!
//! An attempt also ends when another leader is elected, because the old one may hang. As after a timeout, the
//! request may have been committed, and its repetition then finds the change already made.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use engine::ids::{BrokerId, LeaderEpoch, PartitionId, ProducerId, TopicId};
use futures_util::future::{Either, select};
use lean::SortedMap;
use net_core::calls::Call;
use net_core::calls::metadata::{
    AllocateProducerIds, AlterMirror, BrokerRegistered, DeleteTopics, DirectoriesAssigned,
    ElectLeaders, ForwardRequest, ForwardedResponse, HeartbeatAccepted, IsrsAltered,
    MetadataRestored, MirrorReported, NoteSchemaId, ProducerIds, ProposeError, ReportMirror,
    RestoreMetadata, TopicsCreated, UnregisterBroker, UnregisterController,
};
use net_core::core::{Core, Serve};
use net_core::error_codes::rejection_of;
use net_core::peer::{PeerError, PeerResponse, Peers};
use replication::controller::acls::{CreateAcls, DeleteAcls};
use replication::controller::activate::RegisterController;
use replication::controller::brokers::RegisterBroker;
use replication::controller::configs::AlterConfigs;
use replication::controller::create::{CreateTopics, CreatedTopic, NewTopic, TopicOutcome};
use replication::controller::create_partitions::CreatePartitions;
use replication::controller::credentials::AlterCredentials;
use replication::controller::directories::{AssignDirectories, AssignOutcome};
use replication::controller::heartbeat::{Heartbeat, HeartbeatReply};
use replication::controller::isr::{AlterIsr, AlterIsrOutcome, AlterPartition};
use replication::controller::producer_ids::ProducerIdBlock;
use replication::controller::quotas::AlterQuotas;
use replication::controller::reassign::AlterReassignments;
use replication::controller::recovery::LogEnd;
use replication::controller::tokens::{ChangeToken, CreateToken};
use replication::controller::update_features::UpdateFeatures;
use replication::controller::{ErrorKind, Rejection};
use replication::image::{Image, LeaderRecovery, Partition};
use replication::reach::{ProbeResult, Reachability};
use wire::error_code::ErrorCode;
use wire::msg::allocate_producer_ids::{AllocateProducerIdsRequest, AllocateProducerIdsResponse};
use wire::msg::alter_partition::{self, AlterPartitionRequest, AlterPartitionResponse};
use wire::msg::assign_replicas_to_dirs::{
    AssignReplicasToDirsRequest, AssignReplicasToDirsResponse, DirectoryData, PartitionData,
    TopicData,
};
use wire::msg::broker_heartbeat::{self, BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use wire::msg::broker_registration::{
    BrokerRegistrationRequest, BrokerRegistrationResponse, Feature, Listener,
};
use wire::msg::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
    CreateTopicsResponse,
};
use wire::msg::envelope::{EnvelopeRequest, EnvelopeResponse};
use wire::msg::report_mirror::ReportMirrorResponse;
use wire::msg::restore_metadata::RestoreMetadataResponse;
use wire::schema::Message;

use super::{ActiveController, ControllerCore};

/// A request that may have to go to a controller on another node.
pub(super) trait RemoteCall: Call {
    /// Sends the request to the remote controller; runs on core 0. Returns
    /// [`ProposeError::NotController`] if this node becomes the active controller.
    fn send_request(core: &Rc<ControllerCore>, call: &Self)
    -> impl Future<Output = Self::Response>;
}

/// Timeouts for a controller request: for each attempt, and for all attempts together.
#[derive(Clone, Copy)]
pub(super) struct Timeouts {
    each: Duration,
    all: Duration,
    /// How long a controller may still respond once its successor is known.
    replaced: Duration,
}

/// A decoded response: its error code and its contents.
type Decoded<T> = Result<(i16, T), PeerError>;

/// This node's own controller, while it is the active one.
pub(super) fn active_controller(core: &ControllerCore) -> Option<Rc<ActiveController>> {
    core.active.get().filter(|active| active.decides())
}

/// Sends a request to the active controller, retrying until it responds or the timeout expires.
pub(super) async fn exchange<'q, Q: Message<'q>, T>(
    core: &ControllerCore,
    peers: &Peers,
    timeouts: Timeouts,
    request: &Q,
    read: impl Fn(&PeerResponse) -> Decoded<T>,
) -> Result<T, ProposeError> {
    // This node is the only voter and its controller is not active, so there is no other to try.
    if core.node.decides_alone() {
        return Err(ProposeError::NotController);
    }
    let deadline = core.rt.now() + timeouts.all;
    loop {
        if active_controller(core).is_some() {
            return Err(ProposeError::NotController);
        }
        let replica = core.quorum.replica.get();
        let why = match replica.as_ref().and_then(|it| Some((it, it.active_controller()?))) {
            None => "no active controller is known".to_owned(),
            Some((replica, endpoint)) => {
                let next_leader = replica.next_leader();
                let replaced = async {
                    next_leader.await;
                    core.rt.sleep(timeouts.replaced).await;
                };
                let peers = core.peers.usable(peers, &endpoint);
                let attempt = peers.call(&endpoint, request, timeouts.each);
                let response = match select(pin!(attempt), pin!(replaced)).await {
                    Either::Left((frame, _)) => Some(frame.and_then(|frame| read(&frame))),
                    Either::Right(_) => None,
                };
                match response {
                    Some(Ok((code, response))) if code == ErrorCode::NONE.0 => return Ok(response),
                    Some(Ok((code, _))) if code != ErrorCode::NOT_CONTROLLER.0 => {
                        return Err(ProposeError::Rejected(ErrorCode(code)));
                    }
                    Some(Ok(_)) | None => {
                        format!("{endpoint} is not the active controller any more")
                    }
                    Some(Err(error)) => error.to_string(),
                }
            }
        };
        if core.rt.now() >= deadline {
            return Err(ProposeError::Unreachable(why));
        }
        match replica.filter(|replica| replica.leader().is_none()) {
            // Thousands of clients' requests may wait here, and the election needs this core.
            Some(replica) => {
                select(pin!(replica.next_leader()), core.rt.sleep(LEADERLESS_AGAIN)).await;
            }
            None => core.rt.sleep(AGAIN).await,
        }
    }
}

impl RemoteCall for RegisterBroker {
    async fn send_request(core: &Rc<ControllerCore>, call: &Self) -> BrokerRegistered {
        let listeners = call.endpoints.iter().map(|endpoint| Listener {
            name: &endpoint.name,
            host: &endpoint.host,
            port: endpoint.port,
            security_protocol: endpoint.security_protocol,
        });
        let features = call.features.iter().map(|(name, range)| Feature {
            name,
            min_supported_version: range.min,
            max_supported_version: range.max,
        });
        let request = BrokerRegistrationRequest {
            broker_id: call.id.0,
            cluster_id: &call.cluster_id,
            incarnation_id: call.incarnation,
            listeners: listeners.collect(),
            features: features.collect(),
            rack: call.rack.as_deref(),
            log_dirs: (&call.directories).into(),
            previous_broker_epoch: call.previous_epoch,
            ..BrokerRegistrationRequest::default()
        };
        let read = |frame: &PeerResponse| {
            let response = frame.read::<BrokerRegistrationResponse>()?;
            Ok((response.error_code, response.broker_epoch))
        };
        exchange(core, &core.peers.heartbeats, SHORT, &request, read).await.map(Ok)
    }
}

impl RemoteCall for Heartbeat {
    async fn send_request(core: &Rc<ControllerCore>, call: &Self) -> HeartbeatAccepted {
        let request = BrokerHeartbeatRequest {
            broker_id: call.broker.0,
            broker_epoch: call.epoch,
            current_metadata_offset: call.metadata_offset,
            want_fence: call.want_fence,
            want_shut_down: call.want_shutdown,
            offline_log_dirs: (&call.offline_directories).into(),
            cordoned_log_dirs: call.cordoned_directories.as_ref().map(Into::into),
            log_ends: call.log_ends.as_ref().map(|logs| logs.iter().map(log_end).collect()),
            probed: call.probed.as_ref().map(|all| all.iter().map(probed).collect()),
        };
        let read = |frame: &PeerResponse| {
            let response = frame.read::<BrokerHeartbeatResponse>()?;
            let reply = HeartbeatReply {
                is_caught_up: response.is_caught_up,
                is_fenced: response.is_fenced,
                should_shut_down: response.should_shut_down,
                reachability: response.unreached_by.map(|ids| Reachability {
                    unreached_by: ids.into_iter().map(BrokerId).collect(),
                    is_unreachable: response.is_unreachable,
                }),
            };
            Ok((response.error_code, reply))
        };
        let sending = pin!(exchange(core, &core.peers.heartbeats, SHORT, &request, read));
        let Some(replica) = core.quorum.replica.get() else { return sending.await.map(Ok) };
        match select(sending, pin!(replica.prompt_voters())).await {
            Either::Left((reply, _)) => reply.map(Ok),
            Either::Right(((), sending)) => sending.await.map(Ok),
        }
    }
}

fn probed(it: &ProbeResult) -> broker_heartbeat::ProbedBroker {
    broker_heartbeat::ProbedBroker {
        broker_id: it.broker.0,
        broker_epoch: it.epoch,
        reach: it.reach as i8,
    }
}

fn log_end(log: &LogEnd) -> broker_heartbeat::LogEnd {
    broker_heartbeat::LogEnd {
        topic_id: log.key.topic.0,
        partition_index: log.key.partition.0,
        leader_epoch: log.leader_epoch.0,
        last_epoch: log.last_epoch.map_or(-1, |epoch| epoch.0),
        end_offset: log.end.map_or(-1, |end| end.0),
        integrity: log.integrity as i8,
        is_unfinished_copy: log.is_unfinished_copy,
    }
}

impl RemoteCall for AlterPartition {
    async fn send_request(core: &Rc<ControllerCore>, call: &Self) -> IsrsAltered {
        let mut topics: SortedMap<TopicId, Vec<alter_partition::PartitionData<'_>>> =
            SortedMap::new();
        for change in &call.partitions {
            topics.entry(change.topic).or_default().push(new_isr(change));
        }
        let topics = topics.into_iter().map(|(id, partitions)| alter_partition::TopicData {
            topic_id: id.0,
            partitions: partitions.into(),
        });
        let request = AlterPartitionRequest {
            broker_id: call.broker.0,
            broker_epoch: call.epoch,
            topics: topics.collect(),
        };
        let read = |frame: &PeerResponse| {
            let response = frame.read::<AlterPartitionResponse<'_>>()?;
            let topics = response.topics.iter();
            let outcomes = topics.flat_map(|topic| {
                let id = TopicId(topic.topic_id);
                topic.partitions.to_vec().into_iter().map(move |part| (id, part))
            });
            let outcomes = outcomes.map(|(topic, part)| outcome(core, topic, &part));
            Ok((response.error_code, outcomes.collect()))
        };
        exchange(core, &core.peers.controllers, SHORT, &request, read).await.map(Ok)
    }
}

fn new_isr(change: &AlterIsr) -> alter_partition::PartitionData<'static> {
    let members = change
        .isr
        .iter()
        .map(|(id, epoch)| alter_partition::BrokerState { broker_id: id.0, broker_epoch: *epoch });
    alter_partition::PartitionData {
        partition_index: change.partition.0,
        leader_epoch: change.leader_epoch.0,
        new_isr_with_epochs: members.collect(),
        leader_recovery_state: change.recovery as i8,
        partition_epoch: change.partition_epoch,
        ..alter_partition::PartitionData::default()
    }
}

fn outcome(
    core: &Core,
    topic: TopicId,
    part: &alter_partition::PartitionResult<'_>,
) -> AlterIsrOutcome {
    let partition = PartitionId(part.partition_index);
    let state = || {
        // The response has only the fields that can change; take the rest from the image.
        let image = core.image();
        let known = image.topics().partition(topic, partition);
        Partition {
            leader: (part.leader_id >= 0).then_some(BrokerId(part.leader_id)),
            leader_epoch: LeaderEpoch(part.leader_epoch),
            isr: part.isr.iter().map(BrokerId).collect(),
            partition_epoch: part.partition_epoch,
            recovery: LeaderRecovery::from_code(part.leader_recovery_state).unwrap_or_default(),
            ..known.map(|known| Partition::clone(known)).unwrap_or_default()
        }
    };
    let result = match part.error_code {
        0 => Ok(state()),
        code => Err(rejection_of(ErrorCode(code))),
    };
    AlterIsrOutcome { topic, partition, result }
}

impl RemoteCall for AssignDirectories {
    async fn send_request(core: &Rc<ControllerCore>, call: &Self) -> DirectoriesAssigned {
        let mut sorted: SortedMap<_, SortedMap<TopicId, Vec<PartitionData>>> = SortedMap::new();
        for (topic, partition, dir) in &call.assignments {
            let part = PartitionData { partition_index: partition.0 };
            sorted.entry(*dir).or_default().entry(*topic).or_default().push(part);
        }
        let directories = sorted.into_iter().map(|(id, topics)| {
            let topics = topics.into_iter().map(|(topic, partitions)| TopicData {
                topic_id: topic.0,
                partitions: partitions.into(),
            });
            DirectoryData { id, topics: topics.collect() }
        });
        let request = AssignReplicasToDirsRequest {
            broker_id: call.broker.0,
            broker_epoch: call.epoch,
            directories: directories.collect(),
        };
        let read = |frame: &PeerResponse| {
            let response = frame.read::<AssignReplicasToDirsResponse<'_>>()?;
            let mut outcomes = Vec::new();
            for dir in response.directories.iter() {
                for topic in dir.topics.iter() {
                    outcomes.extend(topic.partitions.iter().map(|part| AssignOutcome {
                        topic: TopicId(topic.topic_id),
                        partition: PartitionId(part.partition_index),
                        directory: dir.id,
                        result: match part.error_code {
                            0 => Ok(()),
                            code => Err(rejection_of(ErrorCode(code))),
                        },
                    }));
                }
            }
            Ok((response.error_code, outcomes))
        };
        exchange(core, &core.peers.controllers, SHORT, &request, read).await.map(Ok)
    }
}

impl RemoteCall for AllocateProducerIds {
    async fn send_request(core: &Rc<ControllerCore>, call: &Self) -> ProducerIds {
        let request = AllocateProducerIdsRequest {
            broker_id: call.broker.0,
            broker_epoch: call.epoch,
            highest_schema_id: 0,
        };
        let read = |frame: &PeerResponse| {
            let response = frame.read::<AllocateProducerIdsResponse>()?;
            let first = ProducerId(response.producer_id_start);
            Ok((response.error_code, ProducerIdBlock { first, len: response.producer_id_len }))
        };
        exchange(core, &core.peers.controllers, SHORT, &request, read).await.map(Ok)
    }
}

impl RemoteCall for NoteSchemaId {
    async fn send_request(core: &Rc<ControllerCore>, call: &Self) -> Result<(), ProposeError> {
        let request = AllocateProducerIdsRequest {
            broker_id: core.node.id.0,
            broker_epoch: core.image().brokers().get(core.node.id).map_or(-1, |it| it.epoch),
            highest_schema_id: call.0,
        };
        let read = |frame: &PeerResponse| {
            Ok((frame.read::<AllocateProducerIdsResponse>()?.error_code, ()))
        };
        exchange(core, &core.peers.forwarded, SHORT, &request, read).await
    }
}

/// For topics that the broker creates itself: auto-created topics and the coordinators' internal
/// topics.
impl RemoteCall for CreateTopics {
    async fn send_request(core: &Rc<ControllerCore>, call: &Self) -> TopicsCreated {
        let request = CreateTopicsRequest {
            topics: call.topics.iter().map(new_topic).collect(),
            validate_only: call.validate_only,
            ..CreateTopicsRequest::default()
        };
        let read = |frame: &PeerResponse| {
            let response = frame.read::<CreateTopicsResponse<'_>>()?;
            let outcomes = response.topics.iter().map(|topic| TopicOutcome {
                name: topic.name.to_owned(),
                result: match topic.error_code {
                    0 => Ok(CreatedTopic {
                        id: TopicId(topic.topic_id),
                        partitions: topic.num_partitions,
                        replication_factor: topic.replication_factor,
                        configs: SortedMap::new(),
                    }),
                    code => Err(rejection_of(ErrorCode(code))),
                },
            });
            let outcomes: Vec<_> = outcomes.collect();
            let other =
                response.topics.iter().any(|it| it.error_code == ErrorCode::NOT_CONTROLLER.0);
            Ok((if other { ErrorCode::NOT_CONTROLLER.0 } else { 0 }, outcomes))
        };
        let outcomes = exchange(core, &core.peers.forwarded, LONG, &request, read).await?;
        // As on the controller's own node, return only once the topics are usable here.
        let is_there = |outcome: &&TopicOutcome| match &outcome.result {
            Ok(_) => !call.validate_only,
            // Another broker may have created the topic a moment ago.
            Err(error) => error.kind == ErrorKind::TopicAlreadyExists && !call.validate_only,
        };
        let there: Vec<_> = outcomes.iter().filter(is_there).collect();
        if let Some(replica) = core.quorum.replica.get().filter(|_| !there.is_empty()) {
            let has = |image: &Image, outcome: &TopicOutcome| match &outcome.result {
                Ok(made) => image.topics().get(made.id).is_some(),
                Err(_) => image.topics().named(&outcome.name).is_some(),
            };
            replica.until(|image| there.iter().all(|it| has(image, it)), SOON).await;
            replica.waiting.settled().await;
        }
        Ok(outcomes)
    }
}

fn new_topic(topic: &NewTopic) -> CreatableTopic<'_> {
    let assignments = topic.assignments.iter().map(|(partition, brokers)| {
        let broker_ids = brokers.iter().map(|broker| broker.0).collect();
        CreatableReplicaAssignment { partition_index: partition.0, broker_ids }
    });
    let configs = topic
        .configs
        .iter()
        .map(|(name, value)| CreatableTopicConfig { name, value: value.as_deref() });
    CreatableTopic {
        name: &topic.name,
        num_partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        assignments: assignments.collect(),
        configs: configs.collect(),
    }
}

impl RemoteCall for RestoreMetadata {
    async fn send_request(core: &Rc<ControllerCore>, call: &Self) -> MetadataRestored {
        let read = |frame: &PeerResponse| {
            let response = frame.read::<RestoreMetadataResponse>()?;
            Ok(match (ErrorCode(response.error_code), response.error_message) {
                (ErrorCode::NONE | ErrorCode::NOT_CONTROLLER, _) | (_, None) => {
                    (response.error_code, Ok(response.rejections))
                }
                (code, message) => (0, Err(Rejection { message, ..rejection_of(code) })),
            })
        };
        exchange(core, &core.peers.forwarded, LONG, &*call.0, read).await
    }
}

impl RemoteCall for ReportMirror {
    async fn send_request(core: &Rc<ControllerCore>, call: &Self) -> MirrorReported {
        let read = |frame: &PeerResponse| {
            let response = frame.read::<ReportMirrorResponse>()?;
            Ok(match (ErrorCode(response.error_code), response.error_message) {
                (ErrorCode::NONE | ErrorCode::NOT_CONTROLLER, _) | (_, None) => {
                    (response.error_code, Ok(response.rejected_topics))
                }
                (code, message) => (0, Err(Rejection { message, ..rejection_of(code) })),
            })
        };
        exchange(core, &core.peers.forwarded, LONG, &*call.0, read).await
    }
}

impl Serve<ControllerCore> for ForwardRequest {
    fn serve(
        core: Rc<ControllerCore>,
        call: Self,
    ) -> impl Future<Output = ForwardedResponse> + 'static {
        lean::boxed(async move {
            let request = EnvelopeRequest {
                request_data: &call.request,
                request_principal: Some(&call.principal),
                client_host_address: &call.host,
                is_audited: core.node.diagnostics.audit.is_on(),
                client_groups: call.groups.names().iter().map(String::as_str).collect(),
            };
            let read = |frame: &PeerResponse| {
                let response = frame.read::<EnvelopeResponse<'_>>()?;
                Ok((response.error_code, response.response_data.unwrap_or_default().to_vec()))
            };
            exchange(&core, &core.peers.forwarded, LONG, &request, read).await
        })
    }
}

/// Calls that never go to a remote controller: the client's request is [forwarded](ForwardRequest) before
/// it becomes one of these.
macro_rules! forwarded {
    ($($request:ty),*) => {
        $(impl RemoteCall for $request {
            async fn send_request(_: &Rc<ControllerCore>, _: &Self) -> <Self as Call>::Response {
                Err(ProposeError::NotController)
            }
        })*
    };
}

forwarded!(
    DeleteTopics,
    CreatePartitions,
    AlterConfigs,
    UpdateFeatures,
    UnregisterBroker,
    UnregisterController,
    ElectLeaders,
    AlterReassignments,
    AlterCredentials,
    AlterQuotas,
    CreateToken,
    ChangeToken,
    CreateAcls,
    DeleteAcls,
    AlterMirror,
    RegisterController
);

/// Delay before a request is retried.
const AGAIN: Duration = Duration::from_millis(20);
/// The same while there is no leader. An election ends it early.
const LEADERLESS_AGAIN: Duration = Duration::from_millis(250);
/// Timeouts for a node's own requests, which the controller decides at once. Each may be repeated: it has an
/// epoch that guards it, or only wastes a block of producer ids.
pub(super) const SHORT: Timeouts = Timeouts {
    each: Duration::from_secs(2),
    all: Duration::from_secs(4),
    replaced: Duration::ZERO,
};
/// Timeouts for clients' requests. Clients wait 30 s by default. A controller that hands over still responds
/// to what it has committed, and a repetition would get an error such as TOPIC_ALREADY_EXISTS instead.
const LONG: Timeouts = Timeouts {
    each: Duration::from_secs(20),
    all: Duration::from_secs(25),
    replaced: Duration::from_secs(1),
};
/// How long to wait for a committed change to reach this node.
const SOON: Duration = Duration::from_secs(2);
