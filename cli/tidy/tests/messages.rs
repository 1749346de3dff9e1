//! No decision in the product depends on the words of one of its own messages.
//!
//! The rule reads tokens and knows no types. It takes a comparison for the search of a message if the pattern is
//! a phrase, or if the searched value has the name of an error and the pattern is any fixed text.

use std::collections::{BTreeMap, BTreeSet};

use super::Finding;
use super::source::{Source, Token, Tree};

/// The functions that may search a text for words, each with its file.
const READERS: &[(&str, &str)] = &[
    // The messages of Kafka, registries, stores, the kernel and libraries.
    ("cli/client/src/registry/admin.rs", "with_options"),
    ("cli/client/src/rejected.rs", "is_summary_of_kafka"),
    ("cli/commands/src/output.rs", "failed_print"),
    ("cli/commands/src/output.rs", "guard"),
    ("config/src/file.rs", "toml"),
    ("net/api/control/src/describe_facts/causes.rs", "quoted_from_kernel"),
    ("net/tier/store/src/cloud/failure.rs", "of_connection"),
    ("net/tier/store/src/cloud/failure.rs", "of_response"),
    // Our texts that arrive with no room for a code. The writer and the reader share one constant.
    ("cli/client/src/rejected.rs", "broker_misses_schema_id"),
    ("cli/commands/src/cmd/dev/process.rs", "was_removed"),
    ("cli/console/src/pages/overview/problems.rs", "parts"),
    // Phrases that are no messages: the first lines of files, and the names of a CA and of a measurement.
    ("cli/commands/src/cmd/secure/authority.rs", "has_our_subject"),
    ("cli/tune/src/files.rs", "is_own_script"),
    ("config/src/tier/file.rs", "ignored"),
    ("perf/src/limit/ceiling.rs", "is_of_one_stream"),
];

const SEARCHES: [&str; 10] = [
    "contains",
    "starts_with",
    "ends_with",
    "strip_prefix",
    "strip_suffix",
    "split_once",
    "rsplit_once",
    "find",
    "rfind",
    "match_indices",
];
const ERROR_NAMES: [&str; 9] =
    ["error", "err", "why", "reason", "message", "error_message", "failure", "cause", "problem"];
/// The tokens that can stand between an error's name and its text.
const TO_TEXT: [&str; 11] = [
    "(",
    ")",
    "?",
    ".",
    "to_string",
    "as_str",
    "as_deref",
    "as_ref",
    "to_lowercase",
    "trim",
    "unwrap_or_default",
];

/// Only the listed functions search a message, and each of them does.
pub(super) fn searched(tree: &Tree) -> Vec<Finding> {
    searched_outside(tree, READERS)
}

fn searched_outside(tree: &Tree, readers: &[(&str, &str)]) -> Vec<Finding> {
    let (constants, mut findings) = (Constants::of(tree), Vec::new());
    let mut unused: BTreeSet<_> = readers.iter().copied().collect();
    for source in tree.rust.iter().filter(|it| is_product(it)) {
        for (at, Token { line, .. }) in source.tokens.iter().enumerate() {
            if !is_search(source, at, &constants) || source.is_test(*line) {
                continue;
            }
            let mut around =
                source.functions.iter().filter(|it| (it.first_line..=it.last_line).contains(line));
            let reader = around.find_map(|function| {
                readers.iter().find(|(path, name)| *path == source.path && *name == function.name)
            });
            if let Some(reader) = reader {
                unused.remove(reader);
                continue;
            }
            let what = "this depends on the words of a message; decide by a type, a variant or a code. If \
                        another program wrote the text, add the function to READERS in messages.rs";
            findings.push(Finding {
                path: source.path.clone(),
                line: *line,
                what: what.to_owned(),
            });
        }
    }
    findings.extend(unused.into_iter().map(|(path, name)| Finding {
        path: path.to_owned(),
        line: 1,
        what: format!("{name} searches no message here; correct READERS in messages.rs"),
    }));
    findings
}

/// The simulator and the fuzz targets judge messages, as tests do.
fn is_product(source: &Source) -> bool {
    !source.is_test_file()
        && !source.is_in(&["net/sim", "benches"])
        && !source.path.contains("fuzz")
}

