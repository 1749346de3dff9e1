//! The list of loggers whose level can be set is exactly the list of modules that log.

use std::collections::BTreeSet;

use super::Finding;
use super::imports::module;
use super::source::{Source, Tree};

/// The file that lists the loggers.
const LIST: &str = "net/core/logging/src/lib.rs";
/// The crates whose own names begin their loggers' names, each with its folder.
const NAMED: [(&str, &str); 3] =
    [("coordinator", "engine/coordinator"), ("engine", "engine"), ("replication", "replication")];
/// The first part of the loggers' names in all other crates that write to the broker's log.
const NET: &str = "net";
const MACROS: [&str; 5] = ["error", "warn", "info", "debug", "trace"];

/// A call of a macro that logs.
struct Line<'a> {
    source: &'a Source,
    line: usize,
    /// The target with dots, such as `net.tier.job`, or the reason why the line has none that users can name.
    target: Result<String, String>,
}

pub(super) fn unlisted(tree: &Tree) -> Vec<Finding> {
    let listed: BTreeSet<String> = names(file(tree, LIST)).collect();
    let (mut writers, mut reported) = (BTreeSet::new(), BTreeSet::new());
    let mut findings = Vec::new();
    for Line { source, line, target } in lines(tree) {
        let logger = target.map(|it| it.split('.').take(2).collect::<Vec<_>>().join("."));
        writers.extend(logger.clone());
        let what = match logger {
            Ok(logger) if listed.contains(&logger) => continue,
            Ok(logger) => format!("it logs, but {LIST} does not list {logger}"),
            Err(why) => why,
        };
        if reported.insert((&source.path, what.clone())) {
            findings.push(Finding { path: source.path.clone(), line, what });
        }
    }
    let idle = listed.iter().filter(|name| name.contains('.') && !writers.contains(*name));
    findings.extend(idle.map(|name| Finding {
        path: LIST.to_owned(),
        line: 1,
        what: format!("no module logs as {name}"),
    }));
    findings
}

fn file<'a>(tree: &'a Tree, path: &str) -> &'a Source {
    let file = tree.rust.iter().find(|source| source.path == path);
    file.unwrap_or_else(|| panic!("{path} has moved: correct its path in {}", file!()))
}

/// All lines that the product writes to the broker's log.
fn lines(tree: &Tree) -> Vec<Line<'_>> {
    let mut lines = Vec::new();
    for source in tree.rust.iter().filter(|source| !source.is_test_file()) {
        let Some((folder, _)) = source.path.split_once("/src/") else { continue };
        // The simulator has a log of its own, and `logging` only defines the macros.
        let is_net = source.is_in(&[NET]) && !source.is_in(&["net/sim", "net/core/logging"]);
        if !is_net && !NAMED.iter().any(|(_, named)| *named == folder) {
            continue;
        }
        for at in source.product_hits(&["!", "("]).filter_map(|at| at.checked_sub(4)) {
            let text = |offset: usize| source.tokens[at + offset].text.as_str();
            if matches!(text(0), "tracing" | "logging") && MACROS.contains(&text(3)) {
                let target = target(tree, source, folder, at).map(|it| it.replace("::", "."));
                lines.push(Line { source, line: source.tokens[at].line, target });
            }
        }
    }
    lines
}

/// The target of the macro call that begins at the token `at`, in the crate in `folder`. `target:` overrides the
/// module's own target, for the crates that lie below `logging`.
fn target(tree: &Tree, source: &Source, folder: &str, at: usize) -> Result<String, String> {
    let call = source.tokens[at..].iter().map(|token| token.text.as_str());
    let call: Vec<&str> = call.take_while(|text| *text != ",").take(16).collect();
    let own = module(&source.path, &format!("{folder}/src")).unwrap_or_default();
    match (call[0], &call[6..]) {
        (_, ["target", ":", .., name]) => literal(name)
            .map(str::to_owned)
            .ok_or_else(|| "write this target as a literal".to_owned()),
        ("logging", _) => match prefix(tree, folder) {
            Some(prefix) => Ok(joined(prefix, &own)),
            None => Err("this crate has no LOGGER_PREFIX".to_owned()),
        },
        _ => match NAMED.iter().find(|(_, named)| *named == folder) {
            Some((name, _)) => Ok(joined(name, &own)),
            None => Err(format!("this crate is no logger: use logging::{}! or a target", call[3])),
        },
    }
}

