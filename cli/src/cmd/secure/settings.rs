//! The settings that `odradek secure` writes: for a broker, for the nodes of a cluster, and for the admin.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use security::client::random_bytes;

/// The settings that only a node of a cluster has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Member {
    cluster_id: String,
    node_id: i32,
    /// The voters in the format of `controller.quorum.voters`.
    voters: String,
    is_controller: bool,
    controller_port: u16,
}

/// The members of a new cluster, in the order given. The first three are voters. With two nodes
/// only the first is, because a quorum of two stops when either fails. A single node gets `None`.
pub(super) fn cluster(nodes: &[String], port: u16) -> Result<Vec<Option<Member>>> {
    if nodes.len() < 2 {
        return Ok(vec![None; nodes.len()]);
    }
    let controller_port =
        port.checked_add(1).context("--port is too high: controllers listen on the next port")?;
    let count = if nodes.len() < 3 { 1 } else { 3 };
    let voter = |(id, node): (i32, &String)| format!("{id}@{}:{controller_port}", host(node));
    let voters: Vec<_> = (1..).zip(nodes).take(count).map(voter).collect();
    let (voters, cluster_id) = (voters.join(","), URL_SAFE_NO_PAD.encode(random_bytes()));
    let member = |node_id: i32| Member {
        cluster_id: cluster_id.clone(),
        node_id,
        voters: voters.clone(),
        is_controller: usize::try_from(node_id).is_ok_and(|id| id <= count),
        controller_port,
    };
    Ok((1..).take(nodes.len()).map(|node_id| Some(member(node_id))).collect())
}

/// The role of an additional node: a broker of the cluster that the settings in `dir` describe,
/// with the next `node.id`. `None` if they describe no cluster.
pub(super) fn next_member(dir: &Path) -> Result<Option<Member>> {
    let mut last: Option<Member> = None;
    for entry in fs::read_dir(dir).with_context(|| format!("cannot read {}", dir.display()))? {
        let path = entry?.path();
        if path.extension().is_none_or(|extension| extension != "properties") {
            continue;
        }
        let text =
            fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let value = |key: &str| {
            let mut pairs = text.lines().filter_map(|line| line.split_once('='));
            pairs.find(|(name, _)| name.trim() == key).map(|(_, value)| value.trim().to_owned())
        };
        let known = (value("cluster.id"), value("node.id"), value("controller.quorum.voters"));
        let (Some(cluster_id), Some(node_id), Some(voters)) = known else { continue };
        let node_id = node_id
            .parse()
            .with_context(|| format!("{}: node.id={node_id} is not a number", path.display()))?;
        if let Some(last) = &last {
            ensure!(
                last.cluster_id == cluster_id,
                "{} belongs to a different cluster than the other settings there; move it elsewhere",
                path.display()
            );
        }
        if last.as_ref().is_none_or(|last| last.node_id < node_id) {
            last = Some(Member {
                cluster_id,
                node_id,
                voters,
                is_controller: false,
                controller_port: 0,
            });
        }
    }
    Ok(last.map(|last| Member { node_id: last.node_id + 1, ..last }))
}

/// The contents of a node's properties file.
pub(super) fn server(
    pem: &Path,
    ca: &Path,
    node: &str,
    port: u16,
    password: &str,
    member: Option<&Member>,
) -> String {
    let (host, pem, ca) = (host(node), escaped(pem), escaped(ca));
    let login = format!(
        "{PLAIN} required username=\"admin\" password=\"{password}\" user_admin=\"{password}\";"
    );
    let (controllers, cluster) = match member {
        Some(member) => (member.listener(), member.settings(&login)),
        None => Default::default(),
    };
    format!(
        "listeners=SASL_SSL://:{port}{controllers}\n\
         advertised.listeners=SASL_SSL://{host}:{port}\n\
         ssl.keystore.location={pem}\n\
         ssl.truststore.location={ca}\n\
         \n\
         # Other users come and go with `odradek user`.\n\
         sasl.enabled.mechanisms=SCRAM-SHA-512,SCRAM-SHA-256,PLAIN\n\
         listener.name.sasl_ssl.plain.sasl.jaas.config={login}\n\
         sasl.mechanism.inter.broker.protocol=PLAIN\n\
         \n\
         # What they may do says `odradek acl`.\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:admin\n\
         {cluster}"
    )
}

