//! Asks on a terminal before a change of settings that cannot be undone. The console judges by the same rules.

use anyhow::Result;
use client::cluster::Cluster;
use client::configs::danger::{Subject, danger};
use client::configs::values::{Difference, Values, is_true};
use client::configs::{self, Change, Resource};
use client::executor::{confirm, is_interactive, note};
use client::units::with_unit;

/// `partitions` is the new number of a topic's partitions, if that changes.
pub(super) fn obtain(
    cluster: &mut Cluster,
    resource: &Resource,
    changes: &[Change<'_>],
    partitions: Option<i32>,
) -> Result<()> {
    if !is_interactive() {
        return Ok(());
    }
    // Only a broker reports the values that the cluster's default replaces.
    let described = match resource {
        Resource::Topic(_) | Resource::Broker(_) => Some(resource.clone()),
        Resource::BrokerDefault => cluster.brokers()?.first().copied().map(Resource::Broker),
        _ => return Ok(()),
    };
    if !changes.is_empty() {
        configs::alter(cluster, resource, changes, true)?;
    }
    // A value that is not known counts as lowered.
    let entries = described.and_then(|it| configs::describe(cluster, &it).ok()).unwrap_or_default();
    let warnings = warnings(Values { resource, entries: &entries }, changes, partitions);
    if warnings.is_empty() {
        return Ok(());
    }
    warnings.iter().for_each(|it| note(it));
    confirm(&format!("Alter {resource}?"), "the change")
}

fn warnings(values: Values<'_>, changes: &[Change<'_>], partitions: Option<i32>) -> Vec<String> {
    let mut differences = values.differences(changes);
    let subject = Subject {
        is_compacted: values.after(&differences, POLICY).is_none_or(|it| it.contains("compact")),
        is_tiered: [values.current(TIERING), values.after(&differences, TIERING)]
            .iter()
            .any(|it| is_true(it.as_deref())),
        remote_bytes: None,
    };
    let after = partitions.map(|it| it.to_string());
    differences.push(Difference { name: "partitions".to_owned(), before: None, after });
    let described = differences.iter().filter_map(|it| {
        let (name, danger) = (&it.name, danger(it, subject)?);
        let [from, to] = [("from", &it.before), ("to", &it.after)].map(|(word, value)| {
            value.as_ref().map(|it| format!(" {word} {}", with_unit(name, it))).unwrap_or_default()
        });
        Some(format!("{name} changes{from}{to}. {danger}"))
    });
    described.collect()
}

const POLICY: &str = "cleanup.policy";
const TIERING: &str = "remote.storage.enable";

#[cfg(test)]
mod tests {
    use client::configs::{Entry, Source};

    use super::*;

    #[test]
    fn a_lower_retention_is_shown_with_its_unit() {
        let entries = [Entry {
            name: "retention.ms".to_owned(),
            value: Some("604800000".to_owned()),
            source: Source::DEFAULT,
            sensitive: false,
            read_only: false,
            synonyms: Vec::new(),
            documentation: None,
        }];
        let values = Values { resource: &Resource::Topic("t".to_owned()), entries: &entries };
        let of = |value| warnings(values, &[Change::Set("retention.ms", value)], None);
        let expected = "retention.ms changes from 7d to 7ms. Records beyond the lower retention.ms \
                        will be deleted for good.";
        assert_eq!((of("7"), of("-1")), (vec![expected.to_owned()], vec![]));
        assert!(warnings(values, &[], Some(3))[0].starts_with("partitions changes to 3. Keys"));
    }
}
