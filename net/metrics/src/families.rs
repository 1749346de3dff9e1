//! The list of all metrics, and the declarations of all but the engine's. The cores fill in the
//! public ones; the others are computed at scrape time.

use std::fmt::Write as _;

use engine::cx::LogMetrics;
use engine::meter::{Description, Kind};

engine::metrics! {
    /// Connections and requests of one core.
    pub NetMetrics {
        connections: Gauge "Connections now",
        connections_accepted: Counter "Connections accepted",
        connections_over_limit: Counter "Connections not accepted because of a limit",
        connections_moved: Counter "Connections handed over to another core",
        connections_closed: Counter "Connections closed by either side",
        connections_refused: Counter "Connections closed because of what the client sent or failed to read",
        logins: Counter "Logins by SASL",
        logins_failed: Counter "Failed logins by SASL",
        connections_throttled: Counter "Connections closed because of their address's connection_creation_rate",
        requests_throttled: Counter "Requests after which the client was throttled by a quota",
        partitions_fetched: Counter "Partitions that were checked for a Fetch request, with or without records",
        bytes_received: Counter "Bytes of requests",
        bytes_sent: Counter "Bytes of responses",
        frame_bytes: Gauge "Memory held by requests that are being received or served",
        working_bytes: Gauge "Memory used by requests beyond their frames, and by responses until they are sent",
        pinned_bytes: Gauge "Cache memory pinned by responses until they are sent",
        calls_waiting: Gauge "Calls to other cores that await a response",
    }
}

engine::metrics! {
    /// The limit of one of the node's memory budgets.
    pub(crate) BudgetLimitMetrics by [budget] {
        bytes: Gauge "Limit of this memory budget for the whole node. A budget that limits each connection instead has no such series",
    }
}

engine::metrics! {
    /// The use of one of the node's memory budgets.
    pub(crate) BudgetMetrics by [budget] {
        used_bytes: Gauge "Memory of this budget that is held now",
        waiting_requests: Gauge "Requests that wait for this budget now",
        waited: Time "Time that requests have waited for this budget, summed over the requests",
        full_seconds: Gauge "For how long requests have had to wait for this budget or were turned away, without a pause of a second; 0 if it is not full",
    }
}

engine::metrics! {
    /// Replication between brokers.
    pub ReplicationMetrics {
        bytes_fetched: Counter "Bytes of batches fetched from leaders on other brokers",
        in_sync_joined: Counter "Replicas that joined the ISR of a partition led here",
        in_sync_left: Counter "Replicas that left the ISR of a partition led here",
        behind: Gauge "Records that followers of partitions led here do not have on disk yet, over all followers",
    }
}

engine::metrics! {
    /// Requests of one API.
    pub ApiMetrics by [api] {
        requests: Counter "Requests served",
        request_time: Histogram "Time from the last byte of a request until its response is ready, including a Fetch's wait for new records",
    }
}

engine::metrics! {
    /// One error code in the responses of one API.
    pub AnswerMetrics by [api, error] {
        errors: Counter "Error codes in responses, one for each topic, partition or group that has one",
    }
}

engine::metrics! {
    /// The load of one core.
    pub CoreMetrics by [core] {
        busy: Time "Processor time that the core's thread used, spinning included; the rest of the time it slept or waited for a processor",
        long_step: Histogram "Processor time of each step that took a millisecond or more. A step is one turn of a task, during which the core serves nobody else",
        longest_step_micros: Gauge "Processor time of the longest such step in the last one to two minutes, in microseconds; 0 if there was none",
        pinned_cpu: Gauge "The CPU to which cores.cpus pins the core; -1 if it is not pinned",
        requests: Counter "Requests served",
        bytes_received: Counter "Bytes of requests, and of the batches that the core fetched as a follower",
        bytes_sent: Counter "Bytes of responses",
        connections: Gauge "Connections now",
        partitions: Gauge "Partitions open now",
        partitions_moved: Counter "Partitions that moved to this core from another while they served",
        messages_queued: Gauge "Messages from other cores that this core has not processed yet",
        messages_late: Gauge "Messages to other cores that wait for room in their mailboxes",
        calls_waiting: Gauge "Calls to other cores that await a response",
        calls_held: Gauge "Calls from other cores that are parked on this core, waiting for an event",
        resting_partitions: Gauge "Idle partitions of this core that the requests of a fetch session skip, summed over the sessions",
        fetch_watches: Gauge "Connections that watch partitions of this core, so that their long polls need not call it",
        deadlines: Gauge "Requests that wait with a deadline",
        ack_waiters: Gauge "Produce requests, by partition, that wait for their records to become durable",
        read_waiters: Gauge "Fetch requests and fetch watches, by partition, that wait for new records",
    }
}

