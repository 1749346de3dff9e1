//! The first voters of a new cluster.

use base64::alphabet::URL_SAFE;
use clap::Args;
use config::Config;
use config::listener::parse_host_port;
use engine::ids::BrokerId;
use replication::image::{LevelRange, directory};
use replication::quorum::{Voter, VoterEndpoint, VoterSet};
use wire::primitives::Uuid;

use super::{decode_base64, random_id};

#[derive(Debug, Args)]
#[group(multiple = false)]
pub(super) struct FirstVoters {
    /// Begin a cluster with this controller as its only voter.
    #[arg(short, long)]
    standalone: bool,
    /// Join the cluster at controller.quorum.bootstrap.servers.
    #[arg(short = 'N', long)]
    no_initial_controllers: bool,
    /// Begin a cluster with these voters. Give the same list to each of them.
    #[arg(short = 'I', long, value_name = "ID@HOST:PORT:DIRECTORY-ID,...")]
    initial_controllers: Option<String>,
}

impl FirstVoters {
    /// The voters to store; `None` if the configuration or an existing cluster has them.
    pub(super) fn choose(&self, config: &Config) -> Result<Option<VoterSet>, String> {
        let is_static = !config.voters().is_empty();
        let why = if is_static && (self.standalone || self.initial_controllers.is_some()) {
            "--standalone and --initial-controllers conflict with controller.quorum.voters; leave \
             the option out, or replace that key with controller.quorum.bootstrap.servers"
        } else if let Some(list) = &self.initial_controllers {
            return parse(list, config.controller_listener_name()).map(Some);
        } else if self.standalone {
            return standalone(config).map(Some);
        } else if is_static || !config.roles().controller {
            return Ok(None);
        } else if !self.no_initial_controllers {
            "Because controller.quorum.voters is not set on this controller, you must specify one \
             of the following: --standalone, --initial-controllers, or --no-initial-controllers."
        } else if config.is_only_controller() && config.odradek_join.is_empty() {
            // Such a node would begin a cluster, which is the opposite of what was requested.
            "--no-initial-controllers: this node has no cluster to join; name another controller \
             in controller.quorum.bootstrap.servers, or use --standalone"
        } else {
            return Ok(None);
        };
        Err(why.to_owned())
    }
}

fn standalone(config: &Config) -> Result<VoterSet, String> {
    let own = config.controller_advertised().iter().chain(config.advertised()).next();
    let own = own.filter(|_| config.roles().controller);
    let own = own.ok_or("You can only use --standalone on a controller.")?;
    let voter = voter(random_id(), config.controller_listener_name(), &own.host, own.port);
    Ok(VoterSet::of_one(BrokerId(config.node_id), voter))
}

fn parse(list: &str, listener: &str) -> Result<VoterSet, String> {
    let mut set = VoterSet::default();
    for entry in list.trim().trim_end_matches(',').split(',').map(str::trim) {
        let (id, voter) = parse_one(entry, listener).map_err(|why| {
            format!(
                "--initial-controllers: {entry:?}: {why}; write ID@HOST:PORT:DIRECTORY-ID, with a \
                 directory id from kafka-storage random-uuid"
            )
        })?;
        if set.voters.insert(id, voter).is_some() {
            return Err(format!("--initial-controllers: node {id} is listed twice"));
        }
    }
    Ok(set)
}

fn parse_one(entry: &str, listener: &str) -> Result<(BrokerId, Voter), &'static str> {
    let (id, rest) = entry.split_once('@').ok_or("the node id is missing")?;
    let id = id.parse().ok().filter(|id| *id >= 0).ok_or("the node id is invalid")?;
    let (address, directory) = rest.rsplit_once(':').ok_or("the port is missing")?;
    let directory = decode_base64(&URL_SAFE, directory)
        .and_then(|bytes| bytes.try_into().ok().map(Uuid))
        .filter(|id| !directory::is_reserved(*id))
        .ok_or("the directory id is missing or invalid")?;
    let (host, port) = parse_host_port(address)?;
    if host.is_empty() {
        return Err("the host is missing");
    }
    Ok((BrokerId(id), voter(directory, listener, &host, port)))
}

fn voter(directory: Uuid, listener: &str, host: &str, port: u16) -> Voter {
    let name = listener.to_ascii_uppercase().into();
    let endpoints = vec![VoterEndpoint { name, host: host.into(), port }];
    Voter { directory, endpoints, kraft_version: LevelRange { min: 0, max: 1 } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_of_controllers_are_checked() {
        // The id's last letter has bits that Java ignores.
        let read = |list: &str| parse(&list.replace("DIR", "MkU3OEVBNTcwNTJENDM2Qk"), "c");
        let set = read("1@a:9093:DIR, 2@[fd00::2]:9094:DIR,").expect("valid");
        let endpoint = VoterEndpoint { name: "C".into(), host: "fd00::2".into(), port: 9094 };
        assert_eq!(set.voters[&BrokerId(2)].endpoints, [endpoint]);
        for (list, expected) in [
            ("", "node id is missing"),
            ("-1@a:1:DIR", "node id is invalid"),
            ("1@a:9093", "directory id is missing"),
            ("1@a:1:AAAAAAAAAAAAAAAAAAAAAA", "directory id is missing or invalid"),
            ("1@:1:DIR", "host is missing"),
            ("1@a:1:DIR,1@b:1:DIR", "twice"),
        ] {
            let error = read(list).expect_err(list);
            assert!(error.contains(expected), "{error}");
        }
    }
}
