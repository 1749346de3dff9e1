//! A share group's configuration, as its share partitions need it.

use std::time::Duration;

use config::{DEFAULT_DEAD_LETTER_TOPIC, ShareGroupConfig};
use coordinator::share_partition::Settings;
use engine::partition::ReadBound;
use lean::SortedMap;
use net_core::core::Core;
use net_core::core::deadlines::millis;
use replication::features::{SERVES_ALL_GROUPS, SHARE_VERSION};
use replication::image::{ConfigResource, ResourceKind};

use super::ShareCore;

/// The effective configuration of a group.
pub fn config_of(core: &Core, group: &str) -> ShareGroupConfig {
    core.with_image(|image| {
        let own = image.configs().get(&ConfigResource::new(ResourceKind::Group, group));
        ShareGroupConfig::effective(&core.config(), own.map_or(&SortedMap::new(), |own| own))
    })
}

/// A number that changes whenever a group's configuration may have changed.
pub fn version(core: &Core) -> i64 {
    core.with_image(|image| image.provenance().end.0)
}

/// A group's settings, and how far it may read.
pub(super) fn settings_of(core: &ShareCore, group: &str) -> (Settings, ReadBound) {
    let config = config_of(core, group);
    let settings = Settings {
        lock_duration: millis(config.record_lock_duration_ms),
        delivery_limit: i16::try_from(config.delivery_count_limit).unwrap_or(i16::MAX),
        locks_max: i64::from(config.partition_max_record_locks).min(LOCKS_MAX),
        may_renew: config.renew_acknowledge_enable,
        has_dead_letters: allows_dead_letters(core, group, &config.dead_letter_topic),
        backoff: millis(config.retry_backoff_ms),
        backoff_max: millis(config.retry_backoff_max_ms),
    };
    let is_committed = config.isolation_level == "read_committed";
    (settings, if is_committed { ReadBound::LastStable } else { ReadBound::HighWatermark })
}

/// Below `share.version` 2, the next leader may be a broker that does not know records that wait for their letters.
/// Only Kafka has such brokers. The default topic raises no level, so that they can still join.
fn allows_dead_letters(core: &ShareCore, group: &str, topic: &str) -> bool {
    let level = core.with_image(|image| image.features().level(SHARE_VERSION));
    match topic {
        "" => return false,
        DEFAULT_DEAD_LETTER_TOPIC => return level >= 2 || !has_brokers_of_kafka(core),
        _ => {}
    }
    let warn_at = &core.letter_writers.level_warning_at;
    if level < 2 && core.rt.now() >= warn_at.get() {
        warn_at.set(core.rt.now() + LEVEL_WARNING_INTERVAL);
        logging::warn!(
            group,
            "the group has a dead-letter topic, but its failed records are archived without letters, \
             because {SHARE_VERSION} is {level}; run `odradek feature upgrade {SHARE_VERSION}=2`"
        );
    }
    level >= 2
}

pub(super) fn has_brokers_of_kafka(core: &Core) -> bool {
    core.with_image(|image| {
        image.brokers().iter().any(|it| !it.features.contains_key(SERVES_ALL_GROUPS))
    })
}

/// The settings are read again after every change of the metadata.
const LEVEL_WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// The highest limit that Kafka allows. It keeps a share partition's state within one record.
const LOCKS_MAX: i64 = 10_000;
