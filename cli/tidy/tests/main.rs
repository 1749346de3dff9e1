//! The rules of the code base that a machine can check, as tests.
//!
//! A rule is a function from the [`Tree`] to its findings. Each has two tests: one here checks that
//! the repository follows it, and one next to the rule checks that it reports a violation and
//! accepts a valid counterpart. Checks that the compiler or clippy already make are not repeated.

mod circles;
mod coverage;
mod crates;
mod destruction;
mod docs;
mod fences;
mod fields;
mod imports;
mod keys;
mod layers;
mod layout;
mod loggers;
mod marks;
mod messages;
mod pins;
mod size;
mod source;

use std::fmt;

use source::Tree;

/// One violation: where it is and what to do instead.
#[derive(Debug)]
struct Finding {
    path: String,
    line: usize,
    what: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.path, self.line, self.what)
    }
}

fn assert_kept(rule: fn(&Tree) -> Vec<Finding>) {
    let findings = rule(Tree::of_this_repository());
    let report: Vec<String> = findings.iter().map(ToString::to_string).collect();
    assert!(report.is_empty(), "{} offences:\n{}", report.len(), report.join("\n"));
}

#[test]
fn dependencies_point_one_way() {
    assert_kept(crates::manifests);
}

#[test]
fn no_small_crate_uses_unoptimized_generic_code() {
    assert_kept(crates::levels);
}

#[test]
fn folders_of_the_shell_import_only_what_they_may() {
    assert_kept(layers::arrows);
}

#[test]
fn no_folders_of_a_crate_import_each_other() {
    assert_kept(circles::folders);
}

#[test]
fn structs_stay_small() {
    assert_kept(fields::large_structs);
}

#[test]
fn few_files_of_the_shell_import_each_other() {
    assert_kept(circles::files);
}

#[test]
fn request_schemas_stay_out_of_engine_and_replication() {
    assert_kept(crates::request_schemas);
}

#[test]
fn glommio_stays_inside_the_runtime_seam() {
    assert_kept(fences::glommio);
}

#[test]
fn tokio_stays_on_the_side_thread() {
    assert_kept(fences::tokio);
}

#[test]
fn state_is_passed_not_static() {
    assert_kept(fences::static_state);
}

#[test]
fn kafka_error_codes_stay_at_the_edge() {
    assert_kept(fences::error_codes);
}

#[test]
fn maps_are_seeded_by_the_runtime() {
    assert_kept(fences::random_state);
}

#[test]
fn only_the_listed_modules_destroy() {
    assert_kept(destruction::table);
}

#[test]
fn every_operation_of_the_runtime_is_destructive_or_harmless() {
    assert_kept(destruction::interface::unclassified);
}

#[test]
fn the_listed_destructive_functions_exist() {
    assert_kept(destruction::interface::renamed);
}

#[test]
fn no_decision_depends_on_the_words_of_a_message() {
    assert_kept(messages::searched);
}

#[test]
fn files_stay_short() {
    assert_kept(size::files);
}

#[test]
fn functions_stay_short() {
    assert_kept(size::functions);
}

#[test]
fn names_follow_the_glossary() {
    assert_kept(marks::glossary);
}

#[test]
fn no_test_is_ignored() {
    assert_kept(marks::ignored_tests);
}

#[test]
fn no_machine_is_named() {
    assert_kept(marks::machine_paths);
}

#[test]
fn documents_are_no_diary() {
    assert_kept(docs::dates);
}

#[test]
fn links_lead_somewhere() {
    assert_kept(docs::links);
}

#[test]
fn the_manual_lists_the_clients_that_the_tests_pin() {
    assert_kept(pins::unlisted);
}

#[test]
fn the_top_level_is_the_map() {
    assert_kept(layout::top_level);
}

#[test]
fn the_rules_name_paths_that_exist() {
    assert_kept(layout::paths_in_rules);
}

#[test]
fn every_api_is_tested_from_all_sides() {
    assert_kept(coverage::apis);
}

#[test]
fn every_module_that_logs_is_a_logger() {
    assert_kept(loggers::unlisted);
}

#[test]
fn every_key_takes_effect() {
    assert_kept(keys::unread);
}
