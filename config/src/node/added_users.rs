//! Limits the PLAIN users that an added controller listener takes from a JAAS file's section `KafkaServer`.
//!
//! Each node logs in there with the `username` of its own file, and this node's file does not say which users
//! are nodes. Rejecting one would split the cluster. So users are removed only if another setting lists the nodes.
//! Otherwise each request's user is checked against the users that the nodes name in their registrations.

use super::start::AtStart;
use crate::client::ClientSecurity;
use crate::join::Added;
use crate::keys::Settings;
use crate::sasl::MechanismKind;

impl AtStart {
    /// Keeps the users that may be nodes, and warns of those that the inter-broker listener rejects. It adds
    /// none, because that listener's own users may be clients.
    pub(super) fn limit_added_listener(&mut self, settings: &Settings) {
        let Some(Added { name, beside, general_username: Some(username) }) = &self.added else {
            return;
        };
        let Some(of_brokers) = self.logins.get(beside).map(|it| it.users.clone()) else { return };
        let Some(logins) = self.logins.get_mut(name) else { return };
        if logins.mechanisms.iter().all(|it| it.kind != MechanismKind::Plain) {
            return;
        }
        let is_super = |user: &str| {
            !settings.authorizer_class_name.is_empty()
                && settings
                    .super_users
                    .split(';')
                    .any(|it| it.trim().strip_prefix("User:") == Some(user))
        };
        let own = plain_user(&self.stores.to_controllers.1);
        // Nodes that are set up like this one are listed where this node is.
        if own.is_none_or(is_super) || own == plain_user(&self.stores.to_brokers.1) {
            let may_be_node =
                |user: &String| user == username || of_brokers.contains_key(user) || is_super(user);
            let mut removed = logins.users.keys().filter(|user| !may_be_node(user));
            if let Some(user) = removed.next() {
                self.notes.listener_rejecting_users = Some(name.clone());
                self.notes.warnings.insert(format!(
                    "the listener {name} rejects users of the JAAS section KafkaServer, such as \
                     {user:?} ({} in all); if a node logs in as one, the quorum can fail at its next \
                     election. On every node, add a section {}.KafkaServer with only the nodes' users",
                    1 + removed.count(),
                    name.to_ascii_lowercase()
                ));
            }
            logins.users.retain(|user, _| may_be_node(user));
        }
        let mut extra = logins.users.iter().filter(|&(user, password)| {
            Some(user.as_str()) != own && of_brokers.get(user) != Some(password)
        });
        let users = extra.clone().map(|(user, _)| user);
        self.notes.possible_clients =
            users.filter(|user| *user != username && !is_super(user)).cloned().collect();
        if let Some((user, _)) = extra.next() {
            self.notes.listener_admitting_users = Some(name.clone());
            self.notes.warnings.insert(format!(
                "the listener {name} admits PLAIN logins of the JAAS section KafkaServer that {beside} \
                 rejects, such as {user:?} ({} in all), because other nodes may use them; on every \
                 node, add a section {}.KafkaServer with only the nodes' users",
                1 + extra.count(),
                name.to_ascii_lowercase()
            ));
        }
    }
}

fn plain_user(security: &ClientSecurity) -> Option<&str> {
    let login = security.login.as_ref().filter(|it| it.mechanism == MechanismKind::Plain)?;
    Some(login.user.as_str())
}
