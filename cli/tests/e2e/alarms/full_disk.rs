//! A node on a small file system, which fills up.

use rdkafka::consumer::{CommitMode, Consumer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

use super::recording::{Moment, Recording};
use super::{LIMIT, odradek};
use crate::admin_port::scrape;
use crate::support::broker::{self, Broker};
use crate::support::client::{self, Record};
use crate::support::eventually;
use crate::support::needs::skip_without_root;
use crate::support::small_disk::SmallDisk;

#[test]
fn a_node_starts_on_a_full_disk_and_the_operator_frees_it() {
    let home = broker::home();
    let data = broker::data_of(&home);
    std::fs::create_dir(&data).expect("writable");
    let Some(mounted) = SmallDisk::mount(&data, 64) else { return skip_without_root() };
    let settings = [
        "odradek.journal.bytes=4194304",
        "offsets.topic.num.partitions=1",
        "log.segment.delete.delay.ms=0",
        "log.retention.check.interval.ms=200",
    ];
    let mut node = Broker::on(home, &settings);
    // Declared after the node, so that it is unmounted before the node's home is removed.
    let disk = mounted;
    let address = node.address().to_owned();
    let mut record = Record::of(vec![b'x'; 100_000]).to(0);
    record.timestamp_ms = Some(1_000_000);
    for topic in ["deleted", "shortened"] {
        client::create_topic(&address, topic, 1, &[("retention.ms", "-1")]);
        client::produce(&address, &[], topic, &vec![record.clone(); 50]);
    }
    let moment = |scraped| {
        let mut moment = Moment::default();
        moment.add(1, Some(scraped));
        moment
    };
    let mut recording = Recording::new(moment(scrape(node.admin())));
    let mut offsets = TopicPartitionList::new();
    offsets.add_partition_offset("shortened", 0, Offset::Offset(1)).expect("an offset");
    let consumer = client::consumer(&address, &[("group.id", "stuck")]);
    eventually("committed", LIMIT, || consumer.commit(&offsets, CommitMode::Sync).ok());
    drop(consumer);

    node.kill();
    disk.fill();
    node.restart();
    assert!(node.log().contains("the metadata log uses its reserve"));
    // The start has released some of the reserve, and removed the journal.
    disk.fill();
    let admin = node.admin();
    let free = format!("odradek_disk_free_bytes{{path=\"{}\"}}", data.display());
    let full = eventually("the group is loaded", LIMIT, || {
        let scraped = Some(scrape(admin)).filter(|it| it[&free] < 1e6)?;
        let age = *scraped.get(r#"odradek_lag_seconds{group="stuck",topic="shortened"}"#)?;
        (age > 1e9).then_some(scraped)
    });
    let alerts = ["DiskLow", "DiskFull", "DiskFilling", "GroupBehind"];
    recording.fires("the disk is full, and a group is stuck", &moment(full), &alerts);

    let shorten = ["config", "alter", "--topic", "shortened", "--set", "retention.ms=1000"];
    for command in [&["topic", "delete", "deleted"][..], &shorten] {
        disk.fill();
        eventually("the metrics show it", LIMIT, || (scrape(admin)[&free] < 3e6).then_some(()));
        odradek(&address, command);
        eventually("there is room", LIMIT, || (scrape(admin)[&free] > 3e6).then_some(()));
    }
    client::produce(&address, &[], "shortened", &[Record::of("again").to(0)]);
    recording.check("disk");
}
