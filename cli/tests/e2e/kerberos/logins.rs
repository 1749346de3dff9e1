//! Clients log in, and ACLs apply to their short names.

use super::{
    AUTHORIZER, CLIENT, LIMIT, RULES, finish, jaas, kcat, keytab_config, server, single_node,
    with_keytab, with_tickets,
};
use crate::secure::little_workload;
use crate::support::broker::{binary, free_port, home};
use crate::support::java::Java;
use crate::support::kdc::{FOREIGN_REALM, Kdc, SERVICE};
use crate::support::needs::is_left_to_slow_run;
use crate::support::{eventually, process};

#[test]
fn kcat_reads_what_our_commands_write_with_a_keytab_or_a_ticket_cache() {
    let Some(kdc) = Kdc::start(&["alice"]) else { return };
    let node = single_node(&kdc, &[]);
    let at = server(&node);
    with_keytab(&kdc, "alice", &at, &["topic", "create", "orders"]).expect_success();
    with_keytab(&kdc, "alice", &at, &["produce", "orders"]).expect_success();
    with_tickets(&kdc, "alice", &at, &["produce", "orders"]).expect_success();
    let read = kcat(&kdc, "alice", &at, &["-C", "-t", "orders", "-e", "-q"]);
    assert_eq!(process::run(read, b"", LIMIT).expect_success(), "hello\nhello\n");
}

#[test]
fn our_commands_find_the_jaas_file_and_the_kdc_in_kafka_opts() {
    let Some(kdc) = Kdc::start(&["alice"]) else { return };
    let node = single_node(&kdc, &[]);
    let section = format!("KafkaClient {{\n{}\n}};\n", jaas("alice", &kdc.keytab("alice")));
    let file = kdc.write("jaas.conf", &section);
    let options = format!("-Djava.security.auth.login.config={file} {}", kdc.java_option());
    // Java ignores KRB5_CONFIG, so the option must win. This file names no KDC.
    let other = kdc.write("other.conf", "[libdefaults]\ndns_lookup_kdc = false\n");
    let config = kdc.write("client.properties", CLIENT);
    for arguments in [["kafka-topics", "--list"], ["topic", "list"]] {
        let mut command = kdc.command("nobody", binary());
        command.env("KRB5_CONFIG", &other).env("KAFKA_OPTS", &options);
        finish(command, &server(&node), &config, &arguments).expect_success();
    }
}

#[test]
fn perf_logs_in() {
    let Some(kdc) = Kdc::start(&["alice"]) else { return };
    let (node, dir) = (single_node(&kdc, &[]), home());
    let mut command = kdc.command("nobody", binary());
    command.args(["perf", "run", &little_workload(dir.path()), "-q"]);
    command.args([
        "--bootstrap",
        &server(&node),
        "--command-config",
        &keytab_config(&kdc, "alice"),
    ]);
    process::run(command, b"", LIMIT).expect_success();
}

/// Java skips the mutual step, unlike the other clients.
#[test]
fn java_logs_in() {
    let Some(java) = Java::get() else { return };
    let Some(kdc) = Kdc::start(&["alice"]) else { return };
    let node = single_node(&kdc, &[AUTHORIZER, "super.users=User:alice"]);
    let (at, config) = (server(&node), keytab_config(&kdc, "alice"));
    let create =
        ["--bootstrap-server", &at, "--command-config", &config, "--create", "--topic", "orders"];
    let java = java.with_option(kdc.java_option());
    let output = java.run("org.apache.kafka.tools.TopicCommand", &create);
    assert!(output.contains("Created topic orders"), "{output}");
}

#[test]
fn java_re_authenticates_and_stays_connected() {
    if is_left_to_slow_run() {
        return;
    }
    let Some(java) = Java::get() else { return };
    let Some(kdc) = Kdc::start(&["alice"]) else { return };
    let node = single_node(&kdc, &["connections.max.reauth.ms=2500"]);
    let (at, config) = (server(&node), keytab_config(&kdc, "alice"));
    let mut arguments = vec!["--bootstrap-server", &at, "--command-config", &config];
    arguments.extend(["--topic", "renewed", "--num-records", "100", "--throughput", "10"]);
    arguments.extend(["--record-size", "10", "--print-metrics"]);
    let java = java.with_option(kdc.java_option());
    let output = java.run("org.apache.kafka.tools.ProducerPerformance", &arguments);
    assert!(output.contains("100 records sent"), "{output}");
    let count = |name: &str| -> Option<u32> {
        let value = output.lines().find(|line| line.contains(name))?.rsplit(' ').next()?;
        value.split(['.', ',']).next()?.parse().ok()
    };
    assert!(count("successful-reauthentication-total") > Some(0), "{output}");
    assert_eq!(count("failed-reauthentication-total"), Some(0), "{output}");
}

