//! The balancer's figures, and why it cannot. The rules that always hold are in [`properties`].

mod properties;

use std::assert_matches;

use engine::ids::PartitionId;
use lean::SortedSet;

use super::*;

const MIB: u64 = 1 << 20;

fn disk(path: &str) -> Directory {
    Directory { path: path.into(), total_bytes: 1 << 44, free_bytes: 1 << 43, cordoned: false }
}

fn broker(id: i32) -> Broker {
    Broker { id: BrokerId(id), alive: true, directories: vec![disk("/a")], ..Broker::default() }
}

fn partition(index: usize, replicas: Vec<BrokerId>, bytes: u64) -> Partition {
    Partition {
        topic: format!("t{}", index / 50).into(),
        id: PartitionId((index % 50) as i32),
        directories: vec![Some(0); replicas.len()],
        isr: replicas.clone(),
        leader: replicas.first().copied(),
        replicas,
        bytes,
        bytes_in: bytes / 1000,
        bytes_out: bytes / 500,
        ..Partition::default()
    }
}

/// Partitions that are striped over the first `loaded` of `brokers` brokers, with ids from 0.
fn striped(brokers: i32, loaded: usize, count: usize, factor: usize, size: Size) -> Cluster {
    let replicas =
        |at: usize| (0..factor).map(|it| BrokerId(((at + it) % loaded) as i32)).collect();
    Cluster {
        brokers: (0..brokers).map(broker).collect(),
        partitions: (0..count).map(|at| partition(at, replicas(at), size(at as u64))).collect(),
    }
}

type Size = fn(u64) -> u64;
const EQUAL: Size = |_| 100 * MIB;
const MIXED: Size = |at| (1 + at * 7919 % 199) * MIB;
/// One topic holds most of the bytes.
const SKEWED: Size = |at| if at < 50 { (500 + at * 37 % 500) * MIB } else { at % 7 * MIB };

fn in_racks(mut cluster: Cluster, racks: i32) -> Cluster {
    for broker in &mut cluster.brokers {
        broker.rack = Some(format!("r{}", broker.id.0 % racks).into());
    }
    cluster
}

/// The cluster after the plan has run. New replicas go to a broker's first open directory.
fn applied(cluster: &Cluster, plan: &Plan) -> Cluster {
    let Cluster { mut brokers, mut partitions } = cluster.clone();
    let find = |all: &[Partition], key| all.binary_search_by_key(&key, order).expect("it exists");
    let mut store = |id: BrokerId, directory: Option<usize>, bytes: i64| {
        let broker = brokers.iter_mut().find(|it| it.id == id)?;
        let directory =
            directory.or_else(|| broker.directories.iter().position(|it| !it.cordoned))?;
        let free = &mut broker.directories.get_mut(directory)?.free_bytes;
        *free = free.saturating_add_signed(-bytes);
        Some(directory)
    };
    for it in &plan.directory_moves {
        let at = find(&partitions, (topic_number(&it.topic), it.partition));
        let partition = &mut partitions[at];
        let slot = partition.replicas.iter().position(|id| *id == it.broker).expect("a replica");
        let directories = &cluster.brokers[it.broker.0 as usize].directories;
        let to = directories.iter().position(|dir| dir.path == it.to);
        store(it.broker, partition.directories[slot], -it.bytes.cast_signed());
        partition.directories[slot] = store(it.broker, to, it.bytes.cast_signed());
    }
    for it in &plan.moves {
        let at = find(&partitions, (topic_number(&it.topic), it.partition));
        let (old, bytes) = (partitions[at].clone(), partitions[at].bytes.cast_signed());
        assert_eq!(old.replicas, it.from);
        let held = |id| old.directories[old.replicas.iter().position(|it| *it == id)?];
        for id in it.removed() {
            store(id, held(id), -bytes);
        }
        let new = &mut partitions[at];
        new.directories =
            it.to.iter().map(|id| held(*id).or_else(|| store(*id, None, bytes))).collect();
        new.isr =
            old.isr.iter().copied().filter(|id| it.to.contains(id)).chain(it.added()).collect();
        if it.elect || !old.leader.is_some_and(|id| it.to.contains(&id)) {
            new.leader = it.to.iter().copied().find(|id| new.isr.contains(id));
        }
        new.replicas.clone_from(&it.to);
    }
    Cluster { brokers, partitions }
}

fn topic_number(topic: &str) -> usize {
    topic[1..].parse().expect("a number")
}

fn order(partition: &Partition) -> (usize, PartitionId) {
    (topic_number(&partition.topic), partition.id)
}

