//! Dynamic Kerberos rules that the metadata already has, as after a migration from Kafka. Ignoring
//! them could admit principals that they reject.

use super::Config;
use crate::kerberos::RULES;
use crate::kind::Kind;
use crate::layer::Source;
use crate::per_listener::PREFIX;
use crate::value::{self, Value};

impl Config {
    /// The dynamic `sasl.kerberos.principal.to.local.rules` of a listener, not yet validated. `None`
    /// if a static value or the default is in force.
    ///
    /// As in Kafka, a listener's own value comes before the broker's, and at each level the dynamic
    /// value before the static one. An added controller listener follows the one beside it.
    #[must_use]
    pub fn stored_kerberos_rules(&self, listener: &str) -> Option<Vec<String>> {
        let start = &self.inner.start;
        let added = start.added.as_ref().filter(|it| it.name.eq_ignore_ascii_case(listener));
        for name in std::iter::once(listener).chain(added.map(|it| it.beside.as_str())) {
            let keys =
                [format!("{PREFIX}{name}.{RULES}"), format!("{PREFIX}{name}.gssapi.{RULES}")];
            if let Some(rules) = keys.iter().find_map(|key| self.stored_list(key)) {
                return Some(rules);
            }
            if start.with_own_rules.iter().any(|it| it.eq_ignore_ascii_case(name)) {
                return None;
            }
        }
        let is_stored = self.layers().broker.contains_key(RULES);
        is_stored.then(|| self.sasl_kerberos_principal_to_local_rules.clone())
    }

    /// Whether this dynamic key holds rules, and this node uses Kerberos.
    pub(crate) fn applies_stored_rules(&self, key: &str) -> bool {
        key.ends_with(RULES) && self.inner.start.uses_kerberos()
    }

    /// This broker's dynamic value of a key with a listener's prefix.
    fn stored_list(&self, key: &str) -> Option<Vec<String>> {
        let mut stored = self.layers().inert.iter().filter(|it| it.source == Source::DynamicBroker);
        let found = stored.find(|it| it.name.eq_ignore_ascii_case(key))?;
        Some(match value::parse(Kind::List, &found.text) {
            Ok(Value::List(items)) => items,
            _ => Vec::new(),
        })
    }
}
