//! Cluster metadata, and a connection to each broker.

pub mod missing;

pub mod retries;

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use lean::{SortedMap, SortedSet};
use wire::error_code::ErrorCode;
use wire::list::List;
use wire::msg::describe_topic_partitions::{
    Cursor, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, TopicRequest,
};
use wire::msg::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use wire::primitives::Uuid;

use self::retries::Retries;
use crate::cause::decisive;
use crate::conn::{Access, Conn, RESPONSE_TIMEOUT, check, is_broken, is_timeout};
use crate::partitions::TopicPartition;

/// A cluster, discovered through a bootstrap broker.
#[derive(Debug)]
pub struct Cluster {
    access: Access,
    bootstrap: Conn,
    leaders: SortedMap<i32, Conn>,
    brokers: SortedMap<i32, String>,
    /// Set for commands that should end soon on an ill cluster.
    brief: Option<Brief>,
    /// Set where there is no terminal, so that retries print nothing.
    pub is_quiet: bool,
    /// Whether lookups of offsets end at the last stable offset, and not at the high watermark.
    pub read_committed: bool,
}

/// The limits of a command that rather prints what it knows than waits for more.
#[derive(Debug)]
struct Brief {
    /// The time that all the command's retries together may still pause.
    pauses_left: Duration,
    /// Brokers that have timed out, and are not asked again.
    silent: SortedSet<i32>,
}

/// A topic in a Metadata response.
#[derive(Debug, Clone)]
pub struct Topic {
    pub name: String,
    pub id: Uuid,
    pub internal: bool,
    /// Sorted by partition index.
    pub partitions: Vec<Partition>,
}

/// A partition in a Metadata response.
#[derive(Debug, Clone)]
pub struct Partition {
    pub index: i32,
    /// The leading broker's id; −1 while there is none.
    pub leader: i32,
    /// −1 if the broker is too old to report it.
    pub leader_epoch: i32,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    /// The ELR and the last known ELR (KIP-966); `None` if they were not requested or the broker
    /// does not support them.
    pub elr: Option<Vec<i32>>,
    pub last_known_elr: Option<Vec<i32>>,
}

impl Topic {
    /// The partition with this index, if it exists.
    pub fn partition(&self, index: i32) -> Option<&Partition> {
        self.partitions.iter().find(|partition| partition.index == index)
    }

    /// Names the partitions that have no leader, if there are any.
    pub(crate) fn offline(&self) -> Option<String> {
        let offline = self.partitions.iter().filter(|it| it.leader < 0);
        let mut offline = offline.map(|it| it.index.to_string());
        let first = offline.by_ref().take(10).collect::<Vec<_>>().join(", ");
        let more = match offline.count() {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        let name = &self.name;
        (!first.is_empty())
            .then(|| format!("topic {name} has partitions without a leader: {first}{more}"))
    }

    /// All partitions of the topic.
    pub fn every(&self) -> impl Iterator<Item = TopicPartition> {
        self.partitions.iter().map(|it| TopicPartition::new(&*self.name, it.index))
    }
}

impl Cluster {
    /// Connects to the first bootstrap server that responds.
    pub fn connect(access: Access) -> Result<Self> {
        Self::open(access, None)
    }

    /// Like [`Cluster::connect`], but a silent broker costs a few seconds once, and so do all retries
    /// together.
    pub fn connect_briefly(access: Access) -> Result<Self> {
        let brief = Brief { pauses_left: 2 * BRIEF_TIMEOUT, silent: SortedSet::new() };
        Self::open(access, Some(brief))
    }

    fn open(access: Access, brief: Option<Brief>) -> Result<Self> {
        Ok(Self {
            bootstrap: open_any(access.servers.split(','), &access, timeout(&brief))?,
            access,
            leaders: SortedMap::new(),
            brokers: SortedMap::new(),
            brief,
            is_quiet: false,
            read_committed: false,
        })
    }

    /// The servers and credentials, for further connections.
    pub fn access(&self) -> &Access {
        &self.access
    }

