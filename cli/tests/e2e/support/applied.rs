//! Waits for nodes to apply metadata. As in Kafka, the controller responds when a change is
//! committed, and each broker shows it later: after it has opened the new partitions, for example.

use std::io::Write;
use std::net::TcpStream;

use wire::client::Client;
use wire::msg::describe_facts::{DescribeFactsRequest, DescribeFactsResponse, section};

use super::client::LIMIT;
use super::eventually;
use super::raw::{self, Met};

/// Waits until all nodes have applied the metadata that any of them has applied now. `servers` has
/// plaintext addresses, separated by commas. Nodes that are down are left out.
pub(crate) fn await_same_metadata(servers: &str) {
    let offsets = || servers.split(',').filter_map(metadata_offset);
    let newest = offsets().max().expect("a node runs");
    eventually("all nodes have applied the newest metadata", LIMIT, || {
        offsets().all(|offset| offset >= newest).then_some(())
    });
}

/// The end offset of the metadata that a node has applied; `None` if it does not respond.
fn metadata_offset(address: &str) -> Option<i64> {
    let request = DescribeFactsRequest { sections: section::NODE, ..Default::default() };
    let (frame, sent) = Client::new("test").request_in(0, &request).expect("a valid request");
    let mut stream = TcpStream::connect(address).ok()?;
    stream.write_all(&frame).ok()?;
    let Met::Responded(frame) = raw::read_frame(&mut stream, raw::LIMIT) else { return None };
    let facts: DescribeFactsResponse = sent.read(&frame).expect("a valid response");
    Some(facts.node.metadata_offset)
}
