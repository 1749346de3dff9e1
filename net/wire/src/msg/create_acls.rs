//! CreateAcls (30), v1–3: adds ACLs.
//!
//! v1 pattern types (KIP-290) · v2 flexible · v3 user resources

use crate::list::List;
use crate::schema::wire;

wire! {
    /// The ACLs to add.
    request CreateAclsRequest<'a> 30, 1..=3, flexible 2 {
        creations: List<'a, AclCreation<'a>>,
    }

    /// One ACL.
    struct AclCreation<'a> {
        resource_type: i8,
        resource_name: &'a str,
        /// 3 literal, 4 prefixed.
        resource_pattern_type: i8 = 3,
        principal: &'a str,
        host: &'a str,
        operation: i8,
        /// 2 deny, 3 allow.
        permission_type: i8,
    }

    /// The result for each ACL, in request order.
    response CreateAclsResponse<'a> 30, 1..=3, flexible 2 {
        throttle_time_ms: i32,
        results: List<'a, AclCreationResult<'a>>,
    }

    /// The result for one ACL.
    struct AclCreationResult<'a> {
        error_code: i16,
        error_message: Option<&'a str>,
    }
}
