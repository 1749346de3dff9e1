//! DeleteAcls (31), v1–3: removes ACLs that match filters.
//!
//! v1 pattern types (KIP-290) · v2 flexible · v3 user resources

use crate::list::List;
use crate::schema::wire;

wire! {
    /// The filters that select the ACLs to remove.
    request DeleteAclsRequest<'a> 31, 1..=3, flexible 2 {
        filters: List<'a, DeleteAclsFilter<'a>>,
    }

    /// One filter.
    struct DeleteAclsFilter<'a> {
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

    /// The result for each filter, in request order.
    response DeleteAclsResponse<'a> 31, 1..=3, flexible 2 {
        throttle_time_ms: i32,
        filter_results: List<'a, DeleteAclsFilterResult<'a>>,
    }

    /// The ACLs that one filter removed.
    struct DeleteAclsFilterResult<'a> {
        error_code: i16,
        error_message: Option<&'a str>,
        matching_acls: List<'a, DeleteAclsMatchingAcl<'a>>,
    }

    /// A removed ACL.
    struct DeleteAclsMatchingAcl<'a> {
        error_code: i16,
        error_message: Option<&'a str>,
        resource_type: i8,
        resource_name: &'a str,
        /// 1 any, 2 match, 3 literal, 4 prefixed.
        pattern_type: i8 = 3,
        principal: &'a str,
        host: &'a str,
        operation: i8,
        /// 2 deny, 3 allow.
        permission_type: i8,
    }
}
