//! One voter of three has a fault, and the quorum loses nothing.

use std::assert_matches;
use std::path::PathBuf;

use engine::batch::header::Batches;
use engine::rt::sim::DiskOp;
use replication::quorum::{ElectionState, SnapshotId};
use wire::msg::update_features::{FeatureUpdateKey, UpdateFeaturesRequest, UpdateFeaturesResponse};

use super::*;

impl Controllers {
    fn on_disk<T: 'static, F: Future<Output = T> + 'static>(
        &self,
        node: usize,
        task: impl FnOnce(Rt) -> F,
    ) -> T {
        let task = task(self.world.rt(self.nodes[node], CoreId(0)));
        self.world.block_on(Duration::from_secs(60), task).expect("the disk responds")
    }

    fn epoch(&self, node: usize) -> i32 {
        let bytes = self.on_disk(node, |rt| async move { read(&rt, STATE).await.1 });
        ElectionState::decode(&String::from_utf8_lossy(&bytes)).expect("whole").epoch
    }

    /// The number of files in the node's log directory whose name contains `part`.
    fn count_files(&self, node: usize, part: &'static str) -> usize {
        self.on_disk(node, |rt| async move {
            let listed = rt.list_dir(Path::new("/data")).await.expect("listable");
            listed.iter().filter(|entry| entry.name.to_string_lossy().contains(part)).count()
        })
    }

    /// The leader and the two others, once all have caught up.
    fn settled(&self) -> [usize; 3] {
        self.world.run_for(Duration::from_secs(5));
        let (leader, _) = self.leader();
        [leader, (leader + 1) % 3, (leader + 2) % 3]
    }

    fn upgrade(&self) {
        let [leader, ..] = self.settled();
        let code = self.run(move |rt, addrs| async move {
            let feature = "kraft.version";
            let update = FeatureUpdateKey { feature, max_version_level: 1, ..Default::default() };
            let feature_updates = vec![update].into();
            let request =
                UpdateFeaturesRequest { timeout_ms: 5_000, feature_updates, validate_only: false };
            let mut client = Client::connect(&rt, addrs[leader]).await;
            let code = client.call(ApiKey::UpdateFeatures, 2, &request, |cur| {
                UpdateFeaturesResponse::decode(cur, 2).expect("a response").error_code
            });
            code.await
        });
        assert_eq!(code, Some(0));
    }
}

#[test]
fn a_leader_whose_disk_hangs_is_replaced_and_stops() {
    let controllers = Controllers::start(1, 3);
    let [first, ..] = controllers.settled();
    controllers.world.set_disk(controllers.nodes[first], Path::new("/data"), |disk| {
        let hang = Duration::from_hours(1);
        (disk.latency_min, disk.latency_max) = (hang, hang);
    });
    controllers.world.run_for(Duration::from_secs(33));
    let outcome = controllers.outcomes[first].take().expect("it has ended");
    assert!(outcome.is_err_and(|error| error.to_string().contains("/data hangs")));
    assert_ne!(controllers.leader().0, first);
}

