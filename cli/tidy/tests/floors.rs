//! The floors of `net/src`: which folder may import which, that no folders import each other in a
//! circle, how many files may do so, and how many fields a struct may have.
//!
//! An import is any path that names a module, in a `use` or inline. Modules passed to a macro, such
//! as the handlers in the API table, are not detected.

use std::collections::{BTreeMap, BTreeSet};

use super::Finding;
use super::source::{Source, Token, Tree};

/// The directory whose layering is checked.
const ROOT: &str = "net/src";
/// The folders, and the files beside them, from the lowest to the highest, each with what it may import.
const ALLOWED: &[(&str, &[&str])] = &[
    ("loggers", &[]),
    ("boot_error", &[]),
    ("dirs", &["boot_error"]),
    ("mesh", &[]),
    ("calls", &[]),
    ("core", &["loggers", "mesh", "calls"]),
    ("error_codes", &["mesh", "calls", "core"]),
    ("conn", &["calls", "core"]),
    // Connections to other nodes. `peer` imports none of its users.
    ("peer", &["core", "conn"]),
    ("quorum", &["boot_error", "dirs", "calls", "core", "peer"]),
    ("controller", &["boot_error", "dirs", "calls", "core", "error_codes", "peer", "quorum"]),
    (
        "broker",
        &["boot_error", "dirs", "calls", "core", "error_codes", "peer", "quorum", "controller"],
    ),
    ("coordinator", &["calls", "core", "error_codes", "peer", "broker"]),
    ("share", &["calls", "core", "error_codes", "broker", "coordinator"]),
    ("tier", &["calls", "core", "error_codes", "peer", "controller", "broker", "coordinator"]),
    (
        "api",
        &[
            "loggers",
            "mesh",
            "calls",
            "core",
            "error_codes",
            "conn",
            "peer",
            "quorum",
            "controller",
            "broker",
            "coordinator",
            "share",
            "tier",
        ],
    ),
    (
        "node",
        &[
            "loggers",
            "boot_error",
            "dirs",
            "mesh",
            "calls",
            "core",
            "error_codes",
            "conn",
            "peer",
            "quorum",
            "controller",
            "broker",
            "coordinator",
            "share",
            "tier",
            "api",
        ],
    ),
];
/// A struct with more fields holds the state of several parts.
const FIELDS_MAX: usize = 20;
/// The maximum number of files in an import cycle. In a larger one, no file can be read on its own.
const CIRCLE_MAX: usize = 30;

/// A module's path below the crate; empty for the crate itself.
type Module = Vec<String>;

/// One file imports another.
struct Import<'a> {
    source: &'a Source,
    line: usize,
    from: Module,
    to: Module,
}

/// Every import between folders is allowed by the table.
pub(super) fn arrows(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut told = BTreeSet::new();
    for Import { source, line, from, to } in imports(tree) {
        // The crate root may import everything.
        let (Some(from), Some(to)) = (from.first(), to.first()) else { continue };
        if from == to || !told.insert((source.path.clone(), to.clone())) {
            continue;
        }
        let allowed = ALLOWED.iter().find(|(folder, _)| folder == from);
        let what = match allowed {
            None => format!("{ROOT}/{from} has no floor: give it one in cli/tidy/tests/floors.rs"),
            Some((_, allowed)) if !allowed.contains(&to.as_str()) => {
                format!("{from} must not import {to}")
            }
            Some(_) => continue,
        };
        findings.push(Finding { path: source.path.clone(), line, what });
    }
    findings
}

/// No folders import each other in a circle, whatever [`ALLOWED`] says.
pub(super) fn folder_circles(tree: &Tree) -> Vec<Finding> {
    let mut graph: BTreeMap<Module, BTreeSet<Module>> = BTreeMap::new();
    for Import { from, to, .. } in imports(tree) {
        if let (Some(from), Some(to)) = (from.first(), to.first())
            && from != to
        {
            graph.entry(vec![from.clone()]).or_default().insert(vec![to.clone()]);
        }
    }
    let names: Vec<String> = largest_circle(&graph).into_iter().flatten().collect();
    if names.is_empty() {
        return Vec::new();
    }
    let what = format!(
        "folders import each other in a circle: {}; move what they share down, or pass it in",
        names.join(", ")
    );
    vec![Finding { path: ROOT.to_owned(), line: 1, what }]
}

