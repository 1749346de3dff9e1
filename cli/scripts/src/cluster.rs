//! `kafka-cluster`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::{Args, Parser};
use client::cluster::{Cluster, host_port};
use client::conn::{Rejection, check_code};
use wire::error_code::ErrorCode;
use wire::msg::describe_cluster::{
    DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse,
};
use wire::msg::unregister_broker::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use crate::{Failed, Server, exception, parse_or_help};

/// Show a cluster's id and nodes, and unregister brokers.
#[derive(Debug, Parser)]
#[command(disable_version_flag = true, infer_long_args = true, args_override_self = true)]
enum Command {
    /// Print the cluster's id.
    ClusterId(Target),
    /// Remove a broker's registration.
    Unregister {
        #[command(flatten)]
        target: Target,
        /// The broker's id.
        #[arg(short, long)]
        id: i32,
    },
    /// List the brokers, or with --bootstrap-controller the controllers.
    ListEndpoints {
        #[command(flatten)]
        target: Target,
        /// List fenced brokers too.
        #[arg(long, conflicts_with = "bootstrap_controller")]
        include_fenced_brokers: bool,
    },
}

#[derive(Debug, Args)]
struct Target {
    /// The brokers to connect to, HOST1:PORT1,HOST2:PORT2.
    #[arg(short, long, required_unless_present = "bootstrap_controller")]
    bootstrap_server: Option<String>,
    /// The controllers to connect to instead.
    #[arg(short = 'C', long, conflicts_with = "bootstrap_server")]
    bootstrap_controller: Option<String>,
    /// Property file with configurations of the admin client.
    #[arg(short, long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// The former name of --command-config.
    #[arg(long, value_name = "FILE", conflicts_with = "command_config")]
    config: Option<PathBuf>,
}

impl Target {
    fn connect(&self) -> Result<Cluster, Failed> {
        if self.config.is_some() {
            println!(
                "Option --config has been deprecated and will be removed in a future version. Use \
                 --command-config instead."
            );
        }
        let servers = self.bootstrap_server.as_ref().or(self.bootstrap_controller.as_ref());
        let file = self.command_config.as_ref().or(self.config.as_ref());
        Server { bootstrap_server: servers.cloned(), command_config: file.cloned() }.connect()
    }
}

pub(super) fn run(args: &[OsString]) -> Result<ExitCode, Failed> {
    let Some(command) = parse_or_help::<Command>("kafka-cluster", args)? else {
        return Ok(ExitCode::SUCCESS);
    };
    let (Command::ClusterId(target)
    | Command::Unregister { target, .. }
    | Command::ListEndpoints { target, .. }) = &command;
    let kind = if target.bootstrap_controller.is_some() { CONTROLLERS } else { BROKERS };
    let cluster = &mut target.connect()?;
    let output = match command {
        Command::ClusterId(_) => {
            describe(cluster, kind, false).map(|it| format!("Cluster ID: {}", it.cluster_id))
        }
        Command::Unregister { id, .. } => {
            unregister(cluster, kind, id).map(|()| format!("Broker {id} is no longer registered."))
        }
        Command::ListEndpoints { include_fenced_brokers, .. } => {
            describe(cluster, kind, include_fenced_brokers)
                .map(|it| table(it.brokers.to_vec(), kind))
        }
    };
    println!("{}", output.map_err(|error| exception(&error))?);
    Ok(ExitCode::SUCCESS)
}

fn describe(
    cluster: &mut Cluster,
    endpoint_type: i8,
    include_fenced_brokers: bool,
) -> Result<DescribeClusterResponse<'_>> {
    let request =
        DescribeClusterRequest { endpoint_type, include_fenced_brokers, ..Default::default() };
    let response: DescribeClusterResponse<'_> = cluster.any().call(&request)?;
    check_code(response.error_code, response.error_message)?;
    Ok(response)
}

fn unregister(cluster: &mut Cluster, kind: i8, broker_id: i32) -> Result<()> {
    // Brokers forward the request to the active controller, but other controllers do not.
    let conn = if kind == CONTROLLERS {
        let described = describe(cluster, kind, false)?;
        let id = described.controller_id;
        let active = described.brokers.iter().find(|it| it.broker_id == id);
        let address = active.map(|it| host_port(it.host, it.port));
        cluster
            .learn(id, &address.ok_or_else(|| Rejection::new(ErrorCode::NOT_CONTROLLER.0, None))?);
        cluster.broker(id)?
    } else {
        cluster.any()
    };
    let response: UnregisterBrokerResponse<'_> =
        conn.call(&UnregisterBrokerRequest { broker_id, for_good: false })?;
    Ok(check_code(response.error_code, response.error_message)?)
}

fn table(mut nodes: Vec<DescribeClusterBroker<'_>>, kind: i8) -> String {
    nodes.sort_by_key(|it| it.broker_id);
    let hosts = nodes.iter().map(|it| it.host.len()).max().unwrap_or(100);
    let racks = nodes.iter().filter_map(|it| Some(it.rack?.chars().count())).max().unwrap_or(10);
    let line = |[id, host, port, rack, state, role]: [&str; 6]| {
        let state = if kind == BROKERS { format!("{state:10} ") } else { String::new() };
        format!("{id:10} {host:hosts$} {port:10} {rack:racks$} {state}{role:15}")
    };
    let role = if kind == BROKERS { "broker" } else { "controller" };
    let mut lines = vec![line(["ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE"])];
    for it in nodes {
        let (id, port) = (it.broker_id.to_string(), it.port.to_string());
        let state = if it.is_fenced { "fenced" } else { "unfenced" };
        lines.push(line([&id, it.host, &port, it.rack.unwrap_or("null"), state, role]));
    }
    lines.join("\n")
}

/// The endpoint types of DescribeCluster.
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;
