//! The schema registry's shell.

mod handle;

pub use registry::{Allowed, MAX_BODY_BYTES, Request, Response, SchemaId, Strategy};

pub use self::handle::{Caller, IdCheck, Registry, Verdict};
