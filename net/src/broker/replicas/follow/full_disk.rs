//! A follower whose disk is full stops fetching, so it gets its leader's log start offset by ListOffsets.
//!
//! Otherwise DeleteRecords would free no space on that follower. Neither would the full retention of a tiered
//! topic, which only the leader applies.

use std::rc::Rc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use replication::cores::PartitionKey;
use replication::fetcher::RESPONSE_TIMEOUT;

use super::apply::{EARLIEST, list_offsets_request, listed_offset};
use crate::broker::BrokerCore;

/// Lets this core's unwritable followers adopt their leaders' log start offsets, until the node stops.
pub(crate) async fn follow_log_starts(core: Rc<BrokerCore>) {
    while !core.is_draining() {
        core.rt.sleep(INTERVAL).await;
        let keys: Vec<_> = core.availability.unwritable.borrow().iter().copied().collect();
        let requests = stream::iter(keys).map(|key| follow_log_start(&core, key));
        requests.buffer_unordered(REQUESTS_MAX).count().await;
    }
}

/// `None` after any failure, which the next round retries.
async fn follow_log_start(core: &BrokerCore, key: PartitionKey) -> Option<()> {
    let (leader, epoch) = core.with_image(|image| {
        let state = image.topics().partition(key.topic, key.partition)?;
        Some((state.leader.filter(|it| *it != core.node.id)?, state.leader_epoch))
    })?;
    let partition = core.partitions.open(key).ok()?;
    let endpoint = core.peers.broker_endpoint(leader)?;
    let request = list_offsets_request(core, &partition, epoch, EARLIEST);
    let response = core.peers.brokers.ask(&endpoint, &request, RESPONSE_TIMEOUT).await.ok()?;
    partition.adopt_log_start(epoch, listed_offset(&response).ok()?.ok()?).ok()
}

const INTERVAL: Duration = Duration::from_secs(2);
const REQUESTS_MAX: usize = 8;
