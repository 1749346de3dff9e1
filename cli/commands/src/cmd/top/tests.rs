//! Tests of what `odradek top` prints.

use operations::survey::Facts;
use serde_json::Value;
use wire::msg::describe_facts::{BusyPartition, CoreLoad, DriveLoad, RegisteredNode};

use super::*;

fn with_cores(cores: i32) -> Facts {
    let core = |cpu| CoreLoad { cpu, busy_us: 1, busy_percent: 10.0, ..CoreLoad::default() };
    let drive =
        |nth| DriveLoad { path: format!("/data{nth}"), sync_us: 90, ..DriveLoad::default() };
    let (cores, drives) = ((2..2 + cores).map(core).collect(), (0..4).map(drive).collect());
    let load = LoadFacts { cores, drives, io_backend: "io_uring".into(), ..LoadFacts::default() };
    Facts { load: Some(load), ..Facts::default() }
}

fn survey_of(all: Vec<Result<Facts, MissingFacts>>) -> Survey {
    let mut survey = Survey::default();
    for (id, facts) in (1..).zip(all) {
        survey.cluster.nodes.push(RegisteredNode { id, ..RegisteredNode::default() });
        survey.nodes.insert(id, facts);
    }
    survey
}

#[test]
fn a_small_terminal_shows_the_busiest_of_192_cores_and_the_slowest_drive() {
    let mut hot = with_cores(64);
    let load = hot.load.as_mut().expect("it has one");
    (load.cores[41].busy_percent, load.drives[3].sync_us) = (99.0, 25_000);
    load.cores[41].busiest.push(BusyPartition { topic: "a\x1b".into(), ..Default::default() });
    let survey = survey_of(vec![Ok(with_cores(64)), Ok(hot), Ok(with_cores(64))]);
    let nodes = nodes(&survey, &[]);
    let lines = screen::lines(&nodes, Some(Size { width: 80, height: 24 }));
    let text = lines.join("\n");
    assert!(lines.len() == 23 && lines.iter().all(|it| it.chars().count() < 80), "{text}");
    let first_below = |word: &str| {
        let head = lines.iter().position(|it| it.contains(word)).expect(&text);
        lines[head + 1].split_whitespace().collect::<Vec<_>>()
    };
    assert_eq!(first_below("MAX-STEP")[..4], ["2", "41", "43", "99%"]);
    assert_eq!(first_below("SYNC-TIME")[6..], ["25.0", "ms", "/data3"]);
    assert_eq!(['▁', '█', '\x1b'].map(|it| text.matches(it).count()), [191, 1, 0], "{text}");
    assert!(text.contains("of 192; odradek top --once lists all"), "{text}");

    let all = screen::lines(&nodes, None);
    assert_eq!(all.len(), (1 + 3) + (2 + 3) + (2 + 192) + (2 + 12));
    for size in 0..30 {
        assert!(screen::lines(&nodes, Some(Size { width: size, height: size })).len() <= size);
    }
}

#[test]
fn what_a_node_or_a_core_does_not_report_is_unknown() {
    let mut stuck = with_cores(2);
    stuck.load.as_mut().expect("it has one").cores[1] = CoreLoad::default();
    let all = vec![Ok(with_cores(2)), Ok(Facts::default()), Err(MissingFacts::Down), Ok(stuck)];
    let survey = survey_of(all);
    let shown = nodes(&survey, &[]);
    assert_eq!(shown.iter().map(Node::is_known).collect::<Vec<_>>(), [true, false, false, false]);
    let text = screen::lines(&shown, None).join("\n");
    for part in ["Node 2 runs Apache Kafka, which", "Node 3 refuses", "core does not respond"] {
        assert!(text.contains(part), "{text}");
    }
    let json = json::of(&shown);
    assert_eq!(json["nodes"][0]["cores"][1]["cpu"], 3);
    assert_eq!(json["nodes"][1]["cores"], Value::Null);
    assert_eq!(json["nodes"][2]["error"], "node 3 refuses connections");
    assert_eq!(json["nodes"][3]["cores"][1]["busy_percent"], Value::Null);
    assert_eq!(nodes(&survey, &[4]).len(), 1);
}

#[test]
fn a_narrow_terminal_never_shows_part_of_a_rate() {
    let mut facts = with_cores(1);
    let busy =
        BusyPartition { topic: "orders".into(), bytes_in_per_s: 13_800, ..Default::default() };
    facts.load.as_mut().expect("it has one").cores[0].busiest = vec![busy; 2];
    let survey = survey_of(vec![Ok(facts)]);
    for width in 60..100 {
        let text = screen::lines(&nodes(&survey, &[]), Some(Size { width, height: 24 })).join("\n");
        assert_eq!(text.matches(" 13").count(), text.matches(" 13.5 KiB/s").count(), "{text}");
    }
}

#[test]
fn eighty_columns_show_the_highest_use_and_the_busiest_partition() {
    let mut facts = with_cores(1);
    let load = facts.load.as_mut().expect("it has one");
    (load.resident_bytes, load.cache_bytes) = (500 << 20, 300 << 20);
    let core = &mut load.cores[0];
    (core.bytes_received_per_s, core.bytes_sent_per_s) = (500 << 10, 500 << 10);
    let topic = "customer-orders".into();
    core.busiest = vec![BusyPartition { topic, bytes_in_per_s: 13_800, ..Default::default() }; 3];
    let mut survey = survey_of(vec![Ok(facts)]);
    survey.cluster.nodes[0].address = "broker1.example.com:9092".into();
    let at = |width| screen::lines(&nodes(&survey, &[]), Some(Size { width, height: 24 }));
    let (narrow, wide) = (at(80).join("\n"), at(200).join("\n"));
    for part in ["broker1.example.com:9092", "MAX-USE\n", "customer-orders-0 13.5 KiB/s"] {
        assert!(narrow.contains(part), "{narrow}");
    }
    assert!(wide.contains("I/O") && wide.contains("REQ/S"), "{wide}");
}
