//! `odradek init`: begins a cluster once, so that no command that starts a node has to.
//!
//! An empty disk shows nothing of a former cluster. So a node that may begin one at every start does so after the
//! loss of its disk too, if the others happen to be down, and acknowledges records that no cluster will keep.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::{Arc, OnceLock};

use config::Config;
use net_metadata::dirs::controllers::{CONTROLLERS_FILE, encode};

use crate::boot::{self, BootError, Handle};
use crate::serve::{ServeError, run_once};

/// The cluster that the node belongs to now.
#[derive(Debug)]
pub struct Membership {
    pub cluster_id: String,
    /// False if the node's former cluster has called it, and it has joined that one.
    pub is_new: bool,
}

/// Runs a node that has `odradek.cluster` until it serves, stops it, and marks its directories as those of a member.
///
/// # Errors
/// If the directories are a member's already, or the node cannot start or stop.
pub fn run(config: &Config) -> Result<Membership, ServeError> {
    let mismatch = |why| ServeError::Boot(BootError::Mismatch(why));
    let of_member = || config.log_dirs().iter().find(|it| it.join(CONTROLLERS_FILE).exists());
    if let Some(dir) = of_member() {
        let dir = dir.display();
        return Err(mismatch(format!(
            "{dir} belongs to a cluster already; start the node with `odradek serve --join`"
        )));
    }
    let (handle, cluster_id) = (Arc::new(OnceLock::<Handle>::new()), Arc::new(OnceLock::new()));
    let (stopper, id) = (Arc::clone(&handle), Arc::clone(&cluster_id));
    run_once(config, |cores| {
        let (starts, own) = boot::core_starts(config.clone(), cores, move |ready| {
            id.get_or_init(|| ready.cluster_id);
            stopper.get().expect("it is set before the cores run").stop();
        });
        handle.get_or_init(|| own);
        starts
    })?;
    let is_new = of_member().is_none();
    for dir in config.log_dirs().iter().filter(|_| is_new) {
        mark(dir)
            .map_err(|error| mismatch(format!("cannot write in {}: {error}", dir.display())))?;
    }
    Ok(Membership { cluster_id: cluster_id.get().cloned().unwrap_or_default(), is_new })
}

/// Without the file, `--join` would take the node for a single one that must not serve in place of the cluster.
fn mark(dir: &Path) -> io::Result<()> {
    let mut file = File::create_new(dir.join(CONTROLLERS_FILE))?;
    file.write_all(encode(&[]).as_bytes())?;
    file.sync_all()?;
    File::open(dir)?.sync_all()
}
