//! A node without an authorizer allows everything to everybody, so it may run only in a cluster that does so too.
//!
//! Two checks keep it so: such a node does not start in a cluster that restricts its clients, and a cluster gets no
//! first ACL while such a node is registered. A rolling restart that switches the authorizer on passes both.

use config::Config;
use engine::ids::BrokerId;

use super::agreement::{ALLOW_EVERYONE, AUTHORIZER, Features, listed};
use super::{ErrorKind, Rejection, leave};
use crate::image::Image;

/// Checks that a node with these settings may be a member of the cluster that `image` describes.
///
/// # Errors
/// What the node would expose, with the remedy.
pub fn check_node(config: &Config, image: &Image) -> Result<(), String> {
    if !config.authorizer_class_name.is_empty() {
        return Ok(());
    }
    let rejected = |cause: &str, to_open: &str| {
        Err(format!(
            "{cause}, but {AUTHORIZER} is not set, so this node would allow everything to every \
             client. Set it to {STANDARD}, with the cluster's super.users. To open the cluster on \
             purpose, {to_open}"
        ))
    };
    if !image.acls().is_empty() {
        let cause = format!("the cluster has {}", lean::count(image.acls().len(), "ACL", "ACLs"));
        return rejected(&cause, "first delete its ACLs, on nodes that still have the authorizer");
    }
    // Without ACLs, an authorizer admits only super users. A node that has never had one may go on while the others
    // are being given theirs.
    let id = BrokerId(config.node_id);
    let own = match config.roles().broker {
        true => image.brokers().get(id).map(|it| &it.features),
        false => image.controllers().get(id).map(|it| &it.features),
    };
    let mut others = image.brokers().iter().filter_map(|it| is_closed(&it.features)).peekable();
    let cause = match own.and_then(is_closed) {
        _ if config.allow_everyone_if_no_acl_found => return Ok(()),
        Some(true) => "this node has admitted only super users until now",
        None if others.peek().is_some() && others.all(|it| it) => {
            "the cluster's brokers admit only super users"
        }
        _ => return Ok(()),
    };
    rejected(cause, &format!("set {ALLOW_EVERYONE}=true"))
}

/// Rejects a cluster's first ACL while a registered node would ignore it.
pub(super) fn check_first_acl(image: &Image) -> Result<(), Rejection> {
    if !image.acls().is_empty() {
        return Ok(());
    }
    let controllers = image.controllers().iter().filter(|it| !leave::is_gone(image, it.id));
    let brokers = image.brokers().iter().map(|it| (it.id, &it.features));
    let mut nodes = brokers.chain(controllers.map(|it| (it.id, &it.features)));
    let Some((id, _)) = nodes.find(|(_, features)| listed(features, AUTHORIZER) == Some("")) else {
        return Ok(());
    };
    let text = format!(
        "Node {id} has no authorizer, and would ignore the ACL. Restart it with {AUTHORIZER}={STANDARD}, \
         or remove it from the cluster"
    );
    Err(Rejection::new(ErrorKind::PolicyViolation, text))
}

/// Whether a node denies what no ACL allows. Nodes of Kafka and of version 0.3 do not say.
fn is_closed(features: &Features) -> Option<bool> {
    Some(!listed(features, AUTHORIZER)?.is_empty() && listed(features, ALLOW_EVERYONE)? != "true")
}

const STANDARD: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

#[cfg(test)]
mod tests {
    use wire::record::metadata::{AccessControlEntryRecord, BrokerFeature, RegisterBrokerRecord};

    use super::*;
    use crate::controller::agreement::listed_defaults;

    const ON: &str =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    const OPEN: &str = "allow.everyone.if.no.acl.found=true";

    fn config(id: i32, settings: &[&str]) -> Config {
        let builder = Config::builder().set(&format!("node.id={id}"));
        settings.iter().fold(builder, |all, it| all.set(it)).build().expect("valid")
    }

    /// Registers a broker with these settings, or one that lists none.
    fn register(image: &mut Image, broker_id: i32, settings: Option<&[&str]>) {
        let name = settings.map(|it| listed_defaults(&config(broker_id, it)).0);
        let features = name.map(|name| BrokerFeature { name, ..BrokerFeature::default() });
        let features = features.into_iter().collect();
        let record = RegisterBrokerRecord { broker_id, features, ..Default::default() };
        image.replay(&record.into()).expect("a registration");
    }

    #[test]
    fn the_authorizer_is_switched_on_and_off_only_on_purpose() {
        let mut image = Image::default();
        let starts = |image: &Image, id, settings| check_node(&config(id, settings), image).is_ok();
        register(&mut image, 3, None);
        assert!(starts(&image, 4, &[]) && check_first_acl(&image).is_ok(), "nothing is known");
        register(&mut image, 1, Some(&[ON]));
        register(&mut image, 2, Some(&[]));
        assert!(starts(&image, 2, &[]) && starts(&image, 4, &[]), "the change is under way");
        assert!(!starts(&image, 1, &[]), "it has lost the setting");
        let rejection = check_first_acl(&image).expect_err("node 2 would ignore it");
        assert!(rejection.message.is_some_and(|it| it.starts_with("Node 2 has no authorizer")));

        register(&mut image, 2, Some(&[ON]));
        assert!(check_first_acl(&image).is_ok());
        assert!(!starts(&image, 4, &[]) && starts(&image, 4, &[ON]) && starts(&image, 1, &[OPEN]));
        register(&mut image, 2, Some(&[ON, OPEN]));
        assert!(starts(&image, 2, &[]), "it was open already");

        let acl = AccessControlEntryRecord {
            resource_type: 2,
            resource_name: "t".to_owned(),
            pattern_type: 3,
            principal: "User:anna".to_owned(),
            host: "*".to_owned(),
            operation: 3,
            permission_type: 3,
            ..Default::default()
        };
        image.replay(&acl.into()).expect("an ACL");
        let error = check_node(&config(2, &[OPEN]), &image).expect_err("it would ignore the ACL");
        assert!(error.starts_with("the cluster has 1 ACL, but"), "{error}");
    }
}
