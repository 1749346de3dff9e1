//! Keys of a broker that its own code reads.

use super::keys;
use crate::choice::{LogFormat, LogLevel};
use crate::error::Problem;
use crate::listener;
use crate::quorum;
use crate::value::Value;

keys! {
    /// Keys of a broker, in the order of [`Settings`]'s fields.
    table BROKER;

    /// Everything that is configured about one broker, with every default filled in.
    ///
    /// Milliseconds are `i64`, bytes are `u64`, `None` is "no limit" or "not set". Listeners are
    /// better read from [`Config::listeners`](crate::Config::listeners), memory from
    /// [`Config::core_memory`](crate::Config::core_memory).
    struct Settings;

    "Node" {
        "node.id" node_id: Int = 1, min(0), fixed,
            "Number of this node, unique in its cluster.";
        "cluster.id" cluster_id: OptText, checked(cluster_id, CLUSTER_ID), fixed,
            example("MkU3OEVBNTcwNTJENDM2Qg"),
            "Id of the cluster: taken when the data directory is first used, made up where not set; afterwards it must agree with the directory.";
        "process.roles" process_roles: List = "broker,controller",
            one_of(&["broker", "controller"]), fixed,
            "What the node does in its cluster: serve clients, vote on the metadata, or both.";
        "broker.rack" broker_rack: OptText, fixed, example("rack-1"),
            "Rack or zone that the node stands in.";
        "log.dirs" log_dirs: List = "./data", checked(log_dirs, LOG_DIRS), fixed,
            "Directories that hold the data; partitions are spread over them. The first also holds the cluster's metadata.";
    }

    "Listeners" {
        "listeners" listeners: List = "PLAINTEXT://127.0.0.1:9092",
            checked(listeners, LISTENERS), fixed,
            "Addresses to listen on, as `NAME://HOST:PORT`. An empty host is every address of the machine, port 0 any free port. Kafka's default is every address; Odradek's, which has no passwords yet, this machine alone.";
        "advertised.listeners" advertised_listeners: List, checked(listeners, LISTENERS), fixed,
            example("PLAINTEXT://127.0.0.1:9092"),
            "Addresses that clients are told to connect to, by listener name; `listeners` where not set, with this machine's name for an empty host. Port 0 stands for the port that was bound.";
        "listener.security.protocol.map" listener_security_protocol_map: Text = "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT",
            checked(protocol_map, PROTOCOL_MAP), fixed,
            "Security of each listener name, as `NAME:PROTOCOL`. SSL is TLS, where clients can have certificates; SASL_SSL is TLS inside which they log in, SASL_PLAINTEXT the same without TLS.";
        "inter.broker.listener.name" inter_broker_listener_name: OptText, fixed, example("PLAINTEXT"),
            "Which of `listeners` other brokers connect to. To them this broker shows the certificate of its own listener, and logs in as the `username` of that listener's `sasl.jaas.config`.";
        "security.inter.broker.protocol" security_inter_broker_protocol: Text = "PLAINTEXT",
            one_of(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]), fixed,
            "In place of `inter.broker.listener.name`, the listener that has this protocol's name.";
        "sasl.mechanism.inter.broker.protocol" sasl_mechanism_inter_broker_protocol: Text = "GSSAPI",
            one_of(&["GSSAPI", "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"]), fixed,
            "How this broker logs in at others, where their listener has SASL.";
        "sasl.mechanism.controller.protocol" sasl_mechanism_controller_protocol: Text = "GSSAPI",
            one_of(&["GSSAPI", "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"]), fixed,
            "How this node logs in at controllers, where their listener has SASL: as the `username` of that listener's `sasl.jaas.config`.";
    }

    "Logins" {
        "sasl.enabled.mechanisms" sasl_enabled_mechanisms: List = "GSSAPI",
            one_of(&["GSSAPI", "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"]), fixed,
            "Ways to log in on listeners with SASL; also for one listener, as `listener.name.<name>.sasl.enabled.mechanisms`. GSSAPI is not built yet, so a listener with SASL needs this key.";
        "connections.max.reauth.ms" connections_max_reauth_ms: Millis = 0, min(0), fixed,
            "How long a login holds: a client that does not log in again is disconnected. 0 is for ever. Also for one listener, and for one of its mechanisms.";
        "connection.failed.authentication.delay.ms" connection_failed_authentication_delay_ms: IntMillis = 100,
            min(0), fixed,
            "How long the answer to a failed login waits, so that nobody can try passwords fast.";
        "sasl.server.max.receive.size" sasl_server_max_receive_size: IntBytes = 524_288, min(1), fixed,
            "Largest request of a client that has not logged in.";
    }

    "Tokens" {
        "sasl.oauthbearer.jwks.endpoint.url" sasl_oauthbearer_jwks_endpoint_url: OptText, fixed,
            example("https://login.example.com/keys"),
            "Where the keys are by which tokens of OAUTHBEARER are signed, as a JWKS: `https://…`, `http://…` or `file:///…`. This key and those of OAUTHBEARER below can also be set for one listener, as `listener.name.<name>.oauthbearer.sasl.oauthbearer.jwks.endpoint.url`.";
        "sasl.oauthbearer.jwks.endpoint.refresh.ms" sasl_oauthbearer_jwks_endpoint_refresh_ms: Millis = 3_600_000,
            min(1), fixed,
            "How often these keys are fetched. A token with an unknown one has them fetched at once, but not more than once a minute; a changed file is read within seconds.";
        "sasl.oauthbearer.expected.audience" sasl_oauthbearer_expected_audience: List = "", fixed, example("odradek"),
            "Whom tokens have to be for: one of these. Where it is not set, tokens that are for somebody are refused.";
        "sasl.oauthbearer.expected.issuer" sasl_oauthbearer_expected_issuer: OptText, fixed,
            example("https://login.example.com"),
            "Who has to have issued them; anybody who has the key where it is not set.";
        "sasl.oauthbearer.clock.skew.seconds" sasl_oauthbearer_clock_skew_seconds: Count = 30, fixed,
            "By how much the clocks of this broker and of the issuer may differ.";
        "sasl.oauthbearer.sub.claim.name" sasl_oauthbearer_sub_claim_name: Text = "sub", fixed,
            "Which claim of a token has the user's name.";
        "sasl.oauthbearer.scope.claim.name" sasl_oauthbearer_scope_claim_name: Text = "scope", fixed,
            "Which claim of a token has its scope.";
        "delegation.token.max.lifetime.ms" delegation_token_max_lifetime_ms: Millis = 604_800_000, min(1), fixed,
            "How long a delegation token can be renewed. There are such tokens where `delegation.token.secret.key` is set.";
        "delegation.token.expiry.time.ms" delegation_token_expiry_time_ms: Millis = 86_400_000, min(1), fixed,
            "How long a delegation token holds before it has to be renewed.";
        "delegation.token.expiry.check.interval.ms" delegation_token_expiry_check_interval_ms: Millis = 3_600_000,
            min(1), fixed,
            "How often delegation tokens that have ended are removed.";
    }

    "Permissions" {
        "authorizer.class.name" authorizer_class_name: Text = "",
            checked(authorizer, AUTHORIZER), fixed,
            "Who decides what a client may do: `org.apache.kafka.metadata.authorizer.StandardAuthorizer` by the cluster's ACLs. Where it is empty everybody may do everything.";
        "super.users" super_users: Text = "", checked(super_users, SUPER_USERS), fixed,
            "Users who may do everything, as `User:alice;User:bob`.";
        "allow.everyone.if.no.acl.found" allow_everyone_if_no_acl_found: Bool = false, fixed,
            "Whether everybody may do everything to a resource for which there is no ACL. The first one closes it to all others.";
    }

    "Quotas" {
        "quota.window.num" quota_window_num: Count = 11, range(1, 3_600), fixed,
            "Windows of `quota.window.size.seconds`: for all but one of them together a client that has rested may be faster than its quota at a stretch.";
        "quota.window.size.seconds" quota_window_size_seconds: Count = 1, range(1, 3_600), fixed,
            "Length of these windows, and the longest wait of a client that exceeds its `request_percentage`.";
        "controller.quota.window.num" controller_quota_window_num: Count = 11, range(1, 3_600), fixed,
            "The same for `controller_mutation_rate`: partitions for so many windows may come at once.";
        "controller.quota.window.size.seconds" controller_quota_window_size_seconds: Count = 1,
            range(1, 3_600), fixed,
            "Length of the windows for `controller_mutation_rate`.";
    }

    "Cluster" {
        "controller.listener.names" controller_listener_names: List, fixed, example("CONTROLLER"),
            "Listeners that are for controllers: of `listeners` on a controller, of the controllers' addresses on a broker.";
        "controller.quorum.voters" controller_quorum_voters: List, checked(voters, VOTERS), fixed,
            example("1@localhost:9093"),
            "Controllers of the cluster, as `ID@HOST:PORT`.";
        "controller.quorum.bootstrap.servers" controller_quorum_bootstrap_servers: List,
            checked(bootstrap_servers, BOOTSTRAP_SERVERS), fixed, example("localhost:9093"),
            "Controllers to learn the cluster from, as `HOST:PORT`. Nobody asks them where `controller.quorum.voters` is set.";
        "replica.selector.class" replica_selector_class: OptText,
            checked(replica_selector, REPLICA_SELECTOR), fixed,
            example("org.apache.kafka.common.replica.RackAwareReplicaSelector"),
            "Which replica a consumer reads from: `org.apache.kafka.common.replica.RackAwareReplicaSelector` sends one whose `client.rack` is a broker's `broker.rack` to that broker, if it is in sync. Where it is not set all read from the leader.";
        "broker.heartbeat.interval.ms" broker_heartbeat_interval_ms: IntMillis = 2_000, min(1), fixed,
            "How often a broker tells the controller that it is alive.";
        "broker.session.timeout.ms" broker_session_timeout_ms: IntMillis = 9_000, min(1), fixed,
            "How long a broker may be silent before the controller gives its leaderships to others.";
        "auto.leader.rebalance.enable" auto_leader_rebalance_enable: Bool = true, fixed,
            "Whether the controller gives partitions back to their preferred leaders.";
        "leader.imbalance.check.interval.seconds" leader_imbalance_check_interval_seconds: Long = 300,
            min(1), fixed,
            "How often the controller looks for partitions that their preferred leader does not lead.";
        "log.dir.failure.timeout.ms" log_dir_failure_timeout_ms: Millis = 30_000, min(1), fixed,
            "How long a broker may stay the leader of a replicated partition in a failed log directory, because no controller takes its report. Then it stops.";
        "initial.broker.registration.timeout.ms" initial_broker_registration_timeout_ms: IntMillis = 60_000,
            min(1), fixed,
            "How long a starting broker tries to register at the controller before it stops.";
        "controller.quorum.auto.join.enable" controller_quorum_auto_join_enable: Bool = false, fixed,
            "Whether a controller that is no voter makes itself one. One that `controller.quorum.voters` names does so in any case.";
        "controller.quorum.election.timeout.ms" controller_quorum_election_timeout_ms: IntMillis = 1_000,
            min(1), fixed,
            "How long a controller that knows no leader waits before it stands for election; up to twice as long, at random.";
        "controller.quorum.election.backoff.max.ms" controller_quorum_election_backoff_max_ms: IntMillis = 1_000,
            min(1), fixed,
            "Longest wait after an election that nobody won.";
        "controller.quorum.fetch.timeout.ms" controller_quorum_fetch_timeout_ms: IntMillis = 2_000,
            min(1), fixed,
            "How long a controller follows a leader that does not answer.";
        "controller.quorum.request.timeout.ms" controller_quorum_request_timeout_ms: IntMillis = 2_000,
            min(1), fixed,
            "How long a node waits for a controller's answer before it asks anew.";
        "controller.quorum.retry.backoff.ms" controller_quorum_retry_backoff_ms: IntMillis = 20,
            min(0), fixed,
            "Wait before a failed request to a controller is sent again.";
        "controller.quorum.fetch.max.bytes" controller_quorum_fetch_max_bytes: IntBytes = 1_048_576,
            min(1), fixed,
            "Most bytes of the metadata log in one answer; one batch always.";
        "controller.quorum.fetch.snapshot.max.bytes" controller_quorum_fetch_snapshot_max_bytes: IntBytes = 1_048_576,
            min(1), fixed,
            "Most bytes of a snapshot of the metadata in one answer.";
    }

    "Topics" {
        "num.partitions" num_partitions: Count = 1, min(1), fixed,
            "Partitions of a topic that is created without a count.";
        "default.replication.factor" default_replication_factor: Count = 1, range(1, 32_767), fixed,
            "Replicas of a topic that is created without a count.";
        "auto.create.topics.enable" auto_create_topics_enable: Bool = true, fixed,
            "Whether a topic is created when a client asks for its metadata; the answer has it already, where Kafka's first says that there is none.";
        "delete.topic.enable" delete_topic_enable: Bool = true, fixed,
            "Whether topics can be deleted.";
        "max.request.partition.size.limit" max_request_partition_size_limit: Count = 2_000, min(1),
            fixed,
            "Most partitions in one answer to DescribeTopicPartitions.";
    }

    "Connections" {
        "socket.request.max.bytes" socket_request_max_bytes: IntBytes = 104_857_600, min(1), fixed,
            "Largest request; a connection that announces more is closed. It is for Produce: any other request may have 16 MiB.";
        "socket.listen.backlog.size" socket_listen_backlog_size: Count = 50, min(1), fixed,
            "Connections that the kernel holds until they are accepted; `net.core.somaxconn` caps it.";
        "connections.max.idle.ms" connections_max_idle_ms: LimitMillis = 600_000, fixed,
            "How long a connection may be silent before it is closed; negative for ever.";
        "max.connections" max_connections: Count = 2_147_483_647, min(0), dynamic,
            "Most connections at a time. Controller listeners accept more, and so does the inter-broker listener if clients have another.";
        "max.connections.per.ip" max_connections_per_ip: Count = 2_147_483_647, min(0), dynamic,
            "Most connections at a time from one address.";
        "max.connections.per.ip.overrides" max_connections_per_ip_overrides: Text = "",
            checked(address_counts, ADDRESS_COUNTS), dynamic,
            "Replaces `max.connections.per.ip` for the addresses named.";
        "max.connection.creation.rate" max_connection_creation_rate: Count = 2_147_483_647, min(0),
            dynamic,
            "Most new connections in a second; further ones wait. It exempts the same listeners as `max.connections`.";
        "odradek.request.progress.timeout.ms" odradek_request_progress_timeout_ms: Millis = 10_000,
            min(1), fixed,
            "How long a request that has begun to arrive may make no progress before its memory is taken back and its connection closed.";
        "odradek.response.progress.timeout.ms" odradek_response_progress_timeout_ms: Millis = 30_000,
            min(1), fixed,
            "How long a client may take nothing of a response before its connection is closed.";
        "odradek.drain.timeout.ms" odradek_drain_timeout_ms: Millis = 10_000, min(0), fixed,
            "How long a stopping node tries to hand over its leaderships, and how long it then waits for the requests it has begun.";
    }

    "Fetching and producing" {
        "fetch.max.bytes" fetch_max_bytes: IntBytes = 57_671_680, min(1_024), fixed,
            "Most bytes in one answer to a fetch, whatever the client asks for. An answer also takes no more than a quarter of what is free of its core's part of `odradek.fetch.pinned.bytes`: up to 21 MiB on one core, and less the more cores share a small machine. Who waits for more by `fetch.min.bytes` gets that much.";
        "max.incremental.fetch.session.cache.slots" max_incremental_fetch_session_cache_slots: Count = 1_000,
            min(0), fixed,
            "Most fetch sessions held over all cores; without a free one a client fetches in full.";
        "producer.id.expiration.ms" producer_id_expiration_ms: IntMillis = 86_400_000, min(1), dynamic,
            "How long a partition remembers an idempotent producer that no longer writes, by the broker's clock whatever its records' timestamps say.";
        "producer.id.expiration.check.interval.ms" producer_id_expiration_check_interval_ms: IntMillis = 600_000,
            min(1), fixed,
            "How often partitions look for producers to forget.";
        "odradek.partition.producers.max" odradek_partition_producers_max: Count = 65_536, min(16),
            dynamic,
            "Most idempotent producers that a partition remembers; the ones heard of longest ago go first.";
        "odradek.journal.bytes" odradek_journal_bytes: Bytes = 134_217_728, min(0), fixed,
            "Size of the commit journal that each core has in each log directory, 2 MiB at least, made after the first dozens of small appends; 0 for none.";
        "odradek.scrub.bytes.per.second" odradek_scrub_bytes_per_second: Bytes = 16_777_216, min(65_536), dynamic,
            "Bytes per second that a scrub reads in each log directory, over all cores, to find damage.";
        "odradek.scrub.interval.ms" odradek_scrub_interval_ms: Millis = 604_800_000, min(1_000), dynamic,
            "Time between the starts of two scrubs, and before the first. A crash is followed by one at once.";
        "odradek.journal.append.max.bytes" odradek_journal_append_max_bytes: Bytes = 49_152,
            range(1, 131_072), fixed,
            "Largest append that is made durable in the journal; it is written twice, and what is larger once.";
        "odradek.journal.partitions.min" odradek_journal_partitions_min: Count = 1, range(1, 1_000_000),
            fixed,
            "Partitions of a core that have to be written to within 100 ms for small appends to be made durable in the journal.";
        "log.retention.check.interval.ms" log_retention_check_interval_ms: Millis = 300_000, min(1),
            fixed,
            "How often partitions look for segments to delete; the first time 30 seconds after the start.";
        "log.cleaner.dedupe.buffer.size" log_cleaner_dedupe_buffer_size: Bytes = 134_217_728,
            min(1_048_576), dynamic,
            "Memory over all cores, taken while a log is compacted, for its keys: 32 bytes each. A log with more of them is compacted in several passes.";
        "log.cleaner.io.max.bytes.per.second" log_cleaner_io_max_bytes_per_second: Double = 1.7976931348623157e308,
            dynamic,
            "Most bytes per second that compaction reads and writes, over all cores; whatever it says, compaction takes an eighth of a core's time, and more only for logs of which over half are dirty or that are overdue: up to half.";
        "replica.alter.log.dirs.io.max.bytes.per.second" replica_alter_log_dirs_io_max_bytes_per_second: Bytes = 9_223_372_036_854_775_807,
            min(0), dynamic,
            "Most bytes per second that are copied of partitions on their way from one log directory to another, over all cores; whatever it says, that takes half of a core's time at most.";
        "log.cleaner.backoff.ms" log_cleaner_backoff_ms: Millis = 15_000, min(0), dynamic,
            "How often each core looks for a log to compact when there was none.";
    }

    "Replicas" {
        "replica.lag.time.max.ms" replica_lag_time_max_ms: Millis = 30_000, min(1), fixed,
            "How long a follower may lack what its leader has before it leaves the in-sync replicas.";
        "replica.fetch.wait.max.ms" replica_fetch_wait_max_ms: IntMillis = 500, min(0), fixed,
            "How long a leader may let a follower wait for new records.";
        "replica.fetch.min.bytes" replica_fetch_min_bytes: IntBytes = 1, min(0), fixed,
            "Bytes that a leader is to have for a follower before it answers.";
        "replica.fetch.max.bytes" replica_fetch_max_bytes: IntBytes = 1_048_576, min(0), fixed,
            "Bytes of one partition that a follower asks for at a time; one batch always.";
        "replica.fetch.response.max.bytes" replica_fetch_response_max_bytes: IntBytes = 10_485_760,
            min(0), fixed,
            "Bytes of all partitions that a follower asks for at a time; one batch always.";
        "replica.fetch.backoff.ms" replica_fetch_backoff_ms: IntMillis = 1_000, min(0), fixed,
            "How long a follower leaves a partition in peace whose leader answered with an error, or a leader that it does not reach.";
        "leader.replication.throttled.rate" leader_replication_throttled_rate: Bytes = 9_223_372_036_854_775_807,
            min(0), dynamic,
            "Most bytes per second that this broker sends to followers that are not in sync, from its own replicas that `leader.replication.throttled.replicas` names.";
        "follower.replication.throttled.rate" follower_replication_throttled_rate: Bytes = 9_223_372_036_854_775_807,
            min(0), dynamic,
            "Most bytes per second that this broker asks for of replicas that `follower.replication.throttled.replicas` names and that are not in sync.";
    }

    "Groups" {
        "group.min.session.timeout.ms" group_min_session_timeout_ms: IntMillis = 6_000,
            range(1, 2_147_483_647), fixed,
            "Shortest session that a member of a group may ask for: how long it may be silent before it is taken for dead.";
        "group.max.session.timeout.ms" group_max_session_timeout_ms: IntMillis = 1_800_000,
            range(1, 2_147_483_647), fixed,
            "Longest session that a member of a group may ask for.";
        "group.initial.rebalance.delay.ms" group_initial_rebalance_delay_ms: IntMillis = 3_000,
            min(0), fixed,
            "How long a group without members waits for others when the first one comes; longer with each that does.";
        "group.max.size" group_max_size: Count = 2_147_483_647, min(1), fixed,
            "Most members of a group.";
        "group.consumer.session.timeout.ms" group_consumer_session_timeout_ms: IntMillis = 45_000,
            min(1), fixed,
            "How long a member of a consumer group (KIP-848) may be silent before it is taken for dead.";
        "group.consumer.heartbeat.interval.ms" group_consumer_heartbeat_interval_ms: IntMillis = 5_000,
            min(1), fixed,
            "How often members of consumer groups are asked to send heartbeats.";
        "group.consumer.max.size" group_consumer_max_size: Count = 2_147_483_647, min(1), fixed,
            "Most members of a consumer group.";
        "group.consumer.assignors" group_consumer_assignors: List = "uniform,range",
            one_of(&["uniform", "range"]), fixed,
            "Assignors that members of consumer groups may ask for; the first one where they do not.";
        "group.consumer.assignment.interval.ms" group_consumer_assignment_interval_ms: IntMillis = 1_000,
            min(0), dynamic,
            "How long a consumer group goes on with an assignment before it is computed again; 0 for no wait. `group.consumer.min.assignment.interval.ms` and `group.consumer.max.assignment.interval.ms` bound it.";
        "group.consumer.regex.refresh.interval.ms" group_consumer_regex_refresh_interval_ms: IntMillis = 600_000,
            min(10_000), fixed,
            "How often regular expressions of consumer groups are looked through although no topic has come or gone.";
        "group.consumer.migration.policy" group_consumer_migration_policy: Text = "bidirectional",
            checked(migration_policy, MIGRATION_POLICIES), fixed,
            "Which groups with members may change their protocol while these go on: classic ones to KIP-848's (`upgrade`), back (`downgrade`), both (`bidirectional`) or none (`disabled`).";
        "odradek.group.memory.bytes" odradek_group_memory_bytes: Bytes = 268_435_456, min(1_048_576), fixed,
            "Memory over all cores for groups, their members and offsets; beyond it new ones are refused.";
        "offset.metadata.max.bytes" offset_metadata_max_bytes: Count = 4_096, min(0), fixed,
            "Longest note that a client may attach to an offset, in UTF-16 units as in Kafka.";
        "offsets.commit.timeout.ms" offsets_commit_timeout_ms: IntMillis = 5_000, min(1), fixed,
            "How long a commit may wait until it is durable before its client is told to try again.";
        "offsets.load.buffer.size" offsets_load_buffer_size: Count = 5_242_880, min(1), fixed,
            "Bytes that are read at a time when groups are loaded; one batch always.";
        "offsets.retention.minutes" offsets_retention_minutes: Count = 10_080, min(1), fixed,
            "How long the offsets of a group are kept after its last member has gone, or for topics that it does not read any more.";
        "offsets.retention.check.interval.ms" offsets_retention_check_interval_ms: Millis = 600_000, min(1),
            fixed,
            "How often offsets are looked through for those to forget.";
        "offsets.topic.num.partitions" offsets_topic_num_partitions: Count = 50, min(1), fixed,
            "Partitions of `__consumer_offsets` when it is created; not to be changed later.";
        "offsets.topic.replication.factor" offsets_topic_replication_factor: Short = 3, range(1, 32_767), fixed,
            "Replicas of `__consumer_offsets` when it is created. If this is set, the topic waits for as many brokers, as in Kafka. If not, it takes fewer from 10 s after the broker has joined. A node that is its own only controller never waits.";
        "offsets.topic.segment.bytes" offsets_topic_segment_bytes: IntBytes = 104_857_600, min(1_048_576), fixed,
            "`segment.bytes` of `__consumer_offsets` when it is created.";
        "offsets.topic.compression.codec" offsets_topic_compression_codec: Count = 0, range(0, 4), fixed,
            "Compression of what groups write: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd.";
    }

    "Transactions" {
        "odradek.transaction.memory.bytes" odradek_transaction_memory_bytes: Bytes = 67_108_864, min(1_048_576),
            fixed,
            "Memory over all cores for transactional ids and the partitions of their transactions; beyond it new ones are refused.";
        "transaction.max.timeout.ms" transaction_max_timeout_ms: IntMillis = 900_000, min(1), fixed,
            "Longest time that a producer may ask for until its open transaction is aborted.";
        "transaction.partition.verification.enable" transaction_partition_verification_enable: Bool = true,
            fixed,
            "Whether a partition asks the coordinator about a transaction of an older client before it takes the first records. Without it, delayed records can begin a transaction that nobody ends.";
        "transactional.id.expiration.ms" transactional_id_expiration_ms: IntMillis = 604_800_000, min(1), fixed,
            "How long a transactional id is remembered after its last transaction.";
        "transaction.remove.expired.transaction.cleanup.interval.ms"
            transaction_remove_expired_transaction_cleanup_interval_ms: IntMillis = 3_600_000, min(1), fixed,
            "How often transactional ids are looked through for those to forget.";
        "transaction.state.log.load.buffer.size" transaction_state_log_load_buffer_size: Count = 5_242_880,
            min(1), fixed,
            "Bytes that are read at a time when transactional ids are loaded; one batch always.";
        "transaction.state.log.min.isr" transaction_state_log_min_isr: Count = 2, min(1), fixed,
            "`min.insync.replicas` of `__transaction_state` when it is created; at most its replicas.";
        "transaction.state.log.num.partitions" transaction_state_log_num_partitions: Count = 50, min(1), fixed,
            "Partitions of `__transaction_state` when it is created; not to be changed later.";
        "transaction.state.log.replication.factor" transaction_state_log_replication_factor: Short = 3,
            range(1, 32_767), fixed,
            "Replicas of `__transaction_state` when it is created. If this is set, the topic waits for as many brokers, as in Kafka. If not, it takes fewer from 10 s after the broker has joined. A node that is its own only controller never waits.";
        "transaction.state.log.segment.bytes" transaction_state_log_segment_bytes: IntBytes = 104_857_600,
            min(1_048_576), fixed,
            "`segment.bytes` of `__transaction_state` when it is created.";
    }

    "Metadata" {
        "metadata.log.max.record.bytes.between.snapshots" metadata_log_max_record_bytes_between_snapshots: Bytes = 20_971_520,
            min(1), fixed,
            "Bytes of metadata records after which a snapshot is written.";
        "metadata.log.max.snapshot.interval.ms" metadata_log_max_snapshot_interval_ms: Millis = 3_600_000,
            min(0), fixed,
            "Time after which a snapshot is written if there are records since the last; 0 leaves it to the bytes.";
        "metadata.log.segment.bytes" metadata_log_segment_bytes: IntBytes = 1_073_741_824,
            min(8_388_608), fixed,
            "Size at which a segment of the metadata log is closed.";
        "metadata.log.segment.ms" metadata_log_segment_ms: Millis = 604_800_000, min(1), fixed,
            "Age at which a segment of the metadata log is closed.";
        "metadata.max.retention.bytes" metadata_max_retention_bytes: LimitBytes = 104_857_600, fixed,
            "Size of metadata log and snapshots above which old ones go; one snapshot always stays.";
        "metadata.max.retention.ms" metadata_max_retention_ms: LimitMillis = 604_800_000, fixed,
            "Age at which metadata log and snapshots go; one snapshot always stays.";
        "metadata.max.idle.interval.ms" metadata_max_idle_interval_ms: IntMillis = 500, min(0), fixed,
            "How often an idle controller writes an empty record; 0 for never.";
    }

    "Cores and memory" {
        "cores.count" cores_count: Count = 0, range(0, 1_024), fixed,
            "Cores to run on, one thread each; 0 is one for each of `cores.cpus`, or for each CPU that the process may use but one, which is left to the kernel and to other programs.";
        "cores.cpus" cores_cpus: Text = "", checked(cpus, CPUS), fixed,
            "CPUs that the cores are pinned to, as `0-3,8`; empty leaves the threads to the scheduler.";
        "cores.numa.node" cores_numa_node: Int = -1, range(-1, 1_023), fixed,
            "NUMA node to stay in: cores are pinned to its CPUs, and their memory is its own; -1 for all. To use several nodes, run a broker on each.";
        "cores.interrupts.cpus" cores_interrupts_cpus: Text = "", checked(cpus, CPUS), fixed,
            "CPUs that the devices' interrupts are sent to when the broker starts, as `0,4`, so that they do not disturb pinned cores; needs root. Empty leaves them where they are.";
        "cores.spin.us" cores_spin_us: Count = 0, range(0, 1_000_000), fixed,
            "Microseconds for which a pinned core that has nothing to do looks for work before it sleeps: shorter waits, more CPU.";
        "cores.memory.bytes" cores_memory_bytes: Bytes = 402_653_184, min(33_554_432), fixed,
            "Memory for cache, requests and responses over all cores; taken as it is needed. Where it is not set, it is at most half of the memory that the process may use: that of the machine, or of its container. The three keys below divide it.";
        "cores.io.memory.bytes" cores_io_memory_bytes: LimitBytes = -1, range(-1, 1_073_741_824), fixed,
            "Most memory of idle buffers for device I/O that each core keeps for the next writes, beside `cores.memory.bytes`; none is taken at start, and what rests goes back to the system within seconds. -1 is 32 MiB over all cores, and 1 to 16 MiB for one. Rounded down to a power of two.";
        "odradek.cache.bytes" odradek_cache_bytes: LimitBytes = -1, min(-1), fixed,
            "Memory over all cores for the newest records of each partition; -1 is five eighths of `cores.memory.bytes`.";
        "queued.max.request.bytes" queued_max_request_bytes: LimitBytes = -1, min(-1), fixed,
            "Memory over all cores for requests above 64 KiB that are arriving or waiting; -1 is an eighth of `cores.memory.bytes`. A request above a core's share waits until it has the share alone.";
        "odradek.fetch.pinned.bytes" odradek_fetch_pinned_bytes: LimitBytes = -1, min(-1), fixed,
            "Memory over all cores for records in responses that clients have not taken yet; -1 is a quarter of `cores.memory.bytes`. Where neither is set a large machine has more: 64 MiB for each core, as far as a 32nd of its memory goes.";
        "odradek.fetch.pinned.connection.bytes" odradek_fetch_pinned_connection_bytes: LimitBytes = -1,
            min(-1), fixed,
            "The same for one connection; -1 is half of a core's share.";
    }

    "Logging" {
        "log.format" log_format: LogFormat = "text", one_of(LogFormat::NAMES), fixed,
            "Form of Odradek's own log lines.";
        "log.level" log_level: LogLevel = "info", one_of(LogLevel::NAMES), fixed,
            "Least severe log lines that are written.";
    }

    "Secrets outside the configuration" {
        "config.providers" config_providers: List = "", fixed,
            "Names of providers for references such as `${file:PATH:KEY}` in other values. `config.providers.NAME.class` is Kafka's `FileConfigProvider`, `DirectoryConfigProvider` or `EnvVarConfigProvider`.";
    }

    "Metrics and health" {
        "odradek.admin.listener" odradek_admin_listener: Text = "127.0.0.1:9644",
            checked(admin_listener, ADMIN_LISTENER), fixed,
            "Address for `/metrics`, `/healthz` and `/readyz` over HTTP, as `HOST:PORT`: port 0 takes any free port, empty is none. Without `odradek.admin.token` the port needs no login. If the address is in use, the broker does not start. If the default address is in use, it starts without the port, so that several brokers run on one machine.";
        "odradek.admin.tls" odradek_admin_tls: Bool = false, fixed,
            "Whether `odradek.admin.listener` speaks HTTPS, with the certificate of `ssl.keystore.location`. Keys that begin with `listener.name.odradek_admin.ssl.` give it another, or make it ask for client certificates.";
        "odradek.metrics.topics.max" odradek_metrics_topics_max: Count = 500, range(0, 100_000), fixed,
            "Topics that have metrics of their own; those of the rest are added up as `topic=\"other\"`.";
        "odradek.metrics.lags.max" odradek_metrics_lags_max: Count = 1_000, range(0, 100_000), fixed,
            "Pairs of group and topic whose lag is told; of the rest only how many there are.";
    }
}

