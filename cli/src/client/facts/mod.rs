//! Collects the facts of all nodes at once, within a time limit that no node can extend.
//!
//! One node's metadata names the others. Each node then gets its request from a thread of its own, and one
//! that has not responded by the deadline is recorded as missing. Nodes of Kafka and of older
//! releases get Kafka's own requests (`kafka`).

mod kafka;
pub(crate) mod moving;
mod queues;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{fmt, io, thread};

use anyhow::{Result, anyhow};
pub(crate) use wire::msg::describe_facts::DescribeFactsResponse as Facts;
use wire::msg::describe_facts::{
    ClusterFacts, DescribeFactsRequest, POSITIONS_MAX, PartitionFacts, Position, QuorumFacts,
    RegisteredNode, TopicFacts, section,
};

use super::conn::{Access, Conn, check};
use super::partitions::TopicPartition;
use super::times::now_ms;

/// What the nodes of a cluster know, at one moment.
#[derive(Debug, Clone, Default)]
pub(crate) struct Survey {
    /// The newest metadata that was found. Its nodes include voters that have not registered.
    pub(crate) cluster: ClusterFacts,
    /// The node whose metadata that is.
    pub(crate) source: i32,
    /// Whether that node left out topics, because there are too many.
    pub(crate) is_partial: bool,
    /// The node that got the first request, and the address at which it responded.
    pub(crate) first: (i32, String),
    /// The quorum as its leader sees it, or else as `source` does.
    pub(crate) quorum: QuorumFacts,
    /// Whether `quorum` comes from an active controller.
    pub(crate) has_controller: bool,
    /// The facts of each node of `cluster`, or why they are missing. The facts of Kafka's nodes and of
    /// older releases have fewer sections.
    pub(crate) nodes: BTreeMap<i32, Result<Facts, Missing>>,
    /// For each node with a known clock, by how many milliseconds it is at least ahead of this machine's.
    pub(crate) clocks_ahead_ms: BTreeMap<i32, i64>,
    /// The unfinished records of each share group, which may have finished some above its start offsets.
    pub(crate) backlogs: BTreeMap<String, BTreeMap<TopicPartition, i64>>,
}

/// The ages of records in milliseconds, by topic, partition and offset.
pub(crate) type Ages = BTreeMap<(String, i32, i64), i64>;

/// Why a node's facts are missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Missing {
    /// Its port refuses connections, so its process does not serve.
    Down,
    /// It did not respond in time, or cannot be reached from here.
    Silent,
    /// It is alive, but rejected the login or the request.
    Rejected(String),
    /// Its address refuses connections from here, but the active controller has heard from it since.
    OutOfReach,
    /// A node of the cluster with this id has its address.
    OtherCluster(String),
}

impl Missing {
    pub(crate) fn of(error: &anyhow::Error) -> Self {
        use io::ErrorKind::{ConnectionRefused, ConnectionReset, InvalidData, UnexpectedEof};
        match error.chain().find_map(|it| it.downcast_ref::<io::Error>()).map(io::Error::kind) {
            Some(ConnectionRefused) => Self::Down,
            // A listener with other security settings closes the connection, or sends a TLS alert.
            None | Some(ConnectionReset | InvalidData | UnexpectedEof) => {
                Self::Rejected(format!("{error:#}"))
            }
            Some(_) => Self::Silent,
        }
    }
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Down => f.write_str("refuses connections"),
            Self::Silent => f.write_str("does not respond"),
            Self::Rejected(why) => write!(f, "rejects this command: {why}"),
            Self::OutOfReach => f.write_str("cannot be reached from here"),
            Self::OtherCluster(id) => write!(f, "has a node of cluster {id} at its address"),
        }
    }
}

impl Survey {
    /// A node's facts, if it has responded.
    pub(crate) fn facts(&self, node: i32) -> Option<&Facts> {
        self.nodes.get(&node)?.as_ref().ok()
    }

    /// A node's entry in the metadata.
    pub(crate) fn registered(&self, node: i32) -> Option<&RegisteredNode> {
        self.cluster.nodes.iter().find(|it| it.id == node)
    }

