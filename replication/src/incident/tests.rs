use wire::primitives::Uuid;
use wire::record::metadata::*;

use super::*;

const TOPIC: Uuid = Uuid([7; 16]);

/// Brokers 1 to 4, and a topic with `min.insync.replicas=2` whose partitions have three, two and one
/// replicas. Broker 1 leads them all.
fn cluster() -> Image {
    let mut records: Vec<_> = (1..=4).map(|id| register(id, 1)).collect();
    records.push(TopicRecord { name: "t".to_owned(), topic_id: TOPIC }.into());
    for (partition_id, replicas) in (0..).zip([vec![1, 2, 3], vec![1, 2], vec![1]]) {
        let record = PartitionRecord {
            partition_id,
            topic_id: TOPIC,
            isr: replicas.clone(),
            directories: vec![Uuid::ONE; replicas.len()],
            replicas,
            leader: 1,
            ..PartitionRecord::default()
        };
        records.push(record.into());
    }
    with(&Image::default(), &records)
}

fn with(image: &Image, records: &[MetadataRecord]) -> Image {
    let mut image = image.clone();
    records.iter().for_each(|record| image.replay(record).expect("consistent records"));
    image
}

fn register(broker_id: i32, broker_epoch: i64) -> MetadataRecord {
    RegisterBrokerRecord { broker_id, broker_epoch, fenced: false, ..Default::default() }.into()
}

fn fence(id: i32) -> MetadataRecord {
    FenceBrokerRecord { id, epoch: 1 }.into()
}

fn change(partition_id: i32, leader: i32, isr: &[i32]) -> PartitionChangeRecord {
    let isr = Some(isr.to_vec());
    PartitionChangeRecord { partition_id, topic_id: TOPIC, leader, isr, ..Default::default() }
}

/// Applies records to the image, and returns the line with its severity.
fn line(image: &mut Image, records: &[MetadataRecord]) -> Option<String> {
    let node = Config::builder().set("min.insync.replicas=2").build().expect("valid");
    let before = std::mem::replace(image, with(image, records));
    let Incident { text, harms_clients } = summarize(&before, image, &node)?;
    Some(format!("{} {text}", if harms_clients { "WARN" } else { "INFO" }))
}

#[test]
fn a_broker_goes_and_returns() {
    let mut image = cluster();
    let gone = [
        fence(1),
        change(0, 2, &[2, 3]).into(),
        change(1, 2, &[2]).into(),
        change(2, -1, &[1]).into(),
    ];
    assert_eq!(
        line(&mut image, &gone).expect("news"),
        "WARN broker 1 is gone: 2 leaders moved, 2 partitions lack a replica, 1 is under the minimum \
         ISR, 1 is offline, such as t-2"
    );
    assert_eq!(
        line(&mut image, &[register(1, 2), change(2, 1, &[1]).into()]).expect("news"),
        "INFO broker 1 is back: 1 leader moved, 2 partitions lack a replica, 1 is under the minimum \
         ISR, 0 are offline"
    );
    let relieved = line(&mut image, &[change(1, 2, &[1, 2]).into()]).expect("news");
    assert!(
        relieved.starts_with("INFO replicas are back in the ISR: 0 leaders moved, 1 partition")
    );
    let whole = line(&mut image, &[change(0, 2, &[1, 2, 3]).into()]).expect("news");
    assert!(whole.starts_with("INFO all replicas are in sync again:"), "{whole}");
    let elected = line(&mut image, &[change(0, 1, &[1, 2, 3]).into()]).expect("news");
    assert!(elected.starts_with("INFO leaders were elected: 1 leader moved"), "{elected}");
}

#[test]
fn brokers_that_do_the_same_share_a_phrase() {
    let records =
        [fence(3), fence(4), register(2, 9), register(5, 9), change(0, 1, &[1, 2]).into()];
    let text = line(&mut cluster(), &records).expect("news");
    let causes = "INFO brokers 3 and 4 are gone, broker 5 is up, broker 2 restarted: 0 leaders";
    assert!(text.starts_with(causes), "{text}");
}

