//! The control connection, which creates and looks up topics, one request at a time.

use std::collections::HashMap;
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use connection::{Conn, KeyType, NewTopic, is_broken};
use wire::client::Versions;
use wire::error_code::ErrorCode;
use wire::header::RequestHeader;
use wire::msg::Request;
use wire::msg::init_producer_id::InitProducerIdRequest;
use wire::msg::manage_tier::{ManageTierRequest, action};
use wire::msg::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use wire::primitives::Uuid;
use wire::writer::EncodedMessage;

use crate::access::{Access, CLIENT};
use crate::batch::Identity;
use crate::units::counted;
use crate::workload::Topic;

/// A blocking connection with one request in flight.
#[derive(Debug)]
pub(crate) struct Control {
    conn: Conn,
    access: Access,
    address: SocketAddr,
}

/// The start and end offset of each partition when the loads were built.
#[derive(Clone, Debug, Default)]
pub(crate) struct Bounds {
    pub(crate) start: Vec<i64>,
    pub(crate) end: Vec<i64>,
}

/// A topic's name, id and leaders.
#[derive(Clone, Debug)]
pub(crate) struct TopicView {
    pub(crate) name: String,
    pub(crate) id: Uuid,
    /// Address of each partition's leader, by partition.
    pub(crate) leaders: Vec<SocketAddr>,
}

/// A partition's leader, as one broker names it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Leader {
    pub(crate) epoch: i32,
    /// `None` while the partition has no leader.
    pub(crate) address: Option<SocketAddr>,
}

/// Resolves a comma-separated list of `HOST:PORT`, each with an optional prefix such as
/// `PLAINTEXT://`.
fn addresses(bootstrap: &str, access: &Access) -> Result<Vec<SocketAddr>> {
    let mut found = Vec::new();
    for server in bootstrap.split(',').map(str::trim) {
        let host_port = server.split_once("://").map_or(server, |(_, host_port)| host_port);
        let parts = host_port.rsplit_once(':');
        let host = parts.filter(|(_, port)| port.parse::<u16>().is_ok()).map(|(host, _)| host);
        let host =
            host.with_context(|| format!("{server} is not an address of the form HOST:PORT"))?;
        let unknown = || format!("the host name of {server} cannot be resolved here");
        for address in host_port.to_socket_addrs().with_context(unknown)? {
            access.learn(address, host.trim_matches(['[', ']']));
            found.push(address);
        }
    }
    Ok(found)
}

impl Control {
    /// Connects to the first address that responds, and negotiates API versions.
    pub(crate) fn open(bootstrap: &str, access: &Access) -> Result<Self> {
        let mut last = None;
        for address in addresses(bootstrap, access)? {
            match access.connect(address) {
                Ok(socket) => {
                    let conn = access.greet(access.over(socket, address)?, address)?;
                    return Ok(Self { conn, access: access.clone(), address });
                }
                Err(e) => last = Some(e),
            }
        }
        let why = last.map_or_else(|| "the name has no address".to_owned(), |e| e.to_string());
        bail!("no broker at {bootstrap}: {why}")
    }

    /// The security settings, for opening more connections.
    pub(crate) fn access(&self) -> &Access {
        &self.access
    }