    /// All partitions, in order of topic and index.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = (&TopicFacts, &PartitionFacts)> {
        let topics = self.cluster.topics.iter();
        topics.flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
    }

    /// A partition's entry in the metadata.
    pub(crate) fn partition(&self, topic: &str, index: i32) -> Option<&PartitionFacts> {
        let topics = &self.cluster.topics;
        let topic = &topics[topics.binary_search_by(|it| it.name.as_str().cmp(topic)).ok()?];
        Some(&topic.partitions[topic.partitions.binary_search_by_key(&index, |it| it.index).ok()?])
    }

    /// Where a node is reached from here.
    pub(crate) fn address(&self, node: i32) -> Option<String> {
        match node == self.first.0 {
            true => Some(self.first.1.clone()),
            false => self.registered(node).map(|it| it.address.clone()),
        }
    }

    /// Takes over a node's metadata and its view of the quorum.
    fn adopt(&mut self, facts: Facts) {
        (self.source, self.is_partial) = (facts.node_id, facts.is_partial);
        self.cluster = facts.cluster;
        self.set_quorum(facts.quorum);
    }

    fn set_quorum(&mut self, quorum: QuorumFacts) {
        self.quorum = quorum;
        for voter in &self.quorum.voters {
            match self.cluster.nodes.iter_mut().find(|it| it.id == voter.id) {
                Some(known) => known.is_controller = true,
                None => self.cluster.nodes.push(RegisteredNode {
                    id: voter.id,
                    address: voter.address.clone(),
                    is_controller: true,
                    ..RegisteredNode::default()
                }),
            }
        }
        self.cluster.nodes.sort_by_key(|it| it.id);
    }

    /// Requests `sections` from the nodes that have had no request yet.
    fn ask_nodes(&mut self, access: &Access, sections: i32, until: Instant) {
        self.nodes.retain(|id, _| self.cluster.nodes.iter().any(|it| it.id == *id));
        let new = self.cluster.nodes.iter().filter(|it| !self.nodes.contains_key(&it.id));
        let new: Vec<_> = new.filter_map(|it| Some((it.id, self.address(it.id)?))).collect();
        self.nodes.extend(new.iter().map(|(id, _)| (*id, Err(Missing::Silent))));
        let ask = move |conn: &mut Conn, id: &i32| {
            let before = now_ms();
            let facts = facts_of(conn, *id, sections, until)?;
            let clock = facts.node.clock_ms;
            // The node read its clock at some time between the request and the response.
            let ahead = (clock >= 0).then(|| clock - clock.min(now_ms()).max(before));
            Ok((facts, ahead))
        };
        for (id, outcome) in in_parallel(access, new, until, ask) {
            let outcome =
                outcome.map_err(|error| Missing::of(&error)).and_then(|(facts, ahead)| {
                    self.check_identity(id, &facts)?;
                    self.clocks_ahead_ms.extend(ahead.map(|ahead| (id, ahead)));
                    Ok(facts)
                });
            self.nodes.insert(id, outcome);
        }
    }

    /// Fails if another node has responded at the address of node `id`.
    fn check_identity(&self, id: i32, facts: &Facts) -> Result<(), Missing> {
        match facts.node_id {
            _ if facts.has(section::NODE) && facts.node.cluster_id != self.cluster.cluster_id => {
                Err(Missing::OtherCluster(facts.node.cluster_id.clone()))
            }
            found if found == id => Ok(()),
            found => Err(Missing::Rejected(format!("its address is now that of node {found}"))),
        }
    }

    /// Gives each topic without a `min.insync.replicas` the highest default among its brokers, because
    /// a leader applies its own. For a broker that has not reported one, the highest known counts.
    fn apply_default_min_isr(&mut self) {
        let reported = self.nodes.iter().filter_map(|(id, facts)| {
            Some((*id, facts.as_ref().ok()?.node.default_min_isr)).filter(|it| it.1 > 0)
        });
        let reported: BTreeMap<_, _> = reported.collect();
        let highest = reported.values().copied().max().unwrap_or(1);
        for topic in self.cluster.topics.iter_mut().filter(|it| it.has_default_min_isr) {
            let assumed = highest.max(topic.min_isr);
            let brokers = topic.partitions.iter().flat_map(|it| &it.replicas);
            let defaults = brokers.map(|id| reported.get(id).copied().unwrap_or(assumed));
            topic.min_isr = defaults.max().unwrap_or(assumed);
        }
    }

    /// Through a tunnel only the first node can be reached. Finds the brokers that refused the connection,
    /// but that the controller has heard from since. While any other broker responds, they are really ill.
    fn find_out_of_reach(&mut self, access: &Access, requested: Instant, until: Instant) {
        let others = self.cluster.nodes.iter().filter(|it| it.is_broker && it.id != self.first.0);
        if !self.has_controller || others.clone().any(|it| self.facts(it.id).is_some()) {
            return;
        }
        let mut wanted = heard_within(&self.quorum, FRESH_MS);
        wanted.retain(|id| {
            let refuses = matches!(self.nodes.get(id), Some(Err(Missing::Down)));
            refuses && others.clone().any(|it| it.id == *id && !it.is_fenced)
        });
        // A fetch that a node sent just before it died may count until the leader has responded to it.
        let since = requested + FETCH_WAIT;
        let until = until.min(Instant::now().max(since) + 2 * FETCH_WAIT);
        while !wanted.is_empty() && Instant::now() + POLL_INTERVAL < until {
            thread::sleep(POLL_INTERVAL);
            let Some(passed) = Instant::now().checked_duration_since(since) else { continue };
            let first = vec![((), self.first.1.clone())];
            let mut views = in_parallel(access, first, until, |conn, ()| kafka::quorum(conn));
            let Some(((), Ok(view))) = views.next() else { return };
            for id in heard_within(&view, i64::try_from(passed.as_millis()).unwrap_or(0)) {
                if wanted.remove(&id) {
                    self.nodes.insert(id, Err(Missing::OutOfReach));
                }
            }
        }
    }

    /// The address of a node with newer metadata, if the source has lost contact with the controller
    /// or does not serve DescribeFacts.
    fn better_source(&self) -> Option<String> {
        let offset = |id: i32| self.facts(id).map_or(-1, |it| it.node.metadata_offset);
        let is_fresh = (0..FRESH_MS).contains(&self.quorum.leader_silent_ms);
        let newest = self.cluster.nodes.iter().max_by_key(|it| offset(it.id))?;
        self.address(newest.id).filter(|_| !is_fresh && offset(newest.id) > offset(self.source))
    }

    /// Replaces the view of the quorum by the leader's.
    fn find_controller(&mut self, access: &Access, until: Instant) {
        let views = || self.nodes.values().flatten().map(|it| (it.node_id, &it.quorum));
        let leaders = views().filter(|(id, view)| view.leader == *id).map(|(_, view)| view);
        let mut found = leaders.max_by_key(|view| view.epoch).cloned();
        // The leader may run Kafka, or have a listener that only other nodes can use.
        let may_lead = |facts: &&Facts| {
            let is_led = (0..FRESH_MS).contains(&facts.quorum.leader_silent_ms);
            !facts.has(section::QUORUM) || is_led && facts.quorum.leader >= 0
        };
        if found.is_none() {
            let others = self.nodes.values().flatten().filter(may_lead);
            let others = others.filter_map(|it| self.registered(it.node_id));
            let brokers = others.filter(|it| it.is_broker).take(2);
            let brokers = brokers.filter_map(|it| Some(((), self.address(it.id)?))).collect();
            let mut views = in_parallel(access, brokers, until, |conn, ()| kafka::quorum(conn));
            found = views.find_map(|((), view)| view.ok());
        }
        if let Some(quorum) = found {
            self.set_quorum(quorum);
            self.has_controller = true;
        }
    }
}

