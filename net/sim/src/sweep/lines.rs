//! Keeps the warnings and errors that the nodes log, because the judge requires that a loss is reported.

use std::fmt::{self, Write as _};
use std::sync::{Arc, Mutex, PoisonError};

use engine::rt::sim::{NodeId, present};
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::Interest;
use tracing::{Event, Level, Metadata, Subscriber};

/// The log of the simulations of one thread.
#[derive(Clone)]
pub(super) struct Lines {
    kept: Arc<Mutex<Vec<Line>>>,
    trace: Option<fn(&str)>,
}

/// A warning or an error.
#[derive(Clone)]
pub(super) struct Line {
    pub(super) node: NodeId,
    pub(super) is_error: bool,
    pub(super) text: String,
}

impl Lines {
    pub(super) fn new(trace: Option<fn(&str)>) -> Self {
        Self { kept: Arc::default(), trace }
    }

    /// Adds a line to the trace, if there is one.
    pub(super) fn say(&self, line: &dyn Fn() -> String) {
        if let Some(trace) = self.trace {
            trace(&line());
        }
    }

    pub(super) fn clear(&self) {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    pub(super) fn find(&self, is_wanted: &dyn Fn(&Line) -> bool) -> Option<Line> {
        let kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        kept.iter().find(|line| is_wanted(line)).cloned()
    }
}

impl Subscriber for Lines {
    fn register_callsite(&self, _: &'static Metadata<'static>) -> Interest {
        Interest::sometimes()
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= if self.trace.is_some() { Level::INFO } else { Level::WARN }
    }

    fn event(&self, event: &Event<'_>) {
        let Some((now, node)) = present() else { return };
        let (level, mut text) = (*event.metadata().level(), String::new());
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let written = match field.name() {
                "message" => write!(text, " {value:?}"),
                name => write!(text, " {name}={value:?}"),
            };
            written.expect("a string has room");
        });
        self.say(&|| format!("{:>12.6} {node} {level}{text}", now.as_secs_f64()));
        if level <= Level::WARN {
            let line = Line { node, is_error: level == Level::ERROR, text };
            self.kept.lock().unwrap_or_else(PoisonError::into_inner).push(line);
        }
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
