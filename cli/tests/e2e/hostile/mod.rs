//! Input that no client should send. The broker must return an error or close the connection, use
//! bounded memory, and keep serving other clients.

mod batches;
mod bodies;
mod crowds;
mod frames;
mod witness;

use crate::support::broker::Broker;

/// The limit on the peak memory of a broker with default settings, whatever it is sent.
const MEMORY_MAX: u64 = 512 << 20;

/// Always starts an Odradek broker, because the tests inspect its memory and log.
fn broker() -> Broker {
    Broker::own(&[])
}

fn assert_unharmed(broker: &mut Broker) {
    assert!(broker.is_running());
    let peak = broker.memory_peak();
    println!("memory peak: {} MiB", peak >> 20);
    assert!(peak <= MEMORY_MAX, "{} MiB", peak >> 20);
    let log = broker.log();
    assert!(!log.contains("panicked"), "a panic in the log");
    assert!(log.len() < 4 << 20, "the log has {} bytes: there is no rate limit", log.len());
}
