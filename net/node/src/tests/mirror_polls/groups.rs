//! Groups of each type, before and after a failover and a failback.

use wire::mirror_facts::problem;
use wire::msg::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic, AlterShareGroupOffsetsResponse,
};
use wire::msg::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use wire::msg::copy_groups::{CopiedGroup, CopiedOffset, CopyGroupsRequest, CopyGroupsResponse};
use wire::msg::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsResponse,
};
use wire::msg::list_groups::{ListGroupsRequest, ListGroupsResponse};
use wire::msg::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, Subtopology, Topology,
};

use super::*;
use crate::tests::deposed::epoch_end;
use crate::tests::groups::{commit_all, committed, find_coordinator};
use crate::tests::share_partitions::member::{ACCEPT, Member};
use crate::tests::transactions::{end, init, write};

impl Sites {
    /// Commits an offset of the first partition of `t` at the group's coordinator.
    pub(super) fn commit(&self, node: NodeId, group: &str, offset: i64) {
        let (group, rt) = (group.to_owned(), self.world.client_rt());
        self.on(node, async move |mut it| {
            find_coordinator(&mut it, &group).await;
            while committed(&mut it, &group).await.is_err() {
                rt.sleep(SECOND / 10).await;
            }
            commit_all(&it, &[(&*group, offset)]).await;
        });
    }

    /// That offset, or −1.
    pub(super) fn offset(&self, nodes: &[NodeId], group: &str) -> i64 {
        self.at_coordinator(nodes, group).map_or(-1, |it| it.1)
    }

    fn at_coordinator(&self, nodes: &[NodeId], group: &str) -> Option<(NodeId, i64)> {
        nodes.iter().find_map(|node| {
            let group = group.to_owned();
            Some((
                *node,
                self.on(*node, async move |mut it| committed(&mut it, &group).await).ok()?,
            ))
        })
    }

