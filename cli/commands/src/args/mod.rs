//! The command line. Options have Kafka's names wherever a Kafka user would expect them.

mod balance;
mod bootstrap;
mod config;
mod console;
mod dev;
mod feature;
mod group;
mod mirror;
mod moves;
mod node;
mod queue;
mod quorum;
mod reset;
mod schema;
mod scrub;
mod security;
mod status;
mod tier;
mod txn;
mod units;

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use client::member::Protocol;
use client::times;

pub use self::balance::BalanceArgs;
pub(crate) use self::balance::Switch;
pub use self::bootstrap::Bootstrap;
pub use self::config::{ConfigCommand, Entity};
pub use self::console::{ConsoleArgs, SignOnArgs};
pub use self::dev::DevArgs;
pub use self::feature::{FeatureCommand, Levels};
pub use self::group::{GroupCommand, ResetArgs};
pub use self::mirror::{
    AlterMirrorArgs, CreateMirrorArgs, DescribeMirrorArgs, FailbackArgs, ListMirrorsArgs,
    MirrorChange, MirrorCommand, MirrorExecution, MirrorName, MirrorSettingArgs, MirrorSource,
    MirrorTopics, SwitchArgs,
};
pub use self::moves::{DrainArgs, ElectArgs, MoveCommand, Pace};
pub use self::node::NodeCommand;
pub(crate) use self::queue::Acknowledge;
pub use self::queue::{Queue, QueueCommand, ReleaseArgs, ReplayArgs};
pub use self::quorum::QuorumCommand;
pub use self::reset::ResetTo;
pub(crate) use self::schema::{DecodeArgs, EncodeArgs};
pub use self::schema::{ImportArgs, RegistryArgs, SchemaCommand, SchemaFile};
pub use self::scrub::ScrubArgs;
pub(crate) use self::security::AclAction;
pub use self::security::{AclCommand, CaStep, QuotaCommand, Rule, SecureCommand, UserCommand};
pub use self::status::{Nodes, ReportArgs, StatusArgs, TopArgs};
pub use self::tier::{PurgeArgs, RestoreArgs, TierCommand, TierJob, UndeleteArgs};
pub use self::txn::TxnCommand;

// The commands that `run` runs. A doc comment here would become the help of `odradek`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show whether a cluster is healthy, and what the next failure would break.
    Status(StatusArgs),
    /// Show how busy each core and each drive is, and keep that up to date.
    Top(TopArgs),
    /// Print the information for a bug report, without secrets.
    Report(ReportArgs),
    /// Create, list, describe, alter and delete topics.
    #[command(subcommand)]
    Topic(TopicCommand),
    /// Send records from standard input or a file, one per line.
    Produce(ProduceArgs),
    /// Print records of a topic.
    Consume(ConsumeArgs),
    /// List, show, register, check, delete and import the schemas of a registry.
    #[command(subcommand)]
    Schema(SchemaCommand),
    /// List, describe, reset and delete groups of any type.
    #[command(subcommand)]
    Group(GroupCommand),
    /// Show share groups as queues, release stuck records, and replay dead-lettered records.
    #[command(subcommand)]
    Queue(QueueCommand),
    /// List, describe and abort transactions.
    #[command(subcommand)]
    Txn(TxnCommand),
    /// List and cancel the moves of replicas that are under way.
    #[command(subcommand)]
    Move(MoveCommand),
    /// Show which leaders and replicas should move to even out the brokers and their disks, and move
    /// them with --execute.
    Balance(BalanceArgs),
    /// Check the files of every replica, repair them from other replicas, and report the damage that
    /// remains.
    Scrub(ScrubArgs),
    /// Show and check the object store of tiered topics, and restore a lost cluster from it.
    #[command(subcommand)]
    Tier(TierCommand),
    /// Copy another cluster with the same offsets, fail over to the copy, and lead back.
    #[command(subcommand)]
    Mirror(MirrorCommand),
    /// Set up TLS and logins: create the certificates, an admin user and the settings for each node.
    #[command(subcommand)]
    Secure(SecureCommand),
    /// List, create and remove users who log in with a password.
    #[command(subcommand)]
    User(UserCommand),
    /// List, add and remove ACLs.
    #[command(subcommand)]
    Acl(AclCommand),
    /// List, set and remove quotas of users, clients and IP addresses.
    #[command(subcommand)]
    Quota(QuotaCommand),
    /// List the nodes of a cluster, and take them out of service.
    #[command(subcommand)]
    Node(NodeCommand),
    /// Describe the controller quorum, and add or remove voters.
    #[command(subcommand)]
    Quorum(QuorumCommand),
    /// Show, upgrade and downgrade the feature levels of a cluster.
    #[command(subcommand)]
    Feature(FeatureCommand),
    /// Inspect, verify and import partition files of Odradek or Kafka.
    #[command(subcommand)]
    Log(LogCommand),
    /// Show and change configurations; print the reference of all keys.
    #[command(subcommand)]
    Config(ConfigCommand),
}

