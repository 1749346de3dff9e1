use std::assert_matches;
use std::cell::Cell;

use super::*;
use crate::executor::Step;
use crate::registry::testing::{Server, avro};

/// Cancels after this many checks.
struct CancelsAfter(Cell<usize>);

impl Operator for CancelsAfter {
    fn has_cancelled(&self) -> bool {
        self.0.replace(self.0.get().saturating_sub(1)) == 0
    }

    fn note(&self, _: &str) {}

    fn show(&self, _: Step) {}
}

const EXECUTE: Import<'static> = Import { exclude: None, execute: true, as_json: false };

fn run(import: Import<'_>, source: &Server, target: &Server) -> Result<String> {
    import.run(&mut source.client(), &mut target.client(), &CancelsAfter(usize::MAX.into()))
}

fn content(server: &Server) -> Snapshot {
    Snapshot::read(&mut server.client(), &|_| true, &mut |_, _| Ok(())).unwrap()
}

/// With gaps in ids and versions, a shared id, and soft-deleted referrers that sort before their references.
fn source() -> Server {
    let server = Server::default();
    for field_type in ["int", "long", "double"] {
        server.add("t", &avro("T", field_type), &[]);
    }
    server.add("u", &avro("T", "long"), &[]);
    server.add("C", &avro("C", "int"), &[]);
    server.add("B", &avro("B", "C"), &["C"]);
    server.add("A", &avro("A", "B"), &["B"]);
    let mut client = server.client();
    for (subject, version, permanent) in
        [("t", 1, false), ("t", 1, true), ("t", 3, false), ("A", 1, false), ("B", 1, false)]
    {
        client.delete(subject, Some(version), permanent).unwrap();
    }
    client.set_level(None, Some("FULL")).unwrap();
    client.set_level(Some("u"), Some("NONE")).unwrap();
    client.set_mode(Some("u"), Some("READONLY")).unwrap();
    server
}

#[test]
fn everything_is_copied_once_and_only_with_execute() {
    let (source, target) = (source(), Server::default());
    let text = run(Import { execute: false, ..EXECUTE }, &source, &target).unwrap();
    assert!(text.starts_with("Would copy 6 versions, 3 soft deletes and 3 settings"), "{text}");
    assert_eq!(target.records(), 0);
    run(EXECUTE, &source, &target).unwrap();
    assert_eq!(content(&target), content(&source));
    assert_eq!(target.add("new", "\"int\"", &[]).id, 7);
    let records = target.records();
    run(EXECUTE, &source, &target).unwrap();
    assert_eq!(target.records(), records);
}

#[test]
fn a_run_that_is_cut_off_at_any_call_can_be_repeated() {
    let source = source();
    for calls in 0..usize::MAX {
        let target = Server::default();
        target.fail(calls..usize::MAX);
        if run(EXECUTE, &source, &target).is_ok() {
            assert!(calls > 14, "12 writes and 2 modes");
            break;
        }
        target.fail(0..0);
        run(EXECUTE, &source, &target).unwrap();
        assert_eq!(content(&target), content(&source), "after {calls} calls");
    }
}

#[test]
fn modes_are_put_back_whenever_the_user_cancels() {
    let (source, target) = (source(), Server::default());
    run(EXECUTE, &source, &target).unwrap();
    source.client().set_mode(Some("u"), None).unwrap();
    let added = source.add("u", "\"int\"", &[]);
    let mut client = target.client();
    client.set_mode(None, Some("READONLY")).unwrap();
    for checks in 0..40_usize {
        let outcome = EXECUTE.run(&mut source.client(), &mut client, &CancelsAfter(checks.into()));
        assert!(checks > 0 || outcome.is_err());
        for subject in [None, Some("u")] {
            assert_eq!(client.mode(subject).unwrap().as_deref(), Some("READONLY"));
        }
    }
    assert_eq!(client.entry("u", None, false).unwrap(), added);
}

#[test]
fn a_subject_without_versions_keeps_its_mode() {
    let target = Server::default();
    target.client().set_mode(Some("t"), Some("READWRITE")).unwrap();
    run(EXECUTE, &source(), &target).unwrap();
    assert_eq!(target.client().mode(Some("t")).unwrap().as_deref(), Some("READWRITE"));
}