engine::metrics! {
    /// A partition with a large share of its core's traffic.
    pub(crate) BusyPartitionMetrics by [core, topic, partition] {
        bytes_per_second: Gauge "Bytes that the partition wrote and sent per second, over five recent seconds. Each core lists at most its three busiest partitions, if they have a twentieth of its partitions' traffic and their topics have series of their own",
    }
}

engine::metrics! {
    /// What one core sends to the others.
    pub MeshMetrics by [core] {
        messages: Counter "Messages that this core sent to other cores",
        wakeups: Counter "Messages of this core that had to wake the receiving core, because it was waiting for one; that core may have had other work",
    }
}

engine::metrics! {
    /// Usage of the commit journals.
    pub JournalMetrics {
        used_bytes: Gauge "Bytes of the commit journals in use, which may not be in the segment files yet",
    }
}

engine::metrics! {
    /// Memory usage of the caches.
    pub CacheMetrics {
        tail_bytes: Gauge "Memory used to cache the newest records of all logs",
        cold_bytes: Gauge "Memory used to cache older records that were read",
        dirty_bytes: Gauge "Bytes appended but not yet written to the device",
        index_bytes: Gauge "Memory used by indexes and checksums of closed segments",
    }
}

engine::metrics! {
    /// A topic on this broker.
    pub(crate) TopicMetrics by [topic] {
        bytes_in: Counter "Bytes of batches appended by leaders here",
        records_in: Counter "Records appended by leaders here",
        bytes_out: Counter "Bytes of batches read, by consumers and followers",
        consumer_bytes_out: Counter "Bytes of batches read by consumers",
        follower_bytes_out: Counter "Bytes of batches read by followers, or by this broker itself, as when it loads a coordinator",
        partitions: Gauge "Partitions open here",
        log_bytes: Gauge "Bytes of the logs",
        remote_bytes: Gauge "Bytes of the remote segments of partitions led here, before compression",
        log_offsets: Gauge "Log end offset minus log start offset, summed over the logs",
        uncompacted_bytes: Gauge "Bytes of logs due for compaction that were never compacted, as of the cleaner's last check",
        under_min_isr: Gauge "Partitions led here with fewer replicas in sync than min.insync.replicas",
    }
}

engine::metrics! {
    /// Partitions of this broker.
    pub(crate) PartitionMetrics {
        open: Gauge "Partitions open here",
        led: Gauge "Partitions led here",
        unopened: Gauge "Partitions that could not be opened",
        failed: Gauge "Partitions that have stopped after a failed write or sync",
        uncleanable: Gauge "Partitions that are not compacted until the next start, because their logs are damaged",
        under_replicated: Gauge "Partitions led here with replicas that are not in sync, not counting those that a reassignment adds",
        under_min_isr: Gauge "Partitions led here with fewer replicas in sync than min.insync.replicas",
        log_dirs_offline: Gauge "Log directories that are offline",
        log_dirs_stalled: Gauge "Log directories in which a file operation has waited for more than a second for space, a file descriptor or memory",
    }
}

engine::metrics! {
    /// The tiered partitions of this broker. Only leaders count segments, so brokers can be summed.
    pub(crate) TierMetrics {
        remote_segments: Gauge "Remote segments of partitions led here",
        remote_bytes: Gauge "Bytes of those segments, before compression",
        waiting_segments: Gauge "Closed segments of partitions led here that are not uploaded yet",
        waiting_bytes: Gauge "Bytes of those segments",
        waiting_seconds: Gauge "How long the oldest of these segments has waited, counted from the node's start at the earliest. A delay by remote.copy.lag.ms or remote.copy.lag.bytes does not count",
        replicas_failing: Gauge "Replicas whose uploads, deletions or join keep failing",
        replicas_unreadable: Gauge "Replicas that lack a remote segment, or whose readers met a missing or damaged object in the last ten minutes",
    }
}

engine::metrics! {
    /// Groups that this broker coordinates.
    pub(crate) CoordinatorMetrics by [protocol, state] {
        groups: Gauge "Groups of this protocol in this state",
    }
}

engine::metrics! {
    /// Activity and memory usage of groups.
    pub GroupMetrics {
        rebalances: Counter "Rebalances started: members of a classic group must rejoin, or a consumer group gets a new assignment",
        memory_bytes: Gauge "Estimated memory used by groups",
        memory_max_bytes: Gauge "Memory limit for groups, odradek.group.memory.bytes",
    }
}

