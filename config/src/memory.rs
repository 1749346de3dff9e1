//! Chooses the default memory for a machine, and divides the memory among cores and purposes.

use crate::node::Config;

/// One core's memory budgets in bytes. They are upper limits: memory is allocated on demand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CoreMemory {
    /// For idle buffers of device I/O that are kept for reuse; a power of two.
    pub io: u64,
    /// For the newest records of the core's partitions.
    pub cache: u64,
    /// For idle receive buffers that are kept for reuse.
    pub frames_kept: u64,
    /// The same for the responses that the core's replica fetchers receive.
    pub replica_frames_kept: u64,
}

/// The memory budgets that have keys of their own and belong to the whole node, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeMemory {
    /// For Produce requests above 64 KiB that are being received or wait to be appended.
    pub requests: u64,
    /// For records in responses that clients have not read yet.
    pub pinned: u64,
    /// The part of [`NodeMemory::pinned`] that one connection may hold.
    pub pinned_by_connection: u64,
}

impl CoreMemory {
    /// The minimum of `cores.memory.bytes`.
    pub const TOTAL_MIN: u64 = 32 << 20;

    /// The default of `cores.memory.bytes` for `cores` cores in a process that may use `limit`
    /// bytes.
    #[must_use]
    pub fn default_total(limit: u64, cores: usize) -> u64 {
        let for_cores = |bytes: u64| bytes.saturating_mul(cores.max(1) as u64);
        let share = (limit / LIMIT_DIVISOR).clamp(for_cores(CORE_MIN), for_cores(CORE_MAX));
        // The other half is for what the budget does not cover: partitions, connections, kernel buffers,
        // and the program itself.
        share.max(TOTAL_BASE).min(limit / 2).max(Self::TOTAL_MIN)
    }

    fn divide(config: &Config, cores: usize) -> Self {
        let cores = u64::try_from(cores.max(1)).unwrap_or(u64::MAX);
        let total = config.cores_memory_bytes;
        // A core's part of a budget that has `bytes` with `TOTAL_BASE`, and grows with the total.
        let scaled = |bytes: u64, core_min: u64| {
            (total.max(TOTAL_SMALL) / (TOTAL_BASE / bytes) / cores).clamp(core_min, bytes / 2)
        };
        Self {
            io: power_of_two_within(match config.cores_io_memory_bytes {
                Some(io) => io.max(IO_MIN),
                None => scaled(IO_BASE, IO_MIN),
            }),
            cache: (config.odradek_cache_bytes.unwrap_or(total / 2) / cores).max(SHARE_MIN),
            frames_kept: scaled(FRAMES_BASE, FRAMES_MIN),
            replica_frames_kept: (total / REPLICA_DIVISOR / cores).min(REPLICA_FRAMES_MAX),
        }
    }
}

impl Config {
    /// One core's share of the memory when `cores` cores run.
    #[must_use]
    pub fn core_memory(&self, cores: usize) -> CoreMemory {
        CoreMemory::divide(self, cores)
    }

    /// The budgets that all cores share.
    #[must_use]
    pub fn node_memory(&self) -> NodeMemory {
        let or_eighth =
            |set: Option<u64>| set.unwrap_or(self.cores_memory_bytes / 8).max(SHARE_MIN);
        let pinned = or_eighth(self.odradek_fetch_pinned_bytes);
        let by_connection = self.odradek_fetch_pinned_connection_bytes.unwrap_or(pinned / 2);
        NodeMemory {
            requests: or_eighth(self.queued_max_request_bytes),
            pinned,
            pinned_by_connection: by_connection.clamp(SHARE_MIN, pinned),
        }
    }

    /// The most bytes of records that a follower requests at a time, while the node has so many fetchers.
    #[must_use]
    pub fn replica_response_bytes(&self, fetchers: usize) -> u64 {
        let share = self.cores_memory_bytes / REPLICA_DIVISOR / fetchers.max(1) as u64;
        let most = self.replica_fetch_response_max_bytes;
        match share < most && self.origin("replica.fetch.response.max.bytes").is_none() {
            true => share.max(REPLICA_RESPONSE_MIN),
            false => most,
        }
    }

