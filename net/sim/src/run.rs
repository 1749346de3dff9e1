//! One simulated run of a single node: its clients, its faults, and the final check of the
//! invariants.
//!
//! ```text
//! start ─ clients at work ─ fault ─ fault ─ … ─ clients done ─ calm ─ audit ─ power loss ─ settle ─ audit
//! ```

use std::cell::Cell;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use engine::ids::{BrokerId, CoreId};
use engine::rt::Rt;
use engine::rt::sim::{Crash, LinkOptions, NodeId, SimOptions, World};
use lean::{SortedMap, SortedSet};
use replication::fact::Fact;

use crate::absence;
use crate::cluster;
use crate::faults::{self, Fault};
use crate::history::{Event, History, Place};
use crate::invariants;
use crate::mirror;
use crate::network;
use crate::node::{Node, draw_cores, node_settings, start_moves};
use crate::operator;
use crate::options::{Options, Outcome};
use crate::pressure;
use crate::rng::Rng;
use crate::tier::Tiering;
use crate::workload::member::{SimGroups, settle};
use crate::workload::{Client, Scene, transactions};

/// Runs one seed.
#[must_use]
pub fn run(seed: u64, options: Options) -> Outcome {
    match options.nodes {
        _ if options.operator.is_some() => operator::run(seed, options),
        _ if options.is_under_pressure => pressure::run(seed, options),
        _ if options.has_pods => network::run(seed, options),
        _ if options.has_absences => absence::run(seed, options),
        _ if options.has_mirror => mirror::run(seed, options),
        0 | 1 => Run::new(seed, options).finish(),
        _ => cluster::run(seed, options),
    }
}

struct Run {
    seed: u64,
    rng: Rng,
    world: Rc<World>,
    node: Node,
    scene: Rc<Scene>,
    crews: SimGroups,
    tiering: Option<Tiering>,
    clients: NodeId,
    /// The kind of crash applied to a node that exits by itself, before it is restarted.
    end: Crash,
    faults: SortedMap<Fault, u32>,
    role_changes: u32,
    core_moves: Rc<Cell<usize>>,
}

impl Run {
    fn new(seed: u64, options: Options) -> Self {
        let mut rng = Rng::new(seed);
        let settings = SimOptions {
            plant: options.plant,
            polls_max: u64::from(options.operations) * POLLS_PER_OPERATION_MAX + POLLS_MAX,
            ..SimOptions::default()
        };
        let world = Rc::new(World::new(seed, settings));
        // The clients run on the world's first machine.
        let rt = world.client_rt();
        let clients = NodeId(0);
        let mut crews = SimGroups::draw(seed, options.groups);
        let mut settings = node_settings(&mut rng);
        settings.extend(crews.settings());
        let mut tiering = options.is_tiered.then(|| Tiering::new(&world, seed, options.plant));
        settings.extend(tiering.iter_mut().flat_map(|it| it.settings(1)));
        let node = Node::new(Rc::clone(&world), seed, settings);
        let core_moves = Rc::new(Cell::new(0));
        let history = History { trace: options.trace, ..History::default() };
        let scene = Scene::new(rt, vec![node.addr], options.operations, history);
        let (count, observer) = (Rc::clone(&core_moves), Rc::downgrade(&scene));
        world.observe(move |machine, fact| {
            count.set(count.get() + usize::from(matches!(fact, Fact::MovedBetweenCores)));
            if let Some(scene) = observer.upgrade() {
                scene.history.borrow_mut().deliveries.observe(BrokerId(machine.0.into()), &fact);
            }
        });
        tiering.iter().for_each(|it| it.observe(&scene));
        Self {
            seed,
            rng,
            world,
            node,
            scene,
            crews,
            tiering,
            clients,
            end: Crash::Kill,
            faults: SortedMap::new(),
            role_changes: 0,
            core_moves,
        }
    }

