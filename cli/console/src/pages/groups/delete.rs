//! Deletes a group without members.

use anyhow::Result;
use client::groups::Kind;

use super::reset::inactive;
use super::{change_heading, command, connect};
use crate::action::{self, Done, Plan};
use crate::request::Request;
use crate::response::Response;
use crate::url::Url;
use crate::view::{Form, Page, cell};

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
