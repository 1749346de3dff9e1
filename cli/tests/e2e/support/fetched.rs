//! Downloads third-party libraries and programs into the target directory.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::process;

const FETCH_LIMIT: Duration = Duration::from_mins(10);

/// The directory of a library, which `steps` download once for all test processes.
pub(crate) fn fetched(name: &str, steps: impl FnOnce(&Path) -> Vec<Command>) -> PathBuf {
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent().expect("tmp lies in target");
    let home = target.join(name);
    let lock = File::create(target.join(format!("{name}.lock"))).expect("a lock file");
    lock.lock().expect("a lock");
    let whole = home.join("whole");
    if !whole.exists() {
        fs::create_dir_all(&home).expect("a writable target directory");
        for step in steps(&home) {
            process::run(step, b"", FETCH_LIMIT).expect_success();
        }
        // Mark the download as complete, so that an interrupted one is repeated.
        File::create(whole).expect("a writable target directory");
    }
    home
}
