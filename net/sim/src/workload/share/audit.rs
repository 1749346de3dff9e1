//! After the faults, a new member must be able to finish every record that the share group has left.

use wire::msg::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsResponse,
};

use super::{Consumer, GROUP};
use crate::workload::Client;
use crate::workload::audit::PATIENCE;

impl Client {
    /// Accepts records until the group's stored start offsets have reached the ends that
    /// [`Client::audit`] has found. A timeout is a violation.
    pub(crate) async fn audit_share_group(self) {
        let topic = self.scene.shared_topic().filter(|_| self.scene.has_share_group.get());
        let Some((topic, _)) = topic else { return };
        let deadline = self.scene.now() + PATIENCE;
        let mut consumer = Consumer { is_calm: true, ..Consumer::new(self, topic) };
        while let Some(problem) = consumer.unfinished() {
            if consumer.client.scene.now() > deadline {
                return consumer.client.scene.violate("alive", problem);
            }
            consumer.poll().await;
            consumer.describe_offsets().await;
        }
    }
}

impl Consumer {
    /// Describes the first partition that has unfinished records.
    fn unfinished(&self) -> Option<String> {
        let history = self.client.scene.history.borrow();
        let audits = history.last_audits();
        audits.iter().filter(|(place, _)| place.topic == self.topic).find_map(|(place, audit)| {
            let (start, end) = (history.deliveries.starts.get(place), audit.high_watermark);
            let problem = || format!("the share group stays at {start:?} of {end} in {place}");
            start.is_none_or(|start| *start < end).then(problem)
        })
    }

    async fn describe_offsets(&mut self) {
        let group = DescribeShareGroupOffsetsRequestGroup { group_id: GROUP, topics: None };
        let request = DescribeShareGroupOffsetsRequest { groups: vec![group].into() };
        self.client.turn_to_coordinator(GROUP).await;
        let starts = self.client.call(1, &request, |cur, version| {
            let response = DescribeShareGroupOffsetsResponse::decode(cur, version)?;
            let mut starts = Vec::new();
            for group in &response.groups {
                for topic in &group.topics {
                    let known = topic.partitions.iter().filter(|it| it.error_code == 0);
                    starts.extend(known.map(|it| (it.partition_index, it.start_offset)));
                }
            }
            Ok(starts)
        });
        let starts = starts.await.unwrap_or_default();
        self.client.scene.say(|| format!("the share group starts at {starts:?}"));
        let known = &mut self.client.scene.history.borrow_mut().deliveries.starts;
        for (partition, start) in starts {
            let known = known.entry(self.place(partition)).or_insert(start);
            *known = start.max(*known);
        }
    }
}