    /// The size and the writes in flight that a commit journal may reach on a fast drive, or zeros if it gets
    /// no more than on any drive. A replay holds a journal in memory, and only the cache has room for it.
    #[must_use]
    pub fn journal_growth(&self, cores: usize) -> (u64, usize) {
        let cache = self.core_memory(cores).cache.saturating_mul(cores as u64);
        let share = cache / self.log_dirs().len().max(1) as u64;
        match self.origin("odradek.journal.bytes") {
            _ if share < JOURNAL_CACHE_MIN => (0, 0),
            Some(_) => (self.odradek_journal_bytes, JOURNAL_WRITES_MAX),
            None => (share.min(JOURNAL_BYTES_MAX), JOURNAL_WRITES_MAX),
        }
    }

    /// The most partitions in all fetch sessions of the node.
    #[must_use]
    pub fn session_partitions_max(&self) -> u64 {
        (self.cores_memory_bytes / 12).max(SESSIONS_MIN) / SESSION_PARTITION_BYTES
    }

    /// The most memory that a node with `cores` cores takes before it has partitions and connections. The
    /// manual's page about memory has the same sum as a table.
    #[must_use]
    pub fn memory_bound(&self, cores: usize) -> u64 {
        let (share, node, count) = (self.core_memory(cores), self.node_memory(), cores as u64);
        let tier = self.tier().map_or(0, |_| self.tier_settings().memory_bytes);
        let registered = if cores <= 32 { 8 << 20 } else { 4 << 20 };
        let of_core = CORE_BYTES + registered + share.io + share.frames_kept;
        let of_any_node = [
            PROGRAM_BYTES,
            self.cores_memory_bytes / 4,
            node.requests,
            node.pinned,
            share.cache.saturating_add(of_core).saturating_mul(count),
        ];
        let of_broker = [
            self.odradek_group_memory_bytes,
            self.odradek_transaction_memory_bytes,
            self.odradek_index_cache_bytes,
            self.log_cleaner_dedupe_buffer_size,
            self.session_partitions_max() * SESSION_PARTITION_BYTES,
            self.cores_memory_bytes / REPLICA_DIVISOR,
            share.replica_frames_kept.saturating_add(tier).saturating_mul(count),
        ];
        let of_broker = of_broker.into_iter().filter(|_| self.roles().broker);
        of_any_node.into_iter().chain(of_broker).fold(0, u64::saturating_add)
    }

    /// A copy whose defaults fit `cores` cores in a process that may use `limit` bytes. Keys that are
    /// set keep their values. Only a real node calls this, so nothing else depends on the machine.
    #[must_use]
    pub fn fitted_to(&self, limit: u64, cores: usize) -> Self {
        let default = CoreMemory::default_total(limit, cores);
        let total = self.origin(TOTAL_KEY).map_or(default, |_| self.cores_memory_bytes);
        // These budgets come on top of the total. On a small machine they share what it leaves.
        let spare = limit.saturating_sub(default + RESERVED);
        let within = |wanted: u64, divisor: u64| wanted.min(spare / divisor).max(EXTRA_MIN);
        let groups = within(GROUPS_BASE.max(default / 4), 8);
        // An operator may have set the total to most of the limit.
        let map = within(MAP_BASE.max(total.min(limit.saturating_sub(total)) / 8), 8);
        self.with_defaults(&[
            (TOTAL_KEY, default),
            ("log.cleaner.dedupe.buffer.size", map),
            ("odradek.group.memory.bytes", groups),
            ("odradek.transaction.memory.bytes", groups / 4),
            ("odradek.index.cache.bytes", within(TOTAL_BASE.max(default) / 6, 16)),
        ])
    }
}

fn power_of_two_within(bytes: u64) -> u64 {
    1 << bytes.ilog2()
}

const TOTAL_KEY: &str = "cores.memory.bytes";

/// The default where the machine is unknown, and the least default of a node if the machine has it.
const TOTAL_BASE: u64 = 384 << 20;
/// The most that the default gives each core: a node with few cores on a large machine is rarely alone there.
/// It caches 210 MiB of new records.
const CORE_MAX: u64 = 480 << 20;
/// The default in a container of 512 MiB. The idle buffers shrink with the total down to here.
const TOTAL_SMALL: u64 = 256 << 20;
/// The least that the default gives each core, if the machine has it. It caches 24 MiB of new records.
const CORE_MIN: u64 = 64 << 20;
/// The default is this fraction of the machine. A cache fills up under any lasting load, and a
/// developer's cluster runs up to six nodes on one machine.
const LIMIT_DIVISOR: u64 = 8;

/// Room for one batch of the default `message.max.bytes` plus overhead. A core cannot work with
/// less.
const SHARE_MIN: u64 = 2 << 20;

