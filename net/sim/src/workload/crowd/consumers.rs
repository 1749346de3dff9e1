//! Consumers that only wait, and consumers that read.

use std::time::Duration;

use wire::cursor::Cursor;
use wire::msg::fetch::{FetchPartition, FetchRequest, FetchTopic};

use super::line::{Line, first_error};
use super::{Target, Visitor};
use crate::history::Place;
use crate::history::pressure::{Errand, Needs};
use crate::workload::reading::raw_parts;

impl Visitor {
    /// Sends long polls to a topic that is mostly quiet.
    pub(super) async fn poll(&mut self, partitions: i32, poll: Duration) {
        let places = Target::WideApart.places(&self.client.scene, partitions);
        let from: Vec<_> = places.into_iter().map(|place| (place, 0)).collect();
        let mut line = self.line_to_leader(Target::WideApart, "an idle consumer", poll);
        let request = request(&from, poll, 1 << 10);
        let mut read = |_, cur: &mut Cursor<'_>, version| {
            Ok(first_error(raw_parts(cur, version)?.iter().map(|part| part.code.0)))
        };
        for _ in 0..self.rounds {
            if !line.insist(16, &request, &mut read).await {
                return;
            }
        }
    }

    pub(super) async fn read(&mut self, target: Target) {
        let places = target.places(&self.client.scene, i32::MAX);
        let mut from: Vec<_> = places.into_iter().map(|place| (place, 0)).collect();
        let mut line = self.line_to_leader(target, "a consumer that reads", READ_POLL);
        // Let the producers write first.
        self.client.scene.rt.sleep(Duration::from_millis(100)).await;
        let rng = &mut self.client.rng;
        line.lag = Duration::from_millis(*rng.pick(&[0, 0, 5, 50]));
        let max_bytes = *rng.pick(&[100_000, 1 << 20, 1 << 20]);
        if rng.one_in(5) {
            line.queue(16, &request(&from, READ_POLL, max_bytes));
            return line.abandon().await;
        }
        for _ in 0..self.rounds {
            let (request, sent) = (request(&from, READ_POLL, max_bytes), self.client.scene.now());
            let mut read = |_, cur: &mut Cursor<'_>, version| {
                let mut codes = Vec::new();
                for raw in raw_parts(cur, version)? {
                    codes.push(raw.code.0);
                    if let Some((_, next)) = from.iter_mut().find(|it| it.0 == raw.place) {
                        *next = self.client.take_in(raw, *next, -1, sent).next;
                    }
                }
                Ok(first_error(codes.into_iter()))
            };
            if !line.insist(16, &request, &mut read).await {
                return;
            }
        }
    }

    fn line_to_leader(&mut self, target: Target, what: &'static str, poll: Duration) -> Line {
        let leader = &self.load.layout.replicas(target)[..1];
        self.line(leader[0], Errand { what, needs: Needs::Brokers(leader), is_light: false, poll })
    }
}

/// A request for partitions of one topic.
fn request(from: &[(Place, i64)], poll: Duration, max_bytes: i32) -> FetchRequest<'static> {
    let partitions = from.iter().map(|(place, offset)| FetchPartition {
        partition: place.partition,
        fetch_offset: *offset,
        partition_max_bytes: max_bytes,
        ..FetchPartition::default()
    });
    let (topic_id, partitions) = (from[0].0.topic, partitions.collect());
    FetchRequest {
        max_wait_ms: i32::try_from(poll.as_millis()).expect("short"),
        min_bytes: 1,
        max_bytes,
        topics: vec![FetchTopic { topic_id, partitions, ..FetchTopic::default() }].into(),
        ..FetchRequest::default()
    }
}

const READ_POLL: Duration = Duration::from_millis(500);
