//! Topologies, their partition counts, and their internal topics.

use std::assert_matches;

use wire::record::group::streams::CopartitionGroup;

use super::*;

fn with(subtopologies: Vec<Subtopology>) -> StreamsHeartbeat {
    StreamsHeartbeat { topology: Some(StreamsTopology { epoch: 0, subtopologies }), ..joins("a") }
}

fn writes(id: &str, source: &str, sink: &str) -> Subtopology {
    Subtopology { repartition_sink_topics: vec![sink.into()], ..subtopology(id, &[source]) }
}

/// A subtopology with the changelog `log`, all of whose inputs are copartitioned.
fn joining(id: &str, sources: &[&str], repartitioned: Vec<TopicInfo>) -> Subtopology {
    let all = |len: usize| (0..).take(len).collect();
    let group = CopartitionGroup {
        source_topics: all(sources.len()),
        source_topic_regex: Vec::new(),
        repartition_source_topics: all(repartitioned.len()),
    };
    Subtopology {
        repartition_source_topics: repartitioned,
        state_changelog_topics: vec![topic("log", 0)],
        copartition_groups: vec![group],
        ..subtopology(id, sources)
    }
}

/// The internal topics to create where `two` and `five` have so many partitions, or the status.
fn derived(subtopologies: Vec<Subtopology>) -> Result<Vec<(String, i32)>, StatusCode> {
    let mut world = World::new();
    world.topics.set("two", 2);
    world.topics.set("five", 5);
    let outcome = accepted(&mut world, with(subtopologies));
    assert_eq!(described(&world).state, "NotReady");
    match codes(&outcome)[..] {
        [StatusCode::MissingInternalTopics] => {
            Ok(outcome.missing_topics.into_iter().map(|it| (it.name, it.partitions)).collect())
        }
        [other] => Err(other),
        _ => panic!("{outcome:?}"),
    }
}

#[test]
fn partition_counts_follow_from_writers_and_copartitioning() {
    let counts = |all: &[(&str, i32)]| Ok(all.iter().map(|it| (it.0.to_owned(), it.1)).collect());
    let (r, s) = (|count| topic("r", count), |count| topic("s", count));
    let both = |last| vec![writes("0", "two", "r"), writes("1", "five", "s"), last];
    let largest = both(joining("2", &[], vec![r(0), s(0)]));
    assert_eq!(derived(largest), counts(&[("log", 5), ("r", 5), ("s", 5)]));
    let fixed = both(joining("2", &[], vec![r(3), s(0)]));
    assert_eq!(derived(fixed), counts(&[("log", 3), ("r", 3), ("s", 3)]));
    let source = vec![writes("0", "five", "r"), joining("1", &["two"], vec![r(0)])];
    assert_eq!(derived(source), counts(&[("log", 2), ("r", 2)]));
    let relay =
        Subtopology { repartition_sink_topics: vec!["s".into()], ..joining("1", &[], vec![r(0)]) };
    let backwards = vec![joining("0", &[], vec![s(0)]), relay, writes("2", "five", "r")];
    assert_eq!(derived(backwards), counts(&[("log", 5), ("r", 5), ("s", 5)]));
    for conflict in [
        both(joining("2", &[], vec![r(3), s(4)])),
        both(joining("2", &["two"], vec![r(3)])),
        vec![joining("0", &["two", "five"], Vec::new())],
        vec![joining("0", &[], vec![r(i32::MAX)])],
    ] {
        assert_eq!(derived(conflict), Err(StatusCode::IncorrectlyPartitionedTopics));
    }
    assert_eq!(derived(vec![subtopology("0", &["none"])]), Err(StatusCode::MissingSourceTopics));
}