    /// Like [`Retries::pause`], but also returns false if a brief command has waited enough.
    pub fn pause(&mut self, retries: Retries) -> bool {
        if let Some(brief) = &mut self.brief {
            let Some(left) = brief.pauses_left.checked_sub(retries.interval) else { return false };
            brief.pauses_left = left;
        }
        retries.pause()
    }

    /// Shortens a brief command's retries, because the cluster has a fault that outlasts a failover.
    fn expect_little(&mut self) {
        if let Some(brief) = &mut self.brief {
            brief.pauses_left = brief.pauses_left.min(Duration::from_secs(1));
        }
    }

    /// Runs requests on the connection to a broker, and closes it if it breaks.
    pub fn on_broker<T>(
        &mut self,
        id: i32,
        requests: impl FnOnce(&mut Conn) -> Result<T>,
    ) -> Result<T> {
        self.check_not_silent(id)?;
        self.broker(id).and_then(requests).inspect_err(|error| self.close_if_broken(id, error))
    }

    fn check_not_silent(&self, id: i32) -> Result<()> {
        if self.brief.as_ref().is_some_and(|brief| brief.silent.contains(&id)) {
            bail!("broker {id} does not respond; see odradek status");
        }
        Ok(())
    }

    fn close_if_broken(&mut self, id: i32, error: &anyhow::Error) {
        if is_broken(error) {
            self.leaders.remove(&id);
            if let (Some(brief), true) = (&mut self.brief, is_timeout(error)) {
                brief.silent.insert(id);
                self.expect_little();
            }
        }
    }

    /// Records a broker's address from another response than Metadata.
    pub fn learn(&mut self, id: i32, host_port: &str) {
        self.brokers.insert(id, host_port.to_owned());
    }

    /// The address of a broker in the last Metadata response.
    pub fn address(&self, id: i32) -> Option<&str> {
        self.brokers.get(&id).map(String::as_str)
    }

    /// Ids of the brokers in the last Metadata response.
    pub(crate) fn known_brokers(&self) -> Vec<i32> {
        self.brokers.keys().copied().collect()
    }

    /// Whether this connection was made with [`Cluster::connect_briefly`].
    pub(crate) fn is_brief(&self) -> bool {
        self.brief.is_some()
    }

    /// Drops all connections and reconnects to a bootstrap server, or to another known broker if
    /// none responds.
    pub(crate) fn reconnect(&mut self) -> Result<()> {
        self.leaders.clear();
        let others = self.brokers.values().map(String::as_str);
        let addrs = self.access.servers.split(',').chain(others);
        self.bootstrap = open_any(addrs, &self.access, timeout(&self.brief))?;
        Ok(())
    }

    /// The bootstrap connection, for requests that any broker can serve.
    pub fn any(&mut self) -> &mut Conn {
        &mut self.bootstrap
    }

    /// A connection to a broker by id.
    pub fn broker(&mut self, id: i32) -> Result<&mut Conn> {
        if !self.leaders.contains_key(&id) {
            let addr = self.brokers.get(&id).with_context(|| {
                format!("broker {id} leads a partition but is not in the cluster's metadata")
            })?;
            let conn =
                Conn::open_within(addr, &self.access, timeout(&self.brief)).with_context(|| {
                    format!("broker {id} is at {addr}, as its advertised.listeners says")
                })?;
            self.leaders.insert(id, conn);
        }
        self.leaders.get_mut(&id).context("just inserted")
    }

    /// How to reach the cluster, also after its bootstrap servers have stopped.
    pub(crate) fn lasting_access(&self) -> Access {
        let known = self.brokers.values().map(String::as_str).take(SERVERS_MAX);
        let servers: Vec<_> = self.access.servers.split(',').chain(known).collect();
        Access { servers: servers.join(","), ..self.access.clone() }
    }

    /// Whether the last Metadata response listed the broker, which it does unless it is fenced.
    pub(crate) fn is_live(&self, id: i32) -> bool {
        self.brokers.contains_key(&id)
    }

    /// Closes the connection to a broker, so that the next request opens a new one.
    pub(crate) fn disconnect(&mut self, id: i32) {
        self.leaders.remove(&id);
    }

