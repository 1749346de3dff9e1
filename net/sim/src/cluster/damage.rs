//! Damages the partitions on one broker's disk, while it runs or while it is down. Sometimes all
//! other nodes are down too.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use engine::ids::CoreId;
use engine::rt::Rt;
use engine::rt::sim::Crash;

use super::Run;
use crate::faults;
use crate::rng::Rng;

impl Run {
    pub(super) fn damage_replicas(&mut self) {
        self.loss.disk = true;
        let brokers: Vec<usize> = self.layout.brokers.clone().collect();
        let damaged = *self.rng.pick(&brokers);
        let mut down = vec![damaged];
        match self.rng.below(6) {
            0 if self.nodes[damaged].is_ready() => return self.flip_bits(damaged),
            1 => self.stop(damaged),
            2 => {}
            _ => down = (0..self.nodes.len()).collect(),
        }
        let kind = faults::crash(&mut self.rng);
        down.iter().for_each(|place| self.crash(*place, kind));
        self.damage_files(damaged, |rt, rng| Box::pin(damage(rt, rng)));
        // Favour starting the damaged broker first, because then it could be elected leader.
        down.sort_by_cached_key(|place| (*place != damaged || self.rng.one_in(2), self.rng.next()));
        for place in down {
            self.start(place);
            self.last(3_000);
        }
    }

    /// Runs `damage` on the disk of a node that is down.
    pub(super) fn damage_files(&mut self, place: usize, damage: fn(Rt, Rng) -> Damage) {
        let machine = self.machine(place);
        if !self.world.is_up(machine) {
            self.world.restart(machine);
        }
        let done = damage(self.world.rt(machine, CoreId(0)), self.rng.fork());
        let done = self.world.block_on(DAMAGE_MAX, done);
        self.scene.say(|| format!("damage on node {}: {done:?}", place + 1));
        self.world.crash(machine, Crash::Kill);
    }

    /// Flips a bit in one segment of each partition, while the broker runs.
    fn flip_bits(&mut self, place: usize) {
        let (machine, mut rng) = (self.machine(place), self.rng.fork());
        let rt = self.world.rt(machine, CoreId(0));
        let chosen = self.world.block_on(DAMAGE_MAX, async move {
            let mut chosen = Vec::new();
            for dir in partition_dirs(&rt).await? {
                chosen.extend(pick(&rt, &dir, ".log", &mut rng).await?);
            }
            io::Result::Ok(chosen)
        });
        for (path, len) in chosen.and_then(Result::ok).unwrap_or_default() {
            let (at, bit) = (self.rng.below(len), self.rng.below(8) as u8);
            self.scene.say(|| format!("bit {bit} of byte {at} of {} flips", path.display()));
            // The file may be gone by now.
            drop(self.world.flip_bit(machine, &path, at, bit));
        }
        self.last(3_000);
    }
}

/// A future that damages files and returns a description of the damage. It fails if the disk has
/// another fault.
pub(super) type Damage = std::pin::Pin<Box<dyn Future<Output = io::Result<String>>>>;

/// Damages one file in most partitions, and sometimes a journal or a checkpoint.
async fn damage(rt: Rt, mut rng: Rng) -> io::Result<String> {
    let (root, mut done) = (faults::data_dir(), Vec::new());
    for dir in partition_dirs(&rt).await? {
        let suffix = match rng.below(12) {
            0 => {
                rt.remove_dir_all(&dir).await?;
                done.push(format!("{} is removed", dir.display()));
                continue;
            }
            1 => *rng.pick(&[".index", ".timeindex", ".blocks.odradek"]),
            2 => *rng.pick(&[".snapshot", "leader-epoch-checkpoint", "partition.metadata"]),
            _ => ".log",
        };
        done.extend(damage_one(&rt, &dir, suffix, &mut rng).await?);
        // Only tiered partitions have these files.
        match suffix {
            ".index" | ".snapshot" => done.extend(damage_one(&rt, &dir, CATALOG, &mut rng).await?),
            ".timeindex" => {
                done.extend(damage_one(&rt, &dir, "local-start.odradek", &mut rng).await?)
            }
            _ => {}
        }
    }
    if rng.one_in(3) {
        let suffix = *rng.pick(&[".journal", ".journal", ".checkpoint", "offset-checkpoint"]);
        done.extend(damage_one(&rt, root, suffix, &mut rng).await?);
    }
    rt.sync_dir(root).await.map(|()| done.join(", "))
}

/// Removes the saved catalogs of remote segments, and the leader epochs of their partitions.
pub(super) async fn forget_catalogs(rt: Rt) -> io::Result<String> {
    for dir in partition_dirs(&rt).await? {
        // An untiered partition has none.
        if rt.remove_file(&dir.join(CATALOG)).await.is_ok() {
            drop(rt.remove_file(&dir.join("leader-epoch-checkpoint")).await);
        }
    }
    Ok("the saved catalogs and leader epochs are removed".to_owned())
}

/// Picks a file that ends in `suffix`, and flips a bit in it, truncates it or removes it.
pub(super) async fn damage_one(
    rt: &Rt,
    dir: &Path,
    suffix: &str,
    rng: &mut Rng,
) -> io::Result<Option<String>> {
    let Some((path, _)) = pick(rt, dir, suffix, rng).await? else { return Ok(None) };
    let mut bytes = rt.read_file(&path, FILE_BYTES_MAX).await?;
    // Skip the zeros that a segment may end in.
    let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    let how = if used == 0 || rng.one_in(5) {
        rt.remove_file(&path).await?;
        "is removed".to_owned()
    } else {
        let at = usize::try_from(rng.below(used as u64)).expect("an index");
        let how = if rng.one_in(2) {
            bytes[at] ^= 1 << rng.below(8);
            format!("has a flipped bit in byte {at}")
        } else {
            bytes.truncate(at);
            format!("is cut to {at} bytes")
        };
        rt.replace_file(&path, &bytes).await?;
        how
    };
    rt.sync_dir(dir).await?;
    Ok(Some(format!("{} {how}", path.display())))
}

/// A random non-empty file that ends in `suffix`, with its length.
async fn pick(
    rt: &Rt,
    dir: &Path,
    suffix: &str,
    rng: &mut Rng,
) -> io::Result<Option<(PathBuf, u64)>> {
    let mut files = rt.list_dir(dir).await?;
    files.retain(|file| file.len > 0 && file.name.to_string_lossy().ends_with(suffix));
    Ok((!files.is_empty()).then(|| rng.pick(&files)).map(|file| (dir.join(&file.name), file.len)))
}

async fn partition_dirs(rt: &Rt) -> io::Result<Vec<PathBuf>> {
    let mut dirs = rt.list_dir(faults::data_dir()).await?;
    dirs.retain(|dir| dir.is_dir && dir.name != "__cluster_metadata-0");
    Ok(dirs.iter().map(|dir| faults::data_dir().join(&dir.name)).collect())
}

const CATALOG: &str = "remote-segments.odradek";
const DAMAGE_MAX: Duration = Duration::from_secs(60);
const FILE_BYTES_MAX: usize = 1 << 30;