engine::metrics! {
    /// How far a group is behind in a topic.
    pub(crate) LagMetrics by [group, topic] {
        records: Gauge "Records between the group's committed offset and the high watermark, over all partitions, or the unfinished records of a share group; only the group's coordinator reports it",
        seconds: Gauge "Age of the oldest record that the group has not committed or finished, by the record's timestamp",
        partitions_unknown: Gauge "Partitions that the lag leaves out, because their consumer has not committed yet, they have no leader, or it or their share coordinator did not respond",
    }
}

engine::metrics! {
    /// The state of committed offsets.
    pub(crate) OffsetsMetrics {
        partitions_loading: Gauge "Partitions of __consumer_offsets whose groups are being loaded",
        partitions_unreadable: Gauge "Partitions of __consumer_offsets whose groups failed to load; loading is retried",
        lags_untold: Gauge "Pairs of group and topic beyond odradek.metrics.lags.max, whose lag is not reported",
    }
}

engine::metrics! {
    /// A mirror, in the partitions that this broker leads.
    pub(crate) MirrorMetrics by [mirror] {
        lag_records: Gauge "Offsets between the high watermarks here and at the source, as the source has last reported them",
        lag_seconds: Gauge "Longest time since a partition had all that the source had; it keeps growing while the source is silent",
        unknown_lag_partitions: Gauge "Partitions whose lag is not known, because the source has not reported them for 5 seconds, or they are paused or being aligned",
        failed_partitions: Gauge "Partitions of topics in the state FAILED",
        copied_bytes: Counter "Bytes of batches that were copied from the source",
    }
}

engine::metrics! {
    /// The groups of a mirror whose source this broker polls.
    pub(crate) MirrorGroupMetrics by [mirror] {
        offsets_age_seconds: Gauge "Age of the newest offsets of the source's groups that are completely committed here; only the broker that polls the source reports it",
    }
}

engine::metrics! {
    /// The share partitions that this broker leads.
    pub ShareMetrics {
        sessions: Gauge "Share sessions now, at most group.share.max.share.sessions",
        partitions: Gauge "Share partitions in use now: pairs of a share group and a partition led here",
        writes: Counter "Writes to share coordinators; each holds the acknowledgements that arrived during the one before",
        state_errors: Counter "Failures to load or store the state of a share partition",
    }
}

engine::metrics! {
    /// A share group in the partitions of a topic that this broker leads.
    pub ShareGroupMetrics by [group, topic] {
        records_in_flight: Gauge "Records that members have locked",
        records_delayed: Gauge "Records that wait for the end of their backoff",
        records_archiving: Gauge "Records whose dead letters have yet to be written",
        deliveries: Counter "Records that members have acquired, including redeliveries",
        redeliveries: Counter "Records that members have acquired for the second time or later",
        lock_timeouts: Counter "Records whose lock has timed out",
        dead_letters: Counter "Dead letters that were committed",
        dead_letters_without_copy: Counter "Dead letters that lack the copy of their record, because it was too large, deleted or unreadable",
        dead_letter_errors: Counter "Failed attempts to write dead letters; their records wait, and the log says why",
    }
}

engine::metrics! {
    /// Transactions that this broker coordinates.
    pub TransactionMetrics {
        ids: Gauge "Transactional ids known",
        open: Gauge "Transactions that their producers have not ended",
        ending: Gauge "Transactions that are committing or aborting, whose markers are not all written yet",
        partitions_loading: Gauge "Partitions of __transaction_state whose transactional ids are being loaded",
        partitions_unreadable: Gauge "Partitions of __transaction_state whose transactional ids failed to load; loading is retried",
        memory_bytes: Gauge "Estimated memory used by transactional ids",
        memory_max_bytes: Gauge "Memory limit for transactional ids, odradek.transaction.memory.bytes",
    }
}

engine::metrics! {
    /// This node's audit log.
    pub AuditMetrics {
        lines_written: Counter "Lines written to the audit log",
        lines_waiting: Gauge "Lines that wait in memory to be written",
        lines_failed: Counter "Lines that could not be written, once for each attempt; they keep waiting",
        changes_rejected: Counter "Changes that were rejected because the audit log could not be written",
    }
}

engine::metrics! {
    /// This node's schema registry.
    pub RegistryMetrics {
        subjects: Gauge "Subjects, including soft-deleted ones",
        schemas: Gauge "Schema ids in use",
        memory_bytes: Gauge "Estimated memory used by the schemas",
        unreadable_records: Gauge "Records of _schemas that were skipped, because they are damaged or did not fit",
        failing: Gauge "1 if _schemas could not be followed for the last five seconds, else 0",
        requests: Counter "Calls of the REST API, over HTTP or a Kafka listener",
        requests_failed: Counter "Calls that got a status of 500 or above",
        writes: Counter "Calls whose change was committed",
        write_conflicts: Counter "Appends that were rejected because another write came first, and were decided again",
    }
}

