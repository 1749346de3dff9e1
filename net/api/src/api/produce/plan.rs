//! Finds the owner of each partition of a Produce request, or rejects the partition.

use std::ops::Range;

use engine::batch::BatchHeader;
use engine::buf::Slice;
use replication::controller::names::is_internal;
use wire::error_code::ErrorCode;
use wire::msg::produce::TopicProduceData;
use wire::primitives::{Records, Uuid};

use super::owner::Part;
use crate::api::Cx;
use crate::calls::Parts;
use crate::calls::produce::ProducePart;
use crate::conn::read::Frame;
use crate::error_codes::check_codec;

/// All that is needed to serve a request and to respond, so that it is not decoded again.
#[derive(Default)]
pub(super) struct Plan<'a> {
    pub(super) topics: Parts<PlannedTopic<'a>>,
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
pub(super) struct PlannedTopic<'a> {
    pub(super) name: &'a str,
    pub(super) id: Uuid,
    pub(super) parts: Range<usize>,
}

impl<'a> Plan<'a> {
    pub(super) fn add(
        &mut self,
        cx: &Cx,
        frame: &Frame,
        topic: &TopicProduceData<'a>,
        rejection: Option<ErrorCode>,
    ) {
        let known = match rejection {
            Some(code) => Err(code),
            None => {
                cx.with_topic(topic.name, topic.topic_id, 13, |it| (it.id, is_internal(&it.name)))
            }
        };
        let (first, count) = (self.parts.len(), topic.partition_data.len());
        let parts = first..first + count;
        self.topics.push(PlannedTopic { name: topic.name, id: topic.topic_id, parts });
        self.parts.reserve(count);
        self.indexes.reserve(count);
        for data in &topic.partition_data {
            let bytes = match data.records {
                Some(Records::Inline(bytes)) => bytes,
                _ => &[],
            };
            self.is_transactional |=
                BatchHeader::decode(bytes).is_ok_and(|batch| batch.attributes.is_transactional());
            let home = known.and_then(|(id, is_internal)| {
                let home = cx.home(id, data.index)?;
                check_codec(bytes, cx.version)?;
                // Clients must not write to internal topics. As in Kafka, the admin client id may, for
                // repairs.
                match is_internal && *cx.client_id != *ADMIN_CLIENT {
                    true => Err(ErrorCode::INVALID_TOPIC_EXCEPTION),
                    false => Ok(home),
                }
            });
            self.indexes.push(data.index);
            self.parts.push(match home {
                Err(code) => Part::rejected(code),
                Ok((key, home)) => {
                    self.needs_other_cores |= home.core != cx.core.id();
                    *self.routed_bytes.get_or_insert(0) += bytes.len();
                    let records = match bytes {
                        [] => Slice::empty(),
                        bytes => frame.bytes.subslice_of(bytes),
                    };
                    Part::Routed(home.core, ProducePart { key, records })
                }
            });
        }
    }
}

/// Client id of Kafka's administration tools.
const ADMIN_CLIENT: &str = "__admin_client";
