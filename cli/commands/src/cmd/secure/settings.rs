//! The settings that `odradek secure` writes: for a broker, for the nodes of a cluster, and for the admin.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use client::users::ITERATIONS;
use config::client::module_of;
use config::initial_users::{self, InitialUser};
use config::listener::host_port;
use config::logins::MechanismKind;
use security::client::{random_bytes, random_text};
use security::scram::{Credential, Hash};

use super::certificates::Pair;
use super::directory::{Directory, PLAIN_USERS, Properties, escaped, subject_key};

/// What a node's settings refer to.
pub(super) struct Files<'a> {
    /// The directory with the certificates.
    pub(super) dir: &'a Path,
    /// The node's name, which its certificate has too.
    pub(super) node: &'a str,
    /// The end of the subject of every node's certificate, which is also the nodes' user name.
    pub(super) subject: &'a str,
}

/// How a node finds its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Place {
    Alone,
    /// The node joins the nodes at these addresses. The first node begins the cluster if they are all empty.
    Joins {
        others: Vec<String>,
        is_first: bool,
        /// `None` lets the controller choose, for a cluster whose ids were given that way.
        node_id: Option<i32>,
        /// `None` for a cluster that was adopted, or has grown from one node.
        cluster_id: Option<String>,
    },
    /// The node is a broker of a cluster with static voters, for which earlier releases wrote settings.
    Static {
        cluster_id: String,
        node_id: i32,
        voters: String,
    },
}

/// The places of the nodes of a new cluster, in the order given.
pub(super) fn cluster(nodes: &[String], port: u16) -> Result<Vec<Place>> {
    if nodes.len() < 2 {
        return Ok(vec![Place::Alone; nodes.len()]);
    }
    ensure!(
        (1..u16::MAX).contains(&port),
        "--port must be from 1 to 65534, not {port}: controllers listen on the next port"
    );
    let cluster_id = Some(URL_SAFE_NO_PAD.encode(random_bytes()));
    let place = |(id, own): (i32, &String)| {
        let others = nodes.iter().filter(|node| *node != own).map(|node| host_port(node, port));
        Place::Joins {
            // Any of them may become a voter, so the first begins no cluster unless all are empty.
            others: others.collect(),
            is_first: id == 1,
            node_id: Some(id),
            cluster_id: cluster_id.clone(),
        }
    };
    Ok((1..).zip(nodes).map(place).collect())
}

/// The place of an additional node in the cluster that the settings in `dir` describe, and the
/// port that they use.
pub(super) fn next_place(dir: &Directory) -> Result<(Place, Option<u16>)> {
    let files = &dir.nodes;
    // The controller has chosen the ids of an adopted cluster, and may have given more since.
    let own = files.iter().filter(|file| file.path.parent() == Some(&*dir.path));
    let highest = own.filter_map(|file| file.get("node.id")?.parse::<i32>().ok()).max();
    let addresses: Vec<_> = files.iter().filter_map(Properties::address).collect();
    let port = addresses.first().map(|(_, port)| *port);
    let mut last: Option<(i32, String, String)> = None;
    for file in files {
        let known =
            (file.get("node.id"), file.get("cluster.id"), file.get("controller.quorum.voters"));
        let (Some(id), Some(cluster_id), Some(voters)) = known else { continue };
        let id = id.parse().with_context(|| format!("node.id={id} is not a number"))?;
        ensure!(
            last.as_ref().is_none_or(|last| last.1 == cluster_id),
            "{} has settings of different clusters; move those of {cluster_id} elsewhere",
            dir.path.display()
        );
        last = last.max(Some((id, cluster_id, voters)));
    }
    let joins =
        |file: &Properties| file.get("odradek.join").or(file.get("odradek.cluster")).is_some();
    let place = match last {
        Some((id, cluster_id, voters)) => {
            Place::Static { cluster_id, node_id: id.saturating_add(1), voters }
        }
        None if files.iter().any(joins) => {
            let others = addresses.iter().map(|(host, port)| host_port(host, *port));
            let node_id = highest.map(|id| id.saturating_add(1));
            let cluster_id = files.iter().find_map(|file| file.get("cluster.id"));
            Place::Joins { others: others.collect(), is_first: false, node_id, cluster_id }
        }
        None => Place::Alone,
    };
    Ok((place, port))
}

