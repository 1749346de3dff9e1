//! Writes the audit log's line for a request that the API table marks as a change.
//!
//! The line is made of the request and its response, on the node that the client is connected to. So it does
//! not matter who has decided, rejected or repeated the request, and no handler can forget an outcome. Before that,
//! the request alone is recorded on the disk, because a crash could lose the line.

mod requests;
mod responses;

use net_core::calls::audit::TEXT_BYTES_MAX;
use net_core::calls::connections::Origin;
use net_core::conn::read::Frame;
use net_core::conn::reply::{Reply, RequestError};
use net_core::core::audit::{Line, Outcome};
use net_core::error_codes::audit_outcome;
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;

use self::requests::Requested;
use super::{Changes, Cx, gate};

/// What finds a resource's outcome in the response: a name, and a partition, a type or a position.
type Key = (String, i64);

/// Keeps as much of the name as a line shows. A request has a topic's name once, but each partition has a key.
fn key(name: &str, index: i32) -> Key {
    (name[..name.floor_char_boundary(TEXT_BYTES_MAX)].to_owned(), index.into())
}

/// Whether [`serve`] takes the place of the gate and the handler.
pub(super) fn covers(cx: &Cx) -> bool {
    matches!(cx.row.changes, Changes::Always | Changes::Sometimes) && cx.audit().is_on()
}

/// Forwards, rejects or handles the request, and writes its line.
pub(super) async fn serve(cx: Cx, frame: Frame) -> Reply {
    if is_from_node(&cx) {
        return unaudited(cx, frame).await;
    }
    let (api, version, changes) = (cx.row.key, cx.version, cx.row.changes);
    let (requested, malformed) = match requests::read(&cx, &frame).await {
        Ok(Some(requested)) => (requested, None),
        Ok(None) => return unaudited(cx, frame).await,
        Err(error) => (Requested::default(), Some(error)),
    };
    let Requested { keys, resources, is_dry_run } = requested;
    let line = Line { is_dry_run, ..Line::new(cx.actor(), api.name(), resources) };
    let mut pending = match cx.audit().begin(line) {
        Ok(pending) => pending,
        Err(full) => return Reply::Close(RequestError::Unaudited(full)),
    };
    if let Some(error) = malformed {
        pending.end(audit_outcome(ErrorCode::INVALID_REQUEST));
        return Reply::Close(error);
    }
    if cx.may_attempt()
        && let Err(full) = pending.record(&cx.core.rt).await
    {
        return Reply::Close(RequestError::Unaudited(full));
    }
    let reply = unaudited(cx, frame).await;
    // Without a response, such as when the controller has not sent one, the outcome stays unknown.
    if let Some(response) = reply.fields() {
        responses::read(api, version, &response.head, &keys, pending.line());
    }
    // The denials of such an API are counted where they happen, for changes and other requests alike.
    if changes == Changes::Sometimes && matches!(pending.line().overall(), Outcome::Denied(_)) {
        pending.cancel();
    }
    reply
}

/// Forwards, rejects or handles the request.
pub(super) async fn unaudited(cx: Cx, frame: Frame) -> Reply {
    match gate::boxed(&cx, &frame).await {
        Some(reply) => reply,
        None => super::run(cx, frame).await,
    }
}

/// Whether a node sends the request for its own work. Super users have the permission of nodes too, so the
/// client id must also be a node's, ours or Kafka's.
fn is_from_node(cx: &Cx) -> bool {
    let is_sent_by_nodes = match cx.row.key {
        ApiKey::WriteTxnMarkers => true,
        // The broker that creates a topic automatically writes the line.
        ApiKey::CreateTopics | ApiKey::AddRaftVoter | ApiKey::RemoveRaftVoter => {
            cx.conn.for_controllers && cx.conn.identity.borrow().origin == Origin::Direct
        }
        _ => false,
    };
    let of_kafka = cx.client_id.strip_prefix("broker-");
    let id = of_kafka.and_then(|it| it.strip_suffix("-txn-marker-sender")).unwrap_or(&cx.client_id);
    is_sent_by_nodes && id.parse::<i32>().is_ok() && cx.is_node()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_name_is_not_copied_for_each_partition() {
        assert_eq!(key(&"é".repeat(16_000), 7), ("é".repeat(TEXT_BYTES_MAX / 2), 7));
    }
}
