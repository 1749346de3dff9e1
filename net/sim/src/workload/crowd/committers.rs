//! Consumers that commit offsets, each for a group of its own that it does not join.

use std::time::Duration;

use wire::cursor::Cursor;
use wire::error::DecodeError;
use wire::error_code::ErrorCode;
use wire::msg::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    OffsetCommitResponse,
};
use wire::msg::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponse,
};

use super::line::{Line, first_error};
use super::{Target, Visitor};
use crate::history::Place;
use crate::history::pressure::{Commits, Errand, Needs};

impl Visitor {
    /// Pipelines commits, of which every second has only the first partition, and then fetches that one.
    pub(super) async fn commit(&mut self, partitions: i32, depth: usize) {
        let places = Target::WideApart.places(&self.client.scene, partitions);
        let mut line = self.line_to_coordinator("a commit of many offsets", false);
        let (mut group, mut offset, mut rounds) = (self.new_group(), 0, self.rounds);
        while rounds > 0 && !line.gives_up() {
            for index in 0..depth {
                offset += 1;
                let places = if index % 2 == 1 { &places[..1] } else { &places };
                line.queue(10, &request(&group, places, offset));
            }
            let connection = line.connection;
            if line.exchange(&mut outcome).await {
                rounds -= 1;
                let Some(fetched) = fetch(&mut line, &group, places[0]).await else { return };
                let commits = Commits { group: group.clone(), last_sent: offset, fetched };
                self.client.scene.history.borrow_mut().pressure.commits.push(commits);
            } else if line.connection != connection {
                // The commits of the closed connection may still take effect.
                group = self.new_group();
            }
        }
    }

    pub(super) async fn commit_lightly(&mut self) {
        let (group, places) = (self.new_group(), Target::Narrow.places(&self.client.scene, 1));
        let mut line = self.line_to_coordinator("a commit of one offset", true);
        for offset in 1.. {
            let request = request(&group, &places, offset);
            if !line.insist(10, &request, &mut outcome).await || !self.stays().await {
                return;
            }
        }
    }

    pub(super) fn line_to_coordinator(&mut self, what: &'static str, is_light: bool) -> Line {
        let layout = self.load.layout;
        let needs = Needs::Brokers(layout.replicas(Target::Offsets));
        let errand = Errand { what, needs, is_light, poll: Duration::ZERO };
        self.line(layout.leader(Target::Offsets), errand)
    }
}

fn request<'a>(group_id: &'a str, places: &[Place], offset: i64) -> OffsetCommitRequest<'a> {
    let partitions = places.iter().map(|place| OffsetCommitRequestPartition {
        partition_index: place.partition,
        committed_offset: offset,
        ..OffsetCommitRequestPartition::default()
    });
    let topic = OffsetCommitRequestTopic {
        topic_id: places[0].topic,
        partitions: partitions.collect(),
        ..OffsetCommitRequestTopic::default()
    };
    OffsetCommitRequest {
        group_id,
        generation_id_or_member_epoch: -1,
        topics: vec![topic].into(),
        ..OffsetCommitRequest::default()
    }
}

fn outcome(_: usize, cur: &mut Cursor<'_>, version: i16) -> Result<ErrorCode, DecodeError> {
    let response = OffsetCommitResponse::decode(cur, version)?;
    let of_topics = response.topics.iter();
    Ok(first_error(of_topics.map(|it| first_error(it.partitions.iter().map(|it| it.error_code)).0)))
}

async fn fetch(line: &mut Line, group_id: &str, place: Place) -> Option<i64> {
    let topic = OffsetFetchRequestTopics {
        topic_id: place.topic,
        partition_indexes: vec![place.partition].into(),
        ..OffsetFetchRequestTopics::default()
    };
    let topics = Some(vec![topic].into());
    let group = OffsetFetchRequestGroup { group_id, member_id: None, member_epoch: -1, topics };
    let request =
        OffsetFetchRequest { groups: vec![group].into(), ..OffsetFetchRequest::default() };
    let mut offset = -1;
    let mut read = |_, cur: &mut Cursor<'_>, version| {
        let response = OffsetFetchResponse::decode(cur, version)?;
        let mut codes = Vec::new();
        for group in &response.groups {
            codes.push(group.error_code);
            if let Some(partition) = group.topics.first().and_then(|it| it.partitions.first()) {
                codes.push(partition.error_code);
                offset = partition.committed_offset;
            }
        }
        Ok(first_error(codes.into_iter()))
    };
    line.insist(10, &request, &mut read).await.then_some(offset)
}
