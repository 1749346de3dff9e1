//! Rules for documents: no broken links, and no dates.

use super::Finding;
use super::source::Tree;

/// The only page that may contain dates, because measurements have one. All others describe the
/// present.
const DATED: &str = "perf/RESULTS.md";

/// No document contains a date, except the page of results.
pub(super) fn dates(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (path, text) in documents(tree).filter(|(path, _)| *path != DATED) {
        for (index, line) in text.lines().enumerate().filter(|(_, line)| has_date(line)) {
            let what = format!("says when, not what holds: {}", line.trim());
            findings.push(finding(path, index + 1, what));
        }
    }
    findings
}

/// A relative link names a file or folder of this repository.
pub(super) fn links(tree: &Tree) -> Vec<Finding> {
    let rust = tree.rust.iter().map(|source| source.path.as_str());
    let others = tree.manifests.iter().chain(&tree.texts).map(|(path, _)| path.as_str());
    let paths: Vec<&str> = rust.chain(others).collect();
    let exists = |target: &str| {
        let folder = format!("{}/", target.trim_end_matches('/'));
        paths.iter().any(|path| *path == target || path.starts_with(&folder))
    };
    let mut findings = Vec::new();
    for (path, text) in documents(tree) {
        let mut is_code = false;
        for (index, line) in text.lines().enumerate() {
            // Code has no links, although a principal rule looks like one.
            is_code ^= line.trim_start().starts_with("```");
            let prose: String = line.split('`').step_by(2).filter(|_| !is_code).collect();
            for link in prose.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
                let target = link.split('#').next().unwrap_or_default();
                let outside = target.is_empty() || target.contains("://");
                if !outside && !exists(&resolve(path, target)) {
                    findings.push(finding(path, index + 1, format!("no such file: {link}")));
                }
            }
        }
    }
    findings
}

fn documents(tree: &Tree) -> impl Iterator<Item = (&str, &str)> {
    let texts = tree.texts.iter().map(|(path, text)| (path.as_str(), text.as_str()));
    texts.filter(|(path, _)| path.ends_with(".md"))
}

/// Whether the line contains a date such as 2001-02-03.
fn has_date(line: &str) -> bool {
    let shape = |window: &[u8]| {
        let fits = |(at, byte): (usize, &u8)| match at {
            4 | 7 => *byte == b'-',
            _ => byte.is_ascii_digit(),
        };
        window.starts_with(b"20") && window.iter().enumerate().all(fits)
    };
    line.as_bytes().windows("2001-02-03".len()).any(shape)
}

/// A link's target as a path from the top of the repository.
fn resolve(page: &str, target: &str) -> String {
    let mut parts: Vec<&str> = page.split('/').collect();
    parts.pop();
    for part in target.split('/') {
        match part {
            ".." => drop(parts.pop()),
            "." => {}
            part => parts.push(part),
        }
    }
    parts.join("/")
}

fn finding(path: &str, line: usize, what: String) -> Finding {
    Finding { path: path.to_owned(), line, what }
}

mod tests {
    use super::{Finding, Tree};

    fn count(rule: fn(&Tree) -> Vec<Finding>, files: &[(&str, &str)]) -> usize {
        rule(&Tree::of(files)).len()
    }

    #[test]
    fn a_date_is_found_outside_the_results() {
        let text = "faster since 2001-02-03\nport 2001-02\n";
        assert_eq!(count(super::dates, &[("perf/README.md", text)]), 1);
        assert_eq!(count(super::dates, &[("perf/RESULTS.md", text)]), 0);
    }

    #[test]
    fn a_dead_link_is_found() {
        let page =
            "[a](../config/a.toml#part) [b](node/src/) [c](https://example.org/x) [d](#here)\n";
        let lawful = [("net/README.md", page), ("config/a.toml", ""), ("net/node/src/b.rs", "")];
        assert_eq!(count(super::links, &lawful), 0);
        assert_eq!(count(super::links, &lawful[..2]), 1);
    }
}
