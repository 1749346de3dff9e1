//! End-to-end tests that drive the binary with commonly used clients.
//!
//! There is one module per behaviour. Each test has its own broker, which starts in milliseconds.
//! Tests that only use the protocol can run against any broker, such as Apache Kafka:
//!
//! ```sh
//! ODRADEK_TEST_BOOTSTRAP=127.0.0.1:9092 cargo test -p odradek --test e2e librdkafka
//! ```

mod admin_port;
mod alarms;
mod audit;
mod avro_as_in_java;
mod balance;
mod certificates;
mod client_metrics;
mod cluster_tools;
mod commands;
mod compaction;
mod console;
mod controller;
mod credentials;
mod cut_off;
mod damaged_disks;
mod encryption;
mod exactly_once;
mod exchange;
mod figures;
mod first_steps;
mod group_loads;
mod group_readers;
mod growing;
mod hostile;
mod isolated_broker;
mod join_cluster;
mod kafka_only_data;
mod kafka_programs;
mod kcat;
mod kerberos;
mod kill_brokers;
mod kill_controllers;
mod kill_nine;
mod load_test;
mod logins;
mod lost_disk;
mod maintain;
mod measured_clusters;
mod memory;
mod migration;
mod mirror_maker;
mod mirrors;
mod misconfigured;
mod older_clusters;
mod openmessaging;
mod other_clients;
mod permissions;
mod power_loss;
mod produce_over_restarts;
mod production;
mod quorum;
mod quotas;
mod registry;
mod replicas;
mod restart_time;
mod same_responses;
mod secure;
mod secure_nodes;
mod secure_rotation;
mod share_consumers;
mod start_up;
mod status;
mod streams_groups;
mod support;
mod tier;
mod token_provider;
mod tokens;
mod typed_input;
mod upkeep;
mod walkthrough;
mod without_io_uring;

mod librdkafka {
    mod admin;
    mod codecs;
    mod groups;
    mod idempotence;
    mod metadata;
    mod offsets;
    pub(crate) mod records;
    pub(crate) mod transactions;
}
