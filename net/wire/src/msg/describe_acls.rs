//! DescribeAcls (29), v1–3: lists ACLs that match a filter.
//!
//! v1 pattern types (KIP-290) · v2 flexible · v3 user resources

use crate::list::List;
use crate::schema::wire;

wire! {
    /// The filter that selects the ACLs to list.
    request DescribeAclsRequest<'a> 29, 1..=3, flexible 2 {
        resource_type_filter: i8,
        resource_name_filter: Option<&'a str>,
        /// 1 any, 2 match, 3 literal, 4 prefixed.
        pattern_type_filter: i8 = 3,
        principal_filter: Option<&'a str>,
        host_filter: Option<&'a str>,
        operation: i8,
        /// 2 deny, 3 allow.
        permission_type: i8,
    }

    /// Matching ACLs.
    response DescribeAclsResponse<'a> 29, 1..=3, flexible 2 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<&'a str>,
        resources: List<'a, DescribeAclsResource<'a>>,
    }

    /// ACLs of one resource.
    struct DescribeAclsResource<'a> {
        resource_type: i8,
        resource_name: &'a str,
        /// 1 any, 2 match, 3 literal, 4 prefixed.
        pattern_type: i8 = 3,
        acls: List<'a, AclDescription<'a>>,
    }

    /// One ACL.
    struct AclDescription<'a> {
        principal: &'a str,
        host: &'a str,
        operation: i8,
        /// 2 deny, 3 allow.
        permission_type: i8,
    }
}
