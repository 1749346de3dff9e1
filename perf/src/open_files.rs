//! The limit on this process's open files. Each connection needs one.

use anyhow::{Result, ensure};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises the soft limit on open files to the hard limit. The soft limit only protects programs that use
/// `select`, which fails beyond 1024 files.
pub(crate) fn raise() {
    let limit = getrlimit(Resource::Nofile);
    // If this fails, `check` reports the limit when it matters.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}

/// Fails if the limit on open files is too low for this many connections.
pub(crate) fn check(connections: u64) -> Result<()> {
    let needed = connections + BESIDES;
    // None stands for no limit.
    let allowed = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    ensure!(
        needed <= allowed,
        "{connections} connections need {needed} open files, and {allowed} are allowed: raise the \
         hard limit, with `ulimit -n {needed}` as root, LimitNOFILE= in a systemd unit or --ulimit \
         nofile= for a container"
    );
    Ok(())
}

/// Open files besides the loads' connections: each thread's epoll, control connections, the
/// terminal.
const BESIDES: u64 = 64;
