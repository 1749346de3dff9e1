//! The decompression of a request's batches does not hold a core, has a limit, and keeps the order of appends.

use std::cell::Cell;
use std::rc::Rc;

use config::TopicConfig;
use futures_util::future::join_all;

use super::kit::*;
use super::restart::{on, world};
use crate::batch::validate::ValidateError;
use crate::batch::{BatchBuilder, BatchOptions, NewRecord};
use crate::buf::Slice;
use crate::compress::{Codec, Codecs, Compression};
use crate::error::AppendError;
use crate::partition::*;
use crate::rt::Computation;

/// A small batch that expands to about `size` bytes.
fn zeros(size: usize) -> Slice {
    let compression = Compression::new(Codec::Zstd);
    let mut builder = BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
    builder.push(&NewRecord { value: Some(&vec![0; size]), ..NewRecord::default() });
    Slice::from_vec(builder.build(&mut Codecs::default()))
}

/// Appends as one Produce request does. Returns the offsets, and `None` for the batches over its limit.
async fn request(partition: &Rc<Partition>, batches: Vec<Slice>) -> Vec<Option<i64>> {
    let (options, allowance) = (AppendOptions::default(), &Rc::<Allowance>::default());
    let append = async |records: Slice| {
        let appended = match partition.append_now_within(&records, options, allowance) {
            Some(appended) => appended,
            None => partition.append_unless_stalled(records, options, Rc::clone(allowance)).await,
        };
        match appended {
            Err(AppendError::Batch(ValidateError::OverAllowance)) => None,
            appended => Some(appended.expect("appended").first.0),
        }
    };
    join_all(batches.into_iter().map(append)).await
}

#[test]
fn batches_beyond_a_requests_allowance_go_to_another_thread_in_their_order() {
    let ((world, node), jobs) = (world(1), Rc::new(Cell::new(0)));
    let counted = Rc::clone(&jobs);
    world.observe(move |_, _: Computation| counted.set(counted.get() + 1));
    on(&world, node, async move |rt| {
        let partition = Kit::start(&rt).await.lead(TopicConfig::default(), 0).await;
        request(&partition, vec![zeros(10)]).await;
        let sizes = [400_000, 400_000, 400_000, 10, 400_000, 10];
        let offsets = request(&partition, sizes.map(zeros).to_vec()).await;
        assert_eq!(offsets, [1, 2, 3, 4, 5, 6].map(Some));
        assert_eq!(jobs.take(), 2, "two batches fit, and tiny ones always do");
        assert!(rt.take_visits().longest < 800);
        assert_eq!(request(&partition, vec![zeros(400_000)]).await, [Some(7)]);
        assert_eq!(jobs.take(), 0, "the next request has an allowance of its own");
    });
}

#[test]
fn a_request_expands_to_a_limit_and_its_other_batches_can_be_retried() {
    let (world, node) = world(2);
    on(&world, node, async |rt| {
        let partition = Kit::start(&rt).await.lead(TopicConfig::default(), 0).await;
        let bomb = zeros(30 << 20);
        let offsets = request(&partition, vec![bomb.clone(); 100]).await;
        assert!(offsets.iter().copied().eq((0..100).map(|it| (it < 9).then_some(it))));
        assert!(rt.take_visits().longest < 800);
        assert_eq!(request(&partition, vec![bomb]).await, [Some(9)]);
    });
}
