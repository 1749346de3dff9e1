//! `odradek secure upgrade`: takes the admin's password out of the settings that version 0.3 wrote, with which the
//! nodes log in as the admin. The running nodes report which round is next, so none can be skipped.
//!
//! | round | nodes accept | nodes log in by | the admin logs in by |
//! |---|---|---|---|
//! | 1 | the old password and certificates | the old password | the old password |
//! | 2 | the old password and certificates | certificates | SCRAM, with a new password |
//! | 3 | certificates | certificates | SCRAM |

use anyhow::{Context, Result, bail, ensure};
use config::tls::NODE_SUBJECT;
use operations::survey::Survey;

use super::certificates::{Authority, new_subject};
use super::directory::{Directory, PLAIN_USERS, Properties, subject_key};
use super::{CA_KEY, admin, settings};

pub(super) fn run(dir: &Directory) -> Result<()> {
    let access = admin::as_admin(dir)?;
    let survey = admin::survey(&access)?;
    let Some(needed) = next_round(&survey)? else {
        println!("No node has the admin's password in its settings, so the upgrade is complete.");
        return Ok(());
    };
    // A single node logs in nowhere.
    let round = if survey.cluster.nodes.len() == 1 { ROUNDS } else { needed };
    let subject = match dir.subject() {
        None if needed == 1 => new_subject(),
        found => found.with_context(|| {
            format!(
                "the files here lack {NODE_SUBJECT}; copy the nodes' present settings back here"
            )
        })?,
    };
    if needed == 1 {
        let authority = Authority::read(&dir.path, CA_KEY)?;
        dir.hosts().iter().try_for_each(|it| authority.certify(&dir.path, it, Some(&subject)))?;
    }
    if round > 1 && dir.admin()?.get("sasl.mechanism").as_deref() == Some("PLAIN") {
        admin::replace_password(dir, &access)?;
    }
    for mut node in dir.nodes.iter().cloned() {
        if node.has_admins_password() {
            edit(&mut node, round, &subject)?;
            node.save()?;
        }
        println!("{}: settings for round {round} of {ROUNDS}", node.path.display());
    }
    let files = if needed == 1 { "its settings and its certificate" } else { "its settings" };
    println!(
        "\nFor one node after the other: copy {files} to it, and restart it between these two commands.\n\n  \
         odradek node may-stop ID --wait\n  odradek status --wait\n\nThen run this command again."
    );
    if round == ROUNDS {
        println!(
            "This round ends the admin's old password, so first move its last users to the new one."
        );
    }
    Ok(())
}

/// The earliest round that a node still needs.
fn next_round(survey: &Survey) -> Result<Option<i8>> {
    let mut rounds = Vec::new();
    for id in survey.cluster.nodes.iter().map(|it| it.id) {
        let facts = match survey.nodes.get(&id) {
            Some(Ok(facts)) => facts,
            Some(Err(missing)) => bail!("node {id} {missing}; start it, or remove it, first"),
            None => bail!("node {id} has no known address; start it, or remove it, first"),
        };
        ensure!(
            facts.node.secure_round >= 0,
            "node {id} runs Odradek 0.3 or Kafka; upgrade it first"
        );
        rounds.push(facts.node.secure_round);
    }
    Ok(rounds.into_iter().filter(|round| *round > 0).min())
}

/// Brings a node's settings to their state in this round, from that of any earlier one.
fn edit(node: &mut Properties, round: i8, subject: &str) -> Result<()> {
    let controller =
        node.get("controller.listener.names").unwrap_or_else(|| "CONTROLLER".to_owned());
    let controller = controller.split(',').next().unwrap_or_default().trim().to_ascii_lowercase();
    node.set(&subject_key("SASL_SSL"), Some(subject));
    node.set(&subject_key(&controller), Some(subject));
    let (user, supers) = (format!("User:{subject}"), node.get("super.users").unwrap_or_default());
    if !supers.split(';').any(|it| it.trim() == user) {
        node.set("super.users", Some(&format!("{supers};{user}")));
    }
    let mechanism = if round == 1 { "PLAIN" } else { "EXTERNAL" };
    node.set("sasl.mechanism.inter.broker.protocol", Some(mechanism));
    node.set("sasl.mechanism.controller.protocol", Some(mechanism));
    let offered = if round < ROUNDS { "PLAIN,SCRAM-SHA-512" } else { "SCRAM-SHA-512" };
    node.set(&format!("listener.name.{controller}.sasl.enabled.mechanisms"), Some(offered));
    if round < ROUNDS {
        return Ok(());
    }
    node.set(&format!("listener.name.{controller}.plain.sasl.jaas.config"), None);
    let line = node.get(PLAIN_USERS).unwrap_or_default();
    let line = ["username", "password", "user_admin"].into_iter().fold(line, without_option);
    node.set(PLAIN_USERS, Some(&line));
    let path = node.path.display();
    ensure!(
        !node.has_admins_password(),
        "{path}: write the password of user_admin in double quotes"
    );
    if !line.contains("user_") {
        let offered = node.get(OFFERED).unwrap_or_default();
        let others: Vec<_> =
            offered.split(',').map(str::trim).filter(|it| *it != "PLAIN").collect();
        node.set(OFFERED, Some(&others.join(",")));
    }
    node.text = COMMENTS.iter().fold(node.text.clone(), |text, (old, new)| text.replace(old, new));
    Ok(())
}