    pub(crate) fn versions(&self) -> &Versions {
        self.conn.versions()
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sends a request and waits for the response.
    pub(crate) fn call<'q, 'r, Q: Request<'q>>(
        &'r mut self,
        request: &Q,
    ) -> Result<Q::Response<'r>> {
        self.conn.call(request)
    }

    /// Whether the broker's metadata lists at least `brokers` brokers, including itself.
    pub(crate) fn knows(&mut self, brokers: usize) -> Result<bool> {
        let topics: [MetadataRequestTopic<'_>; 0] = [];
        let request = MetadataRequest { topics: Some((&topics).into()), ..Default::default() };
        let response = self.call(&request)?;
        Ok(response.brokers.len() >= brokers)
    }

    /// Whether all replicas of all partitions are in sync.
    pub(crate) fn is_in_sync(&mut self) -> Result<bool> {
        let response = self.call(&MetadataRequest { topics: None, ..Default::default() })?;
        Ok(response.topics.iter().all(|topic| {
            topic.partitions.iter().all(|it| it.isr_nodes.len() == it.replica_nodes.len())
        }))
    }

    /// Creates a topic and waits until all its partitions have leaders.
    pub(crate) fn create_topic(&mut self, name: &str, topic: &Topic) -> Result<TopicView> {
        self.commit_topic(name, topic)?;
        self.wait_for_topic(name, topic.partitions)
    }

    /// Creates a topic in the metadata. Brokers may not know of it yet.
    pub(crate) fn commit_topic(&mut self, name: &str, topic: &Topic) -> Result<()> {
        let configs: Vec<_> =
            topic.config.iter().map(|it| (it.0.as_str(), it.1.as_str())).collect();
        let partitions = Some(i32::try_from(topic.partitions).context("too many partitions")?);
        let replication_factor = Some(topic.replication);
        let new =
            NewTopic { name, partitions, replication_factor, assignment: &[], configs: &configs };
        self.conn.create_topic(&new, ADMIN_TIMEOUT_MS)
    }

    /// Waits until a topic has `partitions` partitions, each with a leader.
    pub(crate) fn wait_for_topic(&mut self, name: &str, partitions: u32) -> Result<TopicView> {
        self.wait_for_topic_within(name, partitions, LEADERS_LIMIT)
    }

    pub(crate) fn wait_for_topic_within(
        &mut self,
        name: &str,
        partitions: u32,
        limit: Duration,
    ) -> Result<TopicView> {
        let deadline = Instant::now() + limit;
        loop {
            match self.find_topic(name) {
                Ok(view) if view.leaders.len() == partitions as usize => return Ok(view),
                Err(e) if is_broken(&e) => return Err(e),
                _ if Instant::now() < deadline => std::thread::sleep(Duration::from_millis(20)),
                Ok(view) => bail!(
                    "topic {name} has {}, but the workload needs {partitions}; delete the topic",
                    counted(view.leaders.len(), "partition")
                ),
                Err(e) => return Err(e),
            }
        }
    }

    /// Looks up a topic. Fails if a partition has no leader.
    pub(crate) fn find_topic(&mut self, name: &str) -> Result<TopicView> {
        let access = self.access.clone();
        let topics = [MetadataRequestTopic { name: Some(name), ..Default::default() }];
        let response = self.call(&metadata_of(&topics))?;
        let mut brokers = HashMap::new();
        for broker in &response.brokers {
            let address = access.resolve(broker.host, u16::try_from(broker.port)?);
            brokers.insert(broker.node_id, address.context("a broker has no usable address")?);
        }
        let topic =
            response.topics.first().context("the broker's response has no entry for the topic")?;
        check(topic.error_code, name)?;
        let mut leaders = vec![None; topic.partitions.len()];
        for partition in &topic.partitions {
            check(partition.error_code, name)?;
            let place = leaders.get_mut(usize::try_from(partition.partition_index)?);
            *place.context("a partition index exceeds the partition count")? =
                brokers.get(&partition.leader_id).copied();
        }
        let leaders: Option<Vec<_>> = leaders.into_iter().collect();
        let leaders = leaders.with_context(|| format!("a partition of {name} has no leader"))?;
        Ok(TopicView { name: name.to_owned(), id: topic.topic_id, leaders })
    }

    /// The leaders of a topic's partitions. Unlike [`Self::find_topic`], it accepts that some have none.
    pub(crate) fn leaders(&mut self, name: &str) -> Result<Vec<Leader>> {
        let access = self.access.clone();
        let topics = [MetadataRequestTopic { name: Some(name), ..Default::default() }];
        let response = self.call(&metadata_of(&topics))?;
        let brokers: HashMap<_, _> = resolved(&response, &access).into_iter().collect();
        let topic = response.topics.first().context("the response has no entry for the topic")?;
        check(topic.error_code, name)?;
        let mut leaders = vec![Leader::default(); topic.partitions.len()];
        for partition in &topic.partitions {
            if let Some(leader) = leaders.get_mut(partition.partition_index as usize) {
                let address = brokers.get(&partition.leader_id).copied();
                *leader = Leader { epoch: partition.leader_epoch, address };
            }
        }
        Ok(leaders)
    }

    /// The id and the address of each broker that is not fenced.
    pub(crate) fn brokers(&mut self) -> Result<Vec<(i32, SocketAddr)>> {
        let access = self.access.clone();
        Ok(resolved(&self.call(&metadata_of(&[]))?, &access))
    }

    /// The number of replicas of a topic's first partition.
    pub(crate) fn replicas(&mut self, name: &str) -> Result<usize> {
        let topics = [MetadataRequestTopic { name: Some(name), ..Default::default() }];
        let response = self.call(&metadata_of(&topics))?;
        let first = response.topics.first().and_then(|topic| topic.partitions.first());
        Ok(first.map_or(0, |partition| partition.replica_nodes.len()))
    }

    /// The names of all topics.
    pub(crate) fn topic_names(&mut self) -> Result<Vec<String>> {
        let response = self.call(&MetadataRequest { topics: None, ..Default::default() })?;
        Ok(response.topics.iter().filter_map(|topic| topic.name.map(str::to_owned)).collect())
    }

    /// Deletes a topic.
    pub(crate) fn delete_topic(&mut self, topic: &TopicView) -> Result<()> {
        self.delete_topic_named(&topic.name)
    }

    pub(crate) fn delete_topic_named(&mut self, name: &str) -> Result<()> {
        let deleted = self.conn.delete_topic(name, Uuid::ZERO, ADMIN_TIMEOUT_MS);
        deleted.context("deleting a topic")?;
        self.purge(name);
        Ok(())
    }

    /// Odradek keeps a deleted topic for a day, and the next run should find the disks as this one did. If the purge
    /// is rejected, the topic still gives way when they fill up.
    fn purge(&mut self, name: &str) {
        let request = ManageTierRequest {
            job_id: Uuid(security::client::random_bytes()),
            action: action::PURGE,
            topic: Some(name.to_owned()),
            ..ManageTierRequest::default()
        };
        if self.conn.version::<ManageTierRequest>().is_ok() {
            // Each response takes up to a second.
            while self.call(&request).is_ok_and(|it| !it.is_done) {}
        }
    }

    /// The broker that coordinates a group.
    pub(crate) fn find_coordinator(&mut self, group: &str) -> Result<SocketAddr> {
        self.coordinator(group, KeyType::Group)
    }

    fn coordinator(&mut self, key: &str, key_type: KeyType) -> Result<SocketAddr> {
        let (host, port) = retry(&format!("the coordinator of {key}"), || {
            let found = self.conn.find_coordinator(key, key_type)?;
            Ok((found.error_code, (found.host.to_owned(), found.port)))
        })?;
        let address = self.access.resolve(&host, u16::try_from(port)?);
        address.context("the coordinator has no usable address")
    }

    /// Gets a producer id for an idempotent producer.
    pub(crate) fn producer_identity(&mut self) -> Result<Identity> {
        self.identity(None, i32::MAX)
    }

    /// Initializes a transactional id, retrying while the coordinator is not ready.
    pub(crate) fn transactional_identity(&mut self, id: &str) -> Result<Identity> {
        // FindCoordinator creates the transaction state topic if it is missing.
        self.coordinator(id, KeyType::Transaction)?;
        self.identity(Some(id), 60_000)
    }

    fn identity(&mut self, id: Option<&str>, timeout_ms: i32) -> Result<Identity> {
        let request = InitProducerIdRequest {
            transactional_id: id,
            transaction_timeout_ms: timeout_ms,
            ..Default::default()
        };
        retry("a producer id", || {
            let response = self.call(&request)?;
            Ok((response.error_code, (response.producer_id, response.producer_epoch)))
        })
    }
}