const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer, or empty";
const REPLICA_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector, or empty";
const SUPER_USERS: &str = "a list of `User:name`, with semicolons between them";
const CLUSTER_ID: &str = "1 to 255 characters without blanks";
const LOG_DIRS: &str = "a list of directories";
const VOTERS: &str = "a list of `ID@HOST:PORT`";
const BOOTSTRAP_SERVERS: &str = "a list of `HOST:PORT`";
const LISTENERS: &str = "a list of `NAME://HOST:PORT`, IPv6 in brackets";
const PROTOCOL_MAP: &str = "a list of `NAME:PROTOCOL`";
const ADMIN_LISTENER: &str = "`HOST:PORT`, IPv6 in brackets, or empty";
const MIGRATION_POLICIES: &str =
    "one of (case insensitive): DISABLED, DOWNGRADE, UPGRADE, BIDIRECTIONAL";

fn replica_selector(value: &Value) -> Result<(), Problem> {
    match value {
        Value::Text(class)
            if !class.is_empty() && !REPLICA_SELECTOR.starts_with(&format!("{class},")) =>
        {
            let text = format!("Java classes cannot be loaded; set it to {REPLICA_SELECTOR}");
            Err(Problem::Text(text))
        }
        _ => Ok(()),
    }
}

fn migration_policy(value: &Value) -> Result<(), Problem> {
    let Value::Text(policy) = value else { return Ok(()) };
    let names = ["disabled", "downgrade", "upgrade", "bidirectional"];
    match names.iter().any(|name| name.eq_ignore_ascii_case(policy)) {
        true => Ok(()),
        false => Err(Problem::Text(format!("String must be {MIGRATION_POLICIES}"))),
    }
}

