//! Whom a client asks where there are several nodes, as Kafka's clients do it: leaders as Metadata tells
//! them, coordinators as FindCoordinator does, anybody for the rest. After any trouble it asks anew.
//!
//! Where there is one node it is always that one, and nobody is asked.

use std::collections::BTreeMap;

use engine::ids::BrokerId;
use wire::primitives::Uuid;

use super::Client;
use crate::history::{Lead, Place};

/// What a client knows. Nodes are told apart by their places in [`super::Scene::addrs`]: one less than
/// `node.id`.
#[derive(Debug, Default)]
pub(super) struct Routes {
    /// Who is asked next.
    pub(super) to: usize,
    leaders: BTreeMap<Place, usize>,
    coordinators: BTreeMap<String, usize>,
    /// Something went wrong since Metadata was asked for.
    doubts: bool,
}

impl Client {
    /// Asks anybody from now on.
    pub(super) fn turn_to_any(&mut self) {
        if !self.scene.is_alone() {
            let some = self.rng.below(self.scene.addrs.len() as u64);
            self.routes.to = usize::try_from(some).expect("an index");
        }
    }

    /// Asks a partition's leader from now on, as far as this client can know it.
    pub(super) async fn turn_to_leader(&mut self, place: Place) {
        if self.scene.is_alone() {
            return;
        }
        if self.routes.doubts || !self.routes.leaders.contains_key(&place) {
            self.list_topics().await;
        }
        if let Some(leader) = self.routes.leaders.get(&place) {
            self.routes.to = *leader;
        }
    }

    /// Whether the broker that is asked next may take the name of `topic` for a deleted topic of that name.
    /// Brokers learn of a new topic one after the other, also in a healthy cluster.
    pub(super) fn may_reach_namesake(&self, topic: Uuid) -> bool {
        let topics = self.scene.topics.borrow();
        let name = self.scene.name_of(topic);
        let has_namesake =
            topics.iter().any(|known| Some(&known.name) == name.as_ref() && known.id != topic);
        let broker = BrokerId(i32::try_from(self.routes.to + 1).expect("few nodes"));
        has_namesake
            && !self.scene.is_alone()
            && !self.scene.history.borrow().has_published(broker, topic)
    }

    /// Whether one request can be about both, as far as this client knows.
    pub(super) fn have_one_leader(&self, one: Place, other: Place) -> bool {
        self.scene.is_alone() || self.routes.leaders.get(&one) == self.routes.leaders.get(&other)
    }

    /// Asks a group's coordinator from now on.
    pub(super) async fn turn_to_coordinator(&mut self, group: &str) {
        if self.scene.is_alone() {
            return;
        }
        if !self.routes.coordinators.contains_key(group) {
            self.find_coordinator(group).await;
        }
        self.turn_to_known_coordinator(group);
    }

    /// As [`Self::turn_to_coordinator`], for who has found it before.
    pub(super) fn turn_to_known_coordinator(&mut self, key: &str) {
        if let Some(coordinator) = self.routes.coordinators.get(key) {
            self.routes.to = *coordinator;
        }
    }

    /// Takes in what FindCoordinator has told.
    pub(super) fn learn_coordinator(&mut self, key: &str, node: i32) {
        if let Some(place) = self.place_of(node) {
            self.routes.coordinators.insert(key.to_owned(), place);
        }
    }

    /// Takes in what a node says of leaders. It may be behind what this client has heard before.
    pub(super) fn learn_leaders(&mut self, leads: &[Lead]) {
        self.routes.doubts = false;
        for lead in leads {
            let known = self.epochs.get(&lead.place).copied().unwrap_or(-1);
            if self.scene.is_alone() || lead.epoch >= known {
                self.epochs.insert(lead.place, lead.epoch);
                match self.place_of(lead.leader) {
                    Some(place) => self.routes.leaders.insert(lead.place, place),
                    None => self.routes.leaders.remove(&lead.place),
                };
            }
        }
        if !self.scene.is_alone() {
            self.scene.history.borrow_mut().note_leads(leads);
        }
    }

    /// What was known may not hold any more.
    pub(super) fn doubt(&mut self) {
        self.routes.doubts = true;
        self.routes.coordinators.clear();
    }

    fn place_of(&self, node: i32) -> Option<usize> {
        let place = usize::try_from(node).ok()?.checked_sub(1)?;
        (place < self.scene.addrs.len()).then_some(place)
    }
}