fn joined(prefix: &str, module: &[String]) -> String {
    [&[prefix.to_owned()], module].concat().join("::")
}

/// The `LOGGER_PREFIX` of the crate in `folder`.
fn prefix<'a>(tree: &'a Tree, folder: &str) -> Option<&'a str> {
    let path = format!("{folder}/src/lib.rs");
    let source = tree.rust.iter().find(|it| it.path == path)?;
    let value = source.product_hits(&["const", "LOGGER_PREFIX", ":", "&", "str", "="]).next()? + 6;
    literal(&source.tokens[value].text)
}

fn literal(token: &str) -> Option<&str> {
    token.strip_circumfix('"', '"')
}

/// The string literals in the list that name a module.
fn names(list: &Source) -> impl Iterator<Item = String> + '_ {
    list.tokens.iter().filter_map(|token| {
        let text = literal(&token.text)?;
        let first = text.split('.').next()?;
        let is_name = first == NET || NAMED.iter().any(|(name, _)| *name == first);
        (is_name && !list.is_test(token.line)).then(|| text.to_owned())
    })
}

mod tests {
    use super::{LIST, Tree, unlisted};

    const ROOTS: [(&str, &str); 2] = [
        ("net/core/src/lib.rs", "const LOGGER_PREFIX: &str = \"net\";"),
        ("net/tier/src/lib.rs", "const LOGGER_PREFIX: &str = \"net::tier\";"),
    ];
    const LOGS: &str = "fn f() { logging::warn!(\"x\"); }";
    const TRACES: &str = "fn f() { tracing::warn!(\"x\"); }";

    fn found(loggers: &[&str], files: &[(&str, &str)]) -> Vec<String> {
        let list = format!("const LOGGERS: &[&str] = &{loggers:?};");
        let tree = Tree::of(&[&[(LIST, list.as_str())], &ROOTS[..], files].concat());
        unlisted(&tree).iter().map(|finding| finding.what.clone()).collect()
    }

    #[test]
    fn a_module_that_logs_is_listed() {
        let list = ["net", "net.conn"];
        assert!(found(&list, &[("net/core/src/conn/read.rs", LOGS)]).is_empty());
        let inner = found(&[], &[("engine/coordinator/src/group/a.rs", TRACES)]);
        assert!(inner[0].contains("does not list coordinator.group"), "{inner:?}");
        let missed = found(&list, &[("net/core/src/mesh.rs", LOGS)]);
        assert_eq!(missed.len(), 2, "{missed:?}");
        assert!(missed[0].contains("does not list net.mesh"), "{missed:?}");
        assert!(missed[1].contains("no module logs as net.conn"), "{missed:?}");
        let quiet = found(&["net"], &[("net/core/src/mesh.rs", "fn f() {}")]);
        assert!(quiet.is_empty(), "{quiet:?}");
    }

    #[test]
    fn a_layer_logs_with_the_prefix_of_its_crate() {
        let found = |path, text| found(&["net", "net.tier"], &[(path, text)]);
        assert!(found("net/tier/src/job.rs", LOGS).is_empty());
        for path in ["net/tier/src/job.rs", "net/tier/store/src/a.rs", "net/metrics/src/a.rs"] {
            let missed = found(path, TRACES);
            assert!(missed[0].contains("use logging::warn!"), "{missed:?}");
        }
        let nested = found("net/tier/store/src/a.rs", LOGS);
        assert!(nested[0].contains("no LOGGER_PREFIX"), "{nested:?}");
    }

    #[test]
    fn a_target_overrides_the_logger_of_the_file() {
        let text = "fn f() { tracing::warn!(target: \"net::node::boot\", \"x\"); }";
        let files = [("net/metadata/src/dirs/mod.rs", text)];
        assert!(found(&["net", "net.node"], &files).is_empty());
        let missed = found(&["net"], &files);
        assert!(missed.len() == 1 && missed[0].contains("does not list net.node"), "{missed:?}");
    }

    #[test]
    fn a_target_is_a_literal() {
        let text = "fn f() { tracing::warn!(target: LOGGER, \"x\"); }";
        let missed = found(&["net"], &[("net/metrics/src/a.rs", text)]);
        assert_eq!(missed, ["write this target as a literal"]);
    }
}
