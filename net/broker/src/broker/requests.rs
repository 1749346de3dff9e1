//! Changes of the metadata that the broker requests for its coordinators.

use replication::controller::ErrorKind;
use replication::controller::create::{CreateTopics, NewTopic};

use super::BrokerCore;
use crate::calls::Failure;
use crate::controller::link::ControllerLink;

impl BrokerCore {
    /// Creates a topic, unless it exists. If another broker has just created it, this broker's
    /// metadata may not show it yet.
    pub async fn create_topic(&self, topic: NewTopic) -> Result<(), Failure> {
        let request = CreateTopics { topics: vec![topic], validate_only: false };
        let outcomes = ControllerLink::of(&self.controller).forward(request).await?;
        match outcomes.into_iter().find_map(|outcome| outcome.result.err()) {
            Some(error) if error.kind != ErrorKind::TopicAlreadyExists => Err(error.into()),
            _ => Ok(()),
        }
    }
}
