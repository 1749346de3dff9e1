//! The allowed dependencies between crates: `config <- engine <- replication <- net <- cli`, with
//! `wire` as a leaf. `coordinator` has only state machines, so it depends on neither the engine nor
//! its runtime.

use super::Finding;
use super::source::Tree;

/// Workspace crates by folder: what each may depend on, for tests too.
const ALLOWED: &[(&str, &[&str])] = &[
    ("engine/lean", &[]),
    ("config", &[]),
    ("net/wire", &[]),
    ("net/wire/fuzz", &["wire"]),
    ("net/security/gssapi", &[]),
    ("net/security", &["config", "gssapi"]),
    // The layer between glommio and the kernel.
    ("engine/ring", &[]),
    ("engine", &["config", "odradek-ring", "wire"]),
    ("engine/tests/loom", &[]),
    ("engine/coordinator", &["config", "wire"]),
    ("replication", &["config", "engine", "wire"]),
    ("net/http", &["config"]),
    // The admin port. It sees the node only as reports.
    ("net/metrics", &["config", "engine", "http-server", "replication", "security"]),
    // The object store's client, behind `engine::rt::store`.
    ("net/tier/store", &["config", "engine", "security"]),
    // What the operator's commands decide, without I/O.
    ("net/operations", &["config", "engine", "replication", "wire"]),
    ("net/core/logging", &[]),
    // The schema registry's formats and rules, without I/O.
    ("net/registry/formats", &[]),
    ("net/registry/rules", &["registry-formats"]),
    // The layers of a node, from the lowest up.
    (
        "net/core",
        &[
            "config",
            "coordinator",
            "engine",
            "logging",
            "net-metrics",
            "replication",
            "security",
            "wire",
        ],
    ),
    (
        "net/metadata",
        &[
            "config",
            "engine",
            "logging",
            "net-core",
            "net-metrics",
            "operations",
            "replication",
            "security",
            "wire",
        ],
    ),
    (
        "net/broker",
        &[
            "config",
            "coordinator",
            "engine",
            "logging",
            "net-core",
            "net-metadata",
            "net-metrics",
            "replication",
            "wire",
        ],
    ),
    (
        "net/tier",
        &[
            "config",
            "engine",
            "logging",
            "net-broker",
            "net-core",
            "net-metadata",
            "operations",
            "replication",
            "wire",
        ],
    ),
    (
        "net/mirror",
        &[
            "config",
            "coordinator",
            "engine",
            "logging",
            "net-broker",
            "net-core",
            "net-metadata",
            "net-metrics",
            "replication",
            "wire",
        ],
    ),
    (
        "net/registry/service",
        &[
            "config",
            "engine",
            "http-server",
            "logging",
            "net-broker",
            "net-core",
            "net-metadata",
            "net-metrics",
            "registry-rules",
            "replication",
            "security",
            "wire",
        ],
    ),
    (
        "net/api/data",
        &[
            "config",
            "coordinator",
            "engine",
            "logging",
            "net-broker",
            "net-core",
            "net-metadata",
            "net-mirror",
            "net-tier",
            "registry-formats",
            "registry-service",
            "replication",
            "wire",
        ],
    ),
    (
        "net/api/control",
        &[
            "api-data",
            "config",
            "coordinator",
            "engine",
            "logging",
            "net-broker",
            "net-core",
            "net-metadata",
            "net-metrics",
            "registry-service",
            "replication",
            "security",
            "wire",
        ],
    ),
    (
        "net/node",
        &[
            "api-control",
            "api-data",
            "config",
            "coordinator",
            "engine",
            "logging",
            "net-broker",
            "net-core",
            "net-metadata",
            "net-metrics",
            "net-mirror",
            "net-tier",
            "operations",
            "registry-service",
            "replication",
            "security",
            "store",
            "wire",
        ],
    ),
    (
        "net/sim",
        &["config", "coordinator", "engine", "net-node", "operations", "replication", "wire"],
    ),
    // None of these knows the broker, so an edit there does not compile them again.
    ("cli/connection", &["config", "security", "wire"]),
    (
        "cli/client",
        &[
            "config",
            "connection",
            "coordinator",
            "engine",
            "operations",
            "registry-rules",
            "replication",
            "registry-formats",
            "security",
            "wire",
        ],
    ),
    (
        "cli/console",
        &[
            "client",
            "config",
            "engine",
            "http-server",
            "operations",
            "replication",
            "registry-formats",
            "security",
            "wire",
        ],
    ),
    ("cli/files", &["client", "config", "engine", "operations", "wire"]),
    (
        "cli/commands",
        &["client", "config", "engine", "files", "operations", "replication", "security", "wire"],
    ),
    (
        "cli/scripts",
        &["client", "commands", "config", "engine", "files", "replication", "security", "wire"],
    ),
    ("cli/tune", &["client", "commands", "config", "engine", "operations", "perf", "security"]),
    (
        "cli",
        &[
            "client",
            "commands",
            "console",
            "files",
            "scripts",
            "tune",
            "net-metrics",
            "config",
            "coordinator",
            "engine",
            "replication",
            "net-node",
            "operations",
            "registry-formats",
            "security",
            "sim",
            "store",
            "wire",
            "perf",
        ],
    ),
    // This crate only reads text, and must stay quick to build.
    ("cli/tidy", &[]),
    ("cli/tests/skipped", &[]),
    ("benches", &["config", "engine", "replication", "net-node", "wire"]),
    // The load generator uses only the protocol, TLS and SASL, so it cannot favour our broker.
    ("perf", &["config", "connection", "security", "wire"]),
];

