//! Faults that never heal. They come last in a run, because all earlier steps expect every replica
//! to return.

use engine::rt::sim::{Crash, DiskOp};

use super::Run;
use crate::faults::{self, Fault};

impl Run {
    /// Injects the fault at one broker, then writes and reads every partition without that broker.
    pub(super) fn end_with(&mut self, fault: Fault) {
        let brokers = self.layout.brokers.len();
        // A reassignment may have left only two replicas, and `min.insync.replicas=2` cannot spare
        // one of them.
        let can_spare_one = self.scene.history.borrow().newest_image().is_some_and(|image| {
            image.topics().partitions().all(|(.., partition)| partition.isr.len() >= 3)
        });
        if !can_spare_one || !self.scene.history.borrow().violations.is_empty() {
            return;
        }
        let place = usize::try_from(self.rng.below(brokers as u64)).expect("an index");
        self.scene.say(|| format!("fault: {fault}, at node {}", place + 1));
        *self.faults.entry(fault).or_default() += 1;
        {
            let mut history = self.scene.history.borrow_mut();
            (history.whole, history.outdated) = (false, true);
            history.ending.permanent_fault = Some((fault, self.scene.now()));
        }
        match fault {
            Fault::BrokenDisk => self.break_disk(place),
            _ => self.black_out_and_lose(place),
        }
        self.call(|mut client| async move {
            client.audit().await;
            client.audit_share_group().await;
        });
    }

    /// Breaks a disk permanently. Usually the metadata log is spared, so that the node stays up and
    /// must report the partitions that it cannot serve.
    fn break_disk(&mut self, place: usize) {
        self.bad_disks.insert(place);
        let (machine, data) = (self.machine(place), faults::data_dir());
        if self.rng.one_in(4) {
            return self.world.kill_disk(machine, data);
        }
        let history = self.scene.history.borrow();
        for (topic, id, _) in history.newest_image().iter().flat_map(|it| it.topics().partitions())
        {
            let dir = data.join(format!("{}-{id}", topic.name));
            self.world.fail_always(machine, &dir, DiskOp::Write);
            self.world.fail_always(machine, &dir, DiskOp::Sync);
        }
    }

    fn black_out_and_lose(&mut self, lost: usize) {
        (0..self.nodes.len()).for_each(|place| self.crash(place, Crash::PowerLoss));
        (0..self.nodes.len()).filter(|place| *place != lost).for_each(|place| self.start(place));
    }
}
