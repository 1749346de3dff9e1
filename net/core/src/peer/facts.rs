//! Requests another broker's facts, for decisions that need its disks and its load.

use std::time::Duration;

use engine::ids::BrokerId;
use wire::client::ClientError;
use wire::error_code::ErrorCode;
use wire::msg::describe_facts::{DescribeFactsRequest, DescribeFactsResponse, section};
use wire::msg::describe_log_dirs::DescribeLogDirsRequest;

use super::{PeerCore, PeerError};

/// Why a broker's facts are not known.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FactsError {
    #[error("broker {0} has registered no listener with the name of inter.broker.listener.name")]
    NoEndpoint(BrokerId),
    #[error(transparent)]
    Peer(#[from] PeerError),
    #[error("broker {broker} responded with {}", .code.name())]
    Rejected { broker: BrokerId, code: ErrorCode },
}

impl PeerCore {
    /// The log directories and replicas of a broker, which may be this node. A broker that does not
    /// serve DescribeFacts is sent DescribeLogDirs, which gives no traffic and no directory ids.
    pub async fn broker_facts(
        &self,
        broker: BrokerId,
        timeout: Duration,
    ) -> Result<DescribeFactsResponse, FactsError> {
        let endpoint = self.broker_endpoint(broker).ok_or(FactsError::NoEndpoint(broker))?;
        let request = DescribeFactsRequest {
            sections: section::DIRS | section::REPLICAS,
            timeout_ms: i32::try_from(timeout.as_millis() / 2).unwrap_or(i32::MAX),
            ..DescribeFactsRequest::default()
        };
        let facts: DescribeFactsResponse =
            match self.brokers.call(&endpoint, &request, timeout).await {
                Err(PeerError::Protocol { error: ClientError::NotServed(_), .. }) => {
                    let request = DescribeLogDirsRequest { topics: None, with_damage: false };
                    let response = self.brokers.call(&endpoint, &request, timeout).await?;
                    DescribeFactsResponse::from_log_dirs(broker.0, &response.read()?)
                }
                response => response?.read()?,
            };
        match ErrorCode(facts.error_code) {
            ErrorCode::NONE => Ok(facts),
            code => Err(FactsError::Rejected { broker, code }),
        }
    }
}