fn authorizer(value: &Value) -> Result<(), Problem> {
    match value {
        Value::Text(class)
            if !class.is_empty() && !AUTHORIZER.starts_with(&format!("{class},")) =>
        {
            Err(Problem::Text(format!("Java classes cannot be loaded; set it to {AUTHORIZER}")))
        }
        _ => Ok(()),
    }
}

fn super_users(value: &Value) -> Result<(), Problem> {
    let Value::Text(users) = value else { return Ok(()) };
    let mut users = users.split(';').map(str::trim).filter(|user| !user.is_empty());
    // With a comma between them, two users would be one with an odd name.
    let is_wrong = |user: &&str| !user.starts_with("User:") || user.contains(",User:");
    match users.find(is_wrong) {
        Some(user) => Err(Problem::Text(format!("{user} is not a user; write {SUPER_USERS}"))),
        None => Ok(()),
    }
}

const ADDRESS_COUNTS: &str = "a list of `IP:COUNT`, without host names";
const CPUS: &str = "a list of CPU numbers and ranges, as `0-3,8`";

/// `kafka-storage format` takes any text; usual are 22 characters of base64url.
fn cluster_id(value: &Value) -> Result<(), Problem> {
    let Value::Text(id) = value else { return Ok(()) };
    if (1..=255).contains(&id.len()) && !id.contains(|c: char| c.is_whitespace() || c.is_control())
    {
        return Ok(());
    }
    Err(Problem::Text(format!("Value must be {CLUSTER_ID}")))
}

