//! Serves the calls to the controller on core 0, one for each of its operations. They arrive
//! through the [`link`](super::link).

use std::rc::Rc;

use net_core::calls::Failure;
use net_core::calls::metadata::{
    AclsCreated, AclsDeleted, AllocateProducerIds, AlterMirror, BrokerRegistered, ChangeAccepted,
    ConfigsAltered, CredentialsAltered, DeleteTopics, DescribeQuorum, DirectoriesAssigned,
    ElectLeaders, HeartbeatAccepted, IsrsAltered, LeadersElected, ListReassignments,
    MetadataRestored, MirrorAltered, MirrorReported, PartitionsCreated, ProducerIds, ProposeError,
    Quorum, QuotasAltered, Reassignments, ReassignmentsAltered, ReportMirror, RestoreMetadata,
    TokenChanged, TokenCreated, TopicsCreated, TopicsDeleted, UnregisterBroker,
    UnregisterController,
};
use net_core::calls::quorum::{GetQuorumLeader, Leader};
use net_core::core::Serve;
use net_core::core::audit::Outcome;
use replication::controller::Rejection;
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
use wire::msg::report_mirror::RejectedTopic;

use super::remote::{RemoteCall, active_controller};
use super::voters::endpoint;
use super::{ControllerCore, copied_acls};

/// Serves a request on the active controller, wherever it is: `Request => Response = |active, request| future`.
macro_rules! served {
    ($request:ty => $response:ty = |$active:ident, $send_request:ident| $propose:expr) => {
        impl Serve<ControllerCore> for $request {
            fn serve(
                core: Rc<ControllerCore>,
                $send_request: Self,
            ) -> impl Future<Output = $response> + 'static {
                lean::boxed(async move {
                    loop {
                        if let Some($active) = active_controller(&core) {
                            return $propose.await;
                        }
                        match RemoteCall::send_request(&core, &$send_request).await {
                            // This node became the active controller meanwhile.
                            Err(ProposeError::NotController)
                                if active_controller(&core).is_some() => {}
                            outcome => return outcome,
                        }
                    }
                })
            }
        }
    };
}

/// Declares how changes are decided: `Request => Response = |controller, turn, request| decision`.
/// `propose` returns once every core has applied the change, the others once it is committed.
macro_rules! decided {
    ($propose:ident: $($request:ty => $response:ty = |$controller:ident, $turn:ident, $send_request:ident| $decide:expr;)*) => {
        $(served!($request => $response = |active, $send_request| active.$propose(move |$controller, $turn| $decide));)*
    };
}

decided! { propose:
    CreateTopics => TopicsCreated =
        |controller, turn, request| controller.create_topics(turn, &request);
    DeleteTopics => TopicsDeleted =
        |controller, _turn, request| controller.delete_topics(&request.topics, request.now_ms);
    CreatePartitions => PartitionsCreated =
        |controller, turn, request| controller.create_partitions(turn, &request);
    AlterConfigs => ConfigsAltered =
        |controller, _turn, request| controller.alter_configs(&request);
    UpdateFeatures => ChangeAccepted =
        |controller, _turn, request| controller.update_features(&request);
    AlterCredentials => CredentialsAltered =
        |controller, _turn, request| controller.alter_credentials(&request);
    AlterQuotas => QuotasAltered =
        |controller, _turn, request| controller.alter_quotas(&request);
    CreateToken => TokenCreated =
        |controller, turn, request| controller.create_token(turn, &request);
    ChangeToken => TokenChanged =
        |controller, _turn, request| controller.change_token(&request);
    CreateAcls => AclsCreated =
        |controller, turn, request| controller.create_acls(turn, &request);
    DeleteAcls => AclsDeleted =
        |controller, _turn, request| controller.delete_acls(&request);
    UnregisterBroker => ChangeAccepted = |controller, _turn, request| match request.for_good {
        true => controller.remove_node(request.id),
        false => controller.unregister_broker(request.id),
    };
    UnregisterController => ChangeAccepted =
        |controller, _turn, request| controller.unregister_controller(request.0);
    ElectLeaders => LeadersElected = |controller, _turn, request| {
        controller.elect_leaders(request.kind, request.partitions.as_deref())
    };
    AlterReassignments => ReassignmentsAltered =
        |controller, _turn, request| controller.alter_reassignments(&request);
    RestoreMetadata => MetadataRestored =
        |controller, turn, request| controller.restore(turn, &request.step());
}

