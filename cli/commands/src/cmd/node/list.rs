//! `odradek node list`: every node of the metadata, with its state.

use std::process::ExitCode;

use anyhow::{Result, ensure};
use operations::status::json;
use operations::status::screen::{or_dash, version_of};
use operations::words::printable;
use wire::msg::describe_facts::section;

use crate::args::Nodes;
use crate::cmd::table::print;

pub(super) fn run(nodes: &Nodes, as_json: bool) -> Result<ExitCode> {
    let sections = if as_json { section::DIRS | section::REPLICAS } else { 0 };
    let (survey, status) = nodes.observer()?.observe(sections)?;
    let rows = status.nodes.iter().zip(&survey.cluster.nodes).map(|(node, registered)| {
        let roles = match (registered.is_broker, registered.is_controller) {
            (true, true) => "broker,controller",
            (true, false) => "broker",
            (false, _) => "controller",
        };
        let cordoned = if registered.is_cordoned { ",cordoned" } else { "" };
        vec![
            node.id.to_string(),
            or_dash(Some(printable(&registered.address))),
            or_dash(registered.rack.as_deref().map(printable)),
            roles.to_owned(),
            format!("{}{cordoned}", node.state.name()),
            printable(&version_of(&survey, node.id)),
            node.vote.name().to_owned(),
            node.leaders.to_string(),
            node.replicas.to_string(),
        ]
    });
    let head =
        ["NODE", "ADDRESS", "RACK", "ROLES", "STATE", "VERSION", "VOTE", "LEADERS", "REPLICAS"];
    match as_json {
        true => println!("{}", json::nodes(&survey, &status)),
        false => print(&head, rows.collect()),
    }
    ensure!(
        survey.has_controller,
        "there is no active controller, so the list may be stale; see odradek status"
    );
    Ok(ExitCode::SUCCESS)
}
