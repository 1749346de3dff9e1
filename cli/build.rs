//! Passes the linker flags that `engine/ring` needs, so that the binary has the production runtime,
//! and puts the commit into the version.

use std::env;
use std::path::Path;
use std::process::Command;

include!("../engine/ring/link.rs");

fn main() {
    link_ring();
    println!("cargo::rerun-if-env-changed=ODRADEK_COMMIT");
    let commit = env::var("ODRADEK_COMMIT").ok().and_then(|it| first_line(&it)).or_else(git_commit);
    let suffix = commit.map(|commit| format!(" ({commit})")).unwrap_or_default();
    println!("cargo::rustc-env=ODRADEK_VERSION={}{suffix}", env!("CARGO_PKG_VERSION"));
}

fn git_commit() -> Option<String> {
    // An unpacked source archive may lie inside an unrelated repository.
    if !Path::new("../.git").exists() {
        return None;
    }
    // A debug build keeps the commit that it first saw, so that a commit does not recompile it.
    if env::var("PROFILE").is_ok_and(|profile| profile == "release") {
        let branch = git(&["symbolic-ref", "-q", "HEAD"]);
        for name in ["HEAD", "logs/HEAD", "reftable"].into_iter().chain(branch.as_deref()) {
            // Cargo takes a missing file for a changed one.
            let path = git(&["rev-parse", "--git-path", name]).filter(|it| Path::new(it).exists());
            path.iter().for_each(|path| println!("cargo::rerun-if-changed={path}"));
        }
    }
    git(&["rev-parse", "--short=8", "HEAD"]).or_else(read_head)
}

/// For machines without git: cargo's own checkouts have a plain file for their branch.
fn read_head() -> Option<String> {
    let read = |name: &str| first_line(&std::fs::read_to_string(format!("../.git/{name}")).ok()?);
    let head = read("HEAD")?;
    let commit = head.strip_prefix("ref: ").map_or_else(|| Some(head.clone()), read)?;
    commit.get(..8).map(str::to_owned)
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    first_line(&String::from_utf8(output.stdout).ok()?).filter(|_| output.status.success())
}

fn first_line(text: &str) -> Option<String> {
    text.trim().lines().next().map(str::to_owned)
}
