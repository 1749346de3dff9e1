//! Ends each session together with its credential.
//!
//! No request pays for this. A core searches its connections when the users or the delegation tokens in the
//! metadata have changed, and at no other time.

use std::rc::{Rc, Weak};
use std::time::Duration;

use replication::controller::node_users::is_scram_user_of_broker;
use replication::image::Image;

use super::close::CloseReason;
use super::reply::RequestError;
use super::{Conn, ConnCore, Identity};
use crate::calls::login::{Voucher, Withdrawal};
use crate::core::Core;
use crate::core::node::Node;

impl Voucher {
    /// Why this no longer vouches for `user`, according to `image`.
    pub fn withdrawal(&self, node: &Node, image: &Image, user: &str) -> Option<Withdrawal> {
        match self {
            Self::Settings => None,
            Self::Scram { mechanism, stored } => match image.scram().get(*mechanism, user) {
                None => Some(Withdrawal::UserRemoved),
                Some(current) => (current != stored).then_some(Withdrawal::PasswordChanged),
            },
            // A client learns of an earlier expiry only by logging in again.
            Self::DelegationToken { id, expires_ms } => {
                let token = image.tokens().get(id);
                token.is_none_or(|it| it.expires_ms < *expires_ms).then_some(Withdrawal::TokenEnded)
            }
            Self::Provider { .. } => {
                // The other owners of names do not change while the node runs.
                let is_taken =
                    image.scram().has_user(user) && node.check_token_user(image, user).is_err();
                is_taken.then_some(Withdrawal::NameTaken)
            }
        }
    }
}

/// Why the connection's session must end, according to the core's current metadata.
pub fn of(core: &Core, conn: &Conn) -> Option<Withdrawal> {
    let identity = conn.identity.borrow();
    let (login, user) = (identity.login.as_ref()?, &identity.principal.name);
    let why = core.with_image(|image| login.voucher.withdrawal(&core.node, image, user))?;
    (why != Withdrawal::PasswordChanged || !is_between_nodes(core, conn, &identity)).then_some(why)
}

/// Whether another node has logged in with the nodes' password. A node reads a new one only when it restarts, so
/// to close these connections would stop the whole cluster before the first restart.
fn is_between_nodes(core: &Core, conn: &Conn, identity: &Identity) -> bool {
    // Any client can claim this, so only the registration shows that the password is a node's.
    let acts_as_node =
        identity.has_called_own_host || identity.broker.is_some() || conn.of_replica.get();
    acts_as_node
        && core.node.is_between_nodes(identity.listener)
        && core.with_image(|image| is_scram_user_of_broker(image, &identity.principal.name))
}

/// Searches the core's connections after each change of the credentials, forever.
pub(super) async fn follow_credentials(core: &ConnCore) {
    if core.node.all_listeners().all(|it| it.logins.is_none()) {
        return;
    }
    loop {
        let seen = core.authorizer.credential_changes();
        let mut pace = core.rt.pace();
        // Connections that come during the search are checked when they log in or arrive.
        let slots = core.open.borrow().capacity();
        for slot in 0..slots {
            let conn = core.open.borrow().get(slot).and_then(Weak::upgrade);
            if let Some(conn) = conn {
                end_if_withdrawn(core, &conn);
            }
            pace.visit(1).await;
        }
        core.wait_for(|| core.authorizer.credential_changes() != seen).await;
    }
}

/// If the session's credential is gone, bars further requests at once, and closes the connection.
pub(super) fn end_if_withdrawn(core: &Core, conn: &Rc<Conn>) {
    let Some(why) = of(core, conn) else { return };
    let (rt, now) = (core.rt.clone(), core.rt.now());
    if let Some(login) = &mut conn.identity.borrow_mut().login {
        login.withdrawal = Some(why);
        login.session.iter_mut().for_each(|it| it.ends = Some(it.ends.unwrap_or(now).min(now)));
    }
    conn.watch.hurry();
    conn.watch.wake();
    let conn = Rc::clone(conn);
    let closing = async move {
        // The request that runs may be the one that has changed this password, and its client needs the outcome.
        while conn.watch.is_busy() && !conn.watch.is_gone() && rt.now() < now + LAST_RESPONSE {
            rt.sleep(BUSY_CHECK).await;
        }
        let identity = conn.identity.borrow();
        // The client may have logged in again meanwhile.
        if let Some(why) = identity.login.as_ref().and_then(|it| it.withdrawal) {
            let user = identity.principal.name.clone();
            conn.watch.kill(CloseReason::Rejected(RequestError::Withdrawn { user, why }));
        }
    };
    core.rt.spawn("end of a session", closing).detach();
}

/// How long the requests that have begun may take to respond. Their responses carry no records.
const LAST_RESPONSE: Duration = Duration::from_secs(3);
const BUSY_CHECK: Duration = Duration::from_millis(50);
