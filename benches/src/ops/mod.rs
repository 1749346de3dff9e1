//! Operations of the hot path that need no runtime, or only the simulated one.
//!
//! Each operation owns its inputs and costs the same on every repetition. State that it consumes,
//! such as an offset or a sequence number, advances from one repetition to the next.

pub mod batch;
pub mod checksum;
pub mod codec;
pub mod fetch;
pub mod image;
pub mod log;
pub mod mesh;
pub mod producer;

use std::fmt;

/// One operation with its inputs.
pub struct Op {
    run: Box<dyn FnMut()>,
    bytes: usize,
}

impl Op {
    fn new(run: impl FnMut() + 'static) -> Self {
        Self { run: Box::new(run), bytes: 0 }
    }

    /// Sets the number of bytes that the operation processes.
    fn over(self, bytes: usize) -> Self {
        Self { bytes, ..self }
    }

    /// Runs the operation once.
    pub fn run(&mut self) {
        (self.run)();
    }

    /// The number of bytes that the operation processes; 0 if its cost does not depend on bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

impl fmt::Debug for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Op({} bytes)", self.bytes)
    }
}
