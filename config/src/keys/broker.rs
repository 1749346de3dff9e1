//! Broker keys that the broker's code reads directly.

mod checks;

use self::checks::{
    ADDRESS_COUNTS, ADMIN_LISTENER, AUDIT_LOG, AUTHORIZER, BOOTSTRAP_SERVERS, CLUSTER_ID, CPUS,
    LISTENERS, LOG_DIRS, MIGRATION_POLICIES, PROTOCOL_MAP, REPLICA_SELECTOR, SUPER_USERS, VOTERS,
    address_counts, admin_listener, audit_log, authorizer, bootstrap_servers, cluster_id, cpus,
    listeners, log_dirs, metadata_log_dir, migration_policy, protocol_map, replica_selector,
    super_users, voters,
};
use super::keys;
use crate::choice::{IoMode, LogFormat, LogLevel};

keys! {
    /// Keys of a broker, in the order of [`Settings`]'s fields.
    table BROKER;

    /// The complete configuration of one broker, with every default filled in.
    ///
    /// Milliseconds are `i64`, bytes are `u64`, `None` is "no limit" or "not set". Listeners are
    /// better read from [`Config::listeners`](crate::Config::listeners), memory from
    /// [`Config::core_memory`](crate::Config::core_memory).
    struct Settings;

    "Node" {
        "node.id" node_id: Int = 1, min(0), fixed,
            "Id of this node, unique within its cluster.";
        "cluster.id" cluster_id: OptText, checked(cluster_id, CLUSTER_ID), fixed,
            example("MkU3OEVBNTcwNTJENDM2Qg"),
            "Id of the cluster. It is stored when the data directory is first used, and \
             generated if not set. Afterwards it must match the stored id.";
        "process.roles" process_roles: List = "broker,controller",
            one_of(&["broker", "controller"]), fixed,
            "Roles of this node: a broker serves clients, a controller votes in the metadata \
             quorum. A node can have both.";
        "odradek.cluster" odradek_cluster: Bool = false, fixed,
            "Whether other nodes may join this one, as with `--cluster`. Unless `listeners` has a \
             controller listener, the node opens one on the port after its inter-broker \
             listener. With empty log directories it rejoins its former cluster, or else begins \
             a new one.";
        "odradek.join" odradek_join: List = "", checked(bootstrap_servers, BOOTSTRAP_SERVERS), fixed,
            example("10.0.0.1:9092"),
            "Inter-broker addresses of nodes of the cluster to join, as with `--join`. The \
             controller gives the node its id, unless `node.id` is set. The node opens a \
             controller listener as for `odradek.cluster`.";
        "odradek.cluster.listen.ms" odradek_cluster_listen_ms: IntMillis = 3_000, min(0), fixed,
            "How long an empty node with `odradek.cluster` listens for its former cluster before \
             it begins a new one. Keep it above `controller.quorum.fetch.timeout.ms`.";
        "broker.rack" broker_rack: OptText, fixed, example("rack-1"),
            "Rack or availability zone of this node.";
        "log.dirs" log_dirs: List = "./data", checked(log_dirs, LOG_DIRS), fixed,
            "Directories that hold the data; partitions are spread over them.";
        "metadata.log.dir" metadata_log_dir: OptText, checked(metadata_log_dir, "a directory"), fixed,
            example("./data"),
            "Directory that holds the cluster's metadata. If not set, the first of `log.dirs` \
             holds it.";
        "cordoned.log.dirs" cordoned_log_dirs: List = "",
            checked(super::cordon::check_value, "entries of `log.dirs`, or `*` for all"), per_broker,
            "Log directories that get no new replicas. A broker whose directories are all \
             cordoned gets none at all. `odradek node drain` sets it.";
    }

    "Listeners" {
        "listeners" listeners: List = "PLAINTEXT://127.0.0.1:9092",
            checked(listeners, LISTENERS), fixed,
            "Addresses to listen on, as `NAME://HOST:PORT`. An empty host means all addresses of \
             the machine, and port 0 any free port. Kafka listens on all addresses by default; \
             Odradek listens on loopback only, because the default listener has no \
             authentication.";
        "advertised.listeners" advertised_listeners: List, checked(listeners, LISTENERS), fixed,
            example("PLAINTEXT://127.0.0.1:9092"),
            "Addresses that clients should connect to, by listener name. If not set, `listeners` \
             is used, with this machine's name in place of an empty host. Port 0 means the port \
             that was bound.";
        "listener.security.protocol.map" listener_security_protocol_map: Text = "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT",
            checked(protocol_map, PROTOCOL_MAP), fixed,
            "Security protocol of each listener name, as `NAME:PROTOCOL`. SSL is TLS with \
             optional client certificates, SASL_SSL is SASL authentication over TLS, and \
             SASL_PLAINTEXT is SASL authentication without TLS.";
        "inter.broker.listener.name" inter_broker_listener_name: OptText, fixed, example("PLAINTEXT"),
            "Name of the listener that brokers use to connect to each other. On these \
             connections the broker presents that listener's certificate, and authenticates as \
             the `username` or `principal` in that listener's `sasl.jaas.config`.";
        "security.inter.broker.protocol" security_inter_broker_protocol: Text = "PLAINTEXT",
            one_of(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]), fixed,
            "Alternative to `inter.broker.listener.name`: brokers connect to each other on the \
             listener that is named after this protocol.";
        "sasl.mechanism.inter.broker.protocol" sasl_mechanism_inter_broker_protocol: Text = "GSSAPI",
            one_of(&["GSSAPI", "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "EXTERNAL"]), fixed,
            "SASL mechanism that this broker uses to authenticate to other brokers, if their \
             listener uses SASL. EXTERNAL is a login by certificate; see `odradek.node.subject`.";
        "sasl.mechanism.controller.protocol" sasl_mechanism_controller_protocol: Text = "GSSAPI",
            one_of(&["GSSAPI", "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "EXTERNAL"]), fixed,
            "SASL mechanism that this node uses to authenticate to controllers, if their \
             listener uses SASL. The user is the `username` in that listener's \
             `sasl.jaas.config`.";
    }

    "Logins" {
        "sasl.enabled.mechanisms" sasl_enabled_mechanisms: List = "GSSAPI",
            one_of(&["GSSAPI", "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"]), fixed,
            "SASL mechanisms that listeners offer. It can also be set for one listener, as \
             `listener.name.<name>.sasl.enabled.mechanisms`. The default, GSSAPI, is Kerberos, \
             and needs a keytab.";
        "sasl.kerberos.service.name" sasl_kerberos_service_name: OptText, per_broker,
            example("kafka"),
            "First part of the other nodes' Kerberos principals. The default is the JAAS option \
             `serviceName`, or else the first part of this node's principal. It can also be set \
             for one listener. Only the static value takes effect.";
        "sasl.kerberos.principal.to.local.rules" sasl_kerberos_principal_to_local_rules: List = "DEFAULT",
            per_broker,
            "Rules that map a Kerberos principal to a user name. `DEFAULT` gives the first part \
             of a principal in the default realm. It can also be set for one listener. A dynamic \
             value that the metadata already has applies, and can be deleted. A node that uses \
             Kerberos rejects a new one.";
        "connections.max.reauth.ms" connections_max_reauth_ms: Millis = 0, min(0), fixed,
            "Lifetime of a SASL session: a client that does not re-authenticate in time is \
             disconnected. 0 means no limit. It can also be set for one listener, or for one \
             mechanism of a listener.";
        "connection.failed.authentication.delay.ms" connection_failed_authentication_delay_ms: IntMillis = 100,
            min(0), fixed,
            "Delay of the response to a failed authentication, which slows down password guessing.";
        "sasl.server.max.receive.size" sasl_server_max_receive_size: IntBytes = 524_288, min(1), fixed,
            "Largest request accepted from a client that has not authenticated yet.";
    }

    "Tokens" {
        "sasl.oauthbearer.jwks.endpoint.url" sasl_oauthbearer_jwks_endpoint_url: OptText, fixed,
            example("https://login.example.com/keys"),
            "URL of the JWKS with the keys that verify OAUTHBEARER tokens: `https://…`, \
             `http://…` or `file:///…`. This and the OAUTHBEARER settings below can also be set \
             for one listener, as \
             `listener.name.<name>.oauthbearer.sasl.oauthbearer.jwks.endpoint.url`.";
        "sasl.oauthbearer.jwks.endpoint.refresh.ms" sasl_oauthbearer_jwks_endpoint_refresh_ms: Millis = 3_600_000,
            min(1), fixed,
            "How often the JWKS is fetched. A token signed with an unknown key triggers an \
             immediate fetch, at most once a minute. A changed file is reloaded within seconds.";
        "odradek.oauth.jwks.max.stale.ms" oauth_jwks_max_stale_ms: Millis = 604_800_000, min(0), fixed,
            "How long the last signing keys stay in use while the JWKS cannot be fetched or read. \
             After that all tokens are rejected, because the provider may have revoked a key.";
        "sasl.oauthbearer.expected.audience" sasl_oauthbearer_expected_audience: List = "", fixed, example("odradek"),
            "Accepted audiences: a token must name one of them. If not set, tokens that name any \
             audience are rejected.";
        "sasl.oauthbearer.allow.unverified.audience" sasl_oauthbearer_allow_unverified_audience: Bool = false, fixed,
            "Whether tokens for any audience, so also for other services, are accepted if none is expected.";
        "sasl.oauthbearer.expected.issuer" sasl_oauthbearer_expected_issuer: OptText, fixed,
            example("https://login.example.com"),
            "Issuer that a token must name. A listener with OAUTHBEARER needs it, because \
             providers may sign the tokens of all their tenants with the same keys.";
        "sasl.oauthbearer.allow.unverified.issuer" sasl_oauthbearer_allow_unverified_issuer: Bool = false, fixed,
            "Whether a node may start without an expected issuer, and then accepts tokens of any issuer.";
        "sasl.oauthbearer.clock.skew.seconds" sasl_oauthbearer_clock_skew_seconds: Count = 30, fixed,
            "Allowed difference between the clocks of this broker and the token issuer.";
        "sasl.oauthbearer.sub.claim.name" sasl_oauthbearer_sub_claim_name: Text = "sub", fixed,
            "Name of the token claim that holds the user name.";
        "sasl.oauthbearer.scope.claim.name" sasl_oauthbearer_scope_claim_name: Text = "scope", fixed,
            "Name of the token claim that holds the scope.";
        "odradek.oauth.groups.claim" oauth_groups_claim: OptText, fixed, example("groups"),
            "The token claim with the user's groups, which ACLs name as `Group:NAME`: a top-level \
             name, or a JSON pointer such as `/realm_access/roles`. If not set, users have no groups.";
        "odradek.oauth.trusted.users" oauth_trusted_users: List = "", fixed, example("alice"),
            "Names, without `User:`, that a token may have although they belong to a user with a \
             password, a node or a super user. Whoever has such a name at the provider is that user here.";
        "delegation.token.max.lifetime.ms" delegation_token_max_lifetime_ms: Millis = 604_800_000, min(1), fixed,
            "Maximum lifetime of a delegation token, including renewals. Delegation tokens are \
             enabled by setting `delegation.token.secret.key`.";
        "delegation.token.expiry.time.ms" delegation_token_expiry_time_ms: Millis = 86_400_000, min(1), fixed,
            "How long a delegation token is valid before it must be renewed.";
        "delegation.token.expiry.check.interval.ms" delegation_token_expiry_check_interval_ms: Millis = 3_600_000,
            min(1), fixed,
            "How often expired delegation tokens are removed.";
    }

    "Permissions" {
        "authorizer.class.name" authorizer_class_name: Text = "",
            checked(authorizer, AUTHORIZER), fixed,
            "Set it to `org.apache.kafka.metadata.authorizer.StandardAuthorizer` to authorize \
             requests by the cluster's ACLs. If it is empty, every client may do everything.";
        "super.users" super_users: Text = "", checked(super_users, SUPER_USERS), fixed,
            "Users who may do everything, as `User:alice;User:bob`.";
        "allow.everyone.if.no.acl.found" allow_everyone_if_no_acl_found: Bool = false, fixed,
            "Whether everyone has full access to a resource that has no ACL. Once a resource has \
             an ACL, only its ACLs grant access.";
    }

    "Quotas" {
        "quota.window.num" quota_window_num: Count = 11, range(1, 3_600), fixed,
            "Number of quota windows of `quota.window.size.seconds`. A client that has been idle \
             may use the quota of all but one window in a single burst.";
        "quota.window.size.seconds" quota_window_size_seconds: Count = 1, range(1, 3_600), fixed,
            "Length of a quota window. It is also the longest throttle time for a client that \
             exceeds its `request_percentage`.";
        "controller.quota.window.num" controller_quota_window_num: Count = 11, range(1, 3_600), fixed,
            "Number of quota windows for `controller_mutation_rate`. A client may use the quota \
             of this many windows in a single burst.";
        "controller.quota.window.size.seconds" controller_quota_window_size_seconds: Count = 1,
            range(1, 3_600), fixed,
            "Length of the windows for `controller_mutation_rate`.";
    }

    "Cluster" {
        "controller.listener.names" controller_listener_names: List, fixed, example("CONTROLLER"),
            "Names of the controller listeners. On a controller they select entries of \
             `listeners`; on a broker they select among the controllers' addresses.";
        "controller.quorum.voters" controller_quorum_voters: List, checked(voters, VOTERS), fixed,
            example("1@localhost:9093"),
            "Controllers of the cluster, as `ID@HOST:PORT`.";
        "controller.quorum.bootstrap.servers" controller_quorum_bootstrap_servers: List,
            checked(bootstrap_servers, BOOTSTRAP_SERVERS), fixed, example("localhost:9093"),
            "Controllers from which this node discovers the quorum, as `HOST:PORT`. Ignored if \
             `controller.quorum.voters` is set.";
        "replica.selector.class" replica_selector_class: OptText,
            checked(replica_selector, REPLICA_SELECTOR), fixed,
            example("org.apache.kafka.common.replica.RackAwareReplicaSelector"),
            "Selects the replica that a consumer reads from. With \
             `org.apache.kafka.common.replica.RackAwareReplicaSelector`, a consumer is sent to \
             an in-sync replica whose `broker.rack` matches its `client.rack`. If not set, all \
             consumers read from the leader.";
        "broker.heartbeat.interval.ms" broker_heartbeat_interval_ms: IntMillis = 2_000, min(1), fixed,
            "How often a broker sends a heartbeat to the controller.";
        "broker.session.timeout.ms" broker_session_timeout_ms: IntMillis = 9_000, min(1), fixed,
            "How long the controller waits for a broker's heartbeat before it fences the broker \
             and moves its leaderships to other brokers.";
        "auto.leader.rebalance.enable" auto_leader_rebalance_enable: Bool = true, fixed,
            "Whether the controller moves leadership back to the preferred leader of each \
             partition.";
        "leader.imbalance.check.interval.seconds" leader_imbalance_check_interval_seconds: Long = 300,
            min(1), fixed,
            "How often the controller checks for partitions that are not led by their preferred \
             leader. If this is not set, a preferred leader takes over five seconds after it is \
             back in sync.";
        "odradek.balance.enable" odradek_balance_enable: Bool = false, dynamic,
            "Whether the controller moves replicas and leaders whenever the brokers are uneven. \
             Set it for all brokers, as `odradek balance --continuous on` does.";
        "odradek.balance.interval.ms" odradek_balance_interval_ms: Millis = 300_000, min(1_000), dynamic,
            "How often the controller checks whether the brokers are even, if \
             `odradek.balance.enable` is set.";
        "odradek.balance.bytes.per.second" odradek_balance_bytes_per_second: Bytes = 52_428_800,
            min(1_024), dynamic,
            "How fast a broker copies the replicas that the controller moves to it, and the default \
             throttle of `odradek balance`, `node drain` and `node remove`. It is raised for \
             partitions that grow too fast for it.";
        "odradek.moves.replaced" odradek_moves_replaced: Text = "", per_broker,
            "The throttle rates and the cordon that a command has replaced on this broker, so that \
             they are put back even if the command is killed. Only the commands set it.";
        "log.dir.failure.timeout.ms" log_dir_failure_timeout_ms: Millis = 30_000, min(1), fixed,
            "How long a file operation may take before its log directory counts as failed; less \
             than a second counts as one. Also how long a broker tries to report a failed log \
             directory to the controller while it leads a replicated partition in that directory. \
             After this time the broker shuts down.";
        "initial.broker.registration.timeout.ms" initial_broker_registration_timeout_ms: IntMillis = 60_000,
            min(1), fixed,
            "How long a starting broker tries to register with the controller before it exits. \
             Unless it is set, a node that is a controller too, or that joins by `odradek.join`, \
             waits for the other nodes without a limit.";
        "controller.quorum.auto.join.enable" controller_quorum_auto_join_enable: Bool = false, fixed,
            "Whether a controller that is not a voter adds itself to the quorum. A controller \
             that is listed in `controller.quorum.voters` always does.";
        "controller.quorum.election.timeout.ms" controller_quorum_election_timeout_ms: IntMillis = 1_000,
            min(1), fixed,
            "How long a controller without a known leader waits before it starts an election. \
             The actual wait is random, up to twice this value.";
        "controller.quorum.election.backoff.max.ms" controller_quorum_election_backoff_max_ms: IntMillis = 1_000,
            min(1), fixed,
            "Longest backoff after an election without a winner.";
        "controller.quorum.fetch.timeout.ms" controller_quorum_fetch_timeout_ms: IntMillis = 2_000,
            min(1), fixed,
            "How long a controller keeps following a quorum leader that does not respond to its \
             fetches.";
        "controller.quorum.request.timeout.ms" controller_quorum_request_timeout_ms: IntMillis = 2_000,
            min(1), fixed,
            "How long a node waits for a controller's response before it retries the request.";
        "controller.quorum.retry.backoff.ms" controller_quorum_retry_backoff_ms: IntMillis = 20,
            min(0), fixed,
            "Backoff before a failed request to a controller is retried.";
        "controller.quorum.fetch.max.bytes" controller_quorum_fetch_max_bytes: IntBytes = 1_048_576,
            min(1), fixed,
            "Maximum bytes of the metadata log in one fetch response. At least one batch is \
             always returned.";
        "controller.quorum.fetch.snapshot.max.bytes" controller_quorum_fetch_snapshot_max_bytes: IntBytes = 1_048_576,
            min(1), fixed,
            "Maximum bytes of a metadata snapshot in one response.";
    }

    "Topics" {
        "num.partitions" num_partitions: Count = 1, min(1), fixed,
            "Default number of partitions for a new topic.";
        "default.replication.factor" default_replication_factor: Count = 1, range(1, 32_767), fixed,
            "Default replication factor for a new topic. Unless this key is set, such a topic has \
             three replicas and `min.insync.replicas=2` as soon as there are three brokers.";
        "auto.create.topics.enable" auto_create_topics_enable: Bool = true, fixed,
            "Whether a missing topic is created when a client requests its metadata. The \
             response already contains the new topic, whereas Kafka's first response reports it \
             as unknown.";
        "delete.topic.enable" delete_topic_enable: Bool = true, fixed,
            "Whether topics can be deleted.";
        "max.request.partition.size.limit" max_request_partition_size_limit: Count = 2_000, min(1),
            fixed,
            "Maximum number of partitions in one DescribeTopicPartitions response.";
    }

    "Connections" {
        "socket.request.max.bytes" socket_request_max_bytes: IntBytes = 104_857_600, min(1), fixed,
            "Maximum size of a Produce request; other requests are limited to 16 MiB. A \
             connection that announces a larger request is closed.";
        "socket.listen.backlog.size" socket_listen_backlog_size: Count = 4_096, min(1), fixed,
            "Number of connections that the kernel queues until they are accepted, capped by \
             `net.core.somaxconn`. Kafka's default is 50.";
        "connections.max.idle.ms" connections_max_idle_ms: LimitMillis = 600_000, fixed,
            "How long a connection may be idle before it is closed. A negative value means no \
             limit.";
        "max.connections" max_connections: Count = 2_147_483_647, min(0), dynamic,
            "Maximum number of open connections. Controller listeners are exempt, and so is the \
             inter-broker listener if clients have another listener.";
        "max.connections.per.ip" max_connections_per_ip: Count = 2_147_483_647, min(0), dynamic,
            "Maximum number of open connections from one IP address.";
        "max.connections.per.ip.overrides" max_connections_per_ip_overrides: Text = "",
            checked(address_counts, ADDRESS_COUNTS), dynamic,
            "Overrides `max.connections.per.ip` for the listed addresses.";
        "max.connection.creation.rate" max_connection_creation_rate: Count = 2_147_483_647, min(0),
            dynamic,
            "Maximum number of new connections per second; further connections wait. The same \
             listeners are exempt as for `max.connections`.";
        "odradek.request.progress.timeout.ms" odradek_request_progress_timeout_ms: Millis = 10_000,
            min(1), fixed,
            "How long a partly received request may stall before its memory is released and its \
             connection is closed.";
        "odradek.response.progress.timeout.ms" odradek_response_progress_timeout_ms: Millis = 30_000,
            min(1), fixed,
            "How long a client may stop reading a response before its connection is closed.";
        "odradek.drain.timeout.ms" odradek_drain_timeout_ms: Millis = 10_000, min(0), fixed,
            "How long a node that shuts down tries to hand over its leaderships, and how long it \
             then waits for requests in progress.";
    }

    "Fetching and producing" {
        "fetch.max.bytes" fetch_max_bytes: IntBytes = 57_671_680, min(1_024), fixed,
            "Maximum bytes in one fetch response, regardless of what the client requests. A \
             response is also limited to `odradek.fetch.pinned.bytes` divided by twice the number \
             of cores: 24 MiB with one core, and no less than 4 MiB with the default memory and \
             many cores. It is smaller while that memory is short. This limit applies even if the \
             client's `fetch.min.bytes` is larger.";
        "max.incremental.fetch.session.cache.slots" max_incremental_fetch_session_cache_slots: Count = 1_000,
            min(0), fixed,
            "Maximum number of fetch sessions across all cores. A client that gets no session \
             sends full fetch requests.";
        "producer.id.expiration.ms" producer_id_expiration_ms: IntMillis = 86_400_000, min(1), dynamic,
            "How long a partition keeps the state of an idempotent producer that no longer \
             writes. It is measured by the broker's clock, not by record timestamps.";
        "producer.id.expiration.check.interval.ms" producer_id_expiration_check_interval_ms: IntMillis = 600_000,
            min(1), fixed,
            "How often partitions check for expired producer ids.";
        "odradek.partition.producers.max" odradek_partition_producers_max: Count = 65_536, min(16),
            dynamic,
            "Maximum number of idempotent producers that a partition tracks. The least recently \
             active ones are evicted first.";
        "odradek.journal.bytes" odradek_journal_bytes: Bytes = 134_217_728, min(0), fixed,
            "Size of the commit journal that the cores share in each log directory, at least 2 \
             MiB. The journal is created after the first few dozen small appends. 0 disables it. \
             If not set, it is up to 1 GiB on a drive that writes at least 1 GiB/s.";
        "odradek.scrub.bytes.per.second" odradek_scrub_bytes_per_second: Bytes = 16_777_216, min(65_536), dynamic,
            "Read rate of the scrub, which checks stored data for damage, in bytes per second \
             for each log directory across all cores.";
        "odradek.scrub.interval.ms" odradek_scrub_interval_ms: Millis = 604_800_000, min(1_000), dynamic,
            "Time between the starts of two scrubs, and before the first one. After a crash a \
             scrub starts immediately.";
        "odradek.journal.append.max.bytes" odradek_journal_append_max_bytes: Bytes = 49_152,
            range(1, 131_072), fixed,
            "Largest append that is made durable through the journal. Such an append is written \
             twice (journal and segment), a larger one only once.";
        "odradek.journal.bypass.bytes" odradek_journal_bypass_bytes: Bytes = 131_072,
            range(0, 8_388_608), fixed,
            "A partition's small appends bypass the journal, and are written only once, when \
             about this many bytes of them wait for each sync. They return to it below half of \
             that. 0 disables the bypass.";
        "odradek.journal.partitions.min" odradek_journal_partitions_min: Count = 1, range(1, 1_000_000),
            fixed,
            "Small appends go through the journal only if at least this many partitions of the \
             core are written to within 100 ms.";
        "log.retention.check.interval.ms" log_retention_check_interval_ms: Millis = 300_000, min(1),
            fixed,
            "How often partitions check for segments to delete. The first check runs 30 seconds \
             after startup.";
        "odradek.clock.jump.wait.ms" odradek_clock_jump_wait_ms: Millis = 3_600_000, min(0), dynamic,
            "How long data expires by the earlier time after a downtime that no running node has \
             measured. A clock that jumps ahead while its node runs is never believed. 0 trusts the clock.";
        "odradek.retention.hold.until.ms" odradek_retention_hold_until_ms: Long = 0, min(0), dynamic,
            "The Unix time in milliseconds until which retention and compaction delete no records. \
             `odradek quorum recover`, `tier restore` and `log adopt` set it to the highest value for \
             all brokers. Delete it to end that hold.";
        "odradek.set.aside.retention.ms" odradek_set_aside_retention_ms: Millis = 604_800_000, min(-1),
            dynamic,
            "How long files that were set aside and stray partitions are kept. Only the time counts in \
             which the node runs and their partition is in sync. -1 keeps them for ever.";
        "log.cleaner.dedupe.buffer.size" log_cleaner_dedupe_buffer_size: Bytes = 134_217_728,
            min(1_048_576), dynamic,
            "Memory across all cores for the keys of logs under compaction, at 32 bytes per key. \
             It is allocated only during compaction. A log with more keys is compacted in \
             several passes. If not set, it grows to an eighth of `cores.memory.bytes` or of the \
             memory that this leaves free, whichever is less. It is less than 128 MiB on a machine \
             or in a container with under 1.5 GiB.";
        "log.cleaner.io.max.bytes.per.second" log_cleaner_io_max_bytes_per_second: Double = 1.7976931348623157e308,
            dynamic,
            "Maximum bytes per second that compaction reads and writes, across all cores. \
             Regardless of this value, compaction uses at most an eighth of a core's time, or up \
             to half for logs that are more than half dirty or overdue.";
        "replica.alter.log.dirs.io.max.bytes.per.second" replica_alter_log_dirs_io_max_bytes_per_second: Bytes = 9_223_372_036_854_775_807,
            min(0), dynamic,
            "Maximum bytes per second that are copied when partitions move between log \
             directories, across all cores. Regardless of this value, copying uses at most half \
             of a core's time.";
        "log.cleaner.backoff.ms" log_cleaner_backoff_ms: Millis = 15_000, min(0), dynamic,
            "How long a core waits before it checks again when it has found no log to compact.";
    }

    "Replicas" {
        "replica.lag.time.max.ms" replica_lag_time_max_ms: Millis = 30_000, min(1), fixed,
            "How long a follower may lag behind its leader before it is removed from the ISR.";
        "replica.fetch.wait.max.ms" replica_fetch_wait_max_ms: IntMillis = 500, min(0), fixed,
            "How long a follower's fetch may wait at the leader for new records.";
        "replica.fetch.min.bytes" replica_fetch_min_bytes: IntBytes = 1, min(0), fixed,
            "Minimum bytes that the leader waits for before it responds to a follower's fetch.";
        "replica.fetch.max.bytes" replica_fetch_max_bytes: IntBytes = 1_048_576, min(0), fixed,
            "Maximum bytes per partition in a follower's fetch. At least one batch is always \
             returned.";
        "replica.fetch.response.max.bytes" replica_fetch_response_max_bytes: IntBytes = 10_485_760,
            min(0), fixed,
            "Maximum bytes for all partitions together in a follower's fetch. At least one batch \
             is always returned. If not set, it is lowered so that the fetches of all cores from \
             all leaders together take a sixteenth of `cores.memory.bytes`, but not below 1 MiB.";
        "replica.fetch.backoff.ms" replica_fetch_backoff_ms: IntMillis = 1_000, min(0), fixed,
            "How long a follower waits before it retries a fetch after a partition error, or \
             after it failed to reach the leader.";
        "leader.replication.throttled.rate" leader_replication_throttled_rate: Bytes = 9_223_372_036_854_775_807,
            min(0), dynamic,
            "Maximum bytes per second that this broker sends to followers outside the ISR, for \
             its replicas listed in `leader.replication.throttled.replicas`.";
        "follower.replication.throttled.rate" follower_replication_throttled_rate: Bytes = 9_223_372_036_854_775_807,
            min(0), dynamic,
            "Maximum bytes per second that this broker fetches for its replicas that are listed \
             in `follower.replication.throttled.replicas` and are outside the ISR.";
    }

    "Groups" {
        "group.min.session.timeout.ms" group_min_session_timeout_ms: IntMillis = 6_000,
            range(0, 2_147_483_647), fixed,
            "Shortest session timeout that a group member may request. A member that sends no \
             heartbeat for its session timeout is removed from the group.";
        "group.max.session.timeout.ms" group_max_session_timeout_ms: IntMillis = 1_800_000,
            range(1, 2_147_483_647), fixed,
            "Longest session timeout that a group member may request.";
        "group.initial.rebalance.delay.ms" group_initial_rebalance_delay_ms: IntMillis = 3_000,
            min(0), fixed,
            "How long the first rebalance of an empty group waits for more members. Each member \
             that joins extends the wait.";
        "group.max.size" group_max_size: Count = 2_147_483_647, min(1), fixed,
            "Maximum number of members in a group.";
        "group.consumer.session.timeout.ms" group_consumer_session_timeout_ms: IntMillis = 45_000,
            min(1), fixed,
            "How long a member of a consumer group (KIP-848) may send no heartbeat before it is \
             removed from the group.";
        "group.consumer.heartbeat.interval.ms" group_consumer_heartbeat_interval_ms: IntMillis = 5_000,
            min(1), fixed,
            "Heartbeat interval given to members of consumer groups.";
        "group.consumer.max.size" group_consumer_max_size: Count = 2_147_483_647, min(1), fixed,
            "Maximum number of members in a consumer group.";
        "group.consumer.assignors" group_consumer_assignors: List = "uniform,range",
            one_of(&["uniform", "range"]), fixed,
            "Assignors that members of consumer groups may request. The first one is the default.";
        "group.consumer.assignment.interval.ms" group_consumer_assignment_interval_ms: IntMillis = 1_000,
            min(0), dynamic,
            "Minimum time between two assignment computations for a consumer group; 0 means no \
             wait. It must lie between `group.consumer.min.assignment.interval.ms` and \
             `group.consumer.max.assignment.interval.ms`.";
        "group.consumer.regex.refresh.interval.ms" group_consumer_regex_refresh_interval_ms: IntMillis = 600_000,
            min(10_000), fixed,
            "How often the regex subscriptions of consumer groups are resolved again when no \
             topic has been created or deleted.";
        "group.consumer.migration.policy" group_consumer_migration_policy: Text = "bidirectional",
            checked(migration_policy, MIGRATION_POLICIES), fixed,
            "Whether a group with active members may switch protocols: from classic to KIP-848 \
             (`upgrade`), the reverse (`downgrade`), both ways (`bidirectional`) or not at all \
             (`disabled`).";
        "odradek.group.memory.bytes" odradek_group_memory_bytes: Bytes = 268_435_456, min(1_048_576), fixed,
            "Memory across all cores for groups, their members and their offsets. When it is \
             used up, new ones are rejected. If not set, it is less on a machine or in a container \
             with under 2.5 GiB, and grows to a quarter of the default of `cores.memory.bytes`.";
        "offset.metadata.max.bytes" offset_metadata_max_bytes: Count = 4_096, min(0), fixed,
            "Maximum length of the metadata string of a committed offset, in UTF-16 units as in \
             Kafka.";
        "offsets.commit.timeout.ms" offsets_commit_timeout_ms: IntMillis = 5_000, min(1), fixed,
            "How long an offset commit may take to become durable before the client gets a \
             retriable error.";
        "offsets.load.buffer.size" offsets_load_buffer_size: Count = 5_242_880, min(1), fixed,
            "Bytes per read when groups are loaded. At least one batch is always read.";
        "offsets.retention.minutes" offsets_retention_minutes: Count = 10_080, min(1), fixed,
            "How long a group's offsets are kept after its last member has left, or for topics \
             that it no longer consumes.";
        "offsets.retention.check.interval.ms" offsets_retention_check_interval_ms: Millis = 600_000, min(1),
            fixed,
            "How often expired offsets are removed.";
        "offsets.topic.num.partitions" offsets_topic_num_partitions: Count = 50, min(1), fixed,
            "Number of partitions that `__consumer_offsets` is created with. Do not change it \
             later.";
        "offsets.topic.replication.factor" offsets_topic_replication_factor: Short = 3, range(1, 32_767), fixed,
            "Replication factor that `__consumer_offsets` is created with. If this key is set, \
             creation waits for that many brokers, as in Kafka. If not, fewer replicas are \
             accepted from 10 s after the broker has joined. A node that is its cluster's only \
             controller never waits.";
        "offsets.topic.segment.bytes" offsets_topic_segment_bytes: IntBytes = 104_857_600, min(1_048_576), fixed,
            "`segment.bytes` of `__consumer_offsets` when it is created.";
        "offsets.topic.compression.codec" offsets_topic_compression_codec: Count = 0, range(0, 4), fixed,
            "Compression codec for `__consumer_offsets`: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd.";
    }

    "Transactions" {
        "odradek.transaction.memory.bytes" odradek_transaction_memory_bytes: Bytes = 67_108_864, min(1_048_576),
            fixed,
            "Memory across all cores for transactional ids and the partitions of their \
             transactions. When it is used up, new ones are rejected. If not set, it is a quarter \
             of the default of `odradek.group.memory.bytes`.";
        "transaction.max.timeout.ms" transaction_max_timeout_ms: IntMillis = 900_000, min(1), fixed,
            "Longest transaction timeout that a producer may request. An open transaction is \
             aborted after its timeout.";
        "transaction.partition.verification.enable" transaction_partition_verification_enable: Bool = true,
            fixed,
            "Whether a partition verifies an older client's transaction with the coordinator \
             before it accepts the first records. Without this check, delayed records can start \
             a hanging transaction.";
        "transactional.id.expiration.ms" transactional_id_expiration_ms: IntMillis = 604_800_000, min(1), fixed,
            "How long a transactional id is kept after its last transaction.";
        "transaction.remove.expired.transaction.cleanup.interval.ms"
            transaction_remove_expired_transaction_cleanup_interval_ms: IntMillis = 3_600_000, min(1), fixed,
            "How often expired transactional ids are removed.";
        "transaction.state.log.load.buffer.size" transaction_state_log_load_buffer_size: Count = 5_242_880,
            min(1), fixed,
            "Bytes per read when transactional ids are loaded. At least one batch is always read.";
        "transaction.state.log.min.isr" transaction_state_log_min_isr: Count = 2, min(1), fixed,
            "`min.insync.replicas` that `__transaction_state` is created with, capped at its \
             replication factor.";
        "transaction.state.log.num.partitions" transaction_state_log_num_partitions: Count = 50, min(1), fixed,
            "Number of partitions that `__transaction_state` is created with. Do not change it \
             later.";
        "transaction.state.log.replication.factor" transaction_state_log_replication_factor: Short = 3,
            range(1, 32_767), fixed,
            "Replication factor that `__transaction_state` is created with. If this key is set, \
             creation waits for that many brokers, as in Kafka. If not, fewer replicas are \
             accepted from 10 s after the broker has joined. A node that is its cluster's only \
             controller never waits.";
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
            "Time after which a snapshot is written if there are new records since the last one. \
             0 disables time-based snapshots.";
        "metadata.log.segment.bytes" metadata_log_segment_bytes: IntBytes = 1_073_741_824,
            min(8_388_608), fixed,
            "Size at which the metadata log rolls to a new segment.";
        "metadata.log.segment.ms" metadata_log_segment_ms: Millis = 604_800_000, min(1), fixed,
            "Age at which the metadata log rolls to a new segment.";
        "metadata.max.retention.bytes" metadata_max_retention_bytes: LimitBytes = 104_857_600, fixed,
            "Combined size of the metadata log and its snapshots above which old segments and \
             snapshots are deleted. One snapshot is always kept.";
        "metadata.max.retention.ms" metadata_max_retention_ms: LimitMillis = 604_800_000, fixed,
            "Age at which metadata segments and snapshots are deleted. One snapshot is always \
             kept.";
        "metadata.max.idle.interval.ms" metadata_max_idle_interval_ms: IntMillis = 500, min(0), fixed,
            "How often an idle controller writes a no-op record. 0 disables these records.";
    }

    "Cores and memory" {
        "cores.count" cores_count: Count = 0, range(0, 1_024), fixed,
            "Number of cores to run, each with one thread. 0 means one per CPU in `cores.cpus` \
             or, if that is empty, one per available CPU minus one, which is left to the kernel \
             and other programs.";
        "cores.cpus" cores_cpus: Text = "", checked(cpus, CPUS), fixed,
            "CPUs that the cores are pinned to, such as `0-3,8`. If empty, threads are not pinned.";
        "cores.reserved.cpus" cores_reserved_cpus: Text = "", checked(cpus, CPUS), fixed,
            "CPUs that are kept free for other programs, such as `0,32`. No thread of the node \
             runs on them, and they do not count as available CPUs. Name the SMT siblings too.";
        "cores.numa.node" cores_numa_node: Int = -1, range(-1, 1_023), fixed,
            "NUMA node to run on: cores are pinned to its CPUs and use its memory. -1 means all \
             nodes. If you run a broker on each NUMA node, give them the same `broker.rack`, or \
             this machine can get several replicas of one partition.";
        "cores.interrupts.cpus" cores_interrupts_cpus: Text = "", checked(cpus, CPUS), fixed,
            "CPUs to which device interrupts are routed at startup, such as `0,4`, so that they \
             do not disturb pinned cores. This needs root. An interrupt that already goes only to \
             some of these CPUs stays there. If empty, the routing is not changed.";
        "cores.spin.us" cores_spin_us: Count = 0, range(0, 1_000_000), fixed,
            "How many microseconds an idle pinned core polls for work before it sleeps. Higher \
             values lower latency and use more CPU.";
        "odradek.io" odradek_io: IoMode = "auto", one_of(IoMode::NAMES), fixed,
            "How the cores do disk and network I/O. `auto` uses io_uring, and falls back to epoll \
             if io_uring is blocked or too old, or locked memory is short. Durability and features \
             are the same; epoll takes more CPU time.";
        "cores.moves.enable" cores_moves_enable: Bool = true, dynamic,
            "Whether busy partitions move from a busy core to a quieter one while they serve. A \
             move needs three measurements of uneven load, and clients notice only a short delay.";
        "cores.moves.interval.ms" cores_moves_interval_ms: Millis = 10_000, range(100, 3_600_000), fixed,
            "How often the partitions' loads are measured, to decide on moves between cores.";
        "cores.gather.enable" cores_gather_enable: Bool = true, dynamic,
            "Whether the partitions of a lightly loaded topic are gathered on few cores, which \
             saves CPU time. They are spread again when such a core is half busy. If this or \
             `cores.moves.enable` is false, every topic is spread over all cores.";
        "cores.memory.bytes" cores_memory_bytes: Bytes = 402_653_184, min(33_554_432), fixed,
            "Memory across all cores for the cache, requests and responses, allocated on demand. \
             If not set, it follows the machine or container: an eighth of its memory, but 64 to \
             480 MiB per core, at least 384 MiB in all, and never more than half of its memory. \
             Three quarters go to `odradek.cache.bytes`, `queued.max.request.bytes` and \
             `odradek.fetch.pinned.bytes`, and the rest to requests that are being served.";
        "cores.io.memory.bytes" cores_io_memory_bytes: LimitBytes = -1, range(-1, 1_073_741_824), fixed,
            "Maximum memory that each core keeps in idle disk I/O buffers for reuse, in addition \
             to `cores.memory.bytes`. Nothing is allocated at startup, and unused buffers are \
             returned to the system within seconds. -1 means a twelfth of `cores.memory.bytes` \
             and at least 21 MiB across all cores, with 1 to 16 MiB per core. The value is \
             rounded down to a power of two.";
        "odradek.cache.bytes" odradek_cache_bytes: LimitBytes = -1, min(-1), fixed,
            "Memory across all cores for caching the newest records of each partition. -1 means \
             half of `cores.memory.bytes`.";
        "odradek.index.cache.bytes" odradek_index_cache_bytes: Bytes = 67_108_864, min(1_048_576), fixed,
            "Memory across all cores for the indexes and checksums of closed segments that are \
             being read, in addition to `cores.memory.bytes`. A segment of 1 GiB needs about 0.3 MiB. \
             If not set, it is less on a machine or in a container with under 1.5 GiB, and grows \
             to a sixth of the default of `cores.memory.bytes`.";
        "queued.max.request.bytes" queued_max_request_bytes: LimitBytes = -1, min(-1), fixed,
            "Memory across all cores for Produce requests above 64 KiB, from their arrival until \
             their records are in the log. -1 means an eighth of `cores.memory.bytes`. Requests \
             above a quarter of this size are served one at a time, in addition to it.";
        "odradek.fetch.pinned.bytes" odradek_fetch_pinned_bytes: LimitBytes = -1, min(-1), fixed,
            "Memory across all cores for records in responses that clients have not read yet. -1 \
             means an eighth of `cores.memory.bytes`.";
        "odradek.fetch.pinned.connection.bytes" odradek_fetch_pinned_connection_bytes: LimitBytes = -1,
            min(-1), fixed,
            "The part of `odradek.fetch.pinned.bytes` that one connection may hold. -1 means \
             half of it.";
    }

    "Mirrors" {
        "odradek.mirror.dir" odradek_mirror_dir: Text = "/etc/odradek/mirrors", fixed,
            "Directory with a file `NAME.properties` for each mirror whose source needs TLS or a \
             login. The file holds Kafka's client properties, with `bootstrap.servers`. Every \
             broker needs it, and reads it again within seconds of a change.";
    }

    "Logging" {
        "log.format" log_format: LogFormat = "text", one_of(LogFormat::NAMES), fixed,
            "Format of Odradek's own log lines.";
        "log.level" log_level: LogLevel = "info", one_of(LogLevel::NAMES), fixed,
            "Lowest severity that is logged.";
        "odradek.audit.log" odradek_audit_log: Text = "off", checked(audit_log, AUDIT_LOG), fixed,
            "Where the node writes one JSON line for each change and each login: nowhere, to its \
             own log whatever `log.level` is, or to a file that can be rotated.";
    }

    "Secrets outside the configuration" {
        "config.providers" config_providers: List = "", fixed,
            "Names of providers for references such as `${file:PATH:KEY}` in other values. `config.providers.NAME.class` is Kafka's `FileConfigProvider`, `DirectoryConfigProvider` or `EnvVarConfigProvider`.";
    }

    "The console" {
        "odradek.console.listener" odradek_console_listener: Text = "127.0.0.1:9645",
            checked(admin_listener, ADMIN_LISTENER), fixed,
            "Address of the web console, as `HOST:PORT`. Port 0 means any free port, and an empty \
             value switches it off. If the address is in use, the broker does not start. If the \
             default address is in use, the broker starts without the console. On an address \
             other than loopback it needs `odradek.console.tls` and a listener with logins.";
        "odradek.console.broker.listener.name" odradek_console_broker_listener_name: Text = "", fixed,
            "Name of the listener through which the console reaches the brokers. If it is empty, \
             the console chooses one that is as strict as those of the clients, or stays off.";
        "odradek.console.tls" odradek_console_tls: Bool = false, fixed,
            "Whether the console uses HTTPS, with the certificate in `ssl.keystore.location`. \
             Use keys that begin with `listener.name.odradek_console.ssl.` to set a different \
             certificate.";
        "odradek.console.hosts" odradek_console_hosts: List = "", fixed,
            "Host names by which browsers reach the console, besides `localhost` and those of \
             its listener and of `advertised.listeners`. Requests for other names are rejected.";
        "odradek.console.allow.changes" odradek_console_allow_changes: Bool = false, fixed,
            "Whether the console may change a cluster without logins. With logins, each user's \
             ACLs decide.";
        "odradek.console.allow.insecure" odradek_console_allow_insecure: Bool = false, fixed,
            "Whether the console may listen on an address other than loopback without TLS or \
             without logins.";
        "odradek.console.read.only" odradek_console_read_only: Bool = false, fixed,
            "Whether the console rejects all changes, whatever a user's ACLs and \
             `odradek.console.allow.changes` allow.";
        "odradek.console.path.prefix" odradek_console_path_prefix: Text = "",
            checked(crate::proxy::check_prefix, crate::proxy::PREFIX), fixed,
            "Path at which a reverse proxy serves the console. All of its links begin with it.";
        "odradek.console.trusted.proxies" odradek_console_trusted_proxies: List = "",
            checked(crate::proxy::check_networks, crate::proxy::NETWORKS), fixed,
            "Reverse proxies whose `X-Forwarded-For` header gives the browser's address, for the \
             limits on failed logins and for the log.";
        "odradek.console.registry.url" odradek_console_registry_url: Text = "", fixed,
            "URL of another schema registry that the console reads, without a login in it. If it \
             is empty, the console reads the cluster's own.";
        "odradek.console.registry.ca.location" odradek_console_registry_ca_location: Text = "", fixed,
            "File with the CA that the console trusts for `odradek.console.registry.url`. If it \
             is empty, the console trusts the system's CAs.";
        "odradek.console.registry.send.login" odradek_console_registry_send_login: Bool = false, fixed,
            "Whether the console logs in at `odradek.console.registry.url` with each user's own \
             name and password, or token. That needs HTTPS or a loopback address.";
        "odradek.console.public.url" odradek_console_public_url: Text = "", fixed,
            "URL at which browsers reach the console, such as `https://tools.example.com/kafka`. \
             Single sign-on needs it: register this URL with `/login/oidc/callback` appended as the \
             client's redirect address. Its path is the default of `odradek.console.path.prefix`.";
        "odradek.console.oidc.issuer.url" odradek_console_oidc_issuer_url: Text = "", fixed,
            "Issuer of the OpenID Connect provider at which people log in to the console. Single \
             sign-on is off while this is empty. It needs a listener with OAUTHBEARER that expects \
             an issuer and an audience.";
        "odradek.console.oidc.client.id" odradek_console_oidc_client_id: Text = "", fixed,
            "Id of the console's client at the provider.";
        "odradek.console.oidc.scopes" odradek_console_oidc_scopes: Text = "openid profile offline_access", fixed,
            "Scopes that the console requests, separated by spaces. Without a refresh token, which \
             many providers give only for `offline_access`, a session ends with its first token.";
        "odradek.console.oidc.token" odradek_console_oidc_token: Text = "access",
            one_of(&["access", "id"]), fixed,
            "Which of a user's tokens the console sends to the brokers. The access token must be a \
             JWT for the listener's audience. For the ID token, the listener must expect the \
             client's id as an audience.";
        "odradek.console.oidc.parameters" odradek_console_oidc_parameters: List = "", fixed,
            "Further parameters of the request that starts a login, each as `NAME=VALUE`, such as \
             `audience=kafka` or `prompt=consent`.";
        "odradek.console.oidc.ca.location" odradek_console_oidc_ca_location: Text = "", fixed,
            "File with the CA that the console trusts for the provider. If it is empty, the \
             console trusts the system's CAs.";
    }

    "The schema registry" {
        "odradek.registry.listener" odradek_registry_listener: Text = "",
            checked(admin_listener, ADMIN_LISTENER), fixed,
            "Address of the schema registry, as `HOST:PORT`. The usual port is 8081, and port 0 \
             means any free port. The registry is off while this is empty. On an address other \
             than loopback it needs `odradek.registry.tls` and a listener with logins.";
        "odradek.registry.broker.listener.name" odradek_registry_broker_listener_name: Text = "", fixed,
            "Name of the listener whose logins and client certificates the registry requires. If \
             it is empty, the registry chooses the strictest listener of the clients.";
        "odradek.registry.tls" odradek_registry_tls: Bool = false, fixed,
            "Whether the registry uses HTTPS, with the certificate in `ssl.keystore.location`. \
             Use keys that begin with `listener.name.odradek_registry.ssl.` to set a different \
             certificate.";
        "odradek.registry.hosts" odradek_registry_hosts: List = "", fixed,
            "Public host names by which browsers may read a registry without logins or TLS, \
             besides those of its listener and of `advertised.listeners`. Other clients may use \
             any name.";
        "odradek.registry.allow.insecure" odradek_registry_allow_insecure: Bool = false, fixed,
            "Whether the registry may listen on an address other than loopback without TLS or \
             without logins. It still requires the logins that the clients' listener requires.";
    }

    "Metrics and health" {
        "odradek.admin.listener" odradek_admin_listener: Text = "127.0.0.1:9644",
            checked(admin_listener, ADMIN_LISTENER), fixed,
            "Address that serves `/metrics` and the health checks over HTTP, as `HOST:PORT`. \
             Port 0 means any free port, and an empty value disables the listener. Without \
             `odradek.admin.token` it requires no authentication. If the address is in use, the \
             broker does not start. If the default address is in use, the broker starts without \
             this listener, so that several brokers can run on one machine.";
        "odradek.admin.tls" odradek_admin_tls: Bool = false, fixed,
            "Whether `odradek.admin.listener` uses HTTPS, with the certificate in \
             `ssl.keystore.location`. Use keys that begin with \
             `listener.name.odradek_admin.ssl.` to set a different certificate or to require \
             client certificates.";
        "odradek.admin.hosts" odradek_admin_hosts: List = "", fixed,
            "Host names by which the admin port is reached, besides IP addresses, names without a \
             dot or in `.internal` or `.localhost`, and those of its listener and of \
             `advertised.listeners`. On a loopback address with neither TLS nor a token, requests \
             for other names are rejected, unless they send `Accept-Encoding: gzip` alone, as \
             Prometheus does. Health checks still return their status code.";
        "odradek.metrics.topics.max" odradek_metrics_topics_max: Count = 500, range(0, 100_000), fixed,
            "Maximum number of topics with their own metrics. The remaining topics are summed up \
             as `topic=\"other\"`.";
        "odradek.metrics.lags.max" odradek_metrics_lags_max: Count = 1_000, range(0, 100_000), fixed,
            "Maximum number of group and topic pairs whose lag is reported. The remaining pairs \
             are only counted.";
        "odradek.step.warn.ms" odradek_step_warn_ms: Millis = 250, min(0), fixed,
            "Processor time for which one task may hold a core before the node logs a warning with \
             the task's name. 0 switches the warning off.";
        "odradek.metrics.client.series.max" odradek_metrics_client_series_max: Count = 20_000,
            range(0, 1_000_000), fixed,
            "Maximum number of series that all clients together have on `/metrics`. Further series \
             are dropped and counted.";
        "telemetry.max.bytes" telemetry_max_bytes: Int = 1_048_576, min(1), fixed,
            "Maximum size of the metrics that a client pushes at once, compressed and decompressed.";
    }
}
