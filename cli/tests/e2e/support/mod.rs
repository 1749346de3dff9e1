//! Shared test support: the broker under test, and the clients that drive it.

pub(crate) mod applied;
pub(crate) mod broker;
pub(crate) mod bucket;
pub(crate) mod client;
pub(crate) mod cluster;
pub(crate) mod damage;
pub(crate) mod directory;
pub(crate) mod disks;
mod failure;
pub(crate) mod far_link;
pub(crate) mod far_server;
pub(crate) mod fetched;
pub(crate) mod java;
pub(crate) mod kafka;
pub(crate) mod kdc;
pub(crate) mod namespaces;
pub(crate) mod needs;
pub(crate) mod network;
pub(crate) mod process;
pub(crate) mod raw;
mod runner;
pub(crate) mod seccomp;
pub(crate) mod small_disk;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use std::{process as std_process, thread};

/// A topic name that is unique across tests, and across runs against the same external broker.
pub(crate) fn unique(stem: &str) -> String {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    format!("{stem}-{}-{}", std_process::id(), NEXT.fetch_add(1, Ordering::Relaxed))
}

/// Polls until `send_request` returns a value, and panics after `limit`.
pub(crate) fn eventually<T>(
    what: &str,
    limit: Duration,
    mut send_request: impl FnMut() -> Option<T>,
) -> T {
    let deadline = Instant::now() + limit;
    loop {
        if let Some(response) = send_request() {
            return response;
        }
        assert!(Instant::now() < deadline, "not within {limit:?}: {what}");
        thread::sleep(Duration::from_millis(20));
    }
}

/// The loader calls this before `main`, which belongs to the test harness and has no hook.
#[used]
#[unsafe(link_section = ".init_array")]
static BEFORE_MAIN: extern "C" fn() = before_main;

extern "C" fn before_main() {
    needs::clear_list();
    // These tests wait for sessions, disks and JVMs more than they compute, so a small machine runs
    // five for each CPU. Cargo's configuration could only give a fixed number. The slow forms compute more.
    if std::env::var_os("RUST_TEST_THREADS").is_none() {
        let cpus = thread::available_parallelism().map_or(1, usize::from);
        let threads = cpus.max(if needs::is_slow_run() { 4 } else { (5 * cpus).min(10) });
        // SAFETY: no other thread exists yet.
        unsafe { std::env::set_var("RUST_TEST_THREADS", threads.to_string()) };
    }
}
