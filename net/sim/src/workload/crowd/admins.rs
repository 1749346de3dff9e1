//! Clients that describe the cluster, or wait for the controller.

use std::time::Duration;

use wire::cursor::Cursor;
use wire::error::DecodeError;
use wire::error_code::ErrorCode;
use wire::msg::create_topics::{CreatableTopic, CreateTopicsRequest, CreateTopicsResponse};
use wire::msg::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse,
};
use wire::msg::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use wire::schema::Message;

use super::line::{Line, first_error};
use super::{Target, Visitor};
use crate::history::pressure::{Errand, Needs};

type Read = fn(usize, &mut Cursor<'_>, i16) -> Result<ErrorCode, DecodeError>;

impl Visitor {
    /// Only the first topic exists. The broker reserves memory for all before it looks them up.
    pub(super) async fn describe(&mut self, topics: usize) {
        let mut names = names(topics);
        Target::Narrow.name().clone_into(&mut names[0]);
        let resources = names.iter().map(|resource_name| DescribeConfigsResource {
            resource_type: TOPIC,
            resource_name,
            configuration_keys: None,
        });
        let request =
            DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
        let line = self.admin_line(1, "DescribeConfigs of many topics", Needs::Nothing);
        self.repeat(line, 4, &request, |_, cur, version| {
            let response = DescribeConfigsResponse::decode(cur, version)?;
            Ok(first_error(response.results.iter().take(1).map(|it| it.error_code)))
        })
        .await;
    }

    pub(super) async fn validate(&mut self, topics: usize) {
        let names = names(topics);
        let topics = names.iter().map(|name| CreatableTopic {
            name,
            num_partitions: 1,
            replication_factor: 1,
            ..CreatableTopic::default()
        });
        let request = CreateTopicsRequest {
            topics: topics.collect(),
            timeout_ms: 30_000,
            validate_only: true,
        };
        let line = self.admin_line(1, "CreateTopics of many topics", Needs::Controller(1));
        // Version 4 returns no configs, which would cost more than all the rest.
        self.repeat(line, 4, &request, |_, cur, version| {
            let response = CreateTopicsResponse::decode(cur, version)?;
            Ok(first_error(response.topics.iter().map(|it| it.error_code)))
        })
        .await;
    }

    pub(super) async fn seek(&mut self) {
        let name = format!("missing{}", self.load.number);
        let broker =
            self.load.layout.leader(*self.client.rng.pick(&[Target::Narrow, Target::Back]));
        let mut line = self.admin_line(broker, "a missing topic", Needs::Controller(broker));
        line.backoff = Duration::from_millis(1_500);
        line.insist(12, &metadata_of(&name), &mut listed).await;
    }

    pub(super) async fn list(&mut self) {
        let line = self.admin_line(1, "Metadata of all topics", Needs::Nothing);
        let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
        self.repeat(line, 12, &request, listed).await;
    }

    pub(super) async fn list_lightly(&mut self) {
        let mut line = self.admin_line(1, "Metadata of one topic", Needs::Nothing);
        line.errand.is_light = true;
        let request = metadata_of(Target::Narrow.name());
        while line.insist(12, &request, &mut listed).await && self.stays().await {}
    }

    fn admin_line(&mut self, broker: i32, what: &'static str, needs: Needs) -> Line {
        self.line(broker, Errand { what, needs, is_light: false, poll: Duration::ZERO })
    }

    async fn repeat<'q, Q: Message<'q>>(
        &mut self,
        mut line: Line,
        version: i16,
        request: &Q,
        mut read: Read,
    ) {
        for _ in 0..self.rounds {
            if !line.insist(version, request, &mut read).await {
                return;
            }
            self.pause(30).await;
        }
    }
}

fn names(count: usize) -> Vec<String> {
    (0..count).map(|index| format!("other{index}")).collect()
}

fn metadata_of(name: &str) -> MetadataRequest<'_> {
    let topic = MetadataRequestTopic { name: Some(name), ..MetadataRequestTopic::default() };
    MetadataRequest { topics: Some(vec![topic].into()), ..MetadataRequest::default() }
}

fn listed(_: usize, cur: &mut Cursor<'_>, version: i16) -> Result<ErrorCode, DecodeError> {
    let response = MetadataResponse::decode(cur, version)?;
    Ok(first_error(response.topics.iter().map(|topic| topic.error_code)))
}

/// Kafka's code for a topic as the resource of a config.
const TOPIC: i8 = 2;
