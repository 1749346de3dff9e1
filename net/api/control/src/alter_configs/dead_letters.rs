//! Brokers write dead letters with their own permissions. So a client that directs letters or copies of records
//! to a topic must be allowed to write to it. A broker checks that before it forwards the request, because Kafka's
//! controller does not. For the same reason it repeats [our controller's check](replication::controller::dead_letters)
//! of copies, which alone is safe from two requests that race.

use config::DEFAULT_DEAD_LETTER_TOPIC;
use net_core::error_codes::Failure;
use replication::controller::configs::AlterResource;
use replication::controller::dead_letters::copies_denied;
use replication::image::ResourceKind;
use wire::error_code::ErrorCode;

use super::new_values;
use crate::Cx;
use crate::authz::{self, Operation};

pub(super) fn check(cx: &Cx, requested: &AlterResource) -> Result<(), Failure> {
    let AlterResource { resource, change } = requested;
    if resource.kind != ResourceKind::Group {
        return Ok(());
    }
    let image = cx.image();
    let stored = |key| image.configs().value(resource, key).unwrap_or_default().trim();
    let set = |name: &str| new_values(change, &|key| key == name).into_iter().map(str::trim);
    let is_true = |value: &str| value.eq_ignore_ascii_case("true");
    let copies = set(COPY).map(is_true).max().unwrap_or_else(|| is_true(stored(COPY)));
    let begins_to_copy = copies && !is_true(stored(COPY));
    let mut topics: Vec<_> = set(TOPIC).collect();
    if topics.is_empty() {
        topics.push(stored(TOPIC));
    }
    topics.retain(|it| begins_to_copy || *it != stored(TOPIC));
    for topic in topics.into_iter().filter(|it| !["", DEFAULT_DEAD_LETTER_TOPIC].contains(it)) {
        cx.permits_config(Operation::AlterConfigs, resource).map_err(Failure::bare)?;
        if !cx.allows(Operation::Write, authz::ResourceKind::Topic, topic) {
            let why = format!("Sending dead letters to the topic {topic:.249} needs WRITE on it.");
            return Err(Failure::new(ErrorCode::TOPIC_AUTHORIZATION_FAILED, why));
        }
        if copies && !cx.allows(Operation::Alter, authz::ResourceKind::Cluster, authz::CLUSTER) {
            return Err(copies_denied(topic).into());
        }
    }
    Ok(())
}

const TOPIC: &str = "errors.deadletterqueue.topic.name";
const COPY: &str = "errors.deadletterqueue.copy.record.enable";
