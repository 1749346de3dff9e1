//! The producers that the first primary remembers when the writes return to it.

use engine::batch::{BatchBuilder, BatchOptions, NewRecord};
use engine::compress::Codecs;
use engine::ids::{ProducerEpoch, ProducerId};
use wire::msg::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};

use super::*;
use crate::tests::transactions::produce;

impl Sites {
    fn new_producer_id(&self, node: NodeId) -> Option<i64> {
        let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
        self.on(node, async move |mut it| {
            it.call(ApiKey::InitProducerId, 5, &request, |cur| {
                InitProducerIdResponse::decode(cur, 5).expect("valid").producer_id
            })
            .await
        })
    }

    /// Sends the first batch of the producer with the id 0 to the first partition of `t`.
    fn send_first_batch(&self, nodes: &[NodeId]) {
        let send = |node: &NodeId| {
            let mut builder = BatchBuilder::new(BatchOptions {
                producer_id: ProducerId(0),
                producer_epoch: ProducerEpoch(0),
                base_sequence: 0,
                ..BatchOptions::default()
            });
            builder.push(&NewRecord { timestamp: 1, value: Some(b"v"), ..NewRecord::default() });
            let batch = builder.build(&mut Codecs::default());
            self.on(*node, async move |mut it| produce(&mut it, 12, None, &batch, &[0]).await)
        };
        self.until(true, || nodes.iter().any(|it| send(it) == [ErrorCode::NONE]));
    }
}

#[test]
fn a_producer_is_forgotten_only_if_both_clusters_have_issued_its_id() {
    // In the second case the log is two records longer: it has the record that resets the producer state, and the
    // batch, which is no longer taken for a duplicate.
    for (issuers, end) in [(&[SOURCE][..], 2), (&[SOURCE, COPY[0]][..], 4)] {
        let sites = Sites::start(12, &[], &[]);
        for node in issuers {
            sites.until(Some(0), || sites.new_producer_id(*node));
        }
        sites.write(&[SOURCE], 1);
        sites.create_mirror(COPY[0], SOURCE, &[]);
        sites.until(Some(1), || sites.led(COPY).map(|it| it.high_watermark));
        sites.fail_over();
        sites.write(&[SOURCE], 1);
        sites.send_first_batch(COPY);
        sites.fail_back("t");
        sites.until(Some(2), || sites.led(&[SOURCE]).map(|it| it.high_watermark));
        sites.alter(SOURCE, AlterMirrorRequest { action: action::STOP, ..Default::default() });
        sites.until(Some(TopicState::Stopped), || sites.state(SOURCE, "t"));
        sites.send_first_batch(&[SOURCE]);
        let next = sites.on(SOURCE, async |mut it| super::produce(&mut it, "t", 0, &["v"]).await);
        assert_eq!(next, (ErrorCode::NONE, end));
    }
}
