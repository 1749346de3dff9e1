use super::*;

fn set(entries: &[(&str, &str)]) -> SortedMap<String, String> {
    entries.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn find(described: Vec<DescribedConfig>, name: &str) -> DescribedConfig {
    described.into_iter().find(|described| described.name == name).expect(name)
}

/// `SOURCE:name=value` of each synonym.
fn synonyms(described: &DescribedConfig) -> Vec<String> {
    let text = |synonym: &DescribedSynonym| {
        let value = synonym.value.as_deref().unwrap_or("null");
        format!("{}:{}={value}", synonym.source.name(), synonym.name)
    };
    described.synonyms.iter().map(text).collect()
}

/// The expected values are Kafka 4.3.1's response for the same settings.
#[test]
fn synonyms_are_in_kafkas_order() {
    let (config, _) = Config::default().with_dynamic(
        &set(&[("log.retention.ms", "200000")]),
        &set(&[("log.retention.ms", "100000")]),
    );
    let topic = find(config.describe_topic(&set(&[("retention.ms", " 5 ")])), "retention.ms");
    assert_eq!(topic.value.as_deref(), Some("5"));
    assert_eq!(topic.source, Source::DynamicTopic);
    assert_eq!(
        synonyms(&topic),
        [
            "DYNAMIC_TOPIC_CONFIG:retention.ms=5",
            "DYNAMIC_BROKER_CONFIG:log.retention.ms=100000",
            "DYNAMIC_DEFAULT_BROKER_CONFIG:log.retention.ms=200000",
            "DEFAULT_CONFIG:log.retention.hours=168",
        ]
    );
    let broker = find(config.describe_broker(), "log.retention.ms");
    assert_eq!((broker.value.as_deref(), broker.read_only), (Some("100000"), false));
    assert_eq!(
        synonyms(&broker),
        [
            "DYNAMIC_BROKER_CONFIG:log.retention.ms=100000",
            "DYNAMIC_DEFAULT_BROKER_CONFIG:log.retention.ms=200000",
            "DEFAULT_CONFIG:log.retention.hours=168",
        ]
    );
}

#[test]
fn advertised_listeners_default_to_the_listeners() {
    let described = |settings: &[&str]| {
        let builder = settings.iter().fold(Config::builder(), |builder, set| builder.set(set));
        find(builder.build().expect("valid").describe_broker(), "advertised.listeners").value
    };
    let (here, there) = ("PLAINTEXT://127.0.0.1:1", "PLAINTEXT://kafka.example:2");
    let listeners = format!("listeners={here}");
    assert_eq!(described(&[&listeners]).as_deref(), Some(here));
    let advertised = format!("advertised.listeners={there}");
    assert_eq!(described(&[&listeners, &advertised]).as_deref(), Some(there));
}

#[test]
fn a_coarser_unit_does_not_set_the_finer_key() {
    let config = Config::builder().set("log.retention.hours=1").build().expect("valid");
    let millis = find(config.describe_broker(), "log.retention.ms");
    assert_eq!((millis.value, millis.source), (None, Source::Default));
    let hours = find(config.describe_broker(), "log.retention.hours");
    assert_eq!(
        synonyms(&hours),
        ["STATIC_BROKER_CONFIG:log.retention.hours=1", "DEFAULT_CONFIG:log.retention.hours=168"]
    );
    assert!(hours.read_only);
    // The topic still inherits the value, converted to its own unit. Kafka loses the source here.
    let topic = find(config.describe_topic(&set(&[])), "retention.ms");
    assert_eq!((topic.value.as_deref(), topic.source), (Some("3600000"), Source::StaticBroker));
}

#[test]
fn defaults_are_described() {
    let config = Config::default();
    let policy = find(config.describe_topic(&set(&[])), "cleanup.policy");
    assert_eq!((policy.value.as_deref(), policy.kind.id()), (Some("delete"), 7));
    assert_eq!(synonyms(&policy), ["DEFAULT_CONFIG:log.cleanup.policy=delete"]);
    let ratio = find(config.describe_topic(&set(&[])), "min.cleanable.dirty.ratio");
    assert_eq!((ratio.value.as_deref(), ratio.kind.id()), (Some("0.5"), 6));
    let remote = find(config.describe_topic(&set(&[])), "remote.storage.enable");
    assert_eq!((remote.value.as_deref(), synonyms(&remote).len()), (Some("false"), 0));
    let rack = find(config.describe_broker(), "broker.rack");
    assert_eq!((rack.value, rack.synonyms.len()), (None, 0));
}

#[test]
fn the_cluster_describes_what_is_set_for_it() {
    let (config, _) = Config::default().with_dynamic(
        &set(&[("max.connections", "5"), ("log.cleanup.policy", "delete")]),
        &set(&[("max.connections", "6")]),
    );
    let described = config.describe_cluster();
    let names: Vec<_> = described.iter().map(|described| &*described.name).collect();
    assert_eq!(names, ["max.connections", "log.cleanup.policy"]);
    assert_eq!(described[0].value.as_deref(), Some("5"));
    assert_eq!(synonyms(&described[0]), ["DYNAMIC_DEFAULT_BROKER_CONFIG:max.connections=5"]);
}

#[test]
fn a_throttle_is_described_only_while_it_is_set() {
    let config = Config::default();
    for name in THROTTLES {
        assert!(config.describe_broker().iter().all(|it| it.name != name), "{name}");
        let (none, rate) = (set(&[]), set(&[(name, "7")]));
        for (throttled, _) in [config.with_dynamic(&rate, &none), config.with_dynamic(&none, &rate)]
        {
            assert_eq!(find(throttled.describe_broker(), name).value.as_deref(), Some("7"));
        }
    }
}

#[test]
fn every_key_is_described() {
    let config = Config::default();
    assert_eq!(config.describe_topic(&set(&[])).len(), keys::topic::TOPIC.len());
    assert_eq!(config.describe_broker().len() + THROTTLES.len(), keys::broker_keys().count());
}

/// The expected values are Kafka 4.3.1's response for the same settings.
#[test]
fn groups_and_subscriptions_are_described() {
    let all = Config::default().describe_group(&set(&[("consumer.session.timeout.ms", "50000")]));
    assert_eq!(all.len(), 23);
    let session = find(all.clone(), "consumer.session.timeout.ms");
    assert_eq!((session.value.as_deref(), session.source), (Some("50000"), Source::DynamicGroup));
    assert_eq!(
        synonyms(&session),
        [
            "DYNAMIC_GROUP_CONFIG:consumer.session.timeout.ms=50000",
            "DEFAULT_CONFIG:group.consumer.session.timeout.ms=45000",
        ]
    );
    let limit = find(all, "share.delivery.count.limit");
    assert_eq!((limit.source, limit.read_only), (Source::Default, false));
    assert_eq!(synonyms(&limit), ["DEFAULT_CONFIG:group.share.delivery.count.limit=5"]);

    let all = Config::default().describe_subscription(&set(&[("match", "client_id=b")]));
    let pattern = find(all.clone(), "match");
    assert_eq!(pattern.source, Source::DynamicSubscription);
    assert_eq!(synonyms(&pattern), ["DYNAMIC_CLIENT_METRICS_CONFIG:match=client_id=b"]);
    let interval = find(all.clone(), "interval.ms");
    assert_eq!((interval.value.as_deref(), synonyms(&interval)), (Some("300000"), vec![]));
    assert_eq!(find(all, "metrics").value.as_deref(), Some(""));
}

#[test]
fn a_url_is_described_without_its_login_and_its_query() {
    for key in ["sasl.oauthbearer.jwks.endpoint.url", "sasl.oauthbearer.token.endpoint.url"] {
        for (url, shown) in [
            ("https://me:zebra/@7@a/keys?app=1", "https://[hidden]@a/keys?[hidden]"),
            ("https://a/keys?key=zebra7", "https://a/keys?[hidden]"),
            ("https://a/keys?user=me@b", "https://[hidden]"),
            ("https://a/keys", "https://a/keys"),
            ("file:///me@b/keys", "file:///me@b/keys"),
        ] {
            let config = Config::builder().set(&format!("{key}={url}")).build().expect("valid");
            let described = find(config.describe_broker(), key);
            assert_eq!((described.value.as_deref(), described.read_only), (Some(shown), true));
            assert_eq!(described.synonyms[0].value.as_deref(), Some(shown));
        }
    }
}
