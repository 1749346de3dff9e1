//! Turns one core's counters into rates, by sampling them every few seconds.
//!
//! A rate compares the counter's value at the time of the request with an earlier sample, so one
//! request is enough, and the paths of Produce and Fetch do no extra work.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use coordinator::group::Shard;
use engine::ids::BrokerId;
use engine::partition::Partition;
use engine::rt::Instant;
use lean::SortedMap;
use replication::cores::PartitionKey;
use replication::isr::Follower;

use super::load::{Load, Ranking, Totals};
use super::{bytes_left, dir_index, number};
use crate::ApiCore;

/// The samples of one core. Each round drops those of replicas and groups that are gone.
pub struct Meter {
    pub started: Instant,
    /// The number of requests that are reading records for their ages.
    pub searches: Cell<usize>,
    /// The number of batch headers that are being read for the lag metrics.
    pub header_reads: Cell<usize>,
    pub load: Load,
    /// When the last round began.
    sampled: Cell<Instant>,
    /// The traffic of each replica, and what the last round saw of it.
    replicas: RefCell<SortedMap<PartitionKey, (Window<3>, Seen)>>,
    /// The progress of followers outside the ISR.
    followers: RefCell<SortedMap<(PartitionKey, BrokerId), Window<1>>>,
    /// The number and the sum of each group's committed offsets.
    groups: RefCell<SortedMap<String, Window<2>>>,
    /// By how much the replicas in each directory had grown at some times, oldest first. The last
    /// entry is that of the last round.
    grown: RefCell<VecDeque<(Instant, Vec<i64>)>>,
}

/// A replica's size and counters in one round.
#[derive(Clone, Copy)]
struct Seen {
    /// The index of its log directory.
    dir: Option<usize>,
    size: i64,
    /// By how much it has grown on this core.
    grown: i64,
    bytes_in: i64,
    bytes_out: i64,
}

/// Two samples of `N` counters. The older one is between one and two periods old.
#[derive(Clone, Copy, Debug)]
struct Window<const N: usize> {
    older: (Instant, [i64; N]),
    newer: (Instant, [i64; N]),
    seen: Instant,
}

impl<const N: usize> Window<N> {
    fn new(at: Instant, values: [i64; N]) -> Self {
        Self { older: (at, values), newer: (at, values), seen: at }
    }

    fn sample(&mut self, now: Instant, values: [i64; N], period: Duration) {
        if now.since(self.newer.0) >= period {
            (self.older, self.newer) = (self.newer, (now, values));
        }
        self.seen = now;
    }

    /// Increases per second. Less than a second counts as one, so that one batch is not a huge rate.
    fn rates(&self, now: Instant, values: [i64; N]) -> [f64; N] {
        let seconds = now.since(self.older.0).as_secs_f64().max(1.0);
        std::array::from_fn(|at| {
            values[at].saturating_sub(self.older.1[at]).max(0) as f64 / seconds
        })
    }
}

impl Meter {
    pub fn new(now: Instant) -> Self {
        let (replicas, followers, groups, grown, searches, header_reads) = Default::default();
        let (sampled, load) = (Cell::new(now), Load::default());
        Self {
            started: now,
            searches,
            header_reads,
            load,
            sampled,
            replicas,
            followers,
            groups,
            grown,
        }
    }

    /// A replica's window. Its counters begin at zero when it comes to this core, which was after the
    /// last round if they are unknown or lower than they were.
    fn window(&self, key: PartitionKey, counters: [i64; 3]) -> Window<3> {
        let known = self.replicas.borrow().get(&key).map(|(window, _)| *window);
        let continues = |it: &Window<3>| it.newer.1.iter().zip(counters).all(|(a, b)| *a <= b);
        known.filter(continues).unwrap_or_else(|| Window::new(self.sampled.get(), [0; 3]))
    }

    /// Bytes in, records in and bytes out, per second.
    pub fn traffic(&self, now: Instant, key: PartitionKey, of: &Partition) -> [f64; 3] {
        self.window(key, counters(of)).rates(now, counters(of))
    }

