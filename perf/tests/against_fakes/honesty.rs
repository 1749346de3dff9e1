//! The harness detects a broker that mishandles records, and reports its true latency.

use std::time::Duration;

use super::fake::{FakeBroker, Lie};
use perf::{RunOptions, RunResult, Workload};

/// A closed loop of raw batches, and one consumer that checks them on arrival.
const RAW: &str = r#"
about = "raw"
warmup = "0s"
duration = "400ms"
drain = "3s"
[topic]
partitions = 3
[[produce]]
connections = 2
depth = 2
batch = "4KiB"
record = "500B"
idempotent = true
[[consume]]
end-to-end = true
max-wait = "20ms"
"#;

/// Keyed and compressed records at a rate.
const CLIENT: &str = r#"
about = "client"
warmup = "0s"
duration = "400ms"
drain = "3s"
[topic]
partitions = 3
[[produce]]
kind = "client"
connections = 2
rate = 2000
record = 100
batch = "2KiB"
linger = "2ms"
keys = 50
compression = "lz4"
"#;

fn no_delay(_: u64) -> Duration {
    Duration::ZERO
}

fn run(text: &str, broker: &FakeBroker) -> RunResult {
    let workload = Workload::parse("test", text).expect("a sound workload");
    let options =
        RunOptions { bootstrap: broker.address.clone(), threads: 2, ..RunOptions::default() };
    perf::run(&workload, &options, &mut || Ok(Vec::new())).expect("the run ends")
}

#[test]
fn an_honest_broker_passes() {
    for text in [RAW, CLIENT] {
        let result = run(text, &FakeBroker::start(Lie::None, no_delay));
        assert_eq!(result.faults(), [""; 0]);
        let truth = result.truth.expect("read back");
        assert!(truth.complete && truth.checked > 0 && truth.is_clean(), "{truth:?}");
        let produce = &result.loads[0];
        assert!(produce.records > 0 && produce.latency.count > 0, "{produce:?}");
        assert_eq!(produce.outstanding, 0);
        if let Some(consume) = result.loads.get(1) {
            let seen = consume.seen.expect("checked on arrival");
            assert!(seen.checked > 0 && consume.latency.count > 0, "{seen:?}");
        }
    }
}

#[test]
fn every_lie_is_caught_and_called_by_its_name() {
    let check = |text, lie| {
        let result = run(text, &FakeBroker::start(lie, no_delay));
        let truth = result.truth.expect("read back");
        let count = match lie {
            Lie::Lose => truth.lost,
            Lie::Repeat => truth.duplicated,
            Lie::Reorder => truth.reordered,
            _ => truth.corrupted,
        };
        assert!(count > 0, "{lie:?}: {truth:?}");
        assert!(!result.faults().is_empty(), "{lie:?} is no fault");
        // No other kind of fault is reported, except that a corrupted record also counts as
        // lost, as does one that is still held back at the end.
        let named = [truth.lost, truth.duplicated, truth.reordered, truth.corrupted];
        let kinds = named.iter().filter(|count| **count > 0).count();
        let expected = match lie {
            Lie::Reorder | Lie::Corrupt | Lie::CorruptAndReseal => 1..=2,
            _ => 1..=1,
        };
        assert!(expected.contains(&kinds), "{lie:?}: {truth:?}");
    };
    // The runs mostly wait.
    std::thread::scope(|scope| {
        for lie in [Lie::Lose, Lie::Repeat, Lie::Reorder, Lie::Corrupt, Lie::CorruptAndReseal] {
            scope.spawn(move || [RAW, CLIENT].map(|text| check(text, lie)));
        }
    });
}

#[test]
fn a_loss_at_the_end_is_seen_without_reading_everything() {
    let prefilled = "[topic]\nprefill = \"1MiB\"\nprefill-batch = \"4KiB\"";
    let text = RAW.replace("drain", "truth = { read-back = \"300KiB\" }\ndrain");
    let text = text.replace("[topic]", prefilled);
    let (text, _) = text.split_once("[[consume]]").expect("a consumer");
    for (lie, loses) in [(Lie::None, false), (Lie::LoseTheEnd, true)] {
        let truth = run(text, &FakeBroker::start(lie, no_delay)).truth.expect("read back");
        assert_eq!(truth.lost > 0, loses, "{truth:?}");
        assert!(!truth.complete && truth.records_checked < truth.records, "{truth:?}");
        assert_eq!(truth.duplicated + truth.reordered + truth.corrupted, 0, "{truth:?}");
    }
}

#[test]
fn a_reader_checks_some_of_what_comes() {
    let text = "about = \"x\"\nwarmup = \"0s\"\nduration = \"300ms\"\ntruth = { read-back = 0 }\n\
                [topic]\npartitions = 2\nprefill = \"800KiB\"\nprefill-batch = \"4KiB\"\n\
                [[consume]]\ndepth = 2\nfetch = \"128KiB\"\nrepeat = true\n";
    for lie in [Lie::None, Lie::Lose, Lie::Repeat, Lie::Reorder, Lie::CorruptAndReseal] {
        let result = run(text, &FakeBroker::start(lie, no_delay));
        let seen = result.loads[0].seen.expect("checked on arrival");
        assert!(0 < seen.records_checked && seen.records_checked < seen.records, "{seen:?}");
        assert_eq!(seen.is_clean(), lie == Lie::None, "{lie:?}: {seen:?}");
        assert_eq!(result.faults().is_empty(), lie == Lie::None, "{lie:?}");
    }
}

