//! The fields for settings, and the change that they describe.

use anyhow::{Context, Result, ensure};
use client::configs::values::{Values, limit};
use client::configs::{Change, Resource};
use client::units::{self, ConfigUnit};
use config::secret::redact;
use lean::SortedSet;

use crate::params::Params;
use crate::view::{Form, cell};

/// Keys to set, with values as brokers accept them, and keys to reset.
#[derive(Debug)]
pub(crate) struct Edit {
    sets: Vec<(String, String)>,
    resets: Vec<String>,
}

impl Edit {
    pub(crate) fn read(params: &Params, resource: &Resource) -> Result<Self> {
        let [time, size, policy] = common_keys(resource);
        let mut pairs = Vec::new();
        for (field, key) in [("retention_time", time), ("retention_size", size)] {
            if let Some(typed) = params.get(field) {
                pairs.push((key, retention(key, typed.trim())?));
            }
        }
        pairs.extend(params.get("cleanup_policy").map(|value| (policy, value)));
        if params.get("key").or(params.get("value")).is_some() {
            pairs.push((params.required("key")?, params.raw("value").context("value is missing")?));
        }
        for line in lines(params, "configs") {
            let wrong = || format!("the setting {:.60} is not of the form KEY=VALUE", redact(line));
            pairs.push(line.split_once('=').with_context(wrong)?);
        }
        let (mut sets, resets) = (Vec::new(), lines(params, "delete_configs"));
        let mut seen: SortedSet<&str> = resets.iter().copied().collect();
        for (key, value) in pairs {
            let key = key.trim();
            let start = format!("{key}=");
            ensure!(
                redact(&start) == start,
                "{:.60} is a secret, which the console would show in its preview; set it with \
                 odradek config alter",
                redact(key)
            );
            ensure!(seen.insert(key), "{key:.60} is given twice; give each key once");
            sets.push((key.to_owned(), units::to_number(key, value.trim())?));
        }
        Ok(Self { sets, resets: resets.into_iter().map(str::to_owned).collect() })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.sets.is_empty() && self.resets.is_empty()
    }

    pub(crate) fn pairs(&self) -> Vec<(&str, &str)> {
        self.sets.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect()
    }

    pub(crate) fn changes(&self) -> Vec<Change<'_>> {
        let sets = self.sets.iter().map(|(key, value)| Change::Set(key, value));
        sets.chain(self.resets.iter().map(|key| Change::Delete(key))).collect()
    }

    /// The words for a command that has these two options.
    pub(crate) fn options(&self, [set, reset]: [&str; 2]) -> Vec<String> {
        let sets = self.sets.iter().map(|(key, value)| [set.to_owned(), format!("{key}={value}")]);
        sets.chain(self.resets.iter().map(|key| [reset.to_owned(), key.clone()]))
            .flatten()
            .collect()
    }
}

/// Adds the fields that set keys. `if_empty` says what an empty one stands for.
pub(crate) fn set_fields<'a>(form: Form<'a>, values: Values<'_>, if_empty: &str) -> Form<'a> {
    let [time, size, policy] = common_keys(values.resource).map(|key| match values.current(key) {
        Some(now) if limit(Some(now.as_str())) == Some(i64::MAX) => {
            format!("{if_empty} ({UNLIMITED})")
        }
        Some(now) => format!("{if_empty} ({})", units::with_unit(key, &now)),
        None => if_empty.to_owned(),
    });
    let policies = [
        ("", policy.as_str()),
        ("delete", "delete old records"),
        ("compact", "compact: keep each key's newest"),
        ("compact,delete", "compact and delete"),
    ];
    form.text("retention_time", "Retention time")
        .hint(&format!("Such as 30min, 12h, 7d or {UNLIMITED}. Leave it empty for {time}."))
        .text("retention_size", "Retention size of each partition")
        .hint(&format!("Such as 500MiB, 10GiB or {UNLIMITED}. Leave it empty for {size}."))
        .choice("cleanup_policy", "Cleanup policy", policies)
        .lines("configs", "Other settings")
        .hint("One KEY=VALUE on each line. Times and sizes may have units, such as 1h or 8MiB.")
}

