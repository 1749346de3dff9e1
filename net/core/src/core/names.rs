//! Who may vouch for which user name.
//!
//! ACLs and `super.users` name a user without saying how that user logs in. The names at an identity provider
//! and the hosts of a Kerberos realm are chosen by other people, so those must not get a name that is ours.

use config::listener::ListenerSecurity;
use config::logins::MechanismKind;
use replication::image::Image;
use security::oauth::OAuthError;
use security::oauth::openid::Stated;

use super::authorizer::super_users;
use super::node::{BoundListener, Node};
use crate::calls::connections::Principal;

impl Node {
    /// Checks that an identity provider may vouch for this name.
    pub fn check_token_user(&self, image: &Image, user: &str) -> Result<(), OAuthError> {
        let Some(owner) = self.owner_of(image, user) else { return Ok(()) };
        Err(OAuthError::Claim(format!(
            "names {user:?}, which is {owner} here; use another name, or list it in \
             odradek.oauth.trusted.users if the provider's user is the same one"
        )))
    }

    /// Checks a Kerberos login whose `host` the rule `DEFAULT` has dropped from the name `user`. The brokers of
    /// every cluster in the realm would otherwise be this cluster's nodes. On the nodes' own listeners any host
    /// may be a node that is about to join.
    pub fn check_kerberos_host(
        &self,
        image: &Image,
        listener: usize,
        (user, host): (&str, &str),
    ) -> Result<(), String> {
        let brokers = image.brokers().iter().flat_map(|it| it.endpoints.iter());
        let controllers = image.controllers().iter().flat_map(|it| it.endpoints.iter());
        // While a cluster moves to a rule of its own, the nodes' former name is still a super user.
        let is_service = [self.config.to_brokers(), self.config.to_controllers()]
            .into_iter()
            .filter_map(|it| it.login.as_ref().filter(|it| it.mechanism == MechanismKind::Gssapi))
            .any(|it| it.user.split_once('/').is_some_and(|(service, _)| service == user));
        let is_of_nodes = self.own_mechanism(user) == Some(MechanismKind::Gssapi)
            || is_service && super_users(&self.config).any(|it| it == user);
        let is_allowed = self.config.authorizer_class_name.is_empty()
            || self.is_between_nodes(listener)
            || !is_of_nodes
            || self.advertises(host)
            || brokers.chain(controllers).any(|it| it.host.eq_ignore_ascii_case(host));
        is_allowed.then_some(()).ok_or_else(|| {
            format!(
                "the rule DEFAULT would give it the name of this cluster's nodes, but no node has the \
                 host {host:?}; use another principal, or give it a rule of its own in \
                 sasl.kerberos.principal.to.local.rules"
            )
        })
    }

    /// The listeners for clients, and then those for controllers.
    pub(crate) fn all_listeners(&self) -> impl Iterator<Item = &BoundListener> {
        self.listeners.iter().chain(&self.controller_listeners)
    }

    /// Whether other nodes connect to the listener of that number.
    pub(crate) fn is_between_nodes(&self, index: usize) -> bool {
        self.is_for_controllers(index)
            || self.listening(index).name.eq_ignore_ascii_case(self.config.inter_broker_listener())
    }

