//! The list of subjects.

use anyhow::Result;
use maud::html;

use super::common::{level, respond, subject_cell};
use crate::request::Request;
use crate::response::Response;
use crate::view::{Page, Table, cell};

pub(crate) fn list(request: &Request<'_>) -> Result<Response> {
    respond(request, &|registry| {
        let (all, live) = (registry.subjects(true)?, registry.subjects(false)?);
        let page = Page::new("Schemas").figures([
            ("subject_count", "Live subjects", cell::len(live.len())),
            ("compatibility", "Default compatibility", level(request, registry, None)),
        ]);
        let table = Table::new("subjects", "Subjects", all)
            .filtered_by(String::clone)
            .column("name", "Name", |it| subject_cell(it))
            .column("is_deleted", "Soft-deleted", move |it| {
                cell::yes_no(live.binary_search(it).is_err())
            })
            .empty(html! {
                "No subjects yet. A producer's serializer registers them, and so does "
                code { "odradek schema register" }
            });
        let command = request.command(
            [vec!["schema", "list"], request.console.settings.registry.options()].concat(),
        );
        Ok(page.table(request, table).command(command))
    })
}
