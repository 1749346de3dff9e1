//! A share group's configuration, as its share partitions need it.

use std::collections::BTreeMap;

use config::ShareGroupConfig;
use coordinator::share_partition::Settings;
use engine::partition::ReadBound;
use replication::image::{ConfigResource, ResourceKind};

use crate::core::Core;
use crate::core::deadlines::millis;

/// The effective configuration of a group.
pub(crate) fn config_of(core: &Core, group: &str) -> ShareGroupConfig {
    core.with_image(|image| {
        let own = image.configs().get(&ConfigResource::new(ResourceKind::Group, group));
        ShareGroupConfig::effective(&core.config(), own.map_or(&BTreeMap::new(), |own| own))
    })
}

/// A number that changes whenever a group's configuration may have changed.
pub(crate) fn version(core: &Core) -> i64 {
    core.with_image(|image| image.provenance().end.0)
}

/// A group's settings, and how far it may read.
pub(super) fn settings_of(core: &Core, group: &str) -> (Settings, ReadBound) {
    let config = config_of(core, group);
    let settings = Settings {
        lock_duration: millis(config.record_lock_duration_ms),
        delivery_limit: i16::try_from(config.delivery_count_limit).unwrap_or(i16::MAX),
        locks_max: i64::from(config.partition_max_record_locks).min(LOCKS_MAX),
        may_renew: config.renew_acknowledge_enable,
        has_dead_letters: false,
        backoff: millis(config.retry_backoff_ms),
        backoff_max: millis(config.retry_backoff_max_ms),
    };
    let is_committed = config.isolation_level == "read_committed";
    (settings, if is_committed { ReadBound::LastStable } else { ReadBound::HighWatermark })
}

/// The highest limit that Kafka allows. It keeps a share partition's state within one record.
const LOCKS_MAX: i64 = 10_000;
