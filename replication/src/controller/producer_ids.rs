//! AllocateProducerIds: blocks of ids for the producers of one broker.

use engine::ids::{BrokerId, ProducerId};
use wire::record::metadata::{MetadataRecord, ProducerIdsRecord};

use super::{Controller, Decision, ErrorKind, Rejection};

/// A block of producer ids that only one broker hands out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerIdBlock {
    /// First id.
    pub first: ProducerId,
    /// The number of ids in the block.
    pub len: i32,
}

impl Controller {
    /// Hands out the next block to a registered broker.
    pub fn allocate_producer_ids(
        &mut self,
        broker: BrokerId,
        epoch: i64,
    ) -> Decision<Result<ProducerIdBlock, Rejection>> {
        if let Err(rejection) = self.check_broker_epoch(broker, epoch) {
            return Decision::unchanged(Err(rejection));
        }
        let first = self.image.next_producer_id().unwrap_or(ProducerId(0));
        let Some(next) = first.0.checked_add(i64::from(BLOCK_LEN)) else {
            return Decision::unchanged(Err(Rejection::new(
                ErrorKind::UnknownServerError,
                "Exhausted all producerIds as the next block's end producerId has exceeded the \
                 int64 type limit",
            )));
        };
        let record =
            ProducerIdsRecord { broker_id: broker.0, broker_epoch: epoch, next_producer_id: next };
        self.decide(vec![record.into()], Ok(ProducerIdBlock { first, len: BLOCK_LEN }))
    }

    /// The record that skips the blocks which a recovery of the quorum may have lost. Otherwise a new producer
    /// gets an id that the logs know, and its batches are acknowledged as duplicates without being written.
    /// The step grows with `recoveries`, since the lost metadata may include the step of the last one.
    pub(super) fn skip_lost_producer_ids(&self, recoveries: i32) -> Option<MetadataRecord> {
        let first = self.image.next_producer_id().map_or(0, |next| next.0);
        let next_producer_id = first.checked_add(LOST_IDS * i64::from(recoveries))?;
        Some(ProducerIdsRecord { broker_id: -1, broker_epoch: -1, next_producer_id }.into())
    }
}

/// More ids than a recovery loses.
const LOST_IDS: i64 = 1_000_000_000;
/// The block size. It equals Kafka's, so that both use up ids at the same pace.
const BLOCK_LEN: i32 = 1000;
