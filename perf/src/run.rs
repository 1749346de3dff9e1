//! One run: prepare, warm up, measure, wait for the last responses, read back, clean up.

mod background;
mod churn;
mod cluster;
mod watch;
mod write_once;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use anyhow::{Context, Result, bail};

use crate::access::Access;
use crate::clock::Clock;
use crate::control::{Bounds, Control, TopicView};
use crate::cost::{self, Sample};
use crate::load::leaders::Leaders;
use crate::load::member::Settling;
use crate::load::threads::Threads;
use crate::load::worker::{Outcome, Part};
use crate::load::{Books, Errors, Shared};
use crate::measure::{Percentiles, Window, curve, hlog};
use crate::observed::nodes::Observers;
use crate::open_files;
use crate::page_cache;
use crate::progress::Progress;
use crate::readback::read_back;
use crate::result::{Direction, LoadResult, Pause, RunResult, Verdict};
use crate::setup::{Setup, bounds, brokers};
use crate::tier;
use crate::units::counted;
use crate::verify::Lanes;
use crate::workload::{StartPosition, Tier, Workload};
pub(crate) use background::Background;
use churn::{Churner, Churning};
use cluster::Cluster;
use watch::{Opening, Seen, Watch};

/// How to run a workload.
#[derive(Clone, Debug, Default)]
pub struct RunOptions {
    /// The bootstrap broker, as `HOST:PORT`.
    pub bootstrap: String,
    /// The security settings for connecting.
    pub access: Access,
    /// The broker's label in reports. If empty, its address is used.
    pub label: String,
    /// The brokers' process ids. If empty, local brokers are found by their ports.
    pub pids: Vec<u32>,
    /// The number of threads that generate load.
    pub threads: usize,
    /// Whether to keep the topic after the run.
    pub keep: bool,
    /// Where the histograms are written in HdrHistogram's log format.
    pub hlog: Option<PathBuf>,
    /// When the loads begin, in Unix seconds, so that several generators begin together.
    pub start_at: Option<u64>,
    /// Whether progress is shown.
    pub progress: bool,
    /// Names this run among several, in its progress.
    pub turn: String,
    /// Whether producers and consumers try again after retriable errors and broken connections.
    pub retries: bool,
    /// Whether the brokers are asked for their settings, and for the use of their cores and drives.
    pub observes: bool,
    /// Whether the cluster outlives this program, so that a signal must delete the run's topics.
    pub cleans_up_on_signal: bool,
    /// Another thread can set this to end the run with an error.
    pub abort: Arc<AtomicBool>,
}

/// The moments of a run at which a caller can take samples of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Moment {
    /// The topic is ready. The loads start when the caller returns.
    Ready,
    /// The measurement window starts. The loads do not wait for the caller.
    WindowStart,
    /// The measurement window ends.
    WindowEnd,
    /// The loads have ended. The topic is read back when the caller returns.
    Drained,
}

/// Runs a workload against a broker. If the prefilled records must be read from disk and not from a cache,
/// `restart` is called before the page cache is dropped: it restarts the brokers if possible, and returns
/// their new processes.
pub fn run(
    workload: &Workload,
    options: &RunOptions,
    restart: &mut dyn FnMut() -> Result<Vec<u32>>,
) -> Result<RunResult> {
    run_observed(workload, options, restart, &mut |_| {})
}