    /// Ids of all brokers, in order.
    pub fn brokers(&mut self) -> Result<Vec<i32>> {
        self.metadata(None, false)?;
        Ok(self.brokers.keys().copied().collect())
    }

    /// The cluster's id, and the addresses of its live brokers.
    pub fn identity(&mut self) -> Result<(String, Vec<String>)> {
        let request = MetadataRequest { topics: Some(named(&[])), ..Default::default() };
        let response: MetadataResponse<'_> = self.bootstrap.call(&request)?;
        let id = response.cluster_id.context("the broker does not report a cluster id")?;
        Ok((id.to_owned(), response.brokers.iter().map(|it| host_port(it.host, it.port)).collect()))
    }

    /// All topics, sorted by name.
    pub fn topics(&mut self) -> Result<Vec<Topic>> {
        self.metadata(None, false).map(|topics| topics.into_iter().map(|(_, t)| t).collect())
    }

    /// Adds the ELR to each partition of `topics`, requesting `page` partitions at a time.
    pub fn with_elr(&mut self, mut topics: Vec<Topic>, page: Option<i32>) -> Result<Vec<Topic>> {
        if self.bootstrap.version::<DescribeTopicPartitionsRequest<'_>>().is_err() {
            return Ok(topics);
        }
        let names: Vec<_> = topics.iter().map(|topic| topic.name.clone()).collect();
        let mut next: Option<(String, i32)> = None;
        while !names.is_empty() {
            let request = DescribeTopicPartitionsRequest {
                topics: names.iter().map(|name| TopicRequest { name }).collect::<Vec<_>>().into(),
                response_partition_limit: page.unwrap_or(PAGE_PARTITIONS),
                cursor: next.as_ref().map(|(topic_name, partition_index)| Cursor {
                    topic_name,
                    partition_index: *partition_index,
                }),
            };
            let response: DescribeTopicPartitionsResponse<'_> = self.bootstrap.call(&request)?;
            for found in &response.topics {
                let name = found.name.unwrap_or_default();
                let Some(topic) = topics.iter_mut().find(|topic| topic.name == name) else {
                    continue;
                };
                for it in &found.partitions {
                    let index = it.partition_index;
                    let known = topic.partitions.iter_mut().find(|known| known.index == index);
                    if let Some(known) = known {
                        known.elr = it.eligible_leader_replicas.as_ref().map(|ids| ids.to_vec());
                        known.last_known_elr = it.last_known_elr.as_ref().map(|ids| ids.to_vec());
                    }
                }
            }
            let cursor =
                response.next_cursor.map(|it| (it.topic_name.to_owned(), it.partition_index));
            if cursor.is_none() || cursor == next {
                break;
            }
            next = cursor;
        }
        Ok(topics)
    }

