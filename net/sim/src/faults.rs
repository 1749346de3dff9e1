//! The kinds of faults, and the plan of faults for a run. The plan is drawn from the seed and
//! carried out between the clients' operations.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use engine::rt::sim::{Crash, DiskOp};

use crate::rng::Rng;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// The node crashes during its very first start, sometimes on a full disk.
    CrashInFormat,
    /// The process is killed.
    Kill,
    /// The machine loses power: unsynced data is lost, kept or torn.
    PowerLoss,
    /// One crash, and another while the node recovers from it.
    CrashInRecovery,
    /// The node shuts down cleanly and restarts, so every partition changes its leader epoch.
    Restart,
    /// Writes fail; the process or the machine goes down later.
    FailedWrite,
    /// Syncs fail. Later the process or the machine goes down, and after that the machine loses
    /// power.
    FailedSync,
    /// Reads fail.
    FailedRead,
    /// Creating, renaming, removing or truncating files fails.
    FailedMeta,
    /// The disk is full for a while, and then the node goes down.
    FullDisk,
    /// The disk is full for a while, and the node keeps running.
    NoRoom,
    /// A bit flips in old data, and later flips back.
    FlippedBit,
    /// The network between the clients and the node is cut for a while.
    Cut,
    /// The network delivers data late and in small pieces.
    SlowLink,
    /// All connections break.
    Reset,
    /// Cores pause, the first for longer than the broker session. The controller takes the
    /// leadership of every partition from this broker, and later gives it back.
    Pause,
    /// All nodes of a cluster lose power at once.
    Blackout,
    /// One node is cut off from the other nodes. Clients still reach all of them.
    Isolation,
    /// The network drops traffic from one node to another, in one direction only.
    OneWayCut,
    /// A disk takes a hundred times as long for everything.
    SlowDisk,
    /// A node's wall clock jumps, and later jumps back.
    ClockJump,
    /// A node returns with an empty disk.
    EmptyDisk,
    /// A broker restarts with an old copy of its disk.
    OldDisk,
    /// The partitions on one broker's disk are damaged, at times while all nodes are down.
    DamagedReplicas,
    /// The active controller dies, and the first voter that stands for election loses power.
    SplitVote,
    /// The quorum is upgraded to `kraft.version` 1 and a voter is removed, which then joins again.
    VoterChange,
    /// The active controller returns at another address, and its successor dies.
    MovedVoter,
    /// The other nodes refuse a voter's connections, but can still connect to it.
    RefusedVoter,
    /// A voter goes down, at times with all other nodes, and returns with damage in its metadata log.
    DamagedVoter,
    /// Partitions are assigned to other brokers.
    Reassignment,
    /// Lookups of host names take seconds, and may then fail.
    SlowResolver,
    /// While one Produce request waits for one partition, its other partitions move to another
    /// leader and back.
    LeaderReturns,
    /// A leader is isolated and replaced. Then the other nodes die, and clients reach only the old leader.
    DeposedLeaderAlone,
    /// A broker's disk fails permanently.
    BrokenDisk,
    /// All nodes lose power, and one broker never returns.
    LostBroker,
}

impl Fault {
    /// All faults for single-node runs.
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

    /// All faults that are drawn for cluster runs.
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

    /// Index in `ALL` of the first fault that can happen while clients are running.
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

/// Draws the faults of a single-node run, each with the number of operations before it. At least
/// one affects the disk, and one changes leadership.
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
    plan.sort();
    plan
}

/// Draws the faults of a cluster run, each with the number of operations before it. At least one is
/// a crash.
pub(crate) fn plan_for_cluster(rng: &mut Rng, operations: u32) -> Vec<(u32, Fault)> {
    let crashes = [Fault::Kill, Fault::Kill, Fault::PowerLoss, Fault::Blackout];
    let mut plan = vec![(moment(rng, operations), *rng.pick(&crashes))];
    for _ in 0..rng.between(2, 5) {
        plan.push((moment(rng, operations), *rng.pick(&Fault::OF_CLUSTERS)));
    }
    plan.sort();
    plan
}

fn moment(rng: &mut Rng, operations: u32) -> u32 {
    u32::try_from(rng.between(5, 95)).expect("a percentage") * operations / 100
}

/// A random kind of crash.
pub(crate) fn crash(rng: &mut Rng) -> Crash {
    *rng.pick(&[Crash::Kill, Crash::PowerLoss])
}

/// A random time for a machine to stay down.
pub(crate) fn downtime(rng: &mut Rng) -> Duration {
    Duration::from_micros(rng.below(*rng.clone().pick(&[100, 5_000, 100_000])))
}

/// The node's log directory.
pub(crate) fn data_dir() -> &'static Path {
    Path::new("/data")
}