/// The nodes that have fetched from the quorum's leader in the last `ms` milliseconds, and the leader.
fn heard_within(quorum: &QuorumFacts, ms: i64) -> BTreeSet<i32> {
    let members = quorum.voters.iter().chain(&quorum.observers);
    members.filter(|it| (0..ms).contains(&it.silent_ms)).map(|it| it.id).collect()
}

/// Collects `sections` from all nodes, with the sections `NODE` and `QUORUM` and one node's metadata.
/// Returns within `limit`. Fails only if no bootstrap server responds.
pub(crate) fn survey(access: &Access, sections: i32, limit: Duration) -> Result<Survey> {
    let started = Instant::now();
    let deadline = started + limit;
    let (address, first) = metadata_of(access, servers_of(access), deadline)?;
    let mut survey = Survey { first: (first.node_id, address), ..Survey::default() };
    survey.adopt(first);
    let sections = (sections | section::NODE | section::QUORUM) & !section::CLUSTER;
    // A silent node uses up the time of its round, so some is kept for the later ones.
    let part = |share: f64| {
        let now = Instant::now();
        now + deadline.saturating_duration_since(now).mul_f64(share)
    };
    let requested = Instant::now();
    survey.ask_nodes(access, sections, part(0.7));
    if let Some(better) = survey.better_source()
        && let Ok((_, newer)) = metadata_of(access, vec![better], part(0.4))
    {
        survey.adopt(newer);
        survey.ask_nodes(access, sections, part(0.5));
    }
    survey.find_controller(access, part(0.8));
    survey.find_out_of_reach(access, requested, part(0.9));
    survey.ask_nodes(access, sections, deadline);
    survey.apply_default_min_isr();
    Ok(survey)
}