/// The leaders, replicas and bytes of a broker.
fn held(cluster: &Cluster, id: i32) -> [u64; 3] {
    let own = cluster.partitions.iter().filter(|it| it.replicas.contains(&BrokerId(id)));
    let leaders = own.clone().filter(|it| it.leader == Some(BrokerId(id))).count();
    [leaders as u64, own.clone().count() as u64, own.map(|it| it.bytes).sum()]
}

/// Checks that the first `brokers` brokers are within a tenth of even. Returns their even bytes.
#[track_caller]
fn assert_even(cluster: &Cluster, brokers: i32) -> u64 {
    let all: Vec<_> = (0..brokers).map(|id| held(cluster, id)).collect();
    let even = [0, 1, 2].map(|it| all.iter().map(|held| held[it]).sum::<u64>() / brokers as u64);
    for held in &all {
        assert!((0..3).all(|it| held[it].abs_diff(even[it]) * 10 <= even[it]), "{all:?}");
    }
    even[2]
}

#[test]
fn a_fourth_broker_takes_its_share_of_200_partitions_and_gives_it_back() {
    for (factor, size) in
        [1, 2, 3].into_iter().flat_map(|it| [(it, EQUAL), (it, MIXED), (it, SKEWED)])
    {
        let before = striped(4, 3, 200, factor, size);
        for plan in [share(&before, &[BrokerId(3)]).expect("it has room"), balance(&before)] {
            let grown = applied(&before, &plan);
            let necessary = assert_even(&grown, 4);
            assert!(plan.bytes() * 10 <= necessary * 12, "{} for {necessary}", plan.bytes());
            assert_eq!(balance(&grown).moves, []);

            let plan = drain(&grown, BrokerId(3), Racks::Keep).expect("three remain");
            assert_eq!(plan.bytes(), held(&grown, 3)[2]);
            let shrunk = applied(&grown, &plan);
            assert_eq!(held(&shrunk, 3), [0; 3]);
            assert_even(&shrunk, 3);
        }
    }
}

#[test]
fn a_share_has_a_part_of_each_topic_and_changes_few_leaders() {
    let plan = share(&striped(4, 3, 200, 3, EQUAL), &[BrokerId(3)]).expect("it has room");
    for topic in ["t0", "t1", "t2", "t3"] {
        let added = plan.moves.iter().filter(|it| &*it.topic == topic).flat_map(Move::added);
        assert!((34..=41).contains(&added.count()), "of 50 partitions, three quarters");
    }
    let elections = plan.moves.iter().filter(|it| it.elect).count();
    assert!(elections <= 60, "{elections} where 50 are necessary");
}

#[test]
fn a_new_broker_shares_the_load_of_its_rack() {
    let before = in_racks(striped(4, 3, 200, 3, EQUAL), 3);
    let after = applied(&before, &share(&before, &[BrokerId(3)]).expect("it has room"));
    assert_eq!([0, 1, 2, 3].map(|id| held(&after, id)[1] / 10), [10, 20, 20, 9]);
    assert!((0..4).all(|id| held(&after, id)[0].abs_diff(50) <= 1));
    assert_eq!(balance(&after).moves, []);
}

#[test]
fn a_hundred_brokers_and_100_000_partitions_take_few_steps() {
    let cluster = in_racks(striped(100, 90, 100_000, 3, MIXED), 3);
    let plan = balance(&cluster);
    // A step takes a few nanoseconds in a release build.
    assert!(plan.steps < 40_000_000, "{}", plan.steps);
    let necessary = assert_even(&applied(&cluster, &plan), 100) * 10;
    assert!(plan.bytes() * 10 <= necessary * 12, "{} for {necessary}", plan.bytes());
}