#[test]
fn a_measurement_ends_where_there_is_nothing_more_to_read() {
    let text = "about = \"x\"\nwarmup = \"0s\"\nduration = \"1h\"\ntruth = { read-back = 0 }\n\
                [topic]\npartitions = 2\nprefill = \"800KiB\"\nprefill-batch = \"4KiB\"\n\
                [[consume]]\nconnections = 2\nfetch = \"16KiB\"\n";
    let broker = FakeBroker::start(Lie::None, no_delay);
    let result = run(text, &broker);
    let consume = &result.loads[0];
    assert_eq!((result.faults(), consume.errors.len()), (Vec::new(), 0));
    assert!(0.0 < result.seconds && result.seconds < 3600.0, "{} s", result.seconds);
    // The run ends when the first reader finishes its partition. How much of the 800 KiB was read by then
    // depends on how the prefill was distributed.
    assert!((100 << 10..=900 << 10).contains(&consume.bytes), "{consume:?}");

    let workload = text.replace("warmup = \"0s\"", "warmup = \"1h\"");
    let workload = Workload::parse("test", &workload).expect("a sound workload");
    let options = RunOptions { bootstrap: broker.address, ..RunOptions::default() };
    let rejection =
        perf::run(&workload, &options, &mut || Ok(Vec::new())).expect_err("nothing to measure");
    assert!(rejection.to_string().contains("prefill"), "{rejection:#}");
}

#[test]
fn a_rejection_is_an_error_and_not_a_loss() {
    for text in [RAW, CLIENT] {
        let result = run(text, &FakeBroker::start(Lie::Reject, no_delay));
        let truth = result.truth.expect("read back");
        assert!(truth.is_clean(), "{truth:?}");
        assert!(result.loads[0].errors.contains_key("REQUEST_TIMED_OUT"), "{:?}", result.loads[0]);
        assert!(!result.faults().is_empty());
    }
}

#[test]
fn known_delays_are_in_the_histogram() {
    let text = "about = \"x\"\nwarmup = \"0s\"\nduration = \"500ms\"\n[[produce]]\ndepth = 1\n";
    // One request in five takes 30 ms, the others 10 ms.
    let delay = |n: u64| Duration::from_millis(if n.is_multiple_of(5) { 30 } else { 10 });
    let result = run(text, &FakeBroker::start(Lie::None, delay));
    let latency = result.loads[0].latency;
    let ms = |ms: u64| ms * 1_000_000;
    assert!(latency.min >= ms(10) && latency.p50 >= ms(10), "{latency:?}");
    assert!(latency.p90 >= ms(29) && latency.max >= ms(30), "{latency:?}");
    assert!(latency.count >= 5, "{latency:?}");
}

#[test]
fn a_stall_shows_in_the_percentiles_of_an_open_loop() {
    // 500 requests per second for one second; the 100th stalls the broker for 400 ms. A closed loop
    // would see one slow request, but about 200 were due during the stall.
    let text = "about = \"x\"\nwarmup = \"0s\"\nduration = \"1s\"\n[[produce]]\nrate = 500\n";
    let delay = |n: u64| Duration::from_millis(if n == 100 { 400 } else { 0 });
    for load in ["", "kind = \"client\"\nlinger = \"0s\"\n", "depth = 1\n"] {
        let result = run(&format!("{text}{load}"), &FakeBroker::start(Lie::None, delay));
        let latency = result.loads[0].latency;
        let ms = |ms: u64| ms * 1_000_000;
        assert!((499..=501).contains(&latency.count), "every arrival counts: {latency:?}");
        assert!(latency.max >= ms(395), "{latency:?}");
        assert!(latency.p90 >= ms(190), "the stall is left out: {latency:?}");
        assert!(latency.p99 >= ms(370), "the stall is left out: {latency:?}");
    }
}

#[test]
fn what_is_lost_with_its_connection_counts_with_the_time_it_was_waited_for() {
    let text = "about = \"x\"\nwarmup = \"0s\"\nduration = \"1s\"\n[[produce]]\ndepth = 3\n";
    let delay = |n: u64| Duration::from_millis(if n == 20 { 300 } else { 0 });
    let result = run(text, &FakeBroker::start(Lie::HangUp, delay));
    let load = &result.loads[0];
    assert_eq!((load.requests, load.outstanding, load.latency.count), (19, 3, 22), "{load:?}");
    assert!(load.latency.p90 >= 290_000_000, "{load:?}");
}

#[test]
fn a_topic_is_read_back_from_its_new_leader() {
    let truth = run(RAW, &FakeBroker::start(Lie::Move, no_delay)).truth.expect("read back");
    assert!(truth.checked > 0 && truth.is_clean(), "{truth:?}");
}