fn log_dirs(value: &Value) -> Result<(), Problem> {
    let Value::List(dirs) = value else { return Ok(()) };
    if dirs.is_empty() || dirs.iter().any(String::is_empty) {
        let text = "At least one directory must be named, and none may be empty";
        return Err(Problem::Text(text.to_owned()));
    }
    // Each of these would make a directory of that name where the broker was started.
    let typed_for_others = |dir: &&String| {
        dir.starts_with(['"', '\'', '[', '$']) || *dir == "~" || dir.starts_with("~/")
    };
    match dirs.iter().find(typed_for_others) {
        Some(dir) => Err(Problem::Text(format!(
            "{dir} is taken as it stands, without quotes, ~ or variables; write the whole path \
             (./{dir} if that is its name)"
        ))),
        None => Ok(()),
    }
}

fn voters(value: &Value) -> Result<(), Problem> {
    let Value::List(voters) = value else { return Ok(()) };
    voters.iter().try_for_each(|it| quorum::parse_voter(it).map(drop)).map_err(Problem::Text)
}

fn bootstrap_servers(value: &Value) -> Result<(), Problem> {
    let Value::List(servers) = value else { return Ok(()) };
    servers.iter().try_for_each(|it| listener::parse_server(it).map(drop)).map_err(Problem::Text)
}

