//! The changes of settings that cannot be undone.
//!
//! A change is one of them if it lets brokers delete what they had to keep before. Keys such as
//! `segment.ms` only decide how soon that happens, and a local retention only removes copies.
//! A connection limit of 0 is one too, because it keeps out the client that could undo it.

use operations::words::size;

use super::values::{Difference, is_true, limit};

/// What decides whether a key deletes anything.
#[derive(Debug, Clone, Copy, Default)]
pub struct Subject {
    /// After the change.
    pub is_compacted: bool,
    /// Before or after the change.
    pub is_tiered: bool,
    /// In the object store, if that is known. A topic that is not tiered can still have some.
    pub remote_bytes: Option<i64>,
}

/// What a change of a topic's or a broker's key does that cannot be undone.
pub fn danger(difference: &Difference, subject: Subject) -> Option<String> {
    let name = difference.name.as_str();
    let (before, after) = (difference.before.as_deref(), difference.after.as_deref());
    if before == after {
        return None;
    }
    let is_lower = limit(after).zip(limit(before)).is_none_or(|(after, before)| after < before);
    let is_switched_on = is_true(after) && !is_true(before);
    let is_switched_off = is_true(before) && !is_true(after);
    let amount = subject.remote_bytes.map(|it| format!(" ({})", size(it))).unwrap_or_default();
    let remote = format!("records of this topic in the object store{amount}");
    Some(match topic_key(name).unwrap_or(name) {
        "partitions" => {
            "Keys will map to other partitions, and partitions cannot be removed again.".to_owned()
        }
        "retention.ms" | "retention.bytes" if is_lower => {
            format!("Records beyond the lower {name} will be deleted for good.")
        }
        "cleanup.policy" => format!("The new {name} may delete records that the old one keeps."),
        "delete.retention.ms" if is_lower && subject.is_compacted => {
            format!("Tombstones beyond the lower {name} will be deleted for good.")
        }
        "min.compaction.lag.ms" if is_lower && subject.is_compacted => {
            format!("Replaced records beyond the lower {name} will be deleted for good.")
        }
        "unclean.leader.election.enable" if is_switched_on || after.is_none() => {
            "An unclean leader election loses acknowledged records.".to_owned()
        }
        "remote.storage.enable" if is_switched_off => {
            format!("All {remote} will be deleted for good. Only those on disk stay.")
        }
        "remote.storage.enable" if is_switched_on && subject.remote_bytes > Some(0) => {
            format!("The retention will apply again to the {remote}, and may delete them.")
        }
        "remote.log.delete.on.disable" if is_switched_on && !subject.is_tiered => {
            format!("Any {remote} will be deleted for good, because the topic is not tiered.")
        }
        "odradek.tier.delete.grace.ms" if is_lower => {
            format!("Deleted topics beyond the lower {name} can no longer come back.")
        }
        "odradek.set.aside.retention.ms" if is_lower => {
            format!("Records that were set aside beyond the lower {name} will be deleted for good.")
        }
        "odradek.tier.store.check" if is_switched_off => {
            "Local segments will be deleted even if the object store lacks them.".to_owned()
        }
        "max.connections" | "max.connections.per.ip" if limit(after) == Some(0) => {
            format!("{name}=0 rejects new connections, perhaps also the one that would undo it.")
        }
        _ => return None,
    })
}

/// The key of a topic whose default is this key of a broker.
pub fn topic_key(name: &str) -> Option<&'static str> {
    let mut keys = config::keys::topic_keys();
    keys.find(|key| key.synonyms.iter().any(|it| it.name == name)).map(|key| key.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(name: &str, before: &str, after: Option<&str>, subject: Subject) -> Option<String> {
        let (before, after) = (Some(before.to_owned()), after.map(str::to_owned));
        danger(&Difference { name: name.to_owned(), before, after }, subject)
    }

    #[test]
    fn a_change_that_may_delete_records_needs_a_confirmation() {
        for (name, before, after, is_dangerous) in [
            ("retention.ms", "1000", Some("999"), true),
            ("retention.ms", "1000", Some("-1"), false),
            ("retention.ms", "1000", None, true),
            ("retention.bytes", "-1", Some("1000000"), true),
            ("retention.bytes", "9", Some("10"), false),
            ("cleanup.policy", "compact", Some("delete"), true),
            ("cleanup.policy", "compact", Some("compact"), false),
            ("partitions", "1", Some("2"), true),
            ("segment.ms", "1000", Some("1"), false),
            ("local.retention.ms", "-2", Some("1"), false),
            ("delete.retention.ms", "9", Some("1"), true),
            ("min.compaction.lag.ms", "9", Some("0"), true),
            ("unclean.leader.election.enable", "false", Some("TRUE"), true),
            ("remote.storage.enable", "true", Some("False"), true),
            ("remote.storage.enable", "true", None, true),
            ("remote.storage.enable", "false", Some("true"), false),
            ("remote.log.delete.on.disable", "false", Some("true"), true),
            ("log.retention.ms", "1000", Some("999"), true),
            ("log.retention.bytes", "-1", Some("1"), true),
            ("log.cleanup.policy", "delete", Some("compact"), true),
            ("log.cleaner.delete.retention.ms", "9", Some("1"), true),
            ("log.cleaner.min.compaction.lag.ms", "9", Some("1"), true),
            ("odradek.tier.delete.grace.ms", "9", Some("0"), true),
            ("odradek.set.aside.retention.ms", "9", Some("0"), true),
            ("max.connections", "9", Some("0"), true),
            ("max.connections", "9", Some("8"), false),
            ("odradek.tier.store.check", "true", Some("false"), true),
        ] {
            let subject = Subject { is_compacted: true, ..Subject::default() };
            assert_eq!(of(name, before, after, subject).is_some(), is_dangerous, "{name}");
        }
    }

    #[test]
    fn the_danger_depends_on_the_topic_and_names_its_remote_bytes() {
        let tiered = Subject { is_compacted: false, is_tiered: true, remote_bytes: Some(3 << 20) };
        for (before, after) in [("true", "false"), ("false", "true")] {
            let text = of("remote.storage.enable", before, Some(after), tiered).expect("a warning");
            assert!(text.contains("(3.0 MiB)"), "{text}");
        }
        assert_eq!(of("remote.log.delete.on.disable", "false", Some("true"), tiered), None);
        assert_eq!(of("delete.retention.ms", "9", Some("1"), tiered), None);
    }
}
