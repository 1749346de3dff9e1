//! `odradek move …`, and the options of all commands that move replicas.

use clap::{Args, Subcommand};
use perf::units::Bytes;

use super::Bootstrap;

#[derive(Debug, Subcommand)]
pub(crate) enum MoveCommand {
    /// Show the reassignments and the moves between log directories that are under way.
    List {
        #[command(flatten)]
        bootstrap: Bootstrap,
    },
    /// Cancel moves, and clear their throttles and any that were left on.
    Cancel {
        #[command(flatten)]
        bootstrap: Bootstrap,
        /// Cancel only the moves of this topic [default: all moves].
        topic: Option<String>,
        /// Cancel only the move of this partition; may be repeated.
        #[arg(long = "partition", requires = "topic")]
        partitions: Vec<i32>,
    },
}

/// How fast replicas are copied.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct Pace {
    /// Most bytes per second that a broker sends or fetches for the moves, such as 50MiB. It must
    /// exceed what producers write to the moving partitions [default: no limit].
    #[arg(long, value_name = "BYTES", value_parser = rate)]
    pub(crate) throttle: Option<u64>,
}

fn rate(text: &str) -> Result<u64, String> {
    let Bytes(rate) = text.trim_end_matches("/s").parse().map_err(|error| format!("{error}"))?;
    match (1_024..=i64::MAX as u64).contains(&rate) {
        true => Ok(rate),
        false => Err("give a rate of at least 1KiB, such as 50MiB".to_owned()),
    }
}
