//! Administers transactions: list, describe and abort.

use std::time::Duration;

use anyhow::{Context, Result};
use connection::KeyType;
use wire::error_code::ErrorCode;
use wire::msg::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, TransactionState,
};
use wire::msg::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use wire::msg::list_transactions::{ListTransactionsRequest, ListTransactionsResponse};

use crate::cluster::retries::Retries;
use crate::cluster::{Cluster, host_port};
use crate::conn::{Conn, check_code, check_with, code_of};
use crate::gaps::Gaps;
use crate::groups::is_coordinator_error;
use crate::partitions::TopicPartition;

/// A transactional id in a ListTransactions response.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListedTransaction {
    pub id: String,
    pub producer_id: i64,
    pub state: String,
}

/// A transactional id and its newest transaction.
#[derive(Debug, Clone)]
pub struct Transaction {
    pub state: String,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub timeout_ms: i32,
    /// The start time in Unix milliseconds; −1 if there is none.
    pub start_ms: i64,
    /// The partitions in which the transaction has not ended, sorted.
    pub partitions: Vec<TopicPartition>,
}

impl Transaction {
    fn of(found: &TransactionState<'_>) -> Self {
        let mut partitions = Vec::new();
        for topic in &found.topics {
            let of = |index| TopicPartition::new(topic.topic, index);
            partitions.extend(topic.partitions.iter().map(of));
        }
        partitions.sort();
        Self {
            state: found.transaction_state.to_owned(),
            producer_id: found.producer_id,
            producer_epoch: found.producer_epoch,
            timeout_ms: found.transaction_timeout_ms,
            start_ms: found.transaction_start_time_ms,
            partitions,
        }
    }
}

/// The transactions that have not ended, with their ids, the oldest first. It sends two requests to
/// each broker.
pub fn open(cluster: &mut Cluster, gaps: &mut Gaps) -> Result<Vec<(String, Transaction)>> {
    let mut left_out = 0;
    let source = ("transactions", "__transaction_state");
    let mut open = gaps.list_at_brokers(cluster, source, |conn| {
        let state_filters = OPEN_STATES.to_vec().into();
        let request =
            ListTransactionsRequest { state_filters, duration_filter: -1, ..Default::default() };
        let listed: ListTransactionsResponse<'_> = conn.call(&request)?;
        check_code(listed.error_code, None)?;
        let ids = listed.transaction_states.iter().map(|it| it.transactional_id.to_owned());
        let ids: Vec<String> = ids.collect();
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        left_out += ids.len().saturating_sub(OPEN_MAX);
        let ids: Vec<&str> = ids.iter().take(OPEN_MAX).map(String::as_str).collect();
        let request = DescribeTransactionsRequest { transactional_ids: ids.into() };
        let described: DescribeTransactionsResponse<'_> = conn.call(&request)?;
        let all = described.transaction_states.iter();
        let open =
            all.filter(|it| it.error_code == 0 && OPEN_STATES.contains(&it.transaction_state));
        Ok(open.map(|it| (it.transactional_id.to_owned(), Transaction::of(&it))).collect())
    })?;
    if left_out > 0 {
        let left_out = lean::count(left_out, "transaction is", "transactions are");
        gaps.add(format!(
            "{left_out} left out, because at most {OPEN_MAX} of each broker are shown"
        ));
    }
    open.sort_by_key(|(_, it)| it.start_ms);
    Ok(open)
}

/// The transactional ids of a cluster, sorted. `states` filters them unless it is empty.
pub fn list(
    cluster: &mut Cluster,
    states: &[&str],
    open_for_ms: i64,
    gaps: &mut Gaps,
) -> Result<Vec<ListedTransaction>> {
    let mut unknown_state = None;
    let source = ("transactions", "__transaction_state");
    let mut listed = gaps.list_at_brokers(cluster, source, |conn| {
        let request = ListTransactionsRequest {
            state_filters: states.to_vec().into(),
            duration_filter: open_for_ms,
            ..ListTransactionsRequest::default()
        };
        let response: ListTransactionsResponse<'_> = conn.call(&request)?;
        check_code(response.error_code, None)?;
        unknown_state = response.unknown_state_filters.first().map(str::to_owned);
        let listed = response.transaction_states.iter().map(|txn| ListedTransaction {
            id: txn.transactional_id.to_owned(),
            producer_id: txn.producer_id,
            state: txn.transaction_state.to_owned(),
        });
        Ok(listed.collect())
    })?;
    if let Some(unknown) = unknown_state {
        anyhow::bail!("{unknown} is not a transaction state; states are {STATES}");
    }
    listed.sort();
    Ok(listed)
}

/// The newest transaction of an id.
pub fn describe(cluster: &mut Cluster, id: &str) -> Result<Transaction> {
    let found = send_request(cluster, id, |conn| {
        let ids = [id];
        let request = DescribeTransactionsRequest { transactional_ids: (&ids).into() };
        let response: DescribeTransactionsResponse<'_> = conn.call(&request)?;
        let found = response.transaction_states.first().context(SILENCE)?;
        check_code(found.error_code, None)?;
        Ok(Transaction::of(&found))
    });
    found.with_context(|| format!("transactional id {id}"))
}

/// Takes over a transactional id as a new producer would. This aborts its open transaction and
/// fences its producer.
pub fn abort(cluster: &mut Cluster, id: &str) -> Result<()> {
    // Describe first, because InitProducerId would create an unknown id.
    let timeout_ms = describe(cluster, id)?.timeout_ms.max(1);
    let taken = send_request(cluster, id, |conn| {
        let request = InitProducerIdRequest {
            transactional_id: Some(id),
            transaction_timeout_ms: timeout_ms,
            ..InitProducerIdRequest::default()
        };
        let response: InitProducerIdResponse = conn.call(&request)?;
        Ok(check_code(response.error_code, None)?)
    });
    taken.with_context(|| format!("transactional id {id}"))
}

/// Sends a request to the transaction coordinator. Retries until the timeout while the coordinator
/// is not ready or the transaction is ending.
fn send_request<T>(
    cluster: &mut Cluster,
    id: &str,
    mut request: impl FnMut(&mut Conn) -> Result<T>,
) -> Result<T> {
    let retries = Retries::within(PATIENCE, RETRY_PAUSE);
    loop {
        let (broker, at) = coordinator(cluster, id)?;
        cluster.learn(broker, &at);
        let outcome = cluster.on_broker(broker, &mut request);
        let may_pass =
            |code| is_coordinator_error(code) || code == ErrorCode::CONCURRENT_TRANSACTIONS;
        match outcome {
            Err(failure) if may_pass(code_of(&failure)) && cluster.pause(retries) => {}
            outcome => return outcome,
        }
    }
}

/// The broker that coordinates an id, and its address.
fn coordinator(cluster: &mut Cluster, id: &str) -> Result<(i32, String)> {
    let found = cluster.any().find_coordinator(id, KeyType::Transaction)?;
    check_with(found.error_code, found.error_message, &format!("coordinator of {id}"))?;
    Ok((found.node_id, host_port(found.host, found.port)))
}

const OPEN_STATES: [&str; 3] = ["Ongoing", "PrepareCommit", "PrepareAbort"];
const OPEN_MAX: usize = 2_000;
const SILENCE: &str = "the broker's response has no entry for the transactional id";
const STATES: &str = "Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit, CompleteAbort";
const PATIENCE: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
