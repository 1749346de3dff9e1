//! Every configuration key that can be set must have an effect.

use std::collections::BTreeSet;

use super::Finding;
use super::source::{Source, Tree};

/// Every key in a table with accessors is read by name somewhere, unless its row says that only the
/// default is accepted.
pub(super) fn unread(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    let read = names_after_a_dot(tree);
    for table in tree.rust.iter().filter(|source| is_table(source)) {
        for row in rows(table).filter(|row| !row.rejected && !read.contains(&*row.accessor)) {
            findings.push(Finding {
                path: table.path.clone(),
                line: row.line,
                what: format!("nothing reads {}; read it, or reject it by name", row.key),
            });
        }
    }
    findings
}

struct Row {
    key: String,
    accessor: String,
    line: usize,
    /// Whether any value but the default is rejected, or reported as having no effect.
    rejected: bool,
}

fn is_table(source: &Source) -> bool {
    source.is_in(&["config/src/keys"]) && !source.is_test_file()
}

/// Parses rows of the form `"the.key" the_key: Type …;`.
fn rows(table: &Source) -> impl Iterator<Item = Row> + '_ {
    let tokens = &table.tokens;
    (2..tokens.len()).filter_map(|at| {
        let key = tokens[at - 2].text.strip_circumfix('"', '"')?;
        let accessor = &tokens[at - 1].text;
        if tokens[at].text != ":" || *accessor != key.replace('.', "_") {
            return None;
        }
        let row = tokens[at..].iter().take_while(|token| token.text != ";");
        let mut row = row.map(|token| token.text.as_str());
        Some(Row {
            key: key.to_owned(),
            accessor: accessor.clone(),
            line: tokens[at].line,
            rejected: row.any(|text| text == "default_only" || text == "inert"),
        })
    })
}

/// The fields and methods that product code outside the tables uses.
fn names_after_a_dot(tree: &Tree) -> BTreeSet<&str> {
    let mut names = BTreeSet::new();
    for source in tree.rust.iter().filter(|source| !is_table(source)) {
        let tokens = source.product_hits(&["."]).filter_map(|at| source.tokens.get(at + 1));
        names.extend(tokens.map(|token| token.text.as_str()));
    }
    names
}

mod tests {
    use super::{Tree, unread};

    #[test]
    fn a_key_that_nothing_reads_is_found() {
        let table = "keys! { \"Node\" { \"a.b\" a_b: Int = 1, fixed, \"Says.\"; } }";
        let rejected =
            "keys! { \"Node\" { \"a.b\" a_b: Int = 1, fixed, default_only(\"no\"), \"Says.\"; } }";
        let count = |table: &str, reader: &str| {
            let files = [("config/src/keys/broker.rs", table), ("net/node/src/a.rs", reader)];
            unread(&Tree::of(&files)).len()
        };
        assert_eq!(count(table, "fn f(a_b: u8) { g(a_b) }"), 1);
        assert_eq!(count(table, "fn f(c: &Config) { g(c.a_b) }"), 0);
        assert_eq!(count(table, "#[cfg(test)] mod tests { fn f(c: &C) { g(c.a_b) } }"), 1);
        assert_eq!(count(rejected, ""), 0);
    }
}
