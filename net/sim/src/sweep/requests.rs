//! The client's requests. Each runs the world until its response arrives, and is tried once.

use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use engine::batch::{BatchBuilder, BatchOptions, NewRecord};
use engine::compress::Codecs;
use engine::ids::{ProducerEpoch, ProducerId};
use wire::client::{Client, SentRequest};
use wire::error_code::ErrorCode;
use wire::msg::end_txn::{EndTxnRequest, EndTxnResponse};
use wire::msg::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use wire::msg::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use wire::msg::metadata::{MetadataRequest, MetadataResponse};
use wire::msg::produce::{PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData};
use wire::primitives::Records;
use wire::schema::Message;

use super::histories::Value;
use super::ledger::Sent;
use super::stage::{Producer, Stage};
use super::values;
use crate::client::frame_from;

pub(super) struct Response(SentRequest, Vec<u8>);

/// A topic's partition as Metadata describes it.
pub(super) struct Partition {
    pub(super) topic: String,
    /// An index into [`Stage::nodes`].
    pub(super) leader: Option<usize>,
    pub(super) in_sync: usize,
}

/// How a record is written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    AcksAll,
    AcksOne,
    Transactional,
}

impl Response {
    pub(super) fn read<'r, R: Message<'r>>(&'r self) -> Result<R, String> {
        self.0.read(&self.1).map_err(|error| error.to_string())
    }
}