    /// Sends a heartbeat of a member of the group `modern`.
    fn beat(&self, nodes: &[NodeId], member_epoch: i32) -> ErrorCode {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: "modern",
            member_id: "m",
            member_epoch,
            rebalance_timeout_ms: 5_000,
            subscribed_topic_names: Some(vec!["t"].into()),
            topic_partitions: Some(Vec::new().into()),
            ..Default::default()
        };
        let (node, _) = self.at_coordinator(nodes, "modern").expect("a coordinator");
        let read = |cur: &mut wire::cursor::Cursor<'_>| {
            ConsumerGroupHeartbeatResponse::decode(cur, 1).expect("valid").error_code
        };
        let code = self.on(node, async move |mut it| {
            it.call(ApiKey::ConsumerGroupHeartbeat, 1, &request, read).await
        });
        ErrorCode(code.expect("a response"))
    }

    fn join_streams(&self) {
        let subtopology = Subtopology {
            subtopology_id: "0",
            source_topics: vec!["t"].into(),
            ..Default::default()
        };
        let request = StreamsGroupHeartbeatRequest {
            group_id: "app",
            member_id: "m",
            rebalance_timeout_ms: 5_000,
            topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology].into() }),
            active_tasks: Some(Vec::new().into()),
            standby_tasks: Some(Vec::new().into()),
            warmup_tasks: Some(Vec::new().into()),
            process_id: Some("p"),
            ..Default::default()
        };
        let code = self.on(SOURCE, async move |mut it| {
            it.call(ApiKey::StreamsGroupHeartbeat, 0, &request, |cur| {
                StreamsGroupHeartbeatResponse::decode(cur, 0).expect("valid").error_code
            })
            .await
        });
        assert_eq!(code, Some(0));
    }

    fn set_share_start(&self, start_offset: i64) {
        assert_eq!(self.try_share_start(SOURCE, start_offset), Some(0));
    }

    fn try_share_start(&self, node: NodeId, start_offset: i64) -> Option<i16> {
        let partitions =
            vec![AlterShareGroupOffsetsRequestPartition { partition_index: 0, start_offset }]
                .into();
        let topics =
            vec![AlterShareGroupOffsetsRequestTopic { topic_name: "t", partitions }].into();
        let request = AlterShareGroupOffsetsRequest { group_id: "queue", topics };
        self.on(node, async move |mut it| {
            it.call(ApiKey::AlterShareGroupOffsets, 0, &request, |cur| {
                AlterShareGroupOffsetsResponse::decode(cur, 0).expect("valid").error_code
            })
            .await
        })
    }

    /// Has a member of `queue` accept what one fetch gets in the copy. Returns the first and the last offset.
    fn accept_shared(&self) -> Option<(i64, i64)> {
        COPY.iter().find_map(|node| {
            let (rt, addr) = (self.world.client_rt(), SocketAddr::new(self.world.ip(*node), 9092));
            self.run(async move {
                let mut member = Member::connect(&rt, addr, "a", 1).await;
                member.group = "queue";
                let held = member.fetch(&[]).await.held;
                let (first, last) = (held.first()?.1, held.last()?.2);
                assert_eq!(member.acknowledge(&[(0, first, last, ACCEPT)]).await, ErrorCode::NONE);
                Some((first, last))
            })
        })
    }

    /// Ends a drill that has written to the first partition of `t`, and sets those records aside.
    fn end_drill(&self, offset: i64) {
        self.alter(COPY[0], AlterMirrorRequest { action: action::START, ..Default::default() });
        self.until(true, || self.topic(COPY[0], "t").is_some_and(|it| it.failure >= 0));
        self.until(Some(offset), || self.led(COPY).map(|it| it.diverges_at));
        let topic_id = self.topic(COPY[0], "t").expect("a copy").topic_id;
        let leader_epoch = self.led(COPY).expect("a leader").leader_epoch;
        let cuts = vec![RequestedCut { topic_id, partition: 0, offset, leader_epoch }];
        self.alter(
            COPY[0],
            AlterMirrorRequest { action: action::RECOVER, cuts, ..Default::default() },
        );
    }

    fn share_start(&self) -> Option<i64> {
        COPY.iter().find_map(|node| {
            let groups =
                vec![DescribeShareGroupOffsetsRequestGroup { group_id: "queue", topics: None }];
            let request = DescribeShareGroupOffsetsRequest { groups: groups.into() };
            self.on(*node, async move |mut it| {
                it.call(ApiKey::DescribeShareGroupOffsets, 0, &request, |cur| {
                    let response =
                        DescribeShareGroupOffsetsResponse::decode(cur, 0).expect("valid");
                    Some(response.groups.first()?.topics.first()?.partitions.first()?.start_offset)
                })
                .await?
            })
        })
    }

    /// The groups of the copy with their types.
    fn types(&self) -> String {
        let of = |node: &NodeId| {
            self.on(*node, async |mut it| {
                it.call(ApiKey::ListGroups, 5, &ListGroupsRequest::default(), |cur| {
                    let groups = ListGroupsResponse::decode(cur, 5).expect("valid").groups;
                    groups
                        .iter()
                        .map(|it| format!("{}:{}", it.group_id, it.group_type))
                        .collect::<Vec<_>>()
                })
                .await
            })
        };
        let mut all: Vec<_> = COPY.iter().filter_map(of).flatten().collect();
        all.sort();
        all.join(" ")
    }

    /// Whether the coordinator of `plain` accepts a copy of it from any broker.
    fn accepts_copy(&self, offset: i64) -> bool {
        let facts = self.facts(COPY).into_iter().flat_map(|it| it.topics);
        let led = facts
            .flat_map(|topic| topic.partitions.into_iter().map(move |it| (topic.topic_id, it)));
        let (topic_id, led) = led.into_iter().find(|it| it.1.partition == 0).expect("a leader");
        let (node, _) = self.at_coordinator(COPY, "plain").expect("a coordinator");
        [1, 2].into_iter().any(|broker_id| {
            let current_leader_epoch = led.leader_epoch;
            let offsets =
                vec![CopiedOffset { topic_id, current_leader_epoch, offset, ..Default::default() }];
            let groups =
                vec![CopiedGroup { group_id: "plain".to_owned(), offsets, ..Default::default() }];
            let request = CopyGroupsRequest {
                broker_id,
                mirror: "m".to_owned(),
                groups,
                ..Default::default()
            };
            let response = self.on(node, async move |mut it| {
                it.call(ApiKey::CopyGroups, 0, &request, |cur| CopyGroupsResponse::decode(cur, 0))
                    .await
            });
            response.expect("a response").expect("valid").groups[0].error_code == 0
        })
    }
}

