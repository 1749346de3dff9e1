//! Administers the metadata quorum: describe it, add voters and remove voters.

use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail};
use wire::error_code::ErrorCode;
use wire::msg::add_raft_voter::{self as add_voter, AddRaftVoterRequest, AddRaftVoterResponse};
use wire::msg::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, PartitionRequest, ReplicaState, TopicRequest,
};
use wire::msg::remove_raft_voter::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};
use wire::primitives::Uuid;

use super::cluster::{Cluster, host_port};
use super::conn::{check, code_of, refused};

/// The quorum as its leader describes it.
#[derive(Debug, Clone)]
pub(crate) struct Quorum {
    pub(crate) leader: i32,
    /// Voters, then observers.
    pub(crate) replicas: Vec<Replica>,
}

/// One replica of the metadata log.
#[derive(Debug, Clone)]
pub(crate) struct Replica {
    pub(crate) id: i32,
    pub(crate) directory: Uuid,
    pub(crate) votes: bool,
    /// The log end offset; −1 if the replica has not fetched.
    pub(crate) end: i64,
    /// The time of the last fetch in Unix milliseconds; −1 if there was none.
    pub(crate) seen_ms: i64,
    pub(crate) listeners: Vec<Listener>,
}

/// Where a controller listens.
#[derive(Debug, Clone)]
pub(crate) struct Listener {
    name: String,
    host: String,
    port: u16,
}

impl Listener {
    /// `HOST:PORT`.
    pub(crate) fn address(&self) -> String {
        host_port(&self.host, i32::from(self.port))
    }
}

impl Quorum {
    /// The highest log end offset of any replica.
    pub(crate) fn end(&self) -> i64 {
        self.replicas.iter().map(|replica| replica.end).max().unwrap_or(0)
    }

    /// The current time in Unix milliseconds.
    pub(crate) fn now_ms(&self) -> i64 {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
    }

    fn replica(&self, id: i32, votes: bool) -> Option<&Replica> {
        self.replicas.iter().find(|replica| replica.id == id && replica.votes == votes)
    }
}

/// Sends DescribeQuorum to any broker, which forwards it to the quorum leader.
pub(crate) fn describe(cluster: &mut Cluster) -> Result<Quorum> {
    let partition = [PartitionRequest { partition_index: 0 }];
    let topics = [TopicRequest { topic_name: LOG, partitions: (&partition).into() }];
    let request = DescribeQuorumRequest { topics: (&topics).into() };
    let answer: DescribeQuorumResponse<'_> = cluster.any().call(&request)?;
    check(answer.error_code, "the metadata quorum")?;
    let topic = answer.topics.first().context(SILENCE)?;
    let found = topic.partitions.first().context(SILENCE)?;
    check(found.error_code, "the metadata quorum")?;
    let listeners = |id| {
        let node = answer.nodes.iter().find(|node| node.node_id == id);
        let listeners = node.map(|node| node.listeners.to_vec()).unwrap_or_default();
        let listener = listeners.iter().map(|it| Listener {
            name: it.name.to_owned(),
            host: it.host.to_owned(),
            port: it.port,
        });
        listener.collect()
    };
    let replica = |votes: bool| {
        move |state: ReplicaState| Replica {
            id: state.replica_id,
            directory: state.replica_directory_id,
            votes,
            end: state.log_end_offset,
            seen_ms: state.last_fetch_timestamp,
            listeners: Vec::new(),
        }
    };
    let voters = found.current_voters.iter().map(replica(true));
    let mut replicas: Vec<_> = voters.chain(found.observers.iter().map(replica(false))).collect();
    replicas.iter_mut().for_each(|replica| replica.listeners = listeners(replica.id));
    Ok(Quorum { leader: found.leader_id, replicas })
}

/// Adds an observer as a voter, retrying while it catches up.
pub(crate) fn add(cluster: &mut Cluster, id: i32) -> Result<()> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let quorum = describe(cluster)?;
        if quorum.replica(id, true).is_some() {
            return Ok(());
        }
        let outcome = match quorum.replica(id, false) {
            // A controller registers its listeners shortly after it starts.
            Some(found) if found.listeners.is_empty() && Instant::now() < deadline => {
                thread::sleep(PAUSE);
                continue;
            }
            Some(found) if found.listeners.is_empty() => bail!(
                "controller {id} has not registered a listener: does its process.roles include \
                 controller?"
            ),
            Some(found) => ask_to_add(cluster, found),
            None if Instant::now() < deadline => {
                thread::sleep(PAUSE);
                continue;
            }
            None => bail!(
                "no controller {id} follows the metadata log: start it with controller.quorum.bootstrap.servers \
                 naming one of the others"
            ),
        };
        match outcome {
            Err(failure) if passes(code_of(&failure)) && Instant::now() < deadline => {
                thread::sleep(PAUSE);
            }
            outcome => return outcome.with_context(|| format!("controller {id}")),
        }
    }
}

fn ask_to_add(cluster: &mut Cluster, found: &Replica) -> Result<()> {
    let listeners = found.listeners.iter();
    let listeners =
        listeners.map(|it| add_voter::Listener { name: &it.name, host: &it.host, port: it.port });
    let request = AddRaftVoterRequest {
        cluster_id: None,
        timeout_ms: 10_000,
        voter_id: found.id,
        voter_directory_id: found.directory,
        listeners: listeners.collect(),
        ..AddRaftVoterRequest::default()
    };
    let answer: AddRaftVoterResponse<'_> = cluster.any().call(&request)?;
    Ok(refused(answer.error_code, answer.error_message)?)
}

/// Removes a voter from the quorum.
pub(crate) fn remove(cluster: &mut Cluster, id: i32) -> Result<()> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let quorum = describe(cluster)?;
        let Some(found) = quorum.replica(id, true) else {
            bail!("controller {id} is not a voter; see odradek quorum describe")
        };
        let request = RemoveRaftVoterRequest {
            cluster_id: None,
            voter_id: id,
            voter_directory_id: found.directory,
        };
        let answer: RemoveRaftVoterResponse<'_> = cluster.any().call(&request)?;
        match refused(answer.error_code, answer.error_message) {
            Err(refusal) if passes(refusal.code) && Instant::now() < deadline => {
                thread::sleep(PAUSE);
            }
            outcome => return outcome.with_context(|| format!("controller {id}")),
        }
    }
}

/// Whether the error is temporary: another voter change is in progress, or the node is catching up.
fn passes(code: ErrorCode) -> bool {
    code == ErrorCode::REQUEST_TIMED_OUT || code == ErrorCode::NOT_LEADER_OR_FOLLOWER
}

const LOG: &str = "__cluster_metadata";
const SILENCE: &str = "the broker's response has no entry for the metadata quorum";
const PATIENCE: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(200);
