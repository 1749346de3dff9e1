//! A deleted topic comes back on brokers that were away, or have lost their copies.

use std::path::Path;

use engine::ids::BrokerId;
use wire::api_key::ApiKey;
use wire::cursor::Cursor;
use wire::error_code::ErrorCode;
use wire::msg::manage_tier::{ManageTierRequest, ManageTierResponse, action};

use super::{Cluster, SECOND, SOON, has_left, state};
use crate::tests::undelete::{delete, request, trouble};

impl Cluster {
    fn delete(&self, via: usize) {
        assert_eq!(self.client(via, async |mut it| delete(&mut it, "t").await), ErrorCode::NONE);
        self.world.run_for(SECOND);
    }

    fn job(&self, via: usize, action: i8) -> String {
        self.run_job(via, request(action, "t"))
    }

    fn undelete_with_gaps(&self) -> String {
        self.run_job(1, ManageTierRequest { keeps_gaps: true, ..request(action::UNDELETE, "t") })
    }

    fn run_job(&self, via: usize, mut request: ManageTierRequest) -> String {
        self.world.client_rt().fill_random(&mut request.job_id.0);
        self.client(via, async move |mut client| {
            loop {
                let read =
                    |cur: &mut Cursor<'_>| ManageTierResponse::decode(cur, 0).expect("valid");
                let report = client.call(ApiKey::ManageTier, 0, &request, read).await;
                if let Some(report) = report.filter(|it| it.is_done) {
                    return trouble(&report);
                }
            }
        })
    }

    fn dirs_of_t(&self, node: usize) -> Vec<String> {
        let entries = self.on_disk(node, async |rt| rt.list_dir(Path::new("/data")).await);
        let names = entries.into_iter().filter_map(|it| it.name.into_string().ok());
        names.filter(|it| it.starts_with("t-0")).collect()
    }

    fn lose_copy(&self, node: usize) {
        let path = Path::new("/data").join(&self.dirs_of_t(node)[0]);
        self.on_disk(node, async move |rt| rt.remove_dir_all(&path).await);
    }
}

const KEEP_ALL: &str = "log.retention.ms=-1";

#[test]
fn a_replica_that_was_behind_at_the_deletion_never_leads() {
    let mut cluster = Cluster::start(&[KEEP_ALL]);
    assert_eq!(cluster.produce(1, "record"), ErrorCode::NONE);
    cluster.kill(1);
    cluster.expect(SOON, |it| has_left(it, 1));
    cluster.world.run_for(SECOND);
    let leader = usize::try_from(state().leader.expect("there is one").0).expect("positive");
    (0..3).for_each(|_| assert_eq!(cluster.produce(leader, "record"), ErrorCode::NONE));
    cluster.delete(2);
    cluster.kill(3);
    cluster.boot(1);
    assert!(cluster.job(1, action::UNDELETE).contains("do not respond; start 3"));
    cluster.boot(3);
    assert_eq!(cluster.job(1, action::UNDELETE), "");
    assert_ne!(state().leader, Some(BrokerId(1)));
    cluster.expect_all_records();
    assert!([2, 3].map(|it| cluster.segment(it)).iter().all(|it| *it == cluster.segment(1)));
}

#[test]
fn one_copy_of_the_isr_is_enough_and_none_is_not() {
    for lost in [2, 3] {
        let cluster = Cluster::start(&[KEEP_ALL]).filled();
        cluster.delete(1);
        (1..=lost).for_each(|node| cluster.lose_copy(node));
        let trouble = cluster.job(1, action::UNDELETE);
        if lost == 3 {
            assert!(
                trouble.contains("no broker that was in sync still has partition 0"),
                "{trouble}"
            );
        } else {
            assert_eq!((&*trouble, state().leader), ("", Some(BrokerId(3))));
            cluster.expect_all_records();
        }
    }
}

#[test]
fn a_broker_without_metadata_removes_no_replica_for_space() {
    let mut cluster = Cluster::start(&[KEEP_ALL]);
    assert_eq!(cluster.produce(1, "x".repeat(900_000).leak()), ErrorCode::NONE);
    cluster.delete(1);
    let data = Path::new("/data");
    let space = cluster.on_disk(1, async move |rt| rt.space(data).await);
    (0..=1).for_each(|node| cluster.kill(node));
    let used = space.total_bytes - space.free_bytes;
    cluster.world.set_disk(cluster.machines[1], data, |it| it.total_bytes = used + 1_000_000);
    cluster.launch(1);
    cluster.world.run_for(30 * SECOND);
    assert_eq!(cluster.dirs_of_t(1).len(), 1);
    cluster.boot(0);
    cluster.world.run_for(30 * SECOND);
    assert_eq!(cluster.dirs_of_t(1), [""; 0]);
}

#[test]
fn keep_gaps_elects_what_is_left_of_a_lost_partition() {
    for has_checkpoints in [true, false] {
        let mut cluster = Cluster::start(&[KEEP_ALL]).filled();
        cluster.kill(3);
        cluster.expect(SOON, |it| has_left(it, 3));
        cluster.delete(1);
        (1..=2).for_each(|node| cluster.lose_copy(node));
        assert!(cluster.undelete_with_gaps().contains("start or remove 3"));
        if !has_checkpoints {
            let files = cluster.on_disk(3, async |rt| rt.list_dir(Path::new("/data")).await);
            let is_checkpoint =
                |name: &str| name.ends_with(".checkpoint") && name.starts_with("odradek-");
            let names = files.into_iter().filter_map(|it| it.name.into_string().ok());
            let names: Vec<_> = names.filter(|it| is_checkpoint(it)).collect();
            assert!(!names.is_empty());
            for path in names.into_iter().map(|it| Path::new("/data").join(it)) {
                cluster.on_disk(3, async move |rt| rt.remove_file(&path).await);
            }
        }
        cluster.boot(3);
        let problems = cluster.undelete_with_gaps();
        assert!(problems.contains("incomplete replica among broker 3"), "{problems}");
        assert_eq!(state().leader, Some(BrokerId(3)));
        cluster.expect_all_records();
    }
}

#[test]
fn keep_gaps_begins_a_partition_empty_that_all_brokers_have_lost() {
    let cluster = Cluster::start(&[KEEP_ALL]).filled();
    cluster.delete(1);
    (1..=3).for_each(|node| cluster.lose_copy(node));
    let problems = cluster.undelete_with_gaps();
    assert!(
        problems.contains("begins empty") && !problems.contains("does not serve"),
        "{problems}"
    );
    let leader = usize::try_from(state().leader.expect("there is one").0).expect("positive");
    assert_eq!((cluster.produce(leader, "record"), state().isr.len()), (ErrorCode::NONE, 3));
}

#[test]
fn a_broker_that_was_down_follows_an_undelete_and_a_purge() {
    for action in [action::UNDELETE, action::PURGE] {
        let mut cluster = Cluster::start(&[KEEP_ALL]).filled();
        cluster.kill(3);
        cluster.expect(SOON, |it| has_left(it, 3));
        cluster.delete(1);
        assert_eq!(cluster.job(1, action), "");
        cluster.boot(3);
        cluster.world.run_for(3 * SECOND);
        let left = if action == action::PURGE { vec![] } else { vec!["t-0"] };
        (1..=3).for_each(|node| assert_eq!(cluster.dirs_of_t(node), left));
        if action == action::UNDELETE {
            cluster.expect_all_records();
        }
    }
}
