//! How many fields a struct of the shell may have.

use super::Finding;
use super::floors::SHELL;
use super::source::{Token, Tree};

/// A struct with more fields holds the state of several parts.
const FIELDS_MAX: usize = 20;

/// No struct has more than [`FIELDS_MAX`] fields, not even one that a macro declares.
pub(super) fn large_structs(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for source in tree.rust.iter().filter(|it| it.is_in(SHELL) || it.is_in(&["net/admin/src"])) {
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

mod tests {
    use super::{FIELDS_MAX, Tree, large_structs};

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
}
