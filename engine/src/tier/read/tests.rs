//! Lookups that are short of memory.

use std::rc::Rc;
use std::time::Duration;

use config::tier::{StoreConfig, TierConfig};
use wire::primitives::Uuid;

use super::cache::{CachedRange, IDLE, Load};
use super::walk::Part;
use super::{LogKey, Lookup, Miss, RemoteLog};
use crate::batch::ReadRange;
use crate::buf::Slice;
use crate::ids::{Offset, ProducerId, TopicId};
use crate::producer::txn_index::AbortedTxn;
use crate::rt::sim::{SimOptions, World};
use crate::rt::store::{StoreError, StoreErrorKind};
use crate::tier::manifest::{Chunks, Indexes, Manifest};
use crate::tier::names::ObjectNames;
use crate::tier::record::{RemoteSegment, SegmentState};
use crate::tier::{Purpose, Tier};

/// A partition with so many remote segments of 1000 offsets.
struct Segments(i64);

impl RemoteLog for Segments {
    fn key(&self) -> LogKey {
        (TopicId(Uuid([1; 16])), 0)
    }

    fn remote_end(&self) -> i64 {
        self.0 * 1_000
    }

    fn segment_at(&self, offset: i64) -> Option<RemoteSegment> {
        let start = offset / 1_000 * 1_000;
        Some(RemoteSegment {
            id: Uuid([(offset / 1_000) as u8; 16]),
            start,
            end: start + 999,
            broker: 1,
            max_timestamp_ms: 0,
            event_ms: 0,
            epochs: [(0, start)].into(),
            size: 100_000,
            custom: None,
            state: SegmentState::CopyFinished,
            has_no_txns: false,
            upload: None,
        })
    }

    fn names(&self, segment: &RemoteSegment) -> ObjectNames {
        ObjectNames::of("", "t", self.key().0, 0, segment)
    }
}

/// Stores indexes with `count` aborted transactions, while one from offset 0 stays open. Stores no records.
async fn store_indexes(tier: &Tier, log: &Segments, start: i64, count: i64) {
    let aborted = (start..start + count).map(Offset).flat_map(|at| {
        AbortedTxn { producer_id: ProducerId(1), first: at, last: at, last_stable: Offset(0) }
            .encode()
    });
    let aborted: Vec<_> = aborted.collect();
    let manifest = Manifest {
        chunks: Chunks::plain(1 << 20, 100_000),
        indexes: Indexes { transaction: Some(0..aborted.len() as u64), ..Indexes::default() },
        is_compressed: false,
        segment: None,
    };
    let names = log.names(&log.segment_at(start).expect("there"));
    for (key, body) in [(&names.manifest, manifest.encode()), (&names.indexes, aborted)] {
        tier.store.put(key, vec![Slice::from_vec(body)]).await.expect("stored");
    }
}

fn small_tier(world: &World) -> Rc<Tier> {
    let rt = world.client_rt();
    let mut config = TierConfig::with_store(StoreConfig::Directory("/tier".into()), "");
    config.memory_bytes = 64 << 10;
    Tier::new(rt.clone(), rt.simulated_store().expect("simulated"), config)
}

/// Repeats `look` until it lacks no download, with 64 KiB of memory.
fn outcome<T: 'static>(
    log: Segments,
    aborted_in_each: i64,
    look: impl Fn(&mut Lookup<'_>) -> Result<T, Miss> + 'static,
) -> Result<T, StoreError> {
    let world = World::new(1, SimOptions::default());
    let tier = small_tier(&world);
    let repeated = async move {
        for nth in 0..log.0 {
            store_indexes(&tier, &log, nth * 1_000, aborted_in_each).await;
        }
        loop {
            let found = look(&mut Lookup::new(&tier, &log));
            match found {
                Ok(found) => return Ok(found),
                Err(Miss::Download(arrival)) => arrival.await,
                Err(Miss::Failed(error)) => return Err(error),
                Err(Miss::Segment(offset)) => panic!("no segment has offset {offset}"),
            }
        }
    };
    world.block_on(Duration::from_secs(60), repeated).expect("it does not wait for ever")
}

#[test]
fn indexes_that_exceed_their_estimate_leave_memory_for_the_records() {
    let range = ReadRange { from: 0, below: 1_000, max_bytes: 1 << 20, at_least_one: true };
    let read = outcome(Segments(1), 700, move |lookup| lookup.batches(range, 1 << 20).map(drop));
    // The error shows that their download has begun.
    let error = read.expect_err("the store has no records");
    assert!(error.kind == StoreErrorKind::NotFound && error.message.contains(".log"), "{error}");
}

#[test]
fn a_transaction_may_span_more_segments_than_have_room_for_their_indexes() {
    let searched = outcome(Segments(5), 300, |lookup| {
        let mut found = Vec::new();
        lookup.aborted(0, 10, &mut found).map(|local| (local, found.len()))
    });
    assert_eq!(searched.expect("searched"), (Some(5_000), 10));
}

#[test]
fn a_reader_gets_on_although_one_index_takes_the_memory_of_all_layouts() {
    for (from, until) in [(0, 10), (250, 900), (990, 1_000)] {
        let searched = outcome(Segments(3), 1_000, move |lookup| {
            // Each attempt of a fetch begins with the layout of its records.
            lookup.layout(&Segments(3).segment_at(from).expect("there"))?;
            let mut found = Vec::new();
            lookup.aborted(from, until, &mut found)?;
            assert!(lookup.cache.layout_bytes <= lookup.limits.layouts);
            Ok(found.iter().map(|txn| txn.first.0).collect::<Vec<_>>())
        });
        assert_eq!(searched.expect("searched"), Vec::from_iter(from..until));
    }
}

#[test]
fn a_page_that_gets_no_memory_evicts_nothing_that_a_reader_still_needs() {
    // The indexes have four pages each. Only sixteen of the twenty have room beside the budget.
    for (segments, kept) in [(1, 34_000), (5, 4 * 34_000)] {
        let searched = outcome(Segments(segments), 1_000, move |lookup| {
            for nth in 0..segments {
                lookup.layout(&Segments(segments).segment_at(nth * 1_000).expect("there"))?;
            }
            // No memory is granted while another download waits.
            lookup.cache.waiting = 1;
            let mut found = Vec::new();
            lookup.aborted(0, segments * 1_000, &mut found)?;
            Ok((i64::try_from(found.len()).expect("few"), lookup.cache.range_bytes))
        });
        assert_eq!(searched.expect("searched"), (segments * 1_000, kept));
    }
}

#[test]
fn an_upload_gets_the_memory_of_ranges_whose_reader_has_left() {
    let world = World::new(1, SimOptions::default());
    let tier = small_tier(&world);
    let upload = async move {
        let memory = tier.memory.reserve(Purpose::Read, 32 << 10).await;
        let part = Part { start: 0, bytes: Slice::empty(), checked: 0..0 };
        let (load, used) = (Load::Done(part, memory), tier.rt.now());
        let range = CachedRange { load, end: 1, used, is_passed: false, is_of_search: false };
        tier.reader.cache.borrow_mut().insert_range(((Segments(1).key(), Uuid::ZERO), 0), range);
        drop(tier.keep_swept(&mut tier.reader.cache.borrow_mut()));
        tier.memory.reserve(Purpose::Upload, 40 << 10).await.bytes()
    };
    assert_eq!(world.block_on(2 * IDLE, upload).expect("the range is evicted"), 40 << 10);
}
