//! Builds share consumers, with connections to the leaders of their partitions.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use wire::error_code::ErrorCode;
use wire::msg::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic,
};
use wire::msg::share_acknowledge::ShareAcknowledgeRequest;
use wire::msg::share_fetch::ShareFetchRequest;
use wire::primitives::Uuid;

use super::{LEADERS_LIMIT, Setup, brokers, portion};
use crate::control::{Bounds, Control};
use crate::load::queue::{Consumer, Consumers, QueuePlan};
use crate::load::share;
use crate::load::worker::Part;

impl Setup<'_> {
    pub(super) fn queue(
        &mut self,
        number: usize,
        first_lane: u32,
        bounds: &Bounds,
        threads: &mut [Vec<Part>],
    ) -> Result<()> {
        let workload = self.workload;
        let spec = &workload.queue[number];
        // Share groups never expire, so all runs use the same names. A run's state goes with its topic.
        let group = format!("perf-queue-{number}");
        let versions = self.control.versions();
        let versions = (
            versions.of::<ShareFetchRequest<'_>>()?,
            versions.of::<ShareAcknowledgeRequest<'_>>()?,
        );
        self.start_group(&group, &bounds.start)?;
        let brokers = brokers(self.topic);
        let count = (spec.consumers as usize).max(brokers.len());
        let parts = self.threads.min(count);
        let plan = Arc::new(QueuePlan {
            spec: spec.clone(),
            group,
            topic_id: self.topic.id,
            versions,
            run: self.run,
            number: workload.consume.len() + number,
            first_lane,
            bounds: bounds.clone(),
            is_finite: workload.produce.is_empty(),
            parts,
            accepted: Default::default(),
        });
        for (thread, into) in threads.iter_mut().enumerate().take(parts) {
            let (mut consumers, mut links) = (Vec::new(), Vec::new());
            for nth in share(count, thread, parts) {
                let (address, partitions) = &brokers[nth % brokers.len()];
                let peers = (count - nth % brokers.len()).div_ceil(brokers.len());
                let id = Uuid((u128::from(self.run) << 64 | (nth as u128 + 2)).to_be_bytes());
                consumers.push(Consumer::new(id, portion(partitions, nth / brokers.len(), peers)));
                links.push(self.open(*address)?);
            }
            let load = Box::new(Consumers::new(plan.clone(), consumers));
            into.push(Part {
                number: workload.loads() - workload.queue.len() + number,
                load,
                links,
            });
        }
        Ok(())
    }

    /// Sets the group's start offsets, which also creates the group and the topic for its state.
    fn start_group(&mut self, group_id: &str, starts: &[i64]) -> Result<()> {
        let partitions = (0..).zip(starts).map(|(partition_index, &start_offset)| {
            AlterShareGroupOffsetsRequestPartition { partition_index, start_offset }
        });
        let topic_name = &self.topic.name;
        let topics =
            [AlterShareGroupOffsetsRequestTopic { topic_name, partitions: partitions.collect() }];
        let request = AlterShareGroupOffsetsRequest { group_id, topics: (&topics).into() };
        let deadline = Instant::now() + LEADERS_LIMIT;
        loop {
            let coordinator = self.control.find_coordinator(group_id)?.to_string();
            let mut control = Control::open(&coordinator, self.control.access())?;
            let response = control.call(&request)?;
            let partitions = response.responses.iter().flat_map(|topic| topic.partitions.to_vec());
            let mut codes = partitions.map(|it| it.error_code).chain([response.error_code]);
            let Some(code) = codes.find(|code| *code != 0).map(ErrorCode) else { return Ok(()) };
            // Apache Kafka has no proper code for a share coordinator that is still loading.
            let may_pass = code.is_retriable() || code == ErrorCode::UNKNOWN_SERVER_ERROR;
            if !may_pass || Instant::now() > deadline {
                bail!("starting share group {group_id}: {}", code.name());
            }
            thread::sleep(Duration::from_millis(200));
        }
    }
}