    /// Whose name this is, unless it is free for tokens.
    fn owner_of(&self, image: &Image, user: &str) -> Option<&'static str> {
        let own = self.own_mechanism(user);
        if own == Some(MechanismKind::OAuthBearer)
            || self.config.oauth_trusted_users.iter().any(|it| it == user)
        {
            return None;
        }
        let mut logins = self.all_listeners().filter_map(|it| it.logins.as_ref());
        if image.scram().has_user(user) || logins.any(|it| it.users.contains_key(user)) {
            Some("a user with a password")
        } else if user == Principal::anonymous().name {
            Some("the name of clients without a login")
        } else if own.is_some() || self.own_principal().is_some_and(|it| it.name == user) {
            Some("the user of the nodes")
        } else if super_users(&self.config).any(|it| it == user) && !self.is_ruled_by_provider() {
            Some("a super user")
        } else {
            None
        }
    }

    /// Whether `super.users` is meant for the users of tokens: the nodes log in with tokens, or nobody is known
    /// in any other way.
    fn is_ruled_by_provider(&self) -> bool {
        let own = [self.config.to_brokers(), self.config.to_controllers()];
        let knows_others = |listener: &BoundListener| match &listener.logins {
            Some(it) => it.mechanisms.iter().any(|it| it.kind != MechanismKind::OAuthBearer),
            None => {
                listener.security == ListenerSecurity::Ssl
                    && self.config.tls(&listener.name).is_some_and(|it| it.client_auth != "none")
            }
        };
        let logins = || own.iter().flat_map(|it| &it.login);
        logins().any(|it| it.mechanism == MechanismKind::OAuthBearer)
            || logins().next().is_none() && !self.all_listeners().any(knows_others)
    }

    /// The mechanism by which this node logs in at other nodes as `user`, if it does.
    fn own_mechanism(&self, user: &str) -> Option<MechanismKind> {
        let ways = [
            (self.config.to_brokers(), &self.outgoing.to_brokers),
            (self.config.to_controllers(), &self.outgoing.to_controllers),
        ];
        ways.into_iter().find_map(|(settings, outgoing)| {
            let login = settings.login.as_ref()?;
            let is_own = match login.mechanism {
                MechanismKind::Gssapi => {
                    self.kerberos().any(|it| it.user_of(&login.user).as_deref() == Some(user))
                }
                MechanismKind::OAuthBearer => {
                    let stated = Stated::by(outgoing.token.as_ref()?.held()?.reveal())?;
                    let logins = self.all_listeners().filter_map(|it| it.logins.as_ref());
                    let mut rules = logins.filter_map(|it| it.oauth.as_ref());
                    rules.any(|it| stated.text(&it.user_claim) == Some(user))
                }
                _ => login.user == user,
            };
            is_own.then_some(login.mechanism)
        })
    }
}

#[cfg(test)]
mod tests {
    use wire::record::metadata::UserScramCredentialRecord;

    use super::*;
    use crate::testing::bare_node;

    /// The names that a token may have at a node with these settings, where bob is a SCRAM user.
    fn free_names(more: &[&str]) -> Vec<&'static str> {
        let tokens = [
            "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms=OAUTHBEARER",
            "sasl.oauthbearer.jwks.endpoint.url=file:/keys",
            "sasl.oauthbearer.expected.issuer=provider",
            "super.users=User:root; User:ANONYMOUS",
        ];
        let (node, mut image) = (bare_node(1, &[&tokens, more].concat(), &[]), Image::default());
        let bob = UserScramCredentialRecord {
            name: "bob".to_owned(),
            mechanism: 2,
            ..Default::default()
        };
        image.replay(&bob.into()).expect("a valid record");
        let names = ["anna", "bob", "carl", "node", "root", "ANONYMOUS"].into_iter();
        names.filter(|it| node.check_token_user(&image, it).is_ok()).collect()
    }

    #[test]
    fn a_token_gets_a_name_of_ours_only_on_purpose() {
        assert_eq!(free_names(&[]), ["anna", "carl", "node", "root"]);
        let passwords = [
            "sasl.enabled.mechanisms=OAUTHBEARER,PLAIN",
            "sasl.mechanism.inter.broker.protocol=PLAIN",
            "listener.name.plaintext.plain.sasl.jaas.config=\
             org.apache.kafka.common.security.plain.PlainLoginModule required username=\"node\" \
             password=\"its\" user_carl=\"his\";",
        ];
        assert_eq!(free_names(&passwords), ["anna"]);
        let trusted = [&passwords[..], &["odradek.oauth.trusted.users=bob,root"]].concat();
        assert_eq!(free_names(&trusted), ["anna", "bob", "root"]);
    }
}
