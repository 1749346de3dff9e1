//! Background stress for the long migration run: more producers, topic creation and deletion, and
//! busy CPUs.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use rdkafka::admin::{NewTopic, TopicReplication};

use super::TOPIC;
use crate::kill_nine::{Load, verify};
use crate::replicas::create;
use crate::support::client;

/// Runs `migrations` under that stress, and then checks what the additional producers wrote.
pub(super) fn beside(all: &str, migrations: impl FnOnce()) {
    let topics: Vec<_> = (0..PRODUCERS).map(|number| format!("{TOPIC}{number}")).collect();
    topics.iter().for_each(|topic| create(all, topic, 3));
    let is_over = AtomicBool::new(false);
    let goes_on = || !is_over.load(Ordering::Relaxed);
    thread::scope(|scope| {
        // Stops the threads even if `migrations` panics; otherwise the scope would never end.
        let _over = SetOnDrop(&is_over);
        for topic in &topics {
            scope.spawn(move || produce(all, topic, goes_on));
        }
        scope.spawn(|| create_and_delete(all, goes_on));
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while goes_on() {
                    std::hint::spin_loop();
                }
            });
        }
        migrations();
    });
}

/// A load that never pauses. The test's own load pauses while a node stops or starts, which is when
/// leaders move.
fn produce(all: &str, topic: &str, goes_on: impl Fn() -> bool) {
    let mut load = Load::new(all, topic, "16384");
    while goes_on() {
        // Slowly enough for an hour's records to fit on the disk.
        load.run_for(Duration::from_micros(200));
        thread::sleep(Duration::from_millis(10));
    }
    load.finish();
    verify(all, topic, &load);
    println!("{topic}: {} records, none lost, none twice", load.acked());
}

/// Creates and deletes topics with recurring names, so that nodes find directories of earlier
/// topics. Requests may fail while a node is down.
fn create_and_delete(all: &str, goes_on: impl Fn() -> bool) {
    let (admin, options) = (client::admin(all), client::options());
    let name = |turn: usize| format!("passing{}", turn % 4);
    let (mut created, mut deleted) = (0, 0);
    for turn in (0..).take_while(|_| goes_on()) {
        let (new, old) = (name(turn), name(turn + 2));
        let topic = NewTopic::new(&new, 2, TopicReplication::Fixed(3));
        let outcomes = client::block_on(admin.create_topics([&topic], &options));
        created += outcomes.into_iter().flatten().flatten().count();
        let outcomes = client::block_on(admin.delete_topics(&[&old], &options));
        deleted += outcomes.into_iter().flatten().flatten().count();
        thread::sleep(Duration::from_secs(1));
    }
    println!("{created} topics were created and {deleted} deleted meanwhile");
    assert!(created > 0 && deleted > 0);
}

struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

const PRODUCERS: usize = 2;
