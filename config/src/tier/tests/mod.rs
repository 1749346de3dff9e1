mod clouds;

use std::assert_matches;

use lean::SortedMap;

use super::*;
use crate::{Config, TopicConfig, validate_topic_change};

const S3: &str = "odradek.tier.url=s3://b/f odradek.tier.endpoint=http://127.0.0.1:9";
const KEYS: &str = "odradek.tier.access.key.id=zebra6 odradek.tier.secret.access.key=zebra7";
const PLUG_IN: &str = "remote.log.storage.system.enable=true \
    remote.log.storage.manager.class.name=io.aiven.kafka.tieredstorage.RemoteStorageManager \
    remote.log.storage.manager.class.path=/plugin/* remote.log.metadata.manager.listener.name=A \
    rsm.config.fetch.chunk.cache.size=-1 rsm.config.chunk.size=262144";
const BACKEND: &str = "rsm.config.storage.backend.class=io.aiven.kafka.tieredstorage.storage";

/// Settings with a `$` are environment variables.
fn load(settings: &str) -> Result<Config, String> {
    let variables =
        settings.split_whitespace().filter_map(|it| it.strip_prefix('$')?.split_once('='));
    let builder = Config::builder().environment(variables.map(|(a, b)| (a.into(), b.into())));
    let keys = settings.split_whitespace().filter(|it| !it.starts_with('$'));
    keys.fold(builder, |all, it| all.set(it)).build().map_err(|error| error.to_string())
}

fn tier(settings: &str) -> TierConfig {
    load(settings).expect(settings).tier().expect("it is on").clone()
}

fn s3(settings: &str) -> CloudConfig {
    let StoreConfig::Cloud(s3) = tier(settings).store else { panic!("{settings}") };
    *s3
}

