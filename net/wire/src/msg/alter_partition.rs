//! AlterPartition (56), v2–3: a leader proposes a new ISR to the controller (KIP-497).
//!
//! v2 topic ids · v3 broker epochs of the ISR members (KIP-903)

use crate::list::List;
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// The ISR changes that a leader proposes.
    request AlterPartitionRequest<'a> 56, 2..=3, flexible 0 {
        broker_id: i32,
        /// The broker epoch from the leader's registration.
        broker_epoch: i64 = -1,
        topics: List<'a, TopicData<'a>>,
    }

    /// One topic's part of the request.
    struct TopicData<'a> {
        topic_id: Uuid [ignorable],
        partitions: List<'a, PartitionData<'a>>,
    }

    /// One partition's part of the request.
    struct PartitionData<'a> {
        partition_index: i32,
        leader_epoch: i32,
        /// The proposed ISR, as broker ids.
        new_isr: List<'a, i32> [..=2],
        /// The proposed ISR, with each member's broker epoch.
        new_isr_with_epochs: List<'a, BrokerState> [3..],
        /// 1 while the leader recovers from an unclean election.
        leader_recovery_state: i8,
        /// The partition epoch that the change is based on.
        partition_epoch: i32,
    }

    /// A member of the ISR.
    struct BrokerState {
        broker_id: i32 [3..],
        /// The broker epoch from the member's registration.
        broker_epoch: i64 [3..] = -1,
    }

    /// The partitions' states after the change.
    response AlterPartitionResponse<'a> 56, 2..=3, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        topics: List<'a, TopicResult<'a>>,
    }

    /// One topic's part of the response.
    struct TopicResult<'a> {
        topic_id: Uuid [ignorable],
        partitions: List<'a, PartitionResult<'a>>,
    }

    /// One partition's part of the response.
    struct PartitionResult<'a> {
        partition_index: i32,
        error_code: i16,
        /// −1 for unknown.
        leader_id: i32,
        leader_epoch: i32,
        isr: List<'a, i32>,
        /// 1 while the leader recovers from an unclean election.
        leader_recovery_state: i8 [ignorable],
        /// The partition epoch after the change.
        partition_epoch: i32,
    }
}
