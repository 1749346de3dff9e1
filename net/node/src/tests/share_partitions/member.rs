//! A share consumer of the topic `t` in the group `g`, and what tests need around it.

use std::net::SocketAddr;
use std::time::Duration;

use engine::batch::BatchHeader;
use engine::rt::Rt;
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;
use wire::msg::find_coordinator::FindCoordinatorRequest;
use wire::msg::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};
use wire::msg::initialize_share_group_state::{
    InitializeShareGroupStateRequest, InitializeShareGroupStateResponse, InitializeStateData,
    PartitionData,
};
use wire::msg::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use wire::msg::share_acknowledge::{
    self, AcknowledgePartition, AcknowledgeTopic, ShareAcknowledgeRequest, ShareAcknowledgeResponse,
};
use wire::msg::share_fetch::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic, ShareFetchRequest,
    ShareFetchResponse,
};
use wire::primitives::Uuid;

use crate::testing::Client;

pub(in crate::tests) const ACCEPT: u8 = 1;
pub(super) const RELEASE: u8 = 2;
pub(super) const REJECT: u8 = 3;
pub(super) const RENEW: u8 = 4;

/// A partition, the first and the last offset, and an acknowledge type.
pub(in crate::tests) type Ack = (i32, i64, i64, u8);
/// A partition, the first and the last offset, and the delivery count.
pub(in crate::tests) type Held = (i32, i64, i64, i16);

pub(in crate::tests) struct Member {
    pub(super) client: Client,
    pub(in crate::tests) group: &'static str,
    pub(super) id: String,
    pub(super) topic: Uuid,
    pub(super) partitions: Vec<i32>,
    /// The partitions that the next fetch removes from the session.
    pub(super) forgets: Vec<i32>,
    pub(super) epoch: i32,
    pub(super) version: i16,
    /// The limits of each fetch.
    pub(in crate::tests) limits: ShareFetchRequest<'static>,
}

/// What a ShareFetch has returned.
#[derive(Debug, Default)]
pub(in crate::tests) struct Fetched {
    pub(super) code: i16,
    pub(in crate::tests) held: Vec<Held>,
    /// The base offsets of the batches.
    pub(super) batches: Vec<i64>,
    pub(super) errors: Vec<ErrorCode>,
    pub(super) acknowledge_errors: Vec<ErrorCode>,
    pub(super) leaders: Vec<i32>,
    pub(super) lock_timeout_ms: i32,
    pub(super) throttle_time_ms: i32,
}

impl Member {
    pub(in crate::tests) async fn connect(
        rt: &Rt,
        addr: SocketAddr,
        id: &str,
        partitions: i32,
    ) -> Self {
        Self::over(Client::connect(rt, addr).await, id, partitions).await
    }

    /// A member on a connection that exists.
    pub(in crate::tests) async fn over(mut client: Client, id: &str, partitions: i32) -> Self {
        let limits = ShareFetchRequest {
            max_wait_ms: 500,
            min_bytes: 1,
            max_records: 500,
            batch_size: 500,
            ..ShareFetchRequest::default()
        };
        Self {
            topic: topic_id(&mut client).await,
            client,
            group: "g",
            id: id.to_owned(),
            partitions: (0..partitions).collect(),
            forgets: Vec::new(),
            epoch: 0,
            version: 2,
            limits,
        }
    }