fn listeners(value: &Value) -> Result<(), Problem> {
    let Value::List(parts) = value else { return Ok(()) };
    listener::parse_addresses(parts).map(drop).map_err(Problem::Text)
}

fn protocol_map(value: &Value) -> Result<(), Problem> {
    let Value::Text(text) = value else { return Ok(()) };
    listener::parse_protocol_map(text).map(drop).map_err(Problem::Text)
}

fn admin_listener(value: &Value) -> Result<(), Problem> {
    let Value::Text(text) = value else { return Ok(()) };
    if text.is_empty() {
        return Ok(());
    }
    let parsed = listener::parse_host_port(text);
    parsed.map(drop).map_err(|why| Problem::Text(format!("{why}; write {ADMIN_LISTENER}")))
}

fn address_counts(value: &Value) -> Result<(), Problem> {
    let Value::Text(text) = value else { return Ok(()) };
    match crate::value::address_counts(text).all(|entry| entry.is_some()) {
        true => Ok(()),
        false => Err(Problem::Text(format!("Value must be {ADDRESS_COUNTS}"))),
    }
}

fn cpus(value: &Value) -> Result<(), Problem> {
    let Value::Text(text) = value else { return Ok(()) };
    crate::cpus::parse(text).map(drop).ok_or_else(|| Problem::Text(format!("Value must be {CPUS}")))
}
