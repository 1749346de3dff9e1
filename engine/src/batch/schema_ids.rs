//! What a partition needs from a schema registry to validate the schema ids of produced records.

use std::time::Duration;

use config::SchemaValidation;
use futures_util::future::LocalBoxFuture;

use super::validate::ValidateError;
use crate::ids::TopicId;

/// One core's access to the registry. A *prefix* is a key, value or header that should begin with a schema id.
pub trait SchemaIds {
    /// If `prefix` is known to be valid, returns how many of its bytes decide so.
    fn known(&self, topic: Topic<'_>, is_key: bool, prefix: &[u8]) -> Option<usize>;

    /// Validates all prefixes of a batch that has `waited` for its turn. The partition's other appends wait
    /// behind it, so this must end soon.
    fn check<'a>(
        &'a self,
        topic: Topic<'a>,
        prefixes: EachPrefix<'a>,
        waited: Duration,
    ) -> LocalBoxFuture<'a, Result<(), ValidateError>>;
}

/// The topic that a batch is for.
#[derive(Clone, Copy, Debug)]
pub struct Topic<'a> {
    pub id: TopicId,
    pub name: &'a str,
    pub validation: SchemaValidation,
}

/// Visits the prefix of each key and value that is not null, in order. Each call may decompress the batch.
pub type EachPrefix<'a> = &'a dyn Fn(Visitor<'_>);

/// Takes a record's index in its batch, `is_key`, and a prefix.
pub type Visitor<'a> = &'a mut dyn FnMut(i32, bool, &[u8]);