/// No struct has more than [`FIELDS_MAX`] fields, not even one that a macro declares.
pub(super) fn large_structs(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for source in tree.rust.iter().filter(|source| source.is_in(&[ROOT, "net/admin/src"])) {
        for at in source.product_hits(&["struct"]) {
            let fields = count_fields(&source.tokens[at..]);
            if fields > FIELDS_MAX {
                let Token { text: name, line } = &source.tokens[at + 1];
                let what =
                    format!("{name} has {fields} fields, the limit is {FIELDS_MAX}: split it");
                findings.push(Finding { path: source.path.clone(), line: *line, what });
            }
        }
    }
    findings
}

/// The named fields of the struct with which `tokens` begin.
fn count_fields(tokens: &[Token]) -> usize {
    let (mut depth, mut fields, mut is_in_body) = (0_usize, 0, false);
    for window in tokens.windows(3) {
        let [before, text, after] = [0, 1, 2].map(|at| window[at].text.as_str());
        match text {
            "{" | "(" | "[" => {
                is_in_body |= depth == 0 && text == "{";
                depth += 1;
            }
            "}" if depth <= 1 => break,
            ";" if depth == 0 => break,
            "}" | ")" | "]" => depth = depth.saturating_sub(1),
            ":" if is_in_body && depth == 1 && before != ":" && after != ":" => fields += 1,
            _ => {}
        }
    }
    fields
}

/// No import cycle has too many files.
pub(super) fn circles(tree: &Tree) -> Vec<Finding> {
    let mut graph: BTreeMap<Module, BTreeSet<Module>> = BTreeMap::new();
    for Import { from, to, .. } in imports(tree) {
        graph.entry(from).or_default().insert(to);
    }
    let circle = largest_circle(&graph);
    if circle.len() <= CIRCLE_MAX {
        return Vec::new();
    }
    let names: Vec<String> = circle.iter().map(|module| module.join("::")).collect();
    let what = format!(
        "{} files import each other in a circle, the limit is {CIRCLE_MAX}: {}",
        circle.len(),
        names.join(", ")
    );
    vec![Finding { path: ROOT.to_owned(), line: 1, what }]
}

fn largest_circle(graph: &BTreeMap<Module, BTreeSet<Module>>) -> BTreeSet<Module> {
    let reach = |start: &Module| {
        let (mut seen, mut next) = (BTreeSet::new(), vec![start]);
        while let Some(module) = next.pop() {
            let imported = graph.get(module).into_iter().flatten();
            next.extend(imported.filter(|to| seen.insert((*to).clone())));
        }
        seen
    };
    let reached: BTreeMap<&Module, BTreeSet<Module>> =
        graph.keys().map(|module| (module, reach(module))).collect();
    let circle = |(module, all): (&&Module, &BTreeSet<Module>)| -> BTreeSet<Module> {
        let back = |other: &&Module| reached.get(other).is_some_and(|all| all.contains(*module));
        all.iter().filter(back).cloned().collect()
    };
    reached.iter().map(circle).max_by_key(BTreeSet::len).unwrap_or_default()
}

/// Every import between two files of the product, tests left out.
fn imports(tree: &Tree) -> Vec<Import<'_>> {
    let files: Vec<(Module, &Source)> = tree
        .rust
        .iter()
        .filter(|source| !source.is_test_file())
        .filter_map(|source| Some((module(&source.path)?, source)))
        .collect();
    let modules: BTreeSet<&Module> = files.iter().map(|(module, _)| module).collect();
    let mut imports = Vec::new();
    for (from, source) in &files {
        for (line, path) in paths(source, from, &modules) {
            let known = (0..=path.len()).rev().map(|len| path[..len].to_vec());
            let to = known.into_iter().find(|module| modules.contains(module));
            if let Some(to) = to.filter(|to| to != from) {
                imports.push(Import { source, line, from: from.clone(), to });
            }
        }
    }
    imports
}

