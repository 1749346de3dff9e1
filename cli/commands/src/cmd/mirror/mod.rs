//! `odradek mirror`: copies another cluster, fails over to the copy, and leads back.

mod align;
mod drive;
mod failback;
mod manage;
mod missing_acls;
mod preview;
mod show;
mod starts;
mod stop;
mod switch;

use std::process::ExitCode;

use anyhow::Result;
use wire::msg::alter_mirror::action;

use crate::args::MirrorCommand;

pub(crate) fn run(command: &MirrorCommand) -> Result<ExitCode> {
    let done = match command {
        MirrorCommand::Create(args) => return manage::create(args),
        MirrorCommand::List(args) => return show::list(args),
        MirrorCommand::Describe(args) => return show::describe(args),
        MirrorCommand::Alter(args) => manage::alter(args),
        MirrorCommand::Pause(args) => manage::change_pace(args, action::PAUSE),
        MirrorCommand::Resume(args) => manage::change_pace(args, action::RESUME),
        MirrorCommand::Stop(args) => stop::run(args),
        MirrorCommand::Start { change, source } => align::start(change, source),
        MirrorCommand::Recover(args) => align::recover(args),
        MirrorCommand::Switch(args) => switch::run(args),
        MirrorCommand::Failback(args) => failback::run(args),
        MirrorCommand::Delete(args) => manage::delete(args),
    };
    done.map(|()| ExitCode::SUCCESS)
}
