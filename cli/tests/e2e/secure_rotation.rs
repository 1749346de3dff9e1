//! Replaces the admin's password and the CA of a cluster from `odradek secure`, and upgrades the settings of
//! version 0.3, as the manual's page on security describes.

use std::fs;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use tempfile::TempDir;

use crate::secure::{odradek, settings_of};
use crate::support::broker::{self, Broker};
use crate::support::eventually;
use crate::support::needs::is_slow_run;
use crate::support::process::Finished;

const LIMIT: Duration = Duration::from_secs(60);
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

/// The directory of `odradek secure`, from which the nodes read their certificates too.
struct Site {
    home: TempDir,
    hosts: &'static [&'static str],
    port: u16,
}

impl Site {
    fn new(hosts: &'static [&'static str]) -> Self {
        let site = Self { home: broker::home(), hosts, port: broker::free_port_pair() };
        site.secure("init", &[hosts, &["--port", &site.port.to_string()]].concat())
            .expect_success();
        site
    }

    /// The same directory as version 0.3 wrote it.
    fn of_0_3(hosts: &'static [&'static str]) -> Self {
        let site = Self::new(hosts);
        let login = format!("{PLAIN} username=\"admin\" password=\"old\"");
        let edit = |name: &str, added: &str| {
            let text = fs::read_to_string(site.file(name)).expect("made");
            let is_new = |line: &str| {
                ["sasl.", "odradek.node", "initial", "super."].iter().any(|it| line.contains(it))
            };
            let kept: Vec<_> = text.lines().filter(|line| !is_new(line)).collect();
            fs::write(site.file(name), format!("{}\n{added}\n", kept.join("\n")))
                .expect("writable");
        };
        edit("admin.properties", &format!("sasl.mechanism=PLAIN\nsasl.jaas.config={login};"));
        let of_node = format!(
            "sasl.enabled.mechanisms=SCRAM-SHA-512,SCRAM-SHA-256,PLAIN\nsuper.users=User:admin\n\
             sasl.mechanism.inter.broker.protocol=PLAIN\nsasl.mechanism.controller.protocol=PLAIN\n\
             listener.name.controller.sasl.enabled.mechanisms=PLAIN\n\
             listener.name.sasl_ssl.plain.sasl.jaas.config={login} user_admin=\"old\";\n\
             listener.name.controller.plain.sasl.jaas.config={login} user_admin=\"old\";"
        );
        for host in hosts {
            edit(&format!("{host}.properties"), &of_node);
            site.secure("node", &[host]).expect_success();
        }
        site
    }

    fn file(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn secure(&self, command: &str, more: &[&str]) -> Finished {
        let dir = self.home.path().display().to_string();
        odradek(&[&["secure", command, &dir], more].concat(), None, "")
    }

    fn start(&self, node: usize, home: TempDir) -> Broker {
        let settings = settings_of(self.home.path(), self.hosts[node]);
        Broker::on(home, &settings.iter().map(String::as_str).collect::<Vec<_>>())
    }

    /// Keeps a copy of the admin's present file under this name.
    fn keep_login(&self, name: &str) {
        fs::copy(self.file("admin.properties"), self.file(name)).expect("copied");
    }

    /// Runs a command with the login in this file.
    fn run(&self, login: &str, line: &str, input: &str) -> Finished {
        let servers: Vec<_> = self.hosts.iter().map(|it| format!("{it}:{}", self.port)).collect();
        let (servers, login) = (servers.join(","), self.file(login).display().to_string());
        let words = line.split(' ').chain(["-b", &servers, "--command-config", &login]);
        odradek(&words.collect::<Vec<_>>(), None, input)
    }

    fn admin(&self, line: &str, input: &str) -> Finished {
        self.run("admin.properties", line, input)
    }

    /// Writes a login by a copy of the first node's present certificate.
    fn keep_certificate(&self, name: &str) {
        let (pem, ca) = (self.file(&format!("{name}.pem")), self.file("ca.pem"));
        fs::copy(self.file(&format!("{}.pem", self.hosts[0])), &pem).expect("copied");
        let text = format!(
            "security.protocol=SASL_SSL\nsasl.mechanism=EXTERNAL\nssl.keystore.location={}\n\
             ssl.truststore.location={}\n",
            pem.display(),
            ca.display()
        );
        fs::write(self.file(name), text).expect("writable");
    }
}

