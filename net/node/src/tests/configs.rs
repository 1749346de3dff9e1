//! Tests of dynamic configs and feature levels, through the client APIs.

use std::path::Path;
use std::time::Duration;

use api_control::resources::{BROKER_LOGGER as LOGGER, CLIENT_METRICS, GROUP};
use logging::{Loggers, Severity};
use replication::features::GROUP_VERSION;
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;
use wire::msg::consumer_group_describe::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
};
use wire::msg::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use wire::msg::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse,
};
use wire::msg::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};
use wire::msg::list_config_resources::{ListConfigResourcesRequest, ListConfigResourcesResponse};
use wire::msg::update_features::{FeatureUpdateKey, UpdateFeaturesRequest, UpdateFeaturesResponse};

use super::deposed::broker_and_controller;
use super::groups::{find_coordinator, listed};
use crate::testing::{Client, Whole};

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;

/// Sends one operation, and returns the response.
pub(super) async fn alter(
    client: &mut Client,
    (kind, name): (i8, &str),
    (key, op, value): (&str, i8, Option<&str>),
    validate_only: bool,
) -> (ErrorCode, String) {
    let config = AlterableConfig { name: key, config_operation: op, value };
    let resource = AlterConfigsResource {
        resource_type: kind,
        resource_name: name,
        configs: vec![config].into(),
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource].into(), validate_only };
    let received = client.call(ApiKey::IncrementalAlterConfigs, 1, &request, |cur| {
        let response = IncrementalAlterConfigsResponse::decode(cur, 1).expect("a response");
        let outcome = response.responses.first().expect("one resource");
        assert_eq!(outcome.resource_type, kind);
        (ErrorCode(outcome.error_code), outcome.error_message.unwrap_or_default().to_owned())
    });
    received.await.expect("a response")
}

/// Name, value and source of every key.
pub(super) async fn describe(
    client: &mut Client,
    kind: i8,
    name: &str,
) -> Result<Vec<(String, String, i8)>, ErrorCode> {
    let resource = DescribeConfigsResource {
        resource_type: kind,
        resource_name: name,
        configuration_keys: None,
    };
    let request = DescribeConfigsRequest {
        resources: vec![resource].into(),
        ..DescribeConfigsRequest::default()
    };
    let received = client.call(ApiKey::DescribeConfigs, 4, &request, |cur| {
        let response = DescribeConfigsResponse::decode(cur, 4).expect("a response");
        let outcome = response.results.first().expect("one resource");
        if outcome.error_code != 0 {
            return Err(ErrorCode(outcome.error_code));
        }
        let configs = outcome.configs.iter().map(|config| {
            (
                config.name.to_owned(),
                config.value.unwrap_or("null").to_owned(),
                config.config_source,
            )
        });
        Ok(configs.collect())
    });
    received.await.expect("a response")
}

async fn list(client: &mut Client, kinds: &[i8]) -> Result<Vec<(i8, String)>, ErrorCode> {
    let request = ListConfigResourcesRequest { resource_types: kinds.to_vec().into() };
    let received = client.call(ApiKey::ListConfigResources, 1, &request, |cur| {
        let response = ListConfigResourcesResponse::decode(cur, 1).expect("a response");
        if response.error_code != 0 {
            return Err(ErrorCode(response.error_code));
        }
        let found = response.config_resources.iter();
        Ok(found.map(|one| (one.resource_type, one.resource_name.to_owned())).collect())
    });
    received.await.expect("a response")
}

/// Sets the level of a feature; `kind` is the upgrade type: 1 up, 2 safely down.
async fn update(
    client: &mut Client,
    feature: &str,
    version: i16,
    level: i16,
    kind: i8,
) -> (ErrorCode, String) {
    let update = FeatureUpdateKey {
        feature,
        max_version_level: level,
        allow_downgrade: version == 0 && kind != 1,
        upgrade_type: if version == 0 { 1 } else { kind },
    };
    let request = UpdateFeaturesRequest {
        feature_updates: vec![update].into(),
        ..UpdateFeaturesRequest::default()
    };
    let received = client.call(ApiKey::UpdateFeatures, version, &request, |cur| {
        let response = UpdateFeaturesResponse::decode(cur, version).expect("a response");
        let outcome = response.results.iter().count();
        assert_eq!(outcome, usize::from(version < 2 && response.error_code == 0));
        let text = response.error_message.unwrap_or_default().to_owned();
        (ErrorCode(response.error_code), text)
    });
    received.await.expect("a response")
}

