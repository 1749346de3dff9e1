//! Logins of nodes by their certificates (SASL EXTERNAL). Such a session ends when the trust store no longer
//! accepts the certificate, so replacing a CA also shuts out a peer that is connected already.

use std::rc::Weak;
use std::sync::Arc;

use security::tls::rustls::pki_types::CertificateDer;

use super::close::CloseReason;
use super::{Conn, ConnCore};
use crate::calls::connections::PeerChain;
use crate::core::Core;

/// What a connection keeps of its peer's certificates for a later login.
pub(super) fn kept(mut chain: Vec<CertificateDer<'static>>) -> Option<Box<PeerChain>> {
    let mut bytes = 0;
    chain.retain(|it| {
        bytes += it.len();
        bytes <= CHAIN_BYTES_MAX
    });
    chain.truncate(CHAIN_LEN_MAX);
    (!chain.is_empty())
        .then(|| Box::new(PeerChain { certificates: chain.into(), accepted_in: None }))
}

/// Checks the connection's certificate, and returns the nodes' user name.
///
/// # Errors
/// Why the certificate is not a node's.
pub fn log_in(core: &Core, conn: &Conn) -> Result<String, String> {
    let mut identity = conn.identity.borrow_mut();
    let stores = core.node.listening(identity.listener).tls.as_ref().ok_or("there is no TLS")?;
    let chain = identity.chain.as_mut().ok_or("the peer sent no certificate")?;
    // Read first, so that stores which change during the check cause another one.
    let generation = stores.generation();
    let user = stores.node_user(&chain.certificates)?;
    chain.accepted_in = Some(generation);
    Ok(user)
}

/// Closes the connections whose login the changed stores no longer accept.
pub(super) fn end_untrusted(core: &ConnCore) {
    let mut all = core.node.all_listeners().filter_map(|it| it.tls.as_ref());
    if !all.any(|it| it.admits_nodes && it.generation() > 0) {
        return;
    }
    // A node has many connections with one chain, and each check takes a signature.
    let mut verdicts: Vec<(_, Result<String, String>)> = Vec::new();
    let open = core.open.borrow();
    for conn in open.iter().filter_map(|(_, conn)| Weak::upgrade(conn)) {
        let mut identity = conn.identity.borrow_mut();
        let listener = identity.listener;
        let stores = core.node.listening(listener).tls.as_ref();
        let Some((stores, chain)) = stores.zip(identity.chain.as_mut()) else { continue };
        let generation = stores.generation();
        if chain.accepted_in.is_none_or(|it| it == generation) {
            continue;
        }
        let key = (listener, generation, Arc::clone(&chain.certificates));
        let at = verdicts.iter().position(|(known, _)| *known == key).unwrap_or_else(|| {
            verdicts.push((key, stores.node_user(&chain.certificates)));
            verdicts.len() - 1
        });
        chain.accepted_in = Some(generation);
        if let Err(why) = &verdicts[at].1 {
            conn.watch.kill(CloseReason::Untrusted(why.clone()));
        }
    }
}

/// A TLS handshake counts no more certificates either.
const CHAIN_LEN_MAX: usize = 10;
const CHAIN_BYTES_MAX: usize = 16 << 10;
