//! What the dispatcher does before a handler runs: it forwards the request or checks its
//! permission, as the API table specifies.
//!
//! A controller listener opens before the ACLs are loaded, because loading them needs a quorum.
//! Until then it serves only super users, as Kafka does. Unlike Kafka, it also serves requests
//! between nodes if the ACLs in this node's own log allow them, so that a cluster can start even if
//! its nodes are not super users.

use std::rc::Rc;

use config::listener::ListenerSecurity;
use config::logins::MechanismKind;
use futures_util::future::LocalBoxFuture;
use net_core::calls::acls::{AclState, GetAclState, OwnLog};
use net_core::calls::connections::{Origin, Principal};
use net_core::conn::read::Frame;
use net_core::conn::reply::Reply;
use net_core::core::Serve;
use net_metadata::controller::link::CONTROLLER;
use replication::controller::node_users::is_of_node;
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;

use super::authz::{CLUSTER, Operation, ResourceKind};
use super::permission::Rule;
use super::{ApiCore, Cx, Forwarding, audit, forward, reject};
use crate::ControlApis;

/// Returns the controller's response or a rejection, or `None` if the handler should run.
pub(super) fn boxed<'a>(cx: &'a Cx, frame: &'a Frame) -> LocalBoxFuture<'a, Option<Reply>> {
    Box::pin(intercept(cx, frame))
}

async fn intercept(cx: &Cx, frame: &Frame) -> Option<Reply> {
    // As in Kafka, the controller authorizes forwarded requests: this broker's ACLs may be stale.
    if cx.row.forwarding == Forwarding::ByDispatcher
        && let Some(reply) = forward::to_controller(cx, frame).await
    {
        return Some(reply);
    }
    let code = check(cx).await.err()?;
    Some(reject::reject(cx, frame, code).await.unwrap_or_else(Reply::Close))
}

async fn check(cx: &Cx) -> Result<(), ErrorCode> {
    let rule = cx.rule();
    if rule == Rule::Open {
        return Ok(());
    }
    if let Some(user) = possible_client(cx) {
        check_is_registered(cx, &user).await?;
    }
    match acl_state(cx).await {
        AclState::Loaded => {}
        state => return check_while_loading(cx, rule, &state),
    }
    match rule {
        Rule::Open | Rule::PerResource => Ok(()),
        Rule::Cluster(first, second) => check_cluster(cx, first, second),
        Rule::OwnLogin => check_own_login(cx),
    }
}

/// Whether the ACLs needed to authorize this request are loaded yet. Super users need none.
pub(super) async fn acl_state(cx: &Cx) -> AclState {
    // Only controller listeners open before the ACLs are loaded.
    if !cx.conn.for_controllers
        || cx.core.authorizer.allows_everything(&cx.conn.identity.borrow().principal)
    {
        return AclState::Loaded;
    }
    metadata_state(cx).await
}

async fn metadata_state(cx: &Cx) -> AclState {
    let authorizer = &cx.core.authorizer;
    if authorizer.is_loaded() {
        return AclState::Loaded;
    }
    let state = cx.call(CONTROLLER, GetAclState).await.unwrap_or(AclState::Unread);
    if let AclState::Loaded = state {
        authorizer.set_loaded();
    }
    state
}

/// The connection's PLAIN user, if an added controller listener has admitted it only because another node might log in
/// as that user. It may just as well be a client.
fn possible_client(cx: &Cx) -> Option<String> {
    let identity = cx.conn.identity.borrow();
    let (user, session) = (&identity.principal.name, identity.login.as_ref()?.session?);
    let is_plain = session.mechanism == MechanismKind::Plain;
    (is_plain && cx.core.node.config.may_be_client(&cx.listener().name, user)).then(|| user.clone())
}

/// Denies the request, whatever the ACLs allow, if no registered node logs in as `user`. The check runs for each
/// request and not at the login, because nodes come and go, and the metadata may not be loaded at the login.
async fn check_is_registered(cx: &Cx, user: &str) -> Result<(), ErrorCode> {
    let code = match metadata_state(cx).await {
        AclState::Loaded if is_of_node(&cx.image(), user) => return Ok(()),
        AclState::InLog { image, log: OwnLog::Kept } if is_of_node(&image, user) => return Ok(()),
        AclState::Loaded => ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
        AclState::InLog { .. } => NOT_LOADED,
        AclState::Unread => return Err(NOT_LOADED),
    };
    cx.audit_denial(Operation::ClusterAction, ResourceKind::Cluster, CLUSTER);
    if let Some(suppressed) = cx.core.log_limits.denials.pass(cx.core.rt.now()) {
        let (peer, listener) = (cx.conn.identity.borrow().peer, &cx.listener().name);
        logging::warn!(
            %peer,
            suppressed,
            "denied {} to {user:?} on the listener {listener}, because no node is known to log in \
             as that user. If one does, give every node a JAAS section {}.KafkaServer with the \
             nodes' users",
            cx.row.key.name(),
            listener.to_ascii_lowercase()
        );
    }
    Err(code)
}

