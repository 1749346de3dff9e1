//! DescribeFacts (21000), v0: what only one node knows. This API is Odradek's own. It is not among
//! the API keys of ApiVersions; a node that serves it lists the capability `facts` there.
//!
//! A request selects [sections](section). A later release adds a section as one more bit and one
//! more tagged field, and the response's `sections` tells the caller which ones it got. A number
//! that is not known is −1. The structs own their data, because they also travel between cores, and
//! callers keep the responses of many nodes.

mod from_log_dirs;

use crate::mirror::SkippedProducerIds;
use crate::mirror_facts::MirrorFacts;
use crate::primitives::Uuid;
use crate::schema::wire;

/// The most entries of `positions` that a node looks up for one request.
pub const POSITIONS_MAX: usize = 256;

/// The most entries of [`CoreLoad::busiest`].
pub const BUSIEST_MAX: usize = 5;

/// The bits of `sections`.
pub mod section {
    /// `node`: the process and its settings.
    pub const NODE: i32 = 1;
    /// `quorum`: the node's view of the metadata quorum.
    pub const QUORUM: i32 = 1 << 1;
    /// `cluster`: the node's copy of the metadata.
    pub const CLUSTER: i32 = 1 << 2;
    /// `dirs`: the node's log directories.
    pub const DIRS: i32 = 1 << 3;
    /// `replicas`: the replicas in the log directories.
    pub const REPLICAS: i32 = 1 << 4;
    /// `groups`: the groups that the node coordinates.
    pub const GROUPS: i32 = 1 << 5;
    /// The sections above, which describe the node's present state.
    pub const STATE: i32 = (1 << 6) - 1;
    /// `events`: what the node has seen happen since its start.
    pub const EVENTS: i32 = 1 << 6;
    /// `samples`: the node's last hour.
    pub const HISTORY: i32 = 1 << 7;
    /// `clients` and `denials`. They need ALTER on the cluster, and are left out without it.
    pub const CLIENTS: i32 = 1 << 8;
    /// `load`: how busy the node's cores and drives are. Its cost does not grow with the partitions.
    pub const LOAD: i32 = 1 << 9;
    /// `mirrors`: the cluster's mirrors, and what this broker does for them.
    pub const MIRRORS: i32 = 1 << 10;
    /// Every section of this release.
    pub const ALL: i32 = (1 << 11) - 1;
}

/// The values of [`FollowerFacts::cause`].
pub mod cause {
    /// The follower fetches as fast as it can.
    pub const CATCHING_UP: i8 = 0;
    /// A replication throttle applies to the follower.
    pub const THROTTLED: i8 = 1;
    /// The replica's broker is fenced, shutting down or not registered.
    pub const BROKER_DOWN: i8 = 2;
    /// The replica's broker is active, but does not fetch this partition.
    pub const NOT_FETCHING: i8 = 3;
    /// The replica has every record, and waits for the controller to add it to the ISR.
    pub const AWAITS_CONTROLLER: i8 = 4;
}

/// The values of [`ReplicaFacts::cause`]. A caller treats a value that it does not know as `OTHER`.
pub mod replica_cause {
    /// The replica has no error.
    pub const NOT_SENT: i8 = -1;
    /// None of the causes below applies, or the caller may not see the error.
    pub const OTHER: i8 = 0;
    /// The node's user may not use the replica's files.
    pub const PERMISSION_DENIED: i8 = 1;
    /// The disk is too full to open the log. The broker retries.
    pub const DISK_FULL: i8 = 2;
    /// The log has failed on a full disk, and serves again only after a restart.
    pub const STOPPED_ON_FULL_DISK: i8 = 3;
    /// The log is open, but lacks space, inodes or file descriptors for writes. The broker retries.
    pub const UNWRITABLE: i8 = 4;
    /// The topic is tiered, and the node has no store.
    pub const NO_STORE: i8 = 5;
    /// The log has failed or its directory hangs, and it serves again only after a restart.
    pub const STOPPED: i8 = 6;
}

