//! Three nodes switch to mutual TLS, and to SASL at the controllers, in rolling restarts, with the
//! certificates of `odradek secure init`.

use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use crate::kill_nine::{Load, verify};
use crate::replicas::{create, in_sync};
use crate::support::broker::{self, Broker, binary, free_port};
use crate::support::process;

const LIMIT: Duration = Duration::from_secs(60);
const LOGIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required \
    username=\"node\" password=\"theirs\" user_node=\"theirs\";";

/// Each node's ports: for clients, for brokers, and an open and an authenticated one for
/// controllers.
type Ports = [[u16; 4]; 3];

fn settings(dir: &Path, ports: &Ports, place: usize) -> Vec<String> {
    let [outside, inside, open, guarded] = ports[place];
    let node = place + 1;
    let file = |name: &str| dir.join(name).display().to_string();
    vec![
        format!("node.id={node}"),
        "cluster.id=AAAAAAAAAAAAAAAAAAAAAg".to_owned(),
        format!(
            "listeners=OUTSIDE://127.0.0.1:{outside},INSIDE://127.0.0.1:{inside},\
             OPEN://127.0.0.1:{open},GUARDED://127.0.0.1:{guarded}"
        ),
        "listener.security.protocol.map=\
         OUTSIDE:PLAINTEXT,INSIDE:SSL,OPEN:PLAINTEXT,GUARDED:SASL_SSL"
            .to_owned(),
        format!("ssl.keystore.location={}", file(&format!("node{node}.pem"))),
        format!("ssl.truststore.location={}", file("ca.pem")),
        "ssl.client.auth=required".to_owned(),
        "listener.name.guarded.ssl.client.auth=required".to_owned(),
        "sasl.enabled.mechanisms=PLAIN".to_owned(),
        "sasl.mechanism.controller.protocol=PLAIN".to_owned(),
        format!("listener.name.guarded.plain.sasl.jaas.config={LOGIN}"),
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned(),
        "allow.everyone.if.no.acl.found=true".to_owned(),
        "ssl.principal.mapping.rules=RULE:^CN=node.,OU=.*$/node/".to_owned(),
        "super.users=User:node".to_owned(),
    ]
}

/// The settings that choose the inter-broker and controller listeners.
fn ways(ports: &Ports, between: &str, controllers: &str, port: usize) -> [String; 3] {
    let voters = (1..).zip(ports).map(|(id, ports)| format!("{id}@127.0.0.1:{}", ports[port]));
    [
        format!("inter.broker.listener.name={between}"),
        format!("controller.listener.names={controllers}"),
        format!("controller.quorum.voters={}", voters.collect::<Vec<_>>().join(",")),
    ]
}

fn own(home: tempfile::TempDir, settings: &[String]) -> Broker {
    Broker::on(home, &settings.iter().map(String::as_str).collect::<Vec<_>>())
}

fn odradek(arguments: &[&str]) -> process::Finished {
    let mut command = Command::new(binary());
    command.args(arguments);
    process::run(command, b"", LIMIT)
}

#[test]
fn a_cluster_turns_to_tls_while_it_serves() {
    let home = broker::home();
    let dir = home.path().join("secure");
    let name = dir.display().to_string();
    odradek(&["secure", "init", &name, "node1", "node2"]).expect_success();
    odradek(&["secure", "node", &name, "node3"]).expect_success();
    let ports: Ports = [(); 3].map(|()| [(); 4].map(|()| free_port()));
    let open = ways(&ports, "OUTSIDE", "OPEN,GUARDED", 2);
    let guarded = ways(&ports, "INSIDE", "GUARDED,OPEN", 3);
    let start = |place| {
        // The first voters have no logins, and no ACL can admit them yet.
        let first = vec!["super.users=User:node;User:ANONYMOUS".to_owned()];
        let settings = [settings(&dir, &ports, place), open.to_vec(), first].concat();
        thread::spawn(move || own(broker::home(), &settings))
    };
    let starting: Vec<_> = (0..3).map(start).collect();
    let nodes: Vec<Broker> =
        starting.into_iter().map(|node| node.join().expect("it starts")).collect();
    let all = ports.map(|[port, ..]| format!("127.0.0.1:{port}")).join(",");
    create(&all, "kept", 3);
    let mut load = Load::new(&all, "kept", "16384");
    load.run_for(Duration::from_millis(200));
    let again = |(place, node): (usize, Broker)| {
        let settings = [settings(&dir, &ports, place), guarded.to_vec()].concat();
        let node = own(node.stop_for_home(), &settings);
        load.run_for(Duration::from_millis(100));
        in_sync(&all, "kept", 3);
        node
    };
    let nodes: Vec<Broker> = nodes.into_iter().enumerate().map(again).collect();

    // From here on only super users, identified by certificate, may send inter-broker requests.
    let first = ["--bootstrap-server", nodes[0].address()];
    let rule = ["acl", "allow", "nobody", "cluster-action", "cluster"];
    odradek(&[&rule[..], &first].concat()).expect_success();
    load.run_for(Duration::from_millis(200));
    load.finish();
    in_sync(&all, "kept", 3);
    verify(&all, "kept", &load);

    let inside = format!("127.0.0.1:{}", ports[0][1]);
    let ca = dir.join("ca.pem").display().to_string();
    let stranger = ["topic", "list", "--bootstrap-server", &inside, "--ca", &ca];
    odradek(&stranger).expect_failure();
    let node = dir.join("node2.pem").display().to_string();
    odradek(&[&stranger[..], &["--cert", &node]].concat()).expect_success();
}