/// The module path of a source file.
fn module(path: &str) -> Option<Module> {
    let path = path.strip_prefix(ROOT)?.strip_prefix('/')?.strip_suffix(".rs")?;
    let mut module: Module = path.split('/').map(str::to_owned).collect();
    if matches!(module.last().map(String::as_str), Some("mod" | "lib")) {
        module.pop();
    }
    Some(module)
}

/// The paths within its own crate that a file uses, relative to the crate root.
fn paths(source: &Source, module: &Module, modules: &BTreeSet<&Module>) -> Vec<(usize, Module)> {
    let tokens: Vec<&Token> = source.tokens.iter().filter(|it| !source.is_test(it.line)).collect();
    let mut imported: BTreeMap<String, Module> = BTreeMap::new();
    let mut paths = Vec::new();
    let mut at = 0;
    while at < tokens.len() {
        let line = tokens[at].line;
        if tokens[at].text == "use" {
            at += 1;
            let mut leaves = Vec::new();
            read_use(&tokens, &mut at, &Module::new(), &mut leaves);
            for (path, name) in leaves {
                if let Some(path) = absolute(&path, module, modules, &imported) {
                    imported.insert(name, path.clone());
                    paths.push((line, path));
                }
            }
        } else if let Some(path) = read_inline(&tokens, &mut at) {
            paths.extend(absolute(&path, module, modules, &imported).map(|path| (line, path)));
        }
    }
    paths
}

/// Parses one branch of a `use` tree from `at`, collecting each path with its local name.
fn read_use(
    tokens: &[&Token],
    at: &mut usize,
    before: &Module,
    leaves: &mut Vec<(Module, String)>,
) {
    let text = |at: usize| tokens.get(at).map_or("", |token| token.text.as_str());
    let mut path = before.clone();
    loop {
        match text(*at) {
            "{" => {
                *at += 1;
                while !matches!(text(*at), "}" | "") {
                    read_use(tokens, at, &path, leaves);
                    *at += usize::from(text(*at) == ",");
                }
                *at += 1;
                return;
            }
            ":" => {
                *at += 1;
                continue;
            }
            // `self` in `{self, ..}` means the path before the brace.
            "self" if !path.is_empty() => *at += 1,
            name if is_name(name) || name == "*" => {
                path.push(name.to_owned());
                *at += 1;
            }
            _ => return,
        }
        if text(*at) != ":" {
            let mut name = path.last().cloned().unwrap_or_default();
            if text(*at) == "as" {
                text(*at + 1).clone_into(&mut name);
                *at += 2;
            }
            leaves.push((path, name));
            return;
        }
    }
}

/// Reads a multi-segment path or a single token, and advances `at` past it.
fn read_inline(tokens: &[&Token], at: &mut usize) -> Option<Module> {
    let text = |at: usize| tokens.get(at).map_or("", |token| token.text.as_str());
    let mut path = Module::new();
    while is_name(text(*at)) {
        path.push(text(*at).to_owned());
        *at += 1;
        if text(*at) != ":" || text(*at + 1) != ":" {
            break;
        }
        *at += 2;
    }
    if path.is_empty() {
        *at += 1;
    }
    Some(path).filter(|path| path.len() > 1)
}

fn is_name(text: &str) -> bool {
    text.starts_with(|first: char| first.is_alphabetic() || first == '_') && text != "as"
}

/// Resolves a path from the crate root; `None` if it is in another crate or not in a module.
fn absolute(
    path: &Module,
    module: &Module,
    modules: &BTreeSet<&Module>,
    imported: &BTreeMap<String, Module>,
) -> Option<Module> {
    let (first, rest) = path.split_first()?;
    let child: Module = module.iter().chain([first]).cloned().collect();
    let start = match first.as_str() {
        "crate" => Module::new(),
        "self" => module.clone(),
        "super" => {
            let ups = path.iter().take_while(|name| *name == "super").count();
            let above = module[..module.len().saturating_sub(ups)].to_vec();
            return Some([above, path[ups..].to_vec()].concat());
        }
        name if imported.contains_key(name) => imported[name].clone(),
        _ if modules.contains(&child) => child,
        _ => return None,
    };
    Some([start, rest.to_vec()].concat())
}

mod tests {
    use super::{
        ALLOWED, CIRCLE_MAX, FIELDS_MAX, Tree, arrows, circles, folder_circles, large_structs,
    };

