//! What differs between S3, Google Cloud Storage and Azure: settings, credentials, errors, paging and
//! encryption. The slow tests run on each of them, or on the one that `ODRADEK_TEST_STORE` names.

use std::fs;

use super::restore::{BACKUPS, kinds, tier};
use super::{
    PROMPT, TIERED, assert_records, await_offload, borrowed, fill, local_segments, metric, objects,
    odradek,
};
use crate::admin_port::get;
use crate::support::broker::{Broker, home};
use crate::support::bucket::proxy::Proxy;
use crate::support::bucket::settings::Keys;
use crate::support::bucket::{Bucket, Kind};
use crate::support::client::{LIMIT, create_topic};
use crate::support::eventually;
use crate::support::needs::{Need, is_left_to_slow_run};

fn on_each_store(test: fn(&Bucket)) {
    on_each(Bucket::of, test);
}

fn on_each(start: fn(Kind) -> Bucket, test: fn(&Bucket)) {
    // The proxy needs Node.js for S3 too.
    if is_left_to_slow_run() || Need::Npm.is_missing() {
        return;
    }
    for kind in [Kind::S3, Kind::Gcs, Kind::Azure] {
        if Kind::chosen().is_none_or(|it| it == kind) && kind.is_available() {
            println!("on {kind:?}");
            test(&start(kind));
        }
    }
}

fn node(store: &[String], more: &[&str]) -> Broker {
    Broker::own(&[&PROMPT[..], &borrowed(store), more].concat())
}

/// Gives the topic `history` two closed segments.
fn write_history(broker: &Broker) {
    create_topic(broker.address(), "history", 1, &TIERED);
    fill(broker.address(), "history", 0..250);
}

/// Asserts that those two segments leave the disk, and are whole in the store.
fn assert_tiered(broker: &Broker) {
    await_offload(broker, "history");
    assert_records(broker.address(), "history", 0..250);
    let said = odradek(broker.address(), "tier check").expect_success();
    assert!(said.contains("Compared 2 remote segments with 6 objects. No problem"), "{said}");
}

/// Asserts that the status and the log name `cause`, and that the disk still has all records.
fn assert_held_back(broker: &Broker, cause: &str) {
    await_status(broker, cause);
    await_log(broker, cause);
    assert_eq!(local_segments(&broker.data(), "history").len(), 3);
    assert_records(broker.address(), "history", 0..250);
}

fn await_status(broker: &Broker, text: &str) {
    eventually(&format!("the status has {text:?}"), LIMIT, || {
        odradek(broker.address(), "status").out.contains(text).then_some(())
    });
}

fn await_log(broker: &Broker, text: &str) {
    eventually(&format!("the log has {text:?}"), LIMIT, || {
        broker.log().contains(text).then_some(())
    });
}

fn assert_no_secret(broker: &Broker, bucket: &Bucket) {
    let describe = "kafka-configs --entity-type brokers --entity-name 1 --describe --all";
    let configs = odradek(broker.address(), describe).expect_success();
    assert!(configs.contains("odradek.tier.secret.access.key"), "{configs}");
    let mut texts = vec![configs, get(broker.admin(), "/readyz").body];
    for line in ["status", "status --json", "tier status", "tier check"] {
        let run = odradek(broker.address(), line);
        texts.extend([run.out, run.err]);
    }
    texts.push(broker.log());
    let all = texts.join("\n");
    for secret in bucket.secrets() {
        assert_eq!(all.lines().find(|it| it.contains(&secret)), None);
    }
}

/// Uploads a segment in parts, and copies it with an undelete. That takes every kind of request but
/// the abort of an upload.
fn upload_and_undelete(broker: &Broker) {
    let address = broker.address();
    let configs = [TIERED[0], ("segment.bytes", "10000000"), TIERED[2], TIERED[3]];
    create_topic(address, "large", 1, &configs);
    fill(address, "large", 0..1100);
    let end = await_offload(broker, "large");
    for line in ["tier backup", "topic delete large", "tier undelete large --as back"] {
        odradek(address, line).expect_success();
    }
    odradek(address, "tier purge large").expect_success();
    assert_records(address, "back", 0..end);
    odradek(address, "tier check").expect_success();
}

