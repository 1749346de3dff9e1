use super::*;
use crate::controller::tests::World;

fn change(entity: &[(&str, Option<&str>)], limits: &[(&str, Option<f64>)]) -> QuotaChange {
    let part = |(kind, name): &(&str, Option<&str>)| ((*kind).to_owned(), name.map(str::to_owned));
    QuotaChange {
        entity: entity.iter().map(part).collect(),
        limits: limits.iter().map(|(key, limit)| ((*key).to_owned(), *limit)).collect(),
    }
}

fn alter(world: &mut World, changes: Vec<QuotaChange>) -> (Vec<Option<String>>, usize) {
    let request = AlterQuotas { changes, validate_only: false };
    let decision = world.controller.alter_quotas(&request);
    let texts =
        decision.outcome.into_iter().map(|it| it.err().and_then(|rejection| rejection.message));
    (texts.collect(), decision.records.len())
}

#[test]
fn limits_come_and_go_and_are_written_once() {
    let mut world = World::new(1);
    let alice = [("user", Some("alice"))];
    let set = || change(&alice, &[("producer_byte_rate", Some(1024.0))]);
    assert_eq!(alter(&mut world, vec![set()]), (vec![None], 1));
    assert_eq!(alter(&mut world, vec![set()]), (vec![None], 0), "it is so already");
    let all = change(
        &[("client-id", None), ("user", Some("alice"))],
        &[("request_percentage", Some(0.5)), ("controller_mutation_rate", Some(1.5))],
    );
    assert_eq!(alter(&mut world, vec![all]), (vec![None], 2));
    let gone = change(&alice, &[("producer_byte_rate", None), ("consumer_byte_rate", None)]);
    let request = AlterQuotas { changes: vec![gone.clone()], validate_only: true };
    assert!(world.controller.alter_quotas(&request).records.is_empty());
    assert_eq!(alter(&mut world, vec![gone]), (vec![None], 1), "one of them was never set");
    assert_eq!(world.controller.image().quotas().iter().count(), 1);
}

#[test]
fn what_cannot_be_is_rejected_alone() {
    let mut world = World::new(1);
    let rate = [("producer_byte_rate", Some(1.0))];
    let user = [("user", Some("u"))];
    let connections = [("connection_creation_rate", Some(1.0))];
    let changes = vec![
        change(&[], &rate),
        change(&[("group", Some("g"))], &rate),
        change(&[("user", Some("u")), ("user", None)], &rate),
        change(&[("user", Some(""))], &rate),
        change(&[("ip", Some("example.com"))], &connections),
        change(&[("ip", Some("10.0.0.1")), ("user", None)], &connections),
        change(&[("ip", None)], &rate),
        change(&user, &[("producer_byte_rate", Some(0.0))]),
        change(&user, &[("producer_byte_rate", Some(f64::NAN))]),
        change(&user, &[("producer_byte_rate", Some(1.5))]),
        change(&[("ip", Some("10.0.0.1"))], &connections),
        change(&user, &rate),
    ];
    let (errors, records) = alter(&mut world, changes);
    let expected = [
        "empty client quota entity",
        "entity type: group",
        "twice",
        "Empty user",
        "not a valid IP",
        "no user",
        "key producer_byte_rate; the valid keys are connection_creation_rate",
        "greater than 0",
        "greater than 0",
        "whole number",
    ];
    for (error, expected) in errors.iter().zip(expected) {
        assert!(
            error.as_ref().is_some_and(|text| text.contains(expected)),
            "{error:?}: {expected}"
        );
    }
    assert_eq!((&errors[10..], records), (&[None, None][..], 2));
}
