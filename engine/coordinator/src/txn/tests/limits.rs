//! Tests that requests over a limit are rejected, and that nothing gets stuck as a result.

use super::*;

#[test]
fn a_transaction_ends_however_large_it_was_allowed_to_grow() {
    let mut world = World::with(TxnSettings { append_bytes_max: 2_000, ..settings() }, 64 << 20);
    let producer = world.init("a");
    let added = (0..).take_while(|partition| match world.add("a", producer, &[*partition]) {
        Ok(_) => true,
        Err(TxnError::TooLarge { bytes, max }) => {
            assert!(bytes + DECISION_BYTES > max && max == 2_000);
            false
        }
        Err(error) => panic!("{error}"),
    });
    assert!(added.count() > 400);
    assert!(world.end("a", producer, true).is_ok());
    assert_eq!(world.state("a"), TxnState::CompleteCommit);
}

#[test]
fn known_transactional_ids_continue_when_memory_is_full() {
    let mut world = World::with(settings(), 4_096);
    let first = world.init("id-0");
    world.add("id-0", first, &[0]).expect("there is room");
    let full = (1..100).find_map(|id| {
        let ticket = world.send_init(&format!("id-{id}"), 60_000, Producer::NONE);
        world.response(ticket).err()
    });
    assert_eq!(full, Some(TxnError::OutOfMemory));
    assert!(world.memory.used() <= 4_096);
    let second = world.end("id-0", first, true).expect("it ends");
    assert_eq!(world.init("id-0").epoch, second.epoch + 1);
}

#[test]
fn unused_transactional_ids_expire() {
    let mut world = World::with(
        TxnSettings { append_bytes_max: 256, expiration_ms: 60_000, ..settings() },
        64 << 20,
    );
    let ids: Vec<_> = (0..20).map(|id| format!("id-{id}")).collect();
    for id in &ids {
        world.init(id);
    }
    let open = world.init("open");
    world.add("open", open, &[0]).expect("it is open");
    world.pass(Duration::from_secs(30));
    world.shard.expire_ids(world.now, None, usize::MAX);
    world.pump();
    assert_eq!(world.shard.len(), 21);
    let used = world.init("id-7");
    world.pass(Duration::from_secs(29));
    world.at(world.now.at + Duration::from_secs(2));
    world.writes = false;
    world.shard.expire_ids(world.now, None, usize::MAX);
    world.pump();
    assert!(world.under_way.len() > 1);
    // One batch of tombstones fails, so its ids stay.
    world.write(Err(AppendFailure::Unwritten));
    world.writes = true;
    world.pump();
    let left = world.shard.len();
    assert!((3..20).contains(&left), "{left}");
    let (mut after, mut steps) = (None, 0);
    while let Some(last) = world.shard.expire_ids(world.now, after.as_deref(), 2) {
        (after, steps) = (Some(last), steps + 1);
    }
    assert_eq!(steps, left.div_ceil(2));
    world.pump();
    assert_eq!(world.shard.len(), 2);
    assert_eq!(world.add("id-3", used, &[0]), Err(TxnError::InvalidProducerIdMapping));
    world.move_on();
    assert_eq!(world.shard.len(), 2);
}

#[test]
fn names_and_timeouts_are_checked() {
    let mut world = World::new();
    let long = "x".repeat(40_000);
    for (id, timeout, producer, error) in [
        ("", 1, Producer::NONE, "empty"),
        (&*long, 1, Producer::NONE, "longer than"),
        ("a", 0, Producer::NONE, "allows 1 to 900000"),
        ("a", 900_001, Producer::NONE, "allows 1 to 900000"),
        ("a", 1, Producer { id: 5, epoch: -1 }, "go together"),
    ] {
        let ticket = world.send_init(id, timeout, producer);
        let rejected = world.response(ticket).expect_err("it is wrong").to_string();
        assert!(rejected.contains(error), "{rejected}");
    }
    assert!(world.shard.is_empty());
}
