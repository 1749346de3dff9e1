//! What goes wrong: a plan drawn from the seed, carried out between the clients' operations.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use engine::rt::sim::{Crash, DiskOp};

use crate::rng::Rng;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// The first start of all is cut short: by a crash, at times on a disk that has no room.
    CrashInFormat,
    /// The process is killed.
    Kill,
    /// The machine loses power: unsynced data is lost, kept or torn.
    PowerLoss,
    /// One crash, and another while the node recovers from it.
    CrashInRecovery,
    /// The node is stopped in order and started again: every partition changes its leader epoch.
    Restart,
    /// Writes fail; the process or the machine goes down later.
    FailedWrite,
    /// Syncs fail; the process or the machine goes down later, and the machine after that.
    FailedSync,
    /// Reads fail.
    FailedRead,
    /// Creating, renaming, removing or truncating files fails.
    FailedMeta,
    /// The disk has no room for a while, and then the node goes down.
    FullDisk,
    /// The disk fills up for a while, and the node goes on.
    NoRoom,
    /// A bit flips in old data, and later flips back.
    FlippedBit,
    /// Nothing passes between clients and node for a while.
    Cut,
    /// Small pieces arrive, late.
    SlowLink,
    /// All connections break.
    Reset,
    /// Cores stand still, the first for longer than the controller waits for a sign of life: it
    /// takes the lead of every partition from this broker, and gives it back.
    Pause,
    /// All nodes of a cluster lose power at once.
    Blackout,
    /// Nothing passes between one node and the others, which clients reach as before.
    Isolation,
    /// Nothing passes from one node to another; the other way is open.
    OneWayCut,
    /// A disk takes a hundred times as long for everything.
    SlowDisk,
    /// A node's wall clock jumps, and later jumps back.
    ClockJump,
    /// A node returns with an empty disk.
    EmptyDisk,
    /// A broker returns with the disk that it had before an earlier start.
    OldDisk,
    /// The partitions on one broker's disk are damaged, at times while all nodes are down.
    DamagedReplicas,
    /// The active controller dies, and the first voter that stands for election loses power.
    SplitVote,
    /// The quorum is upgraded to `kraft.version` 1 and a voter is removed, which then joins again.
    VoterChange,
    /// The active controller returns at another address, and its successor dies.
    MovedVoter,
    /// The other nodes refuse the connections of a voter, which they reach as before.
    RefusedVoter,
    /// A voter goes down, at times with all other nodes, and returns with damage in its metadata log.
    DamagedVoter,
    /// Partitions are assigned to other brokers.
    Reassignment,
    /// Lookups of host names take seconds, and may then fail.
    SlowResolver,
    /// While one Produce request waits for a partition, its other partitions go to another leader and return.
    LeaderReturns,
    /// A leader is isolated and replaced. Then the other nodes die, and clients reach only the old leader.
    DeposedLeaderAlone,
    /// A broker's disk fails for good.
    BrokenDisk,
    /// All nodes lose power, and one broker never returns.
    LostBroker,
}

impl Fault {
    /// Every kind that happens to one node alone.
    pub const ALL: [Self; 16] = [
        Self::CrashInFormat,
        Self::Kill,
        Self::PowerLoss,
        Self::CrashInRecovery,
        Self::Restart,
        Self::FailedWrite,
        Self::FailedSync,
        Self::FailedRead,
        Self::FailedMeta,
        Self::FullDisk,
        Self::NoRoom,
        Self::FlippedBit,
        Self::Cut,
        Self::SlowLink,
        Self::Reset,
        Self::Pause,
    ];

    /// Every kind that happens to several nodes.
    pub const OF_CLUSTERS: [Self; 29] = [
        Self::Kill,
        Self::PowerLoss,
        Self::CrashInRecovery,
        Self::Restart,
        Self::Blackout,
        Self::Isolation,
        Self::OneWayCut,
        Self::Cut,
        Self::SlowLink,
        Self::Reset,
        Self::Pause,
        Self::SlowDisk,
        Self::NoRoom,
        Self::FailedWrite,
        Self::FailedSync,
        Self::FailedRead,
        Self::ClockJump,
        Self::EmptyDisk,
        Self::OldDisk,
        Self::DamagedReplicas,
        Self::SplitVote,
        Self::VoterChange,
        Self::MovedVoter,
        Self::RefusedVoter,
        Self::DamagedVoter,
        Self::Reassignment,
        Self::SlowResolver,
        Self::LeaderReturns,
        Self::DeposedLeaderAlone,
    ];