    /// The bytes per second that a follower copies; `None` when it is first seen. This takes a sample
    /// too, so that a command that polls gets a rate at once.
    pub fn copying(
        &self,
        now: Instant,
        key: (PartitionKey, BrokerId),
        partition: &Partition,
        follower: &Follower,
    ) -> Option<i64> {
        // Before its first fetch, the follower may have much more than the leader assumes.
        follower.synced?;
        let progress = [counters(partition)[0] - bytes_left(partition, follower)];
        let mut followers = self.followers.borrow_mut();
        let window = followers.entry(key).or_insert_with(|| Window::new(now, progress));
        window.sample(now, progress, PERIOD);
        let is_measured = now.since(window.older.0) >= Duration::from_secs(1);
        is_measured.then(|| window.rates(now, progress)[0] as i64)
    }

    /// The records per second by which a group's commits advance; −1 if that is not known yet.
    pub fn consumption(&self, now: Instant, shard: &Shard, group: &str) -> f64 {
        let (groups, sums) = (self.groups.borrow(), shard.committed_totals(group));
        let window = groups.get(group).filter(|it| it.older.1[0] == sums[0]);
        let window = window.filter(|it| now.since(it.older.0) >= INTERVAL);
        window.map_or(-1.0, |it| it.rates(now, sums)[1])
    }

    /// The bytes per second by which this core's replicas in a directory grow, and over which time.
    pub fn growth(&self, dir: usize) -> (i64, Duration) {
        let grown = self.grown.borrow();
        let (Some(first), Some(last)) = (grown.front(), grown.back()) else {
            return (0, Duration::ZERO);
        };
        let window = last.0.since(first.0);
        ((last.1[dir] - first.1[dir]) / number(window.as_secs().max(1)), window)
    }

    /// Adds a round's growth. Keeps about one entry for each minute of the last hour.
    fn note_growth(&self, now: Instant, mut by: Vec<i64>) {
        let mut grown = self.grown.borrow_mut();
        if let Some((_, last)) = grown.back() {
            by.iter_mut().zip(last).for_each(|(by, last)| *by += last);
        }
        if let [.., (before, _), (last, _)] = grown.make_contiguous()
            && last.since(*before) < Duration::from_secs(60)
        {
            grown.pop_back();
        }
        if grown.len() > 60 {
            grown.pop_front();
        }
        grown.push_back((now, by));
    }

    /// Takes back the growth of replicas that are `gone`, which says nothing about the future. How much of it lies in
    /// the window is not known. So unless it is a small part, the window begins again with the replicas that remain.
    fn forget_growth(&self, gone: &[i64]) {
        let mut grown = self.grown.borrow_mut();
        let Some((_, first)) = grown.front().cloned() else { return };
        let Some((_, last)) = grown.back_mut() else { return };
        let matters = |dir: usize| gone[dir] > 0 && gone[dir] > (last[dir] - first[dir]) / 10;
        if (0..gone.len()).any(matters) {
            let older = grown.len() - 1;
            grown.drain(..older);
        } else {
            last.iter_mut().zip(gone).for_each(|(last, gone)| *last -= gone);
        }
    }
}

/// Takes the samples, forever.
pub async fn run(core: Rc<ApiCore>) {
    core.meter.load.sample(Totals::of(&core));
    loop {
        core.rt.sleep(INTERVAL).await;
        let now = core.rt.now();
        core.meter.load.sample(Totals::of(&core));
        sample_replicas(&core, now).await;
        sample_groups(&core, now).await;
        core.meter.sampled.set(now);
    }
}

