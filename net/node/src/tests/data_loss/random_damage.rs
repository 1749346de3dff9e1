//! Random histories that end with all nodes down and one bad disk. The seeded simulator rarely gets there, because
//! the damage has to hit the last batches, near the start of a leader epoch.
//!
//! A seed chooses a script of steps, such as `write all 1, kill 3, wait 20`. A step that does not apply is skipped, so
//! a failing script can be shortened by leaving steps out.
//!
//! | variable | effect |
//! |---|---|
//! | `ODRADEK_SEED`, `ODRADEK_SEEDS` | the first seed, and how many to run |
//! | `ODRADEK_SHRINK` | shortens each failing script before it is reported |
//! | `ODRADEK_STEPS` | runs this script instead, and prints the state and the log after each step |

use std::env;
use std::path::PathBuf;
use std::time::Duration;

use engine::batch::header::{BatchView, HEADER_BYTES};
use engine::batch::{BatchBuilder, BatchOptions, NewRecord};
use engine::compress::Codecs;
use engine::ids::{BrokerId, PartitionId};
use engine::log::Throttle;
use engine::rt::sim::{Crash, SimOptions, World};
use net_metadata::controller::link::ControllerLink;
use replication::controller::reassign::{AlterReassignments, PartitionReassignment};
use wire::error_code::ErrorCode;

use super::damaged_leaders::{LARGE, SMALL, start};
use super::{Cluster, SECOND, SEGMENT, SOON, core, key, state};
use crate::testing::Lines;
use crate::tests::produce_with_acks;

const BROKERS: [usize; 3] = [1, 2, 3];
const EPOCHS: &str = "/data/t-0/leader-epoch-checkpoint";

/// Writes a script. Its world only supplies the random numbers.
struct Author {
    dice: World,
    steps: Vec<String>,
}

impl Author {
    fn script(seed: u64) -> Vec<String> {
        let mut author = Self { dice: World::new(seed, SimOptions::default()), steps: Vec::new() };
        let policy = author.pick(&["delete", "compact"]);
        // Only large batches fill segments, but they are slow to simulate.
        let size = author.pick(&["small", "small", "small", "large"]);
        author.add(&format!("{policy} {size}"));
        (0..3 + author.below(8)).for_each(|_| author.history());
        author.outage();
        author.damage(size == "large");
        author.add("heal");
        author.comeback();
        if author.below(3) == 0 {
            let micros = author.pick(&["0", "1000", "100000"]);
            author.add(&format!("await patch {micros}"));
            let nodes = author.shuffled(&[0, 1, 2, 3]);
            let crashed = &nodes[..=author.below(4)];
            crashed.iter().for_each(|node| author.add(&format!("kill {node}")));
            author.comeback();
        }
        author.steps
    }

    fn below(&self, bound: usize) -> usize {
        (self.dice.random_u64() % bound as u64) as usize
    }

