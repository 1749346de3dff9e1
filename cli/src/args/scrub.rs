//! `odradek scrub`.

use clap::Args;

use super::Bootstrap;

#[derive(Debug, Args)]
pub(crate) struct ScrubArgs {
    #[command(flatten)]
    pub(crate) bootstrap: Bootstrap,
    /// The topic; all topics without one.
    pub(crate) topic: Option<String>,
    /// Only this partition of the topic.
    #[arg(long, requires = "topic", value_name = "NUMBER")]
    pub(crate) partition: Option<i32>,
    /// Start the scrub and return at once.
    #[arg(long)]
    pub(crate) no_wait: bool,
    /// Start nothing; show running scrubs, and the damage that the brokers know of.
    #[arg(long, conflicts_with_all = ["no_wait", "discard_damaged"])]
    pub(crate) status: bool,
    /// Give up for good the damaged records that no running replica can supply, so that consumers pass over them.
    #[arg(long, requires = "partition", conflicts_with = "no_wait")]
    pub(crate) discard_damaged: bool,
    /// Discard although a broker with a replica is down, which may have the records.
    #[arg(long, requires = "discard_damaged")]
    pub(crate) force: bool,
}
