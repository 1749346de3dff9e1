//! The producers that the leaders of a topic's partitions know.

use std::cmp::Reverse;

use anyhow::Result;
use client::conn::{Conn, check_with, code_of};
use lean::SortedMap;
use maud::html;
use wire::error_code::ErrorCode;
use wire::msg::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, ProducerState, TopicRequest,
};

use super::frame;
use super::show::partition_link;
use crate::request::Request;
use crate::response::Response;
use crate::url::Url;
use crate::view::{Table, Tone, cell};

type Row = (i32, ProducerState);

pub(crate) fn producers(request: &Request<'_>, name: &str) -> Result<Response> {
    let mut cluster = request.cluster()?;
    let topic = cluster.find(name)?;
    let first = request.params.number::<i32>("first_partition")?.unwrap_or(0);
    let mut partitions = topic.partitions.iter().filter(|it| it.index >= first);
    let mut by_leader: SortedMap<i32, Vec<i32>> = SortedMap::new();
    for partition in partitions.by_ref().take(PARTITIONS_MAX) {
        by_leader.entry(partition.leader).or_default().push(partition.index);
    }
    let next = partitions.next().map(|it| it.index);
    if by_leader.remove(&-1).is_some() {
        request.gap("The producers of partitions without a leader are missing.".to_owned());
    }
    let mut rows = Vec::new();
    for (leader, indexes) in by_leader {
        match cluster.on_broker(leader, |conn| describe(request, conn, name, indexes, &mut rows)) {
            Err(error) if code_of(&error) == ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
                return Err(error);
            }
            outcome => request.optional(&format!("The producers on node {leader}"), outcome),
        };
    }
    rows.sort_by_key(|(_, it)| (it.current_txn_start_offset < 0, Reverse(it.last_timestamp)));
    let mut page = frame(name).live().json("next_partition", next).about(html! {
        "Idempotent and transactional producers. For all connections, see "
        a href=(Url::of(&["clients"])) { "Clients" } "."
    });
    if let Some(next) = next {
        let url = request.path_url().with("first_partition", next);
        let text = format!("These are the producers of partitions {first} to {}. ", next - 1);
        page = page.notice(Tone::Plain, html! { (text) a href=(url) { "Next partitions" } });
    }
    Ok(page.table(request, table(name, rows)).into())
}

fn describe(
    request: &Request<'_>,
    conn: &mut Conn,
    name: &str,
    indexes: Vec<i32>,
    rows: &mut Vec<Row>,
) -> Result<()> {
    let topics = vec![TopicRequest { name, partition_indexes: indexes.into() }].into();
    let response: DescribeProducersResponse<'_> =
        conn.call(&DescribeProducersRequest { topics })?;
    for it in response.topics.iter().flat_map(|topic| topic.partitions.to_vec()) {
        if ErrorCode(it.error_code).is_retriable() {
            let why = ErrorCode(it.error_code).message();
            request.gap(format!("The producers of some partitions are missing: {why}"));
            continue;
        }
        check_with(it.error_code, it.error_message, &format!("topic {name}"))?;
        let room = ROWS_MAX - rows.len();
        if it.active_producers.iter().len() > room {
            request.gap(format!("Only {ROWS_MAX} producers are listed."));
        }
        rows.extend(it.active_producers.iter().take(room).map(|state| (it.partition_index, state)));
    }
    Ok(())
}

fn table(topic: &str, rows: Vec<Row>) -> Table<'_, Row> {
    Table::new("producers", "Producers", rows)
        .filtered_by(|it| it.1.producer_id.to_string())
        .column("producer_id", "Producer id", |it| cell::plain(it.1.producer_id))
        .number("producer_epoch", "Epoch", |it| cell::plain(i64::from(it.1.producer_epoch)))
        .number("partition", "Partition", move |it| partition_link(topic, it.0))
        .number("last_sequence", "Last sequence", |it| cell::plain(i64::from(it.1.last_sequence)))
        .column("last_timestamp_ms", "Last timestamp", |it| cell::time(it.1.last_timestamp))
        .number("transaction_start_offset", "Open transaction from", move |it| {
            match it.1.current_txn_start_offset {
                offset @ 0.. => cell::plain(offset).link(&Url::record(topic, it.0, offset)),
                _ => cell::unknown(),
            }
        })
        .empty(html! { "No idempotent or transactional producer has written here lately." })
}

const PARTITIONS_MAX: usize = 1_000;
const ROWS_MAX: usize = 50_000;