impl Stage<'_> {
    pub(super) fn send<'q, Q: Message<'q>>(
        &mut self,
        node: usize,
        version: i16,
        request: &Q,
    ) -> Result<Response, String> {
        let encoded = Client::new("sim").request_in(version, request);
        let (frame, sent) = encoded.expect("the sweeps know their versions");
        let response = self.exchange(node, frame);
        let failed = |error| format!("{} to broker {}: {error}", Q::NAME, node + 1);
        Ok(Response(sent, response.map_err(failed)?))
    }

    fn exchange(&mut self, node: usize, frame: Vec<u8>) -> io::Result<Vec<u8>> {
        let target = self.nodes.get(node).or(self.source.as_ref()).expect("a node or the source");
        let (rt, addr) = (self.world.client_rt(), target.addr);
        let (open, slot) = (self.streams[node].take(), Rc::new(Cell::new(None)));
        let exchange = async move {
            let stream = match open {
                Some(stream) => stream,
                None => Rc::new(rt.connect(addr).await?),
            };
            stream.send(&[&frame]).await?;
            io::Result::Ok((frame_from(&stream).await?, stream))
        };
        let (sink, mut result) = (Rc::clone(&slot), None);
        self.world
            .client_rt()
            .spawn("client", async move { sink.set(Some(exchange.await)) })
            .detach();
        self.pass(TIMEOUT, &mut || {
            result = slot.take();
            result.is_some()
        });
        let (response, stream) = result.ok_or(io::ErrorKind::TimedOut)??;
        self.streams[node] = Some(stream);
        Ok(response)
    }

    /// The broker for requests that any can handle. In a cluster it is one without faults.
    pub(super) fn any_broker(&self) -> usize {
        self.setup.replicas - 1
    }

    pub(super) fn partitions(&mut self) -> Result<Vec<Partition>, String> {
        let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
        let response = self.send(self.any_broker(), 12, &request)?;
        let mut all = Vec::new();
        for topic in &response.read::<MetadataResponse<'_>>()?.topics {
            all.extend(topic.partitions.iter().map(|partition| Partition {
                topic: topic.name.unwrap_or_default().to_owned(),
                leader: usize::try_from(partition.leader_id - 1).ok(),
                in_sync: partition.isr_nodes.len(),
            }));
        }
        Ok(all)
    }

    pub(super) fn leader(&mut self, topic: &str) -> Result<usize, String> {
        if self.setup.replicas == 1 {
            return Ok(0);
        }
        let found = self.partitions()?.into_iter().find(|it| it.topic == topic);
        found.and_then(|it| it.leader).ok_or_else(|| format!("{topic} has no leader"))
    }

    /// Fails unless all partitions, also the internal ones, have a leader and all replicas in their ISR.
    pub(super) fn check_isr(&mut self) -> Result<(), String> {
        let replicas = self.setup.replicas;
        match self.partitions()?.iter().find(|it| it.leader.is_none() || it.in_sync < replicas) {
            Some(Partition { topic, leader: None, .. }) => Err(format!("{topic} has no leader")),
            Some(it) => Err(format!("{} has {} replicas in its ISR", it.topic, it.in_sync)),
            None => Ok(()),
        }
    }

    /// Writes a new record, and adds it to the ledger.
    pub(super) fn write(
        &mut self,
        topic: &'static str,
        kind: Value,
        mode: Mode,
    ) -> Result<(), String> {
        let leader = self.leader(topic)?;
        self.write_at(leader, topic, kind, mode)
    }

    pub(super) fn write_at(
        &mut self,
        leader: usize,
        topic: &'static str,
        kind: Value,
        mode: Mode,
    ) -> Result<(), String> {
        let index = self.ledger.records.len();
        let producer = self.producer.filter(|_| mode == Mode::Transactional);
        let key = if let Value::Keyed(key) = kind { Some(key) } else { None };
        let transaction = producer.map(|_| self.ledger.transactions.len() - 1);
        let value = values::make(topic, index, kind);
        let sent = Sent { topic, key, value, transaction, offset: None, may_be_cut: false };
        let batch = batch(&sent, producer, self.world.client_rt().wall_ms());
        self.ledger.records.push(sent);
        let data = PartitionProduceData { index: 0, records: Some(Records::Inline(&batch)) };
        let partition_data = vec![data].into();
        let data = TopicProduceData { name: topic, partition_data, ..TopicProduceData::default() };
        let request = ProduceRequest {
            transactional_id: producer.map(|_| TRANSACTIONAL_ID),
            acks: if mode == Mode::AcksOne { 1 } else { -1 },
            timeout_ms: TIMEOUT_MS,
            topic_data: vec![data].into(),
        };
        let response = self.send(leader, 12, &request)?;
        let topics = response.read::<ProduceResponse<'_>>()?.responses;
        let result = topics.first().and_then(|it| it.partition_responses.first());
        let (code, offset) = result.map_or((-1, -1), |it| (it.error_code, it.base_offset));
        succeeded(&format!("a write to {topic}"), code)?;
        self.say(&|| format!("record {index} is at offset {offset} of {topic}"));
        self.ledger.records[index].offset = (mode != Mode::AcksOne).then_some(offset);
        Ok(())
    }

    fn coordinator(&mut self) -> Result<usize, String> {
        let request = FindCoordinatorRequest {
            key_type: 1,
            coordinator_keys: vec![TRANSACTIONAL_ID].into(),
            ..FindCoordinatorRequest::default()
        };
        let response = self.send(self.any_broker(), 4, &request)?;
        let found = response.read::<FindCoordinatorResponse<'_>>()?.coordinators.first();
        let (code, node) = found.map_or((-1, -1), |it| (it.error_code, it.node_id));
        succeeded("FindCoordinator", code)?;
        usize::try_from(node - 1).map_err(|_| format!("the coordinator is broker {node}"))
    }

    /// Starts a new transactional producer, which aborts an open transaction of the last one.
    pub(super) fn init_producer(&mut self) -> Result<(), String> {
        let request = InitProducerIdRequest {
            transactional_id: Some(TRANSACTIONAL_ID),
            transaction_timeout_ms: 600_000,
            ..InitProducerIdRequest::default()
        };
        let coordinator = self.coordinator()?;
        let response = self.send(coordinator, 5, &request)?;
        let new: InitProducerIdResponse = response.read()?;
        succeeded("InitProducerId", new.error_code)?;
        self.producer =
            Some(Producer { id: new.producer_id, epoch: new.producer_epoch, sequence: 0 });
        Ok(())
    }

    pub(super) fn end_transaction(&mut self, committed: bool) -> Result<(), String> {
        let Producer { id, epoch, .. } = self.producer.expect("a transaction is open");
        let request = EndTxnRequest {
            transactional_id: TRANSACTIONAL_ID,
            producer_id: id,
            producer_epoch: epoch,
            committed,
        };
        let coordinator = self.coordinator()?;
        let response = self.send(coordinator, 5, &request)?;
        let new: EndTxnResponse = response.read()?;
        succeeded("EndTxn", new.error_code)?;
        self.producer =
            Some(Producer { id: new.producer_id, epoch: new.producer_epoch, sequence: 0 });
        Ok(())
    }
}

pub(super) fn succeeded(what: &str, code: i16) -> Result<(), String> {
    if code == 0 { Ok(()) } else { Err(format!("{what} fails with {}", ErrorCode(code))) }
}

fn batch(sent: &Sent, producer: Option<Producer>, timestamp: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::new(match producer {
        Some(producer) => BatchOptions {
            producer_id: ProducerId(producer.id),
            producer_epoch: ProducerEpoch(producer.epoch),
            base_sequence: producer.sequence,
            transactional: true,
            ..BatchOptions::default()
        },
        None => BatchOptions::default(),
    });
    // A compacted topic needs keys, so a record without a shared key gets a unique one.
    let key = sent.key.as_ref().map_or(&sent.value[..values::KEY_BYTES], std::slice::from_ref);
    builder.push(&NewRecord { timestamp, key: Some(key), value: Some(&sent.value), headers: &[] });
    builder.build(&mut Codecs::default())
}

const TRANSACTIONAL_ID: &str = "clerk";
/// The timeout in requests, and the slightly longer one of the client.
pub(super) const TIMEOUT_MS: i32 = 1_000;
const TIMEOUT: Duration = Duration::from_millis(1_200);