    fn finish(mut self) -> Outcome {
        let plan = faults::plan(&mut self.rng, self.scene.operations_max);
        self.start_first();
        let scene = Rc::clone(&self.scene);
        scene.populate(&mut self.rng);
        self.crews.start(&scene);
        transactions::start(&scene, self.seed);
        self.tiering.iter_mut().for_each(|it| it.start(&scene, vec![self.node.machine]));
        for (at, fault) in plan {
            self.drive(|| scene.operations.get() >= at || scene.busy.get() == 0);
            self.inject(fault);
        }
        self.drive(|| scene.busy.get() == 0);
        self.calm();
        self.audit();
        let (world, machines) = (Rc::clone(&self.world), vec![self.node.machine]);
        if self.tiering.is_some() {
            self.check(&[], |client, _| Tiering::audit(Rc::clone(&world), client));
        }
        self.crash(Crash::PowerLoss);
        self.start();
        self.come_up();
        self.settle();
        self.audit();
        if self.tiering.is_some() {
            self.check(&[], |client, _| Tiering::settle(world, machines, client));
            self.crash(Crash::PowerLoss);
            self.start();
            self.come_up();
            self.audit();
        }
        self.tiering.iter_mut().for_each(|it| it.finish(&scene));
        self.scene.close();
        let panics = self.world.panics();
        let mut history = self.scene.history.borrow_mut();
        let of_node = panics.iter().filter(|(node, _)| *node == self.node.machine);
        history.panics = of_node.map(|(_, panic)| panic.to_string()).collect();
        Outcome {
            seed: self.seed,
            hash: self.world.trace_hash(),
            operations: self.scene.operations.get(),
            faults: self.faults,
            role_changes: self.role_changes,
            core_moves: self.core_moves.get(),
            spreads: 0,
            tiered: history.tier.counts.clone(),
            actions: SortedMap::new(),
            full_budgets: SortedSet::new(),
            polls: self.world.polls(),
            virtual_time: self.scene.now(),
            violations: invariants::check(&history),
        }
    }

    // Starting and stopping the node.

    fn start(&mut self) {
        let cores = draw_cores(&mut self.rng);
        self.scene.say(|| format!("the node starts on {}", lean::count(cores, "core", "cores")));
        self.node.start(cores);
    }

    /// The node's very first start, sometimes interrupted by a crash. The next start must still
    /// succeed.
    fn start_first(&mut self) {
        while self.rng.one_in(3) {
            self.note(Fault::CrashInFormat);
            let (node, dir) = (self.node.machine, faults::data_dir());
            let room = if self.rng.one_in(4) { self.rng.below(64) * 4096 } else { ROOM };
            self.world.set_disk(node, dir, |disk| disk.total_bytes = room);
            self.start();
            self.wait_a_little(FIRST_START_MICROS);
            let kind = faults::crash(&mut self.rng);
            self.crash(kind);
            self.world.set_disk(node, dir, |disk| disk.total_bytes = ROOM);
        }
        self.start();
        self.come_up();
    }

    fn crash(&mut self, kind: Crash) {
        self.scene.say(|| format!("the node goes down: {kind:?}"));
        self.node.crash(kind);
    }

    /// Waits until the node serves. No fault may be active.
    fn come_up(&self) {
        let node = &self.node;
        self.world.run_until(BOOT_MAX, || node.is_ready() || node.has_ended());
        if node.is_ready() {
            return self.scene.say(|| "the node serves".to_owned());
        }
        let why = node.why_ended().unwrap_or_else(|| "it takes too long".to_owned());
        self.scene.violate("alive", format!("the node does not start: {why}"));
    }

    /// Lets time pass until `done`. A node that exits by itself is restarted, as a service manager
    /// would do.
    fn drive(&mut self, mut done: impl FnMut() -> bool) {
        let limit = self.scene.now() + RUN_MAX;
        loop {
            let node = &self.node;
            let mut over = false;
            self.world.run_until(RUN_MAX, || {
                node.keep_moving(self.scene.operations.get());
                over = done();
                over || node.has_ended()
            });
            if over {
                return;
            }
            if self.scene.now() >= limit {
                let operations = self.scene.operations.get();
                let message = format!("the clients stand still after {operations} operations");
                return self.scene.violate("alive", message);
            }
            let why = self.node.why_ended().unwrap_or_default();
            self.scene.say(|| format!("the node ended: {why}"));
            self.crash(self.end);
            self.wait(SERVICE_DELAY);
            self.start();
        }
    }

    fn wait(&self, time: Duration) {
        self.world.run_for(time);
    }

    // Injecting faults.

