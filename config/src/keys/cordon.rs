//! The values of `cordoned.log.dirs`.

use crate::error::Problem;
use crate::value::Value;

/// The name of the key.
pub const KEY: &str = "cordoned.log.dirs";

/// The value that cordons all directories of a broker.
pub const ALL: &str = "*";

pub(super) fn check_value(value: &Value) -> Result<(), Problem> {
    match value {
        Value::List(dirs) if dirs.len() > 1 && dirs.iter().any(|dir| dir == ALL) => Err(
            Problem::Text(format!("When {KEY} is set to {ALL}, it must not contain other values")),
        ),
        _ => Ok(()),
    }
}
