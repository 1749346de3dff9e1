//! ACLs, set with `kafka-acls` and tested with kcat.

use std::time::Duration;

use crate::logins::{as_admin, guarded, kcat};
use crate::support::java::Java;
use crate::support::needs::Need;
use crate::support::{eventually, unique};

const ACLS: &str = "org.apache.kafka.tools.AclCommand";

#[test]
fn users_do_what_acls_allow() {
    let Some(java) = Java::get() else { return };
    if Need::Kcat.is_missing() {
        return;
    }
    let broker = guarded(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:admin",
    ]);
    let address = broker.address().to_owned();
    let acls = |arguments: &[&str]| {
        let arguments = [&["--bootstrap-server", &address], arguments].concat();
        as_admin(java, &broker, ACLS, "--command-config", &arguments)
    };
    let topic = unique("acls");
    let [admin, alice] = [["PLAIN", "admin", "boss"], ["PLAIN", "alice", "hers"]];
    kcat(&broker, admin, &["-P", "-t", &topic], "secret\n").expect_success();
    let read = ["-C", "-t", &topic, "-e", "-q"];
    let denied = kcat(&broker, alice, &read, "").expect_failure();
    assert!(denied.contains("authorization failed") || denied.contains("uthoriz"), "{denied}");
    let listed = kcat(&broker, alice, &["-L"], "").expect_success();
    assert!(!listed.contains(&topic), "{listed}");

    let prefix = &topic[..topic.len() - 1];
    let of_alice = ["--allow-principal", "User:alice", "--operation", "Read", "--topic", prefix];
    let of_alice = [&of_alice[..], &["--resource-pattern-type", "prefixed"]].concat();
    acls(&[&["--add"], &of_alice[..]].concat());
    eventually("alice may read", Duration::from_secs(60), || {
        let finished = kcat(&broker, alice, &read, "");
        (finished.status.success() && finished.out == "secret\n").then_some(())
    });
    kcat(&broker, alice, &["-P", "-t", &topic], "no\n").expect_failure();
    let output = acls(&["--list"]);
    assert!(output.contains("principal=User:alice, host=*, operation=READ"), "{output}");

    acls(&[&["--remove", "--force"], &of_alice[..]].concat());
    eventually("alice may not read any more", Duration::from_secs(60), || {
        (!kcat(&broker, alice, &read, "").status.success()).then_some(())
    });
    assert!(broker.log().contains("denied: Write on Topic"), "{}", broker.log());
}
