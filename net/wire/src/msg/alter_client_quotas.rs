//! AlterClientQuotas (49), v0–1: sets and removes quotas (KIP-546).
//!
//! v1 flexible

use crate::list::List;
use crate::schema::wire;

wire! {
    /// The quota changes, by entity.
    request AlterClientQuotasRequest<'a> 49, 0..=1, flexible 1 {
        entries: List<'a, EntryData<'a>>,
        validate_only: bool,
    }

    /// Changes for one entity.
    struct EntryData<'a> {
        entity: List<'a, EntityData<'a>>,
        ops: List<'a, OpData<'a>>,
    }

    /// One component of an entity: a user, a client id or an IP address.
    struct EntityData<'a> {
        entity_type: &'a str,
        /// Null for the default entity.
        entity_name: Option<&'a str>,
    }

    /// Sets or removes one quota.
    struct OpData<'a> {
        key: &'a str,
        value: f64,
        remove: bool,
    }

    /// The result for each entity.
    response AlterClientQuotasResponse<'a> 49, 0..=1, flexible 1 {
        throttle_time_ms: i32,
        entries: List<'a, EntryResult<'a>>,
    }

    /// The result for one entity.
    struct EntryResult<'a> {
        error_code: i16,
        error_message: Option<&'a str>,
        entity: List<'a, EntityData<'a>>,
    }
}
