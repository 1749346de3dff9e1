//! Connects to the clusters, and takes the steps of a change until it is done or its time is over.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use client::cause::Cause;
use client::cluster::Cluster;
use client::conn::{Access, code_of, password};
use client::mirror_site;
use client::transactions::{self, Transaction};
use operations::mirrors::step::{Side, Step};
use operations::words::printable;
use replication::mirror::key;
use security::client::Options;
use wire::error_code::ErrorCode;
use wire::msg::alter_mirror::AlterMirrorRequest;

use crate::args::MirrorSource;

/// The cluster that the command is run against, and the mirror's source if the command needs it.
pub(super) struct Clusters {
    pub(super) here: Cluster,
    pub(super) source: Option<Cluster>,
}

/// How a change ends if it neither fails nor is blocked.
pub(super) enum End {
    Done,
    /// With what the change still waits for.
    TimedOut(String),
}

impl Clusters {
    pub(super) fn both(&mut self) -> Result<(&mut Cluster, &mut Cluster)> {
        Ok((&mut self.here, self.source.as_mut().context("the source is not connected")?))
    }

    /// Takes the steps that `next` decides on. `sent` is called for each request that has succeeded, unless it
    /// only repeats the one before.
    pub(super) fn drive(
        &mut self,
        timeout_s: u32,
        next: &mut dyn FnMut(&mut Self) -> Result<Step>,
        sent: &mut dyn FnMut(Side, &AlterMirrorRequest),
    ) -> Result<End> {
        let deadline = Instant::now() + Duration::from_secs(timeout_s.into());
        let (mut last, mut quiet_until) = (None, Instant::now() + NOTICE_AFTER);
        loop {
            let began = Instant::now();
            let why = match next(self) {
                Ok(Step::Done) => return Ok(End::Done),
                Ok(Step::Blocked(why)) => bail!(why),
                Ok(Step::Wait(why)) => why,
                Ok(Step::Send(side, request)) => {
                    let cluster = if side == Side::Here { &mut self.here } else { self.both()?.1 };
                    match mirror_site::alter(cluster, &request) {
                        // A leader has changed since the facts were read, so the next round decides again.
                        Err(error) if code_of(&error) == ErrorCode::FENCED_LEADER_EPOCH => {}
                        outcome => drop(outcome?),
                    }
                    if last.as_ref().is_none_or(|it: &(_, _)| it.0 != side || it.1 != request) {
                        sent(side, &request);
                        (last, quiet_until) =
                            (Some((side, request)), Instant::now() + NOTICE_AFTER);
                    }
                    "the brokers have not applied the last change".to_owned()
                }
                Err(error) if matches!(Cause::of(&error), Cause::Login | Cause::Denied) => {
                    return Err(error);
                }
                // A node may be restarting.
                Err(error) => {
                    [&mut self.here]
                        .into_iter()
                        .chain(&mut self.source)
                        .for_each(mirror_site::reconnect);
                    format!("{error:#}")
                }
            };
            if Instant::now() >= deadline {
                return Ok(End::TimedOut(why));
            }
            if Instant::now() >= quiet_until {
                eprintln!("Waiting: {why}");
                quiet_until = Instant::now() + NOTICE_EVERY;
            }
            // Each round has the brokers list all mirrored partitions, so a large cluster gets longer pauses.
            thread::sleep(began.elapsed().clamp(PAUSE_MIN, PAUSE_MAX));
        }
    }
}

impl End {
    /// An error with the remedy, if the time was over.
    pub(super) fn or_fail(self, timeout_s: u32, remedy: &str) -> Result<()> {
        match self {
            Self::Done => Ok(()),
            Self::TimedOut(why) => bail!("not finished after {timeout_s} s: {why}\n{remedy}"),
        }
    }
}

/// Connects to a mirror's source. `recorded` is the address that the brokers use, if they need no file.
pub(super) fn connect_source(
    args: &MirrorSource,
    recorded: Option<&str>,
    here: &Cluster,
) -> Result<Cluster> {
    // The login of this cluster is never sent to another one.
    let options = Options::of_file(args.source_config.clone());
    let of_file = options.properties()?.get(key::BOOTSTRAP_SERVERS).cloned();
    let servers = args.source.clone().or(of_file).or(recorded.map(str::to_owned)).context(
        "the source's address is not known; give --source-config FILE with bootstrap.servers and the \
         login, or --source HOST:PORT",
    )?;
    let (security, client_id) = (options.load(password::of)?, here.access().client_id.clone());
    let access = Access { servers: servers.clone(), client_id, security, local: None };
    Cluster::connect(access).map_err(|error| {
        let verb = if Cause::of(&error) == Cause::Login { "log in to" } else { "reach" };
        error.context(format!("cannot {verb} the source at {servers}"))
    })
}

/// Aborts each of these transactions, unless it is already ending. If one abort is denied, the others still happen.
pub(super) fn abort_ongoing(cluster: &mut Cluster, open: &[(String, Transaction)]) -> Result<()> {
    let mut outcome = Ok(());
    for (id, _) in open.iter().filter(|(_, it)| it.state == "Ongoing") {
        match transactions::abort(cluster, id) {
            Ok(()) => println!("Aborted the open transaction of {}.", printable(id)),
            Err(error) if Cause::of(&error) == Cause::Denied => outcome = outcome.and(Err(error)),
            // Any other error ends the loop, because each further abort might wait just as long for a broker.
            Err(error) => return Err(error),
        }
    }
    outcome
}

pub(super) fn elapsed_ms(since: Instant) -> i64 {
    i64::try_from(since.elapsed().as_millis()).unwrap_or(i64::MAX)
}

const PAUSE_MIN: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_millis(250);
const NOTICE_AFTER: Duration = Duration::from_secs(3);
const NOTICE_EVERY: Duration = Duration::from_secs(10);
