//! `odradek serve`: builds a node's configuration, and runs the broker until a signal stops it.

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Arc, mpsc};

use commands::args::ServeArgs;
use commands::output::tell;
use commands::settings::{Settings, configure};
use config::Config;
use console::{ConsoleStartError, LoginAttempt, NodeConsole, NoteLogin, StartedConsole};
use net_metrics::NodeChannel;
use net_node::Principal;
use net_node::audit::{Actor, AuditLog, Line, Resource};
use net_node::boot::{CONTROLLERS_FILE, ReadyNode, decode_controllers};

use crate::loggers::Levels;

/// Runs the broker. Errors are printed here, because each kind has its own exit code.
pub(crate) fn run(args: &ServeArgs) -> ExitCode {
    let config = match configure_node(args) {
        Ok(config) => config,
        Err(message) => {
            tell(&message);
            return ExitCode::from(net_node::boot::ExitCode::Usage as u8);
        }
    };
    if let Err(error) = net_node::serve::leave_reserved_cpus(&config) {
        tell(&error);
        return ExitCode::from(error.exit_code() as u8);
    }
    let levels = Arc::new(Levels::start(config.log_format, config.log_level));
    let _claim = NodeConsole::claim_default_port(&config);
    // Like the other ports, the console's port is bound before anything is written.
    let console = match NodeConsole::bind(&config) {
        Ok(console) => console,
        Err((unusable, message)) => {
            tell(&message);
            let code = match unusable {
                ConsoleStartError::Address => net_node::boot::ExitCode::Bind,
                ConsoleStartError::Settings => net_node::boot::ExitCode::Usage,
            };
            return ExitCode::from(code as u8);
        }
    };
    let (sender, started) = mpsc::channel::<StartedConsole>();
    let starting = |node: NodeChannel, audit: AuditLog| {
        if let Some(console) = console {
            let why = Box::new(move |with_details: bool| node.why_starting(with_details));
            drop(sender.send(console.start(
                &config,
                why,
                audit.is_on().then(|| audit_logins(audit)),
            )));
        }
    };
    let ready = move |ready: ReadyNode| {
        announce(&ready, started.try_recv().ok().and_then(|it| serve_console(it, &ready)));
    };
    match net_node::serve::serve(&config, levels, starting, ready) {
        Ok(()) => ExitCode::from(net_node::boot::ExitCode::Stopped as u8),
        Err(error) => {
            tell(&error);
            ExitCode::from(error.exit_code() as u8)
        }
    }
}

/// The configuration of `serve`. A node that has been in a cluster needs neither `--cluster` nor
/// `--join` again.
pub(crate) fn configure_node(args: &ServeArgs) -> Result<Config, config::ConfigureError> {
    let settings = Settings { config: &args.config, data: args.data.as_deref(), set: &args.set };
    let mut flags = Vec::new();
    if let Some(listen) = &args.listen {
        flags.push(("--listen", "listeners", config::listener::from_host_port(listen)?));
    }
    let cluster = ("--cluster", "odradek.cluster", "true".to_owned());
    flags.extend(args.cluster.then(|| cluster.clone()));
    flags.extend(args.join.clone().map(|join| ("--join", "odradek.join", join)));
    let config = match configure(&settings, &flags) {
        Ok(config) => config,
        Err(why) => return configure_joined_broker(&settings, flags, cluster).ok_or(why),
    };
    let has_joined = config.log_dirs().iter().any(|dir| dir.join(CONTROLLERS_FILE).exists());
    // A list of only this node does not lead to its cluster.
    let names_others = !config.bootstrap_servers().is_empty() && !config.is_only_controller();
    if !has_joined || config.is_joinable() || names_others {
        return Ok(config);
    }
    flags.push(cluster);
    configure(&settings, &flags)
}

/// The configuration of a node that is only a broker, and has joined before. Its settings are
/// valid only with the controllers that it remembers.
fn configure_joined_broker(
    settings: &Settings<'_>,
    mut flags: Vec<Flag>,
    cluster: Flag,
) -> Option<Config> {
    let servers = |list: String| ("--join", "controller.quorum.bootstrap.servers", list);
    // Any address makes the settings valid, so that they show the log directories.
    let draft = configure(settings, &[&flags[..], &[servers("localhost:1".to_owned())]].concat());
    let draft = draft.ok().filter(|draft| !draft.roles().controller)?;
    let read = |dir: &PathBuf| {
        decode_controllers(&config::input::read_settings(dir.join(CONTROLLERS_FILE)).ok()?)
    };
    let remembered = draft.log_dirs().iter().find_map(read)?;
    let remembered: Vec<_> = remembered.iter().map(ToString::to_string).collect();
    flags.extend([cluster, servers(remembered.join(","))]);
    configure(settings, &flags).ok()
}

/// An option, with the key and the value that it stands for.
type Flag = (&'static str, &'static str, String);

/// Writes the logins at the console to the node's audit log.
fn audit_logins(log: AuditLog) -> NoteLogin {
    Box::new(move |it: &LoginAttempt<'_>| {
        let user = (!it.user.is_empty()).then(|| Principal::user(it.user));
        let groups = &mut it.groups.iter().map(String::as_str);
        let actor = Actor::new(user.as_ref(), groups, Some(it.address), "");
        let console = Resource::new("console", "").text("mechanism", it.mechanism);
        log.login(&Line::login(actor, console, it.failure));
    })
}

/// Returns the console's URL.
fn serve_console(console: StartedConsole, ready: &ReadyNode) -> Option<String> {
    let all = ready.certificates.clone();
    let certificates_of = move |listener: &str| {
        all.iter().find(|it| it.0 == listener).map(|it| it.1.public()).unwrap_or_default()
    };
    console.serve(&ready.listeners, Box::new(certificates_of))
}

/// Prints the line that scripts wait for. It goes to standard output, the log to standard error.
fn announce(ready: &ReadyNode, console: Option<String>) {
    let addresses: Vec<_> = ready.listeners.iter().map(|(_, addr)| addr.to_string()).collect();
    let mut out = io::stdout().lock();
    // Ignore write errors: standard output may be closed.
    let _ = writeln!(out, "odradek ready on {}", addresses.join(", "));
    if let Some(admin) = ready.admin {
        let _ = writeln!(out, "odradek admin on {admin}");
    }
    if let Some(url) = console {
        let _ = writeln!(out, "odradek console on {url}");
    }
    if let Some(url) = &ready.registry {
        let _ = writeln!(out, "odradek registry on {url}");
    }
    let _ = out.flush();
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_broker_that_has_joined_needs_no_join_address() {
        let home = tempfile::tempdir().expect("a directory");
        let set = ["process.roles=broker".to_owned()];
        let settings = Settings { config: &[], data: Some(home.path()), set: &set };
        let cluster = ("--cluster", "odradek.cluster", "true".to_owned());
        let configured = || configure_joined_broker(&settings, Vec::new(), cluster.clone());
        assert!(configured().is_none());
        fs::write(home.path().join(CONTROLLERS_FILE), "0\na:9093\nb:9093\n").expect("written");
        let config = configured().expect("it remembers its controllers");
        assert!(config.is_joinable() && config.bootstrap_servers().len() == 2);
    }
}
