//! One node: its cores, disks, memory budgets and replicas.

use anyhow::Result;
use maud::html;
use operations::status::json;
use operations::status::nodes::State;
use operations::status::screen::{ms_until_full, percent_used};
use operations::survey::Facts;
use wire::msg::describe_facts::{DirFacts, section};

use super::list::{Row, full_in, rows};
use super::load::{self, Core};
use super::map::{self, Area};
use super::{budgets, usage};
use crate::failure::not_found;
use crate::pages::overview::problems;
use crate::pages::tier;
use crate::request::Request;
use crate::response::Response;
use crate::url::Url;
use crate::view::{Cell, Page, Table, Tone, cell};

pub(crate) fn show(request: &Request<'_>, id: &str) -> Result<Response> {
    let snapshot = request.snapshot()?;
    let (status, id) = (snapshot.status()?, super::node_id(&snapshot, id)?);
    let row = rows(&snapshot.survey, status).into_iter().find(|it| it.node.id == id);
    let row = row.ok_or_else(|| not_found(format!("The cluster has no node {id}")))?;
    let mut page = heading(&row);
    if row.node.state != State::Up {
        page = page.html(problems::of_node(request, &json::of(&snapshot.survey, status), id));
    }
    page = summary(page, &row);
    let cores = load::cores(&snapshot, Some(id), None);
    if let Some(facts) = row.facts {
        page = usage::add(page, request, id, facts.load.as_ref(), &cores);
        page = tier::of_node(page, &snapshot, facts).table(request, disks(facts));
        page = budgets::add(page, request, &facts.node.budgets);
    }
    if cores.iter().any(|it| !it.replicas.is_empty()) {
        page = page.html(map::picture(&cores, Area::Size));
    }
    if !cores.is_empty() {
        page = page.table(request, replicas(&cores));
    }
    Ok(page.command(request.command(["node", "may-stop", &id.to_string()])).into())
}

fn heading(row: &Row<'_>) -> Page {
    let (id, registered) = (row.node.id.to_string(), row.registered);
    let roles = match (registered.is_broker, registered.is_controller) {
        (true, true) => "Broker and controller",
        (true, false) => "Broker",
        (false, _) => "Controller",
    };
    let mut page = Page::new(format!("Node {id}"))
        .crumb("Nodes", Url::of(&["nodes"]))
        .about(html! { (roles) " at " (cell::shown(&registered.address)) })
        .json("id", row.node.id)
        .json("address", registered.address.clone())
        .json("is_cordoned", registered.is_cordoned)
        .live();
    if registered.is_broker {
        page = super::settings::with_tabs(page, row.node.id);
    }
    if registered.is_broker && (!registered.is_cordoned || row.node.replicas > 0) {
        page = page.button("Drain", Url::of(&["nodes", &id, "drain"]).with("preview", true));
    }
    if registered.is_cordoned {
        page = page.button("Uncordon", Url::of(&["nodes", &id, "uncordon"]));
    }
    page
}

fn summary(page: Page, row: &Row<'_>) -> Page {
    let (breaks, load) = (&row.node.breaks, row.facts.and_then(|it| it.load.as_ref()));
    let mut page = page
        .figures([
            ("state", "State", row.state()),
            ("leaders", "Leaders / fair share", row.leaders()),
            ("replicas_count", "Replicas / fair share", row.replicas()),
            ("busiest_core_percent", "Busiest core", usage::meter(row.busiest_core())),
            ("disk_used_percent", "Disk", row.disk()),
            ("in_bytes_per_s", "In", cell::bytes_per_s(row.traffic.map(|it| it.0))),
            ("out_bytes_per_s", "Out", cell::bytes_per_s(row.traffic.map(|it| it.1))),
        ])
        .json("stopping_breaks", breaks.clone());
    if !breaks.is_empty() {
        let text = html! { "Do not stop this node now: " (cell::shown(&breaks.join("; "))) "." };
        page = page.notice(Tone::Warn, text);
    }
    if row.facts.is_some_and(|it| !it.has(section::NODE)) {
        let text = html! {
            "This node runs Apache Kafka, which reports no cores, traffic or growth of disks."
        };
        page = page.notice(Tone::Plain, text);
    }
    page.facts(
        "Process",
        [
            ("may_stop", "May stop now", cell::yes_no(breaks.is_empty())),
            ("vote", "Vote", row.vote()),
            ("rack", "Rack", row.rack()),
            ("version", "Version", row.version()),
            ("uptime_ms", "Uptime", cell::duration(row.facts.map(|it| it.node.uptime_ms))),
            ("io_backend", "I/O backend", cell::maybe(load, |it| cell::text(&it.io_backend))),
            ("resident_bytes", "Resident memory", cell::bytes(load.map(|it| it.resident_bytes))),
            ("cache_bytes", "Cached records", cell::bytes(load.map(|it| it.cache_bytes))),
            (
                "cores_memory_bytes",
                "cores.memory.bytes",
                cell::bytes(load.map(|it| it.memory_bytes)),
            ),
        ],
    )
}

/// How full a directory's volume is.
pub(super) fn used(dir: &DirFacts) -> Cell {
    cell::maybe(percent_used(dir), |percent| cell::fill(percent, 100))
}

fn disks(facts: &Facts) -> Table<'_, &DirFacts> {
    Table::new("disks", "Log directories", facts.dirs.iter().chain(&facts.metadata_dirs))
        .column("path", "Path", |it| cell::code(&it.path))
        .column("state", "State", |it| match &it.error {
            Some(error) => cell::text("offline").badge(Tone::Bad).note(error),
            None if it.is_cordoned => cell::text("cordoned").badge(Tone::Warn),
            None => cell::text("online").badge(Tone::Good),
        })
        .column("error", "", |it| cell::maybe(it.error.as_deref(), cell::text))
        .column("used_percent", "Volume", |it| used(it))
        .number("replica_bytes", "Replicas", |it| cell::bytes(it.replica_bytes))
        .number("free_bytes", "Free", |it| cell::bytes(it.free_bytes))
        .number("total_bytes", "Total", |it| cell::bytes(it.total_bytes))
        .number("full_in_ms", "Full in", |it| full_in(ms_until_full(it)))
}

fn replicas<'a>(cores: &'a [Core<'a>]) -> Table<'a, &'a load::Replica<'a>> {
    map::replica_table("Replicas", cores)
        .empty(html! { "This node has no replica. " code { "odradek balance --execute" } " moves its share of the replicas to it." })
}
