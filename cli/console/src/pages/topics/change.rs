//! Creates, alters and deletes topics.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use client::cluster::Cluster;
use client::configs::{self, Change, Entry, Resource};
use client::topics::{self, NewTopic};
use hyper::StatusCode;

use super::settings::{inherited, value};
use super::{below, is_internal};
use crate::action::{self, Done, Plan};
use crate::failure::Failure;
use crate::pages::groups;
use crate::request::Request;
use crate::response::Response;
use crate::url::Url;
use crate::view::{Form, Page, Table, cell};

pub(crate) fn create(request: &Request<'_>) -> Result<Response> {
    let form = Form::new(request, "Create")
        .text("name", "Name")
        .required()
        .hint("Letters, digits, and the characters . _ -")
        .number("partitions", "Partitions")
        .hint("Leave it empty for the brokers' default. It can be raised later, but not lowered.")
        .number("replication_factor", "Replication factor")
        .hint("Leave it empty for the brokers' default.")
        .lines("configs", "Settings")
        .hint("One KEY=VALUE on each line, such as cleanup.policy=compact.");
    let list = Url::of(&["topics"]);
    let page = Page::new("Create a topic").crumb("Topics", list.clone());
    action::run(request, page, &list, form, || {
        let name = request.params.required("name")?.trim();
        let partitions = request.params.number::<i32>("partitions")?;
        let replication_factor = request.params.number::<i16>("replication_factor")?;
        let configs = key_values(request)?;
        let mut words = Vec::new();
        add_options(&mut words, "--partitions", partitions);
        add_options(&mut words, "--replication-factor", replication_factor);
        add_options(&mut words, "--config", configs.iter().map(|(key, it)| format!("{key}={it}")));
        Ok(Plan::new(command(request, "create", name, &words), move || {
            let mut cluster = request.cluster()?;
            let new = NewTopic {
                name,
                partitions,
                replication_factor,
                assignment: &[],
                configs: &configs,
            };
            topics::create(&mut cluster, &new)?;
            settle(&mut cluster, |cluster| cluster.find(name).is_ok());
            Ok(Done::new(format!("Created topic {name}."), Url::topic(name)))
        }))
    })
}

/// A setting before and after a change.
struct Difference {
    name: String,
    before: Option<String>,
    after: Option<String>,
}

pub(crate) fn alter(request: &Request<'_>, topic: &str) -> Result<Response> {
    let form = Form::new(request, "Alter")
        .lines("configs", "Settings to change")
        .hint("One KEY=VALUE on each line, such as retention.ms=86400000. The others stay.")
        .lines("delete_configs", "Settings to reset to their default")
        .hint("One key on each line.")
        .number("partitions", "New number of partitions")
        .hint("Leave it empty to keep the number. It can only be raised.");
    let back = Url::of(&["topics", topic, "settings"]);
    action::run(request, below(topic, format!("Alter {topic}")), &back, form, || {
        plan_alter(request, topic)
    })
}

fn plan_alter<'a>(request: &'a Request<'_>, topic: &'a str) -> Result<Plan<'a>> {
    let (sets, resets) = (key_values(request)?, lines(request, "delete_configs"));
    let mut cluster = request.cluster()?;
    let count = i32::try_from(cluster.find(topic)?.partitions.len())?;
    let partitions = request.params.number::<i32>("partitions")?.filter(|it| *it != count);
    ensure!(
        partitions.is_none_or(|it| it > count),
        "topic {topic} has {count} partitions, and that number can only be raised"
    );
    let mut words = Vec::new();
    add_options(&mut words, "--partitions", partitions);
    add_options(&mut words, "--config", sets.iter().map(|(key, it)| format!("{key}={it}")));
    add_options(&mut words, "--delete-config", &resets);
    let sets = sets.into_iter().map(|(key, value)| Change::Set(key, value));
    let changes: Vec<_> = sets.chain(resets.into_iter().map(Change::Delete)).collect();
    ensure!(
        partitions.is_some() || !changes.is_empty(),
        "there is nothing to alter: give a setting, or a higher number of partitions"
    );
    let (resource, mut differences) = (Resource::Topic(topic.to_owned()), Vec::<Difference>::new());
    if !changes.is_empty() {
        configs::alter(&mut cluster, &resource, &changes, true)?;
        let entries = configs::describe(&mut cluster, &resource)?;
        differences.extend(changes.iter().map(|change| difference(&entries, *change)));
    }
    differences.extend(partitions.map(|after| Difference {
        name: "partitions".to_owned(),
        before: Some(count.to_string()),
        after: Some(after.to_string()),
    }));
    let dangers: Vec<_> = differences.iter().filter_map(danger).collect();
    let table = Table::new("changes", "Changes", differences)
        .limit(1_000)
        .column("name", "Key", |it| cell::code(&it.name))
        .column("before", "Now", |it| value(&it.name, it.before.as_deref()))
        .column("after", "Afterwards", |it| value(&it.name, it.after.as_deref()));
    let plan = Plan::new(command(request, "alter", topic, &words), move || {
        if let Some(wanted) = partitions {
            topics::grow(&mut cluster, topic, wanted, &[])?;
            settle(&mut cluster, |it| it.find(topic).is_ok_and(|it| it.partition(count).is_some()));
        }
        if changes.is_empty() {
            return Ok(Done::new(format!("Added partitions to topic {topic}."), Url::topic(topic)));
        }
        let altered = configs::alter(&mut cluster, &resource, &changes, false);
        altered.map_err(|error| match partitions {
            Some(_) => error.context("the partitions were added, but the settings are unchanged"),
            None => error,
        })?;
        Ok(Done::new(format!("Altered topic {topic}."), Url::of(&["topics", topic, "settings"])))
    });
    let plan = plan.preview(Page::new("").table(request, table));
    Ok(if dangers.is_empty() {
        plan
    } else {
        plan.destructive("Alter the topic", dangers.join(" "))
    })
}