/// The workspace crate without dependencies of ours that every other one may use.
const FOR_ALL: &str = "lean";

/// Restricted third-party crates, each with the folders whose manifest may depend on it.
const RESTRICTED: &[(&str, &[&str])] = &[
    ("glommio", &["engine", "engine/ring"]),
    (
        "tokio",
        &[
            "cli/console",
            "net/http",
            "net/metrics",
            "net/node",
            "net/registry/service",
            "net/security",
            "net/tier/store",
        ],
    ),
    ("object_store", &["net/tier/store"]),
    (
        "anyhow",
        &[
            "cli",
            "cli/client",
            "cli/commands",
            "cli/connection",
            "cli/console",
            "cli/files",
            "cli/scripts",
            "cli/tune",
            "perf",
        ],
    ),
    // The reference decoder allocates whatever size a message claims, so only tests may use it.
    ("kafka-protocol", &["net/wire"]),
    ("rdkafka", &["cli", "perf"]),
];

/// Every workspace crate is listed here and depends only on lower layers.
pub(super) fn manifests(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (path, text) in &tree.manifests {
        let Some(folder) = path.strip_suffix("/Cargo.toml") else { continue };
        let allowed = ALLOWED.iter().find(|(crate_folder, _)| *crate_folder == folder);
        let Some((_, allowed)) = allowed else {
            findings.push(finding(path, 1, format!("{folder} has no row in {}", file!())));
            continue;
        };
        for (line, name) in dependencies(text) {
            let is_allowed = name == FOR_ALL || allowed.contains(&name.as_str());
            if is_workspace_crate(tree, &name) && !is_allowed {
                findings.push(finding(path, line, format!("{folder} must not know {name}")));
            }
            let restricted = RESTRICTED.iter().find(|(outside, _)| *outside == name);
            if let Some((_, users)) = restricted
                && !users.contains(&folder)
            {
                findings.push(finding(path, line, format!("{name} belongs to {users:?}")));
            }
        }
    }
    findings
}

/// Engine and replication may use `wire::record`, but not the request schemas in `wire::msg`.
pub(super) fn request_schemas(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for source in tree.rust.iter().filter(|s| s.is_in(&["engine", "replication"])) {
        findings.extend(source.names_of_crate("wire", "msg").into_iter().map(|line| {
            finding(&source.path, line, "wire::msg is the shell's: take plain structs".to_owned())
        }));
    }
    findings
}

/// In a release, no crate at level "s" or "z" depends on one at level 0, whose unoptimized generic code it would use.
pub(super) fn levels(tree: &Tree) -> Vec<Finding> {
    let workspace = tree.manifests.iter().filter(|(path, _)| path == "Cargo.toml");
    let rows = workspace.flat_map(|(_, text)| {
        let table = text.lines().skip_while(|it| *it != "[profile.release.package]").skip(1);
        table.take_while(|it| !it.starts_with('['))
    });
    let levels: Vec<_> = rows.filter_map(|it| it.split_once(" = { opt-level = ")).collect();
    let level = |package: &str| {
        let row = levels.iter().find(|(name, _)| *name == package);
        row.map_or("z", |(_, level)| level.trim_matches(['"', ' ', '}']))
    };
    let mut findings = Vec::new();
    for (path, text) in &tree.manifests {
        let package = text.lines().find_map(|it| it.strip_prefix("name = ")).unwrap_or_default();
        if path == "Cargo.toml" || !["s", "z"].contains(&level(package.trim_matches('"'))) {
            continue;
        }
        for (line, name) in dependencies(text) {
            if level(&name) == "0" || level(&format!("odradek-{name}")) == "0" {
                findings.push(finding(path, line, format!("{name} has level 0 in a release")));
            }
        }
    }
    findings
}

/// Whether the name is that of one of our packages, or the workspace gives it to a crate at a path.
fn is_workspace_crate(tree: &Tree, name: &str) -> bool {
    let workspace = tree.manifests.iter().filter(|(path, _)| path == "Cargo.toml");
    let mut rows = workspace.flat_map(|(_, text)| text.lines()).filter_map(|it| it.split_once('='));
    name.starts_with("odradek") || rows.any(|(key, it)| key.trim() == name && it.contains("path ="))
}

