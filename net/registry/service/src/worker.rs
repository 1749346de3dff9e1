//! The thread that owns the table, so that no core parses a schema.

use std::cell::OnceCell;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::{io, thread};

use engine::ids::{LeaderEpoch, TopicId};
use engine::rt::Rt;
use net_broker::coordinator::records::each_record;
use net_core::core::authorizer::{Authorizer, CLUSTER, Operation, Requester, ResourceKind};
use net_core::core::node::Node;
use registry_rules::{AllowedRecords, Permissions, Resource, Step, TOPIC, Table};
use replication::controller::schema_ids::highest_schema_id;
use replication::image::Image;
use rustix::process::getpid;
use rustix::thread::{sched_getaffinity, sched_setaffinity};

use super::handle::{Call, Caller, IdCheck, Loss, Registry};
use super::mirrored;

pub(super) struct Worker {
    table: Table,
    registry: Registry,
    node: Arc<Node>,
    authorizer: Authorizer,
    /// Jobs that may parse a large schema. All others pass them.
    heavy: VecDeque<Job>,
    /// The ids that the table had before the topic lost records, and has not had since.
    lost_ids: Vec<i32>,
}

pub(super) struct Job {
    pub(super) is_heavy: bool,
    pub(super) run: Box<dyn FnOnce(&mut Worker) + Send>,
}

/// How much of the topic the table has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Position {
    /// `None` if there is no topic, which is an empty registry.
    pub(super) topic: Option<TopicId>,
    pub(super) next: i64,
    /// The epoch of the last batch.
    pub(super) last_epoch: Option<LeaderEpoch>,
    /// The epoch whose leader is known to have the same records.
    pub(super) leader_epoch: Option<LeaderEpoch>,
    /// Whether the table has once reached a high watermark.
    pub(super) is_loaded: bool,
}

/// What the table made of a call, and the records that it had then.
pub(super) struct Decision {
    pub(super) step: Step,
    pub(super) position: Position,
}

/// The permission that a rejected call lacked.
pub struct Denial {
    pub caller: Caller,
    pub operation: Operation,
    pub kind: ResourceKind,
    pub name: String,
}

/// Starts a worker, which ends when the registry drops its sender.
pub(super) fn start(rt: &Rt, node: &Arc<Node>, registry: &Registry) -> io::Result<()> {
    let (sender, jobs) = flume::unbounded();
    let mut worker = Worker {
        table: Table::new(&node.cluster_id),
        registry: registry.clone(),
        node: Arc::clone(node),
        authorizer: Authorizer::new(&node.config),
        heavy: VecDeque::new(),
        lost_ids: Vec::new(),
    };
    if rt.backend().is_some() {
        let work = move || {
            // The thread has inherited the CPU of core 0. A failure costs only speed.
            let _ = sched_getaffinity(Some(getpid())).and_then(|it| sched_setaffinity(None, &it));
            while let Ok(job) = jobs.recv() {
                worker.work(job, &jobs);
            }
        };
        thread::Builder::new().name("registry".to_owned()).stack_size(STACK_BYTES).spawn(work)?;
    } else {
        // The simulator has only one thread.
        let work = async move {
            while let Ok(job) = jobs.recv_async().await {
                worker.work(job, &jobs);
            }
        };
        rt.spawn("schema table", work).detach();
    }
    registry.state().to_table = Some(sender);
    Ok(())
}

impl Worker {
    pub(super) fn decide(&mut self, call: &Call, is_current: bool) -> Decision {
        let position = self.registry.position();
        if !position.is_loaded {
            return Decision { step: Step::CatchUp, position };
        }
        let rights = Rights {
            authorizer: &self.authorizer,
            image: self.node.for_registry().image,
            caller: &call.caller,
            first_denial: OnceCell::new(),
        };
        if is_current {
            // The metadata learns of an id after the log, so it has a higher one only if the log has lost records.
            self.table.reserve_up_to(highest_schema_id(&rights.image));
        }
        let step = self.table.handle(&call.request, &rights, is_current);
        if matches!(&step, Step::Respond(response) if response.status == 403)
            && let Some(denial) = rights.first_denial.into_inner()
        {
            self.registry.report(denial);
        }
        Decision { step, position }
    }

