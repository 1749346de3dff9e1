//! `odradek balance`.

use clap::{Args, ValueEnum};

use super::moves::THROTTLE;
use super::{Bootstrap, Pace};

#[derive(Debug, Args)]
#[command(mut_arg("throttle", |it| it.help(THROTTLE)))]
pub struct BalanceArgs {
    #[command(flatten)]
    pub bootstrap: Bootstrap,
    /// Make the moves, and wait until they are done. Without this they are only shown.
    #[arg(long)]
    pub execute: bool,
    /// Show the plan as JSON.
    #[arg(long)]
    pub json: bool,
    /// Let the controller even out the brokers from now on, or end that.
    #[arg(long, value_name = "on|off", conflicts_with_all = ["execute", "json"])]
    pub(crate) continuous: Option<Switch>,
    #[command(flatten)]
    pub pace: Pace,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Switch {
    On,
    Off,
}
