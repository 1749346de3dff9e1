//! The balancer's plan for 100 brokers in three racks and 100 000 partitions of three replicas.

use criterion::{Criterion, criterion_group, criterion_main};
use engine::ids::{BrokerId, PartitionId};
use replication::balance::{Broker, Cluster, Directory, Partition, balance};

/// A cluster in which only the first `loaded` brokers have replicas.
fn cluster(loaded: i32) -> Cluster {
    let disk = Directory { total_bytes: 1 << 44, free_bytes: 1 << 43, ..Directory::default() };
    let broker = |id: i32| Broker {
        id: BrokerId(id),
        rack: Some(format!("rack-{}", id % 3).into()),
        alive: true,
        cordoned: false,
        directories: vec![disk.clone()],
    };
    let partition = |at: i32| {
        let replicas: Vec<_> = (0..3).map(|it| BrokerId((at + it) % loaded)).collect();
        let bytes = u64::from(1 + at.unsigned_abs() * 7919 % 199) << 20;
        Partition {
            topic: format!("topic-{}", at / 50).into(),
            id: PartitionId(at % 50),
            isr: replicas.clone(),
            leader: Some(replicas[0]),
            replicas,
            bytes,
            bytes_in: bytes / 1000,
            bytes_out: bytes / 500,
            ..Partition::default()
        }
    };
    Cluster {
        brokers: (0..100).map(broker).collect(),
        partitions: (0..100_000).map(partition).collect(),
    }
}

fn plans(c: &mut Criterion) {
    let mut group = c.benchmark_group("balance");
    group.sample_size(10);
    for loaded in [99, 90, 51] {
        let cluster = cluster(loaded);
        group.bench_function(format!("{}_new_brokers", 100 - loaded), |b| {
            b.iter(|| balance(&cluster))
        });
    }
    group.finish();
}

criterion_group!(benches, plans);
criterion_main!(benches);
