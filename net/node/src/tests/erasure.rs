//! An erased record leaves every file of a node in time, without a further write.

use std::path::Path;
use std::time::Duration;

use engine::batch::{BatchBuilder, BatchOptions, NewRecord};
use engine::compress::Codecs;
use engine::rt::sim::Crash;
use wire::error_code::ErrorCode;
use wire::msg::describe_facts::{DescribeFactsRequest, section};

use super::{facts::facts, produce_batch};
use crate::testing::{Client, Whole};

/// The names of the files that have `text`.
fn holders(node: &Whole, text: &'static [u8]) -> Vec<String> {
    let files = node.world.files(node.node, Crash::Kill).files;
    let holding = files.iter().filter(|(_, it)| {
        it.image.blocks().any(|(_, block)| block.windows(text.len()).any(|it| it == text))
    });
    holding.map(|(path, _)| path.display().to_string()).collect()
}

#[test]
fn a_tombstone_erases_the_value_and_then_the_key_on_an_idle_partition() {
    let node =
        Whole::start(1, 1, &["odradek.journal.bytes=2097152", "metadata.max.idle.interval.ms=0"]);
    node.run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        let configs = [
            ("cleanup.policy", "compact"),
            ("max.compaction.lag.ms", "60000"),
            ("delete.retention.ms", "180000"),
        ];
        assert_eq!(client.create("people", 1, &configs).await, ErrorCode::NONE);
        for value in [Some(&b"the-value"[..]); 8].into_iter().chain([None]) {
            let mut batch = BatchBuilder::new(BatchOptions::default());
            let (timestamp, key) = (rt.wall_ms(), Some(&b"the-person"[..]));
            batch.push(&NewRecord { timestamp, key, value, ..NewRecord::default() });
            let batch = batch.build(&mut Codecs::default());
            assert_eq!(produce_batch(&mut client, "people", 0, &batch).await.0, ErrorCode::NONE);
        }
    });
    assert!(holders(&node, b"the-value").iter().any(|it| it.ends_with(".journal")));
    node.world.run_for(Duration::from_secs(180));
    assert_eq!((holders(&node, b"the-value"), holders(&node, b"the-person").len()), (vec![], 1));
    node.world.run_for(Duration::from_secs(180));
    assert_eq!(holders(&node, b"the-person"), [""; 0]);
}

#[test]
fn a_copy_that_was_set_aside_is_reported_before_it_is_deleted() {
    let node = Whole::start(1, 1, &["odradek.set.aside.retention.ms=40000"]);
    let reported = || {
        node.run(|rt, addr| async move {
            let request = DescribeFactsRequest { sections: section::NODE, ..Default::default() };
            facts(&mut Client::connect(&rt, addr).await, &request).await.node.set_aside
        })
    };
    let created = node
        .run(|rt, addr| async move { Client::connect(&rt, addr).await.create("t", 1, &[]).await });
    assert_eq!(created, ErrorCode::NONE);
    node.world.run_for(Duration::from_secs(1));
    let dirs = node.world.files(node.node, Crash::Kill).dirs;
    let dir = dirs.into_iter().find(|it| it.ends_with(Path::new("t-0"))).expect("it exists");
    let rt = node.world.rt(node.node, engine::ids::CoreId(0));
    let path = dir.join("00000000000000000000.log.truncated.aside.odradek");
    let own = rt.clone();
    rt.spawn("setting aside", async move { own.write_file(&path, b"the-value").await }).detach();
    node.world.run_for(Duration::from_secs(25));
    let left: Vec<_> = reported().iter().map(|it| (it.copies, it.bytes, it.left_ms > 0)).collect();
    assert_eq!((left, holders(&node, b"the-value").len()), (vec![(1, 9, true)], 1));
    node.world.run_for(Duration::from_secs(45));
    assert_eq!((reported().len(), holders(&node, b"the-value").len()), (0, 0));
}