    fn inject(&mut self, fault: Fault) {
        start_moves(std::slice::from_ref(&self.node));
        self.note(fault);
        match fault {
            Fault::CrashInFormat => unreachable!("it was before"),
            Fault::Kill => self.bounce(Crash::Kill),
            Fault::PowerLoss => self.bounce(Crash::PowerLoss),
            Fault::CrashInRecovery => {
                let (first, second) = (faults::crash(&mut self.rng), faults::crash(&mut self.rng));
                self.bounce(first);
                self.wait_a_little(10_000);
                self.bounce(second);
            }
            Fault::Restart => self.restart(),
            Fault::FailedWrite | Fault::FailedSync | Fault::FailedRead | Fault::FailedMeta => {
                self.fail_disk(fault);
            }
            Fault::FullDisk => {
                let (node, dir) = (self.node.machine, faults::data_dir());
                self.scene.note(Event::DiskFull);
                self.world.set_disk(node, dir, |disk| disk.total_bytes = 0);
                self.wait_a_little(200_000);
                self.world.set_disk(node, dir, |disk| disk.total_bytes = 1 << 40);
                // Restart the node, because it retries creating the files that failed during the fault only
                // when it starts.
                self.bounce_somehow();
            }
            Fault::NoRoom => self.fill_disk(),
            Fault::Cut => {
                self.world.cut(self.node.machine, self.clients);
                self.wait_a_little(8_000_000);
                self.world.heal_all();
            }
            Fault::SlowLink => {
                let link = LinkOptions {
                    delay_max: Duration::from_millis(40),
                    piece_bytes_max: 700,
                    tiny_one_in: 3,
                    reset_one_in: 300,
                    ..LinkOptions::default()
                };
                self.world.set_link(self.node.machine, self.clients, &link);
                self.wait_a_little(400_000);
                let usual = LinkOptions::default();
                self.world.set_link(self.node.machine, self.clients, &usual);
            }
            Fault::FlippedBit => self.flip_bit(),
            Fault::Reset => self.world.reset_connections(self.node.machine, self.clients),
            Fault::Pause => self.change_roles(),
            _ => unreachable!("{fault} is a fault of clusters"),
        }
    }

    fn note(&mut self, fault: Fault) {
        self.scene.say(|| format!("fault: {fault}"));
        *self.faults.entry(fault).or_default() += 1;
    }

    fn wait_a_little(&mut self, micros_max: u64) {
        let micros = self.rng.below(micros_max);
        self.wait(Duration::from_micros(micros));
    }

    fn bounce(&mut self, kind: Crash) {
        self.crash(kind);
        let down = faults::downtime(&mut self.rng);
        self.wait(down);
        self.start();
    }

    fn bounce_somehow(&mut self) {
        let kind = faults::crash(&mut self.rng);
        self.bounce(kind);
    }

    fn restart(&mut self) {
        self.node.stop();
        let node = &self.node;
        if !self.world.run_until(BOOT_MAX, || node.has_ended()) {
            self.scene.violate("alive", "the node does not stop".to_owned());
        }
        let why = self.node.why_ended().unwrap_or_else(|| "in order".to_owned());
        self.scene.say(|| format!("the node stopped: {why}"));
        self.bounce(Crash::Kill);
    }

    /// Makes some disk operations of one kind fail, and later crashes the node. By then, a
    /// partition that hit the error has stopped, and its clients are waiting.
    ///
    /// After failed syncs, the restart is followed by a power loss. Until then the page cache still serves
    /// the data whose sync failed, although no later sync would write it to disk.
    fn fail_disk(&mut self, fault: Fault) {
        let op = fault.disk_op().expect("a fault of the disk");
        for _ in 0..self.rng.between(1, 3) {
            self.world.fail_next(self.node.machine, faults::data_dir(), op, EIO);
        }
        self.end = faults::crash(&mut self.rng);
        let scene = Rc::clone(&self.scene);
        let until = scene.operations.get() + 30;
        self.drive(|| scene.operations.get() >= until || scene.busy.get() == 0);
        self.world.clear_faults(self.node.machine);
        self.bounce_somehow();
        self.end = Crash::Kill;
        if fault == Fault::FailedSync {
            let until = scene.operations.get() + u32::try_from(self.rng.below(30)).expect("few");
            self.drive(|| scene.operations.get() >= until || scene.busy.get() == 0);
            self.bounce(Crash::PowerLoss);
        }
    }