    /// What the table allows for an id. The outer `None` means that it is not loaded.
    pub(super) fn allowed(&mut self, check: &IdCheck) -> Option<Option<AllowedRecords>> {
        let is_loaded = self.registry.position().is_loaded;
        is_loaded.then(|| self.table.allowed(check.id, &check.topic, check.is_key, check.strategy))
    }

    /// Applies batches that were read at `from`, unless another read has come first.
    pub(super) fn apply(
        &mut self,
        from: Position,
        leader_epoch: LeaderEpoch,
        bytes: &[u8],
        high_watermark: i64,
        was_mirrored: bool,
    ) -> Result<(), String> {
        if from != self.registry.position() {
            return Ok(());
        }
        let (removals, unreadable) = (self.table.removals(), self.table.counts().unreadable);
        let mut to = Position { leader_epoch: Some(leader_epoch), ..from };
        let visited = each_record(bytes, from.next, &mut |offset, record| {
            let apply = || self.table.apply(offset, record.key, record.value);
            if catch_unwind(AssertUnwindSafe(apply)).is_err() {
                logging::error!("skipping the record at offset {offset} of {TOPIC} after a panic");
            }
            to.next = offset + 1;
        });
        if let Ok((until, epoch)) = visited {
            (to.next, to.last_epoch) = (until, epoch.or(from.last_epoch));
            to.is_loaded |= until >= high_watermark;
        }
        let counts = self.table.counts();
        if unreadable == 0 && counts.unreadable > 0 {
            logging::warn!(
                "the schema registry skips unreadable records in {TOPIC}, the first before offset {}; \
                 odradek_registry_unreadable_records counts them",
                to.next
            );
        }
        if to.is_loaded && !from.is_loaded {
            self.table.finish_loading(to.next);
            let (subjects, schemas) = (counts.subjects, counts.schemas);
            logging::info!(subjects, schemas, "the schema registry has loaded {TOPIC}");
        }
        if was_mirrored && to.is_loaded && mirrored::ends_in_copy(to.last_epoch, leader_epoch) {
            self.table.skip_ids(mirrored::SKIPPED_IDS);
        }
        if self.table.removals() != removals {
            self.registry.note_removal();
        }
        self.publish(to);
        visited.map(drop).map_err(|why| format!("{TOPIC} {why}"))
    }

    /// Empties the table, unless its position is no longer `from`.
    pub(super) fn restart(&mut self, from: Position, to: Position, why: RestartCause) {
        if from != self.registry.position() {
            return;
        }
        let schemas = self.table.counts().schemas;
        // A schema that is missing after a mere pause was deleted on purpose.
        if why != RestartCause::Unread {
            self.lost_ids.extend(self.table.ids());
            self.lost_ids.truncate(LOST_IDS_MAX);
        }
        self.table.clear();
        if schemas > 0 {
            let schemas = lean::count(schemas, "schema", "schemas");
            logging::warn!(
                "{TOPIC} {why}. The schema registry drops its {schemas} and loads what the \
                 topic has now. Import any that are missing, or records with their ids cannot be read"
            );
            self.registry.note_removal();
        }
        self.publish(to);
    }

    fn publish(&mut self, position: Position) {
        self.lost_ids.retain(|id| !self.table.has_id(*id));
        let (counts, mut state) = (self.table.counts(), self.registry.state());
        state.position = position;
        if position.is_loaded {
            let schemas = self.lost_ids.len();
            state.loss = Loss { schemas, is_total: schemas > 0 && counts.schemas == 0 };
        }
        state.reservation = self.table.reservation();
        state.highest_id = self.table.highest_logged_id();
        state.metrics.subjects.set(counts.subjects as i64);
        state.metrics.schemas.set(counts.schemas as i64);
        state.metrics.unreadable_records.set(counts.unreadable as i64);
        state.metrics.memory_bytes.set(counts.bytes as i64);
    }

