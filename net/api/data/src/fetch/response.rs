//! Builds the response from the records found.

use std::sync::Arc;

use engine::ids::CoreId;
use engine::partition::ReadBound;
use net_core::calls::Parts;
use net_core::calls::fetch::{FetchedParts, PartitionRead, Source};
use net_core::calls::sessions::{
    NewSessionFetch, PartitionStatus, SessionCall, SessionResponse, TopicRef,
};
use net_core::conn::budget::Ticket;
use net_core::conn::reply::{Records, Reply};
use net_core::error_codes::{ToErrorCode, fetch_error_code};
use replication::image::{Image, Partition, Topic};
use wire::error_code::ErrorCode;
use wire::msg::fetch::{
    AbortedTransaction, EpochEndOffset, FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch,
    NodeEndpoint, PartitionData,
};
use wire::primitives;

use super::fast_path::{self, Head, name_and_id};
use super::plan::{Plan, SessionUse, Slot};
use crate::Cx;
use crate::fetch::session;
use crate::leaders::Leaders;

/// A response that contains only a fetch session error.
pub(super) fn error_response(cx: &Cx, code: ErrorCode) -> Reply {
    let throttle_time_ms = cx.throttle_ms();
    let error_code = code.into();
    cx.reply(&FetchResponse { throttle_time_ms, error_code, ..FetchResponse::default() })
}

impl Plan {
    /// Builds the response. In a fetch session, unchanged partitions are omitted.
    pub(super) async fn build_response(
        &self,
        cx: &Cx,
        found: &mut FetchedParts,
        mut pinned: Option<Ticket>,
    ) -> Reply {
        self.note_traffic(cx, found);
        let (session_id, news) = match self.in_session(cx, found).await {
            Ok(session) => session,
            Err(code) => return error_response(cx, code),
        };
        let news = news.as_deref();
        let (mut reply, mut records) = match self.encode_on_fast_path(cx, found, session_id, news) {
            None => self.encode_by_schema(cx, found, session_id, news),
            Some(reply) if cx.core.rt.is_simulated() => {
                let (by_schema, expected) = self.encode_by_schema(cx, found, session_id, news);
                cx.check_reply(&reply, by_schema);
                let records = take_records(found);
                assert!(records.is_same(&expected), "the schema sends other records for {cx:?}");
                (reply, records)
            }
            Some(reply) => (reply, take_records(found)),
        };
        if let Some(memory) = &mut pinned {
            records.fit_into(memory);
        }
        if let Reply::Send(response) | Reply::Last(response, _) = &mut reply {
            response.set_records(records, pinned);
        }
        reply
    }

    /// Like [`Plan::encode_by_schema`] for a response that suits the [`fast_path`], whose records are those of
    /// [`take_records`]. Does nothing for any other.
    fn encode_on_fast_path(
        &self,
        cx: &Cx,
        found: &[Result<PartitionRead, ErrorCode>],
        session_id: i32,
        news: Option<&[bool]>,
    ) -> Option<Reply> {
        if !fast_path::VERSIONS.contains(&cx.version) {
            return None;
        }
        let mut partitions = Parts::with_capacity(self.slots.len());
        for (at, (slot, found)) in self.slots.iter().zip(found).enumerate() {
            let found = found.as_ref().ok().filter(|found| fast_path::covers(found))?;
            if news.is_none_or(|news| news[at]) {
                partitions.push((&slot.requested, found));
            } else if !found.slices.is_empty() {
                return None;
            }
        }
        let head = Head {
            version: cx.version,
            throttle_time_ms: cx
                .throttle_ms_for(|| found.iter().flatten().map(|it| it.bytes).sum()),
            session_id,
            read_committed: self.bound == ReadBound::LastStable,
            takes_synced: self.replica.is_some(),
        };
        Some(cx.reply_flexible(|writer| fast_path::write(writer, head, &partitions)))
    }

