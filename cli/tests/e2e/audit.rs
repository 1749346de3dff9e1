//! What the broker logs about the actions and permissions of users.

use std::process::Command;
use std::time::Duration;

use crate::logins::guarded;
use crate::support::broker::{Broker, binary, free_port};
use crate::support::process::{self, Finished};

/// Runs an `odradek` command, authenticated with SASL PLAIN.
fn odradek(broker: &Broker, (user, password): (&str, &str), arguments: &[&str]) -> Finished {
    let mut command = Command::new(binary());
    command.args(arguments).args(["--bootstrap-server", broker.address(), "--user", user]);
    command.args(["--sasl-mechanism", "PLAIN"]).env("ODRADEK_PASSWORD", password);
    process::run(command, b"", Duration::from_secs(60))
}

#[test]
fn the_log_says_who_does_what_and_does_not_overflow() {
    const OFTEN: usize = 40;
    let broker = guarded(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:admin",
        // Use one core, because each core has its own rate limits.
        "cores.count=1",
    ]);
    let lines = |of: &[&str]| {
        let log = broker.log();
        log.lines().filter(|line| of.iter().all(|part| line.contains(part))).count()
    };
    odradek(&broker, ("admin", "boss"), &["topic", "create", "orders"]).expect_success();
    assert_eq!(lines(&["principal=User:admin", "peer=127.0.0.1:", "allowed: Create on"]), 1);
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                for _ in 0..OFTEN / 4 {
                    let create = ["topic", "create", "secrets"];
                    odradek(&broker, ("alice", "hers"), &create).expect_failure();
                    odradek(&broker, ("eve", "guess"), &["topic", "list"]).expect_failure();
                }
            });
        }
    });
    let denied = lines(&["principal=User:alice", "peer=127.0.0.1:", "denied: Create on"]);
    let failed = lines(&["could not log in as \"eve\" by PLAIN", "peer=127.0.0.1:"]);
    for (what, logged) in [("denials", denied), ("failed logins", failed)] {
        assert!((10..OFTEN).contains(&logged), "{logged} {what} of {OFTEN} are in the log");
    }
    assert!(!broker.log().contains("guess"), "no password is logged");
    assert_eq!(lines(&["may do everything"]), 0);
}

#[test]
fn who_lets_everybody_in_is_warned() {
    const WARNING: &str = "anyone who reaches this listener may do everything";
    let port = free_port();
    let broker = Broker::own(&[
        &format!("listeners=PLAINTEXT://0.0.0.0:{port}"),
        &format!("advertised.listeners=PLAINTEXT://127.0.0.1:{port}"),
    ]);
    assert!(broker.log().contains(WARNING), "{}", broker.log());
    assert!(!Broker::own(&[]).log().contains(WARNING), "it listens to this machine alone");
}
