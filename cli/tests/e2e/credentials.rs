//! Our commands with principals in Kafka's form (`User:anna`), and with SASL sessions that expire.

use std::assert_matches;
use std::io::Write as _;
use std::process::Command;
use std::thread;
use std::time::Duration;

use crate::logins::guarded;
use crate::support::broker::{Broker, binary};
use crate::support::eventually;
use crate::support::process::{self, Finished};
use crate::support::raw::{self, Bytes, Met};

const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

fn odradek(address: &str, line: &str, input: &str) -> Finished {
    let mut command = Command::new(binary());
    command.args(line.split(' ')).args(["--bootstrap-server", address]);
    command.env("ODRADEK_PASSWORD", "boss");
    process::run(command, input.as_bytes(), Duration::from_secs(60))
}

#[test]
fn an_acl_with_the_prefix_twice_is_reported_listed_and_removed() {
    let mut broker = Broker::own(&[AUTHORIZER, "super.users=User:ANONYMOUS"]);
    // CreateAcls: deny reading the topic.
    let entry = Bytes::new().i32(1).i8(2).string("wages").i8(3).string("User:User:anna");
    let request = entry.string("*").i8(3).i8(2).request(30, 1, false);
    assert_matches!(raw::meet(broker.socket_address(), &request, raw::LIMIT), Met::Responded(_));
    broker.kill();
    broker.restart();
    assert!(broker.log().contains("an ACL names User:User:anna"), "{}", broker.log());

    let run = |line: &str| odradek(broker.address(), line, "hers\n");
    let listed = run("acl list");
    assert!(listed.err.contains("prefix twice"), "{}", listed.err);
    assert!(listed.expect_success().contains("User:User:anna"));
    run("acl deny User:anna read topic:wages").expect_success();
    run("acl remove User:User:anna read topic:wages").expect_success();
    eventually("only the right denial is left", raw::LIMIT, || {
        let listed = run("acl list User:anna").expect_success();
        (listed.contains("anna") && !listed.contains("User:")).then_some(())
    });

    run("user set User:anna").expect_success();
    run("quota set user:User:anna produce=1MiB").expect_success();
    eventually("both are anna's", raw::LIMIT, || {
        let listed = run("user list").expect_success() + &run("quota list").expect_success();
        (listed.matches("anna").count() == 2 && !listed.contains("User:")).then_some(())
    });
    run("user remove User:anna").expect_success();
    run("quota remove User:anna").expect_success();
}

#[test]
fn commands_log_in_again_and_a_client_that_does_not_is_cut_off() {
    let broker = guarded(&["connections.max.reauth.ms=2000"]);
    let address = broker.address();
    let run = |line: &str, input: &str| {
        odradek(address, &format!("{line} --user admin --sasl-mechanism PLAIN"), input)
    };
    run("topic create late", "").expect_success();
    let mut idle = raw::connect(broker.socket_address());
    let mut request = |frame: Vec<u8>| {
        idle.write_all(&frame).expect("an open socket");
        raw::read_frame(&mut idle, raw::LIMIT)
    };
    let login = b"\0admin\0boss";
    request(Bytes::new().string("PLAIN").request(17, 1, false));
    request(Bytes::new().i32(11).raw(login).request(36, 1, false));
    let metadata = || Bytes::new().i32(0).request(3, 1, false);
    assert_matches!(request(metadata()), Met::Responded(_));

    let read = thread::scope(|scope| {
        let reader = scope.spawn(|| run("consume late --from-beginning -n 1", ""));
        thread::sleep(Duration::from_secs(4));
        run("produce late", "one\n").expect_success();
        reader.join().expect("it ends")
    });
    let ended = "did not log in again before its login ended";
    assert!(!broker.log().contains(ended), "{}", broker.log());
    assert_eq!(read.expect_success(), "one\n");

    assert_matches!(request(metadata()), Met::Closed);
    eventually(ended, raw::LIMIT, || broker.log().contains(ended).then_some(()));
}
