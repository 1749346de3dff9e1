//! Segments that could not be uploaded have filled the disk.

use super::{PROMPT, TIERED, assert_records, fill, local_segments, metric, odradek};
use crate::support::broker::{Broker, data_of, home};
use crate::support::client::{LIMIT, create_topic};
use crate::support::small_disk::SmallDisk;
use crate::support::{eventually, skip};

#[test]
fn uploads_resume_on_a_full_disk() {
    let (home, store) = (home(), home());
    let data = data_of(&home);
    std::fs::create_dir(&data).expect("writable");
    let Some(mounted) = SmallDisk::mount(&data, 128) else { return skip("mounting needs root") };
    let url = format!("odradek.tier.url=file://{}", store.path().display());
    let broker = Broker::on(home, &[PROMPT[0], PROMPT[1], &url, "odradek.journal.bytes=4194304"]);
    // Declared after the broker, so that it is unmounted before the broker's home is removed.
    let disk = mounted;
    let address = broker.address();
    let alter = |is_disabled: bool| {
        let line = format!("topic alter history --config remote.log.copy.disable={is_disabled}");
        odradek(address, &line).expect_success();
    };
    create_topic(address, "history", 1, &[TIERED[0], TIERED[1], TIERED[3]]);
    fill(address, "history", 0..150);
    eventually("the first segment is uploaded", LIMIT, || {
        (metric(&broker, "odradek_tier_uploaded_segments_total") == 1).then_some(())
    });
    alter(true);
    fill(address, "history", 150..3_000);
    eventually("the idle files have given up their preallocated space", LIMIT, || {
        let files = (0..2).map(|it| data.join(format!("__remote_log_metadata-{it}/{:020}.log", 0)));
        files.filter_map(|it| it.metadata().ok()).all(|it| it.len() < 4_096).then_some(())
    });
    assert!(local_segments(&data, "history").len() > 25);
    disk.fill();
    alter(false);
    // The topic has no local retention, but uploaded segments leave a nearly full disk.
    eventually("the uploads have caught up", LIMIT, || {
        disk.fill();
        (local_segments(&data, "history").len() == 1).then_some(())
    });
    assert!(broker.log().contains("__remote_log_metadata uses its reserve"));
    assert_records(address, "history", 0..3_000);
}