    /// Looks up the named topics. Topics that do not exist are left out.
    pub fn topics_of<'a>(
        &mut self,
        names: impl IntoIterator<Item = &'a str>,
    ) -> Result<SortedMap<String, Topic>> {
        let names: Vec<_> = names.into_iter().collect();
        let topics = self.metadata(Some(&names), false)?.into_iter();
        let there = topics.filter(|(code, _)| ErrorCode(*code).is_ok());
        Ok(there.map(|(_, topic)| (topic.name.clone(), topic)).collect())
    }

    /// Looks up one topic, whether or not its partitions have leaders.
    pub fn find(&mut self, name: &str) -> Result<Topic> {
        self.find_without_hint(name).map_err(|error| missing::explain(self, name, error))
    }

    /// Like [`Cluster::find`], but does not list all topics for the error about a missing one.
    pub fn find_without_hint(&mut self, name: &str) -> Result<Topic> {
        let found = self.metadata(Some(&[name]), false)?.into_iter().next();
        let (code, topic) = found
            .with_context(|| format!("the broker's response has no entry for topic {name}"))?;
        check(code, &format!("topic {name}"))?;
        Ok(topic)
    }

    /// Looks up one topic and waits until its partitions have leaders. With `create`, the request
    /// allows automatic topic creation.
    pub fn topic(&mut self, name: &str, create: bool) -> Result<Topic> {
        let retries = Retries::within(LEADER_TIMEOUT, Duration::from_millis(50));
        loop {
            let (code, topic) =
                self.metadata(Some(&[name]), create)?.into_iter().next().with_context(|| {
                    format!("the broker's response has no entry for topic {name}")
                })?;
            let ready = code == 0 && topic.partitions.iter().all(|p| p.leader >= 0);
            if ready {
                return Ok(topic);
            }
            if code != 0 && !(create && ErrorCode(code).is_retriable()) {
                check(code, &format!("topic {name}"))?;
            }
            if !retries.pause() {
                if ErrorCode(code) == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
                    let why = "the broker created no topic; see its auto.create.topics.enable, and odradek status";
                    return Err(missing::topic(self, name).context(why));
                }
                let unready = format!("topic {name} has partitions without a leader");
                bail!("{}; see odradek status", topic.offline().unwrap_or(unready));
            }
        }
    }

    fn metadata(&mut self, only: Option<&[&str]>, create: bool) -> Result<Vec<(i16, Topic)>> {
        let request = MetadataRequest {
            topics: only.map(named),
            allow_auto_topic_creation: create,
            ..Default::default()
        };
        let response: MetadataResponse<'_> = self.bootstrap.call(&request)?;
        let brokers =
            response.brokers.iter().map(|b| (b.node_id, host_port(b.host, b.port))).collect();
        let mut topics: Vec<_> = response
            .topics
            .iter()
            .map(|t| {
                let mut partitions: Vec<_> = t
                    .partitions
                    .iter()
                    .map(|p| Partition {
                        index: p.partition_index,
                        leader: p.leader_id,
                        leader_epoch: p.leader_epoch,
                        replicas: p.replica_nodes.to_vec(),
                        isr: p.isr_nodes.to_vec(),
                        elr: None,
                        last_known_elr: None,
                    })
                    .collect();
                partitions.sort_by_key(|p| p.index);
                let topic = Topic {
                    name: t.name.unwrap_or_default().to_owned(),
                    id: t.topic_id,
                    internal: t.is_internal,
                    partitions,
                };
                (t.error_code, topic)
            })
            .collect();
        topics.sort_by(|a, b| a.1.name.cmp(&b.1.name));
        self.brokers = brokers;
        if topics.iter().flat_map(|(_, topic)| &topic.partitions).any(|it| it.leader < 0) {
            self.expect_little();
        }
        Ok(topics)
    }
}

/// Connects to the first address that responds. If none does, returns the [`decisive`] error.
fn open_any<'a>(
    addrs: impl Iterator<Item = &'a str>,
    access: &Access,
    timeout: Duration,
) -> Result<Conn> {
    let mut failure = None;
    for addr in addrs.map(str::trim).filter(|addr| !addr.is_empty()) {
        match Conn::open_within(addr, access, timeout) {
            Ok(conn) => return Ok(conn),
            Err(error) => failure = Some(decisive(failure, error)),
        }
    }
    Err(failure.unwrap_or_else(|| anyhow!("no bootstrap server was given")))
}

fn timeout(brief: &Option<Brief>) -> Duration {
    if brief.is_some() { BRIEF_TIMEOUT } else { RESPONSE_TIMEOUT }
}

fn named<'a>(names: &[&'a str]) -> List<'a, MetadataRequestTopic<'a>> {
    let topic = |&name| MetadataRequestTopic { name: Some(name), ..Default::default() };
    names.iter().map(topic).collect::<Vec<_>>().into()
}

/// `HOST:PORT`, with brackets around an IPv6 address.
pub fn host_port(host: &str, port: i32) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// How long a brief command waits for one response.
const BRIEF_TIMEOUT: Duration = Duration::from_secs(5);

/// How long to wait for the partitions of a new topic to get leaders.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// The broker's default limit on partitions in one DescribeTopicPartitions response.
const PAGE_PARTITIONS: i32 = 2000;

/// How many brokers stand in for the bootstrap servers. A survey asks all of them at once.
const SERVERS_MAX: usize = 3;