fn metadata_of<'a>(topics: &'a [MetadataRequestTopic<'a>]) -> MetadataRequest<'a> {
    let topics = Some(topics.into());
    MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() }
}

/// The brokers of a response whose host names can be resolved.
fn resolved(response: &MetadataResponse<'_>, access: &Access) -> Vec<(i32, SocketAddr)> {
    let brokers = response.brokers.iter();
    brokers
        .filter_map(|it| Some((it.node_id, access.resolve(it.host, u16::try_from(it.port).ok()?)?)))
        .collect()
}

/// Repeats a request while the error code that it returns is retriable.
pub(crate) fn retry<T>(what: &str, mut request: impl FnMut() -> Result<(i16, T)>) -> Result<T> {
    let deadline = Instant::now() + LEADERS_LIMIT;
    loop {
        let (code, value) = request()?;
        if !ErrorCode(code).is_retriable() || Instant::now() >= deadline {
            return check(code, what).map(|()| value);
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Encodes a request frame with its length and header. Records may be spliced in later.
pub(crate) fn encode_frame<'q, Q: Request<'q>>(
    request: &Q,
    version: i16,
    correlation: i32,
) -> Result<EncodedMessage> {
    let header = RequestHeader {
        api: Q::API,
        api_version: version,
        correlation_id: correlation,
        client_id: Some(CLIENT),
    };
    Ok(header.frame(request)?.finish())
}

/// Fails for any error code other than NONE.
pub(crate) fn check(code: i16, what: &str) -> Result<()> {
    ensure!(ErrorCode(code).is_ok(), "{what}: {}", code_name(code));
    Ok(())
}

/// The name of an error code.
pub(crate) fn code_name(code: i16) -> &'static str {
    ErrorCode(code).name()
}

const ADMIN_TIMEOUT_MS: i32 = 60_000;
const LEADERS_LIMIT: Duration = Duration::from_secs(120);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_are_named_as_kafkas_clients_take_them() {
        let (one, two) = ("127.0.0.1:1".parse().expect("one"), "[::1]:2".parse().expect("two"));
        for text in ["127.0.0.1:1,[::1]:2", "PLAINTEXT://127.0.0.1:1, PLAINTEXT://[::1]:2"] {
            assert_eq!(addresses(text, &Access::default()).expect("both"), [one, two]);
        }
        let of = |text| addresses(text, &Access::default());
        let rejected = |text| format!("{:#}", of(text).expect_err("no address"));
        assert_eq!(rejected("localhost"), "localhost is not an address of the form HOST:PORT");
        assert!(
            rejected("kafka.invalid:1").contains("host name"),
            "{}",
            rejected("kafka.invalid:1")
        );
    }
}
