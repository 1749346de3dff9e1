//! Measures how many new connections a broker accepts per second.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use hdrhistogram::Histogram;

use crate::access::Access;
use crate::columns;
use crate::compare::{CompareOptions, Contestant, first_warmup};
use crate::control::Control;
use crate::cost::{Sample, listener};
use crate::measure::{Percentiles, add, histogram};
use crate::start::Broker;
use crate::units::{digits, nanos};

struct Target {
    label: String,
    address: String,
    access: Access,
    pids: Vec<u32>,
    warmup: Duration,
    /// Keeps a started broker running until this is dropped.
    _broker: Option<Broker>,
}

/// Measures every broker in turn, and returns a table.
pub(crate) fn measure(
    options: &CompareOptions,
    warmup: Option<Duration>,
    span: Duration,
) -> Result<String> {
    let targets = options.brokers.iter().map(|broker| Target::new(broker, options));
    let targets = targets.collect::<Result<Vec<_>>>()?;
    for target in &targets {
        target.load(options.threads, warmup.unwrap_or(target.warmup))?;
    }
    let mut rows = Vec::new();
    for _ in 0..options.rounds {
        for target in &targets {
            let before = Sample::of_all(&target.pids);
            let taken = target.load(options.threads, span)?;
            let cost = Sample::of_all(&target.pids).zip(before);
            let cost = cost.map(|(after, before)| after.since(&before, span.as_secs_f64()).cpu_s);
            let count = taken.len() as f64;
            let latency = Percentiles::of(&taken);
            rows.push(vec![
                target.label.clone(),
                digits(count / span.as_secs_f64()),
                nanos(latency.p50),
                nanos(latency.p99),
                cost.map_or_else(|| "-".to_owned(), |cpu_s| digits(cpu_s * 1e6 / count)),
            ]);
        }
    }
    Ok(columns::render(&HEAD, &rows))
}

impl Target {
    fn new(broker: &Contestant, options: &CompareOptions) -> Result<Self> {
        let label = broker.label().to_owned();
        let target = match broker {
            Contestant::Running(_, address) => {
                let access = options.access.clone();
                let at = Control::open(address, &access)?.address();
                let pids = listener(at).filter(|_| at.ip().is_loopback()).into_iter().collect();
                let (address, warmup) = (address.clone(), first_warmup(None));
                Self { label, address, access, pids, warmup, _broker: None }
            }
            Contestant::Start(spec) => {
                let nodes = options.nodes.unwrap_or(1);
                let broker = Broker::start(spec, nodes, &[], &options.places)
                    .with_context(|| format!("starting {label}"))?;
                let (address, access) = (broker.address.clone(), broker.access.clone());
                let (pids, warmup) = (broker.pids(), first_warmup(Some(spec)));
                Self { label, address, access, pids, warmup, _broker: Some(broker) }
            }
        };
        Ok(Self { access: target.access.clone().without_resumption(), ..target })
    }

    /// Each thread repeatedly connects, completes the handshake and disconnects. Returns the
    /// latencies.
    fn load(&self, threads: usize, span: Duration) -> Result<Histogram<u64>> {
        let until = Instant::now() + span;
        let one = || {
            let mut taken = histogram();
            // On a busy machine, a thread may begin after a short span has ended.
            while taken.is_empty() || Instant::now() < until {
                let began = Instant::now();
                Control::open(&self.address, &self.access)?;
                taken.saturating_record(u64::try_from(began.elapsed().as_nanos())?);
            }
            anyhow::Ok(taken)
        };
        let mut sum = histogram();
        let parts: Vec<_> = thread::scope(|scope| {
            let threads: Vec<_> = (0..threads.max(1)).map(|_| scope.spawn(one)).collect();
            threads.into_iter().map(|it| it.join().expect("it does not panic")).collect()
        });
        for part in parts {
            add(&mut sum, &part?)?;
        }
        Ok(sum)
    }
}

const HEAD: [&str; 5] = ["broker", "connections/s", "p50", "p99", "CPU µs each"];