impl Member {
    fn listener(&self) -> String {
        match self.is_controller {
            true => format!(",CONTROLLER://:{}", self.controller_port),
            false => String::new(),
        }
    }

    fn settings(&self, login: &str) -> String {
        let Self { cluster_id, node_id, voters, is_controller, .. } = self;
        let roles = if *is_controller { "broker,controller" } else { "broker" };
        format!(
            "\n\
             # The nodes of a cluster have all of this in common but node.id and process.roles.\n\
             cluster.id={cluster_id}\n\
             node.id={node_id}\n\
             process.roles={roles}\n\
             controller.quorum.voters={voters}\n\
             controller.listener.names=CONTROLLER\n\
             listener.security.protocol.map=SASL_SSL:SASL_SSL,CONTROLLER:SASL_SSL\n\
             inter.broker.listener.name=SASL_SSL\n\
             sasl.mechanism.controller.protocol=PLAIN\n\
             # Only nodes and the admin log in at controllers.\n\
             listener.name.controller.sasl.enabled.mechanisms=PLAIN\n\
             listener.name.controller.plain.sasl.jaas.config={login}\n"
        )
    }
}

/// The contents of the admin's client properties file.
pub(super) fn admin(ca: &Path, password: &str) -> String {
    format!(
        "security.protocol=SASL_SSL\n\
         ssl.truststore.type=PEM\n\
         ssl.truststore.location={}\n\
         sasl.mechanism=PLAIN\n\
         sasl.jaas.config={PLAIN} required username=\"admin\" password=\"{password}\";\n",
        escaped(ca)
    )
}

/// The node's name for use in `HOST:PORT`, with brackets around an IPv6 address.
fn host(node: &str) -> String {
    if node.contains(':') { format!("[{node}]") } else { node.to_owned() }
}

/// A path with its backslashes escaped for a properties file.
fn escaped(path: &Path) -> String {
    path.display().to_string().replace('\\', "\\\\")
}

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

#[cfg(test)]
mod tests {
    use super::*;

    fn written(dir: &Path, name: &str, member: &Member) -> config::Config {
        let file = dir.join(format!("{name}.properties"));
        let text = server(&dir.join("x.pem"), &dir.join("ca.pem"), name, 9093, "pw", Some(member));
        fs::write(&file, text).expect("written");
        config::Config::builder().file(&file).build().expect("valid")
    }

    #[test]
    fn three_nodes_vote_and_a_further_one_joins_them() {
        let home = tempfile::tempdir().expect("a directory");
        assert_eq!(next_member(home.path()).expect("none is fine"), None);
        let names = ["a.example", "b.example", "fd00::3", "d.example"].map(str::to_owned);
        let members = cluster(&names, 9093).expect("a cluster");
        let members: Vec<Member> = members.into_iter().flatten().collect();
        assert_eq!(members.len(), 4);
        for (place, (name, member)) in names.iter().zip(&members).enumerate() {
            let config = written(home.path(), name, member);
            assert_eq!(config.node_id, i32::try_from(place).expect("few") + 1);
            assert_eq!(config.voters().len(), 3);
            assert_eq!(config.roles().controller, place < 3);
            assert!(config.roles().broker);
            if place < 3 {
                let offered = &config.logins("CONTROLLER").expect("it has logins").mechanisms;
                assert_eq!(offered.iter().map(|it| it.kind.name()).collect::<Vec<_>>(), ["PLAIN"]);
            }
        }
        let fifth = next_member(home.path()).expect("read").expect("of the cluster");
        assert_eq!(fifth.cluster_id, members[0].cluster_id);
        let config = written(home.path(), "e.example", &fifth);
        assert_eq!((config.node_id, config.roles().controller), (5, false));
    }

    #[test]
    fn two_voters_would_stop_when_either_is_gone() {
        let members = cluster(&["a".to_owned(), "b".to_owned()], 9093).expect("a cluster");
        let votes: Vec<bool> =
            members.iter().flatten().map(|member| member.is_controller).collect();
        assert_eq!(votes, [true, false]);
        assert_eq!(cluster(&["a".to_owned()], 9093).expect("one"), [None]);
        assert!(cluster(&["a".to_owned(), "b".to_owned()], u16::MAX).is_err());
    }
}
