//! Metadata that is at least as new as the controller's was when it was requested.

use std::rc::Rc;
use std::time::Duration;

use engine::ids::BrokerId;
use net_core::calls::metadata::ProposeError;
use net_core::peer::PeerResponse;
use replication::controller::names::CLUSTER_METADATA;
use replication::image::Image;
use wire::msg::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, PartitionRequest, TopicRequest,
};

use super::ControllerCore;
use super::remote::{SHORT, active_controller, exchange};

impl ControllerCore {
    /// An image with every change that was committed before this call. Runs on core 0. A controller
    /// that has lost its office may still respond for some seconds, with older metadata.
    pub async fn current_image(self: &Rc<Self>) -> Result<Image, ProposeError> {
        let replica = self.quorum.replica.get().ok_or(ProposeError::NotController)?;
        let committed = match active_controller(self) {
            Some(active) => {
                active.read_committed(|_| ()).await?;
                replica.describe()?.high_watermark.map_or(-1, |offset| offset.0)
            }
            None => self.remote_high_watermark().await?,
        };
        let has_it = |image: &Image| image.provenance().end.0 >= committed;
        match committed >= 0 && replica.until(has_it, TIMEOUT).await {
            true => Ok(replica.committed(|loader| loader.image().clone())),
            false => Err(ProposeError::Unreachable("this node's metadata is behind".to_owned())),
        }
    }

    /// The node because of which no deleted topic is kept, by the voters that this node knows. Runs on core 0.
    pub fn older_node(&self, image: &Image) -> Option<BrokerId> {
        self.quorum.replica.get()?.older_node(image)
    }

    async fn remote_high_watermark(&self) -> Result<i64, ProposeError> {
        let partitions = vec![PartitionRequest { partition_index: 0 }].into();
        let topics = vec![TopicRequest { topic_name: CLUSTER_METADATA, partitions }].into();
        let read = |frame: &PeerResponse| {
            let response = frame.read::<DescribeQuorumResponse<'_>>()?;
            let partition = response.topics.first().and_then(|topic| topic.partitions.first());
            Ok(partition.map_or((response.error_code, -1), |it| (it.error_code, it.high_watermark)))
        };
        let request = DescribeQuorumRequest { topics };
        exchange(self, &self.peers.controllers, SHORT, &request, read).await
    }
}

const TIMEOUT: Duration = Duration::from_secs(5);
