//! The differences that are intended, each with its row in the manual.

/// The difference, the text that the names of its cases contain, and the subject of its row.
const ALLOWED: &[(&str, &str, &str)] = &[
    ("Fetch error_code: Kafka 0 0, we 0 6", "follower:valid", NO_EPOCH),
    // In a Fetch, every negative epoch means none.
    ("Fetch error_code: Kafka 0 0, we 0 6", "follower:older-epoch", NO_EPOCH),
    ("InitProducerId error_code: Kafka 50, we 16", "follower:", NOT_COORDINATOR),
    ("ConsumerGroupDescribe error_code: Kafka 24, we 16", "follower:empty", NOT_COORDINATOR),
    ("ShareGroupDescribe error_code: Kafka 24, we 16", "follower:empty", NOT_COORDINATOR),
    ("DescribeTopicPartitions error_code: Kafka -1, we 17", ":empty", EMPTY_NAME),
];
const NO_EPOCH: &str = "a Fetch without a leader epoch at a follower";
const NOT_COORDINATOR: &str = "an invalid request at a broker that is not the coordinator";
const EMPTY_NAME: &str = "DescribeTopicPartitions for the empty name";

pub(super) fn is_allowed(difference: &str, case: &str) -> bool {
    ALLOWED.iter().any(|it| it.0 == difference && case.contains(it.1))
}

#[test]
fn the_manual_lists_each_allowed_difference() {
    let manual = include_str!("../../../manual/kafka-differences.md");
    for (difference, _, subject) in ALLOWED {
        assert!(manual.contains(&format!("\n| {subject} |")), "{difference}");
    }
}
