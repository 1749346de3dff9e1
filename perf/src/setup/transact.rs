//! Builds transactional producers, connected to the one broker that is both their partitions'
//! leader and their coordinator.

use std::sync::Arc;

use anyhow::{Result, ensure};
use wire::msg::end_txn::EndTxnRequest;
use wire::msg::produce::ProduceRequest;

use super::{Setup, brokers};
use crate::load::share;
use crate::load::transact::{TransactPlan, Transactions, TxnProducer};
use crate::load::worker::Part;

impl Setup<'_> {
    pub(super) fn transactions(&mut self, number: usize, threads: &mut [Vec<Part>]) -> Result<()> {
        let workload = self.workload;
        let spec = &workload.transact[number];
        let brokers = brokers(self.topic);
        ensure!(brokers.len() == 1, "a load of transactions needs a topic that one broker leads");
        let versions = self.control.versions();
        let (produce_version, end_version) =
            (versions.of::<ProduceRequest<'_>>()?, versions.of::<EndTxnRequest<'_>>()?);
        ensure!(
            produce_version >= 12 && end_version >= 5,
            "the broker does not support transaction protocol version 2 (KIP-890)"
        );
        let topic = self.topic.clone();
        let partitions = topic.leaders.len();
        let plan =
            Arc::new(TransactPlan { spec: spec.clone(), produce_version, end_version, topic });
        let count = spec.producers as usize;
        let parts = self.threads.min(count);
        for (thread, into) in threads.iter_mut().enumerate().take(parts) {
            let (mut producers, mut links) = (Vec::new(), Vec::new());
            for nth in share(count, thread, parts) {
                let id = format!("perf-{:08x}-{number}-{nth}", self.run);
                let identity = self.control.transactional_identity(&id)?;
                let first = nth * spec.partitions as usize % partitions;
                producers.push(TxnProducer::new(id, identity, first));
                links.push(self.open(brokers[0].0)?);
            }
            let load = Box::new(Transactions::new(plan.clone(), producers));
            let before = workload.produce.len() + workload.consume.len() + workload.group.len();
            into.push(Part { number: before + number, load, links });
        }
        Ok(())
    }
}
