//! ListOffsets: looks up offsets by position in the log or by timestamp.

use std::rc::Rc;

use super::Partition;
use super::read::ReadBound;
use crate::batch::BatchHeader;
use crate::error::ReadError;
use crate::ids::{LeaderEpoch, Offset};

/// The offset that a ListOffsets request looks up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetQuery {
    /// First offset of the log (−2).
    Earliest,
    /// The end of what the reader may see (−1).
    Latest,
    /// The record with the largest timestamp (−3).
    MaxTimestamp,
    /// First offset that is on local disk (−4).
    EarliestLocal,
    /// The last offset in remote storage (−5). Always absent, as there is no tiered storage.
    LatestTiered,
    /// The first offset that waits for its upload (−6). Always absent, as there is no tiered
    /// storage.
    EarliestPendingUpload,
    /// The first record at or after this time, Unix ms.
    AtTime(i64),
}

impl OffsetQuery {
    /// Whether the result depends on the newest records.
    fn depends_on_end(self) -> bool {
        matches!(self, Self::Latest | Self::MaxTimestamp | Self::AtTime(_))
    }
}

/// The result of an [`OffsetQuery`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundOffset {
    pub offset: Offset,
    /// The record's timestamp; −1 if the query is not about a record.
    pub timestamp_ms: i64,
    /// Leader epoch at the offset, where it is known.
    pub epoch: Option<LeaderEpoch>,
}

impl Partition {
    /// Runs `query` for a reader that may see records below `up_to`; `None` if none of them
    /// matches. Unacknowledged records may still be truncated, so consumers never get their
    /// offsets.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub async fn list_offset(
        self: &Rc<Self>,
        query: OffsetQuery,
        up_to: ReadBound,
    ) -> Result<Option<FoundOffset>, ReadError> {
        self.check_open()?;
        if up_to != ReadBound::LogEnd && query.depends_on_end() {
            self.settle().await;
        }
        let log_start = self.log.log_start();
        match query {
            OffsetQuery::Earliest | OffsetQuery::EarliestLocal => {
                Ok(Some(self.place_of(log_start, -1)))
            }
            OffsetQuery::Latest => {
                let epoch = self.log.epochs(|epochs| epochs.latest()).map(LeaderEpoch);
                let offset = Offset(self.visible(up_to));
                Ok(Some(FoundOffset { offset, timestamp_ms: -1, epoch }))
            }
            OffsetQuery::MaxTimestamp => {
                let found = self.log.newest_record(self.visible(up_to)).await?;
                Ok(found.map(|dated| self.place_of(dated.offset.0, dated.timestamp)))
            }
            OffsetQuery::LatestTiered | OffsetQuery::EarliestPendingUpload => Ok(None),
            OffsetQuery::AtTime(at_ms) => {
                let found = self.log.record_at_time(at_ms, self.visible(up_to)).await?;
                Ok(found.map(|dated| self.place_of(dated.offset.0, dated.timestamp)))
            }
        }
    }

    /// The header of the first batch that a reader at `offset` would get, or at the log start offset if
    /// that is higher. `None` at the log end.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub async fn header_from(&self, offset: Offset) -> Result<Option<BatchHeader>, ReadError> {
        self.check_open()?;
        Ok(self.log.header_from(offset.0.max(self.log.log_start())).await?)
    }

    fn place_of(&self, offset: i64, timestamp_ms: i64) -> FoundOffset {
        let epoch = self.log.epochs(|epochs| epochs.at(offset)).map(LeaderEpoch);
        FoundOffset { offset: Offset(offset), timestamp_ms, epoch }
    }
}
