//! A client of a schema registry: the cluster's own, or another at its URL.
//!
//! `calls` has the REST API, over `brokers` or `remote`. [`Decoder`] and [`Encoder`] convert between
//! records and JSON.

mod brokers;
mod calls;
mod decoder;
mod encoder;
mod entry;
mod remote;
mod transport;

pub use schemas::Format;
pub use schemas::framing::SchemaId;

pub use self::brokers::is_off;
pub use self::calls::{Registry, error_code};
pub use self::decoder::{Decoded, Decoder};
pub use self::encoder::Encoder;
pub use self::entry::{Definition, Entry, Reference};
