//! `odradek node list`.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;

use crate::args::Bootstrap;
use crate::client::facts;
use crate::cmd::table::print;

pub(super) fn run(bootstrap: &Bootstrap) -> Result<ExitCode> {
    let survey = facts::survey(&bootstrap.access()?, 0, Duration::from_secs(2))?;
    let rows = survey.cluster.nodes.iter().map(|it| vec![it.id.to_string(), it.address.clone()]);
    print(&["NODE", "ADDRESS"], rows.collect());
    Ok(ExitCode::SUCCESS)
}
