//! Creates, alters and deletes topics.

use std::time::Duration;

use anyhow::{Result, ensure};
use client::cluster::retries::Retries;
use client::cluster::{Cluster, Topic};
use client::configs::values::{Difference, Values};
use client::configs::{self, Resource};
use client::topics::{self, NewTopic};
use hyper::StatusCode;
use operations::words;

use super::loss::Loss;
use super::{below, is_internal};
use crate::action::{self, Done, Plan};
use crate::failure::Failure;
use crate::pages::configs::edit::{Edit, alter_fields, set_fields};
use crate::pages::configs::tables;
use crate::pages::groups;
use crate::request::Request;
use crate::response::Response;
use crate::url::Url;
use crate::view::{Cell, Form, Page, cell};

pub(crate) fn create(request: &Request<'_>) -> Result<Response> {
    let form = Form::new(request, "Create")
        .text("name", "Name")
        .required()
        .hint("Letters, digits, and the characters . _ -")
        .number("partitions", "Partitions")
        .hint("Leave it empty for the brokers' default. It can be raised later, but not lowered.")
        .number("replication_factor", "Replication factor")
        .hint("Leave it empty for the brokers' default.");
    let resource = Resource::Topic(String::new());
    let form =
        set_fields(form, Values { resource: &resource, entries: &[] }, "the brokers' default");
    let list = Url::of(&["topics"]);
    let page = Page::new("Create a topic").crumb("Topics", list.clone());
    action::run(request, page, &list, form, || {
        let name = request.params.required("name")?.trim();
        let partitions = request.params.number::<i32>("partitions")?;
        let replication_factor = request.params.number::<i16>("replication_factor")?;
        let edit = Edit::read(&request.params, &resource)?;
        let mut words = Vec::new();
        add_options(&mut words, "--partitions", partitions);
        add_options(&mut words, "--replication-factor", replication_factor);
        words.extend(edit.options(OPTIONS));
        Ok(Plan::new(command(request, "create", name, &words), move || {
            let mut cluster = request.cluster()?;
            let new = NewTopic {
                name,
                partitions,
                replication_factor,
                assignment: &[],
                configs: &edit.pairs(),
            };
            topics::create(&mut cluster, &new)?;
            settle(&mut cluster, |cluster| cluster.find_without_hint(name).is_ok());
            Ok(Done::new(format!("Created topic {name}."), Url::topic(name)))
        }))
    })
}

pub(crate) fn alter(request: &Request<'_>, topic: &str) -> Result<Response> {
    let resource = Resource::Topic(topic.to_owned());
    // The topic's settings only fill the form. A user who may not read them may still add partitions.
    let entries = match request.wants_json {
        true => Vec::new(),
        false => configs::describe(&mut request.cluster()?, &resource).unwrap_or_default(),
    };
    let values = Values { resource: &resource, entries: &entries };
    let mut form = alter_fields(Form::new(request, "Alter"), &request.params, values);
    if request.params.get("key").is_none() {
        form = form
            .number("partitions", "New number of partitions")
            .hint("Leave it empty to keep the number. It can only be raised.");
    }
    let back = Url::of(&["topics", topic, "settings"]);
    action::run(request, below(topic, format!("Alter {topic}")), &back, form, || {
        plan_alter(request, topic)
    })
}