    /// Fetches with these acknowledgements.
    pub(in crate::tests) async fn fetch(&mut self, acks: &[Ack]) -> Fetched {
        let added = self.partitions.iter().filter(|_| self.epoch == 0);
        let added =
            added.map(|index| FetchPartition { partition_index: *index, ..Default::default() });
        let acknowledged = acks.iter().map(|(index, first_offset, last_offset, kind)| {
            let (first_offset, last_offset) = (*first_offset, *last_offset);
            let acknowledge_types = std::slice::from_ref(kind);
            let batch = AcknowledgementBatch { first_offset, last_offset, acknowledge_types };
            FetchPartition { partition_index: *index, acknowledgement_batches: vec![batch].into() }
        });
        let topic =
            FetchTopic { topic_id: self.topic, partitions: added.chain(acknowledged).collect() };
        let forgotten = ForgottenTopic {
            topic_id: self.topic,
            partitions: std::mem::take(&mut self.forgets).into(),
        };
        let request = ShareFetchRequest {
            group_id: Some(self.group),
            member_id: Some(&self.id),
            share_session_epoch: self.epoch,
            topics: vec![topic].into(),
            forgotten_topics_data: vec![forgotten].into(),
            ..self.limits.clone()
        };
        let version = self.version;
        let fetched = self.client.call(ApiKey::ShareFetch, version, &request, |cur| {
            summarize(&ShareFetchResponse::decode(cur, version).expect("a response"))
        });
        let fetched = fetched.await.expect("a response");
        self.epoch += i32::from(fetched.code == 0);
        fetched
    }

    /// Fetches, and expects no error.
    pub(super) async fn poll(&mut self, acks: &[Ack]) -> Vec<Held> {
        let fetched = self.fetch(acks).await;
        let has_errors = !fetched.errors.is_empty() || !fetched.acknowledge_errors.is_empty();
        assert!(fetched.code == 0 && !has_errors, "{fetched:?}");
        fetched.held
    }

    /// Sends ShareAcknowledge, and returns the first error.
    pub(in crate::tests) async fn acknowledge(&mut self, acks: &[Ack]) -> ErrorCode {
        let partitions = acks.iter().map(|(index, first_offset, last_offset, kind)| {
            let batch = share_acknowledge::AcknowledgementBatch {
                first_offset: *first_offset,
                last_offset: *last_offset,
                acknowledge_types: std::slice::from_ref(kind),
            };
            AcknowledgePartition {
                partition_index: *index,
                acknowledgement_batches: vec![batch].into(),
            }
        });
        let topic = AcknowledgeTopic { topic_id: self.topic, partitions: partitions.collect() };
        let request = ShareAcknowledgeRequest {
            group_id: Some(self.group),
            member_id: Some(&self.id),
            share_session_epoch: self.epoch,
            is_renew_ack: self.version >= 2 && acks.iter().any(|ack| ack.3 == RENEW),
            topics: vec![topic].into(),
        };
        let version = self.version;
        let codes = self.client.call(ApiKey::ShareAcknowledge, version, &request, |cur| {
            let response = ShareAcknowledgeResponse::decode(cur, version).expect("a response");
            let partitions = response.responses.iter().flat_map(|topic| topic.partitions.to_vec());
            (response.error_code, partitions.map(|it| it.error_code).find(|code| *code != 0))
        });
        let (code, of_partition) = codes.await.expect("a response");
        self.epoch += i32::from(code == 0);
        ErrorCode(of_partition.unwrap_or(code))
    }

    /// Closes the session with these acknowledgements.
    pub(super) async fn close(&mut self, acks: &[Ack]) {
        self.epoch = -1;
        assert_eq!(self.acknowledge(acks).await, ErrorCode::NONE);
    }
}

/// Accepts all of these ranges.
pub(super) fn accepting(held: &[Held]) -> Vec<Ack> {
    held.iter().map(|(partition, first, last, _)| (*partition, *first, *last, ACCEPT)).collect()
}

