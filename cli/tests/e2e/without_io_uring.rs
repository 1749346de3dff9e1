//! Where io_uring is blocked, a node falls back to epoll and keeps its promises.
//!
//! Some tests of other modules run here again under a seccomp filter. `.ci/release epoll` runs all of them so.

use std::process::Command;
use std::time::Duration;

use crate::admin_port::get;
use crate::support::broker::{Broker, data_of, home, serve};
use crate::support::needs::is_left_to_slow_run;
use crate::support::process::run;
use crate::support::seccomp::{is_blocked_for_all, with_blocked};

const LIMIT: Duration = Duration::from_secs(60);

fn blocked(test: impl FnOnce() + Send) {
    with_blocked(libc::SYS_io_uring_setup, libc::EPERM, test);
}

/// Starts a node, checks that its metric and one log line name `backend`, and returns that line.
fn starts_on(backend: &str, settings: &[&str]) -> String {
    let mut broker = Broker::own(settings);
    let page = get(broker.admin(), "/metrics").body;
    let metrics: Vec<_> = page.lines().filter(|it| it.starts_with("odradek_io_backend")).collect();
    assert_eq!(metrics, [format!("odradek_io_backend{{backend=\"{backend}\"}} 1")]);
    assert!(broker.stop().success());
    only_line(&broker.log(), &format!("using {backend}"))
}

fn only_line(text: &str, part: &str) -> String {
    let lines: Vec<_> = text.lines().filter(|line| line.contains(part)).collect();
    assert_eq!(lines.len(), 1, "{text}");
    lines[0].to_owned()
}

#[test]
fn the_log_and_a_metric_name_the_backend() {
    starts_on(if is_blocked_for_all() { "epoll" } else { "io_uring" }, &[]);
    assert!(!starts_on("epoll", &["odradek.io=epoll"]).contains("WARN"));
    for (call, errno) in [
        (libc::SYS_io_uring_setup, libc::EPERM),
        (libc::SYS_io_uring_setup, libc::ENOSYS),
        (libc::SYS_io_uring_enter, libc::EPERM),
        (libc::SYS_io_uring_register, libc::EPERM),
    ] {
        with_blocked(call, errno, || {
            let line = starts_on("epoll", &[]);
            assert!(line.contains("seccomp"), "{line}");
        });
    }
}

#[test]
fn a_node_that_must_use_io_uring_exits_with_the_remedy() {
    blocked(|| {
        let home = home();
        let mut command = serve(&data_of(&home), "127.0.0.1:0");
        command.args(["--set", "odradek.io=io_uring"]);
        let finished = run(command, b"", LIMIT);
        assert_eq!(finished.status.code(), Some(5), "{}", finished.err);
        assert!(only_line(&finished.err, "seccomp").contains("odradek.io=auto"));
    });
}

#[test]
fn a_node_without_locked_memory_falls_back() {
    let home = home();
    let node = serve(&data_of(&home), "127.0.0.1:0");
    // The shell stops the node once it is ready.
    let script = r#"ulimit -l 0; exec 3< <(exec "$@"); head -1 <&3; kill $!; wait $!"#;
    let mut limited = Command::new("bash");
    limited.args(["-c", script, "bash"]).arg(node.get_program()).args(node.get_args());
    let finished = run(limited, b"", LIMIT);
    let cause = if is_blocked_for_all() { "seccomp" } else { "locked memory" };
    assert!(only_line(&finished.err, "using epoll").contains(cause), "{}", finished.err);
    assert!(finished.expect_success().starts_with("odradek ready on"));
}

#[test]
fn nothing_acknowledged_is_lost_or_doubled_by_kill_nine() {
    blocked(crate::kill_nine::nothing_acknowledged_is_lost_or_doubled);
}

/// Its short form is `nothing_acknowledged_is_lost_or_doubled_by_kill_nine`.
#[test]
fn nothing_acknowledged_is_lost_when_brokers_are_killed() {
    if is_left_to_slow_run() {
        return;
    }
    blocked(crate::kill_brokers::nothing_acknowledged_is_lost_when_brokers_are_killed);
}

/// The same test with io_uring always runs.
#[test]
fn transactions_outlive_a_killed_broker() {
    if is_left_to_slow_run() {
        return;
    }
    blocked(crate::librdkafka::transactions::open_and_decided_transactions_outlive_a_killed_broker);
}

#[test]
fn large_messages_pass() {
    blocked(crate::librdkafka::records::large_messages_pass_up_to_the_topics_limit);
}