    fn offences(files: &[(&str, &str)]) -> Vec<String> {
        arrows(&Tree::of(files)).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn an_import_from_a_floor_above_is_found() {
        let api = ("net/src/api/produce.rs", "pub fn serve() {}");
        let found = |text| offences(&[("net/src/calls/produce.rs", text), api]);
        let expected = ["net/src/calls/produce.rs:1: calls must not import api"];
        assert_eq!(found("use crate::api::produce;"), expected);
        assert_eq!(found("use crate::{api::{produce::serve}};"), expected);
        assert_eq!(found("fn f() { crate::api::produce::serve() }"), expected);
        assert_eq!(found("use super::super::api::produce as p;"), expected);
        assert!(found("use wire::api::produce; fn api() { x.api::<u8>() }").is_empty());
        assert!(found("#[cfg(test)] mod tests { use crate::api::produce; }").is_empty());
        let down = ("net/src/calls/produce.rs", "pub struct Call;");
        assert!(
            offences(&[("net/src/api/a.rs", "use crate::calls::produce::Call;"), down]).is_empty()
        );
    }

    #[test]
    fn a_folder_without_a_floor_is_found() {
        let files = [("net/src/attic/a.rs", "use crate::mesh::b;"), ("net/src/mesh/b.rs", "")];
        let found = offences(&files);
        assert!(found.len() == 1 && found[0].contains("net/src/attic has no floor"), "{found:?}");
    }

    #[test]
    fn the_table_allows_only_lower_floors() {
        for (at, (folder, allowed)) in ALLOWED.iter().enumerate() {
            for import in *allowed {
                let is_lower = ALLOWED[..at].iter().any(|(lower, _)| lower == import);
                assert!(is_lower, "{folder} may import {import}, which is no lower floor");
            }
        }
    }

    #[test]
    fn a_circle_of_folders_is_found() {
        let found = |last| {
            folder_circles(&Tree::of(&[
                ("net/src/a/mod.rs", "use crate::b::x;"),
                ("net/src/b/x.rs", "use super::y;"),
                ("net/src/b/y.rs", "use super::x; use crate::c;"),
                ("net/src/c.rs", last),
            ]))
        };
        assert!(found("").is_empty());
        let circle = found("use crate::a;");
        assert!(circle.len() == 1 && circle[0].what.contains(": a, b, c;"), "{circle:?}");
    }

    #[test]
    fn a_struct_with_too_many_fields_is_found() {
        let text = |fields: usize| {
            let fields: String =
                (0..fields).map(|at| format!("pub(crate) f{at}: a::B<[u8; 2], T>,")).collect();
            format!(
                "struct Unit; struct Pair(u8, u8); struct S<T: Copy> {{ {fields} }} const X: u8 = 0;"
            )
        };
        let count = |path: &str, text: String| large_structs(&Tree::of(&[(path, &text)])).len();
        assert_eq!(count("net/src/a.rs", text(FIELDS_MAX)), 0);
        assert_eq!(count("net/src/a.rs", text(FIELDS_MAX + 1)), 1);
        assert_eq!(count("net/src/a.rs", format!("m! {{ {} }}", text(FIELDS_MAX + 1))), 1);
        assert_eq!(count("config/src/a.rs", text(FIELDS_MAX + 1)), 0);
    }

    #[test]
    fn a_large_circle_is_found() {
        // Each file imports the next; the last imports the first through an imported name.
        let ring = |files: usize| {
            let text = |at: usize| match at + 1 == files {
                true => "use crate::api; fn f() { api::f0::f() }".to_owned(),
                false => format!("use super::f{};", at + 1),
            };
            let mut ring: Vec<_> =
                (0..files).map(|at| (format!("net/src/api/f{at}.rs"), text(at))).collect();
            ring.push(("net/src/api/mod.rs".to_owned(), String::new()));
            let ring: Vec<_> = ring.iter().map(|(path, text)| (&**path, &**text)).collect();
            circles(&Tree::of(&ring))
        };
        assert!(ring(CIRCLE_MAX).is_empty());
        let found = ring(CIRCLE_MAX + 1);
        assert!(found.len() == 1 && found[0].what.starts_with("31 files"), "{found:?}");
    }
}