    /// Fills the disk, and frees the space again later. The node keeps running: it serves and
    /// deletes existing records, and accepts new ones again without a restart.
    fn fill_disk(&mut self) {
        let Some(epochs) = self.leader_epochs().filter(|_| self.node.is_ready()) else { return };
        let places: Vec<Place> = epochs.into_keys().collect();
        let (node, dir) = (self.node.machine, faults::data_dir());
        let rt = self.world.rt(node, CoreId(0));
        let space = self.world.block_on(BOOT_MAX, async move { rt.space(dir).await });
        let Some(Ok(space)) = space else { return };
        let used = space.total_bytes - space.free_bytes;
        let room = *self.rng.pick(&[0, 4_096, 100_000, 1 << 20]);
        self.scene.note(Event::DiskFull);
        self.world.set_disk(node, dir, |disk| disk.total_bytes = used + self.rng.below(room + 1));
        let starts = self.node.starts();
        let scene = Rc::clone(&self.scene);
        let until = scene.operations.get() + 60;
        self.drive(|| scene.operations.get() >= until || scene.busy.get() == 0);
        self.check(&places, |mut client, places| async move { client.check_full(&places).await });
        self.world.set_disk(node, dir, |disk| disk.total_bytes = ROOM);
        self.scene.say(|| "there is room again".to_owned());
        // List the partitions again, to include those whose files could not be created on the full
        // disk.
        let now = self.leader_epochs().map(|epochs| epochs.into_keys().collect());
        let places: Vec<Place> = now.unwrap_or(places);
        self.check(&places, |mut client, places| async move { client.check_room(&places).await });
        if self.node.starts() != starts || self.node.has_ended() {
            self.scene.violate("alive", "the node ends on a full disk".to_owned());
        }
    }

    /// Runs the check `with` on these partitions with a new client. A timeout is a violation.
    fn check<F: Future<Output = ()> + 'static>(
        &mut self,
        places: &[Place],
        with: impl FnOnce(Client, Vec<Place>) -> F,
    ) {
        let client = Client::new(&self.scene, self.rng.fork());
        let done = self.world.block_on(AUDIT_MAX, with(client, places.to_vec()));
        if done.is_none() {
            self.scene.violate("alive", "a client's look does not end".to_owned());
        }
    }

    /// Pauses cores until the controller fences this broker. Whether it does, or still gets a
    /// heartbeat in time, depends on which task runs first, so this takes a few tries.
    fn change_roles(&mut self) {
        for _ in 0..ROLE_TRIES {
            let (node, cores) = (self.node.machine, self.node.cores());
            let Some(before) = self.leader_epochs() else { return };
            let longest = self.rng.between(SILENCE_MS, SILENCE_MS + 3_000);
            for core in (0..cores).map(CoreId) {
                // Sometimes the other cores keep running, or pause for longer.
                let ms = match (core, self.rng.below(3)) {
                    (CoreId(0), _) | (_, 0) => longest,
                    (_, 1) => self.rng.below(longest + 1_000),
                    _ => 0,
                };
                self.world.pause(node, core, Duration::from_millis(ms));
            }
            self.wait(Duration::from_millis(longest));
            self.wait_a_little(1_500_000);
            let Some(after) = self.leader_epochs() else { return };
            let changed =
                after.iter().any(|(place, epoch)| before.get(place).is_some_and(|b| b < epoch));
            if changed {
                self.scene.say(|| "partitions changed their roles".to_owned());
                self.role_changes += 1;
                return;
            }
        }
    }

    /// The leader epochs that Metadata returns; `None` if the node has exited.
    fn leader_epochs(&mut self) -> Option<SortedMap<Place, i32>> {
        let mut client = Client::new(&self.scene, self.rng.fork());
        let epochs = self.world.block_on(BOOT_MAX, async move {
            client.list_topics().await;
            client.epochs
        });
        epochs.filter(|_| !self.node.has_ended())
    }

    /// A bit of a closed segment flips on the disk, and later flips back. Readers get an error
    /// meanwhile and never the wrong data. Then the node is restarted, because partitions that
    /// noticed may have stopped.
    fn flip_bit(&mut self) {
        if !self.node.is_ready() {
            return;
        }
        let node = self.node.machine;
        let listing = closed_segments(self.world.rt(node, CoreId(0)));
        let files = self.world.block_on(BOOT_MAX, listing).unwrap_or_default();
        if files.is_empty() {
            return;
        }
        let (path, len) = self.rng.pick(&files).clone();
        let (at, bit) = (self.rng.below(len), self.rng.below(8) as u8);
        self.scene.say(|| format!("bit {bit} of byte {at} of {} flips", path.display()));
        // The file may be deleted at any time, and compaction may give its name to another.
        let inode = self.world.inode(node, &path);
        let flip = |world: &World| {
            if world.inode(node, &path) == inode {
                drop(world.flip_bit(node, &path, at, bit));
            }
        };
        flip(&self.world);
        let scene = Rc::clone(&self.scene);
        let until = scene.operations.get() + 30;
        self.drive(|| scene.operations.get() >= until || scene.busy.get() == 0);
        flip(&self.world);
        self.bounce_somehow();
    }

    // The end of a run.

    fn calm(&mut self) {
        self.world.heal_all();
        if self.node.has_ended() {
            self.crash(Crash::Kill);
            self.start();
        }
        self.come_up();
    }

    /// Waits until the groups are stable. This comes last, because a disk fault may have stopped their
    /// coordinator's partition, which only now is certain to have a leader again.
    fn settle(&self) {
        let done = self.world.block_on(AUDIT_MAX, settle(Rc::clone(&self.scene)));
        if done.is_none() {
            self.scene.violate("alive", "the groups do not come to rest".to_owned());
        }
    }

    fn audit(&mut self) {
        let mut client = Client::new(&self.scene, self.rng.fork());
        let done = self.world.block_on(AUDIT_MAX, async move {
            client.audit().await;
            client.audit_offsets().await;
            client.audit_ledger().await;
            client.audit_share_group().await;
        });
        if done.is_none() {
            self.scene.violate("alive", "the audit does not end".to_owned());
        }
    }
}

