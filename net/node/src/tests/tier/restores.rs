//! A restore brings no deleted record back, and deletes none before the operator has agreed.

use replication::controller::tier::RETENTION_HOLD;
use wire::msg::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsResponse, DeleteRecordsTopic,
};

use super::*;
use crate::tests::configs::alter;

fn delete_before(node: &Whole, offset: i64) -> ErrorCode {
    with_client(node, async move |client| {
        let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset }].into();
        let topics = vec![DeleteRecordsTopic { name: "t", partitions }].into();
        let request = DeleteRecordsRequest { topics, timeout_ms: 3_000 };
        let code = client.call(ApiKey::DeleteRecords, 2, &request, |cur| {
            let response = DeleteRecordsResponse::decode(cur, 2).expect("a response");
            let partition = response.topics.first().and_then(|it| it.partitions.first());
            ErrorCode(partition.expect("it is listed").error_code)
        });
        code.await.expect("a response")
    })
}

/// A new node that has restored a copy of the bucket.
fn restored(old: &Whole) -> Whole {
    let new = start(&[]);
    for key in old.world.bucket().keys() {
        new.world.bucket().insert(&key, &old.world.bucket().object(&key).expect("it is listed"));
    }
    let request =
        ManageTierRequest { action: action::RESTORE, is_drill: true, ..Default::default() };
    let done = manage(&new, request);
    assert!(done.error_code == 0 && done.findings.iter().all(|it| !it.is_problem), "{done:?}");
    new
}

fn has(node: &Whole, offset: i64) -> bool {
    with_client(node, async move |client| fetch(client, "t", 0, offset, 500).await.0.is_ok())
}

#[test]
fn deleted_records_stay_deleted_although_their_segments_and_the_backup_have_them() {
    let old = start(&[]);
    create(&old, "t", NO_LOCAL);
    fill(&old, "t", 5, 0);
    fail(&old, |_| Some(StoreErrorKind::Transient));
    assert_eq!(delete_before(&old, 1), ErrorCode::REQUEST_TIMED_OUT);
    fail(&old, |_| None);
    // The segments are deleted only afterwards.
    let segments: Vec<_> = old
        .world
        .bucket()
        .keys()
        .into_iter()
        .map(|key| (old.world.bucket().object(&key), key))
        .collect();
    assert_eq!(delete_before(&old, 2), ErrorCode::NONE);
    for (object, key) in &segments {
        old.world.bucket().insert(key, object.as_ref().expect("it is listed"));
    }
    let starts = || old.world.bucket().keys().iter().filter(|key| key.contains("/start-")).count();
    let new = restored(&old);
    assert_eq!((starts(), has(&new, 1), has(&new, 2)), (1, false, true));
    manage(&old, ManageTierRequest { action: action::BACKUP, ..Default::default() });
    assert_eq!((starts(), has(&restored(&old), 1)), (0, false));
}

#[test]
fn restored_records_expire_only_when_the_operator_ends_the_hold() {
    let old = start(&[]);
    let configs = [
        ("remote.storage.enable", "true"),
        ("internal.segment.bytes", "30000"),
        ("retention.ms", "3600000"),
    ];
    with_client(&old, async move |client| client.create("t", 1, &configs).await);
    fill(&old, "t", 3, 0);
    let new = restored(&old);
    new.world.jump_wall_clock(new.node, 48 * HOUR_MS);
    wait(&new, 40);
    assert!(has(&new, 0));
    let ended =
        with_client(&new, async |it| alter(it, (4, ""), (RETENTION_HOLD, 1, None), false).await);
    wait(&new, 10);
    assert_eq!((ended.0, has(&new, 0)), (ErrorCode::NONE, false));
}