    /// Encodes the partitions that `news` selects, and lists their records.
    #[inline(never)]
    fn encode_by_schema(
        &self,
        cx: &Cx,
        found: &[Result<PartitionRead, ErrorCode>],
        session_id: i32,
        news: Option<&[bool]>,
    ) -> (Reply, Records) {
        let image = cx.image();
        let mut assembly = Assembly {
            cx,
            image: &image,
            read_committed: self.bound == ReadBound::LastStable,
            records: Records::default(),
            leaders: Leaders::new(&image, cx),
        };
        let mut partitions: Parts<PartitionData<'_>> = Parts::with_capacity(self.slots.len());
        // Each topic, with the end of its range in `partitions`.
        let mut ends: Parts<(&TopicRef, usize)> = Parts::new();
        for (at, (slot, found)) in self.slots.iter().zip(found).enumerate() {
            if news.is_some_and(|news| !news[at]) {
                continue;
            }
            partitions.push(assembly.partition(slot, found));
            match ends.last_mut() {
                Some((topic, end)) if **topic == slot.requested.topic => *end = partitions.len(),
                _ => ends.push((&slot.requested.topic, partitions.len())),
            }
        }
        let mut start = 0;
        let responses = ends.into_iter().map(|(topic, end)| {
            let own = &partitions[std::mem::replace(&mut start, end)..end];
            topic_response(topic, own)
        });
        let responses: Parts<_> = responses.collect();
        let node_endpoints = assembly.endpoints();
        let response = FetchResponse {
            throttle_time_ms: cx.throttle_ms_for(|| assembly.records.len()),
            error_code: ErrorCode::NONE.into(),
            session_id,
            responses: responses.as_slice().into(),
            node_endpoints: node_endpoints.into(),
            takes_synced: self.replica.is_some(),
        };
        (cx.reply(&response), assembly.records)
    }

    /// Opens or updates the fetch session. Returns its id and, for each partition, whether the
    /// response must include it. `None` means all partitions.
    async fn in_session(
        &self,
        cx: &Cx,
        found: &[Result<PartitionRead, ErrorCode>],
    ) -> Result<(i32, Option<Parts<bool>>), ErrorCode> {
        match self.session {
            SessionUse::None => Ok((0, None)),
            SessionUse::Open { by_id } => {
                let slots = self.slots.iter().zip(found);
                let parts =
                    slots.map(|(slot, found)| (slot.requested.clone(), status_of(found))).collect();
                let of_replica = cx.conn.of_replica.get();
                let opening = NewSessionFetch { of_replica, by_id, parts };
                let mut sessions = cx.core.sessions.borrow_mut();
                let rt = &cx.core.rt;
                let id = sessions.open(rt.now(), opening, || rt.random_u64());
                Ok((id.unwrap_or(0), None))
            }
            SessionUse::Goes { id, epoch, holder } => {
                let said = found.iter().map(status_of).collect();
                match session::send_request(
                    &cx.core,
                    holder,
                    SessionCall::Settle { id, epoch, said },
                )
                .await
                {
                    Ok(SessionResponse::Settled(news)) => {
                        if holder == cx.core.id() && cx.core.sessions.borrow().has_offers() {
                            self.offer_rests(cx, id);
                        }
                        Ok((id, Some(news)))
                    }
                    Ok(_) => unreachable!("a Settle call gets a Settled response"),
                    Err(error) => Err(error.code()),
                }
            }
        }
    }

    fn note_traffic(&self, cx: &Cx, found: &[Result<PartitionRead, ErrorCode>]) {
        if self.is_all_on(cx.core.id()) {
            let bytes = found.iter().flatten().map(|found| found.bytes).sum();
            return cx.conn.traffic.note(cx.core.id(), bytes);
        }
        let mut cores: Parts<(CoreId, usize)> = Parts::new();
        for (slot, core, _) in self.parts() {
            let bytes = found[slot].as_ref().map_or(0, |found| found.bytes);
            match cores.iter_mut().find(|(known, _)| *known == core) {
                Some((_, sum)) => *sum += bytes,
                None => cores.push((core, bytes)),
            }
        }
        cores.into_iter().for_each(|(core, bytes)| cx.conn.traffic.note(core, bytes));
    }
}

/// Moves the records out of `found`, as one run for each partition that has any.
fn take_records(found: &mut [Result<PartitionRead, ErrorCode>]) -> Records {
    let mut records = Records::default();
    for found in found.iter_mut().flatten().filter(|found| !found.slices.is_empty()) {
        records.push(found.slices.drain(..));
    }
    records
}

fn status_of(found: &Result<PartitionRead, ErrorCode>) -> PartitionStatus {
    match found {
        Ok(PartitionRead { source: Source::Failed(_), .. }) | Err(_) => PartitionStatus {
            high_watermark: -1,
            log_start: -1,
            records: false,
            urgent: true,
            failed: true,
        },
        Ok(found) => {
            // A follower that has to truncate ignores the high watermark and log start offset in
            // this response, so the session must send them again in the next one.
            let offsets = found.offsets.as_ref().filter(|_| found.diverging.is_none());
            PartitionStatus {
                high_watermark: offsets.map_or(-1, |offsets| offsets.high_watermark.0),
                log_start: offsets.map_or(-1, |offsets| offsets.log_start.0),
                records: found.bytes > 0,
                urgent: !found.is_readable(),
                failed: found.source == Source::Moved,
            }
        }
    }
}

