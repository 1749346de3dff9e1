//! What clients did and saw, in the order of virtual time: all that the invariants look at.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use engine::ids::{BrokerId, TopicId};
use replication::fact::Fact;
use replication::image::Image;
use wire::error_code::ErrorCode;
use wire::primitives::Uuid;

use crate::faults::Fault;
use crate::record::RecordId;

/// A partition of one incarnation of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    /// The topic's id.
    pub topic: Uuid,
    /// Index in the topic.
    pub partition: i32,
}

/// A batch that a client sent, over all its attempts.
#[derive(Clone, Debug)]
pub(crate) struct Batch {
    /// Where it was to go.
    pub place: Place,
    /// What the client waited for: 0, 1 or −1 for all.
    pub acks: i16,
    /// Id, epoch and first sequence of an idempotent producer.
    pub producer: Option<(i64, i16, i32)>,
    /// Its records, in order.
    pub records: Vec<RecordId>,
    /// How often it was sent.
    pub attempts: u32,
    /// When it was sent first.
    pub sent: Option<Duration>,
    /// Offset of the first record, once a client was told.
    pub acked: Option<i64>,
    /// The last error that the node answered.
    pub refused: Option<ErrorCode>,
}

/// A batch as a client read it.
#[derive(Clone, Debug)]
pub(crate) struct ReadBatch {
    /// Offset of the first record.
    pub base: i64,
    /// Offset of the last record.
    pub last: i64,
    /// Epoch of the leader that appended it.
    pub epoch: i32,
    /// Its records.
    pub records: Vec<RecordId>,
}

/// One partition's part of an answer to a fetch.
#[derive(Clone, Debug)]
pub(crate) struct Read {
    /// The partition read.
    pub place: Place,
    /// When the request was sent, and when its answer came.
    pub sent: Duration,
    /// See `sent`.
    pub got: Duration,
    /// The offset asked for.
    pub from: i64,
    /// The leader epoch that the client named; −1 for none.
    pub known_epoch: i32,
    /// As answered.
    pub high_watermark: i64,
    /// As answered.
    pub log_start: i64,
    /// As answered.
    pub batches: Vec<ReadBatch>,
}

/// A partition read from its start to its end, when nothing else went on.
#[derive(Clone, Debug)]
pub(crate) struct Audit {
    /// The partition read.
    pub place: Place,
    /// First offset that could be read.
    pub log_start: i64,
    /// The end of what could be read.
    pub high_watermark: i64,
    /// The record at each offset.
    pub records: BTreeMap<i64, RecordId>,
}

/// What a node says of a partition's leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Lead {
    /// Which partition.
    pub place: Place,
    /// Goes up with every leader.
    pub epoch: i32,
    /// `node.id`; −1 for nobody.
    pub leader: i32,
    /// Ids of all replicas.
    pub replicas: Vec<i32>,
    /// Ids of the in-sync replicas.
    pub in_sync: Vec<i32>,
}

/// What one replica of a partition has.
#[derive(Clone, Debug)]
pub(crate) struct Copy {
    /// `node.id`
    pub node: i32,
    /// The partition, as this replica gave it to a reader.
    pub audit: Audit,
    /// The number of the audit to compare with, from 0.
    pub original: usize,
}

/// From an audit's first attempt to append until it succeeded or gave up.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AppendWait {
    pub place: Place,
    pub began: Duration,
    pub took: Duration,
}

/// A step of replication.
#[derive(Debug)]
pub(crate) enum Step {
    /// A node reported a fact.
    Reported(BrokerId, Fact),
    /// The batch of this number was acknowledged with `acks=all`.
    Acked(usize),
}

/// Something that is no batch and no read.
#[derive(Clone, Debug)]
pub(crate) enum Event {
    /// A topic was created.
    Created {
        /// Its name.
        name: String,
        /// Its id.
        id: Uuid,
    },
    /// A topic's deletion was asked for.
    DeleteSent {
        /// Its id.
        id: Uuid,
    },
    /// A topic was deleted.
    Deleted {
        /// Its id.
        id: Uuid,
    },
    /// All topics were listed.
    Listed {
        /// When that was asked for.
        sent: Duration,
        /// Names and ids.
        topics: Vec<(String, Uuid)>,
    },
    /// An offset was found by a timestamp, or a special one: ListOffsets.
    Found {
        /// Where.
        place: Place,
        /// When that was asked for.
        sent: Duration,
        /// The timestamp asked for.
        timestamp: i64,
        /// The answer.
        offset: i64,
    },
    /// An offset was sent to be kept.
    CommitSent {
        /// Whose.
        group: String,
        /// Where.
        place: Place,
        /// Goes up with each of a reign.
        offset: i64,
        /// Of the member that has the partition; 0 of one who is no member.
        reign: u64,
    },
    /// It was acknowledged.
    Committed {
        /// Whose.
        group: String,
        /// Where.
        place: Place,
        /// The same.
        offset: i64,
        /// The same.
        reign: u64,
    },
    /// A group told how far it has come.
    OffsetFetched {
        /// Which.
        group: String,
        /// Where.
        place: Place,
        /// When that was asked for.
        sent: Duration,
        /// −1 for nowhere.
        offset: i64,
    },
    /// A member was told what it has.
    Told(Told),
    /// A classic member is about to join. A consumer group (KIP-848) accepts a member that it has
    /// forgotten, as Kafka does; then the old member's promises need not hold for the new one.
    Joins {
        /// Which.
        member: u64,
    },
    /// A member has something no more, by its own account.
    GaveUp {
        /// Which.
        member: u64,
        /// What.
        places: Vec<Place>,
    },
    /// A group has answered somebody as its member.
    Vouched {
        /// Whom.
        member: u64,
        /// When that was asked for.
        asked: Duration,
    },
    /// The disk has no room from now on.
    DiskFull,
    /// Records below an offset were asked to be deleted; −1 for all.
    TrimSent {
        /// Where.
        place: Place,
        /// Below what.
        before: i64,
    },
    /// They were.
    Trimmed {
        /// Where.
        place: Place,
        /// First offset that is left.
        log_start: i64,
        /// Whether every replica was up. As in Kafka, one that was down still has the records, and may lead later.
        by_all: bool,
    },
}

