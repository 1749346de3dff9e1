//! The faults that a seed draws. Each returns `None` if it does not apply at present.

use std::path::Path;
use std::time::Duration;

use engine::rt::sim::{DiskOptions, FileTree, Firewall};

use super::pods::{BROKER_PORT, CONTROLLER_PORT, End};
use super::{FAILOVER_MAX, LONG, NEIGHBOR, OWN, Run};

/// A fault's weight, its name in the summary, and its effect.
type Row = (usize, &'static str, fn(&mut Run) -> Option<()>);

const FAULTS: [Row; 9] = [
    (5, "pods replaced or deleted", Run::replace_pod),
    (3, "rolling restarts", Run::roll),
    (2, "replacements of all pods at once", Run::replace_all),
    (1, "moves of all pods to new names", Run::rename_all),
    (4, "ports closed to some callers", Run::close_port),
    (2, "names reported as missing", Run::deny_names),
    (2, "slow disks", Run::slow_disk),
    (2, "jumps of a clock", Run::jump_clock),
    (3, "changes of the second cluster", Run::change_neighbor),
];

impl Run {
    /// Injects up to three faults. Returns `None` if an invariant is violated.
    pub(super) fn disturb(&mut self) -> Option<()> {
        let rows = FAULTS.iter().flat_map(|row| std::iter::repeat_n(row, row.0));
        let rows: Vec<_> = rows.collect();
        for _ in 0..*self.rng.pick(&[1, 1, 2, 2, 3]) {
            loop {
                let (_, name, inject) = **self.rng.pick(&rows);
                if inject(self).is_some() {
                    self.count(name);
                    break;
                }
            }
            let pause = *self.rng.pick(&[0, 20, 1_000, 3_000]);
            self.wait(Duration::from_millis(pause));
            self.shared.history.borrow().operator.network.stalls.is_empty().then_some(())?;
        }
        Some(())
    }

    pub(super) fn end_faults(&mut self) {
        self.say(|| "the faults end".to_owned());
        self.world.heal_all();
        for pod in self.releases[OWN].pods.clone() {
            self.world
                .set_disk(self.machine(pod), Path::new("/"), |it| *it = DiskOptions::default());
            let ahead_ms = std::mem::take(&mut self.pods[pod].clock_ahead_ms);
            self.world.jump_wall_clock(self.machine(pod), -ahead_ms);
        }
        self.create_all(OWN);
        self.names.correct();
    }

    /// Adds a fault to the trace, and to those that a failure names.
    pub(super) fn announce(&self, what: String) {
        self.say(|| format!("fault: {what}"));
        self.shared.history.borrow_mut().operator.slips.push((self.now(), what));
    }

    /// The pod for the next fault. It is mostly the one of the last fault, so that the other pods have to serve.
    fn victim(&mut self) -> usize {
        match self.episode.hit.iter().next().copied() {
            Some(pod) if self.episode.has_lost_volume || !self.rng.one_in(3) => pod,
            _ => self.shuffled(OWN)[0],
        }
    }

    /// Lowers the demand for a fault of these pods. If it is `one_sided`, a pod may keep its leaderships
    /// although some other pod cannot verify transactions with its coordinators.
    fn hit(&mut self, pods: &[usize], is_one_sided: bool) {
        self.episode.hit.extend(pods.iter().copied());
        match self.demand.as_ref().filter(|_| self.episode.hit.len() == 1) {
            Some(before) => {
                let has_transactions = before.has_transactions && !is_one_sided;
                self.demand(FAILOVER_MAX, has_transactions, "only one pod had faults");
            }
            None => self.excuse(),
        }
    }

    fn draw_end(&mut self) -> End {
        *self.rng.pick(&[End::Shutdown, End::Kill, End::PowerLoss])
    }

    fn others(&self, pod: usize) -> Vec<usize> {
        self.releases[OWN].pods.clone().filter(|it| *it != pod).collect()
    }

    /// Deletes a pod. It mostly returns, and sometimes without its volume.
    fn replace_pod(&mut self) -> Option<()> {
        let (pod, end) = (self.victim(), self.draw_end());
        self.hit(&[pod], false);
        let may_lose = self.episode.hit.len() == 1 && !self.episode.has_snapshots;
        let (loses_volume, returns) = (may_lose && self.rng.one_in(5), !self.rng.one_in(4));
        let volume = if loses_volume { ", loses its volume" } else { "" };
        let fate = if returns { "returns" } else { "stays away" };
        self.announce(format!("{} ends by {end:?}{volume} and {fate}", self.name(pod)));
        self.delete(&[pod], end);
        if loses_volume {
            self.count("volumes lost");
            self.episode.has_lost_volume = true;
            self.inspect_members();
            self.replace_volume(pod, &FileTree::default());
        }
        self.let_others_come();
        if returns {
            self.create(pod);
        }
        Some(())
    }

    /// Passes the time for which a pod is away. Meanwhile the second cluster may get its address.
    fn let_others_come(&mut self) {
        let away = *self.rng.pick(&[0, 200, 1_000, 4_000]);
        self.wait(Duration::from_millis(away));
        if self.rng.one_in(2) && self.change_neighbor().is_some() {
            self.count("changes of the second cluster");
        }
    }

    /// Replaces each pod once the one before passes its readiness probe, as a StatefulSet does.
    fn roll(&mut self) -> Option<()> {
        self.episode.hit.is_empty().then_some(())?;
        self.announce("a rolling restart begins".to_owned());
        let min_ready = Duration::from_secs(*self.rng.pick(&[0, 1, 2, 6]));
        for pod in self.releases[OWN].pods.clone().rev() {
            self.delete(&[pod], End::Shutdown);
            self.wait(Duration::from_millis(200));
            self.create(pod);
            let limit = self.now() + self.site.lateness_max + LONG;
            while !self.pods[pod].node.is_caught_up() {
                if self.now() >= limit {
                    let name = self.name(pod);
                    self.note_stall(format!(
                        "{name} does not pass /caughtupz, although its name resolves"
                    ));
                    return Some(());
                }
                self.wait(Duration::from_millis(500));
            }
            self.say(|| format!("{} passes /caughtupz", self.name(pod)));
            self.wait(min_ready);
        }
        // The last pod may still be unknown to one that shares no partition with it.
        self.episode.hit.insert(0);
        Some(())
    }

    fn replace_all(&mut self) -> Option<()> {
        self.delete_all("return")?;
        self.create_all(OWN);
        Some(())
    }

    /// The release moves to another namespace, and takes its volumes along.
    fn rename_all(&mut self) -> Option<()> {
        self.delete_all("return with new names")?;
        self.releases[OWN].namespace += 1;
        self.create_all(OWN);
        Some(())
    }

    fn delete_all(&mut self, fate: &str) -> Option<()> {
        (!self.episode.has_lost_volume).then_some(())?;
        let (pods, end) = (self.shuffled(OWN), self.draw_end());
        self.hit(&pods, false);
        self.announce(format!("all pods end by {end:?} and {fate}"));
        self.delete(&pods, end);
        self.let_others_come();
        Some(())
    }

    fn close_port(&mut self) -> Option<()> {
        let (pod, is_for_one) = (self.victim(), self.rng.one_in(3));
        let mut callers = self.others(pod);
        if is_for_one {
            callers = vec![*self.rng.pick(&callers)];
        }
        let both = [BROKER_PORT, CONTROLLER_PORT];
        let ports = *self.rng.pick(&[&both[..1], &both[..1], &both[1..], &both[..]]);
        let firewall = *self.rng.pick(&[Firewall::Drops, Firewall::DropsNew, Firewall::Rejects]);
        self.hit(&[pod], is_for_one || firewall == Firewall::DropsNew);
        let names: Vec<_> = callers.iter().map(|it| self.name(*it)).collect();
        let (name, names) = (self.name(pod), names.join(" and "));
        self.announce(format!("the ports {ports:?} of {name} close to {names}: {firewall:?}"));
        for (caller, port) in callers.iter().flat_map(|it| ports.iter().map(move |port| (it, port)))
        {
            self.world.close_port(self.machine(*caller), self.machine(pod), *port, firewall);
        }
        Some(())
    }

    /// The others' caches lose a pod's name, or its own cache loses theirs. Connections may break meanwhile.
    fn deny_names(&mut self) -> Option<()> {
        let (pod, is_its_cache, resets) = (self.victim(), self.rng.one_in(2), self.rng.one_in(2));
        self.hit(&[pod], true);
        self.announce(match is_its_cache {
            true => format!("the other pods' names do not exist for {}", self.name(pod)),
            false => format!("the name of {} does not exist for the others", self.name(pod)),
        });
        for other in self.others(pod) {
            let (viewer, named) = if is_its_cache { (pod, other) } else { (other, pod) };
            let host = self.host(named);
            self.names.deny(viewer, host);
            if resets {
                self.world.reset_connections(self.machine(pod), self.machine(other));
            }
        }
        Some(())
    }

    fn slow_disk(&mut self) -> Option<()> {
        let (pod, latency) =
            (self.victim(), Duration::from_millis(*self.rng.pick(&[20, 100, 300])));
        self.hit(&[pod], false);
        self.announce(format!("the disk of {} takes up to {latency:?}", self.name(pod)));
        self.world.set_disk(self.machine(pod), Path::new("/"), |disk| {
            (disk.latency_min, disk.latency_max, disk.hiccup_one_in) = (latency / 2, latency, 0);
        });
        Some(())
    }

    /// This excuses nothing. A clock is less than an hour behind, or its broker would reject the clients' timestamps.
    /// It often takes others along, as a faulty time source does.
    fn jump_clock(&mut self) -> Option<()> {
        let ahead_ms = 1_000 * *self.rng.pick(&[-1_800, -5, 5, 1_800, 2 * 86_400, 30 * 86_400]);
        let (pods, count) = (self.shuffled(OWN), *self.rng.pick(&[1, 1, 2, usize::MAX]));
        pods.into_iter().take(count).for_each(|pod| self.set_clock(pod, ahead_ms));
        Some(())
    }

    fn set_clock(&mut self, pod: usize, ahead_ms: i64) {
        self.announce(format!("the clock of {} is {} s ahead", self.name(pod), ahead_ms / 1_000));
        let before = std::mem::replace(&mut self.pods[pod].clock_ahead_ms, ahead_ms);
        self.world.jump_wall_clock(self.machine(pod), ahead_ms - before);
    }

    /// Installs the second release, replaces its pods, or removes it. This excuses nothing.
    fn change_neighbor(&mut self) -> Option<()> {
        self.site.has_neighbor.then_some(())?;
        let mut pods = self.shuffled(NEIGHBOR);
        if !self.releases[NEIGHBOR].is_installed {
            self.announce("the second cluster is installed".to_owned());
        } else if self.rng.one_in(4) {
            self.announce("the second cluster is scaled to zero".to_owned());
            self.delete(&pods, End::Kill);
            self.releases[NEIGHBOR].is_installed = false;
            return Some(());
        } else {
            pods.truncate(*self.rng.pick(&[1, 3]));
            self.announce(format!("the second cluster replaces {} of its pods", pods.len()));
            self.delete(&pods, End::Kill);
        }
        self.releases[NEIGHBOR].is_installed = true;
        self.create_all(NEIGHBOR);
        Some(())
    }
}
