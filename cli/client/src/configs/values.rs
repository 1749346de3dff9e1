//! The value of a key, now and without some of its sources.

use super::{Change, Entry, Resource, Source};

/// A setting before and after a change. `None` is not set, or not known.
#[derive(Debug, Clone)]
pub struct Difference {
    pub name: String,
    pub before: Option<String>,
    pub after: Option<String>,
}

/// The settings of a resource. For the brokers' default, `entries` are those of one broker.
#[derive(Clone, Copy)]
pub struct Values<'a> {
    pub resource: &'a Resource,
    pub entries: &'a [Entry],
}

impl Values<'_> {
    pub fn current(self, name: &str) -> Option<String> {
        self.first(name, &|source| !self.is_overridden_by(source))
    }

    /// The value that a key has if the resource does not set it.
    pub fn inherited(self, name: &str) -> Option<String> {
        self.first(name, &|source| !self.is_overridden_by(source) && !source.is_own(self.resource))
    }

    /// What these changes do to the values. The result of a change to a list is not known.
    pub fn differences(self, changes: &[Change<'_>]) -> Vec<Difference> {
        let each = changes.iter().map(|change| {
            let (name, after) = match *change {
                Change::Set(name, value) => (name, Some(value.to_owned())),
                Change::Delete(name) => (name, self.inherited(name)),
                Change::Append(name, _) | Change::Subtract(name, _) => (name, None),
            };
            Difference { name: name.to_owned(), before: self.current(name), after }
        });
        each.collect()
    }

    pub fn after(self, differences: &[Difference], name: &str) -> Option<String> {
        let changed = differences.iter().find(|it| it.name == name);
        changed.map_or_else(|| self.current(name), |it| it.after.clone())
    }

    fn is_overridden_by(self, source: Source) -> bool {
        *self.resource == Resource::BrokerDefault && source.is_own(&Resource::Broker(0))
    }

    /// The value from the first source that counts, in the unit of the key.
    fn first(self, name: &str, counts: &dyn Fn(Source) -> bool) -> Option<String> {
        let find = |key: &str| self.entries.iter().find(|it| it.name == key);
        let entry = find(name)?;
        if counts(entry.source) && entry.value.is_some() {
            return entry.value.clone();
        }
        // While only `log.retention.hours` is set, `log.retention.ms` has no value and no synonyms.
        let related = config::keys::broker_key(name).into_iter().flat_map(|key| key.synonyms);
        let entries = std::iter::once(entry).chain(related.filter_map(|it| find(it.name)));
        let mut synonyms = entries.flat_map(|it| &it.synonyms);
        let synonym = synonyms.find(|it| counts(it.source) && it.value.is_some())?;
        let value = synonym.value.as_deref()?;
        let unit_ms = match synonym.name.rsplit('.').next() {
            Some("hours") if name.ends_with(".ms") => 3_600_000,
            Some("minutes") if name.ends_with(".ms") => 60_000,
            _ => return Some(value.to_owned()),
        };
        Some(value.trim().parse::<i64>().ok()?.saturating_mul(unit_ms).max(-1).to_string())
    }
}

/// A value that is a limit. Kafka writes a negative number for none.
pub fn limit(value: Option<&str>) -> Option<i64> {
    let number = value?.trim().parse::<i64>().ok()?;
    Some(if number < 0 { i64::MAX } else { number })
}

pub fn is_true(value: Option<&str>) -> bool {
    value.is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configs::Synonym;

    const HOURS: (&str, &str, Source) = ("log.retention.hours", "168", Source::DEFAULT);

    fn entry(name: &str, sources: &[(&str, &str, Source)]) -> Entry {
        let synonyms = sources.iter().map(|&(name, value, source)| Synonym {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            source,
        });
        Entry {
            name: name.to_owned(),
            value: sources.first().map(|it| it.1.to_owned()),
            source: sources.first().map_or(Source::DEFAULT, |it| it.2),
            sensitive: false,
            read_only: false,
            synonyms: synonyms.collect(),
            documentation: None,
        }
    }

    #[test]
    fn a_default_in_hours_is_given_in_milliseconds() {
        let entries = [
            entry("retention.ms", &[("retention.ms", "5", Source::DYNAMIC_TOPIC), HOURS]),
            entry("log.retention.ms", &[]),
            entry("log.retention.hours", &[HOURS]),
        ];
        let topic = Values { resource: &Resource::Topic("t".to_owned()), entries: &entries };
        assert_eq!(topic.current("retention.ms").as_deref(), Some("5"));
        assert_eq!(topic.inherited("retention.ms").as_deref(), Some("604800000"));
        let broker = Values { resource: &Resource::Broker(1), entries: &entries };
        assert_eq!(broker.current("log.retention.ms").as_deref(), Some("604800000"));
        assert_eq!(broker.current("log.retention.hours").as_deref(), Some("168"));
    }
}