/// `odradek serve`.
#[derive(Clone, Debug, Args)]
#[command(
    after_help = "A node also opens two HTTP ports. An empty value closes each, and HOST:PORT moves it:
  127.0.0.1:9644  metrics and health checks  --set odradek.admin.listener=
  127.0.0.1:9645  the web console            --set odradek.console.listener=
The schema registry is off until you --set odradek.registry.listener=127.0.0.1:8081

Exit codes: 0 clean shutdown, 1 failed, 2 bad options or config, 3 the data
directory cannot be used, 4 the address cannot be listened on, 5 a system requirement is not met.
SIGTERM, SIGINT and SIGHUP start a clean shutdown. A second signal, half a second later or more,
exits at once with code 128 plus the signal's number."
)]
pub struct ServeArgs {
    /// Configuration file: TOML, or Kafka's server.properties if the name ends in `.properties`;
    /// see `odradek config reference`. May be repeated, and a later file overrides an earlier one. A
    /// folder stands for its .properties and .toml files in the order of their names. Environment
    /// variables such as KAFKA_LOG_RETENTION_HOURS override all files.
    #[arg(long, value_name = "FILE")]
    pub config: Vec<PathBuf>,
    /// Data directory, same as `--set log.dirs=DIR` [default: ./data].
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Address to listen on, same as `--set listeners=PLAINTEXT://HOST:PORT`. Port 0 picks a free
    /// port. An empty host listens on all interfaces and advertises this machine's name [default:
    /// 127.0.0.1:9092].
    #[arg(long, value_name = "HOST:PORT")]
    pub listen: Option<String>,
    /// Let other nodes join this one. Its controller listens on the port after that of --listen.
    /// With an empty data directory it rejoins its former cluster, or else begins a new one. For a
    /// lasting cluster, add --join with three addresses, or use `odradek init` instead.
    #[arg(long)]
    pub cluster: bool,
    /// Join the cluster of the node that clients reach at this address; commas separate several.
    /// The cluster gives this node its id. Its controller listens as with --cluster.
    #[arg(long, value_name = "HOST:PORT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub join: Option<String>,
    /// Set one configuration key; may be repeated, and overrides the files and the environment.
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
}