#[test]
fn groups_of_each_type_are_copied_until_the_failover() {
    let sites = Sites::start(3, &[], &[]);
    sites.write(&[SOURCE], 9);
    for (group, offset) in [("plain", 5), ("modern", 6), ("app", 7), ("private", 1)] {
        sites.commit(SOURCE, group, offset);
    }
    assert_eq!(sites.beat(&[SOURCE], 0), ErrorCode::NONE);
    sites.join_streams();
    sites.set_share_start(8);
    sites.create_mirror(COPY[0], SOURCE, &[("groups.exclude", "private")]);
    let offsets =
        || (["plain", "modern", "app"].map(|it| sites.offset(COPY, it)), sites.share_start());
    sites.until(([5, 6, 7], Some(8)), offsets);
    assert_eq!(sites.types(), "app:streams modern:consumer plain:classic queue:share");
    sites.commit(SOURCE, "plain", 2);
    sites.set_share_start(3);
    sites.until(([2, 6, 7], Some(3)), offsets);
    sites.until((4, 0), || (sites.poll().groups, sites.poll().groups_waiting));
    sites.commit(sites.at_coordinator(COPY, "plain").expect("a coordinator").0, "plain", 9);
    sites.until(([2, 6, 7], Some(3)), offsets);
    assert_eq!((sites.problems(), sites.accepts_copy(2)), (vec![], true));
    // Only the topic fails over, so that the mirror goes on polling.
    sites.alter(
        COPY[0],
        AlterMirrorRequest {
            action: action::STOP,
            topics: vec!["t".to_owned()],
            ..Default::default()
        },
    );
    sites.until([Some(TopicState::Stopped); 2], || [0, 1].map(|it| sites.state(COPY[it], "t")));
    sites.commit(SOURCE, "plain", 9);
    sites.world.run_for(2 * SECOND);
    assert_eq!((sites.accepts_copy(1), sites.offset(COPY, "plain")), (false, 2));
    assert_eq!(
        [7, 0].map(|epoch| sites.beat(COPY, epoch)),
        [ErrorCode::UNKNOWN_MEMBER_ID, ErrorCode::NONE]
    );
}

#[test]
fn offsets_wait_for_an_open_transaction_and_for_members_here() {
    let sites = Sites::start(4, &[], &[]);
    sites.write(&[SOURCE], 5);
    sites.commit(SOURCE, "modern", 1);
    sites.create_mirror(COPY[0], SOURCE, &[]);
    sites.until(1, || sites.offset(COPY, "modern"));
    let producer = sites.on(SOURCE, async |mut it| {
        let producer = init(&mut it, "x").await;
        assert_eq!(write(&mut it, 12, "x", producer, 0, &[1]).await, [ErrorCode::NONE]);
        producer
    });
    sites.commit(SOURCE, "modern", 2);
    sites.world.run_for(3 * SECOND);
    let poll = sites.poll();
    assert!(poll.groups_waiting == 1 && poll.groups_age_ms >= 3_000, "{poll:?}");
    assert_eq!(sites.offset(COPY, "modern"), 1);
    assert!(
        sites.on(SOURCE, async move |mut it| end(&mut it, 5, "x", producer, true).await.0.is_ok())
    );
    sites.until((2, 0), || (sites.offset(COPY, "modern"), sites.poll().groups_waiting));
    assert_eq!(sites.beat(COPY, 0), ErrorCode::NONE);
    sites.commit(SOURCE, "modern", 3);
    sites.until(vec![("modern".to_owned(), problem::GROUP_SKIPPED)], || sites.problems());
    assert_eq!((sites.offset(COPY, "modern"), sites.poll().groups_age_ms < 1_000), (2, true));
    assert_eq!(sites.poll().groups_with_members, ["modern"]);
    assert_eq!(sites.poll().groups_obstacle, None);
    assert_eq!(sites.beat(COPY, -1), ErrorCode::NONE);
    sites.until((3, vec![]), || (sites.offset(COPY, "modern"), sites.problems()));
}