/// The closed segments of all partitions, with their lengths.
async fn closed_segments(rt: Rt) -> Vec<(PathBuf, u64)> {
    let mut found = Vec::new();
    let root = faults::data_dir();
    for dir in rt.list_dir(root).await.unwrap_or_default().iter().filter(|entry| entry.is_dir) {
        let dir = root.join(&dir.name);
        if dir.to_string_lossy().contains("__cluster_metadata") {
            continue;
        }
        let files = rt.list_dir(&dir).await.unwrap_or_default().into_iter();
        let logs = files.filter(|file| file.name.to_string_lossy().ends_with(".log"));
        let mut logs: Vec<_> = logs.map(|file| (dir.join(&file.name), file.len)).collect();
        logs.sort();
        logs.pop();
        found.extend(logs.into_iter().filter(|(_, len)| *len > 0));
    }
    found.sort();
    found
}

/// Timeout for a start or a shutdown. These take milliseconds, or longer with a slow disk.
const BOOT_MAX: Duration = Duration::from_secs(60);
/// Timeout for the workload. Clients normally need seconds, even with the waits for faults to pass.
const RUN_MAX: Duration = Duration::from_mins(15);
const AUDIT_MAX: Duration = Duration::from_mins(5);
/// The delay before the simulated service manager restarts a node.
const SERVICE_DELAY: Duration = Duration::from_millis(20);
/// The first start is interrupted at a random time within this many microseconds, a little more than it
/// takes.
const FIRST_START_MICROS: u64 = 15_000;
/// The size of a disk that is not full.
const ROOM: u64 = 1 << 40;
const EIO: i32 = 5;
/// A pause just longer than the broker session timeout of 9 s.
const SILENCE_MS: u64 = 9_100;
/// How often to try to cause a leader change; more than has ever been needed.
const ROLE_TRIES: u32 = 6;
/// The budget of task polls per operation. A run normally needs a few hundred, and about 100 000
/// for starts, recovery and audits.
const POLLS_PER_OPERATION_MAX: u64 = 100_000;
/// The base budget of task polls, added to that of [`POLLS_PER_OPERATION_MAX`].
const POLLS_MAX: u64 = 50_000_000;
