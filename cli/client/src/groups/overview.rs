//! All groups of one coordinator, with one request for many groups.

use anyhow::Result;
use cold::BTreeMap;
use wire::msg::consumer_group_describe::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
};
use wire::msg::describe_groups::{DescribeGroupsRequest, DescribeGroupsResponse};
use wire::msg::share_group_describe::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};
use wire::msg::streams_group_describe::{
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};

use super::{Listed, Start, list_at, offsets, starts_of};
use crate::conn::Conn;
use crate::partitions::TopicPartition;

/// A group, with as much as the caller may describe.
#[derive(Debug, Clone)]
pub struct Overview {
    pub listed: Listed,
    pub members: Option<usize>,
    /// The committed offsets. Only those of a share group have a backlog.
    pub starts: Option<BTreeMap<TopicPartition, Start>>,
}

/// The groups that a broker coordinates. Without `with_details`, they are only listed.
pub fn coordinated(conn: &mut Conn, with_details: bool) -> Result<Vec<Overview>> {
    let listed = list_at(conn, &[], &[])?;
    let (mut members, mut starts) = (BTreeMap::new(), BTreeMap::new());
    let mut by_kind: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for it in listed.iter().filter(|_| with_details) {
        by_kind.entry(&it.kind).or_default().push(&it.group);
    }
    for (kind, names) in by_kind {
        let kind = kind.to_ascii_lowercase();
        for names in names.chunks(GROUPS_A_REQUEST) {
            members.extend(count_members(conn, &kind, names)?);
            if kind == "share" {
                let found = names.iter().zip(starts_of(conn, names)?);
                starts.extend(found.filter_map(|(name, it)| Some(((*name).to_owned(), it.ok()?))));
            } else {
                starts.extend(offsets::fetch_many(conn, names)?);
            }
        }
    }
    let all = listed.into_iter().map(|listed| Overview {
        members: members.remove(&listed.group),
        starts: starts.remove(&listed.group),
        listed,
    });
    Ok(all.collect())
}

/// A group that cannot be described is left out.
fn count_members(conn: &mut Conn, kind: &str, names: &[&str]) -> Result<Vec<(String, usize)>> {
    // The four responses have the same fields, but no common type.
    macro_rules! counts {
        ($response:ty, $request:expr) => {{
            let response: $response = conn.call(&$request)?;
            let found = response.groups.iter().filter(|it| it.error_code == 0);
            found.map(|it| (it.group_id.to_owned(), it.members.len())).collect::<Vec<_>>()
        }};
    }
    Ok(match kind {
        "classic" => counts!(
            DescribeGroupsResponse<'_>,
            DescribeGroupsRequest { groups: names.into(), ..Default::default() }
        ),
        "consumer" => counts!(
            ConsumerGroupDescribeResponse<'_>,
            ConsumerGroupDescribeRequest { group_ids: names.into(), ..Default::default() }
        ),
        "share" => counts!(
            ShareGroupDescribeResponse<'_>,
            ShareGroupDescribeRequest { group_ids: names.into(), ..Default::default() }
        ),
        "streams" => counts!(
            StreamsGroupDescribeResponse<'_>,
            StreamsGroupDescribeRequest { group_ids: names.into(), ..Default::default() }
        ),
        _ => Vec::new(),
    })
}

const GROUPS_A_REQUEST: usize = 100;
