//! The call that collects a core's health and metrics for the admin port.

/// Requests a core's health report.
pub(crate) struct GatherCounts {
    /// Whether to include the counters.
    pub(crate) counts: bool,
    /// Maximum number of (group, topic) pairs whose offsets are reported.
    pub(crate) lags_max: usize,
}
