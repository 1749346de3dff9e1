//! Control groups that limit the memory of started nodes, in version 1 or 2.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use super::cleanup::Scratch;

/// Where the nodes' groups are created, and the memory of each.
#[derive(Clone, Debug)]
pub(crate) struct MemoryLimit {
    parent: PathBuf,
    bytes: u64,
}

/// The group of one node. It is removed on drop.
#[derive(Debug)]
pub(super) struct Group(Scratch);

impl MemoryLimit {
    /// Fails unless a group with this limit can be created in `parent`, which itself is not changed.
    pub(crate) fn below(parent: &Path, bytes: u64) -> Result<Self> {
        ensure!(
            parent.join(PROCESSES).is_file(),
            "{} is not a control group: name a directory below /sys/fs/cgroup that is yours to use",
            parent.display()
        );
        let limit = Self { parent: parent.to_owned(), bytes };
        limit.group("trial")?;
        Ok(limit)
    }

    pub(super) fn group(&self, name: &str) -> Result<Group> {
        let path = self.parent.join(format!("odradek-perf-{}-{name}", std::process::id()));
        let failure = || format!("cannot create the control group {}", path.display());
        let group = Scratch::create(&path).with_context(failure)?;
        set_limit(&path, self.bytes).with_context(failure)?;
        Ok(Group(group))
    }
}

/// Also forbids swap, which would hide a node that needs more.
fn set_limit(group: &Path, bytes: u64) -> Result<()> {
    let versions = [
        ("memory.max", "memory.swap.max", 0),
        ("memory.limit_in_bytes", "memory.memsw.limit_in_bytes", bytes),
    ];
    let Some((memory, swap, swap_bytes)) = versions.iter().find(|it| group.join(it.0).exists())
    else {
        bail!("it has no memory controller: write +memory to its parent's cgroup.subtree_control")
    };
    fs::write(group.join(memory), bytes.to_string())?;
    if group.join(swap).exists() {
        fs::write(group.join(swap), swap_bytes.to_string())?;
    }
    Ok(())
}

impl Group {
    /// The same command, in a process that enters the group first: a node reads its limit at once.
    pub(super) fn around(&self, command: &Command) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-c", r#"echo $$ >"$0" && exec "$@""#]).arg(self.0.path().join(PROCESSES));
        shell.arg(command.get_program()).args(command.get_args());
        if let Some(directory) = command.get_current_dir() {
            shell.current_dir(directory);
        }
        shell
    }
}

const PROCESSES: &str = "cgroup.procs";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_get_the_limit_and_no_swap() {
        for files in [
            &[("memory.max", "512"), ("memory.swap.max", "0")][..],
            &[("memory.limit_in_bytes", "512"), ("memory.memsw.limit_in_bytes", "512")],
            &[("memory.max", "512")],
        ] {
            let group = tempfile::tempdir().expect("a folder");
            files.iter().for_each(|it| fs::write(group.path().join(it.0), "max").expect("a file"));
            set_limit(group.path(), 512).expect("it has the controller");
            for (file, value) in files {
                assert_eq!(fs::read_to_string(group.path().join(file)).expect("a file"), *value);
            }
            assert_eq!(fs::read_dir(group.path()).expect("a folder").count(), files.len());
        }
    }

    #[test]
    fn a_parent_that_cannot_limit_memory_is_rejected_and_left_as_it_was() {
        let parent = tempfile::tempdir().expect("a folder");
        let error = || format!("{:#}", MemoryLimit::below(parent.path(), 1).expect_err("no limit"));
        assert!(error().contains("is not a control group"), "{}", error());
        fs::write(parent.path().join(PROCESSES), "").expect("a file");
        assert!(error().contains("+memory"), "{}", error());
        assert_eq!(fs::read_dir(parent.path()).expect("a folder").count(), 1);
    }

    #[test]
    fn the_process_that_enters_the_group_is_the_program() {
        let parent = tempfile::tempdir().expect("a folder");
        let group = Group(Scratch::create(&parent.path().join("a group")).expect("it is new"));
        let mut program = Command::new("sh");
        program.args(["-c", "echo $$"]);
        let printed = group.around(&program).output().expect("a shell").stdout;
        assert!(!printed.is_empty());
        assert_eq!(fs::read(group.0.path().join(PROCESSES)).expect("it is written"), printed);
    }
}
