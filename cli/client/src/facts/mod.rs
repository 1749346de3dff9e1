//! Collects the facts of all nodes at once, within a time limit that no node can extend.
//!
//! One node's metadata names the others. Each node then gets its request from a thread of its own, and one
//! that has not responded by the deadline is recorded as missing. Kafka's nodes get
//! Kafka's own requests (`kafka`).

mod kafka;
pub mod moving;
mod queues;
pub mod static_user;

use std::any::Any;
use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{io, thread};

use anyhow::{Result, anyhow};
use lean::SortedMap;
use operations::survey::{Ages, FRESH_MS, Facts, MissingFacts, Survey, heard_within};
use wire::msg::describe_facts::{DescribeFactsRequest, POSITIONS_MAX, Position, section};

pub(crate) use self::queues::add_share_groups;
use crate::cause::decisive;
use crate::cluster::Cluster;
use crate::conn::{Access, Conn, check};
use crate::times::now_ms;

/// Collects `sections` from all nodes, with the sections `NODE` and `QUORUM` and one node's metadata.
/// Returns within `limit`. Fails only if no bootstrap server responds.
pub fn survey(access: &Access, sections: i32, limit: Duration) -> Result<Survey> {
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
    query_nodes(&mut survey, access, sections, part(0.7));
    if let Some(better) = survey.better_source()
        && let Ok((_, newer)) = metadata_of(access, vec![better], part(0.4))
    {
        survey.adopt(newer);
        query_nodes(&mut survey, access, sections, part(0.5));
    }
    find_controller(&mut survey, access, part(0.8));
    find_out_of_reach(&mut survey, access, requested, part(0.9));
    query_nodes(&mut survey, access, sections, deadline);
    survey.apply_default_min_isr();
    Ok(survey)
}

/// A survey that has at least the quorum as its leader sees it. A controller of Kafka gives no
/// more than that.
pub fn with_quorum(cluster: &mut Cluster, limit: Duration) -> Result<Survey> {
    let mut survey = survey(cluster.access(), 0, limit).unwrap_or_default();
    if !survey.has_controller {
        survey.set_quorum(kafka::quorum(cluster.any())?);
    }
    Ok(survey)
}

/// Requests `sections` from the nodes that have had no request yet.
fn query_nodes(survey: &mut Survey, access: &Access, sections: i32, until: Instant) {
    survey.nodes.retain(|id, _| survey.cluster.nodes.iter().any(|it| it.id == *id));
    let new = survey.cluster.nodes.iter().filter(|it| !survey.nodes.contains_key(&it.id));
    let new: Vec<_> = new.filter_map(|it| Some((it.id, survey.address(it.id)?))).collect();
    survey.nodes.extend(new.iter().map(|(id, _)| (*id, Err(MissingFacts::Silent))));
    let send_request = move |conn: &mut Conn, id: &i32| {
        let before = now_ms();
        let facts = facts_of(conn, *id, sections, until)?;
        let clock = facts.node.clock_ms;
        // The node read its clock at some time between the request and the response.
        let ahead = (clock >= 0).then(|| clock - clock.min(now_ms()).max(before));
        Ok((facts, ahead))
    };
    for (id, outcome) in in_parallel(access, new, until, send_request) {
        let outcome = outcome.map_err(|error| why_missing(&error)).and_then(|(facts, ahead)| {
            survey.check_identity(id, &facts)?;
            survey.clocks_ahead_ms.extend(ahead.map(|ahead| (id, ahead)));
            Ok(facts)
        });
        survey.nodes.insert(id, outcome);
    }
}

/// Finds the brokers that refused the connection, but that the controller has heard from since. Through a
/// tunnel only the first node can be reached. While any other broker responds, their own address is at fault.
fn find_out_of_reach(survey: &mut Survey, access: &Access, requested: Instant, until: Instant) {
    let others = survey.cluster.nodes.iter().filter(|it| it.is_broker && it.id != survey.first.0);
    if !survey.has_controller {
        return;
    }
    // A controller that does not lead would not forward the request for the quorum, but a broker does.
    let responding = others.clone().find(|it| survey.facts(it.id).is_some());
    let (address, found) = match responding {
        Some(broker) => (broker.address.clone(), MissingFacts::WrongAddress),
        None => (survey.first.1.clone(), MissingFacts::OutOfReach),
    };
    let mut wanted = heard_within(&survey.quorum, FRESH_MS);
    wanted.retain(|id| {
        let rejects = matches!(survey.nodes.get(id), Some(Err(MissingFacts::Down)));
        rejects && others.clone().any(|it| it.id == *id && !it.is_fenced)
    });
    // A fetch that a node sent just before it died may count until the leader has responded to it.
    let since = requested + FETCH_WAIT;
    let until = until.min(Instant::now().max(since) + 2 * FETCH_WAIT);
    while !wanted.is_empty() && Instant::now() + POLL_INTERVAL < until {
        thread::sleep(POLL_INTERVAL);
        let Some(passed) = Instant::now().checked_duration_since(since) else { continue };
        let first = vec![((), address.clone())];
        let mut views = in_parallel(access, first, until, |conn, ()| kafka::quorum(conn));
        let Some(((), Ok(view))) = views.next() else { return };
        for id in heard_within(&view, i64::try_from(passed.as_millis()).unwrap_or(0)) {
            if wanted.remove(&id) {
                survey.nodes.insert(id, Err(found.clone()));
            }
        }
    }
}

