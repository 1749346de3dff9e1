//! This node's view of the quorum, which it can give without a leader.

use std::rc::Rc;

use engine::ids::BrokerId;
use net_core::calls::facts::{GetQuorumFacts, QuorumView};
use net_core::core::Serve;
use replication::quorum::ReplicaDescription;
use wire::msg::describe_facts::{QuorumFacts, QuorumMember};

use super::{MetadataReplica, QuorumCore, monotonic};

impl Serve<QuorumCore> for GetQuorumFacts {
    fn serve(
        core: Rc<QuorumCore>,
        Self(reported): Self,
    ) -> impl Future<Output = QuorumView> + 'static {
        lean::boxed(async move {
            let replica = core.replica.get()?;
            if let Some(conflict) = reported {
                replica.receive_conflict(conflict).await;
            }
            Some(Box::new(replica.facts()))
        })
    }
}

impl MetadataReplica {
    pub fn facts(&self) -> QuorumFacts {
        let (quorum, now_ms) = (self.quorum.borrow(), self.core.rt.wall_ms());
        let address = |id: BrokerId| self.address_of(id).map(|it| it.to_string());
        let mut facts = QuorumFacts {
            leader: quorum.leader().map_or(-1, |id| id.0),
            epoch: quorum.epoch().0,
            directory: quorum.directory(),
            // A voter with another history cannot help its leader to commit either.
            is_barred: quorum.is_blank() || self.follower_state.rejected.get().is_some(),
            disputed_by: self.disputed_by().map_or(-1, |id| id.0),
            conflicts: self.conflicts(),
            log_failure: self.log_failure(),
            older_node: self.older_node(&self.image()).map_or(-1, |id| id.0),
            ..QuorumFacts::default()
        };
        if let Some(led) = quorum.describe(now_ms) {
            let member = |it: &ReplicaDescription| QuorumMember {
                id: it.id.0,
                directory: it.directory,
                address: address(it.id).unwrap_or_default(),
                log_end: it.log_end.map_or(-1, |end| end.0),
                silent_ms: it.last_fetch_ms.map_or(-1, |at| now_ms - at),
            };
            facts.leader_silent_ms = 0;
            facts.voters = led.voters.iter().map(member).collect();
            facts.observers = led.observers.iter().map(member).collect();
            return facts;
        }
        // A leader that has resigned still knows itself as the leader of its epoch.
        if facts.leader == self.core.node.id.0 {
            facts.leader = -1;
        }
        let heard = self.last_heard().map(|(_, at)| at);
        if let Some(at) = heard.max(self.follower_state.led_until.get()) {
            let silent = monotonic(&self.core).saturating_sub(at);
            facts.leader_silent_ms = i64::try_from(silent.as_millis()).unwrap_or(i64::MAX);
        }
        let voters = quorum.voters().voters.iter().map(|(id, voter)| QuorumMember {
            id: id.0,
            directory: voter.directory,
            address: address(*id).unwrap_or_default(),
            ..QuorumMember::default()
        });
        facts.voters = voters.collect();
        facts
    }
}