fn check_while_loading(cx: &Cx, rule: Rule, state: &AclState) -> Result<(), ErrorCode> {
    let (AclState::InLog { image, log }, Rule::Cluster(first, second)) = (state, rule) else {
        return Err(NOT_LOADED);
    };
    let is_between_nodes = first == Operation::ClusterAction;
    if (is_between_nodes || second == Some(Operation::ClusterAction))
        && cx.is_node_by(image.acls(), *log)
    {
        return Ok(());
    }
    if is_between_nodes {
        cx.log_denial(first, ResourceKind::Cluster, CLUSTER);
        if *log == OwnLog::Empty && cx.core.log_limits.denials.pass(cx.core.rt.now()).is_some() {
            logging::warn!(
                "this controller has started with an empty metadata log. Until it has fetched the \
                 ACLs, allow.everyone.if.no.acl.found admits only its own login as a node, and no \
                 peer without one. If a new cluster does not start, add the users of all \
                 controllers to super.users"
            );
        }
    }
    // Return "not loaded" instead of a denial: the ACL may not have reached this node's log yet,
    // and an Apache Kafka node exits when it is denied.
    Err(NOT_LOADED)
}

fn check_cluster(cx: &Cx, first: Operation, second: Option<Operation>) -> Result<(), ErrorCode> {
    let may = |operation: &Operation| cx.may(*operation, ResourceKind::Cluster, CLUSTER);
    let Some(granted) = Some(first).filter(may).or_else(|| second.filter(may)) else {
        // If ClusterAction would also allow the request, log the denial for that operation: its log
        // line explains how to fix the ACLs for a node. But DescribeFacts mostly comes from users.
        let is_of_nodes = cx.row.key != ApiKey::DescribeFacts;
        let denied = second.filter(|it| *it == Operation::ClusterAction && is_of_nodes);
        let denied = denied.unwrap_or(first);
        cx.log_denial(denied, ResourceKind::Cluster, CLUSTER);
        return Err(ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    };
    // DescribeCluster needs ALTER on a controller, but changes nothing, so it is not logged.
    if granted.changes() && cx.row.key != ApiKey::DescribeCluster {
        cx.note(granted, ResourceKind::Cluster, CLUSTER);
        audit::request(cx);
    }
    Ok(())
}

fn check_own_login(cx: &Cx) -> Result<(), ErrorCode> {
    let identity = cx.conn.identity.borrow();
    let has_own_login = match (identity.origin, cx.listener().security) {
        _ if identity.is_by_token() => false,
        // A forwarded request: the broker has already checked the listener that its client used.
        // The listener of this connection is only the one that the broker used.
        (Origin::Envelope { .. }, _) => true,
        (Origin::Direct, ListenerSecurity::Plaintext) => false,
        (Origin::Direct, ListenerSecurity::Ssl) => identity.principal != Principal::anonymous(),
        (Origin::Direct, _) => true,
    };
    if has_own_login { Ok(()) } else { Err(ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED) }
}

impl Serve<ApiCore, ControlApis> for GetAclState {
    fn serve(core: Rc<ApiCore>, _: Self) -> impl Future<Output = AclState> + 'static {
        lean::boxed(async move {
            if core.authorizer.is_loaded() {
                return AclState::Loaded;
            }
            let Some(replayed) = core.authorizer.replayed() else { return AclState::Unread };
            // A node that starts with an old or empty disk may receive newer ACLs before it has loaded
            // all metadata. Use whichever image is newer.
            let committed = core.quorum.replica.get().map(|replica| replica.image());
            let newer =
                committed.filter(|image| image.provenance().end >= replayed.provenance().end);
            let image = Box::new(newer.unwrap_or(replayed));
            AclState::InLog { image, log: core.authorizer.own_log() }
        })
    }
}

/// Kafka has no code of its own for an authorizer that is not ready.
const NOT_LOADED: ErrorCode = ErrorCode::UNKNOWN_SERVER_ERROR;