#[test]
fn acls_apply_to_the_name_that_the_first_matching_rule_gives() {
    let foreigner = format!("Carol@{FOREIGN_REALM}");
    let users = ["admin", "alice", "alice/laptop", "app-shop/host", &foreigner, "eve"];
    let Some(kdc) = Kdc::start(&users) else { return };
    let rules = format!(
        "{RULES}=RULE:[2:$1](app-.*)s/app-//,RULE:[1:$1@$0](.*@{FOREIGN_REALM})s/@.*//L,DEFAULT"
    );
    let node = single_node(&kdc, &[AUTHORIZER, "super.users=User:admin", &rules]);
    let run = |user: &str, arguments: &[&str]| with_tickets(&kdc, user, &server(&node), arguments);
    let names = ["alice", "shop", "carol"];
    for name in names {
        let resource = format!("topic:{name}");
        run("admin", &["acl", "allow", name, "produce", &resource]).expect_success();
        run("admin", &["topic", "create", name]).expect_success();
    }
    for (user, own) in users[1..].iter().zip(["alice", "alice", "shop", "carol", ""]) {
        let topics = run(user, &["kafka-topics", "--list"]).expect_success();
        assert_eq!(topics.trim(), own, "the topics of {user}");
    }
    run("alice", &["produce", "alice"]).expect_success();
    run("eve", &["produce", "alice"]).expect_failure();
}

#[test]
fn with_the_manuals_rule_another_clusters_broker_has_no_rights_between_the_nodes() {
    let Some(kdc) = Kdc::start(&["kafka/elsewhere"]) else { return };
    let node = single_node(&kdc, &[AUTHORIZER, super::OWN_HOSTS, "super.users=User:cluster-node"]);
    let run = |user: &str, arguments: &[&str]| with_keytab(&kdc, user, &server(&node), arguments);
    run(SERVICE, &["topic", "create", "own"]).expect_success();
    let listed = run("kafka/elsewhere", &["kafka-topics", "--list"]).expect_success();
    assert_eq!(listed.trim(), "");
    run("kafka/elsewhere", &["topic", "create", "other"]).expect_failure();
}

#[test]
fn the_brokers_of_another_cluster_are_no_super_users_at_a_listener_for_clients() {
    let Some(kdc) = Kdc::start(&["kafka/elsewhere", "app/elsewhere"]) else { return };
    let [outside, inside] = [(); 2].map(|()| free_port());
    let listeners = |host: &str| format!("SASL_PLAINTEXT://{host}:{outside},IN://{host}:{inside}");
    let own = jaas(SERVICE, &kdc.keytab(SERVICE));
    let settings = [
        AUTHORIZER,
        "super.users=User:kafka;User:cluster-node",
        &format!("listeners={}", listeners("127.0.0.1")),
        &format!("advertised.listeners={}", listeners("localhost")),
        "listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,IN:SASL_PLAINTEXT",
        "inter.broker.listener.name=IN",
        &format!("listener.name.in.gssapi.sasl.jaas.config={own}"),
    ];
    // With the rule, as during the move to it, `kafka` is no longer the nodes' own name.
    for rule in [&[][..], &[super::OWN_HOSTS]] {
        let node = single_node(&kdc, &[&settings[..], rule].concat());
        let list = |user: &str| {
            with_keytab(&kdc, user, &format!("localhost:{outside}"), &["topic", "list"])
        };
        list(SERVICE).expect_success();
        list("app/elsewhere").expect_success();
        list("kafka/elsewhere").expect_failure();
        let why = "no node has the host";
        eventually(why, LIMIT, || node.log().contains(why).then_some(()));
    }
}
