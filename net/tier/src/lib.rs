//! Tiered storage: what the replicas of tiered topics need from the cluster. The engine decides what is
//! uploaded and deleted, and reads remote segments by itself.
//!
//! ```text
//!  owner core    job: subscribe ─ drop local files ─ delete expired ─ upload ───▶ store
//!                      ▲ catalog                       │ records        │
//!  core 0        feed ─┴──────── __remote_log_metadata ◀────────────────┘
//! ```
//!
//! A replica trusts only what it has read back from the metadata topic, even for its own uploads. A new
//! replica's [join](net_broker::broker::replicas) is a part of following.
//!
//! Core 0 also runs what concerns no single replica: the [sweeper](sweep), the [backup], the [fence], the
//! broker's [presence], and the [jobs](dispatch) of `odradek tier`.

mod backup;
mod check;
mod delete;
mod deleted;
mod dispatch;
mod diverged;
mod feed;
mod fence;
mod folder;
mod inventory;
mod job;
mod kept;
mod ledger;
mod manage;
mod metadata_log;
mod presence;
mod purge;
mod redundant;
mod report;
mod restore;
mod state;
mod sweep;
mod upload;

pub use self::job::run;
pub use self::state::TierCore;

/// The start of the logger names of this crate's modules; see [`mod@logging::target`].
const LOGGER_PREFIX: &str = "net::tier";
