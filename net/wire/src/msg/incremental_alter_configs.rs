//! IncrementalAlterConfigs (44), v0–1: change some configs of a resource (KIP-339).
//!
//! v1 flexible

use crate::list::List;
use crate::schema::wire;

wire! {
    /// The resources, with the changes to their configs.
    request IncrementalAlterConfigsRequest<'a> 44, 0..=1, flexible 1 {
        resources: List<'a, AlterConfigsResource<'a>>,
        /// Only validate the request; change nothing.
        validate_only: bool,
    }

    /// One resource. Keys that are not listed keep their values.
    struct AlterConfigsResource<'a> {
        /// The resource type, as in DescribeConfigs.
        resource_type: i8,
        resource_name: &'a str,
        configs: List<'a, AlterableConfig<'a>>,
    }

    /// A change to one config.
    struct AlterableConfig<'a> {
        name: &'a str,
        /// 0 set, 1 delete, 2 append to a list, 3 subtract from a list.
        config_operation: i8,
        /// Null for the delete operation.
        value: Option<&'a str>,
    }

    /// The result for each resource.
    response IncrementalAlterConfigsResponse<'a> 44, 0..=1, flexible 1 {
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