#[derive(Debug, Subcommand)]
pub enum TopicCommand {
    /// Create a topic.
    Create {
        #[command(flatten)]
        bootstrap: Bootstrap,
        /// Name of the topic.
        topic: String,
        /// Number of partitions [default: the broker's num.partitions].
        #[arg(long, short)]
        partitions: Option<i32>,
        /// Number of replicas [default: the broker's default.replication.factor].
        #[arg(long, short)]
        replication_factor: Option<i16>,
        /// A topic configuration, such as retention.ms=7d; may be repeated.
        #[arg(long = "config", visible_alias = "set", value_name = "KEY=VALUE")]
        configs: Vec<String>,
        /// Succeed if the topic already exists.
        #[arg(long)]
        if_not_exists: bool,
    },
    /// List the topics.
    List {
        #[command(flatten)]
        bootstrap: Bootstrap,
        /// Leave out topics whose names begin with `__`.
        #[arg(long)]
        exclude_internal: bool,
        /// List the deleted topics that can still come back, instead of the existing ones.
        #[arg(long, conflicts_with = "exclude_internal")]
        deleted: bool,
        /// Print one line of JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show the partitions of topics with their replicas, offsets and sizes, and the topics'
    /// configurations.
    #[command(
        after_help = "A terminal gets a table. A pipe or a file gets the tab-separated lines of \
        kafka-topics, which have no offsets and sizes, unless you give --table or --json."
    )]
    Describe {
        #[command(flatten)]
        bootstrap: Bootstrap,
        /// Topics to show [default: all].
        topics: Vec<String>,
        /// Print a table with offsets and sizes, even if the output is not a terminal.
        #[arg(long, conflicts_with = "json")]
        table: bool,
        /// Print one line of JSON.
        #[arg(long)]
        json: bool,
    },
    /// Add partitions, change the replication factor, set or reset configurations.
    Alter(AlterArgs),
    /// Move partitions to another log directory of the same broker, while they stay online.
    Move {
        #[command(flatten)]
        bootstrap: Bootstrap,
        /// Name of the topic.
        topic: String,
        /// The target log directory, as `kafka-log-dirs --describe` shows it. To cancel a move, name the
        /// directory that holds the partition now.
        #[arg(long, value_name = "DIR")]
        to: String,
        /// A partition to move; may be repeated [default: all].
        #[arg(long = "partition")]
        partitions: Vec<i32>,
        /// Id of the broker [default: the only one].
        #[arg(long)]
        broker: Option<i32>,
    },
    /// Make the preferred replicas the leaders. With --unclean, elect a replica that is not in sync
    /// for partitions that have no leader.
    Elect(ElectArgs),
    /// Delete topics and all their records. `odradek topic undelete` brings them back for a day.
    Delete {
        #[command(flatten)]
        bootstrap: Bootstrap,
        /// Names of the topics.
        #[arg(required = true)]
        topics: Vec<String>,
        /// Succeed if a topic does not exist.
        #[arg(long)]
        if_exists: bool,
        /// Do not ask before records are deleted. The command asks only on a terminal.
        #[arg(long, short)]
        yes: bool,
    },
    /// Bring a deleted topic back, with its records, its configs and the offsets of its groups.
    #[command(after_help = tier::AFTER_UNDELETE)]
    Undelete(UndeleteArgs),
    /// Delete the records of a deleted topic for good now, instead of after the grace period.
    Purge(PurgeArgs),
}

/// `odradek topic alter`.
#[derive(Debug, Args)]
pub struct AlterArgs {
    #[command(flatten)]
    pub bootstrap: Bootstrap,
    /// Name of the topic.
    pub topic: String,
    /// New total number of partitions; it can only be increased.
    #[arg(long, short)]
    pub partitions: Option<i32>,
    /// New number of replicas. The command ends when they are in sync.
    #[arg(long, short, conflicts_with = "partitions")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    pub replication_factor: Option<u16>,
    #[command(flatten)]
    pub pace: Pace,
    /// A configuration to set, such as retention.bytes=10GiB; may be repeated.
    #[arg(long = "config", visible_alias = "set", value_name = "KEY=VALUE")]
    pub configs: Vec<String>,
    /// A configuration to reset to its default; may be repeated.
    #[arg(long = "delete-config", visible_alias = "delete", value_name = "KEY")]
    pub(crate) delete_configs: Vec<String>,
    /// Do not ask for confirmation of a change that cannot be undone, or if writes with acks=all
    /// would fail until the new replicas are in sync.
    #[arg(long, short)]
    pub(crate) yes: bool,
}