    /// Those before it are of a time before clients are there.
    const FIRST: usize = 1;

    /// The disk operation that fails.
    pub(crate) fn disk_op(self) -> Option<DiskOp> {
        match self {
            Self::FailedWrite => Some(DiskOp::Write),
            Self::FailedSync => Some(DiskOp::Sync),
            Self::FailedRead => Some(DiskOp::Read),
            Self::FailedMeta => Some(DiskOp::Meta),
            _ => None,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::CrashInFormat => "crash in format",
            Self::Kill => "kill",
            Self::PowerLoss => "power loss",
            Self::CrashInRecovery => "crash in recovery",
            Self::Restart => "restart",
            Self::FailedWrite => "failed write",
            Self::FailedSync => "failed sync",
            Self::FailedRead => "failed read",
            Self::FailedMeta => "failed file operation",
            Self::FullDisk => "full disk",
            Self::NoRoom => "no room",
            Self::FlippedBit => "flipped bit",
            Self::Cut => "cut",
            Self::SlowLink => "slow link",
            Self::Reset => "reset",
            Self::Pause => "pause",
            Self::Blackout => "blackout",
            Self::Isolation => "isolation",
            Self::OneWayCut => "one-way cut",
            Self::SlowDisk => "slow disk",
            Self::ClockJump => "clock jump",
            Self::EmptyDisk => "empty disk",
            Self::OldDisk => "old disk",
            Self::DamagedReplicas => "damaged replicas",
            Self::SplitVote => "split vote",
            Self::VoterChange => "voter change",
            Self::MovedVoter => "moved voter",
            Self::RefusedVoter => "refused voter",
            Self::DamagedVoter => "damaged voter",
            Self::Reassignment => "reassignment",
            Self::SlowResolver => "slow resolver",
            Self::LeaderReturns => "leader returns",
            Self::DeposedLeaderAlone => "deposed leader alone",
            Self::BrokenDisk => "broken disk",
            Self::LostBroker => "lost broker",
        })
    }
}

/// The faults, each with the number of operations before it: at least one that affects the disk,
/// and one that changes roles.
pub(crate) fn plan(rng: &mut Rng, operations: u32) -> Vec<(u32, Fault)> {
    let mut plan = Vec::new();
    let disk = [
        Fault::Kill,
        Fault::PowerLoss,
        Fault::PowerLoss,
        Fault::CrashInRecovery,
        Fault::FailedWrite,
        Fault::FailedSync,
    ];
    plan.push((moment(rng, operations), *rng.pick(&disk)));
    plan.push((moment(rng, operations), Fault::Pause));
    for _ in 0..rng.below(4) {
        plan.push((moment(rng, operations), *rng.pick(&Fault::ALL[Fault::FIRST..])));
    }
    plan.sort_unstable();
    plan
}

/// The faults of a cluster, each with the number of operations before it: one at least is a crash.
pub(crate) fn plan_for_cluster(rng: &mut Rng, operations: u32) -> Vec<(u32, Fault)> {
    let crashes = [Fault::Kill, Fault::Kill, Fault::PowerLoss, Fault::Blackout];
    let mut plan = vec![(moment(rng, operations), *rng.pick(&crashes))];
    for _ in 0..rng.between(2, 5) {
        plan.push((moment(rng, operations), *rng.pick(&Fault::OF_CLUSTERS)));
    }
    plan.sort_unstable();
    plan
}

fn moment(rng: &mut Rng, operations: u32) -> u32 {
    u32::try_from(rng.between(5, 95)).expect("a percentage") * operations / 100
}

/// A kind of crash.
pub(crate) fn crash(rng: &mut Rng) -> Crash {
    *rng.pick(&[Crash::Kill, Crash::PowerLoss])
}

/// How long a machine is down.
pub(crate) fn downtime(rng: &mut Rng) -> Duration {
    Duration::from_micros(rng.below(*rng.clone().pick(&[100, 5_000, 100_000])))
}

/// Where the node's data is.
pub(crate) fn data_dir() -> &'static Path {
    Path::new("/data")
}
