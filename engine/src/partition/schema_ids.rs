//! Validates the schema ids of a client's batch.
//!
//! Ids that the core knows are checked in the one pass over the records. Any other batch is admitted without
//! its ids first, so that a retry of a stored batch succeeds whatever has changed since. It then waits for the
//! registry under the append lock, which keeps the order of the partition's batches. So does a
//! batch that was validated on another thread.

use futures_util::future::LocalBoxFuture;

use super::Partition;
use crate::batch::schema_ids::{SchemaIds, Topic, Visitor};
use crate::batch::validate::{Prefixes, ValidateError};
use crate::batch::{BatchView, Records, Scratch};
use crate::buf::Slice;
use crate::rt::Instant;

impl Partition {
    pub(super) fn known_schema_id(&self, is_key: bool, prefix: &[u8]) -> Option<usize> {
        self.cx.schema_ids.get()?.known(self.validated_topic(), is_key, prefix)
    }

    /// `records` is one batch, which was admitted just now and so has been decompressed and read.
    #[cold]
    pub(super) fn check_schema_ids<'a>(
        &'a self,
        records: &'a Slice,
        arrival: Instant,
    ) -> LocalBoxFuture<'a, Result<(), ValidateError>> {
        Box::pin(async move {
            let ids = self.cx.schema_ids.get().ok_or(ValidateError::UncheckedSchemaIds)?;
            let batch = BatchView::decode(records)?;
            self.take_turn().await;
            if self.cx.scratch.borrow_mut().open(&batch, SMALL_BYTES_MAX).is_err() {
                return self.check_large_batch(&**ids, records, arrival).await;
            }
            let prefixes = |visit: Visitor<'_>| {
                let mut scratch = self.cx.scratch.borrow_mut();
                let payload = scratch.open(&batch, SMALL_BYTES_MAX).expect("it was opened before");
                prefixes_of(payload, batch.records_count).for_each(|it| visit_both(it, visit));
            };
            let waited = self.cx.rt.coarse_now().since(arrival);
            ids.check(self.validated_topic(), &prefixes, waited).await
        })
    }

    /// Decompresses the batch on another thread, and checks its records in pieces, up to the first piece with
    /// an error.
    async fn check_large_batch(
        &self,
        ids: &dyn SchemaIds,
        records: &Slice,
        arrival: Instant,
    ) -> Result<(), ValidateError> {
        let _only = self.cx.validation.large_batch.lock().await;
        let (count, records) = (BatchView::decode(records)?.records_count, records.clone());
        let open = move |scratch: &mut Scratch| {
            let (batch, mut payload) = (BatchView::decode(&records).ok()?, Vec::new());
            // The admission has applied the topic's limit.
            let (codec, limit) = (batch.attributes.codec()?, i32::MAX as usize);
            scratch.codecs().decompress(codec, batch.payload(), limit, &mut payload).ok()?;
            Some(payload)
        };
        let payload = self.aside(open).await.expect("the batch was admitted");
        let mut rest = prefixes_of(&payload, count).peekable();
        while rest.peek().is_some() {
            let piece: Vec<_> = rest.by_ref().take(PIECE_RECORDS).collect();
            let prefixes = |visit: Visitor<'_>| piece.iter().for_each(|it| visit_both(*it, visit));
            let waited = self.cx.rt.coarse_now().since(arrival);
            ids.check(self.validated_topic(), &prefixes, waited).await?;
            self.take_turn().await;
        }
        Ok(())
    }

    fn validated_topic(&self) -> Topic<'_> {
        let validation = self.log.config().schema_validation;
        Topic { id: self.topic_id(), name: self.topic(), validation }
    }
}

/// The prefixes of each record of an admitted batch, with the record's index.
fn prefixes_of(payload: &[u8], count: i32) -> impl Iterator<Item = (i32, Prefixes<'_>)> {
    let records = Records::new(payload, count).expect("the batch was admitted");
    (0..).zip(records.map(|record| Prefixes::of(&record.expect("the batch was admitted"))))
}

fn visit_both((index, Prefixes { key, value }): (i32, Prefixes<'_>), visit: Visitor<'_>) {
    if let Some(key) = key {
        visit(index, true, key);
    }
    if let Some(value) = value {
        visit(index, false, value);
    }
}

/// A batch that expands to at most this is decompressed on the core.
const SMALL_BYTES_MAX: usize = 256 << 10;
const PIECE_RECORDS: usize = 1024;
