//! The settings for Google and Azure, files with credentials, and encryption.

use std::assert_matches;

use super::{BACKEND, KEYS, PLUG_IN, S3, load, tier};
use crate::tier::{Credentials, Service, StoreConfig};

const R: &str = "rsm.config.storage";
const GCS: &str = "odradek.tier.url=gs://b";
const AZURE: &str = "odradek.tier.url=az://c odradek.tier.account.name=a";
const STRING: &str = "odradek.tier.url=az://c rsm.config.storage.azure.connection.string";
const FILE: &str = "odradek.tier.credentials.file=/k";
const SOURCE: &str = "odradek.tier.credentials";

#[test]
fn the_plug_ins_keys_name_the_same_store_as_ours() {
    let gcs = format!("{PLUG_IN} {BACKEND}.gcs.GcsStorage {R}.gcs.bucket.name=b");
    let azure = format!("{PLUG_IN} {BACKEND}.azure.AzureBlobStorage {R}.azure.container.name=c");
    let with_key = format!("{AZURE} odradek.tier.account.key=k==");
    for (ours, theirs) in [
        (format!("{S3} {FILE}"), format!("{S3} {R}.aws.credentials.file=/k")),
        (format!("{GCS} {FILE}"), format!("{gcs} {R}.gcs.credentials.path=/k")),
        (with_key.clone(), format!("{azure} {R}.azure.account.name=a {R}.azure.account.key=k==")),
        (with_key, format!("{STRING}=AccountName=a;AccountKey=k==;QueueEndpoint=q;")),
    ] {
        assert_eq!(tier(&ours).store, tier(&theirs).store);
    }
    let chunks = format!("{GCS} {FILE} {R}.gcs.resumable.upload.chunk.size=262144");
    let blocks = format!("{AZURE} {FILE} {R}.azure.upload.block.size=262144");
    assert_eq!((tier(&chunks).part_bytes, tier(&blocks).part_bytes), (5 << 20, 262_144));
}

#[test]
fn a_store_is_described_without_secrets() {
    for (settings, place) in [
        (
            format!("{GCS}/f {R}.gcs.credentials.json=zebra"),
            "the bucket b at https://storage.googleapis.com, under f/",
        ),
        (
            format!("{AZURE} odradek.tier.sas.token=sig=zebra"),
            "the container c at https://a.blob.core.windows.net",
        ),
        (
            format!("{STRING}=BlobEndpoint=http://h:9/a/;SharedAccessSignature=sig=zebra"),
            "the container c at http://h:9/a",
        ),
    ] {
        assert_eq!(tier(&settings).place(), place);
        let config = load(&settings).expect("valid");
        let shown = format!("{config:?} {:?} {:?}", config.tier(), config.describe_broker());
        assert!(!shown.contains("zebra"), "{settings}");
    }
}

#[test]
fn the_environment_counts_only_if_it_is_named() {
    for (store, wanted) in [
        (GCS, Credentials::File("/k".into())),
        (AZURE, Credentials::AccountKey("k".to_owned().into())),
    ] {
        let settings = format!("{store} $GOOGLE_APPLICATION_CREDENTIALS=/k $AZURE_STORAGE_KEY=k");
        assert!(load(&settings).expect_err(store).contains("has no credentials"));
        let named = tier(&format!("{settings} {SOURCE}=environment")).store;
        assert_matches!(named, StoreConfig::Cloud(it) if it.credentials == wanted);
    }
}

#[test]
fn an_unknown_key_for_s3_does_not_prevent_the_start() {
    let known = format!("{S3} {KEYS}");
    assert_eq!(tier(&format!("{known} {R}.s3.sse.kms.key.id=k")), tier(&known));
}

#[test]
fn googles_file_may_have_a_byte_order_mark() {
    let found = Service::Gcs.credentials_in(b"\xef\xbb\xbf{}");
    assert_eq!(found, Ok((Credentials::Json("{}".to_owned().into()), Vec::new())));
}

#[test]
fn an_empty_number_or_switch_is_not_set() {
    let empty = format!("{R}.gcs.credentials.default= {R}.azure.upload.block.size=");
    load(&format!("{S3} {KEYS} {empty}")).expect("valid");
    assert!(load(&format!("{GCS} {empty}")).expect_err("no source").contains("no credentials"));
}

#[test]
fn mistakes_are_named_without_secrets() {
    for (settings, why) in [
        (format!("{GCS} {R}.gcs.credentials.default=true"), "does not search"),
        (format!("{GCS} {FILE} {R}.gcs.credentials.json=zebra"), "remove one"),
        (format!("{GCS} {FILE} {R}.gcs.other=zebra"), "gcs.other cannot be set"),
        (format!("{GCS} {FILE} odradek.tier.encryption.key=zebra"), "cryptoKeys/K"),
        (format!("{GCS} {SOURCE}=container"), "no source"),
        (format!("{AZURE} {SOURCE}=web-identity"), "needs $AZURE_TENANT_ID"),
        (format!("{AZURE} {FILE} odradek.tier.endpoint=https://h/?sig=zebra"), "SAS token"),
        (format!("{AZURE} {FILE} odradek.tier.endpoint=https://h/c/"), "remove the container"),
        (
            format!("{AZURE} {FILE} odradek.tier.endpoint=https://a.blob.h/a"),
            "remove the container",
        ),
        (format!("{AZURE} odradek.tier.url=az://c?sig=zebra"), "SAS token"),
        (format!("{AZURE} {STRING}=AccountKey=zebra"), "remove one"),
        (format!("{STRING}=zebra=="), "NAME=VALUE"),
        (format!("{STRING}=AccountKey=zebra"), "account's name"),
        (format!("{STRING}=UseDevelopmentStorage=true"), "BlobEndpoint"),
        (format!("{S3} {KEYS} {FILE}"), "remove one"),
        ("odradek.tier.url=file:///d odradek.tier.encryption.key=k".to_owned(), "cannot encrypt"),
    ] {
        let error = load(&settings).expect_err(&settings);
        assert!(error.contains(why) && !error.contains("zebra"), "{settings}: {error}");
    }
}
