//! Deletes a group without members, or its offsets in one topic.

use anyhow::Result;
use client::groups::Kind;
use operations::words::count;

use super::reset::{inactive, topic_choices};
use super::show::existing;
use super::{change_heading, command, connect, offset, option};
use crate::action::{self, Done, Plan};
use crate::request::Request;
use crate::response::Response;
use crate::url::Url;
use crate::view::{Form, Page, Table, cell};

pub(crate) fn delete(request: &Request<'_>, name: &str) -> Result<Response> {
    let (page, form) = (change_heading("Delete group", name), Form::new(request, "Delete"));
    action::run(request, page, &Url::group(name), form, || {
        let mut groups = connect(request)?;
        let group = inactive(&mut groups, name, "deleted")?;
        let offsets = groups.offsets(name)?;
        let mut topics: Vec<_> = offsets.keys().map(|at| at.topic.as_str()).collect();
        topics.dedup();
        let facts = [
            ("name", "Group", cell::text(name)),
            ("topics", "Topics", cell::list(topics.into_iter().map(cell::topic))),
            ("partitions", "Partitions with offsets", cell::len(offsets.len())),
        ];
        let danger = match group.kind {
            Kind::Share => {
                "The group's start offsets and delivery counts are lost. Consumers that use this \
                 name again start where share.auto.offset.reset says."
            }
            _ => {
                "The group's committed offsets are lost. Consumers that use this name again start \
                 where their auto.offset.reset says."
            }
        };
        let plan = Plan::new(command(request, ["group", "delete"], name, &[]), move || {
            groups.delete(name)?;
            Ok(Done::new(format!("Deleted group {}.", cell::shown(name)), Url::of(&["groups"])))
        });
        let preview = Page::new("").facts("What is deleted", facts);
        Ok(plan.preview(preview).destructive("Delete group", danger))
    })
}

pub(crate) fn delete_offsets(request: &Request<'_>, name: &str) -> Result<Response> {
    let form = Form::new(request, "Preview")
        .hidden("preview", true)
        .choice("topic", "Topic", topic_choices(request, name, "Choose a topic"))
        .hint("No member may be subscribed to it. A share group must have no members at all.");
    action::run(request, change_heading("Delete offsets", name), &Url::group(name), form, || {
        let (topic, mut groups) = (request.params.required("topic")?, connect(request)?);
        let prefix = if existing(&mut groups, name)?.kind == Kind::Share { "share." } else { "" };
        let table = Table::new("offsets", "Offsets", groups.topic_offsets(name, topic)?)
            .number("partition", "Partition", |it| cell::plain(i64::from(it.0.partition)))
            .number("offset", "Offset", |it| offset(topic, it.0.partition, Some(it.1)));
        let danger = format!(
            "The group's offsets in {topic} are lost. If it reads the topic again, \
             {prefix}auto.offset.reset decides where it starts."
        );
        let options = option("--topic", Some(topic));
        let command = command(request, ["group", "delete-offsets"], name, &options);
        let plan = Plan::new(command, move || {
            let partitions = groups.delete_topic_offsets(name, topic)?;
            let (deleted, group) = (count(partitions, "offset", "offsets"), cell::shown(name));
            let message = format!("Deleted {deleted} of group {group} in topic {topic}.");
            // A group may expire with its last offset, and then has no page.
            Ok(Done::new(message, Url::of(&["groups"])).with("partitions", partitions))
        });
        Ok(plan.preview(Page::new("").table(request, table)).destructive("Delete offsets", danger))
    })
}