/// `(line, name)` of every dependency in a manifest, whatever the table's kind or target.
fn dependencies(manifest: &str) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    let mut inside = false;
    for (index, line) in manifest.lines().enumerate() {
        let line = line.trim();
        if let Some(header) = line.strip_prefix('[') {
            let header = header.trim_end_matches(']');
            inside = header.ends_with("dependencies");
            // `[dependencies.name]` is one dependency spelt as a table.
            if let Some((table, name)) = header.rsplit_once('.')
                && table.ends_with("dependencies")
            {
                found.push((index + 1, name.to_owned()));
            }
        } else if inside && let Some((key, _)) = line.split_once('=') {
            let name = key.trim().split('.').next().unwrap_or_default();
            if !name.starts_with('#') {
                found.push((index + 1, name.trim_matches('"').to_owned()));
            }
        }
    }
    found
}

fn finding(path: &str, line: usize, what: String) -> Finding {
    Finding { path: path.to_owned(), line, what }
}

mod tests {
    use super::{Tree, levels, manifests, request_schemas};

    fn offences(path: &str, text: &str) -> Vec<String> {
        let ours = ["config", "net-broker", "net-node", "sim", "wire"];
        let workspace = ours.map(|name| format!("{name} = {{ path = \"a\" }}\n")).concat();
        let tree = Tree::of(&[("Cargo.toml", &workspace), (path, text)]);
        manifests(&tree).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_small_crate_above_an_unoptimized_one_is_found() {
        let workspace = "[profile.release.package]\nodradek-tune = { opt-level = 0 }\n\
                         odradek = { opt-level = 2 }\n";
        for (package, offences) in [("odradek-console", 1), ("odradek", 0), ("odradek-tune", 0)] {
            let text = format!("name = \"{package}\"\n[dependencies]\ntune.workspace = true\n");
            let tree = Tree::of(&[("Cargo.toml", workspace), ("cli/Cargo.toml", &text)]);
            assert_eq!(levels(&tree).len(), offences, "{package}");
        }
    }

    #[test]
    fn an_upward_dependency_is_found() {
        let lawful = "[dependencies]\nconfig.workspace = true\nwire = { workspace = true }\n";
        assert!(offences("engine/Cargo.toml", lawful).is_empty());
        let upward = "[dependencies]\nnet-node.workspace = true\n";
        assert_eq!(
            offences("engine/Cargo.toml", upward),
            ["engine/Cargo.toml:2: engine must not know net-node"]
        );
        let spelt_as_table = "[dev-dependencies.sim]\nworkspace = true\n";
        assert_eq!(offences("net/node/Cargo.toml", spelt_as_table).len(), 1);
        let by_path =
            "[target.'cfg(unix)'.dependencies]\nodradek-net-node = { path = \"../node\" }\n";
        assert_eq!(offences("net/wire/Cargo.toml", by_path).len(), 1);
    }

    #[test]
    fn a_layer_of_net_depends_only_on_lower_ones() {
        let text = "[dependencies]\nnet-broker.workspace = true\n";
        assert!(offences("net/api/data/Cargo.toml", text).is_empty());
        assert_eq!(offences("net/core/Cargo.toml", text).len(), 1);
        assert_eq!(offences("cli/Cargo.toml", text).len(), 1);
    }

    #[test]
    fn a_nested_crate_has_only_its_own_rights() {
        let text = "[dependencies]\nwire.workspace = true\n";
        for (parent, nested) in [("net/core", "logging"), ("net/tier", "store")] {
            assert!(offences(&format!("{parent}/Cargo.toml"), text).is_empty());
            assert_eq!(offences(&format!("{parent}/{nested}/Cargo.toml"), text).len(), 1);
        }
        let text = "[dependencies]\ntokio.workspace = true\n";
        assert!(offences("net/security/Cargo.toml", text).is_empty());
        assert_eq!(offences("net/security/gssapi/Cargo.toml", text).len(), 1);
    }

    #[test]
    fn a_library_outside_its_home_is_found() {
        let text = "[dependencies]\ntokio.workspace = true\n";
        assert_eq!(offences("engine/Cargo.toml", text).len(), 1);
        assert!(offences("net/node/Cargo.toml", text).is_empty());
    }

    #[test]
    fn an_unknown_crate_is_found() {
        assert_eq!(offences("extras/Cargo.toml", "").len(), 1);
    }

    #[test]
    fn request_schemas_in_the_engine_are_found() {
        let count = |path: &str, text: &str| request_schemas(&Tree::of(&[(path, text)])).len();
        assert_eq!(count("engine/src/a.rs", "use wire::msg::fetch::FetchRequest;"), 1);
        assert_eq!(count("engine/src/a.rs", "use wire::{cursor::Cursor, msg::fetch};"), 1);
        assert_eq!(count("replication/src/a.rs", "fn a() { wire::msg::produce::x() }"), 1);
        assert_eq!(count("engine/src/a.rs", "use wire::{record::topic}; use x::{msg};"), 0);
        assert_eq!(count("net/node/src/a.rs", "use wire::msg::fetch::FetchRequest;"), 0);
    }
}
