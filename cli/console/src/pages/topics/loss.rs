//! What a change of a topic's settings deletes.
//!
//! Clients cannot see segments, so this counts offsets, and takes a partition's records to be equally
//! large. A total is given only if every partition's part is known.

use anyhow::{Context, Result};
use client::cluster::{Cluster, Topic};
use client::configs::danger::{Subject, danger};
use client::configs::values::{Difference, Values, is_true, limit};
use client::offsets::{self, EARLIEST, LATEST};
use client::times::now_ms;
use maud::html;
use wire::msg::describe_facts::{ReplicaFacts, kept};

use crate::request::Request;
use crate::snapshot::Snapshot;
use crate::view::{Page, cell};

pub(super) struct Loss {
    pub(super) dangers: Vec<String>,
    /// The first part of the preview.
    pub(super) figures: Page,
}

impl Loss {
    pub(super) fn of(
        request: &Request<'_>,
        topic: &str,
        values: Values<'_>,
        differences: &[Difference],
    ) -> Self {
        let after = |name: &str| values.after(differences, name);
        let has_policy = |word: &str| after("cleanup.policy").is_none_or(|it| it.contains(word));
        let [was_tiered, is_tiered] =
            [values.current(TIERING), after(TIERING)].map(|it| is_true(it.as_deref()));
        let changes_tiering = differences.iter().any(|it| it.name.starts_with("remote."));
        let snapshot = if changes_tiering { request.snapshot().ok() } else { None };
        let subject = Subject {
            is_compacted: has_policy("compact"),
            is_tiered: was_tiered || is_tiered,
            remote_bytes: snapshot.and_then(|it| remote_bytes(&it, topic, was_tiered)),
        };
        let dangers: Vec<_> = differences.iter().filter_map(|it| danger(it, subject)).collect();
        let moves_start = |it: &Difference| {
            // What a new compaction removes depends on the keys, and cannot be estimated.
            let is_retention = it.name.starts_with("retention.")
                || it.name == "cleanup.policy" && !subject.is_compacted;
            is_retention && danger(it, subject).is_some()
        };
        let (expires, is_local_only) = (has_policy("delete"), was_tiered && !is_tiered);
        let deletes = is_local_only || expires && differences.iter().any(moves_start);
        if !deletes {
            return Self { dangers, figures: Page::new("") };
        }
        let [ms, bytes] = ["retention.ms", "retention.bytes"]
            .map(|name| limit(after(name).as_deref()).filter(|it| expires && *it < i64::MAX));
        let amounts = estimate(request, topic, Retention { ms, bytes, is_local_only });
        let amounts = request.optional("The amount to delete", amounts);
        Self { dangers, figures: figures(amounts.as_deref()) }
    }
}

/// What a partition keeps after the change. `None` is no limit.
#[derive(Debug, Clone, Copy, Default)]
struct Retention {
    ms: Option<i64>,
    bytes: Option<i64>,
    is_local_only: bool,
}

/// What one partition has, and what it loses. `None` is not known.
#[derive(Debug, Clone, Copy)]
struct Amount {
    offsets: i64,
    deleted_offsets: Option<i64>,
    deleted_bytes: Option<i64>,
}

impl Retention {
    /// `young` is the first offset within the retention time, or −1 if there is none.
    fn apply(self, [start, young, end]: [i64; 3], replica: Option<&ReplicaFacts>) -> Amount {
        let (offsets, bytes) = ((end - start).max(0), replica.map(log_bytes));
        let by_time = if young < 0 { offsets } else { young - start };
        let by_size = match self.bytes {
            Some(most) => bytes.map(|all| share(offsets, all - most, all)),
            None => Some(0),
        };
        let by_place = match self.is_local_only {
            true => replica.and_then(|it| it.tier.as_ref()).map(|it| it.local_start - start),
            false => Some(0),
        };
        let deleted = by_size.zip(by_place).map(|(a, b)| by_time.max(a).max(b).clamp(0, offsets));
        let deleted_bytes = bytes.zip(deleted).map(|(all, part)| share(all, part, offsets));
        Amount { offsets, deleted_offsets: deleted, deleted_bytes }
    }
}

fn estimate(request: &Request<'_>, name: &str, retention: Retention) -> Result<Vec<Amount>> {
    let (mut cluster, snapshot) = (request.cluster()?, request.snapshot()?);
    let topic = cluster.find(name)?;
    let since = retention.ms.map_or(EARLIEST, |ms| (now_ms() - ms).max(0));
    let starts = offsets_at(&mut cluster, &topic, EARLIEST)?;
    let young = offsets_at(&mut cluster, &topic, since)?;
    let ends = offsets_at(&mut cluster, &topic, LATEST)?;
    let amounts = topic.partitions.iter().enumerate().map(|(nth, it)| {
        let replica = snapshot.survey.leader_replica(name, it.index);
        retention.apply([starts[nth], young[nth], ends[nth]], replica)
    });
    Ok(amounts.collect())
}

