//! Finds the owner of each partition of a Produce request, or rejects the partition.

use std::ops::Range;

use engine::batch::BatchHeader;
use engine::buf::Slice;
use engine::partition::Acks;
use net_core::calls::Parts;
use net_core::calls::produce::ProducePart;
use net_core::conn::read::Frame;
use net_core::error_codes::check_codec;
use replication::controller::names::is_internal;
use smallvec::SmallVec;
use wire::error_code::ErrorCode;
use wire::msg::produce::ProduceRequest;
use wire::primitives::{Records, Uuid};

use super::fast_path;
use super::owner::Part;
use crate::Cx;
use crate::flexible::{BY_ID, NameAndId};

/// All that is needed to serve a request and to respond, so that it is not decoded again.
#[derive(Default)]
pub(super) struct Plan {
    pub(super) topics: Parts<PlannedTopic>,
    /// The partitions of all topics, in request order.
    pub(super) parts: Parts<Part>,
    /// The partition index of each part.
    pub(super) indexes: Parts<i32>,
    /// The size of the batches; `None` if every partition is rejected.
    pub(super) routed_bytes: Option<usize>,
    pub(super) needs_other_cores: bool,
    /// Whether any batch belongs to a transaction.
    pub(super) is_transactional: bool,
}

/// A topic as the request names it.
pub(super) struct PlannedTopic {
    /// A copy of the name, because the response needs it after the frame is freed.
    name: SmallVec<u8, 48>,
    pub(super) id: Uuid,
    pub(super) parts: Range<usize>,
}

impl PlannedTopic {
    #[inline]
    pub(super) fn name(&self) -> &str {
        match self.name.as_slice() {
            [] => "",
            name => str::from_utf8(name).expect("it is a copy of a string"),
        }
    }
}

impl Plan {
    /// Whether the copy of a name is longer than what the request has reserved for it. No topic has such a name.
    pub(super) fn has_long_names(&self) -> bool {
        self.topics.iter().any(|topic| topic.name.len() > NAME_BYTES_MAX)
    }

    pub(super) fn reject_all(&mut self, code: ErrorCode) {
        self.parts.fill_with(|| Part::rejected(code));
        (self.routed_bytes, self.needs_other_cores) = (None, false);
    }

    /// Adds the partitions of a request that suits the [`fast_path`], and returns its other fields. Does nothing
    /// for any other request, or if it would have to wait for memory.
    pub(super) fn add_on_fast_path<'a>(
        &mut self,
        cx: &Cx,
        frame: &'a Frame,
    ) -> Option<ProduceRequest<'a>> {
        let mut partitions = Parts::new();
        let (request, topic) = fast_path::read(&frame.bytes, cx.version, &mut partitions)?;
        if cx.core.rt.is_simulated() {
            fast_path::check_read(&frame.bytes, cx.version, &request, topic, &partitions);
        }
        if !cx.try_claim(frame, 1 + partitions.len()) {
            return None;
        }
        self.add(cx, frame, topic, partitions.iter().copied(), acks_of(&request).err());
        Some(request)
    }

    #[inline(never)]
    pub(super) fn add_decoded(&mut self, cx: &Cx, frame: &Frame, request: &ProduceRequest<'_>) {
        for topic in &request.topic_data {
            let partitions = topic.partition_data.iter().map(|data| {
                let bytes: &[u8] = match data.records {
                    Some(Records::Inline(bytes)) => bytes,
                    _ => &[],
                };
                (data.index, bytes)
            });
            self.add(cx, frame, (topic.name, topic.topic_id), partitions, acks_of(request).err());
        }
    }

    fn add<'a>(
        &mut self,
        cx: &Cx,
        frame: &Frame,
        (name, id): NameAndId<'a>,
        partitions: impl ExactSizeIterator<Item = (i32, &'a [u8])>,
        rejection: Option<ErrorCode>,
    ) {
        let known = match rejection {
            Some(code) => Err(code),
            None => cx.with_topic(name, id, BY_ID, |it| {
                (it.id, is_internal(&it.name) || cx.is_registrys_topic(&it.name))
            }),
        };
        let (first, count) = (self.parts.len(), partitions.len());
        let name = SmallVec::from(name.as_bytes());
        self.topics.push(PlannedTopic { name, id, parts: first..first + count });
        if count > 1 {
            self.parts.reserve(count);
            self.indexes.reserve(count);
        }
        for (index, bytes) in partitions {
            self.is_transactional |=
                BatchHeader::decode(bytes).is_ok_and(|batch| batch.attributes.is_transactional());
            let location = known.and_then(|(id, is_internal)| {
                let location = cx.location(id, index)?;
                check_codec(bytes, cx.version)?;
                // Clients must not write to internal topics. As in Kafka, the admin client id may, for
                // repairs.
                match is_internal && *cx.client_id != *ADMIN_CLIENT {
                    true => Err(ErrorCode::INVALID_TOPIC_EXCEPTION),
                    false => Ok(location),
                }
            });
            self.indexes.push(index);
            self.parts.push(match location {
                Err(code) => Part::rejected(code),
                Ok((key, location)) => {
                    self.needs_other_cores |= location.core != cx.core.id();
                    *self.routed_bytes.get_or_insert(0) += bytes.len();
                    let records = match bytes {
                        [] => Slice::empty(),
                        bytes => frame.bytes.subslice_of(bytes),
                    };
                    Part::Routed(location.core, ProducePart { key, records })
                }
            });
        }
    }
}

pub(super) fn acks_of(request: &ProduceRequest<'_>) -> Result<Acks, ErrorCode> {
    match request.acks {
        0 => Ok(Acks::None),
        1 => Ok(Acks::Leader),
        -1 => Ok(Acks::All),
        _ => Err(ErrorCode::INVALID_REQUIRED_ACKS),
    }
}

/// Kafka's limit on the length of a topic's name.
const NAME_BYTES_MAX: usize = 249;
/// Client id of Kafka's administration tools.
const ADMIN_CLIENT: &str = "__admin_client";
