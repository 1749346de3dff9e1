//! Log levels as Kafka's loggers: the resource BROKER_LOGGER of DescribeConfigs and
//! IncrementalAlterConfigs.
//!
//! A logger is named after the target of its lines, with dots as in Java (`net.conn` for `net::conn`), because
//! Kafka's tools send no colons. A logger inherits its parent's level unless it has its own, and
//! `root` is the parent of all. The program that embeds the node owns the log output, and
//! implements [`Loggers`] for it.
//!
//! The layers of a node log with the macros here, such as [`warn!`], so that a module's logger does not
//! depend on the crate that holds it.

#[doc(hidden)]
pub mod target;

use std::fmt;

/// How much is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Nothing is logged: this program has no fatal log lines.
    Fatal,
    /// Failures.
    Error,
    /// Also problems that may become failures.
    Warn,
    /// Also normal events.
    Info,
    /// Also details for debugging.
    Debug,
    /// Also every step.
    Trace,
}

/// The levels that are in force, and how to change them; for all cores of the process.
pub trait Loggers: Send + Sync + fmt::Debug {
    /// The level in force for the logger, its own or an inherited one.
    fn level(&self, logger: &str) -> Severity;

    /// Sets several levels at once. `None` makes a logger inherit its level again.
    fn set(&self, changes: &[(&str, Option<Severity>)]);
}

impl Severity {
    /// Kafka's name for the level.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Fatal => "FATAL",
            Self::Error => "ERROR",
            Self::Warn => "WARN",
            Self::Info => "INFO",
            Self::Debug => "DEBUG",
            Self::Trace => "TRACE",
        }
    }

    /// Parses Kafka's name for a level, in capitals.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        let all = [Self::Fatal, Self::Error, Self::Warn, Self::Info, Self::Debug, Self::Trace];
        all.into_iter().find(|level| level.name() == name)
    }
}

/// The logger from which all others inherit.
pub const ROOT: &str = "root";

/// The logger names: `root`, and the modules that write log lines, in order.
pub const LOGGERS: &[&str] = &[
    "coordinator",
    "coordinator.group",
    "coordinator.memory",
    "engine",
    "engine.log",
    "engine.partition",
    "engine.rt",
    "engine.tier",
    "net",
    "net.admin",
    "net.api",
    "net.broker",
    "net.conn",
    "net.controller",
    "net.coordinator",
    "net.core",
    "net.dirs",
    "net.mesh",
    "net.mirror",
    "net.node",
    "net.peer",
    "net.quorum",
    "net.schema_registry",
    "net.share",
    "net.tier",
    "replication",
    "replication.controller",
    "root",
];

#[cfg(test)]
const LOGGER_PREFIX: &str = "net::logging";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_lead_back() {
        for name in ["FATAL", "ERROR", "WARN", "INFO", "DEBUG", "TRACE"] {
            assert_eq!(Severity::named(name).map(Severity::name), Some(name));
        }
        assert_eq!(Severity::named("debug"), None);
        assert!(LOGGERS.is_sorted() && LOGGERS.contains(&ROOT));
    }
}
