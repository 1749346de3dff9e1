//! What this node's settings say about users. Commands need it, because no request changes those settings.

use config::logins::MechanismKind;
use config::tls::StoreLocation;
use net_core::calls::connections::Principal;
use net_core::core::Core;
use net_core::core::node::BoundListener;
use wire::msg::describe_facts::StaticUser;

pub(super) fn describe(core: &Core, user: &str) -> StaticUser {
    let listeners = core.node.listeners.iter().chain(&core.node.controller_listeners);
    let with_password = listeners.filter(|it| has_password(it, user));
    StaticUser {
        is_super_user: is_super_user(core, user),
        plain_listeners: with_password.map(|it| it.name.clone()).collect(),
    }
}

/// The round of `odradek secure upgrade` that this node needs next, or 0. The settings that `odradek secure` wrote in
/// version 0.3 are recognised by the names that it chose.
pub(super) fn secure_round(core: &Core) -> i8 {
    let (config, to_brokers) = (&core.node.config, core.node.config.to_brokers());
    let listener = core.node.listeners.iter().find(|it| it.name == config.inter_broker_listener());
    let listener = listener.filter(|it| it.name == "SASL_SSL" && has_password(it, ADMIN));
    let trusted = to_brokers.tls.as_ref().and_then(|it| it.trusted.as_ref());
    let has_its_ca =
        matches!(trusted, Some(StoreLocation::File { path, .. }) if path.ends_with("ca.pem"));
    let Some((listener, login)) = listener.zip(to_brokers.login.as_ref()) else { return 0 };
    let is_of_node = listener.tls.as_ref().is_some_and(|it| it.is_of_node());
    match login.mechanism {
        _ if !has_its_ca || !is_super_user(core, ADMIN) => 0,
        MechanismKind::Plain if login.user == ADMIN => 1 + i8::from(is_of_node),
        MechanismKind::External => 3,
        _ => 0,
    }
}

fn has_password(listener: &BoundListener, user: &str) -> bool {
    listener.logins.as_ref().is_some_and(|it| it.users.contains_key(user))
}

fn is_super_user(core: &Core, user: &str) -> bool {
    core.authorizer.is_on() && core.authorizer.allows_everything(&Principal::user(user))
}

const ADMIN: &str = "admin";
