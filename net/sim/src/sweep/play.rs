//! Runs the steps of a history.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use engine::rt::sim::{CallKind, Crash};
use replication::fact::Fact;
use wire::error_code::ErrorCode;
use wire::msg::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use wire::msg::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
    CreateTopicsResponse,
};
use wire::msg::delete_topics::{DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse};
use wire::msg::manage_tier::{ManageTierRequest, ManageTierResponse, action};
use wire::primitives::Uuid;

use super::histories::{MAIN, Step, Value};
use super::ledger::{Decision, TopicState};
use super::requests::{Mode, TIMEOUT_MS, succeeded};
use super::stage::{DIRS, Stage, VICTIM};

impl Stage<'_> {
    /// Runs the steps, up to the first that fails.
    pub(super) fn play(&mut self, steps: &[Step]) -> Result<(), String> {
        for step in steps {
            self.say(&|| format!("step {step:?}"));
            self.step(*step).map_err(|why| format!("the step {step:?} fails: {why}"))?;
        }
        Ok(())
    }

    fn step(&mut self, step: Step) -> Result<(), String> {
        match step {
            Step::Start(cores) => {
                self.cores = cores;
                self.start()?;
            }
            Step::Stop => self.stop()?,
            Step::Kill => self.crash(Crash::Kill),
            Step::Create(topic) => {
                self.insist(&|it| it.create(topic))?;
                self.ledger.topics.insert(topic, TopicState::Exists);
            }
            Step::Delete(topic) => {
                self.ledger.topics.insert(topic, TopicState::DeleteSent);
                self.insist(&|it| it.delete(topic))?;
                self.ledger.topics.insert(topic, TopicState::Deleted);
            }
            Step::DeleteByMistake(topic) => {
                self.step(Step::Delete(topic))?;
                self.ledger.topics.insert(topic, TopicState::Kept);
            }
            Step::Undelete(topic) => {
                self.insist(&|it| it.undelete(topic, false))?;
                self.ledger.topics.insert(topic, TopicState::Exists);
            }
            Step::Write(topic, value) => {
                self.insist(&|it| it.write(topic, value, Mode::AcksAll))?
            }
            Step::WriteInTransaction => self.write_in_transaction()?,
            Step::Commit => {
                let last = self.ledger.transactions.len() - 1;
                self.ledger.transactions[last] = Decision::CommitSent;
                self.insist(&|it| it.end_transaction(true))?;
                self.ledger.transactions[last] = Decision::Committed;
            }
            Step::Abort => self.insist(&|it| it.end_transaction(false))?,
            Step::Diverge => self.diverge()?,
            Step::Rejoin => self.world.heal_all(),
            Step::AwaitIsr => self.insist(&|it| it.check_isr())?,
            Step::Await(kind, ending) => self.await_call(kind, ending)?,
            Step::WaitMs(ms) => drop(self.pass(Duration::from_millis(ms), &mut || false)),
            Step::MoveToOtherDir => self.move_to_other_dir()?,
            Step::MoveToOtherCore => self.move_to_other_core()?,
            Step::FillSource => self.fill_source()?,
            Step::CreateMirror => self.create_mirror()?,
            Step::AwaitCopy => self.await_copy()?,
            Step::StopMirror => self.insist(&|it| it.stop_mirror())?,
            Step::Cut(offset) => self.cut(offset)?,
            Step::DamageAll => self.watcher.iter().for_each(|watcher| watcher(self, true)),
        }
        Ok(())
    }

    pub(super) fn insist(
        &mut self,
        attempt: &dyn Fn(&mut Self) -> Result<(), String>,
    ) -> Result<(), String> {
        self.retry(STEP_MAX, &mut |it| Ok(attempt(it)?))
    }

    fn create(&mut self, name: &'static str) -> Result<(), String> {
        let broker_ids = (1..).take(self.setup.replicas).collect();
        let configs = self.setup.history.configs.iter().filter(|_| name == MAIN);
        let configs =
            configs.map(|&(name, value)| CreatableTopicConfig { name, value: Some(value) });
        let topic = CreatableTopic {
            name,
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![CreatableReplicaAssignment { partition_index: 0, broker_ids }].into(),
            configs: configs.collect(),
        };
        // A broker that is still fenced would begin outside of the ISR.
        if let Some(late) = self.nodes.iter().position(|node| !node.is_ready()) {
            return Err(format!("node {} does not serve", late + 1));
        }
        let topics = vec![topic].into();
        let request = CreateTopicsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: false };
        let response = self.send(self.any_broker(), 7, &request)?;
        match response.read::<CreateTopicsResponse<'_>>()?.topics.first().map(|it| it.error_code) {
            Some(code) if ErrorCode(code) == ErrorCode::TOPIC_ALREADY_EXISTS => Ok(()),
            code => succeeded("CreateTopics", code.unwrap_or(-1)),
        }
    }

    fn delete(&mut self, name: &str) -> Result<(), String> {
        let topics =
            vec![DeleteTopicState { name: Some(name), ..DeleteTopicState::default() }].into();
        let request = DeleteTopicsRequest {
            topics,
            timeout_ms: TIMEOUT_MS,
            ..DeleteTopicsRequest::default()
        };
        let response = self.send(self.any_broker(), 6, &request)?;
        let result = response.read::<DeleteTopicsResponse<'_>>()?.responses.first();
        succeeded("DeleteTopics", result.map_or(-1, |it| it.error_code))
    }

    /// Succeeds once the topic exists.
    pub(super) fn undelete(&mut self, name: &str, keeps_gaps: bool) -> Result<(), String> {
        if self.partitions()?.iter().any(|it| it.topic == name) {
            return Ok(());
        }
        // A broker tries a job only once, and serves a repetition from the one that still runs.
        let job_id = Uuid(u128::from(self.world.now().as_nanos()).to_be_bytes());
        let (action, topic) = (action::UNDELETE, Some(name.to_owned()));
        let request =
            ManageTierRequest { job_id, action, topic, keeps_gaps, ..ManageTierRequest::default() };
        let report: ManageTierResponse = self.send(self.any_broker(), 0, &request)?.read()?;
        match report.error_message {
            None if report.is_done => Ok(()),
            why => Err(why.unwrap_or(report.summary)),
        }
    }

    fn write_in_transaction(&mut self) -> Result<(), String> {
        if self.producer.is_none() {
            self.insist(&|it| it.init_producer())?;
        }
        if self.producer.is_some_and(|it| it.sequence == 0) {
            self.ledger.transactions.push(Decision::NoCommit);
        }
        let first = self.ledger.records.len();
        self.insist(&|it| {
            // A retry has the same sequence number, so it must be the same record.
            it.ledger.records.truncate(first);
            it.write(MAIN, Value::Plain, Mode::Transactional)
        })?;
        self.producer.iter_mut().for_each(|it| it.sequence += 1);
        Ok(())
    }

    fn diverge(&mut self) -> Result<(), String> {
        self.nodes[1..].iter().for_each(|node| self.world.cut(VICTIM, node.machine));
        for _ in 0..2 {
            self.write(MAIN, Value::Plain, Mode::AcksOne)?;
        }
        self.insist(&|it| match it.leader(MAIN)? {
            0 => Err("broker 1 still leads".to_owned()),
            _ => Ok(()),
        })
    }

    fn await_call(&self, kind: CallKind, ending: &str) -> Result<(), String> {
        let mut seen = 0;
        let has_come = self.pass(STEP_MAX, &mut || {
            let calls = self.disk.calls.borrow();
            let mut new = calls[std::mem::replace(&mut seen, calls.len())..].iter();
            new.any(|call| call.kind == kind && call.path.to_string_lossy().ends_with(ending))
        });
        if has_come { Ok(()) } else { Err("there is no such call".to_owned()) }
    }

    fn move_to_other_dir(&mut self) -> Result<(), String> {
        let is_in = |stage: &Self, dir: &str| {
            stage.files().dirs.iter().any(|it| *it == std::path::Path::new(dir).join("main-0"))
        };
        let path = DIRS[usize::from(is_in(self, DIRS[0]))];
        let topics =
            vec![AlterReplicaLogDirTopic { name: MAIN, partitions: vec![0].into() }].into();
        let dirs = vec![AlterReplicaLogDir { path, topics }].into();
        self.send(0, 2, &AlterReplicaLogDirsRequest { dirs, ..Default::default() })?;
        self.insist(&|it| {
            if is_in(it, path) { Ok(()) } else { Err(format!("it is not in {path}")) }
        })
    }

    fn move_to_other_core(&self) -> Result<(), String> {
        let has_moved = Rc::new(Cell::new(false));
        let flag = Rc::clone(&has_moved);
        self.world.observe(move |_, fact: Fact| {
            flag.set(flag.get() || matches!(fact, Fact::MovedBetweenCores));
        });
        self.nodes[0].move_partition();
        match self.pass(STEP_MAX, &mut || has_moved.get()) {
            true => Ok(()),
            false => Err("no partition has moved".to_owned()),
        }
    }
}

/// Timeout for a step. Without a fault, none waits for longer than a broker's session and a few retries.
const STEP_MAX: Duration = Duration::from_secs(4);
