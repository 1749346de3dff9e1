//! A group's offsets in one topic. Call [`Groups::describe_any`] first, which recognises a share group.

use anyhow::{Context, Result, bail};
use wire::error_code::ErrorCode;
use wire::msg::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic,
    DeleteShareGroupOffsetsResponse,
};

use super::{Groups, SILENCE};
use crate::cause::Cause;
use crate::conn::{check, check_code, check_with};
use crate::partitions::TopicPartition;

impl Groups {
    /// Fails if there are none.
    pub fn topic_offsets(
        &mut self,
        group: &str,
        topic: &str,
    ) -> Result<Vec<(TopicPartition, i64)>> {
        let offsets = self.offsets(group)?.into_iter().filter(|(at, _)| at.topic == topic);
        let offsets: Vec<_> = offsets.map(|(at, it)| (at, it.offset)).collect();
        if offsets.is_empty() {
            bail!(
                Cause::Missing.error(format!("group {group} has no offsets in topic {topic:.249}"))
            );
        }
        Ok(offsets)
    }

    /// Returns the number of partitions whose offsets were deleted.
    pub fn delete_topic_offsets(&mut self, group: &str, topic: &str) -> Result<usize> {
        let partitions: Vec<_> =
            self.topic_offsets(group, topic)?.into_iter().map(|it| it.0).collect();
        if self.share_groups.contains(group) {
            self.delete_starts(group, topic).with_context(|| format!("group {group}"))?;
            return Ok(partitions.len());
        }
        for (at, code) in self.delete_offsets(group, &partitions)? {
            if code == ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC {
                let text =
                    format!("group {group} is subscribed to {topic}; stop its consumers first");
                bail!(Cause::Conflict.error(text));
            }
            check(code.0, &at.to_string())?;
        }
        Ok(partitions.len())
    }

    fn delete_starts(&mut self, group: &str, topic: &str) -> Result<()> {
        let topics = vec![DeleteShareGroupOffsetsRequestTopic { topic_name: topic }];
        let request = DeleteShareGroupOffsetsRequest { group_id: group, topics: topics.into() };
        self.call(group, |conn, _| {
            let response: DeleteShareGroupOffsetsResponse<'_> = conn.call(&request)?;
            check_code(response.error_code, response.error_message)?;
            let found = response.responses.first().context(SILENCE)?;
            check_with(found.error_code, found.error_message, topic)
        })
    }
}
