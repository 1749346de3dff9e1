//! `odradek tier …`.

use clap::{Args, Subcommand};

use super::{Bootstrap, Nodes};

#[derive(Debug, Subcommand)]
pub enum TierCommand {
    /// Show what each tiered topic has in the object store, which uploads are waiting and why, and
    /// the age of the last backup.
    #[command(
        after_help = "The command exits with 1 if something keeps records from being uploaded or read."
    )]
    Status {
        #[command(flatten)]
        nodes: Nodes,
        /// Print one line of JSON.
        #[arg(long)]
        json: bool,
    },
    /// Compare the object store with the cluster's list of remote segments.
    #[command(
        after_help = "The command exits with 1 if an object is missing, has a wrong size, or is unknown."
    )]
    Check {
        #[command(flatten)]
        job: TierJob,
        /// Delete the objects of this cluster's topics that are not in that list, unless they may be the
        /// only copy of some records.
        #[arg(long)]
        delete_unknown: bool,
    },
    /// Save topics, configs, ACLs and group offsets in the object store now.
    Backup(TierJob),
    /// Create the topics of a lost cluster in this one, from the object store.
    #[command(
        after_help = "The command exits with 1 if the restore failed, or if it reports a problem such as a gap.
Repeat the command to finish a restore that was interrupted."
    )]
    Restore(RestoreArgs),
    /// Make a restore final: this cluster begins to upload and to delete remote segments.
    Confirm(TierJob),
    /// Let the original cluster upload and delete again, after a restore that was not confirmed.
    Resume(TierJob),
    /// The same as `odradek topic undelete --keep-everything`.
    #[command(after_help = AFTER_UNDELETE)]
    Undelete(UndeleteArgs),
    /// The same as `odradek topic purge`.
    Purge(PurgeArgs),
    /// Write the lost records of __remote_log_metadata again, from the objects in the store.
    Rebuild {
        #[command(flatten)]
        job: TierJob,
        /// Report what would be written, and change nothing.
        #[arg(long)]
        dry_run: bool,
    },
}

/// The options of every command that a broker carries out.
#[derive(Debug, Args)]
pub struct TierJob {
    #[command(flatten)]
    pub bootstrap: Bootstrap,
    /// Print one line of JSON.
    #[arg(long)]
    pub json: bool,
}

pub(super) const AFTER_UNDELETE: &str =
    "The command exits with 1 if it failed, or if it reports a problem such as a gap.
Repeat the command if it was interrupted.";

/// `odradek topic purge`.
#[derive(Debug, Args)]
pub struct PurgeArgs {
    /// The topic's name, or its id as `odradek topic list --deleted` shows it.
    #[arg(allow_hyphen_values = true)]
    pub topic: String,
    #[command(flatten)]
    pub(crate) job: TierJob,
    /// Report what would be deleted, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask. The command asks only on a terminal.
    #[arg(long, short)]
    pub yes: bool,
}

/// `odradek topic undelete`.
#[derive(Debug, Args)]
pub struct UndeleteArgs {
    /// The name that the topic had.
    pub topic: String,
    #[command(flatten)]
    pub(crate) job: TierJob,
    /// Its id as `odradek topic list --deleted` shows it, if several deleted topics had that name.
    #[arg(long, allow_hyphen_values = true)]
    pub id: Option<String>,
    /// The name of the new topic, which must be free [default: the old name].
    #[arg(long = "as", value_name = "NAME")]
    pub new_name: Option<String>,
    /// Report what would come back, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Give the topic unlimited retention, so that old records do not expire at once.
    #[arg(long)]
    pub(crate) keep_everything: bool,
    /// For a tiered topic whose replicas are lost: bring back only the uploaded records, with unlimited
    /// retention and without the groups' offsets.
    #[arg(long)]
    pub(crate) from_store: bool,
    /// If a partition is lost, bring back the others, and what is left of that one. If a remote segment is
    /// missing, bring back the older ones too; consumers stop at that gap.
    #[arg(long)]
    pub(crate) keep_gaps: bool,
    /// Give a tiered topic this number of replicas, which implies --from-store [default: the one that it had].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    pub replication_factor: Option<i16>,
}

/// `odradek tier restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    #[command(flatten)]
    pub(crate) job: TierJob,
    /// The lost cluster's id or folder, or `kafka` for the segments that are in no backup. In a
    /// drill, `@MS` after it or alone chooses the backup as of that Unix time in milliseconds
    /// [default: the only cluster in the store].
    #[arg(long, value_name = "CLUSTER")]
    pub from: Option<String>,
    /// Report what would be restored, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Test a restore while the original cluster runs. This cluster then never changes the store, and
    /// its restore cannot be confirmed.
    #[arg(long)]
    pub(crate) drill: bool,
    /// Also restore topics that have segments but are not in the backup.
    #[arg(long)]
    pub(crate) unlisted: bool,
    /// If a segment is missing, restore the older ones too. Consumers stop at the gap.
    #[arg(long)]
    pub(crate) keep_gaps: bool,
    /// Give the tiered topics unlimited retention, so that old records do not expire at once.
    #[arg(long)]
    pub(crate) keep_everything: bool,
    /// Give all topics this number of replicas [default: the one that each had].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    pub replication_factor: Option<i16>,
}
