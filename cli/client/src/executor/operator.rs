//! Where a plan reports its progress, and learns that it is cancelled: a terminal or the console.

use std::io::{self, IsTerminal};

use super::progress::{note, write};
use crate::interrupt::Interrupt;

/// Receives the progress of a reassignment plan, and reports whether the user has cancelled it.
pub trait Operator {
    fn has_cancelled(&self) -> bool;

    /// Reports a warning.
    fn note(&self, line: &str);

    fn show(&self, step: Step);

    /// Reports what a plan has done, when it has ended.
    fn sum_up(&self, summary: &str) {
        self.note(summary);
    }
}

/// How far a plan has come.
#[derive(Debug, Clone)]
pub struct Step {
    pub percent: usize,
    pub line: String,
    /// Whether a log should have this line, which it should every few seconds.
    pub(crate) is_due: bool,
}

/// A command shows a bar on a terminal, and otherwise a line every few seconds. Both go to standard
/// error.
impl Operator for Interrupt {
    fn has_cancelled(&self) -> bool {
        self.requested().is_some()
    }

    fn note(&self, line: &str) {
        note(line);
    }

    fn show(&self, Step { percent, line, is_due }: Step) {
        if io::stderr().is_terminal() {
            let filled = "#".repeat(percent * BAR / 100);
            // Wrapping is off for the line, or a narrow terminal would scroll.
            write(&format!("\r\x1b[K\x1b[?7l[{filled:BAR$}] {line}\x1b[?7h"));
        } else if is_due {
            note(&line);
        }
    }

    fn sum_up(&self, summary: &str) {
        if io::stderr().is_terminal() {
            write("\r\x1b[K");
        }
        note(summary);
    }
}

/// The width of the bar, in characters.
const BAR: usize = 20;