async fn sample_replicas(core: &ApiCore, round: Instant) {
    let (meter, mut grown) = (&core.meter, vec![0; core.dirs.len()]);
    let (mut ranking, ms) =
        (Ranking::default(), number(round.since(meter.sampled.get()).as_millis()));
    core.partitions
        .walk(&core.rt, &mut |key, partition| {
            let (now, size) = (core.rt.now(), number(partition.size_bytes()));
            let mut window = meter.window(key, counters(partition));
            window.sample(now, counters(partition), PERIOD);
            let [bytes_in, _, bytes_out] = counters(partition);
            let dir = dir_index(core, &partition.log_dir());
            let before = meter.replicas.borrow().get(&key).map(|(_, seen)| *seen);
            let before = before.unwrap_or(Seen { dir, size, grown: 0, bytes_in: 0, bytes_out: 0 });
            let seen =
                Seen { dir, size, grown: before.grown + size - before.size, bytes_in, bytes_out };
            meter.replicas.borrow_mut().insert(key, (window, seen));
            if let Some(dir) = dir {
                grown[dir] += size - before.size;
            }
            // Only a leader counts what it appends, so a follower's growth stands in for that.
            let written = (bytes_in - before.bytes_in).max(size - before.size);
            let bytes = [written, bytes_out - before.bytes_out];
            ranking.add(key, bytes.map(|it| it.max(0).saturating_mul(1000) / ms.max(1)));
            for (id, follower) in core.broker.isr.outside(key) {
                meter.copying(now, (key, id), partition, &follower);
            }
        })
        .await;
    let mut gone = vec![0; grown.len()];
    meter.replicas.borrow_mut().retain(|_, (window, seen)| {
        if let Some(dir) = seen.dir.filter(|_| window.seen < round) {
            gone[dir] += seen.grown.max(0);
        }
        window.seen >= round
    });
    meter.followers.borrow_mut().retain(|_, window| window.seen >= round);
    meter.note_growth(round, grown);
    meter.forget_growth(&gone);
    meter.load.ranking.replace(ranking);
}

async fn sample_groups(core: &ApiCore, round: Instant) {
    let mut pace = core.rt.pace();
    for host in core.coordinator.groups.all().iter().filter(|host| host.check_serving().is_ok()) {
        host.walk(&mut pace, &mut |shard, _, name| {
            let (now, mut groups) = (core.rt.now(), core.meter.groups.borrow_mut());
            let sums = shard.committed_totals(name);
            match groups.get_mut(&**name).filter(|it| it.older.1[0] == sums[0]) {
                Some(window) => window.sample(now, sums, 2 * PERIOD),
                // A first commit to a partition is not progress, so the window begins again.
                None => drop(groups.insert(name.to_string(), Window::new(now, sums))),
            }
            0
        })
        .await;
    }
    core.meter.groups.borrow_mut().retain(|_, window| window.seen >= round);
}

fn counters(partition: &Partition) -> [i64; 3] {
    partition.traffic().on_this_core().map(number)
}

/// The time between two rounds.
const INTERVAL: Duration = Duration::from_secs(5);
/// Rates cover one to two of these periods. The rates of groups cover twice as much, since consumers commit
/// only every few seconds.
const PERIOD: Duration = Duration::from_secs(15);

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(seconds)
    }

    #[test]
    fn a_rate_forgets_what_is_two_periods_old() {
        let mut window = Window::new(at(0), [0]);
        assert_eq!(window.rates(at(10), [1000]), [100.0]);
        for seconds in (10..=45).step_by(5) {
            window.sample(at(seconds), [1000], PERIOD);
        }
        assert_eq!(window.rates(at(45), [1000]), [0.0]);
        assert_eq!(window.rates(at(50), [1400]), [20.0]);
    }

    #[test]
    fn the_growth_of_a_replica_that_is_gone_predicts_nothing() {
        let meter = Meter::new(at(0));
        (0..=10).for_each(|round| meter.note_growth(at(100 * round), vec![10_000]));
        meter.forget_growth(&[5_000]);
        assert_eq!(meter.growth(0), (95, Duration::from_secs(1000)));
        meter.forget_growth(&[90_000]);
        assert_eq!(meter.growth(0).0, 0);
        meter.note_growth(at(1100), vec![500]);
        assert_eq!(meter.growth(0), (5, Duration::from_secs(100)));
    }

    #[test]
    fn growth_covers_the_last_hour_with_few_samples() {
        let meter = Meter::new(at(0));
        for round in 1..=2000 {
            meter.note_growth(at(5 * round), vec![if round < 1000 { 9000 } else { 500 }, -50]);
        }
        let (rate, window) = meter.growth(0);
        assert_eq!((rate, meter.growth(1).0), (100, -10));
        assert!((3500..=3600).contains(&window.as_secs()), "{window:?}");
        assert!(meter.grown.borrow().len() <= 61);
    }
}