engine::metrics! {
    /// The cluster according to this node's metadata image.
    pub(crate) ControllerMetrics {
        active: Gauge "1 if this node is the active controller, else 0",
        epoch: Gauge "Leader epoch of the metadata quorum, if this node is its leader",
        brokers: Gauge "Brokers registered and not fenced",
        brokers_fenced: Gauge "Brokers registered and fenced",
        topics: Gauge "Topics",
        partitions: Gauge "Partitions",
        partitions_offline: Gauge "Partitions without a leader, and those whose leader is this broker but cannot use its log",
        partitions_not_preferred: Gauge "Partitions whose leader is not the preferred replica",
        metadata_end: Gauge "Offset after the last metadata record that this node has applied",
    }
}

engine::metrics! {
    /// The metadata quorum as this node sees it.
    pub(crate) QuorumMetrics {
        has_controller: Gauge "1 if this node is the active controller or hears from it, else 0",
        voters: Gauge "Voters",
        voters_reachable: Gauge "Voters that respond to this node, itself included; on the active controller, those that fetch from it",
        voting: Gauge "1 if this node is a voter and may vote, else 0",
        vote_lost: Gauge "1 if this node should vote, but its directory id differs from the voter's, as after its disk was replaced",
    }
}

engine::metrics! {
    /// This node and its health checks.
    pub(crate) NodeMetrics {
        id: Gauge "The value of node.id",
        ready: Gauge "1 if /readyz returns 200, else 0",
        caught_up: Gauge "1 if /caughtupz returns 200, else 0",
        sync_micros: Gauge "Typical duration of a recent sync in the slowest directory of this node, in microseconds; 0 if there have been too few syncs",
    }
}

engine::metrics! {
    /// The file system of a log directory.
    pub(crate) DiskMetrics by [path] {
        free_bytes: Gauge "Space that is left on the file system of this log directory",
        total_bytes: Gauge "Size of the file system of this log directory",
    }
}

engine::metrics! {
    /// What all cores do in a log directory or the metadata directory.
    pub(crate) DriveMetrics by [path] {
        written_bytes: Counter "Bytes written to segments, journals and other open files in this directory, including padding",
        read_bytes: Counter "Bytes read from such files",
        syncs: Counter "Syncs of such files, by themselves or with a write",
        timed_syncs: Counter "Syncs that were timed: on each core, the first four in a second",
        timed_sync: Time "Duration of the timed syncs. Divide its rate by that of their number to get the time for a sync",
    }
}

engine::metrics! {
    /// The certificate of a listener.
    pub(crate) CertificateMetrics by [listener] {
        expiry_seconds: Gauge "Expiry of the certificate used for new connections, in Unix seconds",
    }
}

engine::metrics! {
    /// Resource usage of the broker process.
    pub(crate) ProcessMetrics {
        cpu: Time "Processor time of all threads",
        resident_bytes: Gauge "Memory that is resident",
        open_files: Gauge "File descriptors open, sockets among them",
        started_seconds: Gauge "Start time of the process, in Unix seconds",
        up: Gauge "1",
    }
}

engine::metrics! {
    /// The kernel interface that the cores use.
    pub(crate) IoMetrics by [backend] {
        backend: Gauge "1; the label is io_uring or epoll, as chosen by odradek.io",
    }
}

engine::metrics! {
    /// The version of this build.
    pub(crate) BuildMetrics by [version] {
        info: Gauge "1",
    }
}

engine::metrics! {
    /// The metrics that clients push (KIP-714).
    pub(crate) TelemetryMetrics {
        clients: Gauge "Clients whose pushed metrics are on this page",
        series: Gauge "Series of those clients, at most odradek.metrics.client.series.max",
        pushes: Counter "Pushes accepted",
        points_dropped: Counter "Requested data points that were left out, because of a limit or as histograms",
    }
}

