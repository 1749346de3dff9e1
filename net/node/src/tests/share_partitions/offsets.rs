//! The start offsets of share partitions, as DescribeShareGroupOffsets shows them.

use futures_util::future::join;
use wire::api_key::ApiKey;
use wire::msg::delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use wire::msg::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup as RequestGroup,
    DescribeShareGroupOffsetsRequestTopic as RequestTopic, DescribeShareGroupOffsetsResponse,
};

use super::member::initialize;
use super::{SECOND, Site, queue, run};
use crate::tests::groups::find_coordinator;

/// An entry of the request that names the first partition of `t`.
fn first_partition() -> RequestGroup<'static> {
    let topic = RequestTopic { topic_name: "t", partitions: vec![0].into() };
    RequestGroup { group_id: "g", topics: Some(vec![topic].into()) }
}

impl Site {
    /// Waits until the group's coordinator has loaded.
    async fn start_coordinator(&self) {
        find_coordinator(&mut self.client().await, "g").await;
        self.rt.sleep(SECOND).await;
    }

    /// The start offsets in each group of the response.
    async fn starts(&self, groups: Vec<RequestGroup<'static>>) -> Vec<Vec<i64>> {
        let request = DescribeShareGroupOffsetsRequest { groups: groups.into() };
        let mut client = self.client().await;
        let starts = client.call(ApiKey::DescribeShareGroupOffsets, 0, &request, |cur| {
            let response = DescribeShareGroupOffsetsResponse::decode(cur, 0).expect("a response");
            let mut starts = Vec::new();
            for group in &response.groups {
                assert_eq!(group.error_code, 0);
                let partitions = group.topics.iter().flat_map(|topic| topic.partitions.to_vec());
                starts.push(partitions.map(|it| it.start_offset).collect::<Vec<_>>());
            }
            starts
        });
        starts.await.expect("a response")
    }
}

#[test]
fn a_repeated_group_is_described_once_unless_it_names_topics() {
    run(&queue(2, 1, &[], &[]), async |site| {
        site.start_coordinator().await;
        initialize(&site.rt, &[site.addr], 1, (2, 7)).await;
        let all = || RequestGroup { group_id: "g", topics: None };
        let groups = vec![first_partition(), all(), all(), first_partition(), all()];
        // The group coordinator lists no partitions, because no member has joined.
        assert_eq!(site.starts(groups).await, [vec![7], vec![], vec![7]]);
    });
}

/// Deleted records that were not skipped would end each wait at once, and keep the core busy until MaxWaitMs.
#[test]
fn a_fetch_that_waits_for_its_minimum_of_bytes_skips_deleted_records() {
    run(&queue(1, 1, &[], &[]), async |site| {
        site.start_coordinator().await;
        site.produce(0, 1, 2).await;
        initialize(&site.rt, &[site.addr], 1, (2, 0)).await;
        let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 2 }].into();
        let topics = vec![DeleteRecordsTopic { name: "t", partitions }].into();
        let request = DeleteRecordsRequest { topics, timeout_ms: 30_000 };
        site.client().await.call(ApiKey::DeleteRecords, 2, &request, |_| ()).await;
        let mut member = site.member("a").await;
        (member.limits.min_bytes, member.limits.max_wait_ms) = (100, 3_000);
        let meanwhile = async {
            site.rt.sleep(SECOND).await;
            site.starts(vec![first_partition()]).await
        };
        let (held, starts) = join(member.poll(&[]), meanwhile).await;
        assert_eq!((held, starts), (vec![], vec![vec![2]]));
    });
}

#[test]
fn an_undeleted_topic_has_the_start_offsets_that_it_had() {
    use wire::msg::alter_share_group_offsets::{
        AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
        AlterShareGroupOffsetsRequestTopic,
    };
    use wire::msg::manage_tier::action;
    use wire::msg::share_group_heartbeat::ShareGroupHeartbeatRequest;

    use crate::tests::{tier, undelete};

    async fn start_at(site: &Site, start_offset: i64) {
        let start = AlterShareGroupOffsetsRequestPartition { partition_index: 0, start_offset };
        let topic =
            AlterShareGroupOffsetsRequestTopic { topic_name: "t", partitions: vec![start].into() };
        let request = AlterShareGroupOffsetsRequest { group_id: "g", topics: vec![topic].into() };
        let client = &mut site.client().await;
        client.call(ApiKey::AlterShareGroupOffsets, 0, &request, |_| ()).await;
    }

    let mut node = queue(2, 1, &[], &[]);
    run(&node, async |site| {
        site.start_coordinator().await;
        site.produce(0, 1, 5).await;
        start_at(site, 3).await;
        assert_eq!(site.starts(vec![first_partition()]).await, [[3]]);
        assert!(undelete::delete(&mut site.client().await, "t").await.is_ok());
        // The coordinator prunes its log meanwhile.
        site.rt.sleep(310 * SECOND).await;
    });
    let heartbeat = |member_epoch| {
        let request = ShareGroupHeartbeatRequest {
            group_id: "g",
            member_id: "m",
            member_epoch,
            rack_id: None,
            subscribed_topic_names: Some(vec!["other"].into()),
        };
        run(&node, async move |site| {
            site.client().await.call(ApiKey::ShareGroupHeartbeat, 1, &request, |_| ()).await
        });
    };
    let undelete =
        || undelete::trouble(&tier::manage(&node, undelete::request(action::UNDELETE, "t")));
    heartbeat(0);
    let rejection = undelete();
    assert!(rejection.starts_with("share group g has read topic t"), "{rejection}");
    heartbeat(-1);
    // A file that cannot be written keeps the first attempt from ending.
    let obstacle = undelete::obstruct_first_partition(&node);
    assert!(undelete().contains("not finished"));
    let deletion = run(&node, async |site| undelete::delete(&mut site.client().await, "t").await);
    assert_eq!(deletion, wire::error_code::ErrorCode::POLICY_VIOLATION);
    assert_eq!(run(&node, async |site| site.starts(vec![first_partition()]).await), [[3]]);
    run(&node, async |site| start_at(site, 4).await);
    node.on_node(|rt| async move { rt.remove_dir_all(&obstacle).await }).expect("it is kept");
    node.crash(engine::rt::sim::Crash::Kill);
    node.boot();
    assert_eq!(
        undelete::trouble(&tier::manage(&node, undelete::request(action::UNDELETE, "t"))),
        ""
    );
    assert_eq!(run(&node, async |site| site.starts(vec![first_partition()]).await), [[4]]);
}
