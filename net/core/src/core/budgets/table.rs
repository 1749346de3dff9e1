//! One row for each memory budget: its name, its limit, what it holds, and the remedy if it stays full.

use config::Config;

macro_rules! budgets {
    ($($id:ident $name:literal = $limit:expr, $holds:literal, $remedy:expr;)*) => {
        /// One of the node's memory budgets.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum BudgetId {
            $(#[doc = $holds] $id,)*
        }

        impl BudgetId {
            pub const ALL: &[Self] = &[$(Self::$id),*];

            /// The name in metrics, log lines and `odradek status`.
            pub fn name(self) -> &'static str {
                match self { $(Self::$id => $name,)* }
            }

            /// What the budget holds, as a phrase that can follow "for".
            pub fn holds(self) -> &'static str {
                match self { $(Self::$id => $holds,)* }
            }

            /// What the operator can do if the budget stays full.
            pub fn remedy(self) -> &'static str {
                match self { $(Self::$id => $remedy,)* }
            }

            /// Which part of `cores.memory.bytes` the limit is, in 256ths. `None` if it does not follow from that alone.
            pub fn share(self) -> Option<u64> {
                match match self { $(Self::$id => $limit,)* } {
                    Limit::Parts(parts) => Some(parts),
                    Limit::Key(_) | Limit::ByConnection => None,
                }
            }

            /// The limit for the whole node.
            pub(super) fn limit(self, config: &Config) -> Option<u64> {
                let limit: Limit = match self { $(Self::$id => $limit,)* };
                match limit {
                    Limit::Parts(parts) => Some(config.cores_memory_bytes / PARTS * parts),
                    Limit::Key(read) => Some(read(config)),
                    Limit::ByConnection => None,
                }
            }
        }
    };
}

enum Limit {
    /// This many of the [`PARTS`] of `cores.memory.bytes`.
    Parts(u64),
    /// The budget has a key of its own.
    Key(fn(&Config) -> u64),
    /// Each connection has a limit instead.
    ByConnection,
}

use Limit::{ByConnection, Key, Parts};

// The cache and the two budgets with keys take three quarters of `cores.memory.bytes`. The rows with
// `Parts` share the last quarter. `Buffers` is no part of that sum, because the connections' own amounts
// cover its memory: its limit only decides how much a connection reads ahead. `TransactionFrames` limits a
// part of `ProduceFrames`. `TokenGroups` comes on top of the sum, like the connections that hold it.
budgets! {
    Produce "produce" = Parts(9),
        "Produce requests with many partitions", CHECK_REPLICAS;
    ProduceFrames "produce_frames" = Key(|config| config.node_memory().requests),
        "Produce requests above 64 KiB, until their records are in the log",
        "check the drives' write rate, add brokers, give the producers quotas, or raise queued.max.request.bytes";
    Coordinators "coordinators" = Parts(4),
        "large requests of groups and transactions, such as offset commits", CHECK_REPLICAS;
    CoordinatorFrames "coordinator_frames" = Parts(2),
        "requests of groups and transactions above 64 KiB", CHECK_REPLICAS;
    Admin "admin" = Parts(1),
        "large requests that wait for the controller", CHECK_CONTROLLER;
    AdminFrames "admin_frames" = Parts(1),
        "requests above 64 KiB that wait for the controller", CHECK_CONTROLLER;
    Reads "reads" = Parts(8),
        "large Fetch, Metadata and describing requests, and their responses", FEWER_REQUESTS;
    ReadFrames "read_frames" = Parts(2),
        "Fetch, Metadata and describing requests above 64 KiB", FEWER_REQUESTS;
    Replication "replication" = Parts(1),
        "large requests by which other nodes copy logs and elect a controller", MORE_MEMORY;
    ReplicationFrames "replication_frames" = Parts(1),
        "requests above 64 KiB by which other nodes copy logs", MORE_MEMORY;
    Controller "controller" = Parts(1),
        "large requests of other nodes to this controller", CHECK_CONTROLLER;
    ControllerFrames "controller_frames" = Parts(1),
        "requests of other nodes to this controller above 64 KiB", CHECK_CONTROLLER;
    Brokers "brokers" = Parts(1),
        "large requests of other brokers to write transaction markers, share state and schemas", CHECK_REPLICAS;
    BrokerFrames "broker_frames" = Parts(1),
        "requests above 64 KiB of other brokers to write transaction markers, share state and schemas", CHECK_REPLICAS;
    Checks "transaction_checks" = Parts(1),
        "large requests of other brokers to add partitions to transactions", CHECK_REPLICAS;
    CheckFrames "transaction_check_frames" = Parts(1),
        "requests above 64 KiB of other brokers to add partitions to transactions", CHECK_REPLICAS;
    LoginFrames "login_frames" = Parts(1),
        "requests above 64 KiB of clients that have not logged in",
        "find out who sends them, or lower sasl.server.max.receive.size";
    Pipelined "pipelined" = Parts(8),
        "requests that a connection sends before its earlier ones have their responses",
        "check that the followers keep up, add brokers, or give the producers quotas";
    Polls "polls" = Parts(8),
        "long polls of many partitions",
        "give each consumer fewer partitions of this broker, or raise cores.memory.bytes and restart the node";
    Responses "responses" = Key(|config| config.node_memory().pinned),
        "records in responses that consumers have not read yet",
        "check the consumers' network, lower their fetch.max.bytes, or raise odradek.fetch.pinned.bytes";
    ReplicaResponses "replica_responses" = Parts(12),
        "records in responses that followers have not read yet",
        "check the followers and their network, or raise cores.memory.bytes and restart the node";
    Buffers "buffers" = Parts(16),
        "the buffers that connections receive into", MORE_MEMORY;
    TransactionFrames "transaction_frames" = Key(|config| config.node_memory().requests / 2),
        "the part of produce_frames that transactional requests may take",
        "check that the followers of __transaction_state keep up, or raise queued.max.request.bytes";
    Connections "connections" = ByConnection,
        "the requests that each connection may always make", MORE_MEMORY;
    Groups "groups" = Key(|config| config.odradek_group_memory_bytes),
        "groups, with their members, offsets and share partitions",
        "delete unused groups, or raise odradek.group.memory.bytes";
    Transactions "transactions" = Key(|config| config.odradek_transaction_memory_bytes),
        "transactional ids and the partitions of their transactions",
        "let producers reuse their transactional ids, lower transactional.id.expiration.ms, or raise odradek.transaction.memory.bytes";
    TokenGroups "token_groups" = Parts(16),
        "long lists of groups from the OAuth tokens of connections",
        "let the provider send only the groups that ACLs name, or raise cores.memory.bytes and restart the node";
}

const PARTS: u64 = 256;

const CHECK_REPLICAS: &str =
    "check that the followers keep up, or raise cores.memory.bytes and restart the node";
const CHECK_CONTROLLER: &str =
    "check the controllers and their disks, or raise cores.memory.bytes and restart the node";
const FEWER_REQUESTS: &str =
    "give these clients a request quota, or raise cores.memory.bytes and restart the node";
const MORE_MEMORY: &str = "raise cores.memory.bytes and restart the node";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budgets_and_the_cache_add_up_to_the_total() {
        let config = Config::default();
        let of_requests = BudgetId::ALL.iter().take_while(|id| **id != BudgetId::Buffers);
        let sum: u64 = of_requests.filter_map(|id| id.limit(&config)).sum();
        assert_eq!(sum + config.core_memory(1).cache, config.cores_memory_bytes);
    }
}
