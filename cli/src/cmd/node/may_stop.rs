//! `odradek node may-stop`: whether clients would be served as before without a node.

use std::process::ExitCode;

use anyhow::{Result, bail};

use crate::args::Nodes;
use crate::cmd::status::words::{printable, some};
use crate::cmd::status::{Observer, Wait};

pub(super) fn run(nodes: &Nodes, id: i32, wait: Option<Option<u32>>) -> Result<ExitCode> {
    let (mut observer, mut wait) = (Observer::new(nodes)?, Wait::new(wait));
    loop {
        let (survey, status) = match observer.observe(0) {
            Ok(seen) => seen,
            Err(error) if wait.is_over() => return Err(error),
            Err(error) => {
                wait.pause(&format!("{error:#}"));
                continue;
            }
        };
        let Some(node) = status.nodes.iter().find(|it| it.id == id) else {
            let known = some(status.nodes.iter().map(|it| it.id));
            bail!("there is no node {id}; the nodes are {known}");
        };
        if node.breaks.is_empty() {
            let note = if node.has_ended(&survey) { ": it is down already" } else { "" };
            println!("Node {id} may be stopped{note}.");
            return Ok(ExitCode::SUCCESS);
        }
        if wait.is_over() {
            println!("Node {id} may not be stopped now:");
            node.breaks.iter().for_each(|reason| println!("  {}", printable(reason)));
            println!("odradek status shows what to do about it.");
            return Ok(ExitCode::FAILURE);
        }
        wait.pause(&node.breaks.join("; "));
    }
}