/// Replaces the view of the quorum by the leader's.
fn find_controller(survey: &mut Survey, access: &Access, until: Instant) {
    let views = || survey.nodes.values().flatten().map(|it| (it.node_id, &it.quorum));
    let leaders = views().filter(|(id, view)| view.leader == *id).map(|(_, view)| view);
    let mut found = leaders.max_by_key(|view| view.epoch).cloned();
    // The leader may run Kafka, or have a listener that only other nodes can use.
    let may_lead = |facts: &&Facts| {
        let is_led = (0..FRESH_MS).contains(&facts.quorum.leader_silent_ms);
        !facts.has(section::QUORUM) || is_led && facts.quorum.leader >= 0
    };
    if found.is_none() {
        let others = survey.nodes.values().flatten().filter(may_lead);
        let others = others.filter_map(|it| survey.registered(it.node_id));
        let brokers = others.filter(|it| it.is_broker).take(2);
        let brokers = brokers.filter_map(|it| Some(((), survey.address(it.id)?))).collect();
        let mut views = in_parallel(access, brokers, until, |conn, ()| kafka::quorum(conn));
        found = views.find_map(|((), view)| view.ok());
    }
    if let Some(quorum) = found {
        survey.set_quorum(quorum);
        survey.has_controller = true;
    }
}

/// Why a request that failed with this error has brought no facts.
pub fn why_missing(error: &anyhow::Error) -> MissingFacts {
    use io::ErrorKind::{ConnectionRefused, ConnectionReset, InvalidData, UnexpectedEof};
    match error.chain().find_map(|it| it.downcast_ref::<io::Error>()).map(io::Error::kind) {
        Some(ConnectionRefused) => MissingFacts::Down,
        // A listener with other security settings closes the connection, or sends a TLS alert.
        None | Some(ConnectionReset | InvalidData | UnexpectedEof) => {
            MissingFacts::Rejected(format!("{error:#}"))
        }
        Some(_) => MissingFacts::Silent,
    }
}

/// The brokers and topics alone, for a user who may not describe the cluster.
pub fn metadata_only(access: &Access, limit: Duration) -> Result<Survey> {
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
            Err(error)
                if why_missing(&error) == MissingFacts::Silent && Instant::now() >= until => {}
            Err(error) => failure = Some(decisive(failure, error)),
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
pub fn describe(conn: &mut Conn, request: &DescribeFactsRequest) -> Result<Facts> {
    let facts: Facts = conn.call(request)?;
    check(facts.error_code, "the node's state, which needs DESCRIBE on the cluster")?;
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
pub fn ages(access: &Access, wanted: Vec<(String, Position)>, limit: Duration) -> Ages {
    let until = Instant::now() + limit;
    let mut by_node: SortedMap<String, Vec<Position>> = SortedMap::new();
    for (address, position) in wanted {
        by_node.entry(address).or_default().push(position);
    }
    let targets = by_node.into_iter().map(|(address, positions)| (positions, address)).collect();
    let send_request = move |conn: &mut Conn, positions: &Vec<Position>| {
        let mut ages = Vec::new();
        for chunk in positions.chunks(POSITIONS_MAX) {
            let request = DescribeFactsRequest { positions: chunk.to_vec(), ..request(0, until) };
            ages.extend(describe(conn, &request)?.ages_ms);
        }
        Ok(ages)
    };
    let found = in_parallel(access, targets, until, send_request);
    let found = found.flat_map(|(at, ages)| at.into_iter().zip(ages.unwrap_or_default()));
    let known = found.filter(|(_, age)| *age >= 0);
    known.map(|(at, age)| ((at.topic, at.partition, at.offset), age)).collect()
}

/// Connects to each address and runs `send_request`, all at once. Yields the outcomes as they arrive, until the
/// deadline. A thread that is still waiting then ends by the timeouts of its connection.
pub fn in_parallel<K: Send + 'static, T: Send + 'static, F>(
    access: &Access,
    targets: Vec<(K, String)>,
    until: Instant,
    send_request: F,
) -> impl Iterator<Item = (K, Result<T>)> + use<K, T, F>
where
    F: Fn(&mut Conn, &K) -> Result<T> + Clone + Send + 'static,
{
    let job = |(key, address): (K, String)| {
        let send_request = send_request.clone();
        let job: Job = Box::new(move |conn| {
            let outcome = conn.and_then(|mut conn| send_request(&mut conn, &key));
            Box::new((key, outcome))
        });
        (address, job)
    };
    let outcomes = spawn_all(access, targets.into_iter().map(job).collect(), until);
    outcomes.map(|it| *it.downcast::<(K, Result<T>)>().expect("the type that the jobs return"))
}

/// Uses a connection, or the failure to open it.
type Job = Box<dyn FnOnce(Result<Conn>) -> Outcome + Send>;
type Outcome = Box<dyn Any + Send>;

/// [`in_parallel`] without type parameters, because each would compile its own threads and channel.
fn spawn_all(
    access: &Access,
    jobs: Vec<(String, Job)>,
    until: Instant,
) -> Box<dyn Iterator<Item = Outcome>> {
    let (sender, outcomes) = mpsc::channel();
    let left = move || until.saturating_duration_since(Instant::now());
    for (address, job) in jobs {
        let (access, sender) = (access.clone(), sender.clone());
        thread::spawn(move || {
            // The socket must not time out just before the deadline, which would hide the cause.
            let conn = Conn::open_within(&address, &access, left() + Duration::from_millis(100));
            drop(sender.send(job(conn)));
        });
    }
    Box::new(std::iter::from_fn(move || outcomes.recv_timeout(left()).ok()))
}

/// A little more than the quorum's leader holds a fetch for which it has no records.
const FETCH_WAIT: Duration = Duration::from_millis(550);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
