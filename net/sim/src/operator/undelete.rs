//! The operator deletes a topic, and wants it back: at once or episodes later, and amid faults.
//!
//! An undelete may be rejected while nodes are away. But once it has created the topic, the invariant `kept` demands
//! every record that was promised at the deletion.

use std::time::Duration;

use engine::ids::TopicId;
use replication::controller::kept::Deleted;
use wire::msg::manage_tier::{ManageTierRequest, ManageTierResponse, action};
use wire::primitives::Uuid;

use super::Run;
use crate::history::operator::Promise;

/// A deletion that the cluster has acknowledged.
pub(super) struct Deletion {
    name: String,
    id: Uuid,
    /// The records that had to be readable.
    promised: Vec<usize>,
    /// The number of slips until then. A later one may have taken any number of the topic's disks.
    slips: usize,
    members: Vec<usize>,
}

impl Run {
    pub(super) fn delete_topic(&mut self) -> Option<()> {
        let name = self.draw_topic().filter(|_| self.history.operator.topics.len() > 1)?;
        let faults = [Self::stop_one, Self::restart_one, Self::lose_power, Self::isolate];
        if self.rng.one_in(3) {
            self.stop_one();
        }
        let operator = &self.history.operator;
        let records = operator.records.iter().enumerate();
        let promised =
            records.filter(|(_, it)| it.at.topic == name && it.promise == Promise::Readable);
        let deletion = Deletion {
            id: operator.topics[&name],
            promised: promised.map(|(index, _)| index).collect(),
            slips: operator.slips.len(),
            members: self.members(),
            name,
        };
        let is_protected = self.episode.unprotected.iter().all(|it| it.topic != deletion.name);
        if self.delete(&deletion.name) && is_protected && !self.episode.has_slip {
            self.deleted.push(deletion);
        }
        // The brokers may still be renaming the logs.
        let pause = *self.rng.pick(&[0, 1, 3, 500]);
        self.wait(Duration::from_millis(pause));
        if self.rng.one_in(2) {
            self.rng.pick(&faults)(self);
        }
        if self.rng.one_in(2) {
            self.undelete_topic();
            if self.rng.one_in(2) {
                self.rng.pick(&faults)(self);
            }
        }
        Some(())
    }

    /// Undeletes the topic that was deleted last, under its old name or a new one.
    pub(super) fn undelete_topic(&mut self) -> Option<()> {
        let slips = self.history.operator.slips.len();
        let deletion = self.deleted.pop().filter(|it| it.slips == slips)?;
        let new_name = self.rng.one_in(3).then(|| self.new_topic_name());
        let is_due =
            self.is_undisturbed() && self.illness().is_none() && deletion.members == self.members();
        let request = ManageTierRequest {
            job_id: Uuid(u128::from(self.rng.next()).to_be_bytes()),
            action: action::UNDELETE,
            topic: Some(deletion.name.clone()),
            new_name,
            ..ManageTierRequest::default()
        };
        let words = format!("topic undelete {} {:?}", deletion.name, request.new_name);
        if !self.command(&words, &|run| run.await_job(&request)) && is_due {
            self.violate(format!("a healthy cluster does not undelete {}", deletion.name));
        }
        let image = self.truth.borrow().image.clone();
        let heir = Deleted::of(&image, TopicId(deletion.id))?.heir(&image);
        let Some(heir) = heir else {
            // The job may still be waiting for a controller, so another attempt could collide with it.
            return None;
        };
        let operator = &mut self.history.operator;
        operator.topics.insert(heir.name.to_string(), heir.id.0);
        for index in deletion.promised {
            let record = &mut operator.records[index];
            (record.at.topic, record.promise) = (heir.name.to_string(), Promise::Readable);
        }
        self.count("topics undeleted");
        Some(())
    }

    fn await_job(&mut self, request: &ManageTierRequest) -> Result<(), String> {
        let via = self.draw(&self.trusted_brokers()).ok_or("no broker serves")?;
        let limit = self.now() + JOB_MAX;
        while self.now() < limit {
            let report: ManageTierResponse =
                self.send(self.address(via), 0, request.clone()).read()?;
            let problem =
                report.findings.iter().find(|it| it.is_problem).map(|it| it.message.clone());
            match report.error_message.filter(|it| !it.is_empty()).or(problem) {
                Some(why) => return Err(why),
                None if report.is_done => return Ok(()),
                None => {}
            }
        }
        Err("it does not end".to_owned())
    }
}

const JOB_MAX: Duration = Duration::from_secs(40);