/// What a group tells one of its members.
#[derive(Clone, Debug)]
pub(crate) struct Told {
    /// Which.
    pub group: String,
    /// Another one for each id that a member has had.
    pub member: u64,
    /// When that was asked for.
    pub asked: Duration,
    /// Or the member's epoch.
    pub generation: i32,
    /// All that come to the group speak the same protocol.
    pub alike: bool,
    /// All that the member has from now on, with the numbers of its reigns: another one whenever a
    /// partition comes to a member. What it had besides it is to give up.
    pub has: Vec<(Place, u64)>,
}

/// A property that does not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The invariant: the name of its file.
    pub invariant: &'static str,
    /// The observation.
    pub message: String,
}

/// All of it.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// When, and what.
    pub events: Vec<(Duration, Event)>,
    /// By number; a record's id names its batch.
    pub batches: Vec<Batch>,
    /// In the order in which answers came.
    pub reads: Vec<Read>,
    /// The last one of a partition counts most.
    pub audits: Vec<Audit>,
    /// Violations that were obvious as soon as they were seen.
    pub violations: Vec<Violation>,
    /// Tasks of the node that panicked.
    pub panics: Vec<String>,
    /// Whether the cluster has several nodes.
    pub several: bool,
    /// Whether a node may have served for a while without knowing what the others had decided.
    pub outdated: bool,
    /// Whether all replicas were back since the last fault.
    pub whole: bool,
    /// Since when all nodes know the same, at the end of the run.
    pub calm_since: Option<Duration>,
    /// The broker that was cut off at the end of the run, for longer than its session.
    pub cut_off: Option<BrokerId>,
    /// The fault that never heals, with which the run ends, and when it began.
    pub permanent_fault: Option<(Fault, Duration)>,
    /// How long audits waited for partitions to take a record.
    pub append_waits: Vec<AppendWait>,
    /// Who was told to lead, by partition and epoch.
    pub leaders: BTreeMap<(Place, i32), BTreeSet<i32>>,
    /// What nodes reported and what producers were told, in the order of time.
    pub steps: Vec<Step>,
    /// What each replica of a partition had, when nothing else went on.
    pub copies: Vec<Copy>,
    /// Where to print what happens.
    pub(crate) trace: Option<fn(&str)>,
}

impl History {
    /// Notes an event.
    pub(crate) fn note(&mut self, now: Duration, event: Event) {
        self.say(now, || format!("{event:?}"));
        self.events.push((now, event));
    }

    /// Notes who is said to lead.
    pub(crate) fn note_leads(&mut self, leads: &[Lead]) {
        for lead in leads.iter().filter(|lead| lead.leader >= 0) {
            self.leaders.entry((lead.place, lead.epoch)).or_default().insert(lead.leader);
        }
    }

    /// The newest metadata that any node has applied.
    pub(crate) fn newest_image(&self) -> Option<&Image> {
        let images = self.steps.iter().filter_map(|step| match step {
            Step::Reported(_, Fact::Applied(image)) => Some(image),
            _ => None,
        });
        images.max_by_key(|image| image.provenance().end)
    }

    /// Whether the metadata that `broker` published last has `topic`.
    pub(crate) fn has_published(&self, broker: BrokerId, topic: Uuid) -> bool {
        let image = self.steps.iter().rev().find_map(|step| match step {
            Step::Reported(node, Fact::Published(image)) if *node == broker => Some(image),
            _ => None,
        });
        image.is_some_and(|image| image.topics().get(TopicId(topic)).is_some())
    }

    /// The controller that was elected last.
    pub(crate) fn active_controller(&self) -> Option<BrokerId> {
        self.steps.iter().rev().find_map(|step| match step {
            Step::Reported(node, Fact::LedQuorum(_)) => Some(*node),
            _ => None,
        })
    }

    /// Whether an answer to what was asked then has to know all that was answered before: not if it came
    /// from a node that had lost touch with the others.
    pub(crate) fn is_current(&self, asked: Duration) -> bool {
        !self.outdated || self.is_calm(asked)
    }

    /// Whether that was when all nodes knew the same.
    pub(crate) fn is_calm(&self, asked: Duration) -> bool {
        self.calm_since.is_some_and(|since| since <= asked)
    }

    /// Notes a violation that shows at once.
    pub(crate) fn violate(&mut self, now: Duration, invariant: &'static str, message: String) {
        self.say(now, || format!("VIOLATION of {invariant}: {message}"));
        self.violations.push(Violation { invariant, message });
    }

    /// Prints a line, if anyone listens.
    pub(crate) fn say(&self, now: Duration, line: impl FnOnce() -> String) {
        if let Some(print) = self.trace {
            print(&format!("{:>12.6} {}", now.as_secs_f64(), line()));
        }
    }

    /// The last audit of each partition.
    pub(crate) fn last_audits(&self) -> BTreeMap<Place, &Audit> {
        self.audits.iter().map(|audit| (audit.place, audit)).collect()
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.invariant, self.message)
    }
}
