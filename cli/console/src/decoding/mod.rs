//! Turns keys and values into JSON, by the schemas that the user may read.
//!
//! `lookup` fetches a schema, `decoder` caches and limits the lookups, and `decoded` is the result.

mod decoded;
mod decoder;
mod lookup;

pub(crate) use self::decoded::Decoded;
pub(crate) use self::decoder::Decoder;