/// The cluster of the end-to-end test, whose placement and measured traffic differ from run to run.
#[test]
fn forty_small_partitions_end_even_wherever_they_begin() {
    for seed in 0..300_u64 {
        let mut cluster = striped(3, 3, 40, 3, |at| 100_000 + at * 3_000);
        for (at, it) in (0..).zip(&mut cluster.partitions) {
            it.replicas.rotate_left((seed % 3) as usize);
            if (seed + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> at & 1 == 1 {
                it.replicas.swap(1, 2);
            }
            (it.leader, it.bytes_out) = (Some(it.replicas[0]), 0);
            it.bytes_in = it.bytes / (2 + seed % 25);
        }
        for id in [3, 4] {
            cluster.brokers.push(broker(id));
            let plan = balance(&cluster);
            let mut after = applied(&cluster, &plan);
            let all: Vec<_> = (0..=id).map(|id| held(&after, id)).collect();
            for measure in 0..3 {
                let even = all.iter().map(|it| it[measure] as f64).sum::<f64>() / all.len() as f64;
                let is_near =
                    |it: &[u64; 3]| (it[measure] as f64 - even).abs() <= (even / 10.0).max(1.0);
                assert!(all.iter().all(is_near), "seed {seed}: {all:?}");
            }
            assert!(
                plan.bytes() * 10 <= all[0][2] * 12 || id == 4,
                "seed {seed}: {} {all:?}",
                plan.bytes()
            );
            // A new leader has measured no traffic.
            let leaders = after.partitions.iter_mut().zip(&cluster.partitions);
            leaders
                .filter(|(new, old)| new.leader != old.leader)
                .for_each(|(it, _)| it.bytes_in = 0);
            assert_eq!(balance(&after).moves, [], "seed {seed}");
            cluster = after;
        }
    }
}

#[test]
fn small_differences_move_nothing_and_large_ones_end_far_below_the_limit() {
    let grown = |percent: u64| {
        let mut cluster = striped(4, 4, 400, 1, EQUAL);
        cluster.partitions.iter_mut().step_by(4).for_each(|it| it.bytes += percent * MIB);
        cluster
    };
    assert_eq!(balance(&grown(15)).moves, []);
    let (cluster, plan) = (grown(60), balance(&grown(60)));
    assert!(plan.moves.iter().any(|it| it.reason == Reason::Bytes));
    let after = applied(&cluster, &plan);
    let even = assert_even(&after, 4);
    assert!((0..4).all(|id| held(&after, id)[2].abs_diff(even) * 20 <= even));
}

#[test]
fn busy_leaders_are_spread_without_copying() {
    let mut cluster = striped(3, 3, 60, 3, |_| 0);
    cluster.partitions.iter_mut().step_by(3).take(6).for_each(|it| it.bytes_out = 10 * MIB);
    let plan = balance(&cluster);
    assert!(plan.moves.iter().all(|it| it.elect && it.added().count() == 0));
    assert_eq!(plan.moves.iter().filter(|it| it.reason == Reason::Traffic).count(), 4);
    let is_busy = |it: &Move| {
        cluster
            .partitions
            .iter()
            .any(|of| (&of.topic, of.id) == (&it.topic, it.partition) && of.bytes_out > 0)
    };
    assert!(plan.moves.iter().all(|it| is_busy(it) || it.reason == Reason::Leaders));
    let after = applied(&cluster, &plan);
    let busy = after.partitions.iter().filter(|it| it.bytes_out > 0);
    assert_eq!(busy.map(|it| it.leader).collect::<SortedSet<_>>().len(), 3);
    assert_even(&after, 3);
}

#[test]
fn a_leader_that_is_not_the_preferred_one_needs_only_an_election() {
    let mut cluster = striped(3, 3, 30, 3, EQUAL);
    cluster.partitions[0].leader = Some(BrokerId(1));
    let [only] = &balance(&cluster).moves[..] else { panic!("one move") };
    assert_eq!((&only.to, only.elect, only.reason), (&only.from, true, Reason::PreferredLeader));
}

#[test]
fn replicas_that_share_a_rack_move_apart() {
    let mut cluster = in_racks(striped(4, 4, 40, 2, EQUAL), 2);
    cluster.partitions[0] = partition(0, vec![BrokerId(0), BrokerId(2)], MIB);
    let plan = balance(&cluster);
    assert_eq!(plan.moves[0].reason, Reason::Racks);
    assert_eq!(plan.moves[0].to.iter().map(|id| id.0 % 2).sum::<i32>(), 1);
}

#[test]
fn a_nearly_full_disk_is_relieved_and_gets_nothing() {
    let mut cluster = striped(3, 3, 90, 1, EQUAL);
    let full = Directory { total_bytes: 10_000 * MIB, free_bytes: 500 * MIB, ..disk("/a") };
    cluster.brokers[0].directories = vec![full];
    let plan = balance(&cluster);
    assert_eq!(plan.obstacles, [Obstacle::Full { broker: BrokerId(0), percent: 85 }]);
    assert_eq!(plan.moves.iter().map(|it| it.reason).collect::<Vec<_>>(), [Reason::Room; 10]);
    assert_eq!(balance(&applied(&cluster, &plan)).moves, []);
    assert_eq!(share(&cluster, &[BrokerId(0)]), Err(plan.obstacles[0].clone()));
}

#[test]
fn a_new_directory_takes_half() {
    let mut cluster = striped(1, 1, 100, 1, MIXED);
    cluster.brokers[0].directories.push(disk("/b"));
    let plan = balance(&cluster);
    assert!(plan.moves.is_empty() && plan.directory_moves.iter().all(|it| &*it.to == "/b"));
    let half = held(&cluster, 0)[2] / 2;
    assert!(
        plan.bytes().abs_diff(half) * 20 <= half && plan.directory_moves.len().abs_diff(50) <= 2
    );
    assert!(balance(&applied(&cluster, &plan)).is_empty());
}

#[test]
fn a_drain_says_why_it_cannot() {
    let why = |cluster: &Cluster, id| drain(cluster, BrokerId(id), Racks::Keep).expect_err("no");
    let three = striped(3, 3, 6, 3, EQUAL);
    assert_matches!(why(&three, 0), Obstacle::Brokers { needed: 3, usable: 2, .. });
    assert_eq!(why(&three, 7), Obstacle::UnknownBroker(BrokerId(7)));

    let racked = in_racks(striped(4, 3, 6, 3, EQUAL), 3);
    assert_matches!(why(&racked, 1), Obstacle::Racks { racks: 3, broker: BrokerId(1), .. });
    assert_eq!(drain(&racked, BrokerId(1), Racks::MayShrink).expect("allowed").moves.len(), 6);

    let mut four = striped(4, 3, 6, 3, EQUAL);
    let small = Directory { total_bytes: 1000 * MIB, free_bytes: 600 * MIB, ..disk("/a") };
    four.brokers[3].directories = vec![small];
    assert_matches!(why(&four, 0), Obstacle::Room { room, .. } if room == 50 * MIB);
    four.brokers[3].directories.clear();
    assert_eq!(why(&four, 0), Obstacle::UnknownRoom(BrokerId(3)));

    let mut single = striped(2, 1, 1, 1, EQUAL);
    single.partitions[0].leader = None;
    assert_eq!(why(&single, 0), Obstacle::Offline { partition: "t0-0".into() });
}

#[test]
fn a_broker_that_is_no_longer_registered_can_be_drained() {
    let mut cluster = in_racks(striped(4, 4, 40, 3, EQUAL), 2);
    cluster.brokers.pop();
    cluster.partitions.iter_mut().for_each(|it| it.isr.retain(|id| id.0 != 3));
    cluster.partitions.iter_mut().for_each(|it| it.leader = Some(it.isr[0]));
    let after =
        applied(&cluster, &drain(&cluster, BrokerId(3), Racks::Keep).expect("three remain"));
    assert!(after.partitions.iter().all(Partition::is_healthy));
    assert_even(&after, 3);
}

#[test]
fn the_replication_factor_rises_and_falls() {
    let one = striped(3, 1, 30, 1, EQUAL);
    let three = applied(&one, &replication_factor(&one, "t0", 3).expect("three brokers"));
    assert_even(&three, 3);
    let mut ill = three.clone();
    ill.partitions[0].isr = vec![ill.partitions[0].replicas[0], ill.partitions[0].replicas[2]];
    let two = applied(&ill, &replication_factor(&ill, "t0", 2).expect("fewer"));
    assert!(two.partitions.iter().all(|it| it.is_healthy() && it.isr.len() == 2));
    assert_even(&two, 3);

    assert!(replication_factor(&three, "t0", 3).expect("nothing to do").is_empty());
    let too_many = replication_factor(&one, "t0", 5);
    assert_matches!(too_many, Err(Obstacle::Brokers { needed: 5, usable: 3, .. }));
    assert_eq!(replication_factor(&one, "t0", 0), Err(Obstacle::NoReplicas));
    assert_eq!(replication_factor(&one, "t9", 1), Err(Obstacle::UnknownTopic("t9".into())));
    let as_far_as_possible = add_replicas(&one, |_| 5);
    assert!(as_far_as_possible.moves.iter().all(|it| it.to.len() == 3));
    assert_eq!((as_far_as_possible.moves.len(), as_far_as_possible.obstacles.len()), (30, 1));
}

#[test]
fn a_lower_factor_keeps_the_sound_replica_rather_than_the_leader() {
    let mut cluster = striped(2, 2, 1, 2, EQUAL);
    let kept =
        |cluster: &Cluster| replication_factor(cluster, "t0", 1).expect("fewer").moves.remove(0).to;
    assert_eq!(kept(&cluster), [BrokerId(0)]);
    cluster.partitions[0].doubtful = vec![BrokerId(0)];
    assert_eq!(kept(&cluster), [BrokerId(1)]);
}
