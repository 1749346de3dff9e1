//! Passes the linker flags that `engine/ring` needs, so that the binary has the production runtime,
//! and puts the commit into the version.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

include!("../engine/ring/link.rs");

fn main() {
    link_ring();
    println!("cargo::rerun-if-env-changed=ODRADEK_COMMIT");
    let commit = env::var("ODRADEK_COMMIT").ok().and_then(|it| first_line(&it)).or_else(git_commit);
    let suffix = commit.map(|commit| format!(" ({commit})")).unwrap_or_default();
    println!("cargo::rustc-env=ODRADEK_VERSION={}{suffix}", env!("CARGO_PKG_VERSION"));
}

/// The commit that was checked out when the code last changed, with `-dirty` if the code differed from it.
///
/// Each run of this script compiles the binary again. So it watches the code and not git's HEAD, and
/// a commit alone builds nothing.
fn git_commit() -> Option<String> {
    // An unpacked source archive may lie inside an unrelated repository.
    if !Path::new("../.git").exists() {
        return None;
    }
    let Some(commit) = git(&["rev-parse", "--short=8", "HEAD"]) else { return read_head() };
    let files = git(&["ls-files"]).unwrap_or_default();
    files.lines().filter(|path| is_code(path)).for_each(watch);
    if is_for_packages() {
        watch_head();
    }
    let changed = git(&["diff", "--name-only", "HEAD"]).unwrap_or_default();
    Some(if changed.lines().any(is_code) { format!("{commit}-dirty") } else { commit })
}

/// Whether the binary is made of this file, whose path begins at the repository's root.
fn is_code(path: &str) -> bool {
    let parts = || path.split('/');
    let is_for_tests = |part: &str| {
        let name = part.trim_end_matches(".rs");
        ["benches", "fixtures", "fuzz", "testing", "tests", "tidy"].contains(&name)
    };
    let is_built =
        |part| ["src", "Cargo.toml", "Cargo.lock", "build.rs", "link.rs"].contains(&part);
    parts().any(is_built) && !parts().any(is_for_tests) && !path.ends_with(".md")
}

/// Whether the profile is `dist`. Cargo calls it `release`, but names the output's folder after it.
fn is_for_packages() -> bool {
    let out = PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default());
    out.ancestors().nth(3).is_some_and(|profile| profile.ends_with("dist"))
}

/// A package's version names the exact commit, so a commit that changes only the manual must renew it too.
fn watch_head() {
    let branch = git(&["symbolic-ref", "-q", "HEAD"]);
    for name in ["HEAD", "logs/HEAD", "reftable"].into_iter().chain(branch.as_deref()) {
        if let Some(path) = git(&["rev-parse", "--git-path", name]) {
            watch(&path);
        }
    }
}

fn watch(path: &str) {
    let path = Path::new("..").join(path);
    // Cargo takes a missing file for a changed one.
    if path.exists() {
        println!("cargo::rerun-if-changed={}", path.display());
    }
}

/// For machines without git: cargo's own checkouts have a plain file for their branch.
fn read_head() -> Option<String> {
    let read = |name: &str| first_line(&std::fs::read_to_string(format!("../.git/{name}")).ok()?);
    let head = read("HEAD")?;
    let commit = head.strip_prefix("ref: ").map_or_else(|| Some(head.clone()), read)?;
    commit.get(..8).map(str::to_owned)
}

/// The output of git, which runs at the repository's root.
fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").current_dir("..").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

fn first_line(text: &str) -> Option<String> {
    text.trim().lines().next().map(str::to_owned)
}
