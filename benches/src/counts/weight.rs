//! What the release binary weighs: its machine code, and the crates of others in it.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::process::Command;

use super::{Comparison, Counts, compare};

const MACHINE_CODE: &str = "machine-code-bytes";
const DEPENDENCIES: &str = "dependencies";

/// Weighs `binary`, which must be built from this checkout.
///
/// # Errors
/// If binutils' `size` or `cargo tree` fails.
pub fn weigh(binary: &Path) -> io::Result<Counts> {
    let sections = output(Command::new("size").args(["-A", "-d"]).arg(binary))?;
    let bytes = text_bytes(&sections)
        .ok_or_else(|| io::Error::other(format!("{} has no machine code", binary.display())))?;
    let mut tree = Command::new("cargo");
    tree.current_dir(env!("CARGO_MANIFEST_DIR"));
    tree.args(["tree", "--locked", "--package", "odradek", "--edges", "normal,build"]);
    let crates = foreign_crates(&output(tree.args(["--prefix", "none", "--color", "never"]))?);
    Ok(Counts::from([(MACHINE_CODE.to_owned(), bytes), (DEPENDENCIES.to_owned(), crates)]))
}

/// Compares two results of [`weigh`]. The machine code may grow by less than 2 %, and every new
/// dependency is a decision.
#[must_use]
pub fn compare_weights(committed: &Counts, counted: &Counts) -> Vec<Comparison> {
    let mut comparisons = compare(committed, counted);
    for comparison in &mut comparisons {
        comparison.limit_percent = if comparison.case == DEPENDENCIES { 0 } else { 2 };
    }
    comparisons
}

pub(super) fn output(command: &mut Command) -> io::Result<String> {
    let output = command.output().map_err(|it| io::Error::other(format!("{command:?}: {it}")))?;
    if !output.status.success() {
        let error = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(format!("{command:?}: {}", error.trim())));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn text_bytes(sections: &str) -> Option<u64> {
    let row = sections.lines().find_map(|line| line.strip_prefix(".text "))?;
    row.split_whitespace().next()?.parse().ok()
}

/// Each version of a crate counts, because each is compiled. So do those that run in the build.
fn foreign_crates(tree: &str) -> u64 {
    let mut crates = BTreeSet::new();
    // Our own crates are listed with their directory.
    for line in tree.lines().filter(|line| !line.contains(" (/")) {
        let mut words = line.split(' ');
        crates.extend(words.next().zip(words.next()));
    }
    crates.len() as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::counts::Verdict;

    #[test]
    fn the_tools_outputs_are_read() {
        let sections = "odradek  :\nsection  size  addr\n.text.hot  7  1\n.text   4096   512\n";
        assert_eq!(text_bytes(sections), Some(4096));
        let tree = "odradek v0.1.0 (/src/cli)\nsyn v1.0.0\nsyn v2.0.0\nsyn v2.0.0 (*)\n\
                    maud_macros v0.27.0 (proc-macro)\n\n";
        assert_eq!(foreign_crates(tree), 3);
    }

    #[test]
    fn one_more_dependency_fails_and_so_does_two_percent_more_code() {
        let weights = |crates: u64, bytes: u64| {
            Counts::from([(DEPENDENCIES.to_owned(), crates), (MACHINE_CODE.to_owned(), bytes)])
        };
        let verdicts = |crates, bytes| -> Vec<_> {
            let both = compare_weights(&weights(300, 1000), &weights(crates, bytes));
            both.iter().map(Comparison::verdict).collect()
        };
        assert_eq!(verdicts(300, 1019), [Verdict::Same; 2]);
        assert_eq!(verdicts(301, 1020), [Verdict::Worse; 2]);
        assert_eq!(verdicts(299, 980), [Verdict::Better; 2]);
    }
}
