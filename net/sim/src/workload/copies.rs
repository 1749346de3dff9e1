//! Checks, while no other client is active, that all nodes have the same metadata and all replicas
//! the same records.

use std::time::Duration;

use engine::ids::BrokerId;
use lean::SortedMap;
use replication::image::Image;
use wire::error_code::ErrorCode;
use wire::msg::fetch::{FetchPartition, FetchRequest, FetchTopic};
use wire::msg::metadata::{MetadataRequest, MetadataResponse};

use super::Client;
use super::admin::leads;
use super::audit::PATIENCE;
use super::reading::raw_parts;
use crate::history::{Audit, Copy, Lead, Place};

impl Client {
    /// Waits until every node's Metadata response matches the newest metadata, and every replica is
    /// in the ISR.
    pub(crate) async fn wait_until_converged(&mut self) {
        let began = self.scene.now();
        let deadline = began + PATIENCE * 2;
        loop {
            let mut responses = Vec::new();
            for node in 0..self.scene.addrs.len() {
                responses.push(self.all_leads(node).await);
            }
            let Some(violation) = self.violation(&responses) else { break };
            if self.scene.now() > deadline {
                let invariant = if violation.contains("say") { "images" } else { "alive" };
                return self.scene.violate(invariant, violation);
            }
            // Poll less and less often: a cluster that is not back at once is waiting for a timeout
            // of seconds.
            let waited = self.scene.now() - began;
            self.scene.rt.sleep((waited / 4).min(Duration::from_secs(2))).await;
            self.back_off().await;
        }
        self.scene.history.borrow_mut().whole = true;
        self.scene.say(|| "all nodes are in sync".to_owned());
    }

    /// Says why the cluster has not converged yet, or `None` if it has.
    fn violation(&self, responses: &[Option<Vec<Lead>>]) -> Option<String> {
        for (id, response) in (1..).zip(responses) {
            let Some(leads) = response else { return Some(format!("node {id} does not respond")) };
            let lacks = |lead: &&Lead| lead.leader < 0 || lead.in_sync.len() < lead.replicas.len();
            if let Some(lead) = leads.iter().find(lacks) {
                return Some(format!("node {id}: not all replicas are back: {lead:?}"));
            }
        }
        // Compare with the newest image, because all brokers may lag behind the controller equally.
        let newest = self.scene.history.borrow().newest_image().map(leads_in);
        let differ = responses.iter().any(|other| *other != newest);
        differ.then(|| format!("the nodes say {responses:?}, but the metadata has {newest:?}"))
    }

    async fn all_leads(&mut self, node: usize) -> Option<Vec<Lead>> {
        let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
        self.routes.to = node;
        let received = self.call(12, &request, |cur, version| {
            let response = MetadataResponse::decode(cur, version)?;
            Ok(response.topics.iter().flat_map(|topic| leads(&topic)).collect::<Vec<_>>())
        });
        received.await.map(sorted)
    }

    /// Reads every partition from each of its replicas, and compares with the last audit.
    pub(crate) async fn audit_copies(&mut self) {
        let audits = {
            let history = self.scene.history.borrow();
            let mut last = SortedMap::new();
            for (index, audit) in history.audits.iter().enumerate() {
                last.insert(audit.place, (index, audit.log_start, audit.high_watermark));
            }
            last
        };
        let leads = loop {
            if let Some(leads) = self.all_leads(0).await {
                break leads;
            }
        };
        for (place, (original, log_start, high_watermark)) in audits {
            if self.scene.is_doomed(place.topic) {
                continue;
            }
            let lead = leads.iter().filter(|lead| lead.place == place);
            for &node in lead.flat_map(|lead| &lead.replicas) {
                let index = usize::try_from(node - 1).expect("ids begin at 1");
                let audit = Audit { place, log_start, high_watermark, records: SortedMap::new() };
                let Some(audit) = self.read_copy(index, audit).await else { return };
                self.scene.history.borrow_mut().copies.push(Copy { node, audit, original });
            }
        }
    }

    /// Whether the node has lost its replica during the audit. A broker may forward a reassignment long after
    /// its client gave up.
    fn was_reassigned(&self, node: usize, place: Place) -> bool {
        let leads = self.scene.history.borrow().newest_image().map(leads_in).unwrap_or_default();
        let id = i32::try_from(node).expect("few") + 1;
        leads.iter().any(|lead| lead.place == place && !lead.replicas.contains(&id))
    }

    /// Reads one node's replica of a partition, up to the leader's high watermark.
    async fn read_copy(&mut self, node: usize, mut copy: Audit) -> Option<Audit> {
        let deadline = self.scene.now() + PATIENCE;
        let mut from = copy.log_start;
        while from < copy.high_watermark {
            let part = FetchPartition {
                partition: copy.place.partition,
                fetch_offset: from,
                partition_max_bytes: 1 << 20,
                ..FetchPartition::default()
            };
            let topic = FetchTopic {
                topic_id: copy.place.topic,
                partitions: vec![part].into(),
                ..FetchTopic::default()
            };
            let request = FetchRequest {
                max_bytes: 1 << 20,
                // A consumer that gives a rack may read from followers.
                rack_id: "nowhere",
                topics: vec![topic].into(),
                ..FetchRequest::default()
            };
            self.routes.to = node;
            let parts = self.call(16, &request, raw_parts).await.unwrap_or_default();
            let code = parts.first().map(|part| part.code);
            if code == Some(ErrorCode::OFFSET_OUT_OF_RANGE) {
                // Skip ahead: this replica has deleted records that the leader still has, after a
                // DeleteRecords request whose success no client saw.
                from += 1;
                copy.log_start = from;
                continue;
            }
            let before = from;
            for part in parts.into_iter().filter(|part| part.code.is_ok()) {
                copy.log_start = copy.log_start.max(part.log_start);
                let batches = part.batches.unwrap_or_else(|what| {
                    self.scene.violate("replicas", format!("{} on {node}: {what}", copy.place));
                    Vec::new()
                });
                for batch in batches {
                    from = batch.last + 1;
                    copy.records.extend((batch.base..).zip(batch.records));
                }
            }
            if code == Some(ErrorCode::NOT_LEADER_OR_FOLLOWER)
                && self.was_reassigned(node, copy.place)
            {
                return Some(Audit { log_start: copy.high_watermark, ..copy });
            }
            if from == before && self.scene.now() > deadline {
                let (place, id) = (copy.place, node + 1);
                let code = code.unwrap_or(ErrorCode::NONE);
                let message = format!("{place} cannot be read from node {id} at {from}: {code}");
                self.scene.violate("replicas", message);
                return None;
            }
            if from == before {
                self.back_off().await;
            }
        }
        Some(copy)
    }
}

fn leads_in(image: &Image) -> Vec<Lead> {
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect();
    let leads = image.topics().partitions().map(|(topic, index, partition)| Lead {
        place: Place { topic: topic.id.0, partition: index.0 },
        epoch: partition.leader_epoch.0,
        leader: partition.leader.map_or(-1, |id| id.0),
        replicas: ids(&partition.replicas),
        in_sync: ids(&partition.isr),
    });
    sorted(leads.collect())
}

fn sorted(mut leads: Vec<Lead>) -> Vec<Lead> {
    leads.sort_by_key(|lead| lead.place);
    leads.iter_mut().for_each(|lead| lead.in_sync.sort_unstable());
    leads
}
