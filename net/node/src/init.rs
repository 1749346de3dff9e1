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

/// Runs a node that has `odradek.cluster` until it serves, stops it, and marks its directories as those of a member.
/// Returns the cluster's id.
///
/// # Errors
/// If the directories are a member's already, or the node cannot start or stop.
pub fn run(config: &Config) -> Result<String, ServeError> {
    let mismatch = |why| ServeError::Boot(BootError::Mismatch(why));
    if let Some(dir) = config.log_dirs().iter().find(|it| it.join(CONTROLLERS_FILE).exists()) {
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
    for dir in config.log_dirs() {
        mark(dir)
            .map_err(|error| mismatch(format!("cannot write in {}: {error}", dir.display())))?;
    }
    Ok(cluster_id.get().cloned().unwrap_or_default())
}

/// Without the file, `--join` would take the node for a single one that must not serve in place of the cluster.
fn mark(dir: &Path) -> io::Result<()> {
    let mut file = match File::create_new(dir.join(CONTROLLERS_FILE)) {
        // The node's former cluster has called it, and it has joined that one.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(()),
        file => file?,
    };
    file.write_all(encode(&[]).as_bytes())?;
    file.sync_all()?;
    File::open(dir)?.sync_all()
}
