//! A record that has left its log leaves the other files too, in time, and no other record is lost by that.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use config::TopicConfig;

use super::journal::{FILE, crash, journaled, lead_journaled};
use super::kit::*;
use super::restart::{on, world};
use crate::ids::{CoreId, LeaderEpoch, Offset, PartitionId};
use crate::log::dir::{AsideAges, AsideOwner};
use crate::partition::*;
use crate::rt::Rt;
use crate::rt::sim::{Crash, DiskOp};

const SECRET: u64 = 0x5a;
const DEADLINE: Duration = Duration::from_secs(180);
const HOUR: Duration = Duration::from_hours(1);

async fn has_secret(rt: &Rt, path: &Path) -> bool {
    let bytes = rt.read_file(path, 16 << 20).await.expect("the file stays");
    bytes.chunks(32).any(|it| *it == [SECRET as u8; 32])
}

async fn journal_has_secret(rt: &Rt) -> bool {
    has_secret(rt, &Path::new(ROOT).join(FILE)).await
}

/// Leaves the secret at the start and far inside of both halves.
async fn write_secrets(rt: &Rt, partition: &Rc<Partition>) {
    for _ in 0..40 {
        produce(partition, batch(SECRET, 1, 50_000)).await;
    }
    assert!(journal_has_secret(rt).await);
}

#[test]
fn old_frames_leave_the_journal_whether_it_is_idle_or_in_use() {
    for pause in [DEADLINE, Duration::from_secs(25), Duration::from_secs(1)] {
        let (world, node) = world(1);
        let count = on(&world, node, async move |rt| {
            let (kit, partition) = lead_journaled(&rt, 0).await;
            // The second time begins with a journal that has been wiped.
            for _ in 0..2 {
                write_secrets(&rt, &partition).await;
                let end = rt.now() + DEADLINE;
                while rt.now() < end {
                    rt.sleep(pause).await;
                    let commits = kit.cx.metrics.journal_commits.get();
                    produce(&partition, batch(1, 1, 700)).await;
                    assert_eq!(kit.cx.metrics.journal_commits.get(), commits + 1);
                }
                assert!(!journal_has_secret(&rt).await, "{pause:?}");
            }
            partition.offsets().log_end
        });
        crash(&world, node, Crash::PowerLoss);
        on(&world, node, async move |rt| {
            let partition = journaled(&rt).await.lead(TopicConfig::default(), 1).await;
            assert_eq!(partition.offsets().log_end, count);
        });
    }
}

#[test]
fn a_wiped_journal_is_left_alone() {
    let (world, node) = world(2);
    let _open = on(&world, node, async |rt| {
        let (kit, partition) = lead_journaled(&rt, 0).await;
        write_secrets(&rt, &partition).await;
        rt.sleep(DEADLINE).await;
        (kit, partition)
    });
    let writes = world.disk_ops(node, DiskOp::Write);
    world.run_for(HOUR);
    assert_eq!(world.disk_ops(node, DiskOp::Write), writes);
}

#[test]
fn old_frames_leave_the_journal_at_a_shutdown_and_at_the_start_after_a_crash() {
    for is_clean in [true, false] {
        let (world, node) = world(3);
        on(&world, node, async move |rt| {
            let (kit, partition) = lead_journaled(&rt, 0).await;
            write_secrets(&rt, &partition).await;
            if is_clean {
                partition.close().await.expect("closes");
                kit.stop(1).await;
                assert!(!journal_has_secret(&rt).await);
            }
        });
        crash(&world, node, Crash::PowerLoss);
        on(&world, node, async |rt| {
            let partition = journaled(&rt).await.lead(TopicConfig::default(), 1).await;
            assert_eq!(read_all(&partition, 0).await.len(), 41);
            assert!(!journal_has_secret(&rt).await);
        });
    }
}

#[test]
fn the_frames_that_an_earlier_release_has_left_at_its_shutdown_are_wiped() {
    let (world, node) = world(4);
    on(&world, node, async |rt| {
        let (kit, partition) = lead_journaled(&rt, 0).await;
        write_secrets(&rt, &partition).await;
        let path = Path::new(ROOT).join(FILE);
        let mut old = rt.read_file(&path, 16 << 20).await.expect("readable");
        partition.close().await.expect("closes");
        kit.stop(1).await;
        // That release only cleared the state in both heads.
        for head in [0, old.len() / 2] {
            old[head + 6] = 0;
            let crc = crc32fast::hash(&old[head..head + 40]);
            old[head + 40..head + 44].copy_from_slice(&crc.to_le_bytes());
        }
        rt.write_file(&path, &old).await.expect("writable");
    });
    crash(&world, node, Crash::Kill);
    on(&world, node, async |rt| {
        drop(journaled(&rt).await);
        assert!(!journal_has_secret(&rt).await);
    });
}