fn set(settings: &str) -> SortedMap<String, String> {
    let pairs = settings.split_whitespace().filter_map(|it| it.split_once('='));
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

#[test]
fn one_key_names_a_directory_and_so_do_the_plug_ins() {
    let directory = StoreConfig::Directory("/srv/tier".into());
    assert_eq!(
        tier("odradek.tier.url=file:///srv/tier"),
        TierConfig::with_store(directory.clone(), "")
    );
    let kafkas = tier(&format!(
        "{PLUG_IN} {BACKEND}.filesystem.FileSystemStorage rsm.config.storage.root=/srv/tier \
         rsm.config.key.prefix=a/b- \
         rlmm.config.remote.log.metadata.topic.replication.factor=1"
    ));
    assert_eq!((kafkas.store, &*kafkas.prefix, kafkas.chunk_bytes), (directory, "a/b-", 262_144));
    assert_eq!(kafkas.metadata_topic.replication_factor, 1);
}

#[test]
fn a_bucket_is_addressed_as_its_server_expects() {
    assert_eq!(tier(&format!("{S3} {KEYS}")).prefix, "f/");
    let by_host = "rsm.config.storage.s3.path.style.access.enabled=false";
    for (settings, endpoint) in [
        (S3.to_owned(), "http://127.0.0.1:9"),
        (format!("{S3} {by_host}"), "http://127.0.0.1:9"),
        (format!("{S3} {by_host} odradek.tier.endpoint=https://s.example/"), "https://b.s.example"),
        (format!("{S3} odradek.tier.endpoint=http://[::1]:9"), "http://[::1]:9"),
        ("odradek.tier.url=s3://b".to_owned(), "https://b.s3.us-east-1.amazonaws.com"),
        ("odradek.tier.url=s3://b.c".to_owned(), "https://s3.us-east-1.amazonaws.com"),
        (
            "odradek.tier.url=s3://b odradek.tier.region=cn-north-1".to_owned(),
            "https://s3.cn-north-1.amazonaws.com.cn",
        ),
        (
            format!(
                "{PLUG_IN} {BACKEND}.s3.S3Storage rsm.config.storage.s3.bucket.name=b rsm.config.storage.s3.region=r"
            ),
            "https://b.s3.r.amazonaws.com",
        ),
    ] {
        assert_eq!(s3(&format!("{settings} {KEYS}")).endpoint, endpoint);
    }
}

#[test]
fn credentials_come_only_from_the_named_source() {
    let variables = "$AWS_ACCESS_KEY_ID=a $AWS_SECRET_ACCESS_KEY=b $AWS_ROLE_ARN=r $AWS_WEB_IDENTITY_TOKEN_FILE=/t";
    let error = load(&format!("{S3} {variables}")).expect_err("no source is named");
    assert!(error.contains("has no credentials"), "{error}");
    let named =
        |source| s3(&format!("{S3} {variables} odradek.tier.credentials={source}")).credentials;
    assert_matches!(named("environment"), Credentials::Keys { id, .. } if id.reveal() == "a");
    assert_matches!(named("web-identity"), Credentials::WebIdentity { role, .. } if role == "r");
    let class =
        "rsm.config.storage.aws.credentials.provider.class=software.amazon.awssdk.auth.credentials";
    let by_class = s3(&format!("{S3} {class}.InstanceProfileCredentialsProvider"));
    assert_eq!(by_class.credentials, Credentials::Instance);
    assert!(load(&format!("{S3} {class}.DefaultCredentialsProvider")).is_err());
}

#[test]
fn mistakes_and_missing_features_are_named_without_secrets() {
    let directory = "odradek.tier.url=file:///d";
    for (settings, why) in [
        (PLUG_IN.to_owned(), "no object store is named"),
        (format!("{PLUG_IN} {BACKEND}.gcs.GcsStorage"), "GcsStorage needs a bucket"),
        (
            format!(
                "{PLUG_IN} {BACKEND}.azure.AzureBlobStorage rsm.config.storage.azure.account.key=zebra7"
            ),
            "Azure",
        ),
        (format!("{PLUG_IN} {BACKEND}.a.Own"), "a.Own cannot be loaded"),
        (format!("{PLUG_IN} {BACKEND}.filesystem.FileSystemStorage"), "needs a directory"),
        (format!("{directory} {BACKEND}.s3.S3Storage"), "remove one"),
        (format!("{directory} remote.log.storage.manager.class.name=a.B"), "a.B cannot be loaded"),
        (format!("{directory} remote.log.metadata.manager.class.name=a.B"), "cannot be loaded"),
        (format!("{directory} rsm.config.encryption.enabled=true"), "encryption"),
        (format!("{directory} rsm.config.segment.format=iceberg"), "Iceberg"),
        (format!("{directory} rsm.config.key.prefix=../a"), "no folder"),
        (format!("{directory} rsm.config.key.prefix=/a"), "no folder"),
        (format!("{S3} {KEYS} rsm.config.storage.proxy.host=p"), "proxy"),
        ("odradek.tier.url=gs://b".to_owned(), "Google"),
        ("odradek.tier.url=file://d".to_owned(), "absolute"),
        ("odradek.tier.url=s3://a:zebra7@b".to_owned(), "the keys in"),
        (format!("{S3} {KEYS} odradek.tier.endpoint=http://a:zebra7@h"), "write https://HOST"),
        (format!("{S3} odradek.tier.secret.access.key=zebra7"), "has no credentials"),
        (format!("{S3} {KEYS} odradek.tier.credentials=instance"), "remove one"),
        (format!("{S3} odradek.tier.credentials=environment"), "needs $AWS_ACCESS_KEY_ID"),
        (format!("{S3} {KEYS} odradek.tier.memory.bytes=1000000"), "at least 20971520"),
        (format!("{S3} {KEYS} rsm.config.storage.s3.storage.class=GLACIER"), "cannot read"),
        (format!("{S3} {KEYS} rsm.config.storage.s3.storage.class=DEEP_ARCHIVE"), "cannot read"),
        (format!("{S3} odradek.tier.secret.access.keyzebra7"), "not of the form"),
    ] {
        let error = load(&settings).expect_err(&settings);
        assert!(error.contains(why) && !error.contains("zebra"), "{settings}: {error}");
    }
    let config = load(&format!("{S3} {KEYS}")).expect("valid");
    let shown = format!("{config:?} {:?} {:?}", config.tier(), config.describe_broker());
    assert!(!shown.contains("zebra"));
}

#[test]
fn without_a_broker_that_tiers_no_store_is_needed() {
    let off = format!("{BACKEND}.gcs.GcsStorage rsm.config.encryption.enabled=true remote.any=1");
    assert_eq!(load(&off).expect("earlier releases accepted it").tier(), None);
    let controller = "remote.log.storage.system.enable=true process.roles=controller \
        controller.listener.names=CONTROLLER \
        listeners=CONTROLLER://127.0.0.1:9093 controller.quorum.voters=1@127.0.0.1:9093";
    let config = load(controller).expect("as in Kafka");
    assert!(config.tier().is_none() && config.tier_settings().is_on());
}

#[test]
fn quotas_change_while_the_broker_runs() {
    let config = load("odradek.tier.url=file:///d rsm.config.upload.rate.limit.bytes.per.second=7")
        .expect("valid");
    let quota = set("remote.log.manager.fetch.max.bytes.per.second=5");
    let (config, errors) = config.with_dynamic(&quota, &set(""));
    assert_eq!(errors, []);
    let settings = config.tier_settings();
    assert_eq!((settings.fetch_bytes_per_second, settings.copy_limit()), (5, 7));
}

#[test]
fn topics_are_validated_as_in_kafka() {
    let on = "remote.storage.enable=true";
    let check = |before: &str, after: &str| {
        let outcome = validate_topic_change(&Config::default(), &set(before), &set(after));
        outcome.err().map(|error| error.to_string()).unwrap_or_default()
    };
    for (more, why) in [
        ("cleanup.policy=compact,delete", "only supports topics with cleanup.policy=delete"),
        ("local.retention.ms=-1", "must not be -1 as retention.ms value is set as 604800000."),
        (
            "retention.bytes=5 local.retention.bytes=6",
            "more than retention.bytes property value: 5",
        ),
        ("local.retention.ms=5 remote.copy.lag.ms=6", "not exceed local.retention.ms"),
        ("remote.log.copy.disable=true local.retention.bytes=1", "the identical value"),
    ] {
        for before in ["", on] {
            let error = check(before, &format!("{on} {more}"));
            assert!(error.contains(why), "{more}: {error}");
        }
        assert_eq!(check("", more), "", "an untiered topic");
    }
    assert_eq!(check("", &format!("{on} cleanup.policy= local.retention.bytes=1")), "");
    assert_eq!(check(on, &format!("{on} remote.log.copy.disable=true")), "");
    for off in ["", "remote.storage.enable=false"] {
        assert!(check(on, off).contains("without deleting remote data"));
        assert_eq!(check(on, &format!("{off} remote.log.delete.on.disable=true")), "");
    }
}

#[test]
fn a_tiered_topic_rolls_sooner_unless_it_has_its_own_limits() {
    let limits = |broker, topic| {
        let (config, overrides) = (load(broker).expect("valid"), set(topic));
        let topic = TopicConfig::effective(&config, &overrides);
        let described = config.describe_topic(&overrides);
        let shown = described.iter().find(|it| it.name == "segment.bytes").expect("listed");
        assert_eq!(shown.value, Some(topic.segment_bytes.to_string()));
        (topic.segment_bytes >> 20, topic.segment_ms)
    };
    assert_eq!(limits("", ""), (1_024, 604_800_000));
    assert_eq!(limits("", "remote.storage.enable=true"), (128, 3_600_000));
    assert_eq!(limits("log.segment.bytes=1048576", "remote.storage.enable=true"), (1, 3_600_000));
    assert_eq!(limits("", "remote.storage.enable=true segment.bytes=536870912"), (512, 3_600_000));
}

#[test]
fn an_upload_waits_for_either_lag() {
    let topic = |overrides| TopicConfig::effective(&Config::default(), &set(overrides));
    assert!(!topic("").delays_upload(0, 0));
    let both = topic("remote.copy.lag.ms=10 remote.copy.lag.bytes=20");
    let delays =
        [(9, 19), (10, 0), (0, 20), (-1, 0)].map(|(ms, bytes)| both.delays_upload(ms, bytes));
    assert_eq!(delays, [true, false, false, false]);
    let local = topic("remote.copy.lag.ms=-1 local.retention.ms=5");
    assert_eq!([4, 5].map(|ms| local.delays_upload(ms, u64::MAX)), [true, false]);
    let tiered = topic("remote.storage.enable=true");
    assert_eq!(["t", METADATA_TOPIC].map(|name| tiered.is_tiered(name)), [true, false]);
}
