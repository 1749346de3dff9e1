//! What the ACLs allow the caller (KIP-430). This needs no right to read the ACLs.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use wire::msg::describe_cluster::{DescribeClusterRequest, DescribeClusterResponse};
use wire::msg::describe_groups::{DescribeGroupsRequest, DescribeGroupsResponse};
use wire::msg::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};

use crate::cluster::Cluster;
use crate::conn::check_code;
use crate::groups::Groups;

/// What an ACL is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Resource {
    Cluster,
    Topic(String),
    Group(String),
}

/// A bit for each allowed operation, at the position of its code.
pub fn operations(mut cluster: Cluster, resource: &Resource) -> Result<i32> {
    let (code, bits) = match resource {
        Resource::Cluster => {
            let request = DescribeClusterRequest {
                include_cluster_authorized_operations: true,
                ..Default::default()
            };
            let response: DescribeClusterResponse<'_> = cluster.any().call(&request)?;
            (response.error_code, response.cluster_authorized_operations)
        }
        Resource::Topic(name) => {
            let topic = MetadataRequestTopic { name: Some(name.as_str()), ..Default::default() };
            let request = MetadataRequest {
                topics: Some(vec![topic].into()),
                allow_auto_topic_creation: false,
                include_topic_authorized_operations: true,
                ..Default::default()
            };
            let response: MetadataResponse<'_> = cluster.any().call(&request)?;
            let found = response.topics.first().context(UNREPORTED)?;
            (found.error_code, found.topic_authorized_operations)
        }
        Resource::Group(name) => {
            let mut groups = Groups::of(cluster);
            groups.wait_up_to(COORDINATOR_TIMEOUT);
            groups.call(name, |conn, _| {
                let names = [name.as_str()];
                let request = DescribeGroupsRequest {
                    groups: (&names).into(),
                    include_authorized_operations: true,
                };
                // Later versions return only an error for a group that is not classic.
                let response: DescribeGroupsResponse<'_> = conn.call_at_most(5, &request)?;
                let found = response.groups.first().context(UNREPORTED)?;
                Ok((found.error_code, found.authorized_operations))
            })?
        }
    };
    check_code(code, None)?;
    ensure!(bits != i32::MIN, UNREPORTED);
    Ok(bits)
}

/// A page waits for this lookup, and can do without it.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(1);
const UNREPORTED: &str = "the broker has not reported the authorized operations";
