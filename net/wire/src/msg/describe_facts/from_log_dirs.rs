//! The facts of a broker of Apache Kafka, which serves only DescribeLogDirs.

use super::{DescribeFactsResponse, DirFacts, ReplicaFacts, section};
use crate::error_code::ErrorCode;
use crate::msg::describe_log_dirs::DescribeLogDirsResponse;

impl DescribeFactsResponse {
    /// What DescribeLogDirs gives of a broker that does not serve DescribeFacts: directories without
    /// their ids, and the sizes of replicas.
    #[must_use]
    pub fn from_log_dirs(node_id: i32, response: &DescribeLogDirsResponse<'_>) -> Self {
        let (mut dirs, mut replicas, mut futures) = (Vec::new(), Vec::new(), Vec::new());
        for (dir, result) in (0..).zip(&response.results) {
            let mut replica_bytes = 0_i64;
            for topic in &result.topics {
                for it in &topic.partitions {
                    replica_bytes = replica_bytes.saturating_add(it.partition_size);
                    let list = if it.is_future_key { &mut futures } else { &mut replicas };
                    list.push(ReplicaFacts {
                        topic: topic.name.to_owned(),
                        partition: it.partition_index,
                        dir,
                        size_bytes: it.partition_size,
                        ..ReplicaFacts::default()
                    });
                }
            }
            let code = ErrorCode(result.error_code);
            dirs.push(DirFacts {
                path: result.log_dir.to_owned(),
                error: (!code.is_ok()).then(|| code.message().to_owned()),
                is_cordoned: result.is_cordoned,
                total_bytes: result.total_bytes,
                free_bytes: result.usable_bytes,
                replica_bytes,
                ..DirFacts::default()
            });
        }
        let order = |a: &ReplicaFacts, b: &ReplicaFacts| {
            (&a.topic, a.partition).cmp(&(&b.topic, b.partition))
        };
        replicas.sort_by(order);
        for future in futures {
            let found = replicas.binary_search_by(|it| order(it, &future));
            if let Some(current) = found.ok().and_then(|at| replicas.get_mut(at)) {
                (current.future_dir, current.future_bytes) = (future.dir, future.size_bytes);
            }
        }
        let (error_code, sections) = (response.error_code, section::DIRS | section::REPLICAS);
        Self { error_code, node_id, sections, dirs, replicas, ..Self::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::msg::describe_log_dirs::{
        DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
    };

    #[test]
    fn log_dirs_give_sizes_and_moves() {
        let dir = |log_dir, partition_size, is_future_key| {
            let partition =
                DescribeLogDirsPartition { partition_size, is_future_key, ..Default::default() };
            let topic = DescribeLogDirsTopic { name: "t", partitions: vec![partition].into() };
            DescribeLogDirsResult { log_dir, topics: vec![topic].into(), ..Default::default() }
        };
        let results = vec![dir("/new", 30, true), dir("/old", 100, false)].into();
        let response = DescribeLogDirsResponse { results, ..Default::default() };
        let facts = DescribeFactsResponse::from_log_dirs(7, &response);
        assert!(facts.has(section::DIRS) && !facts.has(section::DIRS | section::NODE));
        let found = facts.replica("t", 0).expect("it is listed");
        assert_eq!((found.dir, found.size_bytes), (1, 100));
        assert_eq!((found.future_dir, found.future_bytes), (0, 30));
        assert_eq!((facts.replicas.len(), facts.replica("t", 1)), (1, None));
    }
}
