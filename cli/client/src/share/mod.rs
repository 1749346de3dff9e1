//! Share groups as queues: `reader` consumes as a member, with a `session` at each leader, and
//! `inspect` lists and changes the unfinished records of a partition.

pub mod inspect;
pub mod reader;
mod session;