/// The contents of a node's properties file. A node that may begin the cluster gives the admin this password then.
pub(super) fn server(
    files: &Files<'_>,
    port: u16,
    place: &Place,
    password: Option<&str>,
) -> String {
    let begins = matches!(place, Place::Alone | Place::Joins { is_first: true, .. });
    let first_users = password.filter(|_| begins).map_or_else(String::new, |password| {
        format!(
            "\n# This creates the user admin, only once for each cluster. Nobody can log in with this line.\n\
             {}={}\n",
            initial_users::KEY,
            initial_admin(password)
        )
    });
    let cluster = match place {
        Place::Alone => String::new(),
        Place::Joins { others, is_first, node_id, cluster_id } => format!(
            "\n# This node stores partitions, and can be a controller of the cluster.\n{}{}\
             process.roles=broker,controller\n\
             # It finds the cluster through these nodes. Its controller listens on the port after that for clients.\n\
             odradek.join={}\n{}",
            cluster_id.as_ref().map(|id| format!("cluster.id={id}\n")).unwrap_or_default(),
            node_id.map(|id| format!("node.id={id}\n")).unwrap_or_default(),
            others.join(","),
            if *is_first { BEGINS } else { "" }
        ),
        Place::Static { cluster_id, node_id, voters } => format!(
            "\n\
             cluster.id={cluster_id}\n\
             node.id={node_id}\n\
             process.roles=broker\n\
             controller.quorum.voters={voters}\n\
             listener.security.protocol.map=SASL_SSL:SASL_SSL,CONTROLLER:SASL_SSL\n"
        ),
    };
    format!(
        "# `odradek secure` wrote these settings for one node.\n\
         \n\
         # Clients and other brokers connect to this port, with TLS and a login.\n\
         listeners=SASL_SSL://:{port}\n\
         advertised.listeners=SASL_SSL://{}\n\
         inter.broker.listener.name=SASL_SSL\n\
         controller.listener.names=CONTROLLER\n\
         {}{}{first_users}{cluster}",
        host_port(files.node, port),
        security(files, ""),
        controller_login(files, "CONTROLLER")
    )
}

/// The settings for TLS, logins and ACLs. `more_super_users` is added to the admin and the nodes.
pub(super) fn security(files: &Files<'_>, more_super_users: &str) -> String {
    let path = |name: &str| escaped(&files.dir.join(name).display().to_string());
    let subject = files.subject;
    format!(
        "\n\
         # The first file holds this node's key and certificate, and the second the CA that it trusts.\n\
         ssl.keystore.location={}\n\
         ssl.truststore.location={}\n\
         \n\
         # {BY_CERTIFICATE} Add and remove other users with `odradek user`.\n\
         sasl.enabled.mechanisms=SCRAM-SHA-512,SCRAM-SHA-256\n\
         sasl.mechanism.inter.broker.protocol=EXTERNAL\n\
         {}={subject}\n\
         # If you add PLAIN to the mechanisms, list its users here as user_NAME=\"…\".\n\
         {PLAIN_USERS}={} required;\n\
         \n\
         # Only the super users may do everything. Grant permissions to others with `odradek acl`.\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:admin;User:{subject}{more_super_users}\n",
        path(&format!("{}.pem", files.node)),
        path(super::CA),
        subject_key("SASL_SSL"),
        module_of(MechanismKind::Plain)
    )
}

/// The settings of the controller listener with this name.
pub(super) fn controller_login(files: &Files<'_>, listener: &str) -> String {
    let prefix = format!("listener.name.{}", listener.to_ascii_lowercase());
    format!(
        "\n\
         # A connection to the controller needs both a certificate of the CA and a login.\n\
         sasl.mechanism.controller.protocol=EXTERNAL\n\
         {prefix}.ssl.client.auth=required\n\
         {prefix}.sasl.enabled.mechanisms=SCRAM-SHA-512\n\
         {}={}\n",
        subject_key(listener),
        files.subject
    )
}

/// The value of `odradek.initial.users` for the admin with this password.
pub(super) fn initial_admin(password: &str) -> String {
    let both =
        [(MechanismKind::ScramSha256, Hash::Sha256), (MechanismKind::ScramSha512, Hash::Sha512)];
    let entries = both.map(|(mechanism, hash)| {
        let salt = random_text().into_bytes();
        let salted = hash.salt_password(password, &salt, ITERATIONS);
        let Credential { salt, iterations, stored_key, server_key } =
            Credential::new(hash, salt, ITERATIONS, &salted);
        let name = "admin".to_owned();
        InitialUser { name, mechanism, iterations, salt, stored_key, server_key }.entry()
    });
    entries.join(",")
}

/// The admin's client properties. The key and the certificate are in the file, so that it needs no other file
/// than the CA's.
pub(super) fn admin(dir: &Path, password: &str, own: &Pair) -> Properties {
    let text = format!(
        "# With this file, a client logs in as the admin, who may do everything. Keep it secret.\n\
         # Pass it as --command-config to the commands of `odradek`, or to Kafka's tools.\n\
         security.protocol=SASL_SSL\n\
         ssl.truststore.type=PEM\n\
         ssl.truststore.location={}\n",
        escaped(&dir.join(super::CA).display().to_string()),
    );
    let mut file = Properties { path: dir.join(super::ADMIN), text };
    set_login(&mut file, password);
    file.text += "# This is the admin's own key and certificate, which connections to a controller need.\n\
                  ssl.keystore.type=PEM\n";
    set_certificate(&mut file, own);
    file
}

