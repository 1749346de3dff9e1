//! Turns SIGINT and SIGTERM into a flag, for commands that must shut down cleanly.

use std::sync::{Arc, OnceLock};
use std::{process, thread};

/// Records that a signal requested shutdown. A second signal ends the process at once.
#[derive(Debug, Clone)]
pub struct Interrupt(Arc<OnceLock<i32>>);

impl Interrupt {
    /// Starts to watch for the signals. Call this before starting other threads, so that they
    /// inherit the blocked signal mask.
    ///
    /// Also ignores SIGPIPE, so that a closed pipe is a write error and allows a clean shutdown.
    pub fn watch() -> Self {
        let requested = Self(Arc::default());
        let shared = requested.clone();
        // SAFETY: a zeroed `sigset_t` is valid, and only `sigemptyset` and `sigaddset` modify it.
        let signals = unsafe {
            let mut signals: libc::sigset_t = std::mem::zeroed();
            libc::sigemptyset(&mut signals);
            libc::sigaddset(&mut signals, libc::SIGINT);
            libc::sigaddset(&mut signals, libc::SIGTERM);
            libc::pthread_sigmask(libc::SIG_BLOCK, &signals, std::ptr::null_mut());
            libc::signal(libc::SIGPIPE, libc::SIG_IGN);
            signals
        };
        thread::spawn(move || {
            loop {
                let mut signal = 0;
                // SAFETY: both pointers refer to values that outlive the call.
                if unsafe { libc::sigwait(&signals, &mut signal) } != 0 {
                    return;
                }
                if shared.0.set(signal).is_err() {
                    process::exit(128 + signal);
                }
            }
        });
        requested
    }

    /// The signal that requested shutdown, if any.
    pub fn requested(&self) -> Option<i32> {
        self.0.get().copied()
    }

    /// Blocks until a signal requests shutdown.
    pub fn wait(&self) {
        self.0.wait();
    }
}
