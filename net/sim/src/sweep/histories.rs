//! The short histories that the sweeps run over. Each topic has one partition, which broker 1 leads at first.

use engine::rt::sim::CallKind;

use self::Step::*;

/// A short history of one mechanism of storage.
pub(super) struct History {
    pub(super) name: &'static str,
    /// The numbers of replicas with which the history runs.
    pub(super) replicas: &'static [usize],
    /// The nodes' settings beyond those of all histories.
    pub(super) settings: &'static [&'static str],
    /// The configs of the topic [`MAIN`].
    pub(super) configs: &'static [(&'static str, &'static str)],
    /// The steps that only lead up to the history. Other histories cover them, so no fault is tried there.
    pub(super) prelude: &'static [Step],
    pub(super) steps: &'static [Step],
}

impl History {
    /// Whether [`MAIN`] is copied from another cluster.
    pub(super) fn has_source(&self) -> bool {
        self.prelude.iter().any(|step| matches!(step, FillSource))
    }
}

/// What the client, the operator or the world does next. Steps that concern a node concern broker 1.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// Starts the node on this many cores, and waits until it serves.
    Start(usize),
    Stop,
    Kill,
    Create(&'static str),
    Delete(&'static str),
    /// Deletes a topic that has to be able to come back.
    DeleteByMistake(&'static str),
    Undelete(&'static str),
    /// Writes a record with `acks=all`.
    Write(&'static str, Value),
    /// Writes a record to [`MAIN`] in a transaction, which begins unless one is open.
    WriteInTransaction,
    Commit,
    Abort,
    /// Cuts the node off from the others, lets it append records that are never committed, and waits for a new
    /// leader.
    Diverge,
    Rejoin,
    /// Waits until all replicas are in the ISR.
    AwaitIsr,
    /// Waits until the node has made such a call, on a path with this ending.
    Await(CallKind, &'static str),
    WaitMs(u64),
    /// Moves [`MAIN`] to the node's other log directory.
    MoveToOtherDir,
    MoveToOtherCore,
    /// Starts another cluster, and gives it a topic [`MAIN`] with a gap and two leader epochs.
    FillSource,
    CreateMirror,
    AwaitCopy,
    StopMirror,
    /// Starts the mirror again, and cuts [`MAIN`] at this offset.
    Cut(i64),
    /// Marks a crash point at which all files are damaged, and not only what has just changed.
    DamageAll,
}

/// What a record holds.
#[derive(Clone, Copy, Debug)]
pub(super) enum Value {
    Plain,
    /// A plain value, with the same key as others.
    Keyed(u8),
    /// Like a plain value, but of several sectors.
    Long,
    /// A valid batch, some sectors from both ends of the value.
    Batch,
    /// A valid journal frame, at the start of a block of the journal.
    Frame,
}

/// The topic that a history is about.
pub(super) const MAIN: &str = "main";
/// A topic that has to survive whatever happens to [`MAIN`].
pub(super) const OTHER: &str = "other";
/// A topic that exists only for a moment.
const BRIEF: &str = "brief";

const WRITE: Step = Write(MAIN, Value::Plain);
const LONG: Step = Write(MAIN, Value::Long);
/// Long enough for a log to become idle, so that its segment is written and truncated to its records.
const IDLE: Step = WaitMs(1_100);
/// Longer than `segment.ms`, so that the next write rolls.
const AGE: Step = WaitMs(120);
const ROLLS: (&str, &str) = ("segment.ms", "100");
const NO_JOURNAL: &str = "odradek.journal.bytes=0";
const NO_GRACE: &str = "odradek.tier.delete.grace.ms=0";
const TWO_DIRS: &str = "log.dirs=/a,/b";

const USUAL: History = History {
    name: "",
    replicas: &[1, 3],
    settings: &[],
    configs: &[],
    prelude: &[Start(1), Create(OTHER), Write(OTHER, Value::Plain), Create(MAIN), WaitMs(50)],
    steps: &[],
};
const ON_TWO_CORES: &[Step] =
    &[Start(2), Create(OTHER), Write(OTHER, Value::Plain), Create(MAIN), WaitMs(50)];

pub(super) const HISTORIES: &[History] = &[
    History {
        name: "first-start",
        prelude: &[],
        steps: &[Start(1), Create(MAIN), WRITE, DamageAll],
        ..USUAL
    },
    History {
        name: "journal",
        // The journal changes its half after ten seconds.
        steps: &[WRITE, WRITE, WRITE, DamageAll, WaitMs(10_100), WRITE, WRITE, DamageAll],
        ..USUAL
    },
    History {
        name: "batch-in-value",
        settings: &[NO_JOURNAL],
        steps: &[WRITE, Write(MAIN, Value::Batch), WRITE, IDLE, DamageAll],
        ..USUAL
    },
    History {
        name: "frame-in-value",
        steps: &[WRITE, Write(MAIN, Value::Frame), Write(MAIN, Value::Batch), WRITE, IDLE],
        ..USUAL
    },
    History {
        name: "truncation",
        replicas: &[3],
        steps: &[WRITE, Diverge, WRITE, WRITE, Rejoin, AwaitIsr, WRITE, IDLE, DamageAll],
        ..USUAL
    },
    History {
        name: "epochs",
        replicas: &[3],
        // The journal would restore a damaged leader epoch.
        settings: &[NO_JOURNAL],
        steps: &[WRITE, WRITE, Kill, Start(1), AwaitIsr, WRITE, WRITE, DamageAll],
        ..USUAL
    },
    History {
        name: "transactions",
        // The journal would restore a damaged marker.
        settings: &[NO_JOURNAL],
        steps: &[
            WriteInTransaction,
            Abort,
            WriteInTransaction,
            Commit,
            WriteInTransaction,
            Abort,
            WriteInTransaction,
            WRITE,
            DamageAll,
        ],
        ..USUAL
    },
    History {
        name: "roll",
        configs: &[ROLLS],
        prelude: &[
            Start(1),
            Create(OTHER),
            Write(OTHER, Value::Plain),
            Create(MAIN),
            WriteInTransaction,
            Abort,
        ],
        steps: &[WriteInTransaction, AGE, WRITE, Commit, AGE, WRITE, WaitMs(50), DamageAll],
        ..USUAL
    },
    History {
        name: "compaction",
        settings: &["log.cleaner.backoff.ms=400", "log.cleaner.min.cleanable.ratio=0"],
        configs: &[ROLLS, ("cleanup.policy", "compact"), ("file.delete.delay.ms", "0")],
        steps: &[
            Write(MAIN, Value::Keyed(1)),
            Write(MAIN, Value::Keyed(2)),
            Write(MAIN, Value::Keyed(2)),
            AGE,
            Write(MAIN, Value::Keyed(3)),
            Await(CallKind::Rename, ".log.swap"),
            WaitMs(50),
            DamageAll,
        ],
        ..USUAL
    },
    History {
        name: "deletion",
        settings: &[NO_GRACE],
        configs: &[("file.delete.delay.ms", "0")],
        steps: &[
            WRITE,
            IDLE,
            Delete(MAIN),
            Await(CallKind::RemoveDir, "-delete"),
            Write(OTHER, Value::Plain),
            WaitMs(10_100),
        ],
        ..USUAL
    },
    History {
        name: "undelete",
        // Only the journal has the last records when the topic is deleted.
        steps: &[
            WRITE,
            WRITE,
            DeleteByMistake(MAIN),
            WaitMs(50),
            DamageAll,
            Undelete(MAIN),
            AwaitIsr,
            WRITE,
            DamageAll,
        ],
        ..USUAL
    },
    History {
        name: "directories",
        // Housekeeping visits both disks, and each write rolls.
        settings: &[TWO_DIRS, "log.retention.check.interval.ms=500", "log.roll.ms=100"],
        steps: &[WRITE, AGE, WRITE, IDLE, MoveToOtherDir, WRITE, DamageAll],
        ..USUAL
    },
    History {
        name: "cores",
        prelude: ON_TWO_CORES,
        steps: &[WRITE, MoveToOtherCore, WRITE, Write(OTHER, Value::Plain), DamageAll],
        ..USUAL
    },
    History {
        name: "fewer-cores",
        configs: &[ROLLS],
        prelude: ON_TWO_CORES,
        steps: &[WRITE, AGE, WRITE, Kill, Start(1), AwaitIsr, WRITE, DamageAll],
        ..USUAL
    },
    History {
        name: "upload",
        settings: &[
            "odradek.tier.url=file:///tier",
            "log.retention.check.interval.ms=300",
            "rlmm.config.remote.log.metadata.topic.num.partitions=1",
        ],
        configs: &[
            ROLLS,
            ("remote.storage.enable", "true"),
            ("local.retention.bytes", "1"),
            ("file.delete.delay.ms", "0"),
        ],
        steps: &[WRITE, AGE, WRITE, Await(CallKind::Remove, "0.log.deleted"), WRITE, DamageAll],
        ..USUAL
    },
    History {
        name: "restart",
        steps: &[WRITE, WRITE, Stop, DamageAll, Start(1), AwaitIsr, WRITE],
        ..USUAL
    },
    History {
        name: "checkpoint",
        settings: &[NO_GRACE],
        configs: &[ROLLS],
        steps: &[
            WRITE,
            Create(BRIEF),
            Delete(BRIEF),
            AGE,
            WRITE,
            WaitMs(50),
            DamageAll,
            Kill,
            Start(1),
            AwaitIsr,
            AGE,
            WRITE,
            WaitMs(50),
        ],
        ..USUAL
    },
    History {
        name: "mirror",
        // The journal would restore a damaged offset.
        settings: &[NO_JOURNAL],
        prelude: &[Start(1), Create(OTHER), Write(OTHER, Value::Plain), FillSource],
        // The cut lies at the end of the gap.
        steps: &[
            CreateMirror,
            AwaitCopy,
            DamageAll,
            StopMirror,
            WRITE,
            Cut(3),
            AwaitCopy,
            StopMirror,
            WRITE,
            DamageAll,
        ],
        ..USUAL
    },
    History {
        name: "bypass",
        settings: &["odradek.journal.bypass.bytes=1000"],
        // After two long records, four bypass the journal and so leave a gap between its entries.
        steps: &[LONG, LONG, WRITE, WRITE, WRITE, WRITE, WRITE, DamageAll],
        ..USUAL
    },
];
