//! Who may send a share group's dead letters to a topic.

use net_core::core::authorizer::{Operation, ResourceKind};
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;
use wire::msg::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};

use super::cluster::{BROKER, CONTROLLER, Cluster, allow, log_in};

#[test]
fn naming_a_dead_letter_topic_needs_write_on_it_and_copies_need_an_administrator() {
    let mut cluster = Cluster::new(&[CONTROLLER, BROKER], &["eve"]);
    cluster.start_all();
    let mut writes = allow("eve", Operation::Write, ResourceKind::Topic);
    writes.name = "dlq.eve";
    cluster
        .create_acls(1, vec![writes, allow("eve", Operation::AlterConfigs, ResourceKind::Group)]);
    let (addr, denied) = (cluster.broker(1), ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    for (user, key, value, expected) in [
        ("admin", "topic.name", "dlq.other", ErrorCode::NONE),
        ("eve", "topic.name", "dlq.other", ErrorCode::NONE),
        ("eve", "copy.record.enable", "TRUE", denied),
        ("eve", "topic.name", "dlq.eve", ErrorCode::NONE),
        // She could read the copies, and may read none of the group's topics.
        ("eve", "copy.record.enable", "true", ErrorCode::POLICY_VIOLATION),
        ("admin", "copy.record.enable", "true", ErrorCode::NONE),
        ("eve", "copy.record.enable", "true", ErrorCode::NONE),
        ("eve", "topic.name", "dlq.other", denied),
        ("eve", "topic.name", "__dead_letters", ErrorCode::NONE),
        ("eve", "topic.name", "", ErrorCode::NONE),
        ("eve", "topic.name", "dlq.eve", ErrorCode::POLICY_VIOLATION),
        ("eve", "copy.record.enable", "false", ErrorCode::NONE),
        ("eve", "topic.name", "dlq.eve", ErrorCode::NONE),
    ] {
        let code = cluster.run(async move |rt| {
            let name = &format!("errors.deadletterqueue.{key}");
            let configs =
                vec![AlterableConfig { name, config_operation: 0, value: Some(value) }].into();
            let resources =
                vec![AlterConfigsResource { resource_type: 32, resource_name: "g", configs }]
                    .into();
            let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
            let mut client = log_in(&rt, addr, user).await;
            let code = client.call(ApiKey::IncrementalAlterConfigs, 1, &request, |cur| {
                let response = IncrementalAlterConfigsResponse::decode(cur, 1).expect("a response");
                ErrorCode(response.responses.first().expect("one resource").error_code)
            });
            code.await
        });
        assert_eq!(code, Some(expected), "{user} sets {key}={value}");
    }
}