/// The publisher deletes the old snapshot, and publishes no leader change until it has.
#[test]
fn a_follower_deletes_its_old_snapshot_without_waiting_for_a_fetch_response() {
    let controllers = Controllers::start_with(1, 3, WITH_SNAPSHOTS);
    let [_, follower, _] = controllers.settled();
    let (mut before, mut changes) = (Vec::<String>::new(), 0);
    // The leader of an idle log responds about once in five rounds.
    for _ in 0..400 {
        controllers.world.run_for(Duration::from_millis(100));
        let listed = controllers.on_disk(follower, |rt| async move {
            rt.list_dir(Path::new(DIR)).await.expect("listable")
        });
        let names = listed.iter().map(|entry| entry.name.to_string_lossy().into_owned());
        let snapshots: Vec<String> = names.filter(|name| name.ends_with(".checkpoint")).collect();
        assert!(before.len() < 2 || snapshots.len() < 2, "{before:?}, then {snapshots:?}");
        changes += usize::from(snapshots.iter().any(|name| !before.contains(name)));
        before = snapshots;
    }
    assert!(changes >= 3, "only {changes} snapshots");
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
    /// A flipped bit in this byte of the last batch.
    FlippedBit(usize),
    /// A flipped bit in the first batch, which a snapshot has replaced.
    FlippedOldBit,
    JunkOldSnapshot,
    /// Truncated at a batch boundary, so that the log looks intact.
    Cut,
    Removed(&'static str),
    Junk(&'static str),
    NoDirectory,
}

/// Reads the last file of the metadata log whose name ends with `suffix`.
async fn read(rt: &Rt, suffix: &str) -> (PathBuf, Vec<u8>) {
    let listed = rt.list_dir(Path::new(DIR)).await.expect("listable").into_iter();
    let names =
        listed.map(|entry| entry.name).filter(|name| name.to_string_lossy().ends_with(suffix));
    let path = Path::new(DIR).join(names.max().expect("there is one"));
    let bytes = rt.read_file(&path, 1 << 30).await.expect("readable");
    (path, bytes)
}

async fn apply(rt: Rt, damage: Damage) {
    let (mut path, mut bytes) = read(&rt, ".log").await;
    let sizes: Vec<_> =
        Batches::new(&bytes).map_while(Result::ok).map(|it| it.bytes().len()).collect();
    let last: usize = sizes[..sizes.len() - 1].iter().sum();
    match damage {
        Damage::FlippedBit(at) => bytes[last + at] ^= 4,
        Damage::FlippedOldBit => bytes[65] ^= 4,
        Damage::JunkOldSnapshot => {
            let id = SnapshotId { end: engine::ids::Offset(1), epoch: 1 };
            (path, bytes) = (Path::new(DIR).join(id.to_string()), b"junk".to_vec());
        }
        Damage::Cut => bytes.truncate(last),
        Damage::Junk(suffix) => (path, bytes) = (read(&rt, suffix).await.0, b"junk".to_vec()),
        Damage::Removed(suffix) => {
            return rt.remove_file(&read(&rt, suffix).await.0).await.expect("removed");
        }
        Damage::NoDirectory => return rt.remove_dir_all(Path::new(DIR)).await.expect("removed"),
    }
    rt.replace_file(&path, &bytes).await.expect("written");
}

/// Commits a change on only the leader and one voter, damages that voter's log, and restarts the
/// leader last. The change must survive.
fn survives(damage: Damage, is_dynamic: bool) {
    let case = format!("{damage:?}, dynamic: {is_dynamic}");
    let mut controllers = Controllers::start_with(7, 3, WITH_SNAPSHOTS);
    if is_dynamic {
        controllers.upgrade();
    }
    let [leader, damaged, lagging] = controllers.settled();
    controllers.kill(lagging);
    let epoch = controllers.run(move |rt, addrs| async move {
        Remote::register(&rt, addrs[leader], CLUSTER, 9).await.epoch
    });
    [leader, damaged].into_iter().for_each(|node| controllers.kill(node));
    controllers.on_disk(damaged, move |rt| apply(rt, damage));
    [damaged, lagging].into_iter().for_each(|node| controllers.boot(node));
    controllers.world.run_for(Duration::from_secs(8));
    let leaders = controllers.run(move |rt, addrs| async move {
        [reported_leader(&rt, addrs[damaged]).await, reported_leader(&rt, addrs[lagging]).await]
    });
    assert!(leaders.iter().all(|it| it.is_none_or(|it| it == leader)), "{case}: {leaders:?}");
    assert_eq!(
        controllers.count_files(damaged, "no-vote"),
        1,
        "{case}: {:?}",
        controllers.outcomes
    );
    let is_kept =
        matches!(damage, Damage::NoDirectory | Damage::Junk(STATE) | Damage::Removed(STATE));
    assert_eq!(controllers.count_files(damaged, "-stray"), usize::from(!is_kept), "{case}");
    // The `no-vote` file, which keeps the damaged voter from voting, must survive a restart.
    controllers.kill(damaged);
    [damaged, leader].into_iter().for_each(|node| controllers.boot(node));
    controllers.settled();
    assert_eq!(
        controllers.count_files(damaged, "no-vote"),
        0,
        "{case}: {:?}",
        controllers.outcomes
    );
    // Without the leader, the majority needs the repaired voter. The heartbeat below succeeds only
    // if the broker's registration survived.
    controllers.kill(leader);
    let [next, ..] = controllers.settled();
    controllers.run(move |rt, addrs| async move {
        Remote::known(&rt, addrs[next], epoch).await.beat(i64::MAX).await
    });
}

const DAMAGES: [Damage; 12] = [
    // These bytes are in the offset, the length, the epoch and the records.
    Damage::FlippedBit(7),
    Damage::FlippedBit(10),
    Damage::FlippedBit(15),
    Damage::FlippedBit(65),
    Damage::Cut,
    Damage::Removed(".log"),
    Damage::Removed(".checkpoint"),
    Damage::Removed(STATE),
    Damage::Junk(".checkpoint"),
    Damage::Junk("partition.metadata"),
    Damage::Junk(STATE),
    Damage::NoDirectory,
];

#[test]
fn a_damaged_static_voter_has_no_vote_until_it_is_repaired() {
    DAMAGES.into_iter().for_each(|damage| survives(damage, false));
}

#[test]
fn a_damaged_dynamic_voter_has_no_vote_until_it_is_repaired() {
    DAMAGES.into_iter().for_each(|damage| survives(damage, true));
}

#[test]
fn two_voters_survive_damage_that_the_newest_snapshot_replaces() {
    for damage in [Damage::JunkOldSnapshot, Damage::FlippedOldBit] {
        // Without the limit on retention, so that the log keeps its first batch.
        let mut controllers = Controllers::start_with(7, 2, &WITH_SNAPSHOTS[..1]);
        controllers.world.run_for(Duration::from_secs(15));
        // Stop cleanly: after a crash, recovery would read all of this young log and truncate it at
        // the damage.
        controllers.handles[0].as_ref().expect("it runs").stop();
        let has_stopped = || controllers.outcomes[0].borrow().is_some();
        assert!(controllers.world.run_until(Duration::from_secs(60), has_stopped));
        (0..2).for_each(|node| controllers.kill(node));
        controllers.on_disk(0, move |rt| apply(rt, damage));
        (0..2).for_each(|node| controllers.boot(node));
        let [leader, ..] = controllers.settled();
        let marks = ["no-vote", "-stray"].map(|part| controllers.count_files(0, part));
        assert_eq!(marks, [0, 0], "{damage:?}");
        controllers.run(move |rt, addrs| async move {
            Remote::register(&rt, addrs[leader], CLUSTER, 9).await.epoch
        });
    }
}

#[test]
fn a_damaged_log_is_fetched_again_although_its_synced_end_is_gone() {
    let mut controllers = Controllers::start(7, 3);
    let [leader, damaged, _] = controllers.settled();
    // After a clean shutdown, recovery does not read the log, and only the replay finds the damage.
    controllers.handles[damaged].as_ref().expect("it runs").stop();
    let has_stopped = || controllers.outcomes[damaged].borrow().is_some();
    assert!(controllers.world.run_until(Duration::from_secs(60), has_stopped));
    controllers.kill(damaged);
    controllers.on_disk(damaged, |rt| async move {
        rt.remove_file(Path::new("/data/odradek-metadata-end")).await.expect("removed");
        apply(rt, Damage::FlippedOldBit).await;
    });
    controllers.boot(damaged);
    controllers.settled();
    let marks = ["no-vote", "-stray"].map(|part| controllers.count_files(damaged, part));
    assert_eq!(marks, [0, 1], "{:?}", controllers.outcomes);
    // Without the leader, the majority needs the repaired voter.
    controllers.kill(leader);
    assert_ne!(controllers.settled()[0], leader);
}

#[test]
fn a_loss_of_power_is_no_damage() {
    let mut controllers = Controllers::start_with(3, 3, &["metadata.max.idle.interval.ms=1"]);
    for round in 0..8 {
        controllers.leader();
        controllers.world.run_for(Duration::from_micros(50_000 + 317 * round));
        for node in 0..3 {
            controllers.world.crash(controllers.nodes[node], Crash::PowerLoss);
            controllers.world.restart(controllers.nodes[node]);
            controllers.boot(node);
        }
    }
    controllers.leader();
    assert_eq!([0, 1, 2].map(|node| controllers.count_files(node, "-stray")), [0; 3]);
}

#[test]
fn a_single_controller_reports_what_truncation_lost_and_how_to_recover() {
    let mut controllers = Controllers::start_with(5, 1, &["odradek.journal.bytes=0"]);
    controllers.world.run_for(Duration::from_millis(2_200));
    controllers.kill(0);
    controllers.on_disk(0, |rt| apply(rt, Damage::Cut));
    controllers.boot(0);
    controllers.world.run_for(Duration::from_secs(1));
    let why = format!("{:?}", controllers.outcomes[0]);
    assert!(
        why.contains("was synced up to") && why.contains("remove /data/odradek-metadata-end"),
        "{why}"
    );
    assert_eq!(controllers.count_files(0, "-stray"), 0);
    controllers.kill(0);
    let remove =
        |rt: Rt| async move { rt.remove_file(Path::new("/data/odradek-metadata-end")).await };
    controllers.on_disk(0, remove).expect("removed");
    controllers.boot(0);
    assert_eq!(controllers.leader().0, 0);
}

#[test]
fn a_leader_whose_log_fails_hands_over_and_stops() {
    let controllers = Controllers::start_with(6, 3, &["odradek.journal.bytes=0"]);
    let [leader, other, _] = controllers.settled();
    let (before, dir) = (controllers.epoch(other), Path::new(DIR));
    controllers.world.fail_next(controllers.nodes[leader], dir, DiskOp::Write, libc::EIO);
    // The leader's next write, which fails, comes within half a second.
    controllers.world.run_for(Duration::from_millis(1_500));
    assert_eq!(controllers.epoch(other), before + 1);
    assert_matches!(*controllers.outcomes[leader].borrow(), Some(Err(_)));
}

#[test]
fn a_former_leader_is_found_at_its_new_address() {
    let mut controllers = Controllers::start(8, 3);
    controllers.upgrade();
    let [moved, ..] = controllers.settled();
    controllers.kill(moved);
    let [next, ..] = controllers.settled();
    controllers.ports[moved] = 9094;
    controllers.boot(moved);
    controllers.settled();
    let before = controllers.epoch(moved);
    controllers.kill(next);
    controllers.settled();
    assert_eq!(controllers.epoch(moved), before + 1);
}

#[test]
fn a_voter_whose_connections_are_refused_unseats_nobody() {
    let controllers = Controllers::start(9, 3);
    let [leader, rejected, other] = controllers.settled();
    let before = controllers.epoch(leader);
    let nodes = &controllers.nodes;
    for to in [leader, other] {
        controllers.world.refuse(nodes[rejected], nodes[to]);
        controllers.world.reset_connections(nodes[rejected], nodes[to]);
        controllers.world.run_for(Duration::from_secs(10));
        assert_eq!([leader, rejected].map(|node| controllers.epoch(node)), [before; 2]);
    }
}

const DIR: &str = "/data/__cluster_metadata-0";
const STATE: &str = "quorum-state";
/// Settings that make the log start after a snapshot, and turn off the journal, which would repair
/// a damaged log end.
const WITH_SNAPSHOTS: &[&str] = &[
    "metadata.log.max.record.bytes.between.snapshots=700",
    "metadata.max.retention.bytes=1",
    "odradek.journal.bytes=0",
];
