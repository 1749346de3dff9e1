//! Rules against names outside the glossary, ignored tests, and machine-specific paths.

use super::Finding;
use super::source::Tree;

/// Names use the words of the glossary in the contributor's guide.
pub(super) fn glossary(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for source in &tree.rust {
        for token in &source.tokens {
            let word = match token.text.as_str() {
                "ask" | "Ask" | "asked" => "request or call",
                "answer" | "Answer" | "answers" | "answered" => "response",
                "refusal" | "Refusal" => "rejection",
                "told" | "Told" => "reported, or what it is",
                _ => continue,
            };
            let what = format!("write {word} instead of {}", token.text);
            findings.push(Finding { path: source.path.clone(), line: token.line, what });
        }
    }
    findings
}

/// A test that is not run proves nothing.
pub(super) fn ignored_tests(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for source in &tree.rust {
        for at in source.hits(&["#", "[", "ignore"]) {
            findings.push(Finding {
                path: source.path.clone(),
                line: source.tokens[at].line,
                what: "run it or remove it".to_owned(),
            });
        }
    }
    findings
}

/// No path that exists on one machine only, in any file.
pub(super) fn machine_paths(tree: &Tree) -> Vec<Finding> {
    // Written in two halves, or this file would violate its own rule.
    let words = [
        concat!("/wo", "rk/"),
        concat!("/ro", "ot/"),
        concat!("/hom", "e/"),
        concat!("/Use", "rs/"),
        concat!("../sha", "red/"),
    ];
    let rust = tree.rust.iter().map(|source| (&source.path, &source.text));
    let other = tree.manifests.iter().chain(&tree.texts).map(|(path, text)| (path, text));
    let mut findings = Vec::new();
    for (path, text) in rust.chain(other) {
        for (index, line) in text.lines().enumerate() {
            for word in words.iter().filter(|word| line.contains(*word)) {
                findings.push(Finding {
                    path: path.clone(),
                    line: index + 1,
                    what: format!("{word} is one machine's"),
                });
            }
        }
    }
    findings
}

mod tests {
    use super::{Finding, Tree};

    fn count(rule: fn(&Tree) -> Vec<Finding>, path: &str, text: &str) -> usize {
        rule(&Tree::of(&[(path, text)])).len()
    }

    #[test]
    fn a_name_outside_the_glossary_is_found() {
        assert_eq!(count(super::glossary, "net/node/src/a.rs", "fn ask() -> Answer {}"), 2);
        assert_eq!(count(super::glossary, "net/node/src/a.rs", "fn task() { \"ask\" }"), 0);
    }

    #[test]
    fn an_ignored_test_is_found() {
        let text = "#[test]\n#[ignore = \"slow\"]\nfn f() {}";
        assert_eq!(count(super::ignored_tests, "net/node/src/a.rs", text), 1);
        let text = "fn ignore(ignore: [u8; 1]) {}";
        assert_eq!(count(super::ignored_tests, "net/node/src/a.rs", text), 0);
    }

    #[test]
    fn a_machine_path_is_found_in_every_kind_of_file() {
        let text = format!("# see /hom{}\n", "e/me/notes");
        for path in ["README.md", "net/node/Cargo.toml", ".ci/run"] {
            assert_eq!(count(super::machine_paths, path, &text), 1);
        }
        assert_eq!(count(super::machine_paths, "README.md", "see /etc/kafka"), 0);
    }
}
