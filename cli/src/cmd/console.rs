//! `odradek console`: the web console without a broker.

use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use config::{LogFormat, LogLevel};

use crate::args::ConsoleArgs;
use crate::client::interrupt::Interrupt;
use crate::console::{Listener, Settings};
use crate::loggers::Levels;

/// Serves until a signal ends it.
pub(crate) fn run(args: &ConsoleArgs) -> Result<()> {
    let _levels = Levels::start(LogFormat::Text, LogLevel::Info);
    let listener = Listener::bind(&args.listen).with_context(|| {
        format!("cannot listen on {}; choose another address with --listen", args.listen)
    })?;
    let settings = Settings::alone(args, listener.address)?;
    let interrupt = Interrupt::watch();
    println!("odradek console on {}", listener.serve(settings)?);
    while interrupt.asked().is_none() {
        thread::sleep(Duration::from_millis(200));
    }
    Ok(())
}