#[test]
fn after_a_failback_no_offset_is_beyond_the_cut() {
    let sites = Sites::start(5, &[], &[]);
    sites.write(&[SOURCE], 4);
    sites.commit(SOURCE, "both", 3);
    sites.create_mirror(COPY[0], SOURCE, &[]);
    sites.until(3, || sites.offset(COPY, "both"));
    sites.fail_over();
    sites.write(&[SOURCE], 5);
    ["both", "unmirrored"].into_iter().for_each(|it| sites.commit(SOURCE, it, 9));
    sites.write(COPY, 8);
    sites.fail_back("t");
    let offsets = || ["both", "unmirrored"].map(|it| sites.offset(&[SOURCE], it));
    sites.until([3, 4], offsets);
    sites.commit(sites.at_coordinator(COPY, "both").expect("a coordinator").0, "both", 12);
    sites.until([12, 4], offsets);
}

#[test]
fn a_coordinator_that_was_away_during_a_cut_lowers_only_the_older_offsets() {
    let mut sites = Sites::start(10, &["default.replication.factor=1"], &[]);
    sites.write(&[SOURCE], 2);
    sites.commit(SOURCE, "both", 1);
    sites.create_mirror(COPY[0], SOURCE, &[]);
    sites.until(1, || sites.offset(COPY, "both"));
    sites.fail_over();
    sites.write(COPY, 3);
    // The first node is the controller, and the group is one of the second.
    let is_of_second = |it: &&str| sites.at_coordinator(COPY, it).is_some_and(|it| it.0 == COPY[1]);
    let group = ["a", "b", "c", "d"].into_iter().find(is_of_second).expect("it coordinates some");
    sites.commit(COPY[1], group, 5);
    sites.alter(COPY[0], AlterMirrorRequest { action: action::START, ..Default::default() });
    sites.until(true, || sites.topic(COPY[0], "t").is_some_and(|it| it.failure >= 0));
    let topic_id = sites.topic(COPY[0], "t").expect("a copy").topic_id;
    let led = sites.facts(COPY).into_iter().flat_map(|it| it.topics).flat_map(|it| it.partitions);
    let epoch = led.into_iter().find(|it| it.partition == 0).expect("a leader").leader_epoch;
    let cuts = vec![RequestedCut { topic_id, partition: 0, offset: 2, leader_epoch: epoch }];
    let recover = AlterMirrorRequest { action: action::RECOVER, cuts, ..Default::default() };
    for (request, expected) in [(Some(recover), 2), (None, 4)] {
        sites.world.crash(COPY[1], engine::rt::sim::Crash::Kill);
        request.into_iter().for_each(|it| sites.alter(COPY[0], it));
        sites.world.restart(COPY[1]);
        sites.handles[1] = sites.start_copy(COPY[1]);
        sites.until(expected, || sites.offset(COPY, group));
        sites.commit(COPY[1], group, 4);
    }
}

