//! A replica begins behind the remote segments, and then serves them as the leader.

use rdkafka::admin::{NewTopic, TopicReplication};
use rdkafka::consumer::Consumer as _;

use super::any_store::Store;
use super::{
    RECORD_BYTES, TIERED, assert_records, await_offload, borrowed, fill, local_segments, metric,
    odradek, settings,
};
use crate::support::bucket::Bucket;
use crate::support::client::{self, ENDLESS, LIMIT, Record};
use crate::support::cluster::Cluster;
use crate::support::eventually;

pub(super) fn create_on_first(cluster: &Cluster, configs: &[(&str, &str)]) {
    let topic = NewTopic::new("history", 1, TopicReplication::Variable(&[&[1]]));
    let topic = configs.iter().fold(topic, |topic, (key, value)| topic.set(key, value));
    client::create_in_cluster(&cluster.addresses(), &topic);
}

#[test]
fn a_new_or_returning_replica_copies_only_the_tail() {
    if !Bucket::is_available() {
        return;
    }
    let bucket = Bucket::start();
    let mut cluster = Cluster::start(&borrowed(&settings(&bucket, &[])));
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

#[test]
fn remote_segments_that_an_unclean_election_has_lost_stay_invisible() {
    let store = Store::start();
    let sweeps = "odradek.tier.sweep.interval.ms=500";
    let mut cluster = Cluster::start(&borrowed(&store.settings(&[sweeps])));
    let addresses = cluster.addresses();
    let topic = NewTopic::new("history", 1, TopicReplication::Variable(&[&[1, 2]]));
    let topic = TIERED.iter().fold(topic, |topic, (key, value)| topic.set(key, value));
    client::create_in_cluster(&addresses, &topic.set("min.insync.replicas", "1"));
    fill(&addresses, "history", 0..150);
    await_offload(&cluster.brokers[1], "history");
    assert!(cluster.brokers[1].stop().success());
    let lost = vec![Record::of(vec![b'!'; RECORD_BYTES]).to(0); 300];
    let small_batches = [&ENDLESS[..], &[("batch.size", "100000")]].concat();
    client::produce(&addresses, &small_batches, "history", &lost);
    assert!(await_offload(&cluster.brokers[0], "history") > 300);

    cluster.brokers[0].kill();
    cluster.brokers[1].restart();
    let second = cluster.brokers[1].address().to_owned();
    odradek(&second, "topic alter history --config unclean.leader.election.enable=true")
        .expect_success();
    fill(&second, "history", 150..600);
    assert!(await_offload(&cluster.brokers[1], "history") > 450);
    assert_records(&second, "history", 0..600);

    cluster.brokers[0].restart();
    eventually("the former leader is in sync", LIMIT, || {
        let metadata =
            client::consumer(&second, &[]).fetch_metadata(Some("history"), LIMIT).ok()?;
        (metadata.topics().first()?.partitions().first()?.isr().len() == 2).then_some(())
    });
    assert!(cluster.brokers[0].log().contains("the leader lacks the committed offsets 150 to"));
    assert!(cluster.brokers[1].stop().success());
    assert_records(cluster.brokers[0].address(), "history", 0..600);
}
