//! Builds the producers and consumers of an OpenMessaging Benchmark workload. Each runs on one thread.

use std::sync::Arc;

use anyhow::{Context, Result};
use wire::msg::fetch::FetchRequest;
use wire::msg::produce::ProduceRequest;

use super::{Setup, bounds, brokers};
use crate::control::{Bounds, TopicView};
use crate::load::arrivals::Arrivals;
use crate::load::client::ClientPlan;
use crate::load::fetch::{Fetch, FetchPlan, Slot};
use crate::load::java::{self, JavaPlan, JavaProducer};
use crate::load::worker::Part;
use crate::open_files;
use crate::workload::Clients;

impl<'a> Setup<'a> {
    /// For each thread, its clients of all `topics`.
    pub(crate) fn clients(
        &mut self,
        clients: &Clients,
        topics: &'a [TopicView],
    ) -> Result<Vec<Vec<Part>>> {
        open_files::check(self.workload.connections() * brokers(self.topic).len() as u64)?;
        let values = java::values(clients, self.workload.produce[0].record.len());
        let (mut producers, mut consumers) = (Vec::new(), Vec::new());
        for (index, topic) in (0..).zip(topics) {
            self.topic = topic;
            let bounds = bounds(self.control, topic)?;
            producers.extend(self.producers(clients, index, values.clone())?);
            for number in 0..self.workload.consume.len() {
                consumers.extend(self.subscription(number, &bounds)?);
            }
        }
        let mut threads = self.threads_of_parts();
        for (at, part) in producers.into_iter().chain(consumers).enumerate() {
            threads[at % self.threads].push(part);
        }
        Ok(threads)
    }

    /// The producers of the current topic, which has this `index`.
    fn producers(
        &mut self,
        clients: &Clients,
        index: u32,
        values: Arc<[Vec<u8>]>,
    ) -> Result<Vec<Part>> {
        let (workload, topic) = (self.workload, self.topic);
        let (spec, brokers) = (&workload.produce[0], brokers(topic));
        let rate = spec.rate.context("the producers have no rate")?;
        let link_of =
            topic.leaders.iter().filter_map(|leader| brokers.iter().position(|it| it.0 == *leader));
        let plan = Arc::new(JavaPlan {
            client: ClientPlan {
                spec: spec.clone(),
                version: self.control.versions().of::<ProduceRequest<'_>>()?,
                run: self.run,
                topic: topic.clone(),
                first_lane: self.take_lanes(spec.connections as usize)?,
            },
            keys_in_turn: clients.keys_in_turn,
            request_bytes_max: clients.request.len(),
            buffer_bytes: clients.buffer.len(),
            values,
            link_of: link_of.collect(),
            first_partition: index * workload.topic.partitions,
        });
        let (all, mut parts) = ((clients.topics * spec.connections) as usize, Vec::new());
        for number in 0..spec.connections {
            let own = (index * spec.connections + number) as usize;
            let arrivals = Arrivals::new(rate, spec.arrival, (own, all));
            let load = JavaProducer::new(plan.clone(), number, self.identity(spec)?, arrivals);
            let links = brokers.iter().map(|it| self.open(it.0)).collect::<Result<Vec<_>>>()?;
            parts.push(Part { number: 0, load: Box::new(load), links });
        }
        Ok(parts)
    }

    /// The consumers of one subscription to the current topic. Each has a range of its partitions, and
    /// those that would have none are left out.
    fn subscription(&self, number: usize, bounds: &Bounds) -> Result<Vec<Part>> {
        let spec = &self.workload.consume[number];
        let version = self.control.versions().of::<FetchRequest<'_>>()?;
        let plan = Arc::new(FetchPlan {
            spec: spec.clone(),
            topic: self.topic.clone(),
            version,
            run: self.run,
            number,
            first_lane: 0,
            is_finite: false,
        });
        let partitions = self.workload.topic.partitions;
        let (consumers, mut parts) = (spec.connections.min(partitions), Vec::new());
        for consumer in 0..consumers {
            let (mut slots, mut links) = (Vec::new(), Vec::new());
            for (address, mut own) in brokers(self.topic) {
                own.retain(|partition| partition * consumers / partitions == consumer);
                if !own.is_empty() {
                    let groups = self.groups(number, &own, bounds, version)?;
                    slots.push(Slot { link: links.len(), groups, turn: 0 });
                    links.push(self.open(address)?);
                }
            }
            let load = Box::new(Fetch::new(plan.clone(), slots));
            parts.push(Part { number: self.workload.produce.len() + number, load, links });
        }
        Ok(parts)
    }
}
