//! Keeps the principal rules of the metadata compiled from one login to the next.

use std::sync::{Arc, Mutex, PoisonError};

use super::NameRules;

type Compiled = Result<Arc<NameRules>, String>;

/// The rules that were last used, with their text.
#[derive(Debug, Default)]
pub(super) struct StoredRules(Mutex<Option<(Vec<String>, Compiled)>>);

impl StoredRules {
    /// Blocks if the rules have changed.
    pub(super) fn compiled(&self, rules: &[String]) -> Compiled {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        last.take_if(|it| it.0 != rules);
        last.get_or_insert_with(|| (rules.to_vec(), NameRules::read(rules).map(Arc::new))).1.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_are_compiled_again_only_after_a_change() {
        let stored = StoredRules::default();
        let get = |rule: &str| stored.compiled(&[rule.to_owned()]);
        assert!(Arc::ptr_eq(&get("DEFAULT").expect("valid"), &get("DEFAULT").expect("valid")));
        assert!(get("wrong").is_err());
        assert_eq!(get("RULE:[1:x$1]").expect("valid").apply("a@R", "R"), Ok("xa".to_owned()));
    }
}
