//! Waits for a broker that has not started yet, as Kafka's clients do. Init containers rely on that.

use std::io;
use std::net::ToSocketAddrs;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Error, Result, bail};
use client::cluster::Cluster;
use client::conn::Access;

/// Connects, and retries for `limit`. [`Duration::MAX`] waits until a signal ends the script.
pub(super) fn connect(access: &Access, limit: Duration) -> Result<Cluster> {
    let (begun, servers) = (Instant::now(), &access.servers);
    let left = || limit.saturating_sub(begun.elapsed());
    let timed_out = format!("Timed out waiting for a broker at {servers}");
    let mut notice = (!limit.is_zero()).then(|| match limit == Duration::MAX {
        true => format!("Waiting for a broker at {servers}"),
        false => format!("Waiting up to {} s for a broker at {servers}", limit.as_secs_f64()),
    });
    let mut notify = |why: &str| {
        if let Some(notice) = notice.take() {
            eprintln!("{notice}: {why}");
        }
    };
    loop {
        // On a thread, because a connection's own timeouts can be longer than the limit.
        let (sender, receiver) = mpsc::channel();
        let access = access.clone();
        let attempt = thread::spawn(move || drop(sender.send(Cluster::connect(access))));
        let outcome = receiver.recv_timeout(attempt_min(servers)).or_else(|_| {
            notify(SILENT);
            receiver.recv_timeout(left())
        });
        let Ok(outcome) = outcome else { bail!("{timed_out}: {SILENT}") };
        // A thread that is left over would receive the signals that a consumer blocks next.
        drop(attempt.join());
        match outcome {
            Err(error) if !limit.is_zero() && is_retriable(&error, servers) => {
                if left().is_zero() {
                    return Err(error.context(timed_out));
                }
                notify(&error.root_cause().to_string());
                thread::sleep(PAUSE.min(left()));
            }
            outcome => return outcome,
        }
    }
}

/// The time for one attempt under any limit, so that a short limit neither interrupts a login nor ends before
/// the last server's turn.
fn attempt_min(servers: &str) -> Duration {
    servers.split(',').map(|_| SERVER_MIN).sum()
}

/// Kafka's clients fail at once if a login or a certificate is rejected, or no host name resolves.
fn is_retriable(error: &Error, servers: &str) -> bool {
    let cause = error.chain().find_map(|cause| cause.downcast_ref::<io::Error>());
    let resolves = |server: &str| {
        config::listener::parse_server(server.trim()).is_ok_and(|it| it.to_socket_addrs().is_ok())
    };
    // TLS reports its errors as invalid data.
    cause.is_some_and(|it| it.kind() != io::ErrorKind::InvalidData)
        && servers.split(',').any(resolves)
}

/// The default of Kafka's `default.api.timeout.ms` and `max.block.ms`.
pub(super) const DEFAULT_MS: u64 = 60_000;

/// Longer than it takes to give up on a machine that is down.
const SERVER_MIN: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(250);
const SILENT: &str = "it does not respond";

#[cfg(test)]
mod tests {
    use client::conn::Rejection;
    use wire::error_code::ErrorCode;

    use super::*;

    #[test]
    fn dead_servers_do_not_use_up_the_time_of_the_last() {
        assert_eq!(["a:1", "a:1,b:1,c:1"].map(attempt_min), [SERVER_MIN, 3 * SERVER_MIN]);
    }

    #[test]
    fn only_an_absent_broker_is_waited_for() {
        let of = |kind: io::ErrorKind| Error::new(io::Error::from(kind)).context("connecting");
        let server = "127.0.0.1:9092";
        assert!(is_retriable(&of(io::ErrorKind::ConnectionRefused), server));
        assert!(is_retriable(&of(io::ErrorKind::UnexpectedEof), server));
        assert!(!is_retriable(&of(io::ErrorKind::ConnectionRefused), "no-port"));
        assert!(!is_retriable(&of(io::ErrorKind::InvalidData), server));
        let login = Rejection::new(ErrorCode::SASL_AUTHENTICATION_FAILED.0, None);
        assert!(!is_retriable(&Error::new(login), server));
    }
}
