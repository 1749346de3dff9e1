//! Requests that are the controller's to decide, where that is another node: they are passed on as they
//! came, by Kafka's Envelope (KIP-590), with who sent them.

use std::net::IpAddr;

use wire::header::RequestHeader;
use wire::writer::Writer;

use super::{Cx, Forwarding};
use crate::calls::connections::Principal;
use crate::calls::metadata::Forward;
use crate::conn::read::Frame;
use crate::conn::reply::{Reply, RequestError};

/// Whether the request is for a controller on another node.
pub(super) async fn is_controller_remote(cx: &Cx) -> bool {
    assert!(cx.row.forwarding != Forwarding::Never, "only the row has a request forwarded");
    let node = &cx.core.node;
    if cx.conn.for_controllers || node.decides_alone() {
        return false;
    }
    !(node.config.roles().controller && cx.leads().await)
}

/// The controller's response; none if the request is for this node.
pub(super) async fn to_controller(cx: &Cx, frame: &Frame) -> Option<Reply> {
    if !is_controller_remote(cx).await {
        return None;
    }
    let response = send(cx, &frame.bytes).await.transpose()?;
    Some(response.map_or_else(Reply::Close, |response| cx.pass_on(&response)))
}

/// Forwards a body of the request's API and version. Returns the response with its header, or none if this
/// node has become the active controller meanwhile.
pub(super) async fn send(cx: &Cx, body: &[u8]) -> Result<Option<Vec<u8>>, RequestError> {
    let header = RequestHeader {
        api: cx.row.key,
        api_version: cx.version,
        correlation_id: cx.correlation_id,
        client_id: Some(&cx.client_id),
    };
    let mut writer = Writer::new();
    header.encode(&mut writer).map_err(RequestError::Unencodable)?;
    writer.bytes(body);
    let (principal, host) = {
        let identity = cx.conn.identity.borrow();
        let principal = serialized(&identity.principal, identity.is_by_token());
        (principal, address(identity.peer.ip()))
    };
    let call = Forward { request: writer.into_bytes(), principal, host };
    match cx.forward(call).await {
        Ok(response) => Ok(Some(response)),
        Err(_) if cx.leads().await => Ok(None),
        // As in Kafka: the client tries again, maybe at another broker.
        Err(failure) => Err(RequestError::NotForwarded(failure.to_string())),
    }
}

/// As Kafka's `DefaultKafkaPrincipalBuilder` writes it, version 0.
fn serialized(principal: &Principal, by_token: bool) -> Vec<u8> {
    let mut writer = Writer::new();
    writer.i16(0);
    for text in [principal.kind, &principal.name] {
        writer.uvarint(u32::try_from(text.len() + 1).unwrap_or(1));
        writer.bytes(text.as_bytes());
    }
    writer.bool(by_token);
    // No tagged fields.
    writer.uvarint(0);
    writer.into_bytes()
}

fn address(ip: IpAddr) -> Vec<u8> {
    match ip {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Bytes as Kafka 4.3.1 takes them.
    #[test]
    fn principals_are_written_as_kafka_does() {
        let written = serialized(&Principal::anonymous(), false);
        assert_eq!(written, b"\0\0\x05User\x0aANONYMOUS\0\0");
    }
}
