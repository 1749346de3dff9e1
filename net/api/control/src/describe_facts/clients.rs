//! The section `clients`: the open connections, grouped by client.

use lean::SortedMap;
use net_core::conn::Conn;
use wire::msg::describe_facts::ClientFacts;

use super::{Room, number, shortened};
use crate::ApiCore;

/// What the connections of one client have in common.
type Key = [String; 6];

/// The clients of one core.
pub(super) async fn describe(core: &ApiCore, room: &mut Room<'_>) -> Vec<ClientFacts> {
    let open: Vec<_> = core.conns.open.borrow().iter().map(|(_, conn)| conn.clone()).collect();
    let mut clients = SortedMap::new();
    for some in open.chunks(CONNECTIONS_A_TURN) {
        for conn in some.iter().filter_map(|conn| conn.upgrade()) {
            let client = connection(core, &conn);
            let key = key(&client);
            if let Some(known) = clients.get_mut(&key) {
                add(known, &client);
            } else if !room.is_exceeded && room.take(key.iter().map(String::len).sum()) {
                clients.insert(key, client);
            }
        }
        core.rt.yield_now().await;
    }
    clients.into_values().collect()
}

/// Sorts the clients of all cores, and joins those that have connections to several.
pub(super) fn merge(clients: &mut Vec<ClientFacts>) {
    clients.sort_by(|a, b| texts(a).cmp(&texts(b)));
    clients.dedup_by(|next, kept| {
        let is_same = texts(next) == texts(kept);
        if is_same {
            add(kept, next);
        }
        is_same
    });
}

fn connection(core: &ApiCore, conn: &Conn) -> ClientFacts {
    let (identity, usage) = (conn.identity.borrow(), conn.usage());
    let software = identity.software.as_ref();
    ClientFacts {
        principal: shortened(&identity.principal.to_string()).to_owned(),
        host: identity.peer.ip().to_canonical().to_string(),
        client_id: shortened(&usage.client_id).to_owned(),
        software: software.map_or("", |(name, _)| shortened(name)).to_owned(),
        software_version: software.map_or("", |(_, version)| shortened(version)).to_owned(),
        listener: core.node.listening(identity.listener).name.clone(),
        connections: 1,
        connected_ms: number(core.rt.now().since(usage.opened).as_millis()),
        requests: number(usage.requests),
        throttled_ms: number(usage.throttled.as_millis()),
    }
}

fn texts(it: &ClientFacts) -> [&String; 6] {
    [&it.principal, &it.host, &it.client_id, &it.software, &it.software_version, &it.listener]
}

fn key(client: &ClientFacts) -> Key {
    texts(client).map(String::clone)
}

fn add(sum: &mut ClientFacts, more: &ClientFacts) {
    sum.connections += more.connections;
    sum.connected_ms = sum.connected_ms.max(more.connected_ms);
    sum.requests += more.requests;
    sum.throttled_ms += more.throttled_ms;
}

/// Connections to visit before yielding to other tasks.
const CONNECTIONS_A_TURN: usize = 128;