/// A JAAS line without its option `name="…"`.
fn without_option(line: String, name: &str) -> String {
    let Some((before, rest)) = line.split_once(&format!(" {name}=\"")) else { return line };
    let mut is_escaped = false;
    let end = rest.find(|it| {
        let ends = it == '"' && !is_escaped;
        is_escaped = it == '\\' && !is_escaped;
        ends
    });
    end.map_or_else(|| line.clone(), |end| format!("{before}{}", &rest[end + 1..]))
}

const ROUNDS: i8 = 3;
const OFFERED: &str = "sasl.enabled.mechanisms";
/// The comments of version 0.3 that the last round outdates.
const COMMENTS: [(&str, &str); 3] = [
    (" They hold the admin's password, so keep them secret.", ""),
    ("Nodes log in to each other as the user admin.", settings::BY_CERTIFICATE),
    ("and the admin's password", "and a login"),
];

#[cfg(test)]
mod tests {
    use config::Config;
    use config::logins::MechanismKind;

    use super::*;

    /// A node's settings as version 0.3 wrote them, with a setting that an operator has added.
    const OLD: &str = r#"# `odradek secure` wrote these settings for one node. They hold the admin's password, so keep them secret.
listeners=SASL_SSL://:9093
advertised.listeners=SASL_SSL://a:9093
inter.broker.listener.name=SASL_SSL
controller.listener.names=CONTROLLER
ssl.keystore.location=/etc/odradek/a.pem
ssl.truststore.location=/etc/odradek/ca.pem
sasl.enabled.mechanisms=SCRAM-SHA-512,SCRAM-SHA-256,PLAIN
listener.name.sasl_ssl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="zebra" user_admin="zebra";
sasl.mechanism.inter.broker.protocol=PLAIN
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin
sasl.mechanism.controller.protocol=PLAIN
listener.name.controller.ssl.client.auth=required
listener.name.controller.sasl.enabled.mechanisms=PLAIN
listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="zebra" user_admin="zebra";
odradek.join=b:9093
num.partitions=7
"#;

    fn load(node: &Properties) -> Config {
        node.save().expect("a writable directory");
        Config::builder().file(&node.path).build().expect("valid")
    }

    #[test]
    fn each_round_accepts_the_logins_of_the_rounds_beside_it() {
        let home = tempfile::tempdir().expect("a directory");
        let mut node = Properties { path: home.path().join("a.properties"), text: OLD.to_owned() };
        for round in [1, 1, 2, 3] {
            edit(&mut node, round, "OU=n").expect("edited");
            let config = load(&node);
            for (name, own) in
                [("SASL_SSL", config.to_brokers()), ("CONTROLLER", config.to_controllers())]
            {
                let mechanism = own.login.as_ref().expect("it logs in").mechanism;
                assert_eq!(mechanism == MechanismKind::External, round > 1);
                assert_eq!(config.tls(name).expect("TLS").node_subject.as_deref(), Some("OU=n"));
                assert_eq!(
                    config.logins(name).expect("SASL").users.contains_key("admin"),
                    round < 3
                );
            }
            assert_eq!((&*config.super_users, config.num_partitions), ("User:admin;User:OU=n", 7));
            assert!(config.warnings().next().is_none() && config.inert().is_empty());
        }
        assert!(!node.text.contains("zebra") && !node.text.contains("password"), "{}", node.text);
    }

    #[test]
    fn other_users_of_plain_stay() {
        let home = tempfile::tempdir().expect("a directory");
        let text = OLD.replacen("user_admin=\"zebra\"", r#"user_admin="a\\"b" user_bob="his""#, 1);
        let mut node = Properties { path: home.path().join("a.properties"), text };
        edit(&mut node, 3, "OU=n").expect("edited");
        let config = load(&node);
        assert_eq!(Vec::from_iter(config.logins("SASL_SSL").expect("SASL").users.keys()), ["bob"]);
    }
}
