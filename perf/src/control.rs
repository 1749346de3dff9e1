//! The control connection, which creates and looks up topics, one request at a time.

use std::collections::HashMap;
use std::io::{Read, Write};
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use config::client::ClientLogin;
use security::client::{ClientStream, Exchange};
use wire::client::{Client, Versions, response_length};
use wire::error_code::ErrorCode;
use wire::header::RequestHeader;
use wire::msg::Request;
use wire::msg::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use wire::msg::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use wire::msg::find_coordinator::FindCoordinatorRequest;
use wire::msg::init_producer_id::InitProducerIdRequest;
use wire::msg::metadata::{MetadataRequest, MetadataRequestTopic};
use wire::msg::sasl_authenticate::SaslAuthenticateRequest;
use wire::msg::sasl_handshake::SaslHandshakeRequest;
use wire::primitives::Uuid;
use wire::schema;
use wire::writer::{Encoded, Writer};

use crate::access::Access;
use crate::batch::Identity;
use crate::link::{Link, connect};
use crate::workload::Topic;

/// A blocking connection with one request in flight.
#[derive(Debug)]
pub(crate) struct Control {
    stream: ClientStream,
    access: Access,
    address: SocketAddr,
    client: Client,
    answer: Vec<u8>,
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

impl Access {
    /// Opens and authenticates a connection for a load.
    pub(crate) fn link(&self, address: SocketAddr) -> Result<Link> {
        let open = || {
            let mut stream = self.over(connect(address)?, address)?;
            if self.login().is_some() {
                stream = Control::greet(stream, address, self)?.into_stream();
            }
            anyhow::Ok(Link::over(stream)?)
        };
        open().with_context(|| format!("connecting to {address}"))
    }
}

impl Control {
    /// Connects to the first address that responds, and negotiates API versions.
    pub(crate) fn open(bootstrap: &str, access: &Access) -> Result<Self> {
        let mut last = None;
        for address in addresses(bootstrap, access)? {
            match connect(address) {
                Ok(socket) => return Self::greet(access.over(socket, address)?, address, access),
                Err(e) => last = Some(e),
            }
        }
        let why = last.map_or_else(|| "the name has no address".to_owned(), |e| e.to_string());
        bail!("no broker at {bootstrap}: {why}")
    }

    /// Negotiates API versions, and authenticates if credentials are configured.
    pub(crate) fn greet(
        stream: ClientStream,
        address: SocketAddr,
        access: &Access,
    ) -> Result<Self> {
        stream.socket().set_read_timeout(Some(ANSWER_LIMIT))?;
        let (client, answer, access) = (Client::new(CLIENT), Vec::new(), access.clone());
        let mut control = Self { stream, access, address, client, answer };
        let (greeting, sent) = control.client.greet(CLIENT, env!("CARGO_PKG_VERSION"))?;
        control.exchange(&greeting).context("no response to ApiVersions")?;
        control.client.learn(&sent.read(&control.answer)?)?;
        if let Some(login) = &control.access.login() {
            control.log_in(login).with_context(|| format!("logging in at {address}"))?;
        }
        Ok(control)
    }

    fn log_in(&mut self, login: &ClientLogin) -> Result<()> {
        let mechanism = login.mechanism.name();
        let (answer, _) = self.call(&SaslHandshakeRequest { mechanism })?;
        check(answer.error_code, mechanism)?;
        let (mut exchange, message) = Exchange::begin(login, &self.access.host_of(self.address))?;
        let mut next = Some(message);
        while let Some(message) = next {
            let (answer, _) = self.call(&SaslAuthenticateRequest { auth_bytes: &message })?;
            check(answer.error_code, &login.user)?;
            next = exchange.answer(answer.auth_bytes)?;
        }
        Ok(())
    }

    /// Releases the underlying stream, so that a load can use it.
    pub(crate) fn into_stream(self) -> ClientStream {
        self.stream
    }

    /// The security settings, for opening more connections.
    pub(crate) fn access(&self) -> &Access {
        &self.access
    }

