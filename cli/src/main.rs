//! The `odradek` binary.

mod args;
mod client;
mod cmd;
mod console;
mod escape;
mod format;
mod kafka;
mod loggers;
mod output;
mod serve;

use std::process::ExitCode;

use clap::{CommandFactory, Parser};

use args::{Cli, Command};

/// mimalloc replaces the C library's allocator, which took a fifth of the time of requests that store state,
/// such as offset commits.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let args: Vec<_> = std::env::args_os().collect();
    if let Some(code) = kafka::run(&args) {
        return code;
    }
    let command = Cli::parse_from(args).command;
    if let Command::Serve(args) = &command {
        return serve::run(args);
    }
    output::guard(|| run(command))
}

fn run(command: Command) -> ExitCode {
    let outcome = match command {
        Command::Serve(_) => unreachable!("returned above"),
        Command::Dev(args) => cmd::dev::run(&args),
        Command::Console(args) => cmd::console::run(&args),
        Command::Status(args) => match cmd::status::run(&args) {
            Ok(code) => return code,
            Err(error) => Err(error),
        },
        Command::Report(args) => cmd::report::run(&args),
        Command::Topic(command) => cmd::topic::run(command),
        Command::Produce(args) => cmd::produce::run(&args),
        Command::Consume(args) => match cmd::consume::run(&args) {
            Ok(code) => return code,
            Err(error) => Err(error),
        },
        Command::Group(command) => cmd::group::run(command),
        Command::Queue(command) => cmd::queue::run(command),
        Command::Txn(command) => cmd::txn::run(command),
        Command::Move(command) => cmd::moves::run(command),
        Command::Balance(args) => cmd::balance::run(&args),
        Command::Scrub(args) => cmd::scrub::run(&args),
        Command::Tier(command) => cmd::tier::run(command),
        Command::Secure(command) => cmd::secure::run(command),
        Command::User(command) => cmd::user::run(command),
        Command::Acl(command) => cmd::acl::run(command),
        Command::Quota(command) => cmd::quota::run(command),
        Command::Node(command) => match cmd::node::run(command) {
            Ok(code) => return code,
            Err(error) => Err(error),
        },
        Command::Quorum(command) => cmd::quorum::run(command),
        Command::Feature(command) => cmd::feature::run(command),
        Command::Log(command) => match cmd::log::run(command) {
            Ok(code) => return code,
            Err(error) => Err(error),
        },
        Command::Config(command) => cmd::config::run(&command),
        Command::Metrics(command) => cmd::metrics::run(&command),
        Command::Sim(args) => cmd::sim::run(&args),
        Command::Tune(args) => cmd::tune::run(&args),
        Command::Perf(command) => perf::execute(command),
        Command::Manpages { dir } => cmd::manpages::run(&dir),
        Command::Completions { shell } => {
            clap_complete::generate(shell, &mut Cli::command(), "odradek", &mut std::io::stdout());
            Ok(())
        }
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            let remedy = match client::conn::code_of(&e) {
                wire::error_code::ErrorCode::NOT_CONTROLLER => {
                    ". The cluster may have no active controller; see odradek status"
                }
                _ => "",
            };
            serve::tell(&format_args!("{e:#}{remedy}"));
            ExitCode::FAILURE
        }
    }
}