/// Like [`run`], and calls `observe` at each [`Moment`].
pub(crate) fn run_observed(
    workload: &Workload,
    options: &RunOptions,
    restart: &mut dyn FnMut() -> Result<Vec<u32>>,
    observe: &mut dyn FnMut(Moment),
) -> Result<RunResult> {
    workload.check()?;
    options.access.check(workload.security)?;
    open_files::check(workload.connections())?;
    let clock = Clock::new();
    time_until(options.start_at, clock)?;
    let run = (clock.now() / 1000) as u32;
    let mut control = Control::open(&options.bootstrap, &options.access)?;
    let cluster = &Cluster::find(&mut control, options)?;
    let name = topic_name(&workload.name, run);
    let farewell =
        options.cleans_up_on_signal.then(|| cluster.clean_up_on_signal(&name, options.keep));
    let _farewell = farewell.transpose()?;
    let mut progress = Progress::new(options.progress).of_turn(&options.turn);
    progress.say(&format!("{name}: {}", counted(workload.topic.partitions, "partition")));
    let mut topics: Vec<TopicView> = Vec::new();
    let created = (0..workload.topics()).try_for_each(|index| {
        let name = if index == 0 { name.clone() } else { format!("{name}-{index}") };
        topics.push(control.create_topic(&name, &tier::configured(&workload.topic))?);
        anyhow::Ok(())
    });
    let mut background = Background::default();
    let mut outcome = created.and_then(|()| {
        background.create_busy(&mut control, workload, &name)?;
        background.create_idle(&mut control, workload, &name, &progress)?;
        let (topic, lanes) = (topics[0].clone(), Lanes::default());
        let (topics, background) = (&topics[..], &background);
        let mut session =
            Session { workload, options, cluster, clock, run, topic, topics, background, lanes };
        session.go(&mut control, restart, observe, &mut progress)
    });
    progress.end();
    if !options.keep {
        // Use a new connection, because a broker restart may have closed the old one.
        let deleted = cluster.open().and_then(|mut control| {
            topics.iter().try_for_each(|topic| control.delete_topic(topic))?;
            background.delete(&mut control)?;
            match workload.produce.iter().any(|load| load.framed) {
                true => crate::subject::delete(&mut control, &name),
                false => Ok(()),
            }
        });
        match (&mut outcome, deleted) {
            (_, Ok(())) => {}
            (Ok(result), Err(error)) => result.problems.push(cluster::left(&name, &error)),
            (Err(_), Err(error)) if options.cleans_up_on_signal && !topics.is_empty() => {
                eprintln!("warning: {}", cluster::left(&name, &error));
            }
            (Err(_), Err(_)) => {}
        }
    }
    outcome.map(|result| RunResult { verdict: Some(Verdict::of(&result)), ..result })
}

struct Session<'a> {
    workload: &'a Workload,
    options: &'a RunOptions,
    cluster: &'a Cluster,
    clock: Clock,
    run: u32,
    /// The first of `topics`. Only the OpenMessaging Benchmark's workloads have more.
    topic: TopicView,
    topics: &'a [TopicView],
    background: &'a Background,
    lanes: Lanes,
}

