//! `odradek check`: gives the examinations in [`tune::check`] the steps of a real start.

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use clap::Args;
use commands::args::ServeArgs;
use config::Config;
use config::listener::{HostPort, Listener, host_port, parse_host_port};
use config::tls::Tls;
use console::{ConsoleStartError, NodeConsole};
use engine::rt::real::StartError;
use net_node::boot::{CONTROLLERS_FILE, decode_controllers};
use net_node::preflight;
use security::tls::rustls::ServerConfig;
use tune::check::{Options, StartChecks};

use crate::serve::configure_node;

#[derive(Debug, Args)]
#[command(after_help = "\
Give it the options of `odradek serve`, and run it as the user of the node. It changes nothing, and
may run beside the node. For the packages' service:

  sudo -u odradek odradek check --config /etc/odradek/server.properties --config /etc/odradek/conf.d

Each line begins with ok, warning, problem or unknown, and the commands below it correct it.

Exit codes: 0 no problem, although there may be warnings; 1 a problem; 2 bad options or config;
3 no problem, but something could not be examined.")]
pub(crate) struct CheckArgs {
    #[command(flatten)]
    node: ServeArgs,
    #[command(flatten)]
    options: Options,
}

pub(crate) fn run(args: &CheckArgs) -> ExitCode {
    let node = args.node.clone();
    tune::check::run(Box::new(move || configure_node(&node)), args, &args.options)
}

impl StartChecks for CheckArgs {
    fn cores(&self, config: &Config) -> Result<(usize, Vec<usize>), String> {
        preflight::cores(config)
    }

    fn io(
        &self,
        config: &Config,
        cores: usize,
        cpus: &[usize],
    ) -> Result<Option<StartError>, StartError> {
        preflight::io(config, cores, cpus)
    }

    fn tls(&self, listener: &str, settings: &Tls) -> Result<Arc<ServerConfig>, String> {
        preflight::tls(listener, settings)
    }

    fn http_settings(&self, config: &Config) -> Result<(), String> {
        // Both are checked as they bind their ports, which a running node has. So they get free ones.
        let mut args = self.node.clone();
        let mut moved = Vec::new();
        for (key, address) in [
            ("odradek.console.listener", &config.odradek_console_listener),
            ("odradek.registry.listener", &config.odradek_registry_listener),
        ] {
            if let Some((host, _)) = config.origin(key).and(parse_host_port(address).ok()) {
                let free = host_port(&host, 0);
                args.set.push(format!("{key}={free}"));
                moved.push((format!("{key} = {free}"), format!("{key} = {address}")));
            }
        }
        let config = configure_node(&args).map_err(|error| error.to_string())?;
        let outcome = match NodeConsole::bind(&config) {
            Err((ConsoleStartError::Settings, why)) => Err(why),
            Ok(_) | Err((ConsoleStartError::Address, _)) => preflight::registry(&config),
        };
        outcome.map_err(|why| moved.iter().fold(why, |why, (free, real)| why.replace(free, real)))
    }

    fn open_listeners(&self, config: &Config) -> Vec<Listener> {
        preflight::open_listeners(config)
    }

    fn controllers(&self, dir: &Path) -> Vec<HostPort> {
        let bytes = config::input::read_settings(dir.join(CONTROLLERS_FILE)).unwrap_or_default();
        decode_controllers(&bytes).unwrap_or_default()
    }
}
