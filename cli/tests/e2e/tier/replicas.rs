//! A replica begins behind the remote segments, and then serves them as the leader.

use std::time::Instant;

use rdkafka::admin::{NewTopic, TopicReplication};

use super::{
    TIERED, assert_records, await_offload, borrowed, fill, local_segments, metric, odradek,
    settings,
};
use crate::support::client::{self, ENDLESS, LIMIT, Producer, Record};
use crate::support::cluster::Cluster;
use crate::support::minio::Minio;
use crate::support::{broker::home, eventually};

fn create_on_first(cluster: &Cluster, configs: &[(&str, &str)]) {
    let topic = NewTopic::new("history", 1, TopicReplication::Variable(&[&[1]]));
    let topic = configs.iter().fold(topic, |topic, (key, value)| topic.set(key, value));
    client::create_in_cluster(&cluster.addresses(), &topic);
}

#[test]
fn a_new_or_returning_replica_copies_only_the_tail() {
    if !Minio::is_available() {
        return;
    }
    let minio = Minio::start();
    let mut cluster = Cluster::start(&borrowed(&settings(&minio, &[])));
    let addresses = cluster.addresses();
    create_on_first(&cluster, &TIERED);
    fill(&addresses, "history", 0..400);
    let local_start = await_offload(&cluster.brokers[0], "history");
    odradek(&addresses, "topic alter history --replication-factor 3 --yes").expect_success();
    for follower in &cluster.brokers[1..] {
        assert_eq!(local_segments(&follower.data(), "history"), [local_start]);
        assert_eq!(metric(follower, "odradek_tier_joins_total"), 1);
    }
    // The leader drops the records that would continue this replica's log.
    assert!(cluster.brokers[2].stop().success());
    fill(&addresses, "history", 400..800);
    let local_start = await_offload(&cluster.brokers[0], "history");
    assert!(local_start > 600);
    cluster.brokers[2].restart();
    cluster.in_sync("history");
    assert_eq!(local_segments(&cluster.brokers[2].data(), "history"), [local_start]);
    // Each of the two then leads.
    for (stopped, end) in [(0, 950), (1, 1100)] {
        assert!(cluster.brokers[stopped].stop().success());
        let last = cluster.brokers[2].address().to_owned();
        fill(&last, "history", end - 150..end);
        assert_records(&last, "history", 0..end);
        cluster.brokers[stopped].restart();
        cluster.in_sync("history");
    }
}

/// A figure of perf/CLUSTERS.md. `ODRADEK_HISTORY_GIB` changes the size.
#[test]
fn figure_a_replica_joins_a_long_history() {
    if !crate::figures::is_wanted() {
        return;
    }
    let gib = crate::kill_brokers::number("ODRADEK_HISTORY_GIB").unwrap_or(10);
    let bucket = home();
    let url = format!("odradek.tier.url=file://{}", bucket.path().display());
    let cluster = Cluster::start(&[&super::PROMPT[..], &[&*url]].concat());
    let addresses = cluster.addresses();
    create_on_first(&cluster, &[TIERED[0], TIERED[2], TIERED[3]]);
    let producer = Producer::new(&addresses, &ENDLESS);
    let records = vec![Record::of(vec![7; 1 << 19]).to(0); 128];
    // Half a segment more, which is the average tail.
    for _ in 0..=gib * 16 {
        assert!(producer.send_all("history", &records).iter().all(Result::is_ok));
    }
    await_offload(&cluster.brokers[0], "history");
    let began = Instant::now();
    odradek(&addresses, "topic alter history --replication-factor 2 --yes").expect_success();
    println!("a replica of {gib} GiB of history is in sync after {:.2?}", began.elapsed());
    let joins = || cluster.brokers.iter().map(|it| metric(it, "odradek_tier_joins_total"));
    eventually("the join is counted", LIMIT, || (joins().sum::<u64>() == 1).then_some(()));
}
