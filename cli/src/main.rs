//! The `odradek` binary.
//!
//! It is compiled last, and again after every edit, so it holds only what joins the other crates.

mod adopt;
mod args;
mod check;
mod consoles;
mod init;
mod loggers;
mod manpages;
mod metrics;
mod serve;
mod simulate;
mod usage;

use std::process::ExitCode;

use anyhow::Result;
use clap::CommandFactory;
use commands::{Program, output};

use self::args::{Cli, Command};

/// mimalloc replaces the C library's allocator, which took a fifth of the time of requests that store state,
/// such as offset commits.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    if let Some(path) = config::kerberos::krb5_conf() {
        // SAFETY: no other thread has started yet.
        unsafe { std::env::set_var("KRB5_CONFIG", path) };
    }
    let args: Vec<_> = std::env::args_os().collect();
    if let Some(code) = scripts::run(&args, serve::run) {
        return code;
    }
    let command = usage::parse(&args).unwrap_or_else(|error| error.exit()).command;
    if let Command::Serve(args) = &command {
        return serve::run(args);
    }
    output::guard(|| output::exit_code(run(command)))
}

fn run(command: Command) -> Result<ExitCode> {
    let done = match command {
        Command::Serve(_) => unreachable!("returned above"),
        Command::Init(args) => return Ok(init::run(args)),
        Command::Check(args) => return Ok(check::run(&args)),
        Command::Dev(args) => consoles::run_dev(&args),
        Command::Console(args) => consoles::run(&args),
        Command::Tool(command) => {
            let program = Program { version: env!("ODRADEK_VERSION"), adopt: adopt::run };
            return commands::run(command, &program);
        }
        Command::Metrics(command) => metrics::run(&command),
        Command::Sim(args) => simulate::run(&args),
        Command::Tune(args) => tune::run(&args),
        Command::Perf(command) => perf::execute(command),
        Command::Manpages { dir } => manpages::run(&dir),
        Command::Completions { shell } => {
            clap_complete::generate(shell, &mut Cli::command(), "odradek", &mut std::io::stdout());
            Ok(())
        }
    };
    done.map(|()| ExitCode::SUCCESS)
}

#[cfg(test)]
mod allocator_tests {
    #[repr(align(4096))]
    #[derive(Clone, Copy)]
    struct Page(#[expect(dead_code, reason = "only its size matters")] [u8; 4096]);

    /// With huge pages, a gap that the allocator leaves between two buffers takes memory. No budget counts it.
    #[test]
    fn the_buffers_of_the_cache_lie_without_gaps() {
        for bytes in [128 << 10, 256 << 10] {
            let buffers: Vec<_> = (0..64).map(|_| vec![Page([0; 4096]); bytes / 4096]).collect();
            let starts: Vec<_> = buffers.iter().map(|it| it.as_ptr().addr()).collect();
            let adjacent = starts.iter().filter(|it| starts.contains(&(*it + bytes))).count();
            assert!(
                adjacent >= 48,
                "only {adjacent} of 64 buffers of {bytes} bytes touch the next"
            );
        }
    }
}