fn topic_response<'a>(
    topic: &'a TopicRef,
    partitions: &'a [PartitionData<'a>],
) -> FetchableTopicResponse<'a> {
    let (topic, topic_id) = name_and_id(topic);
    FetchableTopicResponse { topic, topic_id, partitions: partitions.into() }
}

/// Builds the parts of a response.
struct Assembly<'a> {
    cx: &'a Cx,
    image: &'a Image,
    read_committed: bool,
    records: Records,
    leaders: Leaders<'a>,
}

impl<'a> Assembly<'a> {
    fn partition(
        &mut self,
        slot: &Slot,
        found: &Result<PartitionRead, ErrorCode>,
    ) -> PartitionData<'a> {
        let partition_index = slot.requested.partition;
        let blank = PartitionData {
            partition_index,
            records: Some(primitives::Records::Inline(&[])),
            high_watermark: -1,
            log_start_offset: -1,
            ..PartitionData::default()
        };
        match found {
            // The follower needs the offsets to start behind the remote segments.
            Ok(found) if found.source == Source::Moved => PartitionData {
                error_code: ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE.into(),
                ..self.records(blank, found)
            },
            Ok(PartitionRead { source: Source::Failed(code), .. }) | Err(code) => {
                let code = fetch_error_code(*code, self.cx.version);
                let current_leader = self.current_leader(slot, code);
                PartitionData { error_code: code.into(), current_leader, ..blank }
            }
            Ok(found) => self.records(blank, found),
        }
    }

    fn records(&mut self, blank: PartitionData<'a>, found: &PartitionRead) -> PartitionData<'a> {
        let offsets = found.offsets.as_ref();
        let aborted = found.aborted.iter().map(|aborted| AbortedTransaction {
            producer_id: aborted.producer_id.0,
            first_offset: aborted.first.0,
        });
        let records = match found.slices.is_empty() {
            true => blank.records,
            false => {
                let (token, len) = self.records.push(found.slices.iter().cloned());
                Some(primitives::Records::Spliced { token, len })
            }
        };
        PartitionData {
            high_watermark: offsets.map_or(-1, |offsets| offsets.high_watermark.0),
            last_stable_offset: offsets.map_or(-1, |offsets| offsets.last_stable.0),
            log_start_offset: offsets.map_or(-1, |offsets| offsets.log_start.0),
            diverging_epoch: found.diverging.map_or_else(EpochEndOffset::default, |end| {
                EpochEndOffset { epoch: end.epoch.0, end_offset: end.end.0 }
            }),
            preferred_read_replica: found.preferred_read_replica.map_or(-1, |replica| replica.0),
            aborted_transactions: self.read_committed.then(|| aborted.collect()),
            records,
            removed_below: found.compacted.as_ref().map_or(-1, |it| it.bounds.removed_below.0),
            compacted_below: found.compacted.as_ref().map_or(-1, |it| it.bounds.compacted_below.0),
            last_removal: (found.compacted.as_ref())
                .map_or(0, |it| it.last_removal.as_nanos().cast_signed()),
            lacks_keys_since: (found.compacted.as_ref())
                .and_then(|it| it.bounds.lacks_keys_since)
                .map_or(-1, |epoch| epoch.0),
            ..blank
        }
    }

    fn current_leader(&mut self, slot: &Slot, code: ErrorCode) -> LeaderIdAndEpoch {
        let moved = [ErrorCode::NOT_LEADER_OR_FOLLOWER, ErrorCode::FENCED_LEADER_EPOCH];
        if self.cx.version < LEADERS_NAMED || !moved.contains(&code) {
            return LeaderIdAndEpoch::default();
        }
        let Some(partition) = registered(self.image, slot) else {
            return LeaderIdAndEpoch::default();
        };
        let (leader_id, leader_epoch) = self.leaders.name(partition);
        LeaderIdAndEpoch { leader_id, leader_epoch }
    }

    fn endpoints(&self) -> Vec<NodeEndpoint<'a>> {
        let endpoints = self.leaders.endpoints().map(|(broker, endpoint)| NodeEndpoint {
            node_id: broker.id.0,
            host: &endpoint.host,
            port: i32::from(endpoint.port),
            rack: broker.rack.as_deref(),
        });
        endpoints.collect()
    }
}

fn registered<'a>(image: &'a Image, slot: &Slot) -> Option<&'a Arc<Partition>> {
    let topics = image.topics();
    let topic: &Arc<Topic> = match &slot.requested.topic {
        TopicRef::Name(name) => topics.named(name)?,
        TopicRef::Id(id) => topics.get(engine::ids::TopicId(*id))?,
    };
    topic.partition(engine::ids::PartitionId(slot.requested.partition))
}

/// The first version in which consumers understand `current_leader` in the response.
const LEADERS_NAMED: i16 = 16;
