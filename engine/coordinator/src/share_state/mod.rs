//! The share coordinator: it stores the state of share partitions in `__share_group_state`.

mod types;

pub use types::{DeliveryState, Initialize, StateRange, Stored, TopicPartition, Write};