/// The brokers and topics alone, for a user who may not describe the cluster.
pub(crate) fn metadata_only(access: &Access, limit: Duration) -> Result<Survey> {
    let (addresses, until) = (servers_of(access), Instant::now() + limit);
    let (address, facts) = first_response(access, addresses, until, kafka::brokers_and_topics)?;
    let mut survey = Survey { first: (-1, address), ..Survey::default() };
    survey.adopt(facts);
    Ok(survey)
}

fn servers_of(access: &Access) -> Vec<String> {
    access
        .servers
        .split(',')
        .map(str::trim)
        .filter(|it| !it.is_empty())
        .map(str::to_owned)
        .collect()
}

/// The metadata of the first of `addresses` to respond.
fn metadata_of(access: &Access, addresses: Vec<String>, until: Instant) -> Result<(String, Facts)> {
    first_response(access, addresses, until, move |conn| match is_served(conn) {
        true => describe(conn, &request(section::CLUSTER | section::QUORUM, until)),
        false => kafka::metadata(conn),
    })
}

/// Sends a request to all `addresses`, and returns the first that responds, with its facts.
fn first_response(
    access: &Access,
    addresses: Vec<String>,
    until: Instant,
    send: impl Fn(&mut Conn) -> Result<Facts> + Clone + Send + 'static,
) -> Result<(String, Facts)> {
    let mut failure = None;
    let silent = addresses.join(", ");
    let targets = addresses.into_iter().map(|it| (it.clone(), it)).collect();
    for (address, outcome) in in_parallel(access, targets, until, move |conn, _| send(conn)) {
        match outcome {
            Ok(facts) => return Ok((address, facts)),
            Err(error) if Missing::of(&error) == Missing::Silent && Instant::now() >= until => {}
            Err(error) => drop(failure.get_or_insert(error)),
        }
    }
    Err(failure.unwrap_or_else(|| {
        anyhow!("no response from {silent} in time; name another node with --bootstrap-server")
    }))
}

fn facts_of(conn: &mut Conn, id: i32, sections: i32, until: Instant) -> Result<Facts> {
    match is_served(conn) {
        true => describe(conn, &request(sections, until)),
        false => kafka::log_dirs(conn, id, sections),
    }
}

/// Whether the node announces DescribeFacts.
pub(crate) fn is_served(conn: &Conn) -> bool {
    conn.version::<DescribeFactsRequest>().is_ok()
}

/// Sends one DescribeFacts request.
pub(crate) fn describe(conn: &mut Conn, request: &DescribeFactsRequest) -> Result<Facts> {
    let facts: Facts = conn.call(request)?;
    check(facts.error_code, "the node's facts, which need DESCRIBE on the cluster")?;
    Ok(facts)
}

