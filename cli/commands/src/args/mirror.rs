//! `odradek mirror …`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{Bootstrap, Nodes, units};

#[derive(Debug, Subcommand)]
pub enum MirrorCommand {
    /// Begin to copy another cluster's topics and groups into this one, with the same offsets.
    #[command(after_help = "Example: odradek mirror create east --from kafka.east.example:9092

Consumers can read the copies, but producers cannot write to them until the mirror is stopped.
For a source with TLS or logins, leave out --from, and give each broker the file NAME.properties in its \
odradek.mirror.dir, with bootstrap.servers and Kafka's other client properties.

The command exits with 1 if something hinders the mirror. The mirror then stays, and keeps trying.")]
    Create(CreateMirrorArgs),
    /// List the mirrors, with their states and lags.
    List(ListMirrorsArgs),
    /// Show the topics of mirrors, how far they are behind, and what hinders them.
    Describe(DescribeMirrorArgs),
    /// Change the settings of a mirror.
    Alter(AlterMirrorArgs),
    /// Interrupt the copying. The topics stay read-only.
    Pause(MirrorTopics),
    /// Go on copying after a pause.
    Resume(MirrorTopics),
    /// Fail over: end the copying, and let producers write here. The source is not needed.
    #[command(
        after_help = "Records that are not copied yet stay behind in the source, and open transactions \
are aborted. If the source is running, `odradek mirror switch` loses nothing."
    )]
    Stop(MirrorChange),
    /// Make the topics of a stopped mirror read-only, and copy into them again.
    #[command(
        after_help = "A topic with records that the source lacks becomes FAILED, and keeps them.
`odradek mirror recover` sets them aside."
    )]
    Start {
        #[command(flatten)]
        change: MirrorChange,
        #[command(flatten)]
        source: MirrorSource,
    },
    /// Copy into failed topics again, and set aside the records here that the source lacks.
    Recover(MirrorChange),
    /// Take over from a source that is running, and lose nothing.
    #[command(after_help = "Run it against the cluster that has the copy.

If the source is Odradek, its topics become read-only, this cluster catches up and accepts writes, and the \
source then mirrors this cluster. That needs ALTER on both clusters.
With any other source, stop its producers first. The command checks that nothing was written afterwards.

Repeat the command to finish a switch that was interrupted.")]
    Switch(SwitchArgs),
    /// After a failover, make the old primary a copy of the new one.
    #[command(
        after_help = "Run it against the old primary, with the name of the mirror that was stopped:
  odradek mirror failback east -b OLD:9092 --from NEW:9092

The records that were never copied to the new primary are set aside on the old one's disks.
Transactions that are still open in its topics are aborted.
To lead the clients back afterwards, run `odradek mirror switch` against the old primary.

Repeat the command to finish a failback that was interrupted."
    )]
    Failback(FailbackArgs),
    /// Delete a mirror that is stopped or has no topics. Its topics and their records stay.
    Delete(MirrorName),
}

/// A mirror, and the cluster that has it.
#[derive(Debug, Args)]
pub struct MirrorName {
    #[command(flatten)]
    pub bootstrap: Bootstrap,
    /// Name of the mirror. It is usually named after its source.
    #[arg(value_name = "NAME")]
    pub name: String,
}

impl MirrorName {
    /// The name and the cluster, for a command that a message suggests. The other cluster often has a mirror of
    /// the same name.
    pub(crate) fn with_cluster(&self) -> String {
        match self.bootstrap.given() {
            Some(servers) => format!("{} -b {servers}", self.name),
            None => self.name.clone(),
        }
    }
}

/// `odradek mirror list`.
#[derive(Debug, Args)]
pub struct ListMirrorsArgs {
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print one line of JSON.
    #[arg(long)]
    pub json: bool,
}

/// `odradek mirror describe`.
#[derive(Debug, Args)]
pub struct DescribeMirrorArgs {
    #[command(flatten)]
    pub nodes: Nodes,
    /// The mirror to show [default: all].
    #[arg(value_name = "NAME")]
    pub name: Option<String>,
    /// Show each partition, and not only each topic.
    #[arg(long)]
    pub partitions: bool,
    /// Print one line of JSON.
    #[arg(long)]
    pub json: bool,
}

/// The settings that `create` and `alter` accept.
#[derive(Debug, Args)]
pub struct MirrorSettingArgs {
    /// Brokers of a source without TLS and logins; commas separate several. Same as `--set
    /// bootstrap.servers=HOST:PORT`.
    #[arg(long, value_name = "HOST:PORT")]
    pub from: Option<String>,
    /// Copy only the topics that match one of these regular expressions, which commas separate. Same as
    /// `--set topics.include=PATTERNS` [default: all].
    #[arg(long, value_name = "PATTERNS")]
    pub topics: Option<String>,
    /// Copy only the offsets of the groups that match. Same as `--set groups.include=PATTERNS` [default:
    /// all].
    #[arg(long, value_name = "PATTERNS")]
    pub groups: Option<String>,
    /// A setting; may be repeated. The other keys are topics.exclude, groups.exclude, acls.include,
    /// topic.properties.exclude, refresh.interval.ms and mirror.replication.throttled.rate.
    #[arg(long = "config", visible_alias = "set", value_name = "KEY=VALUE")]
    pub configs: Vec<String>,
}

