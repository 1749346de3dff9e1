//! Sources that cannot be copied. Each shows with its cause, and no secret is shown or logged.

use std::fs;
use std::path::Path;

use super::{NO_CONSOLE, at, await_committed, fails, succeeds};
use crate::logins::guarded;
use crate::support::broker::{Broker, free_port, home};

const WRONG_PASSWORD: &str = "not-her-password";

fn write_login(file: &Path, source: &Broker, user: &str, password: &str) {
    let text = format!(
        "bootstrap.servers={}\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
         sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
         username=\"{user}\" password=\"{password}\";\n",
        source.address()
    );
    fs::write(file, text).expect("a writable home");
}

#[test]
fn a_source_that_cannot_be_copied_shows_its_cause() {
    let files = home();
    let copy =
        Broker::own(&[NO_CONSOLE, &format!("odradek.mirror.dir={}", files.path().display())]);
    let closed = format!("127.0.0.1:{}", free_port());
    fails(&copy, &format!("mirror create down --from {closed}"), &[&closed, "keeps trying"]);
    fails(&copy, &format!("mirror create own --from {}", copy.address()), &["this cluster"]);
    fails(&copy, "mirror create bare", &["bare.properties"]);
    for (line, warning) in [
        ("mirror recover down --execute --timeout 0", "odradek mirror describe down -b "),
        ("mirror alter down --set acls.include=.*", "this cluster has no authorizer"),
    ] {
        let finished = at(&copy, line, "");
        assert!(finished.status.success() && finished.err.contains(warning), "{}", finished.err);
    }
    for name in ["down", "own", "bare"] {
        succeeds(&copy, &format!("mirror delete {name}"), &["Deleted"]);
    }
    fails(&copy, "mirror stop down", &["no mirror \"down\"", "against the copy"]);

    let source = guarded(&[
        NO_CONSOLE,
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:admin",
    ]);
    let admin = files.path().join("admin.client");
    write_login(&admin, &source, "admin", "boss");
    let as_admin = |line: &str, input| {
        at(&source, &format!("{line} --command-config {}", admin.display()), input).expect_success()
    };
    for topic in ["open", "secret"] {
        as_admin(&format!("produce {topic}"), "a\n");
        as_admin(&format!("acl allow alice describe-configs topic:{topic}"), "");
        as_admin(&format!("acl allow alice describe topic:{topic}"), "");
    }
    as_admin("acl allow alice consume topic:open", "");
    let file = files.path().join("east.properties");
    write_login(&file, &source, "alice", WRONG_PASSWORD);
    let mut shown = fails(&copy, "mirror create east", &["does not work yet", "login"]);
    shown += &fails(
        &copy,
        &format!("mirror alter east --set sasl.password={WRONG_PASSWORD}"),
        &["file"],
    );
    shown += &at(&copy, "mirror describe --json", "").out;

    // The brokers read the corrected file without a restart, and the denied topic holds up no other.
    write_login(&file, &source, "alice", "hers");
    await_committed(&copy, "open", "a\n");
    shown += &fails(&copy, "mirror create east", &["1 topic", "denies topic secret"]);
    shown += &at(&copy, "status", "").out;
    shown += &copy.log();
    assert!(!shown.contains(WRONG_PASSWORD) && !shown.contains("\"hers\""), "{shown}");
}
