//! Workers on many simulated cores, whose pieces take a millisecond each.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use super::*;
use crate::ids::CoreId;
use crate::log::Throttle;
use crate::rt::sim::{NodeId, SimOptions, World};

const PIECE_BYTES: usize = 256 << 10;
const SECOND: Duration = Duration::from_secs(1);
const ALL: [Work; 4] = [Work::CatchUp, Work::Repair, Work::Compaction, Work::Scrub];

struct Rig {
    world: World,
    node: NodeId,
    drive: Arc<Drive>,
    pieces: Rc<[Cell<u64>; 4]>,
    has_clients: Rc<Cell<bool>>,
    rate: Rc<Cell<f64>>,
}

impl Rig {
    fn new(has_clients: bool) -> Self {
        let world = World::new(1, SimOptions::default());
        let (node, drive) = (world.add_node(64), Arc::<Drive>::default());
        let has_clients = Rc::new(Cell::new(has_clients));
        let (used, is_on) = (Arc::clone(&drive), Rc::clone(&has_clients));
        world.start_core(node, CoreId(0), async move |rt| {
            loop {
                if is_on.get() {
                    used.note_clients(rt.now());
                }
                rt.sleep(Duration::from_millis(10)).await;
            }
        });
        let rate = Rc::new(Cell::new(f64::MAX));
        Self { world, node, drive, pieces: Rc::default(), has_clients, rate }
    }

    fn start(&self, work: Work, cores: u16) {
        for core in (0..cores).map(CoreId) {
            let rt = self.world.rt(self.node, core);
            let (pieces, rate) = (Rc::clone(&self.pieces), Rc::clone(&self.rate));
            let throttle = Throttle::new(&rt, rate.get());
            throttle.set_share(0.0);
            throttle.use_drive(&self.drive, work);
            self.world.start_core(self.node, core, async move |rt| {
                loop {
                    throttle.set_rate(rate.get());
                    rt.sleep(Duration::from_millis(1)).await;
                    pieces[work as usize].update(|count| count + 1);
                    throttle.pause(PIECE_BYTES, rt.now()).await;
                }
            });
        }
    }

    /// The pieces of each kind in one `span`, after as long to settle.
    fn pieces_in(&self, span: Duration) -> [u64; 4] {
        self.world.run_for(span);
        self.pieces.iter().for_each(|count| count.set(0));
        self.world.run_for(span);
        self.pieces.each_ref().map(Cell::get)
    }
}

#[track_caller]
fn assert_near(pieces: u64, expected: u64) {
    assert!(pieces.abs_diff(expected) <= expected / 8, "{pieces} pieces instead of {expected}");
}

#[test]
fn beside_clients_all_cores_together_do_the_work_of_one() {
    for work in ALL {
        for cores in [1, 8, 64] {
            let rig = Rig::new(true);
            rig.start(work, cores);
            assert_near(rig.pieces_in(SECOND / 4)[work as usize], 250);
        }
    }
}

#[test]
fn an_idle_drive_lets_every_core_work_at_full_speed() {
    let rig = Rig::new(true);
    rig.start(Work::Compaction, 64);
    assert_near(rig.pieces_in(SECOND / 10)[Work::Compaction as usize], 100);
    rig.has_clients.set(false);
    rig.world.run_for(SECOND * 9 / 10);
    assert_near(rig.pieces_in(SECOND / 10)[Work::Compaction as usize], 6_400);
    rig.has_clients.set(true);
    assert_near(rig.pieces_in(SECOND / 10)[Work::Compaction as usize], 100);
}

#[test]
fn kinds_get_their_shares_however_many_cores_run_each() {
    for cores in [[64, 64, 64, 64], [64, 1, 64, 1], [1, 1, 64, 64]] {
        let rig = Rig::new(true);
        ALL.into_iter().zip(cores).for_each(|(work, cores)| rig.start(work, cores));
        for (pieces, share) in rig.pieces_in(SECOND).into_iter().zip([4, 4, 2, 1]) {
            assert_near(pieces, 1_000 * share / 11);
        }
    }
}

#[test]
fn the_scrub_rate_is_that_of_the_drive_however_many_cores_scrub() {
    for cores in [1, 64] {
        let rig = Rig::new(false);
        rig.rate.set(f64::from(16 << 20));
        rig.start(Work::Scrub, cores);
        assert_near(rig.pieces_in(SECOND)[Work::Scrub as usize], 64);
    }
}

#[test]
fn a_higher_scrub_rate_shortens_waits_that_have_begun() {
    let (drive, now) = (Drive::default(), Instant::ZERO + SECOND);
    let scrubbed = drive.note_scrubbed(now, 1_000, 10.0);
    assert_eq!(drive.scrub_wait(now + SECOND * 50, scrubbed, 10.0), SECOND * 50);
    assert_eq!(drive.scrub_wait(now + SECOND * 50, scrubbed, 500.0), SECOND);
}

#[test]
fn requests_write_the_shared_word_ten_times_a_second() {
    let drive = Drive::default();
    let mut values: Vec<_> = (0..10_000)
        .map(|request| {
            drive.note_clients(Instant::ZERO + SECOND * request / 10_000);
            drive.clients_until()
        })
        .collect();
    values.dedup();
    assert_eq!(values.len(), 10);
}
