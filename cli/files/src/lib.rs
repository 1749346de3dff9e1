//! Reads the files of a partition without a broker, for `odradek log` and `kafka-dump-log`.
//!
//! [`segment`] reads batches and indexes, [`dump`] prints them, and [`verify`] checks them. Its loops
//! run for each record, so it is apart from the commands, which are hardly optimized.

pub mod dump;
pub mod dump_json;
mod gaps;
mod json;
pub mod records;
pub mod segment;
mod tier;
pub mod verify;

use std::path::Path;

use anyhow::{Context, Result};

fn read(path: &Path) -> Result<Vec<u8>> {
    let bytes = config::input::read(path, config::input::DATA_BYTES_MAX);
    bytes.with_context(|| format!("can't read {}", path.display()))
}