/// Idle I/O buffers over all cores. The limit is small because, until they are released, these buffers
/// count towards the 64 MiB that an idle node may use.
const IO_BASE: u64 = 32 << 20;
const IO_MIN: u64 = 1 << 20;
/// Idle receive buffers over all cores: enough for a few producers that pipeline requests of 1 MiB.
const FRAMES_BASE: u64 = 16 << 20;
const FRAMES_MIN: u64 = 1 << 20;
/// Kafka's default of `log.cleaner.dedupe.buffer.size`.
const MAP_BASE: u64 = 128 << 20;
/// The default of `odradek.group.memory.bytes` where the machine is unknown.
const GROUPS_BASE: u64 = 256 << 20;
/// The least default of a budget that comes on top of the total.
const EXTRA_MIN: u64 = 4 << 20;
/// What those budgets leave to the program, the partitions and the connections.
const RESERVED: u64 = 128 << 20;

/// The responses that followers are receiving take this fraction of the total, and so do their idle buffers.
const REPLICA_DIVISOR: u64 = 16;
/// One buffer for a response of Kafka's default size.
const REPLICA_FRAMES_MAX: u64 = 16 << 20;
const REPLICA_RESPONSE_MIN: u64 = 1 << 20;
/// A journal follows its drive only if the cache has this much for each log directory: twice its default size.
const JOURNAL_CACHE_MIN: u64 = 256 << 20;
/// It bounds the time of a replay.
const JOURNAL_BYTES_MAX: u64 = 1 << 30;
/// They hold 8 MiB, and are enough for a drive of 16 GiB/s.
const JOURNAL_WRITES_MAX: usize = 32;
const SESSION_PARTITION_BYTES: u64 = 160;
const SESSIONS_MIN: u64 = 8 << 20;
/// The program's code, its other threads, and the metadata of a small cluster.
const PROGRAM_BYTES: u64 = 32 << 20;
/// A core's stack, queues and journal frames, and the chunks by which a slow drive can overfill its cache.
const CORE_BYTES: u64 = 12 << 20;

#[cfg(test)]
mod tests {
    use lean::SortedMap;

    use super::*;
    use crate::Source;

    const GIB: u64 = 1 << 30;

    #[test]
    fn defaults_stay_inside_the_promise() {
        for cores in [1, 2, 4, 8, 16] {
            let memory = Config::default().core_memory(cores);
            let node = Config::default().node_memory();
            let sum = (memory.io + memory.cache) * u64::try_from(cores).expect("few cores");
            let sum = sum + node.requests + node.pinned;
            assert!(sum <= (384 + 32) << 20, "{cores} cores: {sum}");
            assert!(memory.io.is_power_of_two() && node.pinned_by_connection <= node.pinned);
        }
    }

    #[test]
    fn a_journal_grows_only_within_the_cache_and_unless_its_size_is_set() {
        let growth = |sets: &[&str]| {
            let builder = sets.iter().fold(Config::builder(), |builder, set| builder.set(set));
            builder.build().expect("valid").journal_growth(4)
        };
        let cache = "odradek.cache.bytes=2147483648";
        assert_eq!(growth(&[]), (0, 0));
        assert_eq!(growth(&[cache]), (GIB, 32));
        assert_eq!(growth(&[cache, "log.dirs=/a,/b,/c,/d"]), (GIB / 2, 32));
        assert_eq!(growth(&[cache, "odradek.journal.bytes=134217728"]), (128 << 20, 32));
    }

    #[test]
    fn keys_override_the_division() {
        let config = Config::builder()
            .set("odradek.cache.bytes=1073741824")
            .set("odradek.fetch.pinned.connection.bytes=1")
            .build()
            .expect("valid");
        let memory = config.core_memory(4);
        assert_eq!(memory.cache, 256 << 20);
        assert_eq!(config.node_memory().pinned_by_connection, SHARE_MIN);
    }

    #[test]
    fn the_default_is_a_share_of_the_machine_within_bounds_for_each_core() {
        assert_eq!(Config::default().cores_memory_bytes, TOTAL_BASE);
        for (limit, cores, mib, why) in [
            (16 * GIB, 15, 2_048, "an eighth"),
            (24 * GIB, 64, 4_096, "the floor of each core"),
            (512 * GIB, 64, 30_720, "the most for each core"),
            (512 * GIB, 1, 480, "the most for each core"),
            (GIB, 2, 384, "the floor of a node"),
            (GIB, 64, 512, "half of the limit"),
            (GIB / 4, 1, 128, "half of the limit"),
            (GIB / 32, 64, 32, "the key's minimum"),
        ] {
            assert_eq!(CoreMemory::default_total(limit, cores) >> 20, mib, "{why}");
        }
    }

