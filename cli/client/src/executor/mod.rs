//! The executor for all commands that move replicas: it starts, throttles, watches and cancels moves.

pub mod cancel;
mod execute;
mod operator;
mod overrides;
mod progress;
mod rate;
mod recheck;
mod throttle;
mod turn;
mod view;

use anyhow::{Result, bail};
use operations::plan::Move;
use operations::words::{count, ids};

pub use self::execute::execute;
pub use self::execute::execute_while;
pub use self::operator::{Operator, Step};
pub(crate) use self::overrides::{Overrides, UNSUPPORTED};
pub use self::progress::{confirm, is_interactive, note, say, warn_of_pauses};
pub use self::rate::RATE;
pub(crate) use self::rate::default_rate;
pub(crate) use self::throttle::clear_leftovers;
pub(crate) use self::turn::check_idle;
pub use self::turn::{await_idle, check_none};
pub use self::view::{State, View};
use crate::cause::Cause;
use crate::cluster::retries::persist;
use crate::cluster::{Cluster, missing};

/// Cancels moves and clears their throttles. `say` gets the lines of the result.
pub fn cancel_chosen(
    cluster: &mut Cluster,
    topic: Option<&str>,
    partitions: &[i32],
    say: &dyn Fn(&str),
) -> Result<()> {
    if let Some(topic) = topic {
        let Some(found) = cluster.topics_of([topic])?.remove(topic) else {
            bail!("topic {topic:?} does not exist; {}", missing::hint(cluster, topic));
        };
        if let Some(index) = partitions.iter().find(|index| found.partition(**index).is_none()) {
            let partitions = count(found.partitions.len(), "partition", "partitions");
            bail!("topic {topic} has {partitions}, so none is {index}");
        }
    }
    let (found, silent) = persist(cluster, cancel::under_way)?;
    let (chosen, others): (Vec<_>, Vec<_>) = found.iter().partition(|Move { at, .. }| {
        topic.is_none_or(|topic| topic == at.topic)
            && (partitions.is_empty() || partitions.contains(&at.partition))
    });
    persist(cluster, |cluster| cancel::planned(cluster, &chosen))?;
    let is_any_list_left = persist(cluster, |it| throttle::clear_idle_entries(it, topic))?;
    if others.is_empty() && !is_any_list_left {
        persist(cluster, throttle::clear_rates)?;
    } else if topic.is_none() {
        persist(cluster, clear_leftovers)?;
    }
    chosen.iter().for_each(|it| say(&format!("Cancelled the move of {}.", it.at)));
    if chosen.is_empty() {
        say("No move was cancelled. The throttles of moves that have ended are cleared.");
    }
    check_responded(&silent)
}

pub fn check_responded(silent: &[i32]) -> Result<()> {
    if !silent.is_empty() {
        bail!(Cause::Unavailable.error(format!(
            "moves between the log directories of broker {} are unknown: no response",
            ids(silent)
        )));
    }
    Ok(())
}
