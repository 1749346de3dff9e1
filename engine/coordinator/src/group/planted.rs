//! Bugs that a simulation plants to show that it would find them.

/// A planted bug in the group coordinator. A real broker has none of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PlantedBug {
    /// A group accepts commits of former members.
    StaleCommits,
    /// A group assigns a partition to its next member before the former one has revoked it.
    EarlyHandover,
    /// A group loses its generation when it is loaded.
    ForgottenGenerations,
}