/// `odradek mirror create`.
#[derive(Debug, Args)]
pub struct CreateMirrorArgs {
    #[command(flatten)]
    pub mirror: MirrorName,
    #[command(flatten)]
    pub settings: MirrorSettingArgs,
    /// How long to wait for the first contact with the source, in seconds or with a unit. With 0, the
    /// command does not wait.
    #[arg(long, value_name = "SECONDS", default_value_t = 15, value_parser = units::seconds::<u32>)]
    pub timeout: u32,
}

/// `odradek mirror alter`.
#[derive(Debug, Args)]
pub struct AlterMirrorArgs {
    #[command(flatten)]
    pub mirror: MirrorName,
    #[command(flatten)]
    pub settings: MirrorSettingArgs,
    /// A setting to reset to its default; may be repeated.
    #[arg(long = "delete-config", visible_alias = "delete", value_name = "KEY")]
    pub delete_configs: Vec<String>,
}

/// A mirror, or some of its topics.
#[derive(Debug, Args)]
pub struct MirrorTopics {
    #[command(flatten)]
    pub mirror: MirrorName,
    /// Only this topic; may be repeated [default: the mirror and all its topics].
    #[arg(long = "topic", value_name = "TOPIC")]
    pub topics: Vec<String>,
}

/// Whether a change is made, and how long the command waits for its end.
#[derive(Debug, Args)]
pub struct MirrorExecution {
    /// Make the change. Without this option, the command only shows what it would do.
    #[arg(long)]
    pub execute: bool,
    /// How long to wait for the change to finish, in seconds or with a unit, as in 5min.
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = units::seconds::<u32>)]
    pub timeout: u32,
}

/// `odradek mirror stop`, `start` and `recover`.
#[derive(Debug, Args)]
pub struct MirrorChange {
    #[command(flatten)]
    pub scope: MirrorTopics,
    #[command(flatten)]
    pub execution: MirrorExecution,
}

/// How the command itself reaches a mirror's source.
#[derive(Debug, Args)]
pub struct MirrorSource {
    /// Where this command reaches the source [default: bootstrap.servers of --source-config, or else of
    /// the mirror].
    #[arg(long, value_name = "HOST:PORT", help_heading = "Source")]
    pub source: Option<String>,
    /// File with Kafka client properties that say how this command connects to the source:
    /// bootstrap.servers, security.protocol, sasl.*, ssl.*.
    #[arg(long, value_name = "FILE", help_heading = "Source")]
    pub source_config: Option<PathBuf>,
}

/// `odradek mirror switch`.
#[derive(Debug, Args)]
pub struct SwitchArgs {
    #[command(flatten)]
    pub mirror: MirrorName,
    #[command(flatten)]
    pub execution: MirrorExecution,
    /// Give up a switch that has not finished: the source accepts writes again.
    #[arg(long, conflicts_with_all = ["one_way", "reverse_from"])]
    pub undo: bool,
    /// Change nothing in the source, even if it is Odradek. Stop its producers first.
    #[arg(long, conflicts_with = "reverse_from")]
    pub one_way: bool,
    /// Where the source's brokers reach this cluster without TLS and logins [default: this cluster's
    /// brokers. If this command uses TLS or a login, the source's brokers read their file NAME.properties].
    #[arg(long, value_name = "HOST:PORT")]
    pub reverse_from: Option<String>,
    /// Abort the source's transactions that are still open this long after its topics became read-only.
    #[arg(long, value_name = "SECONDS", default_value_t = 5, value_parser = units::seconds::<u32>)]
    pub abort_transactions_after: u32,
    /// Go on although the source then deletes unexpired old records that this cluster lacks. The preview
    /// lists them.
    #[arg(long, conflicts_with_all = ["undo", "one_way"])]
    pub delete_old_records: bool,
    #[command(flatten)]
    pub source: MirrorSource,
}

/// `odradek mirror failback`.
#[derive(Debug, Args)]
pub struct FailbackArgs {
    #[command(flatten)]
    pub mirror: MirrorName,
    /// Brokers of the new primary, if it needs no TLS and no login. Without this option, the brokers read
    /// their file NAME.properties, and this command needs --source-config.
    #[arg(long, value_name = "HOST:PORT")]
    pub from: Option<String>,
    /// Go on although this cluster then deletes unexpired old records that the new primary lacks. The
    /// preview lists them.
    #[arg(long)]
    pub delete_old_records: bool,
    #[command(flatten)]
    pub execution: MirrorExecution,
    #[command(flatten)]
    pub source: MirrorSource,
}
