//! Ends a command: with its error, and without a panic when its output cannot be written.

use std::io::{self, Write as _};
use std::panic::{self, AssertUnwindSafe};
use std::process::ExitCode;

use client::conn::code_of;
use wire::error_code::ErrorCode;

/// Runs a command that is not a server.
///
/// Rust ignores SIGPIPE, so printing to a closed pipe would panic. With the default action,
/// `odradek topic list | head -1` ends silently. Commands that must clean up ignore the signal
/// again, and a full disk sends none, so the panic of a failed print is caught too.
pub fn guard(command: impl FnOnce() -> ExitCode) -> ExitCode {
    // SAFETY: sets a signal's disposition to the default one; no handler, no memory involved.
    unsafe {
        libc::signal(libc::SIGPIPE, libc::SIG_DFL);
    }
    let report = panic::take_hook();
    panic::set_hook(Box::new(move |panicked| {
        if failed_print(panicked.payload()).is_none() {
            report(panicked);
        }
    }));
    panic::catch_unwind(AssertUnwindSafe(command)).unwrap_or_else(|payload| {
        match failed_print(&*payload) {
            Some(why) if why.contains("Broken pipe") => ExitCode::from(128 + libc::SIGPIPE as u8),
            Some(why) => {
                tell(&why);
                ExitCode::FAILURE
            }
            None => panic::resume_unwind(payload),
        }
    })
}

/// The message of a panic in `print!` or one of its relatives.
fn failed_print(payload: &(dyn std::any::Any + Send)) -> Option<&str> {
    payload
        .downcast_ref::<String>()
        .map(String::as_str)
        .filter(|it| it.starts_with("failed printing to"))
}

/// Prints why the command failed. Unlike `eprintln!` it does not panic, and so keeps the exit code,
/// if standard error is closed or its disk is full.
pub fn tell(message: &dyn std::fmt::Display) {
    let _ = writeln!(io::stderr(), "odradek: {message}");
}

/// The exit code of a command, whose error it prints.
pub fn exit_code(outcome: anyhow::Result<ExitCode>) -> ExitCode {
    outcome.unwrap_or_else(|error| {
        let remedy = match code_of(&error) {
            ErrorCode::NOT_CONTROLLER => {
                ". The cluster may have no active controller; see odradek status"
            }
            _ => "",
        };
        tell(&format_args!("{error:#}{remedy}"));
        ExitCode::FAILURE
    })
}
