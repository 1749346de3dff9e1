//! Remarks on the settings, which a node logs when it starts.

use lean::{SortedMap, SortedSet};

/// What the operator should know about the settings. It holds no secrets.
#[derive(Clone, Debug, Default)]
pub(crate) struct Notes {
    /// Variables, and keys outside the table, each with the reason why it has no effect.
    pub(crate) idle: SortedMap<String, &'static str>,
    /// See [`crate::Config::warnings`].
    pub(crate) warnings: SortedSet<String>,
    /// See [`crate::Config::listener_rejecting_users`].
    pub(crate) listener_rejecting_users: Option<String>,
    /// See [`crate::Config::listener_admitting_users`].
    pub(crate) listener_admitting_users: Option<String>,
    /// See [`crate::Config::may_be_client`].
    pub(crate) possible_clients: SortedSet<String>,
    /// Possible causes, to be shown if the SASL settings turn out to be incomplete.
    pub(crate) login_hints: SortedSet<String>,
}
