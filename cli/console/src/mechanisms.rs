//! The order in which a password is tried with the mechanisms. A broker does not reveal which of them a
//! user has, and counts every wrong choice as a failed login.

use std::sync::Mutex;

use config::logins::MechanismKind;
use lean::SortedMap;

use crate::cache::lock;

pub(crate) struct Mechanisms {
    offered: Vec<MechanismKind>,
    /// By user, the mechanism to try first.
    likely: Mutex<SortedMap<String, MechanismKind>>,
}

impl Mechanisms {
    /// `plain_users` are those who are known to have a password for PLAIN.
    pub(crate) fn new(offered: &[MechanismKind], plain_users: &[String]) -> Self {
        let likely = plain_users.iter().map(|user| (user.clone(), MechanismKind::Plain));
        Self { offered: offered.to_vec(), likely: Mutex::new(likely.collect()) }
    }

    /// All that are offered, the likeliest first.
    pub(crate) fn for_user(&self, user: &str) -> Vec<MechanismKind> {
        let (likely, mut all) = (lock(&self.likely).get(user).copied(), self.offered.clone());
        all.sort_by_key(|it| Some(*it) != likely);
        all
    }

    pub(crate) fn accepted(&self, user: &str, mechanism: MechanismKind) {
        let mut likely = lock(&self.likely);
        if likely.len() < USERS_MAX || likely.contains_key(user) {
            likely.insert(user.to_owned(), mechanism);
        }
    }
}

const USERS_MAX: usize = 1_000;

#[cfg(test)]
mod tests {
    use MechanismKind::{Plain, ScramSha256, ScramSha512};

    use super::*;

    #[test]
    fn the_mechanism_that_a_user_is_known_to_have_comes_first() {
        let mechanisms = Mechanisms::new(&[ScramSha512, ScramSha256, Plain], &["p".to_owned()]);
        assert_eq!(mechanisms.for_user("p"), [Plain, ScramSha512, ScramSha256]);
        assert_eq!(mechanisms.for_user("s"), [ScramSha512, ScramSha256, Plain]);
        mechanisms.accepted("s", ScramSha256);
        assert_eq!(mechanisms.for_user("s"), [ScramSha256, ScramSha512, Plain]);
    }
}
