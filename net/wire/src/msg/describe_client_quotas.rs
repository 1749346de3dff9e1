//! DescribeClientQuotas (48), v0–1: lists quotas that match a filter (KIP-546).
//!
//! v1 flexible

use crate::list::List;
use crate::schema::wire;

wire! {
    /// The filter that selects the quota entities to list.
    request DescribeClientQuotasRequest<'a> 48, 0..=1, flexible 1 {
        components: List<'a, ComponentData<'a>>,
        /// Whether to omit entities that have components which the filter does not name.
        strict: bool,
    }

    /// One component of the filter.
    struct ComponentData<'a> {
        entity_type: &'a str,
        /// 0 exact name, 1 the default, 2 any.
        match_type: i8,
        match_: Option<&'a str>,
    }

    /// Matching quotas.
    response DescribeClientQuotasResponse<'a> 48, 0..=1, flexible 1 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<&'a str>,
        entries: Option<List<'a, EntryData<'a>>>,
    }

    /// Quotas of one entity.
    struct EntryData<'a> {
        entity: List<'a, EntityData<'a>>,
        values: List<'a, ValueData<'a>>,
    }

    /// One component of an entity: a user, a client id or an IP address.
    struct EntityData<'a> {
        entity_type: &'a str,
        /// Null for the default entity.
        entity_name: Option<&'a str>,
    }

    /// One quota.
    struct ValueData<'a> {
        key: &'a str,
        value: f64,
    }
}
