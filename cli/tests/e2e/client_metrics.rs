//! Real clients push the metrics that `kafka-client-metrics` subscribes to, and `/metrics` has them.

use lean::SortedMap;

use crate::admin_port::scrape;
use crate::support::broker::Broker;
use crate::support::client::{LIMIT, Producer, Record, create_topic};
use crate::support::eventually;
use crate::support::java::Java;

/// The sum over the series of a pushed metric for one client id, if there are any.
fn pushed(page: &SortedMap<String, f64>, name: &str, client_id: &str) -> Option<f64> {
    let prefix = format!("kafka_client_{name}{{client_id=\"{client_id}\",");
    let series = page.iter().filter(|(series, _)| series.starts_with(&prefix));
    series.map(|(_, value)| *value).reduce(|sum, value| sum + value)
}

#[test]
fn java_and_librdkafka_push_what_is_subscribed() {
    let Some(java) = Java::get() else { return };
    let broker = Broker::own(&[]);
    let run = |class: &str, line: &str| {
        let line = format!("--bootstrap-server {} {line}", broker.address());
        java.run(&format!("org.apache.kafka.tools.{class}"), &line.split(' ').collect::<Vec<_>>())
    };
    create_topic(broker.address(), "t", 1, &[]);
    let subscription = "--metrics org.apache.kafka.producer. --match client_id=shop-.*";
    run("ClientMetricsCommand", &format!("--alter --name shop --interval 200 {subscription}"));

    let producers =
        ["shop-c", "other"].map(|id| Producer::new(broker.address(), &[("client.id", id)]));
    for producer in &producers {
        assert!(producer.send_all("t", &[Record::of("v")]).iter().all(Result::is_ok));
    }
    let load = "--topic t --num-records 30 --record-size 10 --throughput 20";
    // On a busy machine, Java may end before its first push. The last push, which it sends when it closes, may
    // miss the broker.
    let mut runs = 0.0;
    let sent = eventually("Java has pushed", LIMIT, || {
        runs += 1.0;
        let id = format!("shop-java-{runs}");
        run("ProducerPerformance", &format!("{load} --command-property client.id={id}"));
        pushed(&scrape(broker.admin()), "producer_record_send_total", &id).filter(|it| *it >= 1.0)
    });
    let page = eventually("librdkafka has pushed", LIMIT, || {
        let page = scrape(broker.admin());
        pushed(&page, "producer_connection_creation_total", "shop-c").map(|_| page)
    });
    assert!(sent <= 30.0, "the differences add up to {sent}");
    assert!(page.keys().any(|it| it.starts_with("kafka_client_") && it.contains("topic=\"t\"")));
    let clients = page["odradek_telemetry_clients"];
    assert!((2.0..=1.0 + runs).contains(&clients), "{clients} clients, after {runs} runs of Java");
    assert_eq!(page["odradek_telemetry_points_dropped_total"], 0.0);
}