fn summarize(response: &ShareFetchResponse<'_>) -> Fetched {
    let mut fetched = Fetched {
        code: response.error_code,
        lock_timeout_ms: response.acquisition_lock_timeout_ms,
        throttle_time_ms: response.throttle_time_ms,
        ..Fetched::default()
    };
    let error = |code: i16| (code != 0).then_some(ErrorCode(code));
    for data in response.responses.iter().flat_map(|topic| topic.partitions.to_vec()) {
        fetched.errors.extend(error(data.error_code));
        fetched.acknowledge_errors.extend(error(data.acknowledge_error_code));
        fetched.leaders.extend(Some(data.current_leader.leader_id).filter(|id| *id >= 0));
        let (mut bytes, mut sent) = (data.records.inline().expect("inline"), Vec::new());
        while !bytes.is_empty() {
            let header = BatchHeader::decode(bytes).expect("a batch");
            fetched.batches.push(header.base_offset.0);
            sent.push(header.base_offset.0..=header.last_offset().0);
            bytes = &bytes[header.size()..];
        }
        for it in &data.acquired_records {
            let is_sent = |offset| sent.iter().any(|batch| batch.contains(&offset));
            assert!((it.first_offset..=it.last_offset).all(is_sent), "{it:?} lacks its bytes");
            fetched.held.push((
                data.partition_index,
                it.first_offset,
                it.last_offset,
                it.delivery_count,
            ));
        }
    }
    fetched
}

async fn topic_id(client: &mut Client) -> Uuid {
    let topic = MetadataRequestTopic { name: Some("t"), ..MetadataRequestTopic::default() };
    let request = MetadataRequest { topics: Some(vec![topic].into()), ..Default::default() };
    let id = client.call(ApiKey::Metadata, 12, &request, |cur| {
        let response = MetadataResponse::decode(cur, 12).expect("a response");
        response.topics.first().expect("one topic").topic_id
    });
    id.await.expect("a response")
}

/// Initializes the group's share partitions, as its coordinator would. Tries each broker in turn.
pub(super) async fn initialize(
    rt: &Rt,
    brokers: &[SocketAddr],
    partitions: i32,
    state: (i32, i64),
) {
    let mut turns = brokers.iter().cycle();
    let connect = async || Client::connect(rt, *turns.next().expect("a broker")).await;
    initialize_by(rt, connect, partitions, state).await;
}

/// Like [`initialize`], with a new connection from `connect` for each attempt.
pub(in crate::tests) async fn initialize_by(
    rt: &Rt,
    mut connect: impl AsyncFnMut() -> Client,
    partitions: i32,
    (state_epoch, start_offset): (i32, i64),
) {
    for partition in 0..partitions {
        loop {
            let mut client = connect().await;
            let topic_id = topic_id(&mut client).await;
            let key = format!("g:{topic_id}:{partition}");
            let coordinator_keys = vec![key.as_str()].into();
            let find =
                FindCoordinatorRequest { key_type: 2, coordinator_keys, ..Default::default() };
            client.call(ApiKey::FindCoordinator, 6, &find, |_| ()).await.expect("a response");
            let partitions = vec![PartitionData { partition, state_epoch, start_offset }].into();
            let topics = vec![InitializeStateData { topic_id, partitions }].into();
            let request = InitializeShareGroupStateRequest { group_id: "g", topics };
            let code = client.call(ApiKey::InitializeShareGroupState, 0, &request, |cur| {
                let response =
                    InitializeShareGroupStateResponse::decode(cur, 0).expect("a response");
                response
                    .results
                    .first()
                    .and_then(|it| it.partitions.first())
                    .map(|it| it.error_code)
            });
            match code.await.flatten().expect("one partition") {
                0 => break,
                14..=16 => rt.sleep(Duration::from_millis(20)).await,
                other => panic!("{}", ErrorCode(other)),
            }
        }
    }
}

/// Sets keys of the group.
pub(in crate::tests) async fn configure(client: &mut Client, keys: &[(&str, &str)]) {
    let configs = keys.iter().map(|(name, value)| AlterableConfig {
        name,
        config_operation: 0,
        value: Some(value),
    });
    let group =
        AlterConfigsResource { resource_type: 32, resource_name: "g", configs: configs.collect() };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![group].into(), validate_only: false };
    let code = client.call(ApiKey::IncrementalAlterConfigs, 1, &request, |cur| {
        let response = IncrementalAlterConfigsResponse::decode(cur, 1).expect("a response");
        response.responses.first().expect("one resource").error_code
    });
    assert_eq!(code.await, Some(0));
}