#[test]
fn topologies_that_can_never_work_are_rejected_and_not_stored() {
    let mut world = world_with(1);
    let looping = Subtopology {
        repartition_sink_topics: vec!["r".into()],
        ..joining("0", &[], vec![topic("r", 0)])
    };
    let valid = || joining("0", &["in"], Vec::new());
    for subtopologies in [
        vec![looping],
        vec![joining("0", &["in"], vec![topic("unwritten", 0)])],
        vec![joining("0", &["in"], vec![topic("r", -1)])],
        vec![valid(), valid()],
        vec![subtopology("0", &[])],
        vec![subtopology(&"0".repeat(256), &["in"])],
        vec![subtopology("0", &["in", "in"])],
        vec![writes("0", "in", "r"), joining("1", &[], vec![topic("r", 0), topic("r", 0)])],
        vec![Subtopology { state_changelog_topics: vec![topic("log", 1)], ..valid() }],
        vec![Subtopology {
            copartition_groups: joining("0", &["a", "b"], vec![]).copartition_groups,
            ..valid()
        }],
    ] {
        assert_eq!(rejected(&mut world, with(subtopologies)), GroupError::InvalidTopology);
    }
    assert_eq!((world.log.len(), world.memory.used()), (0, 0));
    let longest_id = with(vec![subtopology(&"0".repeat(255), &["in"])]);
    assert_eq!(codes(&accepted(&mut world, longest_id)), []);
}

#[test]
fn the_first_topology_stays_until_the_group_is_deleted() {
    let mut world = world_with(1);
    let of = |epoch, member, ids: [&str; 2]| {
        let subtopologies = ids.map(|id| subtopology(id, &["in"])).to_vec();
        StreamsHeartbeat {
            topology: Some(StreamsTopology { epoch, subtopologies }),
            ..joins(member)
        }
    };
    accepted(&mut world, of(1, "a", ["0", "1"]));
    world.crash();
    assert_eq!(codes(&accepted(&mut world, of(1, "b", ["1", "0"]))), []);
    assert_eq!(codes(&accepted(&mut world, of(0, "c", ["0", "2"]))), [StatusCode::StaleTopology]);
    for member in ["a", "b", "c"] {
        accepted(&mut world, beats(member, -1));
    }
    for other in [of(1, "d", ["0", "2"]), of(2, "d", ["0", "1"])] {
        assert_matches!(rejected(&mut world, other), GroupError::InvalidRequest(_));
    }
    world.delete();
    accepted(&mut world, of(1, "d", ["0", "2"]));
}

#[test]
fn tasks_are_assigned_only_while_all_topics_are_right() {
    let mut world = World::new();
    let first = accepted(&mut world, joins("a"));
    assert_eq!(first.statuses[0].detail, "Source topics in are missing.");
    world.topics.set("in", 2);
    assert_eq!(accepted(&mut world, beats("a", 2)).missing_topics, [topic("log", 2)]);
    world.topics.set("log", 2);
    assert_eq!(epoch_and_tasks(&mut world, beats("a", 3)), (4, Some(tasks(&[0, 1], &[]))));
    let topology = described(&world).topology.expect("it has one");
    assert_eq!(topology.subtopologies[0].state_changelog_topics, [topic("log", 2)]);
    world.topics.set("other", 1);
    assert_eq!(epoch_and_tasks(&mut world, beats("a", 4)), (4, None));
    world.topics.set("in", 3);
    let grown = accepted(&mut world, beats("a", 4));
    assert_eq!(codes(&grown), [StatusCode::IncorrectlyPartitionedTopics]);
    assert_eq!(grown.tasks, Some(tasks(&[], &[])));
}

#[test]
fn one_member_at_a_time_creates_topics_and_all_see_its_failure() {
    let mut world = World::new();
    world.topics.set("in", 2);
    accepted(&mut world, joins("a"));
    assert!(world.shard.begin_streams_creation(world.now, "g"));
    world.pass(Duration::from_secs(5));
    assert!(!world.shard.begin_streams_creation(world.now, "g"));
    world.shard.streams_creation_ended(world.now, "g", Some("log (no brokers)".into()));
    let status = accepted(&mut world, joins("b")).statuses.remove(0);
    assert_eq!(
        status.detail,
        "Internal topics are missing: log; Creation failed: log (no brokers)."
    );
    world.pass(Duration::from_secs(1));
    assert!(world.shard.begin_streams_creation(world.now, "g"));
    assert!(!world.shard.begin_streams_creation(world.now, "unknown"));
}
