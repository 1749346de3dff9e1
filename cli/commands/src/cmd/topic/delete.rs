//! `odradek topic delete`.

use anyhow::{Result, bail};
use client::cluster::{Cluster, missing};
use client::configs::values::is_true;
use client::configs::{self, Resource};
use client::conn::code_of;
use client::executor::{confirm, is_interactive, note};
use client::{extents, topics};
use lean::SortedMap;
use operations::words::count;
use wire::error_code::ErrorCode;
use wire::primitives::Uuid;

pub(super) fn run(
    cluster: &mut Cluster,
    names: &[String],
    if_exists: bool,
    yes: bool,
) -> Result<()> {
    let shown = if !yes && is_interactive() { consent(cluster, names)? } else { SortedMap::new() };
    for name in names {
        // The answer was not about a topic that has got the name since.
        match topics::delete_exactly(cluster, name, shown.get(name).copied().unwrap_or(Uuid::ZERO))
        {
            Err(error) if if_exists && code_of(&error) == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            }
            outcome => {
                outcome.map_err(|error| missing::explain(cluster, name, error))?;
                println!("Deleted topic {name}.");
                if let Some(loss) = topics::schema_loss(name) {
                    eprintln!("odradek: warning: {loss} Import them before a broker restarts.");
                }
            }
        }
    }
    Ok(())
}

/// Asks once, before any topic is deleted, so that a no changes nothing. Topics without records need no question.
/// Returns the ids of the topics that exist.
fn consent(cluster: &mut Cluster, names: &[String]) -> Result<SortedMap<String, Uuid>> {
    let found: Vec<_> =
        cluster.topics_of(names.iter().map(String::as_str))?.into_values().collect();
    let mut filled = Vec::new();
    // The cluster rejects the deletion of its internal topics.
    for topic in found.iter().filter(|it| !it.internal) {
        check_unprotected(cluster, &topic.name)?;
        let extents = extents::of(cluster, std::slice::from_ref(topic));
        let records = extents.values().map(|it| Some(it.end? - it.start?));
        let records =
            records.sum::<Option<i64>>().filter(|_| extents.len() == topic.partitions.len());
        match records {
            Some(0) => continue,
            Some(records) => {
                note(&format!(
                    "Topic {} has up to {}.",
                    topic.name,
                    count(records, "record", "records")
                ));
            }
            None => note(&format!("Topic {} may have records.", topic.name)),
        }
        topics::schema_loss(&topic.name).into_iter().for_each(note);
        filled.push(topic.name.as_str());
    }
    if !filled.is_empty() {
        note(&topics::way_back(cluster));
        let noun = if filled.len() == 1 { "topic" } else { "topics" };
        confirm(&format!("Delete {noun} {}?", filled.join(", ")), "the deletion")?;
    }
    Ok(found.into_iter().map(|it| (it.name, it.id)).collect())
}

/// Spares the operator a question whose yes the cluster would reject.
fn check_unprotected(cluster: &mut Cluster, name: &str) -> Result<()> {
    let entries = configs::describe(cluster, &Resource::Topic(name.to_owned())).unwrap_or_default();
    if entries.iter().any(|it| it.name == PROTECTION && is_true(it.value.as_deref())) {
        bail!(
            "topic {name} is protected against deletion; to delete it, first run `odradek topic alter {name} \
             --delete-config {PROTECTION}`"
        );
    }
    Ok(())
}

const PROTECTION: &str = "odradek.deletion.protection";
