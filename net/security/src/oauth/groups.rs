//! The groups that a token gives its user.

use std::sync::Arc;

use ring::digest::{Context, SHA256};
use serde_json::{Map, Value};

use super::{shown, texts};

/// The groups of one login. A clone shares the names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Groups {
    fingerprint: u64,
    /// `None` if there are none, so that most logins allocate and count nothing.
    names: Option<Arc<[String]>>,
}

impl Groups {
    /// The most groups of one login.
    pub const COUNT_MAX: usize = 4_096;
    /// The longest name of a group, in bytes.
    pub const NAME_LEN_MAX: usize = 1_024;

    /// The groups of these names, without those that no ACL can name. Returns `None` if there are more than
    /// [`Self::COUNT_MAX`] names.
    #[must_use]
    pub fn new(names: &mut dyn Iterator<Item = &str>) -> Option<Self> {
        let names: Vec<&str> = names.take(Self::COUNT_MAX + 1).collect();
        if names.len() > Self::COUNT_MAX {
            return None;
        }
        let (names, mut hasher) = (usable(names), Context::new(&SHA256));
        if names.is_empty() {
            return Some(Self::default());
        }
        for name in &names {
            hasher.update(&name.len().to_le_bytes());
            hasher.update(name.as_bytes());
        }
        let fingerprint = u64::from_le_bytes(*hasher.finish().as_ref().first_chunk()?);
        Some(Self { fingerprint, names: Some(names.into()) })
    }

    /// The names, sorted and without duplicates.
    #[inline]
    #[must_use]
    pub fn names(&self) -> &[String] {
        self.names.as_deref().unwrap_or_default()
    }

    /// The end of a log line about a denial, with the first few names. It is empty without groups.
    #[must_use]
    pub fn for_denial(&self) -> String {
        let names = self.names().iter().take(SHOWN_COUNT_MAX);
        let names: Vec<_> = names.map(|it| format!("{:?}", shown(it))).collect();
        match (names.join(", "), self.names().len() - names.len()) {
            (list, _) if list.is_empty() => list,
            (list, 0) => format!("; the login's groups are {list}"),
            (list, more) => format!("; the login's groups are {list} and {more} more"),
        }
    }

    /// The names, for code that does not know this type.
    #[must_use]
    pub fn shared(&self) -> Option<Arc<[String]>> {
        self.names.clone()
    }

    /// A hash of the names, or 0 without any. It shows cheaply that a new token has other groups. No
    /// permission is ever granted by it.
    #[inline]
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        self.fingerprint
    }
}

/// The groups in a token's claims, sorted and without duplicates. `claim` is a top-level name, or a JSON
/// pointer (RFC 6901) if it begins with a slash. Anything but a string or a list of strings gives no group.
#[must_use]
pub fn groups_in(claims: &Map<String, Value>, claim: &str) -> Vec<String> {
    usable(listed(claims, claim))
}

/// The strings of the claim, as the token has them.
pub(super) fn listed<'a>(claims: &'a Map<String, Value>, claim: &str) -> Vec<&'a str> {
    let Some(path) = claim.strip_prefix('/') else { return texts(claims.get(claim)) };
    let (first, rest) = path.split_at(path.find('/').unwrap_or(path.len()));
    let top = claims.get(&first.replace("~1", "/").replace("~0", "~"));
    texts(top.and_then(|value| value.pointer(rest)))
}

/// Why no login can have a group of this name, if that is so.
#[must_use]
pub fn group_mistake(name: &str) -> Option<&'static str> {
    match name {
        "" => Some("the name is empty"),
        "*" => Some("there is no wildcard for groups; User:* stands for all users"),
        _ if name.len() > Groups::NAME_LEN_MAX => Some("a group's name has at most 1024 bytes"),
        _ => None,
    }
}

fn usable(names: Vec<&str>) -> Vec<String> {
    let names = names.into_iter().filter(|name| group_mistake(name).is_none());
    let mut names: Vec<String> = names.map(str::to_owned).collect();
    names.sort();
    names.dedup();
    names
}

const SHOWN_COUNT_MAX: usize = 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_denial_shows_a_few_groups_as_text() {
        let of =
            |names: &[&str]| Groups::new(&mut names.iter().copied()).expect("few").for_denial();
        assert_eq!(of(&[]), "");
        assert_eq!(of(&["b\n", "a"]), r#"; the login's groups are "a", "b\n""#);
        let many: Vec<_> = (0..1_000).map(|it| format!("{it:01000}")).collect();
        let text = of(&many.iter().map(String::as_str).collect::<Vec<_>>());
        assert!(text.ends_with(" and 990 more") && text.len() < 1_200, "{text}");
    }
}
