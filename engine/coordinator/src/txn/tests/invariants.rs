//! Tests that a shard with corrupt state reports a violation at the next event.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::*;

/// Applies `harm` to an open transaction and returns the violation that is reported.
fn violation(harm: impl FnOnce(&mut World, Producer)) -> String {
    let mut world = World::new();
    let producer = world.init("a");
    world.add("a", producer, &[0]).expect("it is open");
    assert_eq!(world.shard.violation(), None);
    let records = world.log.len();
    let panicked = catch_unwind(AssertUnwindSafe(|| harm(&mut world, producer))).is_err();
    assert_eq!(panicked, cfg!(debug_assertions));
    world.pump();
    assert_eq!(world.log.len(), records, "nothing more is written");
    world.shard.violation().expect("it is noticed").to_owned()
}

#[test]
fn an_open_transaction_without_a_timer_is_noticed() {
    let found = violation(|world, producer| {
        world.shard.set_due(&"a".into(), None);
        world.send_add("a", producer, &of_t(&[0]), Protocol::V2);
    });
    assert!(found.ends_with("would never time out"), "{found}");
}

#[test]
fn an_end_without_a_decision_is_not_written() {
    let found = violation(|world, _| {
        let ended = world.shard.ids["a"].metadata.ended(world.now);
        let changed = world.shard.change(world.now, &"a".into(), ended, None);
        assert_eq!(changed, Err(TxnError::NotCoordinator));
    });
    assert!(found.ends_with("in state Ongoing: the next state cannot follow this one"), "{found}");
}
