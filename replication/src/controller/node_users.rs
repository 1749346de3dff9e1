//! Which PLAIN and SCRAM users are nodes. A JAAS file does not say so, and therefore each node names its own user in its
//! registration. Kafka's nodes name none.

use config::Config;
use config::logins::MechanismKind;
use lean::SortedMap;

use super::leave;
use crate::features::{PLAIN_USER_PREFIX, SCRAM_USER_PREFIX};
use crate::image::{Image, LevelRange};

/// The entry for the features of this node's registrations, if it logs in at controllers with SASL.
#[must_use]
pub fn listed_user(config: &Config) -> Option<(String, LevelRange)> {
    let login = config.to_controllers().login.as_ref()?;
    let user = if login.mechanism == MechanismKind::Plain { &*login.user } else { "" };
    Some((format!("{PLAIN_USER_PREFIX}{user}"), LevelRange { min: 0, max: 0 }))
}

/// The entries for the features of this broker's registration, if it logs in at other nodes by SCRAM.
#[must_use]
pub fn listed_scram_users(config: &Config) -> SortedMap<String, LevelRange> {
    let logins = config.to_brokers().login.iter().chain(&config.to_controllers().login);
    logins
        .filter(|it| {
            matches!(it.mechanism, MechanismKind::ScramSha256 | MechanismKind::ScramSha512)
        })
        .map(|it| (format!("{SCRAM_USER_PREFIX}{}", it.user), LevelRange { min: 0, max: 0 }))
        .collect()
}

/// Whether a registered broker logs in by SCRAM as `user`.
#[must_use]
pub fn is_scram_user_of_broker(image: &Image, user: &str) -> bool {
    let mut names = image.brokers().iter().flat_map(|it| it.features.keys());
    names.any(|name| name.strip_prefix(SCRAM_USER_PREFIX) == Some(user))
}

/// Whether a registered node logs in as `user`.
#[must_use]
pub fn is_of_node(image: &Image, user: &str) -> bool {
    // Removed controllers are skipped, because below `metadata.version` 33 their registrations cannot be deleted.
    let controllers = image.controllers().iter().filter(|it| !leave::is_gone(image, it.id));
    let brokers = image.brokers().iter().map(|it| &it.features);
    let nodes = brokers.chain(controllers.map(|it| &it.features));
    nodes.flat_map(|it| it.keys()).any(|name| name.strip_prefix(PLAIN_USER_PREFIX) == Some(user))
}

#[cfg(test)]
mod tests {
    use wire::record::metadata::{BrokerFeature, RegisterBrokerRecord};

    use super::*;

    #[test]
    fn only_a_user_that_a_node_names_is_a_node() {
        let mut image = Image::default();
        let mut register = |broker_id, user: Option<&str>| {
            let feature = |user| BrokerFeature {
                name: format!("{PLAIN_USER_PREFIX}{user}"),
                ..BrokerFeature::default()
            };
            let features = user.into_iter().map(feature).collect();
            let record = RegisterBrokerRecord { broker_id, features, ..Default::default() };
            image.replay(&record.into()).expect("a registration");
            ["n1", "n2", "eve"].map(|user| is_of_node(&image, user))
        };
        assert_eq!(register(2, None), [false; 3]);
        assert_eq!(register(1, Some("n1")), [true, false, false], "broker 2 runs Kafka");
        assert_eq!(register(2, Some("n2")), [true, true, false]);
        assert_eq!(register(2, Some("")), [true, false, false], "it has turned to Kerberos");
    }
}
