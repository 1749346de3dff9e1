use std::time::Duration;

use config::tier::{StoreConfig, TierConfig};
use wire::primitives::Uuid;

use super::{Lack, LogKey, Lookup, RemoteLog};
use crate::buf::Slice;
use crate::ids::{Offset, ProducerId, TopicId};
use crate::log::ReadRange;
use crate::producer::txn_index::AbortedTxn;
use crate::rt::sim::{SimOptions, World};
use crate::rt::store::StoreErrorKind;
use crate::tier::Tier;
use crate::tier::manifest::{Chunks, Indexes, Manifest};
use crate::tier::names::ObjectNames;
use crate::tier::record::{RemoteSegment, SegmentState};

/// A partition with one remote segment.
struct OneSegment(RemoteSegment);

impl RemoteLog for OneSegment {
    fn key(&self) -> LogKey {
        (TopicId(Uuid([1; 16])), 0)
    }

    fn remote_end(&self) -> i64 {
        self.0.end + 1
    }

    fn segment_at(&self, _: i64) -> Option<RemoteSegment> {
        Some(self.0.clone())
    }

    fn names(&self, segment: &RemoteSegment) -> ObjectNames {
        ObjectNames::of("", "t", self.key().0, 0, segment)
    }
}

#[test]
fn indexes_that_exceed_their_estimate_leave_memory_for_the_records() {
    let world = World::new(1, SimOptions::default());
    let rt = world.client_rt();
    let mut config = TierConfig::with_store(StoreConfig::Directory("/tier".into()), "");
    config.memory_bytes = 64 << 10;
    let tier = Tier::new(rt.clone(), rt.simulated_store().expect("simulated"), config);
    let log = OneSegment(RemoteSegment {
        id: Uuid([2; 16]),
        start: 0,
        end: 999,
        broker: 1,
        max_timestamp_ms: 0,
        event_ms: 0,
        epochs: [(0, 0)].into(),
        size: 100_000,
        custom: None,
        state: SegmentState::CopyFinished,
        has_no_txns: false,
        upload: None,
    });
    let aborted = (0..700).map(Offset).flat_map(|at| {
        AbortedTxn { producer_id: ProducerId(1), first: at, last: at, last_stable: at }.encode()
    });
    let aborted: Vec<_> = aborted.collect();
    let manifest = Manifest {
        chunks: Chunks::plain(1 << 20, 100_000),
        indexes: Indexes { transaction: Some(0..aborted.len() as u64), ..Indexes::default() },
        is_compressed: false,
        segment: None,
    };
    let read = async move {
        let names = log.names(&log.0);
        for (key, body) in [(&names.manifest, manifest.encode()), (&names.indexes, aborted)] {
            tier.store.put(key, vec![Slice::from_vec(body)]).await.expect("stored");
        }
        let range = ReadRange { from: 0, below: 1_000, max_bytes: 1 << 20, at_least_one: true };
        loop {
            let found = Lookup::new(&tier, &log).batches(range, 1 << 20);
            match found.err() {
                Some(Lack::Download(arrival)) => arrival.await,
                Some(Lack::Failed(error)) => return (error, names.log),
                _ => panic!("the store has no records"),
            }
        }
    };
    // The error shows that their download has begun.
    let (error, key) = world.block_on(Duration::from_secs(30), read).expect("it does not wait");
    assert!(error.kind == StoreErrorKind::NotFound && error.message.contains(&key), "{error}");
}