    fn pick(&self, choices: &[&'static str]) -> &'static str {
        choices[self.below(choices.len())]
    }

    fn shuffled(&self, nodes: &[usize]) -> Vec<usize> {
        let mut left = nodes.to_vec();
        nodes.iter().map(|_| left.remove(self.below(left.len()))).collect()
    }

    fn add(&mut self, steps: &str) {
        for step in steps.split(", ").filter(|it| !it.is_empty()) {
            // The batches of diverged replicas need not begin at the same offsets.
            let records =
                if step.starts_with("write") { self.pick(&[" 1", " 1", " 3"]) } else { "" };
            self.steps.push(format!("{step}{records}"));
        }
    }

    fn history(&mut self) {
        let (broker, order) = (1 + self.below(3), self.shuffled(&BROKERS));
        let prefer = format!("prefer {} {} {}", order[0], order[1], order[2]);
        let (next, last) = (order[0], order[1]);
        let steps = match self.below(13) {
            0..3 => "write all".to_owned(),
            3 => "write all, write all, write all".to_owned(),
            4 => "write one".to_owned(),
            5 => format!("kill {broker}, wait 12, write all"),
            6 => "heal, rejoin".to_owned(),
            7 | 8 => format!("{prefer}, depose, rejoin, write all"),
            9 => format!("{prefer}, depose, boot deposed, wait 1"),
            10 => format!(
                "heal, rejoin, {prefer}, cut leader {next}, write one, cut {next} {last}, depose, write one, \
                 boot deposed, wait 1"
            ),
            _ => format!(
                "heal, rejoin, {prefer}, cut leader followers, write one, depose, heal, write all"
            ),
        };
        self.add(&steps);
    }

    /// Takes all nodes down. The leader may outlive the others, and take records that only it has.
    fn outage(&mut self) {
        self.add(&format!("blame {}", self.pick(&["leader", "leader", "leader", "1", "2", "3"])));
        let how = self.pick(&["kill", "kill", "unplug", "stop"]);
        if self.below(3) > 0 {
            // Without the controller, the ISR stays as it is.
            self.add(self.pick(&["kill 0", "kill 0", ""]));
            self.add(&format!("{how} followers"));
            self.add(self.pick(&["", "", "wait 12"]));
            self.add(self.pick(&["", "write one", "write one", "write one, write one"]));
            self.add(self.pick(&["kill leader", "stop leader"]));
        }
        self.shuffled(&[0, 1, 2, 3]).iter().for_each(|node| self.add(&format!("{how} {node}")));
    }

    fn damage(&mut self, has_segments: bool) {
        if has_segments && self.below(2) == 0 {
            self.add(&format!("lose segment {}", self.below(3)));
        } else {
            for _ in 0..=self.below(2) {
                // No checksum covers the first fields of a header, so most flips are in the records.
                let byte = if self.below(6) == 0 { self.below(HEADER_BYTES) } else { 70 };
                self.add(&format!("flip {} {byte} {}", self.below(4), self.below(8)));
            }
        }
        let both = "lose epochs, lose checkpoints";
        self.add(self.pick(&["", "", "", "", "", "lose epochs", "lose checkpoints", both]));
    }

    fn comeback(&mut self) {
        for node in self.shuffled(&[0, 1, 2, 3]) {
            self.add(self.pick(&["", "wait 1", "wait 20"]));
            self.add(self.pick(&["", "", "", "", "write one", "write all"]));
            self.add(&format!("boot {node}"));
            // After a clean shutdown a damaged leader is elected at once, and knows of its damage from the start.
            self.add(self.pick(&["", "", "", "", "wait 1, write one, stop blamed, boot blamed"]));
        }
    }
}

/// A batch whose values repeat `number`. No key occurs twice, so compaction removes nothing.
fn numbered(number: u8, records: usize, bytes: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    for index in 0..records {
        let (key, value) = ([number, index as u8], vec![number; SMALL.max(bytes / records)]);
        let (key, value) = (Some(&key[..]), Some(&value[..]));
        builder.push(&NewRecord {
            timestamp: 1_700_000_000_000,
            key,
            value,
            ..NewRecord::default()
        });
    }
    builder.build(&mut Codecs::default())
}

/// A batch in a broker's files.
struct Stored {
    path: PathBuf,
    position: usize,
    offset: i64,
    epoch: i32,
    /// The number that the batch was written with, if it has an intact record.
    number: Option<u8>,
}

/// Runs a script.
struct Run {
    cluster: Cluster,
    is_up: [bool; 4],
    batch_bytes: usize,
    /// The latest leader that the controller was seen to have.
    leader: usize,
    deposed: usize,
    /// The broker with the bad disk.
    blamed: usize,
    written: u8,
    /// The offset and number of each batch that was acknowledged with `acks=all`.
    acknowledged: Vec<(i64, u8)>,
}

impl Run {
    fn check(script: &[String], lines: Option<&Lines>) -> Result<(), String> {
        let (policy, size) = script[0].split_once(' ').expect("a policy and a size");
        let mut run = Self {
            cluster: start(policy),
            is_up: [true; 4],
            batch_bytes: if size == "large" { LARGE } else { SMALL },
            leader: 1,
            deposed: 1,
            blamed: 1,
            written: 0,
            acknowledged: Vec::new(),
        };
        for step in &script[1..] {
            run.step(&step.split(' ').collect::<Vec<_>>());
            run.print(step, lines);
        }
        let verdict = run.verdict();
        run.print("the end", lines);
        verdict.map_err(|why| format!("{why}\n{}", run.describe()))
    }

    fn step(&mut self, words: &[&str]) {
        let number = |word: &str| word.parse::<usize>().expect("a number");
        if let Some(leader) = self.is_up[0].then(|| state().leader).flatten() {
            self.leader = leader.0 as usize;
        }
        match *words {
            ["write", acks, records] => {
                self.write(if acks == "all" { -1 } else { 1 }, number(records));
            }
            ["wait", seconds] => self.cluster.world.run_for(number(seconds) as u32 * SECOND),
            ["boot", who] => self.nodes(who).into_iter().for_each(|node| self.boot(node)),
            [how @ ("kill" | "stop" | "unplug"), who] => {
                self.nodes(who).into_iter().for_each(|node| self.take_down(node, how));
            }
            ["rejoin"] => {
                (0..4).for_each(|node| self.boot(node));
                self.cluster.world.run_until(3 * SOON, || state().isr.len() == 3);
                self.cluster.world.run_for(SECOND);
            }
            ["prefer", a, b, c] => self.prefer([a, b, c].map(|it| BrokerId(number(it) as i32))),
            ["cut", one, others] => {
                let (Cluster { world, machines, .. }, one) = (&self.cluster, self.nodes(one)[0]);
                let others = self.nodes(others).into_iter().filter(|it| *it != one);
                others.for_each(|node| world.cut(machines[one], machines[node]));
            }
            ["heal"] => self.cluster.world.heal_all(),
            ["await", "patch", micros] => self.await_patch(number(micros) as u64),
            ["depose"] => self.depose(),
            ["blame", who] => self.blamed = self.nodes(who)[0],
            ["flip" | "lose", ..] if self.is_up[self.blamed] => {}
            ["flip", back, byte, bit] => self.flip(number(back), number(byte), number(bit) as u8),
            ["lose", "segment", back] => {
                if let Some(path) = self.segments(self.blamed).iter().rev().nth(number(back)) {
                    self.lose(&path.with_extension("").to_string_lossy());
                }
            }
            ["lose", "epochs"] => self.lose(EPOCHS),
            // Without any of these files, a lost first segment passes for retention. That is a known limit.
            ["lose", "checkpoints"]
                if [SEGMENT, EPOCHS].iter().all(|it| self.files(self.blamed, it).is_empty()) => {}
            ["lose", "checkpoints"] => {
                let files = ["odradek-core-0.checkpoint", "recovery-point-", "replication-offset-"];
                files.into_iter().for_each(|name| self.lose(&format!("/data/{name}")));
            }
            _ => panic!("unknown step {words:?}"),
        }
    }

    fn nodes(&self, who: &str) -> Vec<usize> {
        match who {
            "leader" => vec![self.leader],
            "deposed" => vec![self.deposed],
            "blamed" => vec![self.blamed],
            "followers" => BROKERS.into_iter().filter(|it| *it != self.leader).collect(),
            _ => vec![who.parse().expect("a node")],
        }
    }

    fn boot(&mut self, node: usize) {
        // `Cluster::boot` waits for the node, and a broker does not start without the controller.
        for node in [0, node] {
            if !std::mem::replace(&mut self.is_up[node], true) {
                self.cluster.boot(node);
            }
        }
    }

    fn take_down(&mut self, node: usize, how: &str) {
        let Cluster { world, machines, .. } = &self.cluster;
        match how {
            _ if !std::mem::take(&mut self.is_up[node]) => {}
            "kill" => self.cluster.kill(node),
            "stop" => self.cluster.stop(node),
            _ => {
                world.crash(machines[node], Crash::PowerLoss);
                world.restart(machines[node]);
            }
        }
    }

    fn write(&mut self, acks: i16, records: usize) {
        if !self.is_up[self.leader] {
            return;
        }
        self.written += 1;
        let batch = numbered(self.written, records, self.batch_bytes);
        let (code, offset) = self.cluster.client(self.leader, async move |mut client| {
            produce_with_acks(&mut client, "t", 0, &batch, acks).await
        });
        if acks == 1 {
            // The response may come before the batch is in its file.
            self.cluster.world.run_for(SECOND / 10);
        } else if code == ErrorCode::NONE {
            self.acknowledged.push((offset, self.written));
        }
    }

    /// Reorders the replicas, which decides who leads next.
    fn prefer(&self, order: [BrokerId; 3]) {
        if !self.is_up[0] {
            return;
        }
        self.cluster.on_disk(0, async move |_| {
            let (topic, replicas) = ("t".to_owned(), Some(order.to_vec()));
            let partitions =
                vec![PartitionReassignment { topic, partition: PartitionId(0), replicas }];
            let request = AlterReassignments { partitions, allow_replication_factor_change: true };
            ControllerLink::of(&core(0).controller).forward(request).await.expect("decided");
            Ok(())
        });
        self.cluster.world.run_for(SECOND);
    }

    fn depose(&mut self) {
        self.deposed = self.leader;
        self.take_down(self.leader, "kill");
        let old = Some(BrokerId(self.leader as i32));
        self.cluster.world.run_until(2 * SOON, || !self.is_up[0] || state().leader != old);
        self.cluster.world.run_for(SECOND);
    }

    /// Runs until shortly after the bad disk's damaged ranges have changed, when a repair has the most to lose.
    fn await_patch(&self, micros: u64) {
        let ranges = || {
            let log = self.is_up[self.blamed].then(|| core(self.blamed).partitions.open(key()));
            log.and_then(Result::ok).map(|it| it.damaged_ranges()).unwrap_or_default()
        };
        let world = &self.cluster.world;
        world.run_until(SECOND, || !ranges().is_empty());
        let before = ranges();
        world.run_until(2 * SOON, || before.is_empty() || ranges() != before);
        world.run_for(Duration::from_micros(micros));
    }

    /// Flips a bit in the batch that is `back` batches before the last.
    fn flip(&self, back: usize, byte: usize, bit: u8) {
        if let Some(batch) = self.batches(self.blamed).iter().rev().nth(back) {
            let (machine, at) = (self.cluster.machines[self.blamed], batch.position + byte);
            self.cluster.world.flip_bit(machine, &batch.path, at as u64, bit).expect("there");
        }
    }

    fn lose(&self, prefix: &str) {
        for path in self.files(self.blamed, prefix) {
            self.cluster.on_disk(self.blamed, async move |rt| rt.remove_file(&path).await);
        }
    }

    fn files(&self, node: usize, prefix: &str) -> Vec<PathBuf> {
        let tree = self.cluster.world.files(self.cluster.machines[node], Crash::Kill);
        tree.files.keys().filter(|it| it.to_string_lossy().starts_with(prefix)).cloned().collect()
    }

    fn segments(&self, node: usize) -> Vec<PathBuf> {
        let mut files = self.files(node, "/data/t-0/");
        files.retain(|it| it.extension().is_some_and(|it| it == "log"));
        files
    }

    fn batches(&self, node: usize) -> Vec<Stored> {
        // This takes no simulated time, so that printing does not change a run.
        let tree = self.cluster.world.files(self.cluster.machines[node], Crash::Kill);
        let mut found = Vec::new();
        for path in self.segments(node) {
            let image = &tree.files[&path].image;
            let (mut bytes, mut position) = (vec![0; image.size() as usize], 0);
            image.read(0, &mut bytes);
            while let Ok(batch) = BatchView::decode(&bytes[position..]) {
                let (header, end) = (batch.header(), position + batch.bytes().len());
                let number =
                    (batch.checksum_holds() && header.records_count > 0).then(|| bytes[end - 4]);
                let (offset, epoch) = (header.base_offset.0, header.leader_epoch.0);
                found.push(Stored { path: path.clone(), position, offset, epoch, number });
                position = end;
            }
        }
        found
    }

    /// Waits until all replicas are in sync and intact, and know that all their records are committed.
    fn settle(&self) -> bool {
        let end = |node| {
            let log = core(node).partitions.open(key()).ok().filter(|it| !it.needs_repair())?;
            let offsets = log.offsets();
            (offsets.high_watermark == offsets.log_end).then_some(offsets.log_end)
        };
        (0..180).any(|_| {
            self.cluster.world.run_for(SECOND);
            state().isr.len() == 3 && end(1).is_some() && end(1) == end(2) && end(1) == end(3)
        })
    }

    fn verdict(&mut self) -> Result<(), String> {
        self.cluster.world.heal_all();
        (0..4).for_each(|node| self.boot(node));
        if !self.settle() {
            return Err("stall".to_owned());
        }
        // Nothing else finds damage in records that neither recovery nor a fetch has read.
        let log = core(self.blamed).partitions.open(key()).expect("it is open");
        self.cluster.on_disk(self.blamed, async move |rt| {
            log.scrub(&Throttle::new(&rt, f64::MAX)).await.map_err(std::io::Error::other)
        });
        if !self.settle() {
            return Err("stall after a scrub".to_owned());
        }
        let logs = BROKERS.map(|node| {
            let records = self.batches(node).into_iter();
            Vec::from_iter(records.filter_map(|it| Some(((it.offset, it.number?), it.epoch))))
        });
        let is_everywhere = |batch| logs.iter().all(|log| log.iter().any(|(it, _)| it == batch));
        match self.acknowledged.iter().find(|it| !is_everywhere(*it)) {
            Some((offset, number)) => Err(format!("loss of batch {number} at offset {offset}")),
            None if logs.iter().any(|log| *log != logs[0]) => Err("replicas differ".to_owned()),
            None => Ok(()),
        }
    }

    /// The partition's state, and each broker's batches as `offset/epoch=number`.
    fn describe(&self) -> String {
        let ids = |ids: &[BrokerId]| Vec::from_iter(ids.iter().map(|it| it.0));
        let partition = self.is_up[0].then(state).map(|it| {
            let (leader, epoch) = (it.leader.map(|it| it.0), it.leader_epoch.0);
            let sets = [&it.isr, &it.elr, &it.last_known_elr].map(|it| ids(it));
            format!("  leader {leader:?} in epoch {epoch}; ISR, ELR and last known ELR {sets:?}")
        });
        let brokers = BROKERS.map(|node| {
            let batches = self.batches(node).into_iter().map(|it| {
                let number = it.number.map_or("?".to_owned(), |it| it.to_string());
                format!("{}/{}={number}", it.offset, it.epoch)
            });
            let log =
                (self.is_up[0] && self.is_up[node]).then(|| core(node).partitions.open(key()));
            let open = log.and_then(Result::ok).map(|it| {
                let (committed, damaged) = (it.offsets().high_watermark, it.damaged_ranges());
                format!("; committed {committed}, repairs {} {damaged:?}", it.needs_repair())
            });
            format!("  {node}: {}{}", Vec::from_iter(batches).join(" "), open.unwrap_or_default())
        });
        Vec::from_iter(partition.into_iter().chain(brokers)).join("\n")
    }

    fn print(&self, step: &str, lines: Option<&Lines>) {
        let Some(mut logged) = lines.map(Lines::take) else { return };
        logged.dedup();
        logged.iter().for_each(|line| println!("    {line}"));
        println!("after {step}:\n{}", self.describe());
    }
}

/// Leaves out every step without which the script still fails in the same way.
fn shrink(mut script: Vec<String>, mut why: String) -> (Vec<String>, String) {
    for at in (1..script.len()).rev() {
        let mut shorter = script.clone();
        shorter.remove(at);
        // Without this step, the damage could hit a second disk or none.
        if !script[at].starts_with("blame")
            && let Err(other) = Run::check(&shorter, None)
            && other.split_whitespace().next() == why.split_whitespace().next()
        {
            (script, why) = (shorter, other);
        }
    }
    (script, why)
}

fn replay(steps: &str, lines: Option<&Lines>) {
    let script = Vec::from_iter(steps.split(", ").map(str::to_owned));
    Run::check(&script, lines).unwrap_or_else(|why| panic!("{why}"));
}

#[test]
fn one_bad_disk_loses_no_acknowledged_record_and_is_repaired() {
    if let Ok(steps) = env::var("ODRADEK_STEPS") {
        let lines = Lines::of("t-0");
        let _logging = tracing::subscriber::set_default(lines.clone());
        return replay(&steps, Some(&lines));
    }
    let number = |name: &str| env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let count = if env::var_os("ODRADEK_SLOW").is_some() { 200 } else { 1 };
    let first = number("ODRADEK_SEED").unwrap_or(0);
    let mut failed = Vec::new();
    for seed in first..first + number("ODRADEK_SEEDS").unwrap_or(count) {
        let script = Author::script(seed);
        let Err(why) = Run::check(&script, None) else { continue };
        let shrinks = env::var_os("ODRADEK_SHRINK").is_some();
        let (script, why) = if shrinks { shrink(script, why) } else { (script, why) };
        println!("seed {seed}: {why}\n  ODRADEK_STEPS='{}'", script.join(", "));
        failed.push(seed);
    }
    assert!(failed.is_empty(), "these seeds failed: {failed:?}");
}

#[test]
fn a_crash_after_a_patch_does_not_bring_the_wrong_start_of_an_epoch_back() {
    replay(
        "delete small, prefer 3 2 1, depose, rejoin, write all 1, write all 1, cut leader followers, \
         write one 1, depose, heal, write all 1, prefer 1 2 3, depose, boot deposed, wait 1, blame leader, \
         kill 0, kill followers, write one 1, kill leader, flip 1 70 0, boot 1, wait 20, boot 2, \
         await patch 0, kill 1, boot 1, wait 20, boot 3",
        None,
    );
}

#[test]
fn a_diverged_batch_that_reaches_beyond_the_hole_does_not_stall_the_repair() {
    replay(
        "delete small, write all 1, write all 1, kill 3, wait 12, cut leader followers, write one 3, depose, \
         heal, write one 1, write one 1, blame leader, kill leader, flip 1 70 0, boot 2, wait 20, boot 1, \
         boot 3",
        None,
    );
}

/// The leader knows of its damage when it starts, and a later epoch follows the hole.
#[test]
fn a_leader_that_doubts_its_epochs_is_repaired_whatever_the_follower_has_in_the_hole() {
    let diverged = "cut leader followers, write one 3, depose, heal, write one 1, blame leader";
    let same = "write all 1, blame leader, kill followers, wait 12";
    for last in [diverged, same] {
        replay(
            &format!(
                "delete small, write all 1, kill 3, wait 12, {last}, stop leader, flip 0 70 0, boot blamed, wait 3, \
                 write one 1, stop blamed, boot blamed, wait 20"
            ),
            None,
        );
    }
}

#[test]
fn a_compacted_log_notices_the_loss_of_a_segment_that_was_closed_just_before_a_crash() {
    replay(
        &format!("compact large, {}blame 2, kill 2, lose segment 1", "write all 1, ".repeat(7)),
        None,
    );
}

#[test]
fn a_hole_is_not_filled_from_a_replica_that_has_yet_to_truncate() {
    replay(
        "delete small, write all 1, write all 1, prefer 2 3 1, cut 1 2, cut 2 3, write one 1, depose, \
         write one 1, write one 1, heal, cut 2 3, boot deposed, wait 1, blame leader, kill 0, kill followers, \
         kill leader, flip 1 70 0, heal, boot 2, wait 20, boot 3, wait 20, boot 1",
        None,
    );
}