impl Session<'_> {
    fn go(
        &mut self,
        control: &mut Control,
        restart: &mut dyn FnMut() -> Result<Vec<u32>>,
        observe: &mut dyn FnMut(Moment),
        progress: &mut Progress,
    ) -> Result<RunResult> {
        let mut result = self.empty_result();
        result.observed.replicas = control.replicas(&self.topic.name)?;
        if self.workload.topic.cold {
            page_cache::check(brokers(&self.topic).into_iter().map(|(address, _)| address))?;
        }
        // Wait for the leaders: a new partition's leader may be listed before it is ready.
        bounds(control, &self.topic)?;
        let mut pids = self.options.pids.clone();
        if pids.is_empty() {
            pids = local_listeners(control, self.topics);
        }
        let mut fresh;
        let mut control = control;
        let mut lanes_used = 0;
        if !self.workload.topic.prefill.is_empty() {
            progress.say("prefill");
            let started = self.clock.now();
            lanes_used = self.prefill(control)?;
            result.prefill_s = (self.clock.now() - started) as f64 / 1e9;
            if self.workload.topic.tier == Some(Tier::Replay) {
                progress.say("moving to the store");
                tier::await_remote(control, &self.topic)?;
            }
            if self.workload.topic.cold {
                progress.say("cooling down");
                let started = restart()?;
                if !started.is_empty() {
                    pids = started;
                }
                page_cache::drop_page_cache()?;
                fresh = Control::open(&self.options.bootstrap, &self.options.access)?;
                control = &mut fresh;
            }
        }
        let bounds = bounds(control, &self.topic)?;
        observe(Moment::Ready);
        if self.workload.topic.tier == Some(Tier::Upload) {
            progress.say("upload");
            result.started_ms = self.clock.now() / 1_000_000;
            tier::measure_upload(control, (&self.topic, &self.workload.topic), &pids, &mut result)?;
        } else {
            let observed = if self.options.observes { &self.cluster.brokers[..] } else { &[] };
            let observers = Observers::start(observed, &self.options.access);
            let observe = &mut |moment| {
                observers.read();
                observe(moment);
            };
            let (seen, outcomes, churn) =
                self.measure(control, &bounds, lanes_used, &pids, observe, progress)?;
            result.observed.nodes = observers.finish();
            self.report(seen, outcomes, &mut result)?;
            result.loads.extend(churn);
        }
        observe(Moment::Drained);
        self.verify(progress, result)
    }

    fn empty_result(&self) -> RunResult {
        let mut result = RunResult {
            workload: self.workload.name.clone(),
            about: self.workload.about.clone(),
            broker: match self.options.label.is_empty() {
                true => self.options.bootstrap.clone(),
                false => self.options.label.clone(),
            },
            wanted_per_s: self.workload.offered_per_s(),
            offered_per_s: self.workload.records_per_s(),
            seconds: self.workload.duration.0.as_secs_f64(),
            ..RunResult::default()
        };
        result.observed.partitions = self.workload.topic.partitions;
        result
    }

    /// Uses new connections, because during a long run the broker has closed the idle one.
    fn verify(&self, progress: &mut Progress, mut result: RunResult) -> Result<RunResult> {
        if let Some(tier) = self.workload.topic.tier {
            tier::check_uploads(&mut self.cluster.open()?, &self.topic, tier)?;
        }
        let limit = self.workload.truth.read_back.0;
        let wrote = !self.workload.produce.is_empty() || !self.workload.topic.prefill.is_empty();
        if limit > 0 && wrote {
            progress.say("reading the topic back");
            let waiting = Progress::new(self.options.progress).of_turn(&self.options.turn);
            let read = |control: &mut Control| {
                read_back(control, self.topics, self.run, &self.lanes, limit, |bytes| {
                    progress.read_back(bytes);
                })
            };
            let wait =
                |error: &anyhow::Error| waiting.say(&format!("waiting to read back: {error:#}"));
            match self.cluster.with(read, wait) {
                Ok(truth) => result.truth = Some(truth),
                // The measurement is still worth a report.
                Err(error) => result.problems.push(format!("reading back failed: {error:#}")),
            }
        }
        Ok(result)
    }

    fn setup<'s>(&'s self, control: &'s mut Control, lanes_used: u32) -> Setup<'s> {
        Setup {
            workload: self.workload,
            control,
            topic: &self.topic,
            clock: self.clock,
            run: self.run,
            threads: self.options.threads.max(1),
            lanes_used,
            settling: Settling::default(),
            resent: self.lanes.resent.clone(),
        }
    }

    /// Fills the topic before the loads start. Returns the number of lanes (streams from one connection to
    /// one partition) that this used.
    fn prefill(&mut self, control: &mut Control) -> Result<u32> {
        let mut setup = self.setup(control, 0);
        let parts = setup.prefill()?;
        let lanes_used = setup.lanes_used;
        let shared = Shared::new(0);
        let (sender, receiver) = mpsc::channel();
        let threads = Threads::spawn(parts, self.clock, shared, &sender);
        drop((sender, receiver));
        threads.begin(|now| {
            let end_ns = now + PREFILL_LIMIT_NS;
            Window { begin_ns: now, start_ns: now, end_ns, give_up_ns: end_ns }
        });
        for outcome in threads.join()? {
            for (_, books) in outcome.books {
                self.lanes.merge(books.lanes);
            }
            for (_, Errors(errors)) in outcome.errors {
                anyhow::ensure!(errors.is_empty(), "the prefill had errors: {errors:?}");
            }
        }
        Ok(lanes_used)
    }

    fn measure(
        &self,
        control: &mut Control,
        bounds: &Bounds,
        lanes_used: u32,
        pids: &[u32],
        observe: &mut dyn FnMut(Moment),
        progress: &mut Progress,
    ) -> Result<(Seen, Vec<Outcome>, Option<LoadResult>)> {
        let workload = self.workload;
        let mut setup = self.setup(control, lanes_used);
        let parts = match &workload.clients {
            Some(clients) => setup.clients(clients, self.topics)?,
            None => setup.loads(bounds, &self.background.own)?,
        };
        if let Some(wait) = time_until(self.options.start_at, self.clock)? {
            progress.say(&format!("starting in {} s", wait.as_secs()));
            std::thread::sleep(wait);
        }
        let opening = Opening::new(workload, setup.settling);
        let mut shared = Shared::new(workload.consume.len() + workload.queue.len());
        shared.resent = self.lanes.resent.clone();
        let leaders = || Leaders::new(self.cluster.servers(), &self.options.access);
        shared.leaders = self.options.retries.then(leaders);
        for reader in workload.group.iter().filter_map(|load| load.reader(workload)) {
            let is_at_start = workload.consume[reader].from == StartPosition::Start;
            shared.keep_positions(reader, if is_at_start { &bounds.start } else { &bounds.end });
        }
        let producing = |part: &&Part| part.number < workload.produce.len();
        let count = parts.iter().flatten().filter(producing).count();
        shared.producing.store(count, std::sync::atomic::Ordering::Relaxed);
        let (sender, receiver) = mpsc::channel();
        let threads = Threads::spawn(parts, self.clock, shared, &sender);
        drop(sender);
        let window = threads.begin(|begin_ns| {
            let start_ns = opening.latest(begin_ns);
            let end_ns = start_ns + workload.duration.ns();
            Window { begin_ns, start_ns, end_ns, give_up_ns: end_ns + workload.drain.ns() }
        });
        let abort = &*self.options.abort;
        let watch = Watch { workload, clock: self.clock, pids, threads: &threads, opening, abort };
        let churning = self.churn();
        let seen = watch.run(&receiver, window, observe, progress);
        let cycles = churning.map(Churning::finish);
        let seen = seen?;
        let outcomes = threads.join()?;
        if let Some(why) = &seen.unsettled {
            let mut met = Errors::default();
            let errors = outcomes.into_iter().flat_map(|outcome| outcome.errors);
            errors.for_each(|(_, errors)| met.merge(errors));
            bail!("{why}; errors: {:?}", met.0);
        }
        let churn = cycles.map(|cycles| cycles.result(seen.window));
        Ok((seen, outcomes, churn))
    }

    /// Starts the workload's `[churn]`, if it has one.
    fn churn(&self) -> Option<Churning> {
        let churn = self.workload.churn?;
        let churner = Churner {
            bootstrap: self.options.bootstrap.clone(),
            access: self.options.access.clone(),
            clock: self.clock,
            every: churn.every.0,
            topic: churn.topic(&self.workload.topic),
            lasting: self.background.lasting.clone()?,
        };
        Some(churner.spawn())
    }

    fn report(&mut self, seen: Seen, outcomes: Vec<Outcome>, result: &mut RunResult) -> Result<()> {
        let Seen { window, series, samples, .. } = seen;
        result.started_ms = window.start_ns / 1_000_000;
        result.seconds = (window.end_ns - window.start_ns) as f64 / 1e9;
        let cost = |samples: [Option<Sample>; 2]| {
            let [first, last] = samples;
            Some(last?.since(&first?, result.seconds))
        };
        result.broker_cost = cost(samples.broker);
        result.load_cost = cost(samples.load).unwrap_or_default();
        if let [Some(first), Some(last)] = samples.machine {
            result.stolen = Some(last.stolen_since(&first));
            result.observed.machine_busy = last.busy_since(&first);
        }
        if !self.cluster.is_local() {
            result.observed.card =
                samples.cards[1].busiest_since(&samples.cards[0], result.seconds);
        }
        let produce =
            self.workload.produce.iter().map(|load| (&load.name, Direction::Produce, false));
        let consume = self.workload.consume.iter();
        let consume = consume.map(|load| (&load.name, Direction::Consume, load.end_to_end));
        let groups = self.workload.group.iter();
        let groups = groups.map(|load| (&load.name, Direction::Coordinate, false));
        let transact = self.workload.transact.iter();
        let transact = transact.map(|load| (&load.name, Direction::Produce, false));
        let queues = self.workload.queue.iter();
        let queues = queues.map(|load| (&load.name, Direction::Consume, load.end_to_end));
        let all = produce.chain(consume).chain(groups).chain(transact).chain(queues);
        for ((name, direction, end_to_end), series) in all.zip(&series) {
            let (counts, latency) = series.total()?;
            result.loads.push(LoadResult {
                name: name.clone(),
                direction,
                end_to_end,
                requests: counts.requests,
                records: counts.records,
                bytes: counts.bytes,
                latency: Percentiles::of(&latency),
                curve: curve(&latency),
                series: series.seconds(),
                ..LoadResult::default()
            });
        }
        let busiest_s = outcomes.iter().map(|outcome| outcome.cpu_s).fold(0.0, f64::max);
        result.observed.busiest_thread = (busiest_s / result.seconds).min(1.0);
        for outcome in outcomes {
            self.take(outcome, window, &mut result.loads);
        }
        if let Some(path) = &self.options.hlog {
            let file = std::fs::File::create(path).with_context(|| path.display().to_string())?;
            let named = result.loads.iter().map(|load| load.name.as_str()).zip(&series);
            hlog::write(std::io::BufWriter::new(file), window.start_ns, named)?;
        }
        Ok(())
    }

    fn take(&mut self, outcome: Outcome, window: Window, loads: &mut [LoadResult]) {
        for (number, Books { lanes, tally }) in outcome.books {
            self.lanes.merge(lanes);
            if loads[number].direction == Direction::Consume {
                let mut sum = loads[number].seen.unwrap_or_default();
                sum.add(&tally);
                loads[number].seen = Some(sum);
            }
        }
        for (number, errors) in outcome.errors {
            let mut sum = Errors(std::mem::take(&mut loads[number].errors));
            sum.merge(errors);
            loads[number].errors = sum.0;
        }
        for (number, setbacks) in outcome.setbacks {
            let load = &mut loads[number];
            let mut sum = Errors(std::mem::take(&mut load.retries));
            sum.merge(setbacks.retries);
            load.retries = sum.0;
            if setbacks.pause_ns > load.longest_pause.map_or(0, |pause| pause.length_ns) {
                let at_s = (setbacks.pause_began_ns as i64 - window.start_ns as i64) as f64 / 1e9;
                load.longest_pause = Some(Pause { length_ns: setbacks.pause_ns, at_s });
            }
        }
        for (number, count) in outcome.outstanding {
            loads[number].outstanding += count;
        }
    }
}