#[test]
fn levels_of_loggers_change() {
    let node = Whole::start(1, 2, &[]);
    let levels = std::sync::Arc::clone(&node.loggers);
    node.run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        let own = (LOGGER, "1");
        let all = describe(&mut client, LOGGER, "1").await.expect("this broker");
        assert_eq!(all.len(), logging::LOGGERS.len());
        assert!(all.contains(&("root".to_owned(), "INFO".to_owned(), 6)));

        let debug = ("net.quorum", SET, Some("DEBUG"));
        assert_eq!(alter(&mut client, own, debug, true).await.0, ErrorCode::NONE);
        assert_eq!(levels.level("net.quorum"), Severity::Info, "it was only asked");
        assert_eq!(alter(&mut client, own, debug, false).await.0, ErrorCode::NONE);
        assert_eq!(levels.level("net.quorum"), Severity::Debug);
        let gone = ("net.quorum", DELETE, None);
        assert_eq!(alter(&mut client, own, gone, false).await.0, ErrorCode::NONE);
        assert_eq!(levels.level("net.quorum"), Severity::Info);

        // The expected responses are those of Kafka 4.3.1.
        for (name, operation, code, text) in [
            (
                "1",
                ("foo", SET, Some("DEBUG")),
                ErrorCode::INVALID_CONFIG,
                "Logger foo does not exist!",
            ),
            (
                "1",
                ("root", SET, Some("debug")),
                ErrorCode::INVALID_CONFIG,
                "Cannot set the log level of root to debug as it is not a supported log level. \
                 Valid log levels are DEBUG, ERROR, FATAL, INFO, TRACE, WARN",
            ),
            (
                "1",
                ("root", DELETE, None),
                ErrorCode::INVALID_REQUEST,
                "Removing the log level of the root logger is not allowed",
            ),
            (
                "1",
                ("root", APPEND, Some("INFO")),
                ErrorCode::INVALID_REQUEST,
                "APPEND operation is not allowed for the BROKER_LOGGER resource",
            ),
            (
                "2",
                ("root", SET, Some("INFO")),
                ErrorCode::INVALID_REQUEST,
                "Unexpected broker id, expected 1, but received 2",
            ),
            (
                "1",
                ("root", SET, None),
                ErrorCode::INVALID_REQUEST,
                "Null value not supported for : root",
            ),
        ] {
            let outcome = alter(&mut client, (LOGGER, name), operation, false).await;
            assert_eq!(outcome, (code, text.to_owned()));
        }
    });
}

#[test]
fn groups_and_subscriptions_are_set_and_listed() {
    let node = Whole::start(2, 2, &[]);
    node.run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        let heartbeat = "consumer.heartbeat.interval.ms";
        let set = (heartbeat, SET, Some("6000"));
        assert_eq!(alter(&mut client, (GROUP, "g"), set, false).await.0, ErrorCode::NONE);
        let all = describe(&mut client, GROUP, "g").await.expect("a group");
        assert!(all.contains(&(heartbeat.to_owned(), "6000".to_owned(), 8)), "{all:?}");
        assert!(describe(&mut client, GROUP, "").await.is_err());
        let every = ("interval.ms", SET, Some("1000"));
        let basic = (CLIENT_METRICS, "basic");
        assert_eq!(alter(&mut client, basic, every, false).await.0, ErrorCode::NONE);
        let seldom = ("interval.ms", SET, Some("3600001"));
        assert_eq!(alter(&mut client, basic, seldom, false).await.0, ErrorCode::INVALID_REQUEST);

        assert_eq!(client.create("t", 1, &[]).await, ErrorCode::NONE);
        let listed = list(&mut client, &[]).await.expect("all");
        let expected = [(2, "t"), (4, "1"), (8, "1"), (CLIENT_METRICS, "basic"), (GROUP, "g")];
        assert_eq!(listed, expected.map(|(kind, name)| (kind, name.to_owned())));
        assert_eq!(list(&mut client, &[GROUP]).await, Ok(vec![(GROUP, "g".to_owned())]));
        assert_eq!(list(&mut client, &[3]).await, Err(ErrorCode::UNSUPPORTED_VERSION));
    });
}

#[test]
fn feature_levels_are_kept_over_a_restart() {
    let mut node = Whole::start(3, 1, &[]);
    node.run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        let (code, text) = update(&mut client, "transaction.version", 2, 1, 1).await;
        assert_eq!(code, ErrorCode::INVALID_UPDATE_VERSION);
        assert!(text.starts_with("The update failed for all features since"), "{text}");
        assert_eq!(update(&mut client, "transaction.version", 0, 1, 2).await.0, ErrorCode::NONE);
    });
    for outcome in node.stop() {
        outcome.expect("stops in order");
    }
    node.boot();
    node.run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        // The downgrade to level 1 survived the restart, so a "downgrade" to level 2 is invalid.
        assert_eq!(
            update(&mut client, "transaction.version", 2, 2, 2).await.0,
            ErrorCode::INVALID_UPDATE_VERSION
        );
        assert_eq!(update(&mut client, "transaction.version", 1, 2, 1).await.0, ErrorCode::NONE);
    });
}

