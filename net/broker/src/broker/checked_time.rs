//! Compares this node's clock with the checked times of other nodes, after its start and after a jump. A node whose
//! clock has been confirmed sends nothing. [`ClockChecker`] decides.

use std::rc::Rc;
use std::time::Duration;

use engine::ids::BrokerId;
use lean::{SortedMap, join_all};
use net_core::core::Core;
use net_core::core::clock::{ClockChecker, Reading, origin_of};
use net_core::core::deadlines::millis;
use net_core::peer::{Peer, Peers};
use net_metadata::quorum::MetadataReplica;
use replication::backoff::Backoff;
use wire::msg::describe_facts::{DescribeFactsRequest, DescribeFactsResponse, section};

use super::BrokerCore;

/// Sets the first checked time. That must happen before this node can write a metadata record.
pub fn begin(core: &Core, newest_record_ms: Option<i64>) -> ClockChecker {
    let now = core.rt.now();
    let newest_record = newest_record_ms.map(|it| origin_of(now, it));
    let judge = ClockChecker::new(now, origin_of(now, core.rt.wall_ms()), newest_record);
    core.node.checks.clock.set(&judge);
    judge
}

/// Keeps the checked time up to date, until the node shuts down.
pub async fn watch(core: Rc<BrokerCore>, replica: Rc<MetadataReplica>, mut judge: ClockChecker) {
    let (mut last_record, mut ticks_in_doubt, mut is_held_back) = (None, 0_u32, false);
    let (mut backoff, mut request_at) = (Backoff::new(TICK, REQUEST_PAUSE_MAX), core.rt.now());
    while !core.is_draining() {
        core.rt.sleep(TICK).await;
        let wait = millis(core.config().odradek_clock_jump_wait_ms);
        let mut others = SortedMap::new();
        // An old record shows no clock. The new ones usually confirm this node's, also under Kafka's controller.
        let record = replica.newest_record_of_other_leader();
        if let Some((leader, written_ms)) = record.filter(|_| last_record != record) {
            let checked = Some(origin_of(core.rt.now(), written_ms));
            let reading = Reading { checked, clock: None, has_jumped: false };
            if judge.is_unchecked() {
                judge = begin(&core, Some(written_ms));
            }
            others.extend(last_record.map(|_| (leader, reading)));
        }
        last_record = record;
        ticks_in_doubt = if judge.is_in_doubt() { ticks_in_doubt.saturating_add(1) } else { 0 };
        if ticks_in_doubt == 0 {
            backoff.reset();
            request_at = core.rt.now();
        } else if ticks_in_doubt > TICKS_FOR_RECORDS && core.rt.now() >= request_at {
            others.extend(request_clocks(&core, &replica).await);
            // A contradiction must be renewed before the wait ends.
            request_at = core.rt.now() + backoff.pause().min(wait / 4);
            backoff.grow();
        }
        let (now, others) = (core.rt.now(), others.into_values().collect::<Vec<_>>());
        judge.judge(now, origin_of(now, core.rt.wall_ms()), &others, wait);
        core.node.checks.clock.set(&judge);
        match judge.held_back_ms() {
            Some(ahead_ms) if !is_held_back && ticks_in_doubt > TICKS_FOR_RECORDS => {
                is_held_back = true;
                match judge.is_after_downtime() {
                    true => logging::info!(
                        ahead_ms,
                        "this node was down, or its clock is wrong; data expires by the last time that it could \
                         check until a node that kept running confirms the clock, or none contradicts it for \
                         {WAIT_KEY}={}",
                        wait.as_millis()
                    ),
                    false => logging::warn!(
                        ahead_ms,
                        "this node's clock is ahead of the time that has elapsed, by which data expires; correct \
                         the clock, or set {WAIT_KEY}=0 for a moment if it is right"
                    ),
                }
            }
            None if std::mem::take(&mut is_held_back) => {
                logging::info!("data expires by this node's clock again");
            }
            _ => {}
        }
    }
}

/// The times of a few controllers and brokers.
async fn request_clocks(core: &BrokerCore, replica: &MetadataReplica) -> Vec<(BrokerId, Reading)> {
    let (peers, image) = (&core.peers, core.image());
    // A controller-only node may lack the credentials for brokers.
    let brokers = image.brokers().iter().filter(|_| core.node.config.roles().broker);
    let brokers = brokers.filter(|it| !it.fenced && it.id != core.node.id);
    let brokers = brokers.filter_map(|it| Some((&peers.brokers, peers.broker_endpoint(it.id)?)));
    let controllers =
        replica.controllers().into_iter().map(|it| (&peers.controllers, peers.any_node_at(it)));
    let nodes = controllers.take(NODES_MAX).chain(brokers.take(NODES_MAX));
    let clocks = join_all(nodes.map(async |(peers, at)| request_clock(core, peers, &at).await));
    clocks.await.into_iter().flatten().collect()
}

/// `None` unless another node of this cluster responds. Kafka's nodes do not serve the request.
async fn request_clock(core: &Core, peers: &Peers, at: &Peer) -> Option<(BrokerId, Reading)> {
    let request = DescribeFactsRequest { sections: section::NODE, ..Default::default() };
    // A connection of its own, because a failure in a shared pool would delay other requests.
    let channel = peers.open(at, TIMEOUT).await.ok()?;
    let facts: DescribeFactsResponse = channel.call(&request, TIMEOUT).await.ok()?.read().ok()?;
    let (id, node) = (BrokerId(facts.node_id), facts.node);
    let clock = origin_of(core.rt.now(), node.clock_ms);
    let checked = (node.clock_ahead_ms >= 0).then(|| clock.saturating_sub(node.clock_ahead_ms));
    (id != core.node.id && node.cluster_id == core.node.cluster_id && node.clock_ms > 0)
        .then_some((id, Reading { checked, clock: Some(clock), has_jumped: node.has_clock_jumped }))
}

const WAIT_KEY: &str = "odradek.clock.jump.wait.ms";
const TICK: Duration = Duration::from_secs(2);
/// For this many ticks, only the metadata records can confirm the clock.
const TICKS_FOR_RECORDS: u32 = 2;
const REQUEST_PAUSE_MAX: Duration = Duration::from_secs(60);
const TIMEOUT: Duration = Duration::from_secs(2);
/// How many controllers are queried at once, and how many brokers.
const NODES_MAX: usize = 3;
