//! What the shell counts on one core.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use engine::meter::{Metrics, Snapshot};
use wire::api_key::ApiKey;

engine::metrics! {
    /// Connections and requests of one core.
    NetMetrics {
        connections: Gauge "Connections now",
        connections_accepted: Counter "Connections accepted",
        connections_over_limit: Counter "Connections not accepted because of a limit",
        connections_moved: Counter "Connections handed over to another core",
        connections_closed: Counter "Connections closed, by whomever",
        connections_refused: Counter "Connections closed for what the client sent or failed to take",
        logins: Counter "Logins by SASL",
        logins_failed: Counter "Failed logins by SASL",
        connections_throttled: Counter "Connections closed because of their address's connection_creation_rate",
        requests_throttled: Counter "Requests whose client had to wait afterwards, as a quota says",
        bytes_received: Counter "Bytes of requests",
        bytes_sent: Counter "Bytes of answers",
        frame_bytes: Gauge "Memory that requests hold, arriving or in service",
        working_bytes: Gauge "Memory that requests take beside their frames, and answers until they are sent",
        pinned_bytes: Gauge "Memory of caches that answers keep until they are sent",
        calls_waiting: Gauge "Calls to other cores that wait for their answer",
    }
}

engine::metrics! {
    /// Copies of partitions on several brokers.
    pub(crate) ReplicationMetrics {
        bytes_fetched: Counter "Bytes of batches taken over from leaders on other brokers",
        in_sync_joined: Counter "Replicas that joined the in-sync set of a partition led here",
        in_sync_left: Counter "Replicas that left the in-sync set of a partition led here",
        behind: Gauge "Records that followers of partitions led here do not have on disk yet, over all followers",
    }
}

engine::metrics! {
    /// Requests of one API.
    pub(crate) ApiMetrics by [api] {
        requests: Counter "Requests answered",
        request_time: Histogram "From the last byte of a request to its answer's readiness; what a Fetch waits for new records is in it",
    }
}

engine::metrics! {
    /// One error in the answers of one API.
    pub(crate) AnswerMetrics by [api, error] {
        errors: Counter "Error codes in answers, one for each topic, partition or group that has one",
    }
}

/// Results of one core's requests. Its size is fixed by the table of APIs and by the number of
/// Kafka's error codes.
#[derive(Debug)]
pub(crate) struct Requests {
    /// The table: every API that is served.
    apis: &'static [ApiKey],
    /// By place in the table.
    by_api: Box<[ApiMetrics]>,
    /// By place in the table and code.
    errors: RefCell<BTreeMap<(usize, i16), AnswerMetrics>>,
}

impl Requests {
    /// None yet.
    pub(crate) fn new(apis: &'static [ApiKey]) -> Self {
        let by_api = apis.iter().map(|_| ApiMetrics::default()).collect();
        Self { apis, by_api, errors: RefCell::default() }
    }

    /// A request of the API at this place was answered.
    #[inline]
    pub(crate) fn answered(&self, index: usize, took: Duration) {
        let metrics = &self.by_api[index];
        metrics.requests.inc();
        metrics.request_time.record(took);
    }

    /// Its answer holds these error codes, so often each.
    #[inline]
    pub(crate) fn failed(&self, index: usize, errors: &[(i16, u32)]) {
        if !errors.is_empty() {
            self.count_errors(index, errors);
        }
    }

    #[cold]
    fn count_errors(&self, index: usize, errors: &[(i16, u32)]) {
        let mut known = self.errors.borrow_mut();
        for (code, times) in errors {
            let metrics = known.entry((index, *code)).or_default();
            metrics.errors.add(u64::from(*times));
        }
    }

    /// Requests answered, whatever they asked.
    pub(crate) fn count(&self) -> u64 {
        self.by_api.iter().map(|api| api.requests.get()).sum()
    }

    /// The counts of each API, in the order of the table, without unused ones.
    pub(crate) fn snapshots(&self) -> Vec<(&'static str, Snapshot)> {
        let asked = self.apis.iter().zip(&self.by_api).filter(|(_, api)| api.requests.get() > 0);
        asked.map(|(key, api)| (key.name(), api.snapshot())).collect()
    }

    /// The count of each error, by API and code.
    pub(crate) fn error_snapshots(&self) -> Vec<((&'static str, i16), Snapshot)> {
        let errors = self.errors.borrow();
        let named = errors.iter().map(|((index, code), metrics)| {
            ((self.apis[*index].name(), *code), metrics.snapshot())
        });
        named.collect()
    }
}