fn difference(entries: &[Entry], change: Change<'_>) -> Difference {
    let (Change::Set(name, _)
    | Change::Delete(name)
    | Change::Append(name, _)
    | Change::Subtract(name, _)) = change;
    let entry = entries.iter().find(|it| it.name == name);
    let after = match change {
        Change::Set(_, value) => Some(value.to_owned()),
        _ => entry.and_then(inherited),
    };
    Difference { name: name.to_owned(), before: entry.and_then(|it| it.value.clone()), after }
}

/// What a change does that cannot be undone.
fn danger(Difference { name, before, after }: &Difference) -> Option<String> {
    let limit = |value: &Option<String>| {
        let number = value.as_deref()?.parse::<i64>().ok()?;
        Some(if number < 0 { i64::MAX } else { number })
    };
    let is_lower = limit(after).zip(limit(before)).is_none_or(|(after, before)| after < before);
    let effect = match name.as_str() {
        _ if before == after => return None,
        "partitions" => {
            "Keys will map to other partitions, and partitions cannot be removed again."
        }
        "retention.ms" | "retention.bytes" if is_lower => {
            return Some(format!("Records beyond the lower {name} will be deleted for good."));
        }
        "cleanup.policy" => "The new cleanup.policy may delete records that the old one keeps.",
        "unclean.leader.election.enable" if after.as_deref() != Some("false") => {
            "An unclean leader election loses acknowledged records."
        }
        _ => return None,
    };
    Some(effect.to_owned())
}

pub(crate) fn delete(request: &Request<'_>, topic: &str) -> Result<Response> {
    let (page, form) = (below(topic, format!("Delete {topic}")), Form::new(request, "Delete"));
    action::run(request, page, &Url::topic(topic), form, || {
        let mut cluster = request.cluster()?;
        let found = cluster.find(topic)?;
        let id = found.id;
        if request.params.get("topic_id").is_some_and(|it| it != id.to_string()) {
            let text = format!("Topic {topic} was created anew after the preview, and is kept");
            return Err(Failure(StatusCode::CONFLICT, text).into());
        }
        let groups = request.optional("Groups", groups::by_topic(request));
        let groups = groups.map(|mut all| all.remove(topic).unwrap_or_default());
        let groups = cell::maybe(groups, |all| cell::list(all.iter().map(|it| cell::group(it))));
        let facts = [
            ("partition_count", "Partitions", cell::len(found.partitions.len())),
            ("groups", "Groups that read it", groups),
        ];
        let danger = match is_internal(topic) {
            true => "This topic is internal. Groups or transactions may lose their state for good.",
            false => "All records of this topic will be deleted. This cannot be undone.",
        };
        let plan = Plan::new(command(request, "delete", topic, &[]), move || {
            topics::delete_exactly(&mut cluster, topic, id)?;
            settle(&mut cluster, |it| !it.find(topic).is_ok_and(|it| it.id == id));
            Ok(Done::new(format!("Deleted topic {topic}."), Url::of(&["topics"])))
        });
        let plan = plan.preview(Page::new("").facts(topic, facts));
        Ok(plan.pin("topic_id", id.to_string()).destructive("Delete the topic", danger))
    })
}

/// Gives the broker a moment to apply a change, so that the next page shows it.
fn settle(cluster: &mut Cluster, is_applied: impl Fn(&mut Cluster) -> bool) {
    let deadline = Instant::now() + Duration::from_secs(10);
    while !is_applied(cluster) && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// The values of a parameter that may repeat, or have one value on each line.
fn lines<'a>(request: &'a Request<'_>, name: &'a str) -> Vec<&'a str> {
    let lines = request.params.all(name).flat_map(str::lines).map(str::trim);
    // More than there are keys: the broker rejects the list for a repeated or unknown one.
    lines.filter(|line| !line.is_empty()).take(1_000).collect()
}

fn key_values<'a>(request: &'a Request<'_>) -> Result<Vec<(&'a str, &'a str)>> {
    let pairs = lines(request, "configs").into_iter().map(|line| {
        let pair = line.split_once('=').map(|(key, value)| (key.trim(), value.trim()));
        pair.with_context(|| format!("the setting {line:.60} is not of the form KEY=VALUE"))
    });
    pairs.collect()
}

fn command(request: &Request<'_>, verb: &str, topic: &str, options: &[String]) -> String {
    let options: Vec<_> = options.iter().map(String::as_str).collect();
    request.command_on(&["topic", verb], topic, &options)
}

fn add_options<T: ToString>(
    words: &mut Vec<String>,
    name: &str,
    values: impl IntoIterator<Item = T>,
) {
    words.extend(values.into_iter().flat_map(|value| [name.to_owned(), value.to_string()]));
}

#[cfg(test)]
mod tests {
    use super::*;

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
        ] {
            let (before, after) = (Some(before.to_owned()), after.map(str::to_owned));
            let difference = Difference { name: name.to_owned(), before, after };
            assert_eq!(danger(&difference).is_some(), is_dangerous, "{name}");
        }
    }
}
