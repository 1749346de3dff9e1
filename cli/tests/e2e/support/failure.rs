//! Repeats a test's failure after the brokers' logs, because CI may keep only the end of the output.

use std::cell::RefCell;
use std::panic;
use std::sync::Once;

thread_local! {
    static LAST_PANIC: RefCell<String> = RefCell::default();
}

/// From now on, each thread remembers the message of its last panic.
pub(super) fn remember_panics() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            LAST_PANIC.set(info.to_string());
            print(info);
        }));
    });
}

/// Prints where this thread has panicked, and the end of the message.
pub(super) fn repeat() {
    let message = LAST_PANIC.with_borrow(Clone::clone);
    let lines: Vec<&str> = message.lines().filter(|line| !line.trim().is_empty()).collect();
    if let Some((place, rest)) = lines.split_first() {
        let end = &rest[rest.len().saturating_sub(LINES_MAX)..];
        eprintln!("--- the test {place}\n{}", end.join("\n"));
    }
}

const LINES_MAX: usize = 16;