/// `odradek produce`.
#[derive(Debug, Args)]
#[command(after_help = "Each line is sent unchanged, with its spaces, quotes and byte order mark.
Only the line ending, LF or CRLF, is removed. With --json or --encode, blank lines and a byte order
mark are skipped. The broker may create a missing topic, which is reported on standard error.")]
#[command(group = ArgGroup::new("keyed").multiple(true).args(["key_separator", "json"]))]
pub struct ProduceArgs {
    #[command(flatten)]
    pub bootstrap: Bootstrap,
    /// Topic to write to.
    pub topic: String,
    /// Read records from this file instead of standard input.
    #[arg(long, short, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Partition to write to [default: by key, otherwise round-robin].
    #[arg(long, short)]
    pub partition: Option<i32>,
    /// Split each line into key and value at the first occurrence of this text (\t is a tab); a
    /// line without it is a value without a key.
    #[arg(long, short = 'K', value_name = "TEXT")]
    pub key_separator: Option<String>,
    /// Send a key or value that equals this text as null. In a compacted topic, a null value is a
    /// tombstone for its key, and goes to every partition unless --partition names one.
    #[arg(long, value_name = "TEXT")]
    pub null_marker: Option<String>,
    /// Read each line as a JSON object with key, value and headers, as consume --json prints it.
    #[arg(long, conflicts_with_all = ["key_separator", "null_marker"])]
    pub json: bool,
    /// A header for every record; may be repeated.
    #[arg(long = "header", short = 'H', value_name = "KEY=VALUE")]
    pub headers: Vec<String>,
    /// Compression codec of the batches.
    #[arg(long, visible_alias = "compression-codec", short = 'z', default_value = "none")]
    pub compression: Codec,
    /// Who must acknowledge a record: `all` in-sync replicas, `1` for only the leader, or `0` for none.
    #[arg(long, visible_alias = "producer-acks", default_value = "all")]
    pub acks: Acks,
    /// Maximum size of the records in one batch, in bytes or as in 64KiB. A batch that is too large
    /// for the topic is split.
    #[arg(long, default_value_t = 262_144, value_parser = units::bytes)]
    pub batch_size: usize,
    /// Show progress on standard error.
    #[arg(long)]
    pub progress: bool,
    #[command(flatten)]
    pub(crate) encoding: Box<EncodeArgs>,
}

/// Compression codecs of record batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Codec {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

/// The `acks` of a Produce request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Acks {
    #[value(name = "all", alias = "-1")]
    All,
    #[value(name = "1")]
    Leader,
    #[value(name = "0")]
    None,
}

/// `odradek consume`.
#[derive(Debug, Args)]
pub struct ConsumeArgs {
    #[command(flatten)]
    pub bootstrap: Bootstrap,
    /// Topic to read.
    pub topic: String,
    /// Partition to read; may be repeated [default: all].
    #[arg(long, short)]
    pub partition: Vec<i32>,
    /// Begin at the earliest offset [default: at the end].
    #[arg(long, conflicts_with_all = ["offset", "timestamp"])]
    pub from_beginning: bool,
    /// Begin at this offset; a negative number counts back from the end.
    #[arg(long, short, allow_negative_numbers = true, conflicts_with = "timestamp")]
    pub offset: Option<i64>,
    /// Begin at the first record at or after this time: Unix milliseconds, YYYY-MM-DD or
    /// YYYY-MM-DDThh:mm:ss in UTC.
    #[arg(long, short, value_name = "TIME", value_parser = times::timestamp)]
    pub timestamp: Option<i64>,
    /// Stop after this many records.
    #[arg(long = "max-messages", visible_alias = "num-records", short = 'n', value_name = "N")]
    pub max_messages: Option<u64>,
    /// What to print of each record: %k key, %v value, %t topic, %p partition, %o offset,
    /// %T timestamp, %h headers. The escapes \n, \t and \xHH work too [default: %v\n].
    #[arg(long, value_name = "FORMAT", conflicts_with = "json")]
    pub(crate) format: Option<String>,
    /// Print one JSON object per line.
    #[arg(long)]
    pub json: bool,
    /// Stop at the end offsets that the partitions had when the command started.
    #[arg(long, short = 'e')]
    pub(crate) exit_at_end: bool,
    /// With read_committed, skip aborted transactions, and read only up to the first open one.
    #[arg(long, value_name = "LEVEL", default_value = "read_uncommitted")]
    #[arg(conflicts_with = "share_group")]
    pub(crate) isolation_level: IsolationLevel,
    /// Consume as a member of this group: share the partitions with the other members, begin at the
    /// committed offsets, and commit offsets.
    #[arg(long, short, value_name = "GROUP")]
    pub group: Option<String>,
    /// The group protocol. With classic, a member assigns the partitions. With consumer, the broker
    /// does (KIP-848).
    #[arg(long, value_name = "PROTOCOL", default_value = "consumer", requires = "group")]
    pub(crate) group_protocol: GroupProtocol,
    /// Instance id of a static member, which can restart without a rebalance.
    #[arg(long, value_name = "NAME", requires = "group")]
    pub(crate) group_instance_id: Option<String>,
    /// A classic group removes the member if it sends no heartbeat for this long.
    #[arg(long, value_name = "MS", default_value_t = 45_000, requires = "group")]
    #[arg(value_parser = units::millis::<u32>)]
    pub(crate) session_timeout_ms: u32,
    /// Interval between offset commits; a last commit is made on exit.
    #[arg(long, value_name = "MS", default_value_t = 5_000, requires = "group")]
    #[arg(value_parser = units::millis::<u64>)]
    pub(crate) commit_interval_ms: u64,
    /// Consume the topic as a queue, as a member of this share group: each record goes to one
    /// member, and is acknowledged once it is printed.
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["group", "partition", "offset", "timestamp"])]
    pub(crate) share_group: Option<String>,
    /// How a member of a share group acknowledges the records that it prints.
    #[arg(long, value_name = "TYPE", default_value = "accept", requires = "share_group")]
    pub(crate) acknowledge: Acknowledge,
    #[command(flatten)]
    pub(crate) decoding: Box<DecodeArgs>,
}

