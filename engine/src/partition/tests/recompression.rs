//! Recompression does not hold a core, and keeps the order of appends.

use std::cell::Cell;
use std::rc::Rc;

use config::{CompressionType, TopicConfig};
use futures_util::future::join_all;

use super::kit::*;
use super::restart::{on, world};
use crate::batch::BatchHeader;
use crate::compress::Codec;
use crate::error::AppendError;
use crate::partition::*;
use crate::rt::Computation;

fn gzip() -> TopicConfig {
    TopicConfig { compression_type: CompressionType::Gzip, ..TopicConfig::default() }
}

/// Appends as a pipelined Produce request does.
async fn append(partition: &Rc<Partition>, size: usize) -> Result<AppendedRecords, AppendError> {
    let (records, options) = (batch(0, 1, size), AppendOptions::default());
    match partition.append_now(&records, options) {
        Some(appended) => appended,
        None => partition.append_unless_stalled(records, options, Rc::default()).await,
    }
}

#[test]
fn large_batches_are_recompressed_on_another_thread_in_their_order() {
    let ((world, node), jobs) = (world(1), Rc::new(Cell::new(0)));
    let counted = Rc::clone(&jobs);
    world.observe(move |_, _: Computation| counted.set(counted.get() + 1));
    on(&world, node, async |rt| {
        let partition = Kit::start(&rt).await.lead(gzip(), 0).await;
        let sizes = [500_000, 10, 500_000, 500_000, 10, 2 << 20, 10];
        let appended = join_all(sizes.map(|size| append(&partition, size))).await;
        let offsets: Vec<_> = appended.iter().map(|it| Some(it.as_ref().ok()?.first.0)).collect();
        assert_eq!(offsets, [Some(0), Some(1), Some(2), Some(3), Some(4), None, Some(5)]);
        assert!(rt.take_visits().longest < 1000);
        partition.acked(appended[0].as_ref().unwrap().end()).await.expect("committed");
        let stored = joined(&partition.read(from(0, 1 << 20)).await.expect("there"));
        assert_eq!(BatchHeader::decode(&stored).unwrap().attributes.codec(), Some(Codec::Gzip));
    });
    assert_eq!(jobs.get(), 4, "small batches stay on the core");
}

#[test]
fn many_small_batches_are_recompressed_in_many_steps() {
    let (world, node) = world(2);
    on(&world, node, async |rt| {
        let partition = Kit::start(&rt).await.lead(gzip(), 0).await;
        append(&partition, 10).await.expect("appended");
        let appended = join_all((0..25).map(|_| append(&partition, 8000))).await;
        let offsets = appended.into_iter().map(|it| it.expect("appended").first.0);
        assert!(offsets.eq(1..=25));
        let visits = rt.take_visits();
        assert!(visits.total > 3000 && visits.longest < 600, "{visits:?}");
    });
}
