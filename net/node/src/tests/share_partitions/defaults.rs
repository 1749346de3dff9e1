//! What becomes of a failing record in a group that has chosen neither a backoff nor a dead-letter topic.

use config::DEFAULT_DEAD_LETTER_TOPIC;
use engine::batch::Batches;
use wire::error_code::ErrorCode;

use super::member::RELEASE;
use super::{SECOND, metric, queue_with, run};
use crate::tests::configs::alter;
use crate::tests::{fetch, produce};

#[test]
fn a_failing_record_backs_off_and_leaves_a_letter_without_its_content() {
    let node = queue_with(1, 1, &[], vec![("errors.deadletterqueue.copy.record.enable", "true")]);
    run(&node, async |site| {
        let (mut client, mut member) = (site.client().await, site.member("a").await);
        assert_eq!(produce(&mut client, "t", 0, &["secret"]).await.0, ErrorCode::NONE);
        for (delivery, backoff) in [(1, 1), (2, 2), (3, 4), (4, 8), (5, 8)] {
            member.limits.max_wait_ms = if delivery == 1 { 5_000 } else { 100 };
            assert_eq!(member.poll(&[]).await, [(0, 0, 0, delivery)]);
            member.limits.max_wait_ms = 100;
            assert_eq!(member.acknowledge(&[(0, 0, 0, RELEASE)]).await, ErrorCode::NONE);
            site.rt.sleep(backoff * SECOND * 3 / 4).await;
            assert_eq!(member.poll(&[]).await, []);
            site.rt.sleep(backoff * SECOND / 2).await;
        }
        let (_, _, bytes) = fetch(&mut client, DEFAULT_DEAD_LETTER_TOPIC, 0, 0, 0).await;
        assert_eq!(
            Batches::new(&bytes).map(|it| it.expect("a batch").records_count).sum::<i32>(),
            1
        );
        let text = String::from_utf8_lossy(&bytes);
        assert!(text.contains("__dlq.errors.offset") && !text.contains("secret"), "{text}");
        for policy in ["compact", "compact,delete"] {
            let change = ("cleanup.policy", 0, Some(policy));
            let (code, why) =
                alter(&mut client, (2, DEFAULT_DEAD_LETTER_TOPIC), change, false).await;
            assert!(code == ErrorCode::INVALID_CONFIG && why.contains("no key"), "{why}");
        }
    });
    assert_eq!(metric(&node, "odradek_share_group_records_archiving"), 0);
}
