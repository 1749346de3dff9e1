//! Keeps a node from starting while another process runs as that node.
//!
//! A copy of a node's disk has its node id and its directory ids, so the controller cannot tell it from a
//! restart. It would take over the vote and the replicas, with older data. The only proof that it is a copy
//! is a response from the original. Without one, the disk counts as moved.

use std::time::Duration;

use config::Config;
use config::listener::parse_server;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use wire::error_code::ErrorCode;
use wire::msg::describe_facts::{DescribeFactsRequest, DescribeFactsResponse, section};
use wire::primitives::Uuid;

use crate::boot_error::BootError;
use crate::dirs::METADATA_TOPIC;
use crate::peer::{Endpoint, Peer, Peers};

/// A node that is starting. The listener to which `peers` connect must still be closed on this node, or it
/// would find itself.
pub struct Starting<'a> {
    pub config: &'a Config,
    pub cluster_id: &'a str,
    /// The id of the directory with its metadata log.
    pub directory: Uuid,
    pub peers: &'a Peers,
}

impl Starting<'_> {
    /// For a controller, before it votes: checks the other controllers, and the address that they have for
    /// this node. One with current metadata is enough, so a controller that hangs does not delay the start.
    pub async fn check_controllers(&self) -> Result<(), BootError> {
        let servers = self.config.bootstrap_servers().iter();
        let mut checks: FuturesUnordered<_> = servers.map(|it| self.check_through(it)).collect();
        while let Some(is_current) = checks.next().await {
            if is_current? {
                break;
            }
        }
        Ok(())
    }

    /// Fails if this node runs at `address` already.
    pub async fn check_address(&self, address: &Endpoint) -> Result<(), BootError> {
        let facts = self.facts(address, section::NODE | section::QUORUM).await;
        facts.map_or(Ok(()), |facts| self.compare(address, &facts))
    }

    /// Returns whether `server` has current metadata.
    async fn check_through(&self, server: &Endpoint) -> Result<bool, BootError> {
        let sections = section::NODE | section::QUORUM | section::CLUSTER;
        let Some(facts) = self.facts(server, sections).await else { return Ok(false) };
        self.compare(server, &facts)?;
        let mut controllers = facts.cluster.nodes.iter().filter(|it| it.is_controller);
        let Some(own) = controllers.find(|it| it.id == self.config.node_id) else {
            return Ok(false);
        };
        if let Ok((host, port)) = parse_server(&own.address) {
            self.check_address(&Endpoint { host, port }).await?;
        }
        Ok((0..CURRENT_MS).contains(&facts.quorum.leader_silent_ms))
    }

    /// `None` unless a node of this cluster responds.
    async fn facts(&self, address: &Endpoint, sections: i32) -> Option<DescribeFactsResponse> {
        // No image lists this topic, so the response stays small.
        let topics = vec![METADATA_TOPIC.to_owned()];
        let request = DescribeFactsRequest { sections, topics, ..Default::default() };
        let peer = Peer::any_of(self.cluster_id, address.clone());
        let channel = self.peers.open(&peer, TIMEOUT).await.ok()?;
        let facts: DescribeFactsResponse =
            channel.call(&request, TIMEOUT).await.ok()?.read().ok()?;
        (ErrorCode(facts.error_code) == ErrorCode::NONE && facts.node.cluster_id == self.cluster_id)
            .then_some(facts)
    }

    fn compare(&self, address: &Endpoint, other: &DescribeFactsResponse) -> Result<(), BootError> {
        let (config, id) = (self.config, self.config.node_id);
        if other.node_id != id {
            return Ok(());
        }
        let remedy = format!(
            "to add this machine to the cluster, start it with empty log directories and an id of \
             its own. To run node {id} here instead, stop it there first"
        );
        if !self.directory.is_zero() && other.quorum.directory == self.directory {
            return Err(BootError::Mismatch(format!(
                "node {id} already runs at {address} with the same directory id, so one of the two \
                 disks is a copy; {remedy}"
            )));
        }
        // With Kafka's settings, a broker waits for the other's session to end, as in Kafka.
        if config.is_joinable() && config.roles().broker && !other.node.is_stopping {
            let why = format!("node {id} already runs at {address}, on other disks; {remedy}");
            return Err(BootError::Join(why));
        }
        Ok(())
    }
}

/// How long a machine that does not respond delays the start, for the connection and for the response.
const TIMEOUT: Duration = Duration::from_secs(1);
/// A follower's Fetch gets a response within half of this time.
const CURRENT_MS: i64 = 1000;