fn plan_alter<'a>(request: &'a Request<'_>, topic: &'a str) -> Result<Plan<'a>> {
    let resource = Resource::Topic(topic.to_owned());
    let edit = Edit::read(&request.params, &resource)?;
    let mut cluster = request.cluster()?;
    let count = i32::try_from(cluster.find(topic)?.partitions.len())?;
    let partitions = request.params.number::<i32>("partitions")?.filter(|it| *it != count);
    ensure!(
        partitions.is_none_or(|it| it > count),
        "topic {topic} has {}, and that number can only be raised",
        words::count(count as usize, "partition", "partitions")
    );
    let mut words = Vec::new();
    add_options(&mut words, "--partitions", partitions);
    words.extend(edit.options(OPTIONS));
    ensure!(
        partitions.is_some() || !edit.is_empty(),
        "there is nothing to alter: give a setting, or a higher number of partitions"
    );
    let mut entries = Vec::new();
    if !edit.is_empty() {
        configs::alter(&mut cluster, &resource, &edit.changes(), true)?;
        entries = configs::describe(&mut cluster, &resource)?;
    }
    let values = Values { resource: &resource, entries: &entries };
    let mut differences = values.differences(&edit.changes());
    differences.extend(partitions.map(|after| Difference {
        name: "partitions".to_owned(),
        before: Some(count.to_string()),
        after: Some(after.to_string()),
    }));
    let Loss { dangers, figures } = Loss::of(request, topic, values, &differences);
    let plan = Plan::new(command(request, "alter", topic, &words), move || {
        if let Some(wanted) = partitions {
            topics::grow(&mut cluster, topic, wanted, &[])?;
            settle(&mut cluster, |it| {
                it.find_without_hint(topic).is_ok_and(|it| it.partition(count).is_some())
            });
        }
        if edit.is_empty() {
            return Ok(Done::new(format!("Added partitions to topic {topic}."), Url::topic(topic)));
        }
        let altered = configs::alter(&mut cluster, &resource, &edit.changes(), false);
        altered.map_err(|error| match partitions {
            Some(_) => error.context("the partitions were added, but the settings are unchanged"),
            None => error,
        })?;
        Ok(Done::new(format!("Altered topic {topic}."), Url::of(&["topics", topic, "settings"])))
    });
    let plan = plan.preview(figures.table(request, tables::changes(differences)));
    Ok(if dangers.is_empty() {
        plan
    } else {
        plan.destructive("Alter the topic", dangers.join(" "))
    })
}

pub(crate) fn delete(request: &Request<'_>, topic: &str) -> Result<Response> {
    let (page, form) = (below(topic, format!("Delete {topic}")), Form::new(request, "Delete"));
    action::run(request, page, &Url::topic(topic), form, || {
        let mut cluster = request.cluster()?;
        let found = cluster.find(topic)?;
        let id = found.id;
        check_id(request, &found)?;
        let facts = [
            ("partition_count", "Partitions", cell::len(found.partitions.len())),
            ("groups", "Groups that read it", readers(request, topic)),
        ];
        let loss =
            topics::schema_loss(topic).unwrap_or("All records of this topic will be deleted.");
        let danger = match is_internal(topic) {
            true => "This topic is internal, so the cluster will reject its deletion.".to_owned(),
            false => format!("{loss} {}", topics::way_back(&mut cluster)),
        };
        let plan = Plan::new(command(request, "delete", topic, &[]), move || {
            topics::delete_exactly(&mut cluster, topic, id)?;
            settle(&mut cluster, |it| !it.find_without_hint(topic).is_ok_and(|it| it.id == id));
            Ok(Done::new(format!("Deleted topic {topic}."), Url::of(&["topics"])))
        });
        let plan = plan.preview(Page::new("").facts(topic, facts));
        Ok(plan.pin("topic_id", id.to_string()).destructive("Delete the topic", danger))
    })
}

/// Fails if the preview showed an earlier topic with this name.
pub(super) fn check_id(request: &Request<'_>, topic: &Topic) -> Result<()> {
    if request.params.get("topic_id").is_some_and(|it| it != topic.id.to_string()) {
        let text = format!("Topic {} was created anew after the preview, and is kept", topic.name);
        return Err(Failure(StatusCode::CONFLICT, text).into());
    }
    Ok(())
}

/// The groups that read a topic.
pub(super) fn readers(request: &Request<'_>, topic: &str) -> Cell {
    let groups = request.optional("Groups", groups::by_topic(request));
    let groups = groups.map(|mut all| all.remove(topic).unwrap_or_default());
    cell::maybe(groups, |all| cell::list(all.iter().map(|it| cell::group(it))))
}

/// Gives the broker a moment to apply a change, so that the next page shows it.
pub(crate) fn settle(cluster: &mut Cluster, is_applied: impl Fn(&mut Cluster) -> bool) {
    let retries = Retries::within(Duration::from_secs(10), Duration::from_millis(20));
    while !is_applied(cluster) && retries.pause() {}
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

const OPTIONS: [&str; 2] = ["--config", "--delete-config"];
