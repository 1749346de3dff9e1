//! Validates the schema ids of a client's batch.
//!
//! Ids that the core knows are checked in the one pass over the records. Any other batch is admitted without
//! its ids first, so that a retry of a stored batch succeeds whatever has changed since. It then waits for the
//! registry under the append lock, which keeps the order of the partition's batches.

use futures_util::future::LocalBoxFuture;

use super::Partition;
use crate::batch::schema_ids::{Topic, Visitor};
use crate::batch::validate::{Prefixes, ValidateError, opened_bytes_max};
use crate::batch::{BatchView, Records};
use crate::rt::Instant;

impl Partition {
    pub(super) fn known_schema_id(&self, is_key: bool, prefix: &[u8]) -> Option<usize> {
        self.cx.schema_ids.get()?.known(self.validated_topic(), is_key, prefix)
    }

    /// `records` is one batch, which was admitted just now and so has been decompressed and read.
    #[cold]
    pub(super) fn check_schema_ids<'a>(
        &'a self,
        records: &'a [u8],
        arrival: Instant,
    ) -> LocalBoxFuture<'a, Result<(), ValidateError>> {
        Box::pin(async move {
            let ids = self.cx.schema_ids.get().ok_or(ValidateError::UncheckedSchemaIds)?;
            let batch = BatchView::decode(records)?;
            // The topic's limit may fall during the wait.
            let size = usize::try_from(self.log.config().max_message_bytes).unwrap_or(usize::MAX);
            let prefixes =
                |visit: Visitor<'_>| self.each_prefix(&batch, opened_bytes_max(size), visit);
            let waited = self.cx.rt.coarse_now().since(arrival);
            ids.check(self.validated_topic(), &prefixes, waited).await
        })
    }

    fn each_prefix(&self, batch: &BatchView<'_>, bytes_max: usize, visit: Visitor<'_>) {
        let mut scratch = self.cx.scratch.borrow_mut();
        let payload = scratch.open(batch, bytes_max).expect("the batch was admitted");
        let records = Records::new(payload, batch.records_count).expect("the batch was admitted");
        for (index, record) in (0..).zip(records) {
            let Prefixes { key, value } = Prefixes::of(&record.expect("the batch was admitted"));
            if let Some(key) = key {
                visit(index, true, key);
            }
            if let Some(value) = value {
                visit(index, false, value);
            }
        }
        scratch.trim();
    }

    fn validated_topic(&self) -> Topic<'_> {
        let validation = self.log.config().schema_validation;
        Topic { id: self.topic_id(), name: self.topic(), validation }
    }
}