/// The values of [`KeptFacts::cause`].
pub mod kept {
    /// The topic was deleted, and its grace period has not ended.
    pub const DELETED: i8 = 0;
    /// The metadata has neither the topic nor a record of its deletion.
    pub const MISSING: i8 = 1;
    /// The topic is not tiered, and lacks `remote.log.delete.on.disable=true`.
    pub const UNTIERED: i8 = 2;
    /// The segments are the source or the copies of an `odradek tier undelete` that has not finished.
    pub const UNDELETING: i8 = 3;
}

/// The values of [`TierFacts::hold`].
pub mod hold {
    /// Nothing holds the segments back, unless there is a `problem`.
    pub const NONE: i8 = 0;
    /// `remote.copy.lag.ms` or `remote.copy.lag.bytes` delays the segments.
    pub const DELAY: i8 = 1;
    /// The segments end above the last stable offset.
    pub const UNSTABLE: i8 = 2;
    /// The replica has not read `__remote_log_metadata` to its end.
    pub const CATALOG: i8 = 3;
}

wire! {
    /// What to describe.
    request DescribeFactsRequest 21000, 0..=0, flexible 0 {
        /// A sum of [`section`] bits. Unknown bits are ignored.
        sections: i32,
        /// How long the node may wait for its own cores and disks before it responds without them.
        timeout_ms: i32 = 5000,
        /// Limits `cluster` and `replicas` to these topics; empty for all.
        topics: Vec<String>,
        /// Offsets in this node's replicas whose timestamps are wanted.
        positions: Vec<Position>,
        /// The group whose `lag_samples` are wanted, if this node coordinates it.
        lag_of_group: Option<String> [0.., tag 0] = None,
        /// A node that rejects the receiver as its leader reports that here. It needs CLUSTER_ACTION.
        conflicts: Vec<HistoryConflict> [0.., tag 1],
        /// The user whose `static_user` is wanted. It needs ALTER on the cluster.
        user: Option<String> [0.., tag 20] = None,
    }

    /// What a node's settings say about one user. No request can change that.
    struct StaticUser {
        is_super_user: bool,
        /// The listeners at which the user has a PLAIN password.
        plain_listeners: Vec<String>,
    }

    /// An offset in a partition.
    struct Position {
        topic: String,
        partition: i32,
        offset: i64,
    }

    /// One node's facts. Topics and groups that the caller may not describe are left out.
    response DescribeFactsResponse 21000, 0..=0, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        node_id: i32 = -1,
        /// The sections that were requested and that this node knows. The others have their defaults.
        sections: i32,
        /// Something is left out, because a core did not respond in time or a size limit was reached.
        is_partial: bool,
        node: NodeFacts,
        quorum: QuorumFacts,
        cluster: ClusterFacts,
        dirs: Vec<DirFacts>,
        /// Sorted by topic and partition.
        replicas: Vec<ReplicaFacts>,
        /// Sorted by name.
        groups: Vec<GroupFacts>,
        /// For each of `positions`, how long ago the first record from there on was written, by its
        /// batch's timestamp, in milliseconds; 0 if there is no record.
        ages_ms: Vec<i64>,
        /// A `metadata.log.dir` that is not among `dirs`: at most one.
        metadata_dirs: Vec<DirFacts> [0.., tag 0],
        /// The oldest first.
        events: Vec<EventFacts> [0.., tag 1],
        /// The oldest first.
        samples: Vec<Sample> [0.., tag 2],
        /// The oldest first.
        lag_samples: Vec<LagSample> [0.., tag 3],
        /// Sorted by principal, host and client id.
        clients: Vec<ClientFacts> [0.., tag 4],
        /// The newest first.
        denials: Vec<DenialFacts> [0.., tag 5],
        /// The node's object store, in words, if it has one. It comes with `dirs` or `replicas`.
        store: Option<String> [0.., tag 6] = None,
        /// Why requests to that store fail.
        store_failure: Option<String> [0.., tag 7] = None,
        /// Why the backup in that store is not up to date, if this node writes it.
        backup_failure: Option<String> [0.., tag 8] = None,
        /// What this broker's sweeper keeps. It comes with `replicas`.
        kept: Vec<KeptFacts> [0.., tag 9],
        /// The config by which `__remote_log_metadata` would lose records while a topic is tiered, as
        /// `KEY=VALUE`. A node that reports it does not apply it. It comes with `store`.
        remote_metadata_expiry: Option<String> [0.., tag 10] = None,
        /// Why the node's schema registry cannot follow `_schemas`. It comes with `dirs` or `replicas`.
        registry_failure: Option<String> [0.., tag 11] = None,
        /// `_schemas` and one validated topic, if Kafka leads them. It comes with
        /// `dirs` or `replicas`.
        older_leaders: Vec<OlderLeader> [0.., tag 12],
        /// Why the file with the store's credentials cannot be used. It comes with `store`.
        credentials_failure: Option<String> [0.., tag 13] = None,
        load: Option<LoadFacts> [0.., tag 14] = None,
        /// How many schemas the node's registry has had that `_schemas` has lost. It comes with `dirs` or
        /// `replicas`.
        lost_schemas: i32 [0.., tag 15],
        /// Whether the registry has no schema at all after that loss.
        has_lost_all_schemas: bool [0.., tag 16],
        /// Sorted by name.
        mirrors: Vec<MirrorFacts> [0.., tag 17],
        /// Sent whichever sections are requested. Null if the logs may have producers of a third cluster.
        skipped_producer_ids: Option<SkippedProducerIds> [0.., tag 30] = None,
        /// The response to the request's `user`.
        static_user: Option<StaticUser> [0.., tag 40] = None,
    }

    /// How busy a node is. Rates cover the last 5 to 10 seconds. Totals count from the node's start, so two
    /// responses give the rates of the time between them, unless one `is_partial`.
    struct LoadFacts {
        /// When the totals were read, on a clock that never jumps.
        uptime_us: i64 = -1,
        /// `io_uring` or `epoll`.
        io_backend: String,
        /// How long an idle core polls before it sleeps. That time counts as busy.
        spin_us: i64,
        resident_bytes: i64 = -1,
        /// `cores.memory.bytes`.
        memory_bytes: i64 = -1,
        /// The memory that caches records now.
        cache_bytes: i64 = -1,
        /// The cores in the order of their numbers.
        cores: Vec<CoreLoad>,
        drives: Vec<DriveLoad>,
    }

    /// One core. If it has not responded in time, it has only `cpu`.
    struct CoreLoad {
        /// The CPU to which the core is pinned; −1 if it is not pinned.
        cpu: i32 = -1,
        connections: i64 = -1,
        /// The core's open replicas, as counted at most 5 seconds ago.
        partitions: i64 = -1,
        /// The processor time of the core's longest step in the last one to two minutes; 0 if none took a
        /// millisecond.
        longest_step_us: i64 = -1,
        /// The total processor time of the core's thread.
        busy_us: i64 = -1,
        requests: i64 = -1,
        /// The requests of clients and nodes, and the batches that the core has fetched as a follower.
        bytes_received: i64 = -1,
        /// The responses to clients and nodes.
        bytes_sent: i64 = -1,
        busy_percent: f64 = -1.0,
        requests_per_s: f64 = -1.0,
        bytes_received_per_s: i64 = -1,
        bytes_sent_per_s: i64 = -1,
        /// The core's replicas with the most traffic in a recent period of 5 seconds, the busiest first.
        busiest: Vec<BusyPartition>,
    }

    /// A replica with much traffic.
    struct BusyPartition {
        topic: String,
        partition: i32,
        /// From producers, or from the leader.
        bytes_in_per_s: i64,
        /// To consumers and followers.
        bytes_out_per_s: i64,
    }

    /// What all cores do in a log directory, or in a separate metadata directory.
    struct DriveLoad {
        path: String,
        bytes_written: i64,
        bytes_read: i64,
        syncs: i64,
        /// Each core times a few syncs in a second. These are their number and their total duration.
        timed_syncs: i64,
        timed_sync_us: i64,
        bytes_written_per_s: i64,
        bytes_read_per_s: i64,
        syncs_per_s: f64,
        /// The mean duration of the recent syncs; −1 if there was none.
        sync_us: i64 = -1,
    }

    /// A leader that neither appends schemas nor validates their ids.
    struct OlderLeader {
        topic: String,
        broker_id: i32,
    }

    /// Remote segments that belong to no tiered topic.
    struct KeptFacts {
        topic: String,
        topic_id: Uuid,
        /// A value of [`kept`].
        cause: i8,
        segments: i64,
        bytes: i64,
        /// When the segments' grace period ends, in Unix milliseconds; −1 if they wait for an operator.
        due_ms: i64 = -1,
    }

    /// Something that happened in the cluster.
    struct EventFacts {
        /// In Unix milliseconds.
        time_ms: i64,
        /// The end offset of the metadata that the event comes from. Every node reports such events, but one
        /// that applies several changes at once joins them under the last offset. −1 for what only this node
        /// has seen.
        metadata_offset: i64 = -1,
        /// `node`, `controller`, `leader`, `isr`, `reassignment`, `topic`, `config`, `security`,
        /// `rebalance`, `purge` or `memory`.
        kind: String,
        /// The event made the cluster less safe or less available.
        is_warning: bool,
        /// What the event concerns, if that is one topic or one group.
        topic: Option<String> = None,
        group: Option<String> = None,
        text: String,
    }

    /// A node's load since the sample before.
    struct Sample {
        /// In Unix milliseconds: a multiple of 15 seconds, so that the samples of all nodes match.
        time_ms: i64,
        /// From producers.
        bytes_in_per_s: i64,
        /// To consumers.
        bytes_out_per_s: i64,
        /// The median time of Produce requests, from their arrival to their response; −1 if there was none.
        produce_p50_us: i64 = -1,
        produce_p99_us: i64 = -1,
        /// The sum and the highest age among the groups that the node coordinates, as last measured,
        /// which is at least once a minute. Partitions whose leaders did not respond are left out.
        lag_records: i64 = -1,
        lag_ms: i64 = -1,
    }

    /// A group's lag at one time.
    struct LagSample {
        /// In Unix milliseconds.
        time_ms: i64,
        records: i64 = -1,
        /// The age of the group's oldest unread record.
        age_ms: i64 = -1,
    }

    /// The open connections of one client to this node.
    struct ClientFacts {
        principal: String,
        host: String,
        client_id: String,
        /// The client's software and its version, as its ApiVersions request names them; empty if it does not.
        software: String,
        software_version: String,
        listener: String,
        connections: i32,
        /// The age of the oldest connection.
        connected_ms: i64,
        /// Sums over the open connections.
        requests: i64,
        throttled_ms: i64,
    }

    /// Requests that ACLs denied, or logins that failed.
    struct DenialFacts {
        /// For a login, the name that was tried, if it is known.
        principal: String,
        host: String,
        /// An ACL operation such as `READ`, or `LOGIN`.
        operation: String,
        /// An ACL resource type such as `TOPIC`; empty for a login.
        resource_type: String,
        resource: String,
        count: i64,
        /// In Unix milliseconds.
        last_ms: i64,
    }

    /// The process.
    struct NodeFacts {
        version: String,
        /// Shows whether the node at an address is still one of the caller's cluster.
        cluster_id: String,
        uptime_ms: i64 = -1,
        /// The node's clock, in Unix milliseconds.
        clock_ms: i64 = -1,
        is_broker: bool,
        is_controller: bool,
        is_stopping: bool,
        cores: i32 = -1,
        /// The end offset of the metadata that the node has applied.
        metadata_offset: i64 = -1,
        /// The `min.insync.replicas` that the node applies to topics without one, as their leader.
        default_min_isr: i32 = -1,
        certificates: Vec<CertificateFacts>,
        ignored_settings: Vec<IgnoredSettings>,
        /// Why the Kerberos replay cache has moved to memory.
        replay_cache_failure: Option<String> [0.., tag 0] = None,
        /// The added controller listener, if it leaves out users of the JAAS section `KafkaServer`.
        listener_rejecting_users: Option<String> [0.., tag 1] = None,
        /// The added controller listener, if it admits PLAIN logins that the inter-broker listener rejects.
        listener_admitting_users: Option<String> [0.., tag 2] = None,
        budgets: Vec<BudgetFacts> [0.., tag 3],
        /// The unfenced brokers that this broker has been unable to reach for some time.
        unreachable: Vec<UnreachableBroker> [0.., tag 4],
        /// The typical duration of a recent sync in `sync_dir`.
        sync_us: i64 [0.., tag 5] = -1,
        /// The node's directory whose syncs take longest.
        sync_dir: String [0.., tag 6],
        /// The node has an authorizer, and an ACL in its metadata names a `Group:` principal.
        has_group_acls: bool [0.., tag 7],
        /// The node learns its clients' groups: a broker from their tokens, and a controller from the brokers.
        knows_groups: bool [0.., tag 8],
        /// How long lines of the audit log have waited while none was written.
        audit_stalled_ms: i64 [0.., tag 9],
        /// The node rejects changes, because too many lines of the audit log wait.
        is_audit_full: bool [0.., tag 10],
        signing_key_failures: Vec<SigningKeyFailure> [0.., tag 12],
        /// The round of `odradek secure upgrade` that the node needs next, or 0 if it needs none.
        secure_round: i8 [0.., tag 20] = -1,
        /// How far `clock_ms` is ahead of the time by which data expires, or −1 if the node has not checked it.
        clock_ahead_ms: i64 [0.., tag 24],
        /// That is so because a running clock has jumped, and not because of a downtime.
        has_clock_jumped: bool [0.., tag 25],
        set_aside: Vec<SetAsideFacts> [0.., tag 26],
        /// How far `clock_ms` is behind the time with which the node dates deletions and tombstones.
        clock_behind_ms: i64 [0.., tag 27],
    }

    /// The files and stray partitions that are set aside in one log directory.
    struct SetAsideFacts {
        dir: String,
        copies: i64,
        bytes: i64,
        /// How many of them do not age, because an operator may need them.
        waiting: i64,
        /// The time until the first of the others is deleted, or −1.
        left_ms: i64 = -1,
    }

    /// A listener whose last attempt to load its OAuth signing keys has failed.
    struct SigningKeyFailure {
        listener: String,
        error: String,
        /// The time since the first failure.
        lasted_ms: i64,
        /// How much longer the previous keys are used. It is −1 if the listener has none.
        left_ms: i64 = -1,
    }

    /// A broker whose advertised address does not work from this node.
    struct UnreachableBroker {
        broker_id: i32,
        /// Why the last probe has failed.
        error: String,
    }

    /// One of the node's memory budgets. It describes itself, so that a caller can show the budgets of
    /// any release.
    struct BudgetFacts {
        name: String,
        /// What the budget holds, as a phrase that can follow "for".
        holds: String,
        /// What the operator can do if the budget stays full.
        remedy: String,
        /// −1 if each connection has a limit instead.
        limit_bytes: i64 = -1,
        used_bytes: i64,
        /// The requests that wait for the budget now.
        waiting: i64,
        /// The sum of the times that requests have waited for the budget, since the node's start.
        waited_ms: i64,
        /// For how long the budget has been full; 0 if it is not.
        full_ms: i64,
        /// The budget has been full for so long that the operator should know.
        stays_full: bool,
        /// The budget's largest users while it is full, the largest first.
        users: Vec<BudgetUser>,
        /// `users` is left out, because the caller lacks ALTER on the cluster.
        hides_users: bool,
    }

    /// A client or a group that holds much of a budget.
    struct BudgetUser {
        /// The name contains text that a client has chosen.
        name: String,
        bytes: i64,
    }

    /// The certificate of a listener.
    struct CertificateFacts {
        listener: String,
        /// In Unix milliseconds.
        expires_ms: i64,
    }

    /// Keys that are set, but change nothing on this node.
    struct IgnoredSettings {
        keys: Vec<String>,
        reason: String,
    }

    /// The quorum as one node sees it.
    struct QuorumFacts {
        leader: i32 = -1,
        epoch: i32 = -1,
        /// How long ago a leader last responded to this node, which is how stale its metadata may
        /// be. 0 on the leader.
        leader_silent_ms: i64 = -1,
        /// The id of the directory with this node's metadata log. A voter's entry counts for this
        /// node only if it has the same id, or none.
        directory: Uuid,
        /// The leader cannot count on this voter: it may have lost votes or records and has not caught up, or it
        /// has rejected a leader with another history.
        is_barred: bool,
        voters: Vec<QuorumMember>,
        /// Only the leader knows the observers.
        observers: Vec<QuorumMember>,
        /// Why this node cannot append to its metadata log until it is restarted.
        log_failure: Option<String> [0.., tag 0] = None,
        /// A controller that keeps standing for election, although this node is the only voter.
        disputed_by: i32 [0.., tag 1] = -1,
        /// The conflicts that this node is part of, on either side.
        conflicts: Vec<HistoryConflict> [0.., tag 2],
        /// A broker or a voter because of which no deleted topic is kept.
        older_node: i32 [0.., tag 3] = -1,
    }

    /// A node and an active controller of one cluster have committed different metadata.
    struct HistoryConflict {
        leader: i32,
        /// The offset below which the leader's metadata is committed.
        leader_end: i64,
        node: i32,
        node_end: i64,
        /// The number of voters in the node's history, or 0 if the node is not one of them.
        node_voters: i32 [0.., tag 0],
        /// The epoch of the node's last committed batch.
        node_epoch: i32 [0.., tag 1],
        /// The timestamp of that batch.
        node_ms: i64 [0.., tag 2],
        /// The leader fences its brokers, because its history is proven to be the stale one.
        is_leader_stale: bool [0.., tag 3],
    }

    /// A replica of the metadata log. Only the leader knows its progress.
    struct QuorumMember {
        id: i32,
        /// Zero if the voters are configured statically.
        directory: Uuid,
        /// `HOST:PORT` of a voter's controller listener; empty if unknown.
        address: String,
        log_end: i64 = -1,
        /// How long ago the node last fetched.
        silent_ms: i64 = -1,
    }

    /// The metadata that a node has applied.
    struct ClusterFacts {
        cluster_id: String,
        /// Registered brokers and controllers, sorted by id.
        nodes: Vec<RegisteredNode>,
        /// Sorted by name.
        topics: Vec<TopicFacts>,
        /// The number of topics that the caller may not describe.
        hidden_topics: i32,
        /// Nodes join by `--join`, and the controller gives them votes and replicas by itself.
        is_joinable: bool,
        /// For how much longer retention and compaction are on hold.
        retention_hold_ms: i64 [0.., tag 0],
        /// Deleted topics have no grace period.
        are_deletions_final: bool [0.., tag 1],
        /// How far the latest deletion of a kept topic is dated ahead of this node's time.
        deletion_ahead_ms: i64 [0.., tag 2],
    }

    /// A node in the metadata.
    struct RegisteredNode {
        id: i32,
        /// `HOST:PORT` of the listener that is most like the one that received the request.
        address: String,
        rack: Option<String> = None,
        is_broker: bool,
        is_controller: bool,
        is_fenced: bool,
        is_shutting_down: bool,
        /// All of the node's log directories are cordoned, so it gets no new replicas.
        is_cordoned: bool,
        /// The lower of the node's replication throttles for leaders and followers, in bytes per second.
        throttle: i64 = -1,
        /// The settings in which the broker differs from the other brokers.
        differences: Vec<DifferenceFacts> [0.., tag 0],
        /// The broker gets no replicas because of these differences in its settings.
        is_barred: bool [0.., tag 1],
    }

    /// A default or a listener in which a broker differs from another.
    struct DifferenceFacts {
        /// A broker key. For `listeners`, each value is one `NAME:PROTOCOL`, or empty.
        key: String,
        value: String,
        other_broker: i32,
        other_value: String,
    }

    /// A topic in the metadata.
    struct TopicFacts {
        name: String,
        id: Uuid,
        /// `min.insync.replicas`. A partition with fewer replicas needs only the replicas that it has.
        min_isr: i32 = 1,
        /// The topic has no `min.insync.replicas`, and `min_isr` is this node's default.
        has_default_min_isr: bool,
        /// Whether the topic lists replicas for the replication throttles.
        is_throttled: bool,
        /// Sorted by index.
        partitions: Vec<PartitionFacts>,
    }

    /// A partition in the metadata.
    struct PartitionFacts {
        index: i32,
        leader: i32 = -1,
        /// The replicas, including those that are being added and removed.
        replicas: Vec<i32>,
        isr: Vec<i32>,
        adding: Vec<i32>,
        removing: Vec<i32>,
        /// The eligible leader replicas, and the last known ones.
        elr: Vec<i32>,
    }

    /// A log directory.
    struct DirFacts {
        path: String,
        /// Zero if unknown.
        id: Uuid,
        /// Why the directory is offline.
        error: Option<String> = None,
        is_cordoned: bool,
        /// The size of the directory's volume.
        total_bytes: i64 = -1,
        free_bytes: i64 = -1,
        /// The size of all replicas in the directory.
        replica_bytes: i64,
        /// How fast the directory's replicas have grown, after retention and compaction. The rate can be negative.
        growth_bytes_per_s: i64,
        /// Over how much time the growth was measured: at most an hour.
        growth_window_ms: i64,
    }

    /// A replica on this node. Rates are averages over the last 15 to 30 seconds.
    struct ReplicaFacts {
        topic: String,
        partition: i32,
        /// An index into `dirs`.
        dir: i32 = -1,
        /// Why the replica does not serve.
        error: Option<String> = None,
        /// False if the replica has no usable log, even while the metadata names it as the leader.
        is_leader: bool,
        size_bytes: i64,
        log_start: i64 = -1,
        high_watermark: i64 = -1,
        log_end: i64 = -1,
        /// From producers, so only on the leader.
        bytes_in_per_s: i64,
        records_in_per_s: f64,
        /// To consumers and followers.
        bytes_out_per_s: i64,
        /// The directory to which the replica is being moved, as an index into `dirs`.
        future_dir: i32 = -1,
        /// How much of the replica is there already.
        future_bytes: i64,
        /// On the leader, the followers that are not in the ISR.
        followers: Vec<FollowerFacts>,
        /// The core that owns the replica.
        core: i32 [0.., tag 0] = -1,
        /// Set if the topic is tiered. `size_bytes` then counts only the local segments.
        tier: Option<TierFacts> [0.., tag 1] = None,
        /// The cause of `error`, as a value of [`replica_cause`].
        cause: i8 [0.., tag 2] = -1,
    }

    /// A replica's view of tiered storage. Only the leader uploads.
    struct TierFacts {
        /// The first offset on this disk.
        local_start: i64 = -1,
        /// The offset after the last uploaded record; −1 before the first upload.
        uploaded_end: i64 = -1,
        remote_segments: i64,
        remote_bytes: i64,
        /// The closed segments that are not uploaded yet.
        waiting_segments: i64,
        waiting_bytes: i64,
        /// How long the oldest of the waiting segments has waited, at most since the node's start; −1 if none waits.
        waiting_ms: i64 = -1,
        /// A value of [`hold`].
        hold: i8,
        /// Why uploads, deletions or a join fail, or what is wrong with the remote data.
        problem: Option<String> = None,
        /// Whether `problem` is that readers cannot get remote records.
        is_unreadable: bool,
    }

    /// A follower outside the ISR, as its leader sees it.
    struct FollowerFacts {
        broker: i32,
        /// A value of [`cause`].
        cause: i8,
        /// −1 until the follower has fetched from this leader.
        records_left: i64 = -1,
        bytes_left: i64 = -1,
        /// How fast the follower copies. It gains on the leader by this minus the leader's `bytes_in_per_s`.
        bytes_per_s: i64 = -1,
        /// How long ago the follower last fetched, or this leader began to expect it.
        silent_ms: i64 = -1,
    }

    /// A group that this node coordinates.
    struct GroupFacts {
        name: String,
        state: String,
        /// How fast the group's committed offsets have advanced in the last 30 to 60 seconds.
        records_per_s: f64 = -1.0,
        members: Vec<MemberFacts>,
        /// Sorted by topic and partition.
        commits: Vec<CommitFacts>,
    }

    /// A member of a group.
    struct MemberFacts {
        id: String,
        client_id: String,
        host: String,
        heartbeat_age_ms: i64 = -1,
        /// The age of the newest commit among the member's partitions.
        commit_age_ms: i64 = -1,
    }

    /// A committed offset.
    struct CommitFacts {
        topic: String,
        partition: i32,
        offset: i64,
        /// The partition's owner, as an index into `members`.
        member: i32 = -1,
    }
}

impl DescribeFactsResponse {
    /// Whether the response has all of these sections.
    #[must_use]
    pub fn has(&self, sections: i32) -> bool {
        self.sections & sections == sections
    }

    /// This node's replica of a partition.
    #[must_use]
    pub fn replica(&self, topic: &str, partition: i32) -> Option<&ReplicaFacts> {
        let wanted = (topic, partition);
        let found = self.replicas.binary_search_by(|it| (&*it.topic, it.partition).cmp(&wanted));
        self.replicas.get(found.ok()?)
    }
}