/// All metric families, grouped by source.
const FAMILIES: &[(&str, &[Description])] = &[
    ("Requests by API", ApiMetrics::DESCRIPTIONS),
    ("Errors by API and code", AnswerMetrics::DESCRIPTIONS),
    ("Connections and requests", NetMetrics::DESCRIPTIONS),
    ("Limits of memory budgets", BudgetLimitMetrics::DESCRIPTIONS),
    ("Use of memory budgets", BudgetMetrics::DESCRIPTIONS),
    ("Replication", ReplicationMetrics::DESCRIPTIONS),
    ("Cores", CoreMetrics::DESCRIPTIONS),
    ("Busiest partitions", BusyPartitionMetrics::DESCRIPTIONS),
    ("Messages between cores", MeshMetrics::DESCRIPTIONS),
    ("Logs", LogMetrics::DESCRIPTIONS),
    ("Tiered storage", engine::tier::TierMetrics::DESCRIPTIONS),
    ("Tiered partitions", TierMetrics::DESCRIPTIONS),
    ("Commit journals", JournalMetrics::DESCRIPTIONS),
    ("Caches", CacheMetrics::DESCRIPTIONS),
    ("Topics", TopicMetrics::DESCRIPTIONS),
    ("Partitions", PartitionMetrics::DESCRIPTIONS),
    ("Groups", CoordinatorMetrics::DESCRIPTIONS),
    ("Work and memory of groups", GroupMetrics::DESCRIPTIONS),
    ("Lag of groups", LagMetrics::DESCRIPTIONS),
    ("Offsets of groups", OffsetsMetrics::DESCRIPTIONS),
    ("Share partitions", ShareMetrics::DESCRIPTIONS),
    ("Deliveries of share groups", ShareGroupMetrics::DESCRIPTIONS),
    ("Mirrors", MirrorMetrics::DESCRIPTIONS),
    ("Groups of mirrors", MirrorGroupMetrics::DESCRIPTIONS),
    ("Transactions", TransactionMetrics::DESCRIPTIONS),
    ("Schema registry", RegistryMetrics::DESCRIPTIONS),
    ("Audit log", AuditMetrics::DESCRIPTIONS),
    ("Metadata and controller", ControllerMetrics::DESCRIPTIONS),
    ("Quorum", QuorumMetrics::DESCRIPTIONS),
    ("Node", NodeMetrics::DESCRIPTIONS),
    ("Disks", DiskMetrics::DESCRIPTIONS),
    ("Work of drives", DriveMetrics::DESCRIPTIONS),
    ("Certificates", CertificateMetrics::DESCRIPTIONS),
    ("Process", ProcessMetrics::DESCRIPTIONS),
    ("I/O backend", IoMetrics::DESCRIPTIONS),
    ("Program", BuildMetrics::DESCRIPTIONS),
    ("Client metrics", TelemetryMetrics::DESCRIPTIONS),
];

/// Every metric, in the order of the page.
pub fn all() -> impl Iterator<Item = &'static Description> {
    FAMILIES.iter().flat_map(|(_, descriptions)| *descriptions)
}

/// Generates `cli/manual/reference/metrics.md`, which lists every metric. A test checks that the
/// file is up to date.
#[must_use]
pub fn reference() -> String {
    let mut page = String::from(INTRODUCTION);
    for (heading, descriptions) in FAMILIES {
        page.push_str(&format!(
            "\n## {heading}\n\n| metric | type | labels | |\n|---|---|---|---|\n"
        ));
        for metric in *descriptions {
            let (name, kind, help) = (metric.full_name(), type_of(metric.kind), metric.help);
            let labels: Vec<_> = metric.labels.iter().map(|label| format!("`{label}`")).collect();
            writeln!(page, "| `{name}` | {kind} | {} | {help}. |", labels.join(" "))
                .expect("writing to a String cannot fail");
        }
    }
    page
}

/// The same list as a JSON array.
#[must_use]
pub fn reference_as_json() -> String {
    let metrics = FAMILIES.iter().flat_map(|(_, descriptions)| descriptions.iter()).map(|it| {
        serde_json::json!({
            "name": it.full_name(), "type": type_of(it.kind), "labels": it.labels, "help": it.help,
        })
    });
    metrics.collect::<serde_json::Value>().to_string()
}

/// The Prometheus metric type for `kind`.
#[must_use]
pub fn type_of(kind: Kind) -> &'static str {
    match kind {
        Kind::Counter | Kind::Time => "counter",
        Kind::Gauge => "gauge",
        Kind::Histogram => "histogram",
    }
}

const INTRODUCTION: &str = "# Metrics

What `http://<odradek.admin.listener>/metrics` reports, in Prometheus' text format. Rendered from the
metrics' declarations by `odradek metrics reference`.

Metrics without a label `core` are sums over the cores of the node. Counters begin at 0 with the
process, those of a topic when its partitions are opened. Histograms have a bucket for each doubling
from 16 µs to 34 s. How many series there are is bounded: APIs and errors by what the broker knows,
topics by `odradek.metrics.topics.max` (the rest is `topic=\"other\"`), groups' lags and deliveries by
`odradek.metrics.lags.max`.
";