    pub(crate) fn versions(&self) -> &Versions {
        self.client.versions()
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sends a request and waits. Returns the response and its version.
    pub(crate) fn call<'q, 'r, Q: Request<'q>>(
        &'r mut self,
        request: &Q,
    ) -> Result<(Q::Response<'r>, i16)> {
        let (frame, sent) = self.client.request(request)?;
        self.exchange(&frame).with_context(|| format!("no response to {}", Q::NAME))?;
        Ok((sent.read(&self.answer)?, sent.version()))
    }

    /// Sends a frame and receives the next one.
    fn exchange(&mut self, frame: &[u8]) -> Result<()> {
        self.stream.write_all(frame)?;
        self.stream.flush()?;
        let mut prefix = [0; 4];
        self.stream.read_exact(&mut prefix)?;
        self.answer.resize(response_length(prefix, ANSWER_MAX)?, 0);
        self.stream.read_exact(&mut self.answer)?;
        Ok(())
    }

    /// Whether the broker's metadata lists at least `brokers` brokers, including itself.
    pub(crate) fn knows(&mut self, brokers: usize) -> Result<bool> {
        let topics: [MetadataRequestTopic<'_>; 0] = [];
        let request = MetadataRequest { topics: Some((&topics).into()), ..Default::default() };
        let (answer, _) = self.call(&request)?;
        Ok(answer.brokers.len() >= brokers)
    }

    /// Whether all replicas of all partitions are in sync.
    pub(crate) fn is_in_sync(&mut self) -> Result<bool> {
        let (answer, _) = self.call(&MetadataRequest { topics: None, ..Default::default() })?;
        Ok(answer.topics.iter().all(|topic| {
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
        let configs: Vec<_> = topic
            .config
            .iter()
            .map(|(name, value)| CreatableTopicConfig { name, value: Some(value) })
            .collect();
        let assignments: [CreatableReplicaAssignment<'_>; 0] = [];
        let partitions = i32::try_from(topic.partitions).context("too many partitions")?;
        let wanted = [CreatableTopic {
            name,
            num_partitions: partitions,
            replication_factor: topic.replication,
            assignments: (&assignments).into(),
            configs: (&configs).into(),
        }];
        let request = CreateTopicsRequest {
            topics: (&wanted).into(),
            timeout_ms: 60_000,
            validate_only: false,
        };
        let (answer, _) = self.call(&request)?;
        let made =
            answer.topics.first().context("the broker's response has no entry for the topic")?;
        if !ErrorCode(made.error_code).is_ok() {
            bail!(
                "topic {name}: {} ({})",
                code_name(made.error_code),
                made.error_message.unwrap_or("")
            );
        }
        Ok(())
    }

    /// Waits until a topic has `partitions` partitions, each with a leader.
    pub(crate) fn wait_for_topic(&mut self, name: &str, partitions: u32) -> Result<TopicView> {
        let deadline = Instant::now() + LEADERS_LIMIT;
        loop {
            match self.find_topic(name) {
                Ok(view) if view.leaders.len() == partitions as usize => return Ok(view),
                Err(e) if Instant::now() > deadline => return Err(e),
                _ => std::thread::sleep(Duration::from_millis(20)),
            }
        }
    }

    /// Looks up a topic. Fails if a partition has no leader.
    pub(crate) fn find_topic(&mut self, name: &str) -> Result<TopicView> {
        let access = self.access.clone();
        let topics = [MetadataRequestTopic { name: Some(name), ..Default::default() }];
        let request = MetadataRequest {
            topics: Some((&topics).into()),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        let (answer, _) = self.call(&request)?;
        let mut brokers = HashMap::new();
        for broker in &answer.brokers {
            let address = access.resolve(broker.host, u16::try_from(broker.port)?);
            brokers.insert(broker.node_id, address.context("a broker has no usable address")?);
        }
        let topic =
            answer.topics.first().context("the broker's response has no entry for the topic")?;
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

    /// Deletes a topic.
    pub(crate) fn delete_topic(&mut self, topic: &TopicView) -> Result<()> {
        let names = [topic.name.as_str()];
        let states = [DeleteTopicState { name: Some(&topic.name), topic_id: Uuid::ZERO }];
        let by_state = self.versions().of::<DeleteTopicsRequest<'_>>()? >= 6;
        let request = DeleteTopicsRequest {
            topics: if by_state { (&states).into() } else { Default::default() },
            topic_names: if by_state { Default::default() } else { (&names).into() },
            timeout_ms: 60_000,
        };
        let (answer, _) = self.call(&request)?;
        let code = answer.responses.first().map_or(0, |topic| topic.error_code);
        check(code, &format!("deleting {}", topic.name))
    }

    /// The broker that coordinates a group.
    pub(crate) fn find_coordinator(&mut self, group: &str) -> Result<SocketAddr> {
        let several = self.versions().of::<FindCoordinatorRequest<'_>>()? >= 4;
        let keys = [group];
        let request = FindCoordinatorRequest {
            key: if several { "" } else { group },
            coordinator_keys: if several { (&keys).into() } else { Default::default() },
            ..Default::default()
        };
        let (access, deadline) = (self.access.clone(), Instant::now() + LEADERS_LIMIT);
        loop {
            let (answer, _) = self.call(&request)?;
            let (code, host, port) = match answer.coordinators.first() {
                Some(found) => (found.error_code, found.host, found.port),
                None => (answer.error_code, answer.host, answer.port),
            };
            match ErrorCode(code) {
                code if code.is_ok() => {
                    let address = access.resolve(host, u16::try_from(port)?);
                    return address.context("the coordinator has no usable address");
                }
                code if code.is_retriable() && Instant::now() < deadline => {
                    std::thread::sleep(Duration::from_millis(100));
                }
                code => bail!("the coordinator of {group}: {}", code.name()),
            }
        }
    }

    /// Gets a producer id for an idempotent producer.
    pub(crate) fn producer_identity(&mut self) -> Result<Identity> {
        self.identity(None, i32::MAX)
    }

    /// Initializes a transactional id, retrying while the coordinator is not ready.
    pub(crate) fn transactional_identity(&mut self, id: &str) -> Result<Identity> {
        let keys = [id];
        let several = self.versions().of::<FindCoordinatorRequest<'_>>()? >= 4;
        let request = FindCoordinatorRequest {
            key: if several { "" } else { id },
            key_type: TRANSACTION,
            coordinator_keys: if several { (&keys).into() } else { Default::default() },
        };
        // FindCoordinator creates the transaction state topic if it is missing.
        self.call(&request)?;
        self.identity(Some(id), 60_000)
    }

    fn identity(&mut self, id: Option<&str>, timeout_ms: i32) -> Result<Identity> {
        let request = InitProducerIdRequest {
            transactional_id: id,
            transaction_timeout_ms: timeout_ms,
            ..Default::default()
        };
        let deadline = Instant::now() + LEADERS_LIMIT;
        loop {
            let (answer, _) = self.call(&request)?;
            match ErrorCode(answer.error_code) {
                code if code.is_ok() => return Ok((answer.producer_id, answer.producer_epoch)),
                code if code.is_retriable() && Instant::now() < deadline => {
                    std::thread::sleep(Duration::from_millis(100));
                }
                code => bail!("a producer id: {}", code.name()),
            }
        }
    }
}

/// Encodes a request frame with its length and header. Records may be spliced in later.
pub(crate) fn encode_frame<'q, Q: Request<'q>>(
    request: &Q,
    version: i16,
    correlation: i32,
) -> Result<Encoded> {
    let mut w = Writer::new();
    let frame = w.begin_frame();
    let header = RequestHeader {
        api: Q::API,
        api_version: version,
        correlation_id: correlation,
        client_id: Some(CLIENT),
    };
    header.encode(&mut w)?;
    schema::encode(request, &mut w, version)?;
    w.end_frame(frame)?;
    Ok(w.finish())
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

/// The client id and software name of this program.
const CLIENT: &str = "odradek-perf";
/// FindCoordinator's key type of transactional ids.
const TRANSACTION: i8 = 1;
/// The response timeout. It is long, because some brokers are slow to create ten thousand partitions.
const ANSWER_LIMIT: Duration = Duration::from_secs(120);
const LEADERS_LIMIT: Duration = Duration::from_secs(120);
const ANSWER_MAX: usize = 512 << 20;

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
        let refused = |text| format!("{:#}", of(text).expect_err("no address"));
        assert_eq!(refused("localhost"), "localhost is not an address of the form HOST:PORT");
        assert!(refused("kafka.invalid:1").contains("host name"), "{}", refused("kafka.invalid:1"));
    }
}
