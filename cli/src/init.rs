//! `odradek init`: begins a cluster, and exits.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use commands::args::ServeArgs;
use commands::output::tell;
use net_node::init::Membership;

use crate::loggers::Levels;

/// The options of `odradek serve` that describe the node.
#[derive(Debug, Args)]
pub(crate) struct InitArgs {
    /// Configuration file or folder, as for `odradek serve`; may be repeated.
    #[arg(long, value_name = "FILE")]
    config: Vec<PathBuf>,
    /// Data directory: an empty one, or that of a stopped single node [default: ./data].
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Address on which the node will listen. Its controller takes the next port [default:
    /// 127.0.0.1:9092].
    #[arg(long, value_name = "HOST:PORT")]
    listen: Option<String>,
    /// Set one configuration key; may be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
}

/// The exit codes are those of `odradek serve`.
pub(crate) fn run(InitArgs { config, data, listen, mut set }: InitArgs) -> ExitCode {
    // The files may be the node's lasting ones, whose join addresses do not run yet.
    set.push("odradek.join=".to_owned());
    let args = ServeArgs { config, data, listen, set, cluster: true, join: None };
    let config = match crate::serve::configure_node(&args) {
        Ok(config) => config,
        Err(message) => {
            tell(&message);
            return ExitCode::from(net_node::boot::ExitCode::Usage as u8);
        }
    };
    Levels::start(config.log_format, config.log_level);
    match net_node::init::run(&config) {
        Ok(Membership { cluster_id, is_new }) => {
            let did = if is_new { "Began the new" } else { "Rejoined the running" };
            println!(
                "{did} cluster {cluster_id}. Do not run this command again, here or on another \
                 node. Start every node with `odradek serve --join` and the addresses of others."
            );
            ExitCode::SUCCESS
        }
        Err(error) => {
            tell(&error);
            ExitCode::from(error.exit_code() as u8)
        }
    }
}