/// Kafka 4.3.1 responds the same way at each level.
#[test]
fn consumer_groups_are_served_according_to_their_feature_level() {
    async fn beat(client: &mut Client, group: &str, epoch: i32) -> ErrorCode {
        let topics = ["t"];
        let request = ConsumerGroupHeartbeatRequest {
            group_id: group,
            member_id: "m",
            member_epoch: epoch,
            rebalance_timeout_ms: 5_000,
            subscribed_topic_names: Some((&topics).into()),
            topic_partitions: Some(Vec::new().into()),
            ..ConsumerGroupHeartbeatRequest::default()
        };
        let received = client.call(ApiKey::ConsumerGroupHeartbeat, 1, &request, |cur| {
            let response = ConsumerGroupHeartbeatResponse::decode(cur, 1).expect("a response");
            assert_eq!(response.error_message, None);
            ErrorCode(response.error_code)
        });
        received.await.expect("a response")
    }
    async fn described(client: &mut Client) -> Vec<ErrorCode> {
        let request = ConsumerGroupDescribeRequest {
            group_ids: vec!["g", "h", ""].into(),
            ..Default::default()
        };
        let received = client.call(ApiKey::ConsumerGroupDescribe, 1, &request, |cur| {
            let response = ConsumerGroupDescribeResponse::decode(cur, 1).expect("a response");
            response.groups.iter().map(|group| ErrorCode(group.error_code)).collect()
        });
        received.await.expect("a response")
    }
    let node = Whole::start(5, 1, &[]);
    node.run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        assert_eq!(client.create("t", 1, &[]).await, ErrorCode::NONE);
        find_coordinator(&mut client, "g").await;
        assert_eq!(beat(&mut client, "g", 0).await, ErrorCode::NONE);

        assert_eq!(update(&mut client, GROUP_VERSION, 2, 0, 2).await.0, ErrorCode::NONE);
        let off = ErrorCode::UNSUPPORTED_VERSION;
        // The disabled feature is reported first, even if the request has other errors too.
        for (group, epoch) in [("g", 0), ("h", 0), ("", 5)] {
            assert_eq!(beat(&mut client, group, epoch).await, off, "{group:?}");
        }
        assert_eq!(described(&mut client).await, [off; 3]);
        assert_eq!(listed(&mut client).await, Ok(vec!["g".to_owned()]));

        assert_eq!(update(&mut client, GROUP_VERSION, 2, 1, 1).await.0, ErrorCode::NONE);
        assert_eq!(beat(&mut client, "g", 0).await, ErrorCode::NONE);
        let found = [ErrorCode::NONE, ErrorCode::GROUP_ID_NOT_FOUND, ErrorCode::INVALID_GROUP_ID];
        assert_eq!(described(&mut client).await, found);
    });
}

/// An error message that quotes a name of the maximum string length must be truncated to fit the response.
#[test]
fn an_overlong_error_message_is_truncated() {
    let node = Whole::start(4, 1, &[]);
    node.run(|rt, addr| async move {
        let mut client = Client::connect(&rt, addr).await;
        let feature = &*"x".repeat(usize::from(i16::MAX.unsigned_abs()));
        let update = FeatureUpdateKey {
            feature,
            max_version_level: 1,
            upgrade_type: 1,
            ..Default::default()
        };
        let request = UpdateFeaturesRequest {
            feature_updates: vec![update].into(),
            ..UpdateFeaturesRequest::default()
        };
        let received = client.call(ApiKey::UpdateFeatures, 2, &request, |cur| {
            let response = UpdateFeaturesResponse::decode(cur, 2).expect("a response");
            (ErrorCode(response.error_code), response.error_message.unwrap_or_default().len())
        });
        let (code, len) = received.await.expect("a response");
        assert_eq!(code, ErrorCode::INVALID_UPDATE_VERSION);
        assert!((1000..4000).contains(&len), "{len} bytes");
    });
}

#[test]
fn a_broker_has_its_own_new_setting_when_it_responds() {
    let (broker, _controller) = broker_and_controller(1);
    // The slow disk keeps the broker's metadata behind the controller's.
    broker.world.set_disk(broker.node, Path::new("/data"), |disk| {
        (disk.latency_min, disk.latency_max) =
            (Duration::from_millis(50), Duration::from_millis(60));
        disk.hiccup_one_in = 0;
    });
    broker.run(|rt, addr| async move {
        let client = &mut Client::connect(&rt, addr).await;
        let key = "replica.alter.log.dirs.io.max.bytes.per.second";
        for (op, value) in [(SET, Some("1")), (SET, Some("2")), (DELETE, None)] {
            assert_eq!(alter(client, (4, "1"), (key, op, value), false).await.0, ErrorCode::NONE);
            let described = describe(client, 4, "1").await.expect("described");
            let now = described.iter().find(|it| it.0 == key).map(|it| it.1.as_str());
            assert_eq!(now, value, "a throttle is listed only while it is set");
        }
    });
}