/// Which records of transactions a consumer reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum IsolationLevel {
    #[value(name = "read_uncommitted", alias = "read-uncommitted")]
    Uncommitted,
    #[value(name = "read_committed", alias = "read-committed")]
    Committed,
}

/// The consumer group protocols.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum GroupProtocol {
    Classic,
    Consumer,
}

impl From<GroupProtocol> for Protocol {
    fn from(protocol: GroupProtocol) -> Self {
        match protocol {
            GroupProtocol::Classic => Self::Classic,
            GroupProtocol::Consumer => Self::Consumer,
        }
    }
}

#[derive(Debug, Subcommand)]
pub enum LogCommand {
    /// Print the contents of segment, index, snapshot and checkpoint files.
    Dump {
        /// Files, or whole partition directories.
        #[arg(required = true)]
        paths: Vec<PathBuf>,
        /// Print every record, not only the batches.
        #[arg(long, visible_alias = "print-data-log")]
        deep_iteration: bool,
        /// Decode the values as cluster metadata records.
        #[arg(long)]
        cluster_metadata_decoder: bool,
        /// Decode keys and values as records of `__consumer_offsets`.
        #[arg(long, conflicts_with = "cluster_metadata_decoder")]
        offsets_decoder: bool,
        /// Decode keys and values as records of `__share_group_state`.
        #[arg(long, conflicts_with_all = ["cluster_metadata_decoder", "offsets_decoder"])]
        share_group_state_decoder: bool,
        /// Decode the values as records of `__remote_log_metadata`.
        #[arg(
            long,
            conflicts_with_all = ["cluster_metadata_decoder", "offsets_decoder", "share_group_state_decoder"]
        )]
        remote_log_metadata_decoder: bool,
        /// Print one line of JSON for each batch, record or entry.
        #[arg(long)]
        json: bool,
    },
    /// Check every checksum, offset and index of partition directories.
    Verify {
        /// Partition directories, or log directories that contain them.
        #[arg(required = true)]
        paths: Vec<PathBuf>,
        /// Print one line of JSON for each partition.
        #[arg(long)]
        json: bool,
    },
    /// Import partitions that another Odradek or Kafka broker has written.
    Adopt(AdoptArgs),
}

/// `odradek log adopt`.
#[derive(Debug, Args)]
#[command(
    after_help = "Stop this node and the broker that wrote the directories. Topics keep their
ids; leader epochs and producer ids continue above those in the files. The sources are only read.
Topic configurations are not in these directories: without `--topic-config retention.ms=-1`, old
records are deleted as soon as the broker's own retention allows."
)]
pub struct AdoptArgs {
    /// Partition directories, or log directories that contain them.
    #[arg(required = true)]
    pub paths: Vec<PathBuf>,
    /// Data directory of this node, same as `--set log.dirs=DIR` [default: ./data].
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Configuration file or folder of this node; may be repeated, as for `odradek serve`.
    #[arg(long, value_name = "FILE")]
    pub config: Vec<PathBuf>,
    /// One configuration key of this node; may be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// A configuration for every imported topic; may be repeated.
    #[arg(long = "topic-config", value_name = "KEY=VALUE")]
    pub topic_configs: Vec<String>,
}
