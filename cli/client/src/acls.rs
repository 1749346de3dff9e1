//! Lists, creates and deletes ACLs.

use anyhow::Result;
use wire::msg::create_acls::{AclCreation, CreateAclsRequest, CreateAclsResponse};
use wire::msg::delete_acls::{DeleteAclsFilter, DeleteAclsRequest, DeleteAclsResponse};
use wire::msg::describe_acls::{DescribeAclsRequest, DescribeAclsResponse};
use wire::msg::describe_cluster::{DescribeClusterRequest, DescribeClusterResponse};

use crate::cluster::Cluster;
use crate::conn::check_code;

/// An ACL. Types, operations and permissions are Kafka's numeric codes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    pub principal: String,
    pub resource_type: i8,
    pub resource_name: String,
    /// 3 literal, 4 prefixed.
    pub pattern_type: i8,
    pub operation: i8,
    /// 2 deny, 3 allow.
    pub permission: i8,
    pub host: String,
}

/// All ACLs, or only those of `principal`, sorted.
pub fn list(cluster: &mut Cluster, principal: Option<&str>) -> Result<Vec<Acl>> {
    let request = DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: principal,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    let response: DescribeAclsResponse<'_> = cluster.any().call(&request)?;
    check_code(response.error_code, response.error_message)?;
    let mut acls = Vec::new();
    for resource in &response.resources {
        acls.extend(resource.acls.iter().map(|acl| Acl {
            principal: acl.principal.to_owned(),
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.to_owned(),
            pattern_type: resource.pattern_type,
            operation: acl.operation,
            permission: acl.permission_type,
            host: acl.host.to_owned(),
        }));
    }
    acls.sort();
    Ok(acls)
}

/// Creates ACLs. Existing ones are kept.
pub fn add(cluster: &mut Cluster, acls: &[Acl]) -> Result<()> {
    let creations = acls.iter().map(|acl| AclCreation {
        resource_type: acl.resource_type,
        resource_name: &acl.resource_name,
        resource_pattern_type: acl.pattern_type,
        principal: &acl.principal,
        host: &acl.host,
        operation: acl.operation,
        permission_type: acl.permission,
    });
    let request = CreateAclsRequest { creations: creations.collect() };
    let response: CreateAclsResponse<'_> = cluster.any().call(&request)?;
    for result in &response.results {
        check_code(result.error_code, result.error_message)?;
    }
    Ok(())
}

/// Deletes exactly these ACLs and returns how many existed.
pub fn remove(cluster: &mut Cluster, acls: &[Acl]) -> Result<usize> {
    let filters = acls.iter().map(|acl| DeleteAclsFilter {
        resource_type_filter: acl.resource_type,
        resource_name_filter: Some(&acl.resource_name),
        pattern_type_filter: acl.pattern_type,
        principal_filter: Some(&acl.principal),
        host_filter: Some(&acl.host),
        operation: acl.operation,
        permission_type: acl.permission,
    });
    let request = DeleteAclsRequest { filters: filters.collect() };
    let response: DeleteAclsResponse<'_> = cluster.any().call(&request)?;
    let mut removed = 0;
    for result in &response.filter_results {
        check_code(result.error_code, result.error_message)?;
        removed += result.matching_acls.iter().count();
    }
    Ok(removed)
}

/// Whether the ACLs allow this user to reassign partitions and to set throttles.
pub fn may_move_replicas(cluster: &mut Cluster) -> Result<bool> {
    let request = DescribeClusterRequest {
        include_cluster_authorized_operations: true,
        ..Default::default()
    };
    let response: DescribeClusterResponse<'_> = cluster.any().call(&request)?;
    check_code(response.error_code, response.error_message)?;
    let needed = (1 << ALTER) | (1 << ALTER_CONFIGS);
    Ok(response.cluster_authorized_operations & needed == needed)
}

const ALTER: i8 = 7;
const ALTER_CONFIGS: i8 = 11;
/// The filter code that matches any resource type, pattern type, operation or permission.
const ANY: i8 = 1;
