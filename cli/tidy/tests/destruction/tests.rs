use std::assert_matches;

use super::{HEADER, PAGE, Tree, interface, table};

const REMOVES: &str = "fn f() { rt.remove_file(path); }";

/// The paths of the findings, if the table lists `modules`.
fn found(modules: &str, files: &[(&str, &str)]) -> Vec<String> {
    let page = format!(
        "{HEADER}\n|---|---|---|\n| files | {modules} | `a/proof` |\n\n| x | `a/later` | y |"
    );
    let tree = Tree::of(&[files, &[(PAGE, &page)]].concat());
    table(&tree).into_iter().map(|it| it.path).collect()
}

fn beside_a_listed_module(path: &str, text: &str) -> Vec<String> {
    found("`a/listed`", &[("a/listed.rs", REMOVES), (path, text)])
}

#[test]
fn a_call_outside_the_table_is_found() {
    for call in [
        "rt.rename(a, b).await",
        "open().await?.truncate(len(a)).await",
        "let later = index_file.truncate(0)",
        "join!(store.delete(key), other)",
        "it.paced(pace).put(key, body).await",
        "Store::delete(it, key)",
        "folder.write(name, body)",
        "paths.try_for_each(fs::remove_dir_all)",
        "use std::fs::{remove_file as tidy_up}",
        "use std::fs::{self, write}",
        "std::fs::write(path, text)",
        "File::create(path)",
        "File::options().write(true).truncate(true)",
        "it.set_len(0)",
        "libc::fallocate(fd, PUNCH_HOLE, 0, 1)",
        "partition.delete_records(before)",
        "RemoveTopicRecord { topic_id }",
    ] {
        let text = format!("async fn f() {{ {call}; }}");
        assert_eq!(beside_a_listed_module("a/new.rs", &text), ["a/new.rs"], "{call}");
    }
}

#[test]
fn namesakes_and_tests_are_not_found() {
    for text in [
        "fn f() { bytes.truncate(1); map.put(a, b); items.swap(0, 1); File::create_new(a); }",
        "fn remove_file(rename: bool) { g(\"fs::write(a)\"); } // rt.rename(a, b)",
        "#[cfg(test)] mod tests { fn f() { fs::remove_file(a); } }",
    ] {
        assert!(beside_a_listed_module("a/new.rs", text).is_empty(), "{text}");
    }
    assert!(beside_a_listed_module("net/sim/src/slips.rs", REMOVES).is_empty());
}

#[test]
fn only_the_column_of_modules_permits_a_call() {
    for path in ["a/listed/below.rs", "a/listed_too.rs", "a/proof.rs", "a/later.rs"] {
        assert_eq!(beside_a_listed_module(path, REMOVES), [path]);
    }
    let files = [("a/one.rs", REMOVES), ("a/all/deep/x.rs", REMOVES), ("b.rs", REMOVES)];
    assert!(found("`a/{one, all/*}`, `b`", &files).is_empty());
}

#[test]
fn a_listed_module_without_a_call_is_found() {
    let files = [("a/one.rs", REMOVES), ("a/idle.rs", "#[test] fn f() { fs::write(a, b); }")];
    assert_eq!(found("`a/{one, idle, gone, none/*}`", &files), [PAGE; 3]);
}

#[test]
fn a_missing_table_or_proof_is_found() {
    for page in [String::new(), format!("{HEADER}\n|---|---|---|\n| files | `a` | |")] {
        let findings = table(&Tree::of(&[(PAGE, &page), ("a.rs", REMOVES)]));
        assert_matches!(&findings[..], [only] if only.path == PAGE);
    }
}

#[test]
fn a_new_operation_of_the_runtime_is_found() {
    let count = |text| interface::unclassified(&Tree::of(&[("engine/src/rt/new.rs", text)])).len();
    assert_eq!(count("impl File { pub async fn punch(&self) {} }"), 1);
    assert_eq!(count("impl Rt { pub(crate) fn shred(&self) -> io::Result<()> {} }"), 1);
    assert_eq!(count("impl Store { pub fn copy(&self) -> LocalBoxFuture<'_, ()> {} }"), 1);
    assert_eq!(count("enum OpenMode { Read, Truncate }"), 1);
    assert_eq!(count("impl Store { pub async fn get() {} pub async fn delete() {} }"), 0);
    assert_eq!(count("impl Rt { pub fn hour() -> u8 {} async fn inner() {} }"), 0);
}

#[test]
fn a_renamed_function_is_found() {
    let is_missed = |text| {
        let findings = interface::renamed(&Tree::of(&[("a.rs", text)]));
        findings.iter().any(|it| it.what.contains("fit_range"))
    };
    assert!(is_missed("fn fit_offsets() {}") && !is_missed("fn fit_range() {}"));
}