/// Adds the fields that set and reset keys, or only one field if the request names a `key`.
pub(crate) fn alter_fields<'a>(form: Form<'a>, params: &Params, values: Values<'_>) -> Form<'a> {
    let Some(key) = params.get("key") else {
        return set_fields(form, values, "the present value")
            .lines("delete_configs", "Settings to reset to their default")
            .hint("One key on each line.");
    };
    let entry = values.entries.iter().find(|it| it.name == key);
    let mut hint = entry.and_then(|it| it.documentation.as_deref()).unwrap_or("").replace('`', "");
    if let Some(measure) = ConfigUnit::of(key) {
        let names: Vec<_> = measure.units().iter().map(|it| it.0).collect();
        hint = format!("Units: {}. {hint}", names.join(", "));
    }
    let now = units::with_unit(key, &values.current(key).unwrap_or_default());
    form.hidden("key", key).text("value", &cell::shown(key)).default(now).hint(&cell::shown(&hint))
}

/// The keys of the retention's time and size, and of the cleanup policy.
fn common_keys(resource: &Resource) -> [&'static str; 3] {
    match resource {
        Resource::Topic(_) => ["retention.ms", "retention.bytes", "cleanup.policy"],
        _ => ["log.retention.ms", "log.retention.bytes", "log.cleanup.policy"],
    }
}

/// These fields need a unit, because a 7 that is meant as days would delete everything.
fn retention<'a>(key: &str, typed: &'a str) -> Result<&'a str> {
    if typed == "-1" || typed.eq_ignore_ascii_case(UNLIMITED) {
        return Ok("-1");
    }
    let example = if key.ends_with(".ms") { "7d" } else { "10GiB" };
    ensure!(
        typed.starts_with(char::is_numeric) && typed.ends_with(char::is_alphabetic),
        "the retention '{typed:.40}' is not a number with a unit; write for example {example}, or \
         {UNLIMITED}"
    );
    Ok(typed)
}

/// The values of a parameter that may repeat, or have one value on each line.
fn lines<'a>(params: &'a Params, name: &'a str) -> Vec<&'a str> {
    let lines = params.all(name).flat_map(str::lines).map(str::trim);
    // More than there are keys: such a list is rejected for a repeated or unknown one.
    lines.filter(|line| !line.is_empty()).take(1_000).collect()
}

const UNLIMITED: &str = "unlimited";

#[cfg(test)]
mod tests {
    use super::*;

    fn read(form: &str, resource: &Resource) -> Result<String> {
        let mut params = Params::default();
        params.add_encoded(form)?;
        Ok(Edit::read(&params, resource)?.options(["set", "reset"]).join(" "))
    }

    #[test]
    fn fields_and_lines_take_units() {
        for (form, expected) in [
            ("retention_time=1d&retention_size=&cleanup_policy=", "set retention.ms=86400000"),
            ("retention_size=Unlimited", "set retention.bytes=-1"),
            ("cleanup_policy=compact&delete_configs=a", "set cleanup.policy=compact reset a"),
            ("configs=retention.ms+%3D+1d%0D%0Aa=7", "set retention.ms=86400000 set a=7"),
            ("key=segment.bytes&value=2+MiB", "set segment.bytes=2097152"),
            ("key=cleanup.policy&value=", "set cleanup.policy="),
        ] {
            assert_eq!(read(form, &Resource::Topic("t".to_owned())).expect(form), expected);
        }
    }

    #[test]
    fn an_ambiguous_or_secret_setting_is_rejected() {
        for (form, why) in [
            ("retention_time=7", "not a number with a unit"),
            ("retention_time=1d&configs=log.retention.ms=1", "given twice"),
            ("retention_size=1GiB&delete_configs=log.retention.bytes", "given twice"),
            ("value=1", "key is missing"),
            ("key=log.cleanup.policy", "value is missing"),
            ("configs=listener.name.a.ssl.key.password=sesame", "is a secret"),
        ] {
            let error = read(form, &Resource::Broker(1)).expect_err(form).to_string();
            assert!(error.contains(why) && !error.contains("sesame"), "{error}");
        }
    }
}
