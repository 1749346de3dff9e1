//! Makes way for the source's `_schemas`. A client's Metadata request is enough to create that topic here, and
//! it must not keep the schemas from being copied.

use replication::cores::PartitionKey;
use replication::image::{Image, Topic};
use replication::mirror::poll::problems::Findings;
use replication::names::SCHEMAS;
use wire::mirror_facts::problem;
use wire::msg::report_mirror::{ReportMirrorRequest, schemas_step};

use super::Poller;
use super::listing::Listing;

/// Has the controller freeze this cluster's own `_schemas` if it has never had a record. The next poll checks it in
/// its new leader epochs, in which nothing can be appended, and has it deleted or released.
/// Returns whether the next poll has to go on.
pub(super) async fn make_way(
    poller: &Poller,
    listing: &Listing,
    image: &Image,
    own: &Topic,
    is_wanted: bool,
    findings: &mut Findings,
) -> bool {
    let keys: Vec<_> =
        own.partitions().map(|(partition, _)| PartitionKey { topic: own.id, partition }).collect();
    let (ends, failure) = poller.ends(image, &keys, true).await;
    let (entry, has_records) = (image.mirrored_topic(own.id), ends.iter().any(|it| it.1.start > 0));
    let is_frozen =
        entry.as_ref().is_some_and(|it| it.mirror == poller.mirror.name && it.awaits_check());
    let request = |schemas_step| ReportMirrorRequest {
        empty_schemas: own.id.0,
        schemas_step,
        ..Default::default()
    };
    if is_frozen && (has_records || !is_wanted) {
        poller.report(listing, request(schemas_step::RELEASE), findings).await;
        return true;
    }
    if has_records || (entry.is_some() && !is_frozen) {
        let message = format!(
            "the schemas are not copied, because this cluster has its own in {SCHEMAS}, whose ids may \
             collide with the source's; if no record here needs them, run `odradek topic delete {SCHEMAS}` \
             while no broker has odradek.registry.listener, and otherwise add that topic to the mirror's topics.exclude"
        );
        findings.add(problem::TOPIC_REJECTED, SCHEMAS, &message);
        return false;
    }
    if ends.len() < keys.len() || poller.is_over() {
        let why = failure.as_deref().unwrap_or("its leader does not report its end");
        let message =
            format!("the schemas are not copied until {SCHEMAS} is known to be empty here: {why}");
        findings.add_passing(problem::TOPIC_REJECTED, SCHEMAS, &message);
        return true;
    }
    let report = request(if is_frozen { schemas_step::DELETE } else { schemas_step::FREEZE });
    let Some(rejected) = poller.report(listing, report, findings).await else { return true };
    let Some(why) = rejected.first().map(|it| &it.error_message) else {
        if is_frozen {
            let mirror = &poller.mirror.name;
            logging::info!("mirror {mirror} replaces the empty topic {SCHEMAS} by the source's");
        }
        return true;
    };
    let message = format!(
        "the schemas are not copied until you delete the empty topic {SCHEMAS} here: {why}"
    );
    findings.add_passing(problem::TOPIC_REJECTED, SCHEMAS, &message);
    false
}