#[test]
fn a_single_broker_of_0_3_gets_rid_of_its_password_and_its_ca() {
    let site = Site::of_0_3(&["127.0.0.1"]);
    let node = site.start(0, broker::home());
    site.keep_login("first");
    assert!(site.admin("status --json", "").out.contains("admin-password"));
    let set = site.admin("user set admin", "another\n");
    assert!(set.err.contains("admin can still log in by PLAIN"), "{}", set.err);
    assert!(site.admin("user remove admin", "").expect_failure().contains("can still log in"));
    assert!(site.secure("admin", &[]).expect_failure().contains("secure upgrade"));
    assert!(site.secure("upgrade", &[]).expect_success().contains("round 3 of 3"));
    let node = site.start(0, node.stop_for_home());
    assert!(site.secure("upgrade", &[]).expect_success().contains("complete"));
    site.run("first", "topic list", "").expect_failure();

    // A restart takes less time than the node needs to notice a changed file.
    site.keep_certificate("stolen");
    let node = ["add", "switch", "drop"].iter().fold(node, |node, step| {
        site.run("stolen", "topic list", "").expect_success();
        site.secure("ca", &[step]).expect_success();
        site.start(0, node.stop_for_home())
    });
    site.run("stolen", "topic list", "").expect_failure();
    assert!(node.log().contains("add the CA that signed it"), "{}", node.log());
    assert!(!site.admin("status --json", "").out.contains("admin-password"));
}

#[test]
fn the_first_password_of_the_admin_never_comes_back() {
    let site = Site::new(&["127.0.0.1"]);
    // The broker has run without logins before.
    let mut node = site.start(0, Broker::own(&[]).stop_for_home());
    site.keep_login("first");
    let denied = site.admin("acl deny admin delete topic:keep", "").expect_failure();
    assert!(denied.contains("admin is a super user of broker 1"), "{denied}");
    assert_eq!(site.admin("user remove admin", "").expect_success(), "Removed user admin.\n");
    for has_new_password in [false, true] {
        if has_new_password {
            site.secure("admin", &[]).expect_success();
        }
        // The node starts with the settings of its first start.
        node.kill();
        node.restart();
        site.run("first", "topic list", "").expect_failure();
        assert_eq!(site.admin("topic list", "").status.success(), has_new_password);
    }
}

/// The two tests above are its short form.
#[test]
fn a_cluster_of_0_3_gets_rid_of_its_password_and_its_ca_under_load() {
    if !is_slow_run() {
        return;
    }
    let site = &Site::of_0_3(&["127.0.0.11", "127.0.0.12", "127.0.0.13"]);
    let mut nodes: Vec<Broker> = thread::scope(|scope| {
        let starting = [0, 1, 2].map(|it| scope.spawn(move || site.start(it, broker::home())));
        starting.map(|node| node.join().expect("it starts")).into()
    });
    site.keep_login("first");
    for line in [
        "status --wait 60 --voters 3",
        "topic create t --partitions 3",
        "acl allow shop produce topic:t",
    ] {
        site.admin(line, "").expect_success();
    }
    site.admin("user set shop", "its\n").expect_success();
    let shop = format!(
        "security.protocol=SASL_SSL\nssl.truststore.location={}\nsasl.mechanism=SCRAM-SHA-512\n\
         sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
         username=\"shop\" password=\"its\";",
        site.file("ca.pem").display()
    );
    fs::write(site.file("shop"), shop).expect("writable");
    let written = thread::scope(|scope| {
        let changes = scope.spawn(|| replace_everything(site, &mut nodes));
        let mut written = 0;
        while !changes.is_finished() {
            site.run("shop", "produce t", "a\nb\nc\n").expect_success();
            written += 3;
            thread::sleep(Duration::from_millis(200));
        }
        written
    });
    let read = site.admin("consume t --from-beginning --exit-at-end", "").expect_success();
    assert_eq!(read.lines().count(), written);
}

fn replace_everything(site: &Site, nodes: &mut Vec<Broker>) {
    for round in 1..=3 {
        let said = site.secure("upgrade", &[]).expect_success();
        assert!(said.contains(&format!("round {round} of 3")), "{said}");
        for node in 0..3 {
            let home = nodes.remove(0).stop_for_home();
            nodes.push(site.start(node, home));
            site.admin("status --wait 60", "").expect_success();
        }
    }
    site.run("first", "topic list", "").expect_failure();
    site.secure("admin", &[]).expect_success();
    site.keep_certificate("stolen");
    for step in ["add", "switch", "drop"] {
        site.secure("ca", &[step]).expect_success();
    }
    eventually("every node has closed the connections of the old CA", LIMIT, || {
        nodes.iter().all(|it| it.log().contains("the changed trust store rejects")).then_some(())
    });
    site.run("stolen", "topic list", "").expect_failure();
    site.admin("status --wait 60", "").expect_success();
}
