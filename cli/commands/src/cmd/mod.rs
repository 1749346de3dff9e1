//! One file per command.

mod acl;
mod balance;
mod config;
mod consent;
mod consume;
pub mod dev;
mod elect;
mod feature;
mod group;
mod log;
mod mirror;
mod moves;
mod node;
mod produce;
mod queue;
mod quorum;
mod quota;
mod recover;
mod replication_factor;
mod report;
mod schema;
mod scrub;
mod secure;
mod status;
mod table;
mod tier;
mod top;
mod topic;
mod txn;
mod user;

use std::process::ExitCode;

use anyhow::Result;

use crate::args::{AdoptArgs, Command};

/// What the commands need from the binary, which alone has the broker and knows the commit.
pub struct Program {
    /// The version, as `--version` prints it.
    pub version: &'static str,
    /// Runs `odradek log adopt`.
    pub adopt: fn(&AdoptArgs) -> ExitCode,
}

/// Runs a command.
pub fn run(command: Command, program: &Program) -> Result<ExitCode> {
    let done = match command {
        Command::Status(args) => return status::run(&args),
        Command::Top(args) => return top::run(&args),
        Command::Report(args) => report::run(&args, program.version),
        Command::Topic(command) => topic::run(command),
        Command::Produce(args) => produce::run(&args),
        Command::Consume(args) => return consume::run(&args),
        Command::Schema(command) => return schema::run(&command),
        Command::Group(command) => group::run(command),
        Command::Queue(command) => queue::run(command),
        Command::Txn(command) => txn::run(command),
        Command::Move(command) => moves::run(command),
        Command::Balance(args) => balance::run(&args),
        Command::Scrub(args) => scrub::run(&args),
        Command::Tier(command) => tier::run(command),
        Command::Mirror(command) => return mirror::run(&command),
        Command::Secure(command) => secure::run(command),
        Command::User(command) => user::run(command),
        Command::Acl(command) => acl::run(command),
        Command::Quota(command) => quota::run(command),
        Command::Node(command) => return node::run(command),
        Command::Quorum(command) => quorum::run(command),
        Command::Feature(command) => feature::run(command),
        Command::Log(command) => return log::run(command, program.adopt),
        Command::Config(command) => config::run(&command),
    };
    done.map(|()| ExitCode::SUCCESS)
}