#[test]
fn all_conflicts_are_found_before_anything_is_written() {
    let (source, target) = (source(), Server::default());
    target.add("u", "\"int\"", &[]);
    target.add("own", "\"long\"", &[]);
    let records = target.records();
    let error = run(Import { exclude: Some("C"), ..EXECUTE }, &source, &target).unwrap_err();
    for why in ["but in the target id 1", "its id 2 is taken", "missing or excluded", "FULL"] {
        assert!(error.to_string().contains(why), "{why}: {error}");
    }
    assert_eq!(target.records(), records);
}

#[test]
fn another_layout_is_no_conflict_but_a_rule_set_is() {
    let server = source();
    let (mut from, to) = (content(&server), content(&server));
    from.versions
        .values_mut()
        .for_each(|it| it.entry.definition.text = it.entry.definition.pretty());
    let plan = Plan::new(&from, &to);
    assert!(plan.conflicts.is_empty() && plan.writes.is_empty(), "{:?}", plan.conflicts);
    let rules = Json::parse(r#"{"domainRules":[{"name":"encrypt"}]}"#).ok();
    from.versions.values_mut().next().unwrap().entry.definition.rule_set = rules;
    assert_eq!(Plan::new(&from, &to).conflicts.len(), 1);
    let found = rejections(&from, &Snapshot::default(), &CancelsAfter(usize::MAX.into())).unwrap();
    assert_matches!(&found[..], [only] if only.contains("ruleSet"));
}

#[test]
fn an_incomplete_import_leaves_no_id_to_clients() {
    let source = source();
    let highest = source.add("z", "\"int\"", &[]).id;
    for checks in 0..usize::MAX {
        let (target, operator) = (Server::default(), CancelsAfter(checks.into()));
        EXECUTE.run(&mut source.client(), &mut target.client(), &operator).unwrap_err();
        if !content(&target).versions.is_empty() {
            assert_eq!(target.add("new", "\"long\"", &[]).id, highest + 1);
            break;
        }
        assert!(checks < 100, "nothing is ever written");
    }
}

#[test]
fn an_overriding_mode_does_not_become_that_of_a_subject() {
    let (source, target) = (source(), Server::default());
    source.client().set_mode(Some("t"), Some("READWRITE")).unwrap();
    source.client().set_mode(None, Some("READONLY_OVERRIDE")).unwrap();
    run(EXECUTE, &source, &target).unwrap();
    assert_eq!(target.client().mode(Some("t")).unwrap(), None);
    target.add("new", "\"int\"", &[]);
    let error = run(EXECUTE, &target, &source).unwrap_err();
    assert!(error.to_string().contains("READONLY_OVERRIDE"), "{error}");
}

#[test]
fn subjects_that_would_get_no_next_version_are_named_unless_their_setting_is_copied() {
    let (source, target) = (Server::default(), Server::default());
    for subject in ["kept", "lost"] {
        source.client().set_validation(Some(subject), false).unwrap();
        source.add(subject, &avro("shop-db.A", "int"), &[]);
    }
    // As in a registry that has no such setting.
    source.client().set_level(Some("lost"), None).unwrap();
    let import = Import { as_json: true, ..EXECUTE };
    let text = run(import, &source, &target).unwrap();
    assert!(text.contains("latest one of lost (") && text.contains("shop-db"), "{text}");
    assert_eq!(target.add("kept", &avro("shop-db.A", "long"), &[]).version, 2);
    target.client().set_validation(None, false).unwrap();
    source.client().set_validation(None, true).unwrap();
    let text = run(import, &source, &target).unwrap();
    assert!(!text.contains("will reject"), "{text}");
    assert_eq!(target.add("lost", &avro("shop-db.A", "long"), &[]).version, 2);
}

#[test]
fn the_validation_is_not_sent_to_another_registry() {
    let (source, target) = (source(), Server::default());
    source.client().set_validation(None, false).unwrap();
    let mut other = target.client();
    other.url = Some("http://other".to_owned());
    let import = Import { as_json: true, ..EXECUTE };
    let text = import.run(&mut source.client(), &mut other, &CancelsAfter(usize::MAX.into()));
    assert!(text.unwrap().contains("not copied: validateNewSchemas"));
    assert!(!content(&target).is_lenient());
}
