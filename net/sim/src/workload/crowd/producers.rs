//! Producers without idempotence, whose order only the connection keeps.

use std::time::Duration;

use wire::error_code::ErrorCode;
use wire::msg::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use wire::primitives::Records;

use super::line::{Line, first_error};
use super::{Target, Visitor};
use crate::history::Place;
use crate::history::pressure::{Append, Errand, Needs};
use crate::workload::produce::{
    PRODUCE_VERSION, Prepared, Size, note_result, note_sent, outcomes, prepare,
};

/// The requests of a producer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Writes {
    pub(crate) target: Target,
    /// The number of partitions in a request.
    pub(crate) partitions: i32,
    /// The bytes for each partition.
    pub(crate) bytes: usize,
    /// The number of requests that are sent without waiting.
    pub(crate) depth: usize,
    /// Whether every second request is a tiny one, for a partition that the one before it has too.
    pub(crate) is_mixed: bool,
    pub(crate) acks: i16,
    /// The timeout in the requests.
    pub(crate) timeout_ms: i32,
}

impl Visitor {
    pub(super) async fn produce(&mut self, writes: Writes) {
        let Writes { target, partitions, bytes, acks, .. } = writes;
        let what = match (target, partitions) {
            (Target::Apart | Target::WideApart, _) => "a producer without a replica that stalls",
            (_, 1) => "a producer of one partition",
            _ => "a producer of several partitions",
        };
        let mut line = self.line_to(target, what, false);
        // Some give up on a connection while its requests still hold memory.
        if self.client.rng.one_in(12) {
            line.timeout = Duration::from_millis(self.client.rng.between(1_500, 3_000));
        }
        let all = target.places(&self.client.scene, i32::MAX);
        for _ in 0..self.rounds {
            let first = self.client.rng.below(all.len() as u64) as usize;
            let places = all.iter().cycle().skip(first).take(all.len().min(partitions as usize));
            let places: Vec<Place> = places.copied().collect();
            let requests = (0..writes.depth).map(|index| match writes.is_mixed && index % 2 == 1 {
                true => self.batches(&places[..1], 0, acks),
                false => self.batches(&places, bytes, acks),
            });
            let requests = requests.collect();
            if !self.deliver(&mut line, requests, acks, writes.timeout_ms).await {
                return;
            }
        }
    }

    pub(super) async fn produce_lightly(&mut self, target: Target, bytes: usize) {
        let what = match (target, bytes) {
            (Target::Apart, ..1_000) => "a small write without a replica that stalls",
            (Target::Apart, _) => "a large write without a replica that stalls",
            _ => "a small write",
        };
        // A large frame queues with the others, but only until those are appended.
        let mut line = self.line_to(target, what, bytes < 1_000);
        let places = target.places(&self.client.scene, i32::MAX);
        loop {
            let place = *self.client.rng.pick(&places);
            let requests = vec![self.batches(&[place], bytes, -1)];
            if !self.deliver(&mut line, requests, -1, 30_000).await || !self.stays().await {
                return;
            }
        }
    }

    fn line_to(&mut self, target: Target, what: &'static str, is_light: bool) -> Line {
        let layout = self.load.layout;
        let needs = Needs::Brokers(layout.replicas(target));
        self.line(layout.leader(target), Errand { what, needs, is_light, poll: Duration::ZERO })
    }

    fn batches(&mut self, places: &[Place], bytes: usize, acks: i16) -> Vec<Prepared> {
        let (scene, rng) = (&self.client.scene, &mut self.client.rng);
        places.iter().map(|it| prepare(scene, rng, *it, acks, None, Size::Of(bytes))).collect()
    }

    /// Pipelines the requests, and then again the batches that failed. Returns false if it gives up.
    async fn deliver(
        &self,
        line: &mut Line,
        mut requests: Vec<Vec<Prepared>>,
        acks: i16,
        timeout_ms: i32,
    ) -> bool {
        let scene = &self.client.scene;
        while !requests.is_empty() {
            if line.gives_up() {
                return false;
            }
            for batches in &requests {
                note_sent(scene, &batches.iter().collect::<Vec<_>>());
                line.queue(PRODUCE_VERSION, &request(batches, acks, timeout_ms));
            }
            let connection = line.connection;
            line.exchange(&mut |index, cur, version| {
                let results = outcomes(cur, version)?;
                if results.len() != requests[index].len() {
                    return Ok(ErrorCode::UNKNOWN_SERVER_ERROR);
                }
                let mut each = results.iter();
                requests[index].retain(|batch| {
                    let result = *each.next().expect("as many");
                    note_result(scene, batch, result);
                    let (place, batch, offset) = (batch.place, batch.number, result.base);
                    let append =
                        result.code.is_ok().then_some(Append { connection, place, batch, offset });
                    scene.history.borrow_mut().pressure.appends.extend(append);
                    append.is_none()
                });
                Ok(first_error(results.iter().map(|result| result.code.0)))
            })
            .await;
            requests.retain(|batches| !batches.is_empty());
        }
        true
    }
}

/// A request for batches of one topic.
fn request(batches: &[Prepared], acks: i16, timeout_ms: i32) -> ProduceRequest<'_> {
    let partitions = batches.iter().map(|batch| PartitionProduceData {
        index: batch.place.partition,
        records: Some(Records::Inline(&batch.bytes)),
    });
    let topic = TopicProduceData {
        topic_id: batches[0].place.topic,
        partition_data: partitions.collect(),
        ..TopicProduceData::default()
    };
    ProduceRequest { acks, timeout_ms, topic_data: vec![topic].into(), ..ProduceRequest::default() }
}
