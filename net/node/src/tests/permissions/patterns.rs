//! A client's regular expression is compiled only after its permissions are checked, and on no core.

use std::cell::Cell;
use std::rc::Rc;

use engine::rt::Computation;
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;

use super::cluster::{BOTH, Cluster, find_coordinator, log_in};
use super::requests::Value::{Empty, Null, Number, Text};
use super::requests::{Fields, Request};
use crate::tests::transactions;

const fn listing(pattern: &'static str) -> [(&'static str, super::requests::Value); 4] {
    let pattern = ("transactional_id_pattern", Text(pattern));
    [
        pattern,
        ("state_filters", Empty),
        ("producer_id_filters", Empty),
        ("duration_filter", Number(-1)),
    ]
}

#[test]
fn patterns_run_on_another_thread_and_only_for_clients_with_permissions() {
    const OPEN: Fields = &listing("open.*");
    const INVALID: Fields = &listing("(");
    const JOIN: Fields = &[
        ("subscribed_topic_regex", Text("(")),
        ("subscribed_topic_names", Null),
        ("topic_partitions", Empty),
        ("server_assignor", Null),
    ];
    let (mut cluster, jobs) = (Cluster::new(&[BOTH], &["eve"]), Rc::new(Cell::new(0)));
    cluster.start_all();
    let (addr, counted) = (cluster.broker(0), Rc::clone(&jobs));
    cluster.world.observe(move |_, _: Computation| counted.set(counted.get() + 1));
    cluster.run(async move |rt| {
        let (mut admin, eve) = (log_in(&rt, addr, "admin").await, log_in(&rt, addr, "eve").await);
        for key_type in [0, 1] {
            find_coordinator(&rt, &mut admin, key_type).await;
        }
        for id in ["open-1", "idle-1"] {
            transactions::init(&mut admin, id).await;
        }
        jobs.set(0);
        let list = |fields| Request::new(ApiKey::ListTransactions, 2, fields);
        let listed = list(OPEN).send(&admin).await.expect("a response").text;
        assert!(listed.contains("open-1") && !listed.contains("idle-1"), "{listed}");
        assert_eq!(jobs.take(), 2, "one job compiles, and one matches");
        for request in [list(INVALID), Request::new(ApiKey::ConsumerGroupHeartbeat, 1, JOIN)] {
            let errors = request.send(&admin).await.expect("a response").errors;
            assert_eq!((errors, jobs.take()), (vec![ErrorCode::INVALID_REGULAR_EXPRESSION], 1));
            let text = request.send(&eve).await.expect("a response").text;
            assert!(jobs.take() == 0 && !text.contains("-1\""), "{text}");
        }
    });
}