served!(AlterMirror => MirrorAltered = |active, request| {
    let action = request.into_action(active.core.stamp_ms());
    active.propose(move |controller, turn| controller.alter_mirror(turn, &action))
});

decided! { propose_wide:
    RegisterBroker => BrokerRegistered =
        |controller, turn, request| controller.register_broker(turn, &request);
}

served!(Heartbeat => HeartbeatAccepted = |active, request| active.propose_heartbeat(request));

decided! { propose_only:
    RegisterController => ChangeAccepted =
        |controller, _turn, request| controller.register_controller(&request);
    AlterPartition => IsrsAltered =
        |controller, _turn, request| controller.alter_partition(&request);
    AssignDirectories => DirectoriesAssigned =
        |controller, _turn, request| controller.assign_directories(&request);
    AllocateProducerIds => ProducerIds = |controller, _turn, request| {
        controller.allocate_producer_ids(request.broker, request.epoch)
    };
    net_core::calls::metadata::NoteSchemaId => Result<(), ProposeError> =
        |controller, _turn, request| controller.note_schema_id(request.0);
}

served!(ReportMirror => MirrorReported = |active, request| async {
    let report = request.into_report();
    let audited = copied_acls::record(&active, &report).await?;
    let decided = active.propose_only(move |controller, turn| {
        controller.report_mirror(turn, &report).map(|outcome| outcome.map(rejected_topics))
    });
    let decided = decided.await?;
    if let Some(line) = audited {
        line.end(if decided.is_ok() { Outcome::Ok } else { Outcome::Failed("") });
    }
    Ok(decided)
});

fn rejected_topics(all: Vec<(String, Rejection)>) -> Vec<RejectedTopic> {
    let rejected = |(name, rejection): (String, Rejection)| {
        let failure = Failure::from(rejection);
        RejectedTopic { name, error_code: failure.code.into(), error_message: failure.to_string() }
    };
    all.into_iter().map(rejected).collect()
}

/// Listing appends no record, but its result reflects all earlier requests.
impl Serve<ControllerCore> for ListReassignments {
    fn serve(
        core: Rc<ControllerCore>,
        Self(partitions): Self,
    ) -> impl Future<Output = Reassignments> + 'static {
        lean::boxed(async move {
            let active = core.active.get().ok_or(ProposeError::NotController)?;
            active
                .read_committed(|controller| controller.list_reassignments(partitions.as_deref()))
                .await
        })
    }
}

/// Reports the leader of the metadata log, and the progress of every replica.
impl Serve<ControllerCore> for DescribeQuorum {
    fn serve(core: Rc<ControllerCore>, _: Self) -> impl Future<Output = Quorum> + 'static {
        lean::boxed(async move {
            let replica = core.quorum.replica.get().ok_or(ProposeError::NotController)?;
            let mut described = replica.describe()?;
            // Add the registered controllers' endpoints, so that tools can find candidates for voters.
            replica.committed(|loader| {
                for known in loader.image().controllers().iter() {
                    let named = known.endpoints.iter();
                    let named = named.map(|it| endpoint(&it.name, &it.host, it.port)).collect();
                    match described.nodes.iter_mut().find(|(id, _)| *id == known.id) {
                        // For a static voter, the voter set has only the id and no endpoints.
                        Some((_, endpoints)) if endpoints.is_empty() => *endpoints = named,
                        Some(_) => {}
                        None => described.nodes.push((known.id, named)),
                    }
                }
            });
            // A static voter that has not registered yet has its address in the settings.
            for (id, endpoints) in described.nodes.iter_mut().filter(|(_, known)| known.is_empty())
            {
                let name = core.node.config.controller_listener_name();
                endpoints
                    .extend(replica.address_of(*id).map(|it| endpoint(name, &it.host, it.port)));
            }
            Ok(described)
        })
    }
}

impl Serve<ControllerCore> for GetQuorumLeader {
    fn serve(core: Rc<ControllerCore>, _: Self) -> impl Future<Output = Leader> + 'static {
        lean::boxed(async move {
            let leader = core.quorum.replica.get()?.leader()?;
            // A newly elected node counts as the leader only once its controller is active.
            let decides = || core.active.get().is_some_and(|active| active.decides());
            (leader != core.node.id || decides()).then_some(leader)
        })
    }
}