    #[test]
    fn the_small_budgets_grow_with_the_total() {
        let kib = |config: &Config, cores| {
            let memory = config.core_memory(cores);
            let map = config.log_cleaner_dedupe_buffer_size / cores as u64;
            [memory.io, memory.frames_kept, map].map(|it| it >> 10)
        };
        let fitted = |limit, cores| kib(&Config::default().fitted_to(limit, cores), cores);
        assert_eq!(kib(&Config::default(), 64), [1_024, 1_024, 2_048]);
        assert_eq!(fitted(24 * GIB, 64), [4_096, 2_730, 8_192]);
        assert_eq!(fitted(512 * GIB, 64), [16_384, 8_192, 61_440]);
        assert_eq!(fitted(24 * GIB, 1), kib(&Config::default(), 1));
        assert_eq!(fitted(GIB / 2, 1)[2], 16_384, "the map shrinks in a small container");
    }

    #[test]
    fn the_defaults_add_up_on_ordinary_machines() {
        let bound = |limit, cores| Config::default().fitted_to(limit, cores).memory_bound(cores);
        let machines = [(GIB / 4, 1), (GIB / 2, 2), (GIB, 4), (2 * GIB, 8), (4 * GIB, 16)];
        for (limit, cores) in machines.into_iter().chain([(16 * GIB, 64), (512 * GIB, 256)]) {
            for cores in 1..=cores {
                assert!(bound(limit, cores) <= limit, "{cores} cores in {} MiB", limit >> 20);
            }
        }
        let partitions = 2_000 * (32 << 10);
        assert!(bound(GIB / 2, 1) + partitions <= GIB / 2);
    }

    #[test]
    fn the_coordinators_and_the_indexes_follow_the_machine() {
        let mib = |limit, cores| {
            let it = Config::default().fitted_to(limit, cores);
            let (groups, ids) =
                (it.odradek_group_memory_bytes, it.odradek_transaction_memory_bytes);
            [groups, ids, it.odradek_index_cache_bytes].map(|bytes| bytes >> 20)
        };
        assert_eq!(mib(GIB / 2, 1), [16, 4, 8]);
        assert_eq!(mib(16 * GIB, 1), [256, 64, 80]);
        assert_eq!(mib(16 * GIB, 64), [1_024, 256, 682]);
    }

    #[test]
    fn many_fetchers_share_their_memory_unless_the_key_is_set() {
        let mib = |config: &Config| [2, 12, 500].map(|it| config.replica_response_bytes(it) >> 20);
        assert_eq!(mib(&Config::default()), [10, 2, 1]);
        let set = Config::builder().set("replica.fetch.response.max.bytes=8388608");
        assert_eq!(mib(&set.build().expect("valid")), [8; 3]);
    }

    #[test]
    fn fitted_defaults_are_described_as_defaults_and_yield_to_settings() {
        let described = |config: &Config, name: &str| {
            let found = config.describe_broker().into_iter().find(|key| key.name == name);
            let found = found.expect("a key");
            (found.value.expect("a value").parse::<u64>().expect("a number") >> 20, found.source)
        };
        let map = "log.cleaner.dedupe.buffer.size";
        let fitted = Config::default().fitted_to(24 * GIB, 64);
        let dynamic = SortedMap::from([(map.to_owned(), "1048576".to_owned())]);
        let (changed, _) = fitted.with_dynamic(&SortedMap::new(), &dynamic);
        assert_eq!(described(&fitted, map), (512, Source::Default));
        assert_eq!(described(&changed, map), (1, Source::DynamicBroker));
        assert_eq!(described(&changed, TOTAL_KEY), (4_096, Source::Default));

        let set = Config::builder().set("cores.memory.bytes=402653184").build().expect("valid");
        let fitted = set.fitted_to(24 * GIB, 64);
        assert_eq!(described(&fitted, TOTAL_KEY), (384, Source::StaticBroker));
        assert_eq!(described(&fitted, map), (128, Source::Default));
        assert_eq!(fitted.core_memory(64), set.core_memory(64));

        let most = Config::builder().set("cores.memory.bytes=16106127360").build().expect("valid");
        assert_eq!(described(&most.fitted_to(16 * GIB, 8), map), (128, Source::Default));
    }
}
