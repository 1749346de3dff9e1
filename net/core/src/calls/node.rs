//! The calls that shut down each core.

/// Lets the core's connections finish their requests in flight, within the configured time. Returns
/// the number of connections still open at the timeout.
pub struct DrainConnections;

/// Closes every partition. Returns a message for each that could not be closed.
pub struct ClosePartitions;