/// Whether the token at `at` begins a search, a comparison or the arrow of a match arm that reads a message.
fn is_search(source: &Source, at: usize, constants: &Constants<'_>) -> bool {
    let (before, rest) = source.tokens.split_at(at);
    let text = |index: usize| rest.get(index).map_or("", |it| it.text.as_str());
    let is_error = || {
        let name = before.iter().rev().find(|it| !TO_TEXT.contains(&it.text.as_str()));
        name.is_some_and(|it| ERROR_NAMES.contains(&it.text.as_str()))
    };
    // Names of two words are often compared as a whole, so a comparison takes three for a phrase.
    let (pattern, words_min) = match (text(0), text(1), text(2)) {
        (".", method, "(") if SEARCHES.contains(&method) => (&rest[3..], 2),
        (".", "is_match", "(") => {
            return ERROR_NAMES.contains(&text(if text(3) == "&" { 4 } else { 3 }));
        }
        ("=" | "!", "=", _) => (&rest[2..], 3),
        ("=", ">", _) => {
            return match before {
                [.., wrapper, _, literal, close] if close.text == ")" => {
                    matches!(wrapper.text.as_str(), "Some" | "Err") && words(&literal.text) >= 3
                }
                [.., literal] => words(&literal.text) >= 3,
                [] => false,
            };
        }
        _ => return false,
    };
    // The names of commands and the lines for scripts stay as they are.
    let literal = constants.literal(source, pattern).filter(|it| !it.starts_with("\"odradek "));
    literal.is_some_and(|it| words(it) >= words_min || is_error())
}

/// The number of words in a string literal. Any other token has none.
fn words(token: &str) -> usize {
    if !token.starts_with('"') {
        return 0;
    }
    let is_gap =
        |it: &&[u8]| it[0].is_ascii_alphabetic() && it[1] == b' ' && it[2].is_ascii_alphabetic();
    1 + token.as_bytes().windows(3).filter(is_gap).count()
}

/// For the name of each constant, the files that define it, with their literals. Only a string has one.
struct Constants<'a>(BTreeMap<&'a str, BTreeMap<&'a str, &'a str>>);

impl<'a> Constants<'a> {
    fn of(tree: &'a Tree) -> Self {
        let mut constants = BTreeMap::<_, BTreeMap<_, _>>::new();
        for source in tree.rust.iter().filter(|it| is_product(it)) {
            for at in source.product_hits(&["const"]) {
                let texts = source.tokens[at + 1..].iter().map(|it| it.text.as_str());
                let (name, literal) = match texts.take(6).collect::<Vec<_>>()[..] {
                    [name, ":", "&", "str", "=", literal] => (name, literal),
                    [name, ":", ..] => (name, ""),
                    _ => continue,
                };
                constants.entry(name).or_default().insert(source.path.as_str(), literal);
            }
        }
        Self(constants)
    }

    /// The string literal with which an expression begins, or that its constant has. Of several constants with
    /// one name, the file's own counts, or else the one with the fewest words.
    fn literal(&self, source: &Source, expression: &'a [Token]) -> Option<&'a str> {
        let leads = |pair: &&[Token]| {
            matches!(pair[0].text.as_str(), "&" | "(" | "!" | ":" | "Some" | "Err" | "format")
                || pair[1].text == ":"
        };
        let first = expression.windows(2).find(|pair| !leads(pair))?[0].text.as_str();
        let literal = match self.0.get(first) {
            Some(files) => {
                let own = files.get(source.path.as_str());
                *own.or_else(|| files.values().min_by_key(|it| words(it)))?
            }
            None => first,
        };
        literal.starts_with('"').then_some(literal)
    }
}

mod tests {
    use super::{Tree, searched_outside};

    const PATH: &str = "net/node/src/a.rs";

    fn count(body: &str, readers: &[(&str, &str)]) -> usize {
        let text = format!("fn f() {{ {body}; }}");
        let constants = "const FULL: &str = \"the disk is full\"; const KEY: &str = \"ssl.\";";
        searched_outside(&Tree::of(&[(PATH, &text), ("net/node/src/b.rs", constants)]), readers)
            .len()
    }

    #[test]
    fn the_search_of_a_message_is_found() {
        for body in [
            r#"text.contains("stopped serving")"#,
            r#"error.to_string().starts_with("certificate")"#,
            r#"text.split_once(&format!("cannot read {path}"))"#,
            r#"failure.message.as_deref() == Some("closed")"#,
            "text != b::FULL",
            "text.ends_with(FULL)",
            "pattern.is_match(&reason)",
            r#"match text { Err("the disk is full") => 1, _ => 0 }"#,
        ] {
            assert_eq!(count(body, &[]), 1, "{body}");
        }
    }

    #[test]
    fn types_names_and_tests_are_accepted() {
        for body in [
            "error.kind == Kind::Full",
            "cause == replica_cause::STOPPED",
            r#"key.starts_with("ssl.") || key.starts_with(KEY)"#,
            r#"line.starts_with("odradek ready on")"#,
            r#"#[test] fn t() { error.contains("is full"); }"#,
        ] {
            assert_eq!(count(body, &[]), 0, "{body}");
        }
    }

    #[test]
    fn only_a_listed_function_may_search_and_it_must() {
        let search = r#"text.contains("Permission denied")"#;
        assert_eq!(count(search, &[(PATH, "f")]), 0);
        assert_eq!(count(search, &[(PATH, "g")]), 2);
    }
}
