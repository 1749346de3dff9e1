//! AlterConfigs (33), v0–2: replace *all* configs of a resource. Deprecated:
//! IncrementalAlterConfigs.
//!
//! v2 flexible
//!
//! v1 changes only when throttling happens.

use crate::list::List;
use crate::schema::wire;

wire! {
    /// The resources, with their new configs.
    request AlterConfigsRequest<'a> 33, 0..=2, flexible 2 {
        resources: List<'a, AlterConfigsResource<'a>>,
        /// Only validate the request; change nothing.
        validate_only: bool,
    }

    /// One resource. Keys that are not listed return to their defaults.
    struct AlterConfigsResource<'a> {
        /// The resource type, as in DescribeConfigs.
        resource_type: i8,
        resource_name: &'a str,
        configs: List<'a, AlterableConfig<'a>>,
    }

    /// One config key and its new value.
    struct AlterableConfig<'a> {
        name: &'a str,
        /// Null for the default value.
        value: Option<&'a str>,
    }

    /// The result for each resource.
    response AlterConfigsResponse<'a> 33, 0..=2, flexible 2 {
        throttle_time_ms: i32,
        responses: List<'a, AlterConfigsResourceResponse<'a>>,
    }

    /// The result for one resource.
    struct AlterConfigsResourceResponse<'a> {
        error_code: i16,
        error_message: Option<&'a str>,
        /// The resource type, as in DescribeConfigs.
        resource_type: i8,
        resource_name: &'a str,
    }
}
