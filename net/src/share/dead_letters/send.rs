//! Appends a batch of dead letters with `acks=all`: by a call to a core of this node, or by Produce to another
//! broker, which may be Kafka.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use engine::buf::Slice;
use engine::partition::{Acks, AppendOptions, Origin};
use futures_util::future::{Either, select};
use wire::error_code::ErrorCode;
use wire::msg::produce::{PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData};
use wire::primitives::Records;

use super::target::Target;
use crate::broker::leadership::{self, Access};
use crate::calls::Failure;
use crate::calls::dead_letters::AppendDeadLetters;
use crate::core::{Floor, Serve};
use crate::share::ShareCore;

/// Returns once the batch is committed.
pub(super) async fn send(
    core: &Rc<ShareCore>,
    target: &Target,
    batch: Vec<u8>,
) -> Result<(), Failure> {
    let outcome = if batch.len() > target.bytes_max {
        Err(Failure::bare(ErrorCode::MESSAGE_TOO_LARGE))
    } else if target.leader == core.node.id {
        call(core, target, batch).await
    } else {
        produce(core, target, &batch).await
    };
    outcome.map_err(|failure| {
        let remedy = match failure.code {
            ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
                " Allow the brokers' principal to write to it."
            }
            ErrorCode::MESSAGE_TOO_LARGE => " Raise its max.message.bytes.",
            _ => "",
        };
        let (name, partition, leader) = (&target.name, target.key.partition.0, target.leader);
        let message =
            format!("partition {partition} of {name} on broker {leader}: {failure}{remedy}");
        Failure::new(failure.code, message)
    })
}

async fn call(core: &Rc<ShareCore>, target: &Target, batch: Vec<u8>) -> Result<(), Failure> {
    let home = core.partitions.home(target.key);
    let owner = home.ok_or(Failure::bare(ErrorCode::NOT_LEADER_OR_FOLLOWER))?.core;
    let appended = core.call(owner, AppendDeadLetters { key: target.key, batch }).await;
    appended.map_err(|error| Failure::from_error(&error))?
}

/// Runs on the core that owns the partition of the dead-letter topic.
impl Serve<ShareCore> for AppendDeadLetters {
    async fn serve(core: Rc<ShareCore>, Self { key, batch }: Self) -> Result<(), Failure> {
        let log = leadership::open(&core.broker, key, Access::LEADER).map_err(Failure::bare)?;
        let options =
            AppendOptions { acks: Acks::All, origin: Origin::Client, ..AppendOptions::default() };
        let appended = log.append_as_leader(Slice::from_vec(batch), options).await;
        let end = appended.map_err(|error| Failure::from_error(&error))?.end();
        match select(pin!(log.acked(end)), core.deadlines.at(core.rt.now() + TIMEOUT)).await {
            Either::Left((acked, _)) => acked.map_err(|error| Failure::from_error(&error)),
            Either::Right(_) => Err(Failure::bare(ErrorCode::REQUEST_TIMED_OUT)),
        }
    }
}

async fn produce(core: &ShareCore, target: &Target, batch: &[u8]) -> Result<(), Failure> {
    let peers = &core.broker.peers;
    let endpoint = peers.broker_endpoint(target.leader);
    let endpoint = endpoint.ok_or_else(|| unreachable("it has no inter-broker listener"))?;
    let data = PartitionProduceData {
        index: target.key.partition.0,
        records: Some(Records::Inline(batch)),
    };
    let topic = TopicProduceData {
        name: &target.name,
        topic_id: target.key.topic.0,
        partition_data: vec![data].into(),
    };
    let request = ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: TIMEOUT.as_millis() as i32,
        topic_data: vec![topic].into(),
    };
    let frame =
        peers.brokers.ask(&endpoint, &request, TIMEOUT + MARGIN).await.map_err(unreachable)?;
    let response = frame.read::<ProduceResponse<'_>>().map_err(unreachable)?;
    let result = response.responses.first().and_then(|topic| topic.partition_responses.first());
    let result = result.ok_or_else(|| unreachable("its response leaves the partition out"))?;
    match (ErrorCode(result.error_code), result.error_message) {
        (ErrorCode::NONE, _) => Ok(()),
        (code, Some(message)) => Err(Failure::new(code, message.to_owned())),
        (code, None) => Err(Failure::bare(code)),
    }
}

fn unreachable(why: impl std::fmt::Display) -> Failure {
    Failure::new(ErrorCode::NETWORK_EXCEPTION, why.to_string())
}

/// How long the commit may take. A repetition doubles the letters, so this outlasts the session of a follower
/// that has died.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Lets the other broker time out first, so that its connection stays usable.
const MARGIN: Duration = Duration::from_secs(1);