/// A request that the node responds to in time, even if it must leave something out.
fn request(sections: i32, until: Instant) -> DescribeFactsRequest {
    let left = until.saturating_duration_since(Instant::now()).mul_f64(0.7);
    let timeout_ms = i32::try_from(left.as_millis()).unwrap_or(i32::MAX);
    DescribeFactsRequest { sections, timeout_ms, ..DescribeFactsRequest::default() }
}

/// How old the first record from each position on is, in milliseconds. `wanted` has the address of a
/// replica for each. A position is left out if its node does not respond within `limit`, or cannot tell.
pub(crate) fn ages(access: &Access, wanted: Vec<(String, Position)>, limit: Duration) -> Ages {
    let until = Instant::now() + limit;
    let mut by_node: BTreeMap<String, Vec<Position>> = BTreeMap::new();
    for (address, position) in wanted {
        by_node.entry(address).or_default().push(position);
    }
    let targets = by_node.into_iter().map(|(address, positions)| (positions, address)).collect();
    let ask = move |conn: &mut Conn, positions: &Vec<Position>| {
        let mut ages = Vec::new();
        for chunk in positions.chunks(POSITIONS_MAX) {
            let request = DescribeFactsRequest { positions: chunk.to_vec(), ..request(0, until) };
            ages.extend(describe(conn, &request)?.ages_ms);
        }
        Ok(ages)
    };
    let found = in_parallel(access, targets, until, ask);
    let found = found.flat_map(|(at, ages)| at.into_iter().zip(ages.unwrap_or_default()));
    let known = found.filter(|(_, age)| *age >= 0);
    known.map(|(at, age)| ((at.topic, at.partition, at.offset), age)).collect()
}

/// Connects to each address and runs `ask`, all at once. Yields the outcomes as they arrive, until the
/// deadline. A thread that is still waiting then ends by the timeouts of its connection.
pub(crate) fn in_parallel<K: Send + 'static, T: Send + 'static, F>(
    access: &Access,
    targets: Vec<(K, String)>,
    until: Instant,
    ask: F,
) -> impl Iterator<Item = (K, Result<T>)> + use<K, T, F>
where
    F: Fn(&mut Conn, &K) -> Result<T> + Clone + Send + 'static,
{
    let (sender, outcomes) = mpsc::channel();
    let left = move || until.saturating_duration_since(Instant::now());
    for (key, address) in targets {
        let (access, ask, sender) = (access.clone(), ask.clone(), sender.clone());
        thread::spawn(move || {
            // The socket must not time out just before the deadline, which would hide the cause.
            let conn = Conn::open_within(&address, &access, left() + Duration::from_millis(100));
            let outcome = conn.and_then(|mut conn| ask(&mut conn, &key));
            drop(sender.send((key, outcome)));
        });
    }
    std::iter::from_fn(move || outcomes.recv_timeout(left()).ok())
}

/// A node that follows the controller gets a response at least this often, in milliseconds.
pub(crate) const FRESH_MS: i64 = 3000;
/// A little more than the quorum's leader holds a fetch for which it has no records.
const FETCH_WAIT: Duration = Duration::from_millis(550);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_without_a_minimum_isr_gets_the_highest_default_of_its_brokers() {
        let mut survey = Survey::default();
        for (id, default) in [(1, 1), (2, 2), (3, 3), (4, -1)] {
            let mut facts = Facts::default();
            facts.node.default_min_isr = default;
            survey.nodes.insert(id, Ok(facts));
        }
        for (replicas, has_default_min_isr) in [([1, 2], true), ([1, 4], true), ([1, 3], false)] {
            let partitions =
                vec![PartitionFacts { replicas: replicas.into(), ..Default::default() }];
            let topic = TopicFacts { has_default_min_isr, partitions, ..TopicFacts::default() };
            survey.cluster.topics.push(topic);
        }
        survey.apply_default_min_isr();
        let applied: Vec<_> = survey.cluster.topics.iter().map(|it| it.min_isr).collect();
        assert_eq!(applied, [2, 3, 1]);
    }
}
