//! WriteTxnMarkers (27), v1–2: a transaction coordinator ends transactions in partitions that this broker
//! leads.
//!
//! v1 flexible · v2 the transaction version (KIP-1228)

use crate::list::List;
use crate::schema::wire;

wire! {
    /// Markers to write.
    request WriteTxnMarkersRequest<'a> 27, 1..=2, flexible 1 {
        markers: List<'a, WritableTxnMarker<'a>>,
    }

    /// The marker that ends one transaction.
    struct WritableTxnMarker<'a> {
        producer_id: i64,
        producer_epoch: i16,
        /// True for a commit, false for an abort.
        transaction_result: bool,
        topics: List<'a, WritableTxnMarkerTopic<'a>>,
        /// Leader epoch of the coordinator's partition.
        coordinator_epoch: i32,
        /// 2 if the producer epoch was bumped with the transaction.
        transaction_version: i8 [2.., ignorable],
    }

    /// Partitions of a topic.
    struct WritableTxnMarkerTopic<'a> {
        name: &'a str,
        partition_indexes: List<'a, i32>,
    }

    /// The result for each marker.
    response WriteTxnMarkersResponse<'a> 27, 1..=2, flexible 1 {
        markers: List<'a, WritableTxnMarkerResult<'a>>,
    }

    /// The results for one producer's marker.
    struct WritableTxnMarkerResult<'a> {
        producer_id: i64,
        topics: List<'a, WritableTxnMarkerTopicResult<'a>>,
    }

    /// The marker's results in one topic.
    struct WritableTxnMarkerTopicResult<'a> {
        name: &'a str,
        partitions: List<'a, WritableTxnMarkerPartitionResult>,
    }

    /// The marker's result in one partition.
    struct WritableTxnMarkerPartitionResult {
        partition_index: i32,
        error_code: i16,
    }
}
