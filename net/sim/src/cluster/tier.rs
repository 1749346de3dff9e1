//! The steps that tiered storage adds to the end of a cluster's run.

use std::rc::Rc;

use engine::rt::sim::{Crash, NodeId};

use super::Run;
use super::damage::forget_catalogs;
use crate::tier::Tiering;

impl Run {
    /// The machines of the brokers.
    pub(super) fn brokers(&self) -> Vec<NodeId> {
        self.layout.brokers.clone().map(|place| self.machine(place)).collect()
    }

    pub(super) fn audit_tiering(&mut self) {
        if self.tiering.is_some() {
            let world = Rc::clone(&self.world);
            self.call(|client| Tiering::audit(world, client));
        }
    }

    /// Waits until the bucket is tidy. Then a broker loses its saved catalogs and leader epochs, and must serve
    /// all records from what is left of the metadata topic.
    pub(super) fn settle_tiering(&mut self) {
        if self.tiering.is_none() {
            return;
        }
        let machines = (0..self.nodes.len()).map(|place| self.machine(place)).collect();
        let world = Rc::clone(&self.world);
        self.call(|client| Tiering::settle(world, machines, client));
        let place = self.layout.brokers.start;
        self.crash(place, Crash::Kill);
        self.damage_files(place, |rt, _| Box::pin(forget_catalogs(rt)));
        self.start(place);
        self.come_up();
        self.audit();
    }
}