fn round_trip(kind: Kind) {
    if !kind.is_available() {
        return;
    }
    let bucket = Bucket::of(kind);
    let broker = node(&bucket.settings(), &[]);
    write_history(&broker);
    assert_tiered(&broker);
    assert_eq!(objects(&bucket, "history", "").len(), 6);
}

#[test]
fn records_move_to_google_cloud_storage_and_are_read_from_there() {
    round_trip(Kind::Gcs);
}

#[test]
fn records_move_to_azure_blob_storage_and_are_read_from_there() {
    round_trip(Kind::Azure);
}

#[test]
fn the_keys_of_the_plug_in_name_the_store() {
    on_each_store(|bucket| {
        for (nth, settings) in bucket.plugin_settings().iter().enumerate() {
            let broker = node(settings, &[&format!("rsm.config.key.prefix={nth}/")]);
            write_history(&broker);
            assert_tiered(&broker);
            assert_eq!(objects(bucket, &format!("{nth}/history"), "").len(), 6);
            assert_no_secret(&broker, bucket);
        }
    });
}

#[test]
fn credentials_in_a_file_are_renewed_without_a_restart() {
    on_each_store(|bucket| {
        let folder = home();
        let [file, next] = ["credentials", "next"].map(|it| folder.path().join(it));
        let replace = |text: &str| {
            fs::write(&next, text).and_then(|()| fs::rename(&next, &file)).expect("writable");
        };
        replace(&bucket.file_text(Keys::Wrong));
        let source = format!("odradek.tier.credentials.file={}", file.display());
        let broker = node(&bucket.place(&bucket.address()), &[&source, BACKUPS]);
        write_history(&broker);
        assert_held_back(&broker, DENIED);
        let valid = bucket.file_text(Keys::Valid);
        replace(&valid);
        await_log(&broker, RENEWED);
        assert_tiered(&broker);

        // The last good credentials outlast a file that is cut off.
        replace(&valid[..valid.len() / 3]);
        await_log(&broker, "credentials cannot be used");
        eventually("the status has it", LIMIT, || {
            let status = odradek(broker.address(), "status --json").out;
            status.contains("credentials-unusable").then_some(())
        });
        fill(broker.address(), "history", 250..400);
        assert!(await_offload(&broker, "history") > 250);
        assert_records(broker.address(), "history", 0..400);

        // No token of the earlier credentials stays in use.
        replace(&bucket.file_text(Keys::Wrong));
        eventually("the new credentials are denied", LIMIT, || {
            let run = odradek(broker.address(), "tier check");
            [run.out, run.err].concat().contains(DENIED).then_some(())
        });
        assert_no_secret(&broker, bucket);
    });
}

#[test]
fn a_denial_is_named_without_a_secret_and_costs_no_record() {
    on_each_store(|bucket| {
        for (nth, wrong) in [(1, bucket.credentials(Keys::Wrong)), (2, bucket.wrong_token())] {
            let prefix = format!("rsm.config.key.prefix={nth}/");
            let broker = node(&[bucket.place(&bucket.address()), wrong].concat(), &[&prefix]);
            write_history(&broker);
            assert_held_back(&broker, DENIED);
            assert_no_secret(&broker, bucket);
            let corrected = super::settings(bucket, &[&prefix]);
            assert_tiered(&Broker::on(broker.stop_for_home(), &borrowed(&corrected)));
        }
    });
}

#[test]
fn uploads_wait_for_a_missing_bucket() {
    on_each(Bucket::missing, |bucket| {
        let broker = node(&bucket.settings(), &[BACKUPS]);
        write_history(&broker);
        let code = if bucket.kind == Kind::Azure { "ContainerNotFound" } else { "NoSuchBucket" };
        assert_held_back(&broker, &format!("{code}; create the"));
        bucket.create();
        assert_tiered(&broker);
    });
}