/// The process ids of the brokers, if all of them are on this machine. Otherwise it returns none, so that the
/// resource usage of some brokers is not reported as that of the whole cluster.
fn local_listeners(control: &Control, topics: &[TopicView]) -> Vec<u32> {
    let leaders = topics.iter().flat_map(brokers).map(|(address, _)| address);
    let mut addresses: Vec<_> = leaders.chain([control.address()]).collect();
    addresses.sort();
    addresses.dedup();
    let process = |address: SocketAddr| {
        if address.ip().is_loopback() { cost::listener(address) } else { None }
    };
    let mut pids: Vec<u32> =
        addresses.into_iter().map(process).collect::<Option<_>>().unwrap_or_default();
    pids.sort_unstable();
    pids.dedup();
    pids
}

/// A workload is named after its file, but a topic's name may have only ASCII.
fn topic_name(workload: &str, run: u32) -> String {
    format!("perf-{}-{run:08x}", workload.replace(|c: char| !c.is_ascii_alphanumeric(), "-"))
}

/// The time that is left until `start_at`.
fn time_until(start_at: Option<u64>, clock: Clock) -> Result<Option<Duration>> {
    let Some(at) = start_at else { return Ok(None) };
    let now = Duration::from_nanos(clock.now());
    match Duration::from_secs(at).checked_sub(now) {
        Some(wait) if wait <= START_WAIT_MAX => Ok(Some(wait)),
        _ => bail!(
            "--start-at is {at}, and it is now {}: choose a time within the next \
             {START_WAIT_MAX:?} that leaves enough to create the topics",
            now.as_secs()
        ),
    }
}

/// The connections are open meanwhile, and brokers close idle ones after ten minutes.
const START_WAIT_MAX: Duration = Duration::from_mins(9);
const PREFILL_LIMIT_NS: u64 = 3_600_000_000_000;

#[cfg(test)]
mod tests {
    use super::topic_name;

    #[test]
    fn a_file_name_with_accents_gives_a_legal_topic_name() {
        assert_eq!(topic_name("d\u{e9}bit 1", 10), "perf-d-bit-1-0000000a");
    }
}