#[test]
fn a_follower_that_falls_behind_is_named() {
    let text = line(&mut cluster(), &[change(1, 1, &[1]).into()]).expect("news");
    assert!(text.starts_with("WARN replicas on broker 2 left the ISR:"), "{text}");
}

#[test]
fn a_reassignment_is_healthy_from_its_beginning_to_its_end() {
    let moved = |leader, replicas: &[i32], adding: &[i32], removing: &[i32]| {
        let record = PartitionChangeRecord {
            replicas: Some(replicas.to_vec()),
            adding_replicas: Some(adding.to_vec()),
            removing_replicas: Some(removing.to_vec()),
            ..change(2, leader, &[leader])
        };
        [MetadataRecord::from(record)]
    };
    let well = "0 partitions lack a replica, 0 are under the minimum ISR, 0 are offline";
    let mut image = cluster();
    for (records, what) in [
        (moved(1, &[4, 1], &[4], &[1]), "begun: 0 leaders"),
        (moved(1, &[1], &[], &[]), "cancelled: 0 leaders"),
        (moved(1, &[4, 1], &[4], &[1]), "begun: 0 leaders"),
        (moved(4, &[4], &[], &[]), "ended: 1 leader"),
        (moved(3, &[3], &[], &[]), "ended: 1 leader"),
    ] {
        assert_eq!(
            line(&mut image, &records),
            Some(format!("INFO 1 reassignment {what} moved, {well}"))
        );
    }
}

#[test]
fn other_changes_are_no_incident() {
    let mut image = with(&cluster(), &[change(0, 1, &[1, 2]).into(), change(1, 1, &[1]).into()]);
    let topic = TopicRecord { name: "new".to_owned(), topic_id: Uuid([8; 16]) };
    assert_eq!(line(&mut image, &[topic.into()]), None);
    assert_eq!(
        line(&mut image, &[change(0, 1, &[1, 2, 3]).into()]),
        None,
        "one still lacks a replica"
    );
}

#[test]
fn the_loss_of_a_partition_that_was_just_created_is_a_warning() {
    let created = PartitionRecord {
        partition_id: 3,
        topic_id: TOPIC,
        replicas: vec![4],
        isr: vec![4],
        directories: vec![Uuid::ONE],
        leader: 4,
        ..PartitionRecord::default()
    };
    assert_eq!(line(&mut cluster(), &[created.clone().into()]), None);
    let lost = [created.into(), fence(4), change(3, -1, &[4]).into()];
    let lost = line(&mut cluster(), &lost).expect("news");
    assert!(lost.starts_with("WARN broker 4 is gone: ") && lost.ends_with("t-3"), "{lost}");
}

#[test]
fn the_loss_of_a_broker_that_has_just_returned_is_a_new_incident() {
    let up = cluster();
    let down = with(&up, &[fence(4)]);
    assert!(is_new_incident(&down, &up, &down));
    assert!(!is_new_incident(&up, &up, &down) && !is_new_incident(&up, &down, &up));
    assert!(!is_new_incident(&down, &up, &up));
}

#[test]
fn a_change_of_a_partition_that_was_just_created_is_a_new_incident() {
    let created = cluster();
    let moved = with(&created, &[change(0, 2, &[1, 2, 3]).into()]);
    assert!(is_new_incident(&Image::default(), &created, &moved));
    assert!(!is_new_incident(&created, &created, &moved));
    assert!(!is_new_incident(&Image::default(), &Image::default(), &created));
}

#[test]
fn not_all_replicas_are_in_sync_while_a_partition_is_offline() {
    let mut image = with(&cluster(), &[change(0, 1, &[1, 2]).into(), change(2, -1, &[1]).into()]);
    let said = line(&mut image, &[change(0, 1, &[1, 2, 3]).into()]).expect("news");
    assert!(said.starts_with("INFO the partitions that have a leader are in sync"), "{said}");
}