#[test]
fn throttled_requests_are_retried() {
    on_each_store(|bucket| {
        let proxy = Proxy::throttling(bucket);
        let broker = node(&bucket.settings_through(&proxy.address), &[]);
        upload_and_undelete(&broker);
        assert_eq!(["large", "back"].map(|it| objects(bucket, it, "").len()), [0, 3]);
        let mut throttled = proxy.requests();
        throttled.retain(|it| it["is_throttled"].as_bool() == Some(true));
        for method in ["PUT", "GET", "DELETE"] {
            assert!(throttled.iter().filter(|it| it["method"] == method).count() >= 3, "{method}");
        }
        assert!(metric(&broker, "odradek_tier_store_errors_total") >= 9);
    });
}

/// Azurite ignores `startFrom`, so this cannot show that Azure begins a listing at a key.
#[test]
fn a_check_and_a_restore_find_the_segments_behind_two_pages_of_other_objects() {
    on_each_store(|bucket| {
        // The second page ends inside the first segment.
        bucket.put("a-[0001-1998]", b"other");
        let broker = node(&bucket.settings(), &[]);
        write_history(&broker);
        let end = await_offload(&broker, "history");
        let (is_ok, report) = tier(broker.address(), "check");
        assert_eq!((is_ok, kinds(&report)), (true, vec!["foreign_objects"]), "{report}");
        assert!(report.to_string().contains("1998 objects are not those of segments"), "{report}");
        odradek(broker.address(), "tier backup").expect_success();
        let drill = node(&bucket.settings(), &[]);
        let (is_ok, report) = tier(drill.address(), "restore --drill");
        assert!(is_ok && report["counts"]["segments"] == 2, "{report}");
        assert_records(drill.address(), "history", 0..end);
    });
}

/// Only MinIO encrypts. The mock of GCS checks and remembers the key's name. Azurite checks only that
/// the header is signed.
#[test]
fn every_object_is_written_with_the_named_key() {
    on_each_store(|bucket| {
        let (key, header) = (bucket.kind.encryption_key(), bucket.kind.encryption_header());
        let (proxy, setting) = (Proxy::recording(bucket), format!("{ENCRYPTION}={key}"));
        let mut broker = node(&bucket.settings_through(&proxy.address), &[&setting]);
        upload_and_undelete(&broker);
        assert!(broker.stop().success());
        let mut parts = 0;
        for request in proxy.requests() {
            let path = request["path"].as_str().expect("a path");
            parts += usize::from(path.contains("partNumber=") || path.contains("blockid="));
            // S3 and GCS take the key at the beginning of an upload, and Azure with each block.
            let is_write = request["method"] == "PUT" || request["method"] == "POST";
            if is_write && !path.contains("uploadId=") {
                assert_eq!(request["headers"][header], key, "{path}");
            }
        }
        assert!(parts >= 4, "{parts} parts");
        if bucket.kind != Kind::Azure {
            for object in bucket.objects() {
                let name = bucket.header(&object, header);
                assert!(name.is_some_and(|it| it.ends_with(key)), "{object}");
            }
        }
    });
}

#[test]
fn nothing_is_written_with_a_key_that_the_store_lacks() {
    on_each_store(|bucket| {
        let cause = match bucket.kind {
            Kind::S3 => "KeyNotFound",
            Kind::Gcs => "AccessDenied",
            // Azurite has no encryption scopes.
            Kind::Azure => return,
        };
        let setting = format!("{ENCRYPTION}={}-2", bucket.kind.encryption_key());
        let broker = node(&bucket.settings(), &[&setting]);
        write_history(&broker);
        assert_held_back(&broker, cause);
        assert_eq!(bucket.objects(), [""; 0]);
    });
}

const DENIED: &str = "check the credentials";
const RENEWED: &str = "the object store's credentials are renewed";
const ENCRYPTION: &str = "odradek.tier.encryption.key";
