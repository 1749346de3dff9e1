//! DescribeCluster (60), v0–2: lists the cluster's brokers and its controller id. On a controller
//! listener it lists the controllers.

use engine::ids::BrokerId;
use net_core::calls::quorum::GetQuorumLeader;
use net_core::conn::read::Frame;
use net_core::conn::reply::Reply;
use net_metadata::controller::link::CONTROLLER;
use replication::image::{Endpoint, Image};
use wire::error_code::ErrorCode;
use wire::list::List;
use wire::msg::describe_cluster::{
    DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse,
};

use super::{Cx, ResourceKind};

pub(super) async fn handle(cx: &Cx, frame: Frame) -> Reply {
    let request: DescribeClusterRequest = match cx.decode(&frame).await {
        Ok(request) => request,
        Err(error) => return Reply::Close(error),
    };
    let for_controllers = cx.conn.for_controllers;
    let throttle_time_ms = cx.throttle_ms();
    let endpoint_type = if for_controllers { CONTROLLERS } else { BROKERS };
    // Version 0 has no endpoint type in the request.
    let wanted = if cx.version == 0 { endpoint_type } else { request.endpoint_type };
    if wanted != endpoint_type {
        let (code, message) = other_endpoint(endpoint_type, wanted);
        return cx.reply(&DescribeClusterResponse {
            throttle_time_ms,
            error_code: code.into(),
            error_message: Some(&message),
            endpoint_type,
            ..DescribeClusterResponse::default()
        });
    }
    let image = cx.image();
    let listener = &*cx.listener().name;
    let controller = match for_controllers {
        true => cx.call(CONTROLLER, GetQuorumLeader).await.ok().flatten(),
        false => Some(cx.core.node.id),
    };
    // Without registrations the list is empty, and a client would wait for a controller in vain. A
    // starting node, whose client id is its node id, needs only the ids.
    let needs_list = for_controllers && cx.client_id.parse::<i32>().is_err();
    let level = image.features().metadata_version();
    let is_too_old = needs_list && level.is_some_and(|it| !it.has_controller_registration());
    let code = if is_too_old { ErrorCode::UNSUPPORTED_VERSION } else { ErrorCode::NONE };
    cx.reply(&DescribeClusterResponse {
        throttle_time_ms,
        error_code: code.into(),
        error_message: is_too_old.then_some(
            "Direct-to-controller communication is not supported below metadata.version 3.7-IV0",
        ),
        // Version 0 can encode only the default endpoint type.
        endpoint_type: if cx.version == 0 { BROKERS } else { endpoint_type },
        cluster_id: &cx.core.node.cluster_id,
        controller_id: controller.map_or(-1, |controller| controller.0),
        brokers: match for_controllers {
            true => controllers(&image, listener),
            false => brokers(&image, listener, request.include_fenced_brokers),
        },
        cluster_authorized_operations: match request.include_cluster_authorized_operations {
            true => cx.allowed_operations(ResourceKind::Cluster, "kafka-cluster"),
            false => i32::MIN,
        },
    })
}

fn brokers<'a>(
    image: &'a Image,
    listener: &str,
    fenced: bool,
) -> List<'a, DescribeClusterBroker<'a>> {
    let known = image.brokers().iter().filter(|broker| fenced || !broker.fenced);
    let brokers = known.filter_map(|broker| {
        let endpoint = broker.endpoints.iter().find(|endpoint| *endpoint.name == *listener)?;
        Some(DescribeClusterBroker {
            rack: broker.rack.as_deref(),
            is_fenced: broker.fenced,
            ..reached(broker.id, endpoint)
        })
    });
    brokers.collect()
}

fn controllers<'a>(image: &'a Image, listener: &str) -> List<'a, DescribeClusterBroker<'a>> {
    let controllers = image.controllers().iter().filter_map(|controller| {
        let mut endpoints = controller.endpoints.iter();
        let endpoint = endpoints.find(|endpoint| *endpoint.name == *listener)?;
        Some(reached(controller.id, endpoint))
    });
    controllers.collect()
}

fn reached(id: BrokerId, endpoint: &Endpoint) -> DescribeClusterBroker<'_> {
    DescribeClusterBroker {
        broker_id: id.0,
        host: &endpoint.host,
        port: i32::from(endpoint.port),
        ..DescribeClusterBroker::default()
    }
}

/// The error for a request that wants another endpoint type than this listener's.
fn other_endpoint(own: i8, wanted: i8) -> (ErrorCode, String) {
    let name = |kind| if kind == BROKERS { "BROKER" } else { "CONTROLLER" };
    match wanted {
        BROKERS | CONTROLLERS => {
            let (own, wanted) = (name(own), name(wanted));
            let message = format!(
                "The request was sent to an endpoint of type {own}, but we wanted an endpoint of type \
                 {wanted}"
            );
            (ErrorCode::MISMATCHED_ENDPOINT_TYPE, message)
        }
        kind => (ErrorCode::UNSUPPORTED_ENDPOINT_TYPE, format!("Unsupported endpoint type {kind}")),
    }
}

const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;
