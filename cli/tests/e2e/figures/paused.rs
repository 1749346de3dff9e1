//! A follower pauses under many of Java's or librdkafka's producers. `odradek perf overload` does
//! the same with requests of its own.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

use rdkafka::ClientContext;
use rdkafka::admin::{NewTopic, TopicReplication};
use rdkafka::message::DeliveryResult;
use rdkafka::producer::{BaseRecord, ProducerContext, ThreadedProducer};

use super::{Cluster, is_wanted};
use crate::support::client::{self, LIMIT};
use crate::support::eventually;
use crate::support::java::Java;
use crate::support::process::Running;

const TOPIC: &str = "paused";
const PARTITIONS: u32 = 90;
/// Each producer writes a record of 100 bytes to every partition in each such period.
const PERIOD: Duration = Duration::from_millis(500);

/// The records of all producers so far.
#[derive(Debug, Default)]
struct Counts {
    sent: u64,
    acked: u64,
    errors: Vec<String>,
}

#[derive(Clone, Default)]
struct Shared(Arc<Mutex<Counts>>);

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Counts> {
        self.0.lock().expect("no holder panics")
    }

    /// Waits until the producers lag by less than a period.
    fn wait_until_current(&self, per_period: u64) {
        let sent = self.lock().sent.max(4 * per_period);
        let is_current = eventually("the producers keep their rate", LIMIT, || {
            let counts = self.lock();
            let is_current = counts.acked >= sent && counts.sent < counts.acked + per_period;
            (is_current || !counts.errors.is_empty()).then_some(is_current)
        });
        let counts = self.lock();
        let errors = &counts.errors;
        assert!(is_current && errors.is_empty(), "{} errors: {:?}", errors.len(), errors.first());
    }
}

impl ClientContext for Shared {}

impl ProducerContext for Shared {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        match result {
            Ok(_) => self.lock().acked += 1,
            Err((error, _)) => self.lock().errors.push(error.to_string()),
        }
    }
}

/// The first node leads every partition, so that all producers wait on one broker.
fn cluster() -> Cluster {
    let cluster = Cluster::of(3);
    cluster.wait_for_redundancy();
    let replicas = TopicReplication::Variable(&[&[1, 2, 3][..]; PARTITIONS as usize]);
    let topic = NewTopic::new(TOPIC, PARTITIONS as i32, replicas).set("min.insync.replicas", "2");
    client::create_in_cluster(&cluster.servers(), &topic);
    cluster
}

fn pause_a_follower(name: &str, cluster: &Cluster, producers: u32, counts: &Shared) {
    let per_period = u64::from(producers * PARTITIONS);
    let rate = per_period as f64 / PERIOD.as_secs_f64();
    for seconds in [2, 6] {
        counts.wait_until_current(per_period);
        // Time for a heartbeat, or both pauses together would end the node's session.
        thread::sleep(Duration::from_secs(2));
        cluster.nodes[2].signal(libc::SIGSTOP);
        thread::sleep(Duration::from_secs(seconds));
        let (before, returned) = (counts.lock().acked, Instant::now());
        cluster.nodes[2].signal(libc::SIGCONT);
        thread::sleep(Duration::from_secs(1));
        let share = (counts.lock().acked - before) as f64 / rate;
        println!(
            "{producers} producers of {name} offer {rate} records/s: {share:.2} of that is \
             acknowledged in the second after a pause of {seconds} s; the goal is 0.9"
        );
        counts.wait_until_current(per_period);
        println!("    they had caught up after at most {:.1?}", returned.elapsed());
    }
}

#[test]
fn javas_producers_go_on_when_a_follower_returns() {
    const PRODUCERS: u32 = 60;
    if !is_wanted() {
        return;
    }
    let Some(java) = Java::get() else { return };
    let classes = tempfile::tempdir().expect("a temporary directory");
    java.compile("../figures/Producers.java", classes.path());
    let (cluster, counts) = (cluster(), Shared::default());
    let turn = (PERIOD / PRODUCERS).as_nanos();
    let line = format!("{} {TOPIC} {PRODUCERS} {PARTITIONS} {turn}", cluster.servers());
    // Each batch that waits takes 16 KiB, however few records it has.
    let java = java.with_option("-Xmx2g".to_owned());
    let arguments: Vec<_> = line.split(' ').collect();
    let mut command = java.own_command("Producers", classes.path(), &arguments);
    command.stdout(Stdio::piped());
    let mut program = Running::start(command);
    let (output, printed) = (program.0.stdout.take().expect("piped"), counts.clone());
    // The program prints `SENT ACKED` after each turn. Any other line is an error, and so is its end.
    thread::spawn(move || {
        for line in BufReader::new(output).lines().map_while(Result::ok) {
            let mut counts = printed.lock();
            match line.split_once(' ').map(|(sent, acked)| (sent.parse(), acked.parse())) {
                Some((Ok(sent), Ok(acked))) => (counts.sent, counts.acked) = (sent, acked),
                _ => counts.errors.push(line),
            }
        }
        printed.lock().errors.push("the program has ended".to_owned());
    });
    pause_a_follower("Java", &cluster, PRODUCERS, &counts);
}

#[test]
fn librdkafkas_producers_go_on_when_a_follower_returns() {
    /// Fewer than Java's, because librdkafka sends a request for each partition.
    const PRODUCERS: u32 = 20;
    if !is_wanted() {
        return;
    }
    let (cluster, counts) = (cluster(), Shared::default());
    let config = client::config(&cluster.servers(), &[]);
    let create = |_| config.create_with_context(counts.clone()).expect("a valid configuration");
    let producers: Vec<ThreadedProducer<Shared>> = (0..PRODUCERS).map(create).collect();
    let is_over = Arc::new(AtomicBool::new(false));
    let (ends, sent) = (Arc::clone(&is_over), counts.clone());
    let sender = thread::spawn(move || {
        let mut due = Instant::now();
        for producer in producers.iter().cycle().take_while(|_| !ends.load(Ordering::Relaxed)) {
            for partition in 0..PARTITIONS as i32 {
                let record = BaseRecord::<(), _>::to(TOPIC).payload(&[0; 100]).partition(partition);
                match producer.send(record) {
                    Ok(()) => sent.lock().sent += 1,
                    Err((error, _)) => return sent.lock().errors.push(format!("send: {error}")),
                }
            }
            due += PERIOD / PRODUCERS;
            thread::sleep(due.saturating_duration_since(Instant::now()));
        }
    });
    pause_a_follower("librdkafka", &cluster, PRODUCERS, &counts);
    is_over.store(true, Ordering::Relaxed);
    sender.join().expect("the producers end");
}
