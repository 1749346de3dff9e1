use std::assert_matches;

use config::SchemaValidation;
use engine::batch::schema_ids::Visitor;
use engine::rt::sim::{SimOptions, World};
use wire::primitives::Uuid;

use super::*;

/// Has one verdict for all ids. Without one, it never responds.
#[derive(Default)]
struct Fake {
    verdict: RefCell<Option<Verdict>>,
    lookups: Cell<usize>,
    removals: Cell<u64>,
}

impl Lookups for Fake {
    fn look_up(&self, _: IdCheck) -> BoxFuture<'static, Verdict> {
        self.lookups.set(self.lookups.get() + 1);
        match self.verdict.borrow().clone() {
            Some(verdict) => Box::pin(std::future::ready(verdict)),
            None => Box::pin(std::future::pending()),
        }
    }

    fn removal_count(&self) -> u64 {
        self.removals.get()
    }
}

const TOPIC: Topic<'static> = Topic {
    id: TopicId(Uuid::ONE),
    name: "t",
    validation: SchemaValidation { key: None, value: Some(SubjectStrategy::Topic) },
};
const VALID: Option<Verdict> = Some(Verdict::Known(AllowedRecords::All));

fn run<F: Future<Output = ()> + 'static>(
    verdict: Option<Verdict>,
    test: impl FnOnce(Validator<Fake>) -> F,
) {
    let world = World::new(1, SimOptions::default());
    let fake = Fake { verdict: RefCell::new(verdict), ..Fake::default() };
    let test = test(Validator::new(world.client_rt(), fake));
    world.block_on(Duration::from_secs(60), test).expect("it ends in time");
}

fn framed(id: usize, rest: &[u8]) -> Vec<u8> {
    [&[0_u8][..], &(id as u32).to_be_bytes(), rest].concat()
}

async fn check(ids: &Validator<Fake>, values: &[Vec<u8>]) -> Result<(), ValidateError> {
    let prefixes = |visit: Visitor<'_>| {
        for (index, value) in (0..).zip(values) {
            visit(index, true, b"not validated");
            visit(index, false, value);
        }
    };
    ids.check(TOPIC, &prefixes, Duration::ZERO).await
}

#[test]
fn a_valid_id_is_cached_for_its_topic_and_strategy_until_a_removal() {
    run(VALID, |ids| async move {
        let values = [framed(1, b"a"), framed(1, b"b"), vec![1; 20]];
        for _ in 0..2 {
            check(&ids, &values).await.unwrap();
            assert_eq!(ids.registry.lookups.get(), 2);
        }
        assert_eq!(ids.known(TOPIC, false, &values[0]), Some(5));
        assert_eq!(ids.known(TOPIC, false, &values[2]), Some(17));
        let validation = SchemaValidation {
            key: Some(SubjectStrategy::Topic),
            value: Some(SubjectStrategy::Record),
        };
        for is_key in [true, false] {
            assert_eq!(ids.known(Topic { validation, ..TOPIC }, is_key, &values[0]), None);
        }
        assert_eq!(ids.known(Topic { id: TopicId(Uuid::ZERO), ..TOPIC }, false, &values[0]), None);
        ids.registry.removals.set(1);
        assert_eq!(ids.known(TOPIC, false, &values[0]), None);
        check(&ids, &values[2..]).await.unwrap();
        assert_eq!(ids.known(TOPIC, false, &values[0]), None);
        assert_eq!(ids.known(TOPIC, false, &values[2]), Some(17));
    });
}

#[test]
fn a_batch_of_unknown_ids_costs_one_lookup_and_a_short_response() {
    run(Some(Verdict::Unknown), |ids| async move {
        let mut values: Vec<_> = (0..5000).map(|id| framed(id, b"")).collect();
        assert_eq!(check(&ids, &values).await.unwrap_err().record_errors("t", 0).len(), 1);
        values[1..].fill(Vec::new());
        let error = check(&ids, &values).await.unwrap_err();
        assert!(error.to_string().contains("4999 record errors"), "{error}");
        assert_eq!(error.record_errors("t", 0).len(), LISTED_MAX);
        assert_eq!((ids.registry.lookups.get(), ids.cache.borrow().size), (1, 0));
    });
}

#[test]
fn lookups_and_the_cache_are_bounded() {
    run(VALID, |ids| async move {
        let values: Vec<_> = (0..=CACHE_SIZE_MAX).map(|id| framed(id, b"")).collect();
        let first = check(&ids, &values[..=LOOKUPS_MAX]).await;
        assert_matches!(first, Err(ValidateError::UncheckedSchemaIds));
        check(&ids, &values[..=LOOKUPS_MAX]).await.unwrap();
        for batch in values.chunks(LOOKUPS_MAX) {
            check(&ids, batch).await.unwrap();
            assert!(ids.cache.borrow().verdicts.len() <= CACHE_SIZE_MAX);
        }
        assert_eq!(ids.registry.lookups.get(), values.len());
    });
}

#[test]
fn another_message_of_a_cached_protobuf_schema_is_looked_up() {
    let messages = |paths: Vec<Vec<i32>>| Some(Verdict::Known(AllowedRecords::Messages(paths)));
    run(messages(vec![vec![0]]), |ids| async move {
        let values = [framed(1, &[0, 9]), framed(1, &[2, 2, 9])];
        let errors = check(&ids, &values).await.unwrap_err().record_errors("t", 0);
        assert!(errors[0].index == 1 && errors[0].message.contains("indexes [1]"), "{errors:?}");
        assert_eq!(ids.known(TOPIC, false, &values[0]), Some(6));
        assert_eq!(ids.known(TOPIC, false, &values[1]), None);
        ids.registry.verdict.replace(messages(vec![vec![0], vec![1]]));
        check(&ids, &values).await.unwrap();
        assert_eq!(ids.known(TOPIC, false, &values[1]), Some(7));
    });
}

#[test]
fn only_the_first_batch_waits_long_for_a_registry_that_is_behind() {
    run(None, |ids| async move {
        for (pause, wait) in
            [(Duration::ZERO, WAIT_MAX), (WAIT_MAX, WAIT_MIN), (HURRIED_TIME, WAIT_MAX)]
        {
            ids.rt.sleep(pause).await;
            let start = ids.rt.now();
            let checked = check(&ids, &[framed(1, b"")]).await;
            assert_matches!(checked, Err(ValidateError::UncheckedSchemaIds));
            assert!((wait..2 * wait).contains(&ids.rt.now().since(start)));
        }
    });
}