pub(super) fn set_login(admin: &mut Properties, password: &str) {
    let (kind, user) = (MechanismKind::ScramSha512, "username=\"admin\"");
    admin.set("sasl.mechanism", Some(kind.name()));
    admin.set(JAAS, Some(&format!("{} required {user} password=\"{password}\";", module_of(kind))));
}

pub(super) fn set_certificate(admin: &mut Properties, own: &Pair) {
    admin.set("ssl.keystore.key", Some(own.key.trim()));
    admin.set("ssl.keystore.certificate.chain", Some(own.certificate.trim()));
}

pub(super) const BY_CERTIFICATE: &str = "Nodes log in to each other by their certificates.";
const JAAS: &str = "sasl.jaas.config";
const BEGINS: &str = "\
    # This node creates the cluster, but only if it and all nodes in odradek.join have empty data directories.\n\
    odradek.cluster=true\n";

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::fs;

    use super::*;

    fn next_place(dir: &Path) -> Result<(Place, Option<u16>)> {
        super::next_place(&Directory::read(dir)?)
    }

    fn written(dir: &Path, node: &str, place: &Place) -> config::ConfigBuilder {
        let file = dir.join(format!("{node}.properties"));
        fs::write(&file, server(&Files { dir, node, subject: "OU=n" }, 7000, place, Some("pw")))
            .expect("written");
        config::Config::builder().file(&file)
    }

    #[test]
    fn the_first_node_begins_the_cluster_and_a_further_one_joins_it() {
        let home = tempfile::tempdir().expect("a directory");
        assert_eq!(next_place(home.path()).expect("none is fine"), (Place::Alone, None));
        let names = ["a.example", "b.example", "fd00::3"].map(str::to_owned);
        let places = cluster(&names, 7000).expect("a cluster");
        for (id, (name, place)) in (1..).zip(names.iter().zip(places)) {
            let config = written(home.path(), name, &place).build().expect("valid");
            assert_eq!(config.node_id, id);
            assert_eq!(config.odradek_cluster, name == "a.example");
            assert_eq!(config.join_addresses().len(), 2);
            let own = &config.controller_advertised()[0];
            assert_eq!((&own.host, own.port), (name, 7001));
            let offered = &config.logins("CONTROLLER").expect("it has logins").mechanisms;
            assert_eq!(
                offered.iter().map(|it| it.kind.name()).collect::<Vec<_>>(),
                ["SCRAM-SHA-512"]
            );
            let login = config.to_controllers().login.as_ref().expect("it logs in");
            assert_eq!((login.mechanism, &*login.user), (MechanismKind::External, "OU=n"));
            assert_eq!(config.initial_credentials().len(), if id == 1 { 2 } else { 0 });
            assert_eq!(config.tls("CONTROLLER").expect("it has TLS").client_auth, "required");
        }
        let (fourth, port) = next_place(home.path()).expect("read");
        let config = written(home.path(), "d.example", &fourth).build().expect("valid");
        assert_eq!((config.odradek_cluster, config.join_addresses().len()), (false, 3));
        assert_eq!((config.node_id, port), (4, Some(7000)));
        let of_first = Directory::read(home.path()).expect("read").nodes[0].get("cluster.id");
        assert!(of_first.is_some() && config.cluster_id == of_first);
        assert!(cluster(&names, u16::MAX).is_err());
        let five = cluster(&["a", "b", "c", "d", "e"].map(str::to_owned), 7000).expect("a cluster");
        assert_matches!(&five[0], Place::Joins { others, .. } if others.len() == 4);
    }

    #[test]
    fn a_single_broker_can_grow_later() {
        let home = tempfile::tempdir().expect("a directory");
        assert_eq!(cluster(&["a".to_owned()], 7000).expect("one"), [Place::Alone]);
        let alone = written(home.path(), "a", &Place::Alone).build().expect("valid");
        assert!(alone.controller_listeners().is_empty() && alone.inert().is_empty());
        let grown = written(home.path(), "a", &Place::Alone).set("odradek.cluster=true").build();
        assert!(grown.expect("valid").to_controllers().login.is_some());
    }

    #[test]
    fn a_cluster_with_static_voters_gets_a_broker() {
        let home = tempfile::tempdir().expect("a directory");
        let earlier = "cluster.id=c\nnode.id=4\ncontroller.quorum.voters=1@a:9094\n";
        fs::write(home.path().join("d.properties"), earlier).expect("written");
        let (fifth, _) = next_place(home.path()).expect("read");
        let config = written(home.path(), "e", &fifth).build().expect("valid");
        assert_eq!((config.node_id, config.roles().controller), (5, false));
        assert_eq!((config.cluster_id.as_deref(), config.voters().len()), (Some("c"), 1));
    }
}
