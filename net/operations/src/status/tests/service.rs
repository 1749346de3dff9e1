//! The verdict on brokers that others cannot reach, and on slow disks.

use wire::msg::describe_facts::{FollowerFacts, ReplicaFacts, UnreachableBroker, cause};

use super::{add_topic, cluster, facts_of, healthy, judge, kinds, led, may_stop};
use crate::survey::Survey;

fn cut(survey: &mut Survey, from: &[i32], broker_id: i32) {
    for id in from {
        let unreachable = UnreachableBroker { broker_id, error: "it is silent".into() };
        facts_of(survey, *id).node.unreachable.push(unreachable);
    }
}

#[test]
fn the_broker_that_others_cannot_reach_is_named_and_not_its_followers() {
    let mut survey = healthy();
    cut(&mut survey, &[2, 3], 1);
    let status = judge(&survey);
    assert_eq!((status.is_well(), kinds(&status)), (false, vec!["broker-unreachable"]));
    assert_eq!(status.problems[0].text, "brokers 2, 3 cannot reach broker 1: it is silent");

    // Kafka's controller lets the leader shrink the ISR.
    survey.cluster.topics[0].partitions[0].isr = vec![1];
    let silent =
        |broker| FollowerFacts { broker, cause: cause::NOT_FETCHING, ..Default::default() };
    led(&mut survey, ReplicaFacts { followers: vec![silent(2), silent(3)], ..Default::default() });
    let worst = judge(&survey).problems.remove(0);
    assert!(worst.text.ends_with("broker 2, which cannot reach the leader, broker 1"), "{worst:?}");
    assert!(worst.fix.contains("advertised.listeners of broker 1"), "{worst:?}");
}

#[test]
fn a_broker_that_reaches_no_other_is_named_itself() {
    let mut survey = healthy();
    cut(&mut survey, &[3], 1);
    cut(&mut survey, &[3], 2);
    let status = judge(&survey);
    assert_eq!(kinds(&status), ["broker-isolated"]);
    assert!(status.problems[0].text.starts_with("broker 3 cannot reach any"));
}

#[test]
fn a_broker_may_not_stop_if_only_an_unreachable_one_would_be_left() {
    let mut survey = cluster(3);
    add_topic(&mut survey, "pair", 1, &[&[2, 1]]);
    assert_eq!(may_stop(&judge(&survey)), [1, 2, 3]);
    cut(&mut survey, &[2, 3], 1);
    assert_eq!(may_stop(&judge(&survey)), [1, 3]);
}

#[test]
fn a_disk_is_slow_only_if_another_is_far_faster() {
    let slow = |times: [i64; 3]| {
        let mut survey = healthy();
        for (id, sync_us) in (1..).zip(times) {
            let node = &mut facts_of(&mut survey, id).node;
            (node.sync_us, node.sync_dir) = (sync_us, "/data".into());
        }
        judge(&survey).problems.into_iter().map(|it| it.text).collect::<Vec<_>>()
    };
    assert_eq!(
        slow([1_500, 3_000_000, -1]),
        ["the disk of node 2 is slow: a sync in /data takes 3000 ms, and 1.5 ms on node 1"]
    );
    for times in [[50, 90_000, 60], [900_000, 3_000_000, 800_000], [-1, 3_000_000, -1]] {
        assert_eq!(slow(times), [""; 0], "{times:?}");
    }
}