    /// Runs `first` and what is queued: all light jobs, then one heavy job, and so on.
    fn work(&mut self, first: Job, jobs: &flume::Receiver<Job>) {
        let mut first = Some(first);
        loop {
            for job in first.take().into_iter().chain(jobs.try_iter().take(jobs.len())) {
                match job.is_heavy {
                    true => self.heavy.push_back(job),
                    false => self.run(job),
                }
            }
            let Some(job) = self.heavy.pop_front() else { return };
            self.run(job);
        }
    }

    /// A request changes only the table's caches, so the table stays usable after its panic.
    fn run(&mut self, job: Job) {
        if catch_unwind(AssertUnwindSafe(|| (job.run)(self))).is_err() {
            logging::error!("a request to the schema registry has panicked, and gets an error");
        }
    }
}

/// The ACLs of one call.
struct Rights<'a> {
    authorizer: &'a Authorizer,
    image: Arc<Image>,
    caller: &'a Caller,
    first_denial: OnceCell<Denial>,
}

impl Permissions for Rights<'_> {
    fn allows(&self, operation: registry_rules::Operation, resource: Resource<'_>) -> bool {
        let operation = match operation {
            registry_rules::Operation::Describe => Operation::Describe,
            registry_rules::Operation::Write => Operation::Write,
            registry_rules::Operation::Delete => Operation::Delete,
            registry_rules::Operation::DescribeConfigs => Operation::DescribeConfigs,
            registry_rules::Operation::AlterConfigs => Operation::AlterConfigs,
        };
        let (kind, name) = match resource {
            Resource::Cluster => (ResourceKind::Cluster, CLUSTER),
            Resource::Topic(name) => (ResourceKind::Topic, name),
        };
        let Caller { principal, groups, host } = self.caller;
        let requester = Requester { principal, groups: groups.names(), host: host.to_canonical() };
        let is_allowed =
            self.authorizer.allows(self.image.acls(), requester, operation, kind, name);
        if !is_allowed {
            let denial =
                || Denial { caller: self.caller.clone(), operation, kind, name: name.into() };
            self.first_denial.get_or_init(denial);
        }
        is_allowed
    }
}

/// Why the table is loaded again. Its text continues a sentence about the topic.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RestartCause {
    Diverged,
    Truncated,
    Deleted,
    /// The one cause that is no loss of records.
    Unread,
}

impl std::fmt::Display for RestartCause {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Diverged => "has lost records in an election",
            Self::Truncated => "was truncated",
            Self::Deleted => "was deleted",
            Self::Unread => "could not be read for longer than its delete.retention.ms",
        })
    }
}

/// Bounds the memory if the topic is deleted and filled again and again.
const LOST_IDS_MAX: usize = 1 << 20;
/// Four times what the deepest schema needs without optimization. Only the pages in use take memory.
const STACK_BYTES: usize = 8 << 20;

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use engine::rt::sim;
    use net_core::testing::bare_node;

    use super::*;

    fn started(rt: &Rt) -> Registry {
        let registry = Registry::default();
        start(rt, &bare_node(1, &[], &[]), &registry).expect("a task starts");
        registry
    }

    #[test]
    fn a_panic_ends_one_request() {
        sim::run(1, |rt| async move {
            let registry = started(&rt);
            let panicked = registry.on_table::<u64>(false, |_| panic!("on purpose"));
            let next = registry.on_table(false, |worker| worker.table.counts().schemas);
            assert_eq!((panicked.await.ok(), next.await.ok()), (None, Some(0)));
        });
    }

    #[test]
    fn light_jobs_pass_heavy_ones() {
        sim::run(1, |rt| async move {
            let (registry, count) = (started(&rt), Arc::new(AtomicU32::new(0)));
            let jobs = [true, true, false, false].map(|is_heavy| {
                let count = Arc::clone(&count);
                registry.on_table(is_heavy, move |_| count.fetch_add(1, Ordering::Relaxed))
            });
            for (job, rank) in jobs.into_iter().zip([2, 3, 0, 1]) {
                assert_eq!(job.await, Ok(rank));
            }
        });
    }
}