#[test]
fn a_consumer_that_has_read_a_drills_records_learns_of_the_cut() {
    let sites = Sites::start(11, &[], &[]);
    let led = || {
        let topics = sites.facts(COPY).into_iter().flat_map(|it| it.topics);
        topics.flat_map(|it| it.partitions).find(|it| it.partition == 0)
    };
    let end_of = |epoch: i32| {
        let at =
            |node: &NodeId| sites.on(*node, async move |mut it| epoch_end(&mut it, epoch).await);
        COPY.iter().map(at).find(|it| it.0.is_ok()).map(|it| it.1)
    };
    sites.write(&[SOURCE], 2);
    sites.create_mirror(COPY[0], SOURCE, &[]);
    sites.until(Some(2), || led().map(|it| it.high_watermark));
    sites.fail_over();
    sites.write(COPY, 3);
    sites.write(&[SOURCE], 6);
    let of_drill = (100_000..100_010).find(|it| end_of(*it) == Some(5)).expect("it has records");
    sites.alter(COPY[0], AlterMirrorRequest { action: action::START, ..Default::default() });
    sites.until(true, || sites.topic(COPY[0], "t").is_some_and(|it| it.failure >= 0));
    sites.until(Some(2), || led().map(|it| it.diverges_at));
    let topic_id = sites.topic(COPY[0], "t").expect("a copy").topic_id;
    let leader_epoch = led().expect("a leader").leader_epoch;
    let cuts = vec![RequestedCut { topic_id, partition: 0, offset: 2, leader_epoch }];
    sites
        .alter(COPY[0], AlterMirrorRequest { action: action::RECOVER, cuts, ..Default::default() });
    sites.until(Some(8), || led().map(|it| it.high_watermark));
    // The source's epochs, and those since the cut, have lost nothing.
    let epochs = [of_drill, 0, 1, leader_epoch + 1];
    assert_eq!(epochs.map(end_of), [2, 8, 8, 8].map(Some));
    sites.fail_over();
    sites.write(COPY, 1);
    assert_eq!(epochs.map(end_of), [2, 8, 8, 8].map(Some));
}

#[test]
fn a_drill_leaves_no_offset_where_the_sources_group_has_none() {
    let sites = Sites::start(13, &[], &[]);
    sites.write(&[SOURCE], 2);
    sites.commit(SOURCE, "plain", 1);
    // These two groups have members in the source, which have not committed yet.
    assert_eq!(sites.beat(&[SOURCE], 0), ErrorCode::NONE);
    sites.join_streams();
    sites.create_mirror(COPY[0], SOURCE, &[]);
    sites.until((1, 3), || (sites.offset(COPY, "plain"), sites.poll().groups));
    let commit = |group, offset| {
        sites.commit(sites.at_coordinator(COPY, group).expect("a coordinator").0, group, offset);
    };
    commit("app", 1);
    sites.world.run_for(SECOND);
    sites.fail_over();
    sites.write(COPY, 3);
    ["plain", "modern", "reader"].into_iter().for_each(|it| commit(it, 5));
    // The source keeps only an empty group.
    assert_eq!(sites.beat(&[SOURCE], -1), ErrorCode::NONE);
    sites.world.run_for(SECOND);
    sites.end_drill(2);
    let offsets = || ["plain", "modern", "app", "reader"].map(|it| sites.offset(COPY, it));
    sites.until(([1, -1, 1, 2], 2), || (offsets(), sites.poll().groups));
    commit("modern", 2);
    sites.world.run_for(2 * SECOND);
    assert_eq!((offsets(), sites.problems()), ([1, 2, 1, 2], vec![]));
}

#[test]
fn a_share_group_that_the_source_lacks_goes_back_to_the_cut() {
    let sites = Sites::start(14, &["log.retention.ms=-1"], &[]);
    sites.write(&[SOURCE], 2);
    sites.commit(SOURCE, "plain", 1);
    sites.create_mirror(COPY[0], SOURCE, &[]);
    sites.until(1, || sites.offset(COPY, "plain"));
    sites.fail_over();
    sites.write(COPY, 3);
    sites.until(true, || COPY.iter().any(|it| sites.try_share_start(*it, 0) == Some(0)));
    sites.until(Some((0, 4)), || sites.accept_shared());
    sites.until(Some(5), || sites.share_start());
    sites.write(&[SOURCE], 6);
    sites.end_drill(2);
    sites.until(Some(8), || sites.led(COPY).map(|it| it.high_watermark));
    assert_eq!(sites.share_start(), Some(2));
    sites.until(Some((2, 7)), || sites.accept_shared());
    sites.until(Some(8), || sites.share_start());
}