#[test]
fn a_crash_at_any_write_of_a_wipe_loses_nothing_and_revives_nothing() {
    for (step, kind) in (1..=14).zip([Crash::PowerLoss, Crash::Kill].into_iter().cycle()) {
        let (world, node) = world(step);
        let is_idle = Rc::new(Cell::new(false));
        let reported = Rc::clone(&is_idle);
        world.start_core(node, CoreId(0), async move |rt: Rt| {
            let (_kit, partition) = lead_journaled(&rt, 0).await;
            for tag in 1..25 {
                produce(&partition, batch(tag, 1, 50_000)).await;
            }
            // One half has frames that only the other half cancels.
            partition.become_follower(FollowerSpec { epoch: LeaderEpoch(1) });
            partition.truncate_to(partition.leader_epoch(), Offset(2)).await.expect("cut");
            partition.become_leader(alone(2)).expect("a new epoch");
            produce(&partition, batch(77, 1, 90_000)).await;
            rt.sleep(Duration::from_secs(40)).await;
            reported.set(true);
            rt.sleep(HOUR).await;
        });
        assert!(world.run_until(DEADLINE, || is_idle.get()));
        let last = world.disk_ops(node, DiskOp::Write) + step;
        let is_reached = world.run_until(DEADLINE, || world.disk_ops(node, DiskOp::Write) >= last);
        assert!(is_reached || step > 7, "step {step}");
        crash(&world, node, kind);
        on(&world, node, async move |rt| {
            let partition = journaled(&rt).await.lead(TopicConfig::default(), 3).await;
            let found: Vec<_> = read_all(&partition, 0).await.iter().map(|it| it.2).collect();
            assert_eq!(found, [0, 1, 77], "step {step}");
        });
    }
}

#[test]
fn an_idle_log_whose_records_are_all_deleted_drops_its_last_segment() {
    let (world, node) = world(5);
    on(&world, node, async |rt| {
        let config = TopicConfig { retention_ms: None, ..TopicConfig::default() };
        let partition = Kit::start(&rt).await.lead(config, 0).await;
        produce(&partition, batch(SECRET, 1, 700)).await;
        partition.delete_records(Offset(-1)).await.expect("deleted");
        partition.housekeep(0).await.expect("done");
        let first = partition_dir().join("00000000000000000000.log");
        assert!(!rt.exists(&first).await.expect("readable"));
        assert_eq!(produce(&partition, batch(1, 1, 700)).await.last, Offset(1));
    });
}

#[test]
fn what_is_set_aside_goes_after_its_time_unless_an_operator_may_need_it() {
    const UNIQUE: &str = "0123456789abcdef0123456789abcdef";
    let (world, node) = world(6);
    on(&world, node, async |rt| {
        let kit = Kit::start(&rt).await;
        let expiring = [
            "t-0/00000000000000000000.log.truncated.aside.odradek".to_owned(),
            "t-0/00000000000000000005.log.cut-3.aside.odradek".to_owned(),
            format!("gone-1.{UNIQUE}-stray/00000000000000000000.log"),
            "odradek-core-0.journal.damaged-1.aside.odradek".to_owned(),
            format!("odradek-unreplayed-{TOPIC}-0.journal"),
        ];
        let staying = [
            "ill-0/00000000000000000000.log.from-0.aside.odradek".to_owned(),
            "t-0/00000000000000000000.log".to_owned(),
            format!("__cluster_metadata-0.{UNIQUE}-stray/00000000000000000000.log"),
        ];
        let paths: Vec<PathBuf> =
            expiring.iter().chain(&staying).map(|it| Path::new(ROOT).join(it)).collect();
        for path in &paths {
            rt.create_dir_all(path.parent().expect("a directory")).await.expect("writable");
            rt.write_file(path, b"secret").await.expect("writable");
        }
        let ill = AsideOwner::Partition("ill".to_owned(), PartitionId(0));
        // The time before a copy is found does not count, and each round is another run of the node.
        for (hours, copies, oldest) in
            [(9, 6, Some(Duration::ZERO)), (1, 6, Some(HOUR)), (1, 1, None)]
        {
            let (mut ages, awaited) = (AsideAges::default(), |owner: &AsideOwner| *owner == ill);
            let left =
                ages.advance(&kit.dir, hours * HOUR, 2 * HOUR, &awaited).await.expect("listed");
            assert_eq!((left.copies, left.waiting, left.oldest), (copies, 1, oldest));
            kit.dir.remove_due().await;
            for (nth, path) in paths.iter().enumerate() {
                let stays = copies == 6 || nth >= expiring.len();
                assert_eq!(rt.exists(path).await.unwrap_or(false), stays, "{path:?}");
            }
        }
    });
}