/// The offset for a time in each partition, in their order.
pub(super) fn offsets_at(cluster: &mut Cluster, topic: &Topic, time: i64) -> Result<Vec<i64>> {
    let indexes: Vec<_> = topic.partitions.iter().map(|it| it.index).collect();
    let mut looked = offsets::in_topic(cluster, topic, &indexes, time)?;
    let mut all = Vec::new();
    for at in topic.every() {
        let found = looked.remove(&at).with_context(|| format!("the response lacks {at}"))?;
        all.push(found.with_context(|| at.to_string())?.offset);
    }
    Ok(all)
}

fn figures(amounts: Option<&[Amount]>) -> Page {
    let sum = |of: fn(&Amount) -> Option<i64>| -> Option<i64> { amounts?.iter().map(of).sum() };
    let page = Page::new("").figures([
        ("retained_offsets", "Records now", cell::count(sum(|it| Some(it.offsets)))),
        ("deleted_records", "Records to delete", cell::count(sum(|it| it.deleted_offsets))),
        ("deleted_bytes", "Their size", cell::bytes(sum(|it| it.deleted_bytes))),
    ]);
    let lacks_sizes = sum(|it| it.deleted_bytes).is_none();
    page.html(html! {
        p.faint {
            "These are estimates for one replica, without what compaction removes. Brokers delete \
             whole segments, so some records go later."
            @if lacks_sizes { " Sizes need DESCRIBE on the cluster." }
        }
    })
}

fn remote_bytes(snapshot: &Snapshot, name: &str, is_tiered: bool) -> Option<i64> {
    if is_tiered {
        let topic = snapshot.survey.cluster.topics.iter().find(|it| it.name == name)?;
        let leaders =
            topic.partitions.iter().map(|it| snapshot.survey.leader_replica(name, it.index));
        return leaders.map(|it| it?.tier.as_ref().map(|tier| tier.remote_bytes)).sum();
    }
    let all = snapshot.survey.nodes.values().flatten().flat_map(|it| &it.kept);
    let own = all.filter(|it| it.topic == name && it.cause == kept::UNTIERED);
    own.map(|it| it.bytes).reduce(i64::saturating_add)
}

/// A segment that is both on disk and in the object store counts once.
fn log_bytes(replica: &ReplicaFacts) -> i64 {
    let Some(tier) = &replica.tier else { return replica.size_bytes.max(0) };
    let (only_local, local) =
        (replica.log_end - tier.uploaded_end, replica.log_end - tier.local_start);
    tier.remote_bytes.max(0).saturating_add(share(replica.size_bytes.max(0), only_local, local))
}

/// So much of `amount` as `part` is of `whole`.
fn share(amount: i64, part: i64, whole: i64) -> i64 {
    if whole <= 0 {
        return 0;
    }
    (i128::from(amount) * i128::from(part.clamp(0, whole)) / i128::from(whole)) as i64
}

const TIERING: &str = "remote.storage.enable";

#[cfg(test)]
mod tests {
    use wire::msg::describe_facts::TierFacts;

    use super::*;

    #[test]
    fn the_strictest_limit_decides_how_much_is_deleted() {
        let plain = ReplicaFacts { size_bytes: 1_000, log_end: 200, ..ReplicaFacts::default() };
        let tier = TierFacts {
            local_start: 160,
            uploaded_end: 180,
            remote_bytes: 800,
            ..TierFacts::default()
        };
        let tiered = ReplicaFacts { size_bytes: 400, tier: Some(tier), ..plain.clone() };
        for (young, bytes, is_local_only, replica, expected) in [
            (130, None, false, Some(&plain), (Some(30), Some(300))),
            (-1, None, false, Some(&plain), (Some(100), Some(1_000))),
            (130, Some(250), false, Some(&plain), (Some(75), Some(750))),
            (100, Some(5_000), false, Some(&plain), (Some(0), Some(0))),
            (100, Some(500), false, Some(&tiered), (Some(50), Some(500))),
            (100, None, true, Some(&tiered), (Some(60), Some(600))),
            (130, None, false, None, (Some(30), None)),
            (130, Some(1), false, None, (None, None)),
        ] {
            let retention = Retention { ms: None, bytes, is_local_only };
            let amount = retention.apply([100, young, 200], replica);
            assert_eq!((amount.deleted_offsets, amount.deleted_bytes), expected, "{retention:?}");
        }
    }

    #[test]
    fn one_unknown_partition_makes_the_total_unknown() {
        let replica = ReplicaFacts::default();
        let amounts = [Some(&replica), None].map(|it| Retention::default().apply([0, 3, 5], it));
        let json = figures(Some(&amounts[..])).json;
        assert!(json["deleted_records"] == 6 && json["deleted_bytes"].is_null(), "{json:?}");
    }
}
