//! The network, request and replication metrics of one core.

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
        connections_closed: Counter "Connections closed by either side",
        connections_refused: Counter "Connections closed because of what the client sent or failed to read",
        logins: Counter "Logins by SASL",
        logins_failed: Counter "Failed logins by SASL",
        connections_throttled: Counter "Connections closed because of their address's connection_creation_rate",
        requests_throttled: Counter "Requests after which the client was throttled by a quota",
        bytes_received: Counter "Bytes of requests",
        bytes_sent: Counter "Bytes of responses",
        frame_bytes: Gauge "Memory held by requests that are being received or served",
        working_bytes: Gauge "Memory used by requests beyond their frames, and by responses until they are sent",
        pinned_bytes: Gauge "Cache memory pinned by responses until they are sent",
        calls_waiting: Gauge "Calls to other cores that await a response",
    }
}

engine::metrics! {
    /// Replication between brokers.
    pub(crate) ReplicationMetrics {
        bytes_fetched: Counter "Bytes of batches fetched from leaders on other brokers",
        in_sync_joined: Counter "Replicas that joined the ISR of a partition led here",
        in_sync_left: Counter "Replicas that left the ISR of a partition led here",
        behind: Gauge "Records that followers of partitions led here do not have on disk yet, over all followers",
    }
}

engine::metrics! {
    /// Requests of one API.
    pub(crate) ApiMetrics by [api] {
        requests: Counter "Requests served",
        request_time: Histogram "Time from the last byte of a request until its response is ready, including a Fetch's wait for new records",
    }
}

engine::metrics! {
    /// One error code in the responses of one API.
    pub(crate) AnswerMetrics by [api, error] {
        errors: Counter "Error codes in responses, one for each topic, partition or group that has one",
    }
}

/// Results of one core's requests. Its size is fixed by the table of APIs and by the number of
/// Kafka's error codes.
#[derive(Debug)]
pub(crate) struct Requests {
    /// Every API that is served, in the order of the API table.
    apis: &'static [ApiKey],
    /// The metrics of each API, by its index in the table.
    by_api: Box<[ApiMetrics]>,
    /// The error counts, by API index and error code.
    errors: RefCell<BTreeMap<(usize, i16), AnswerMetrics>>,
}

impl Requests {
    /// Empty metrics for these APIs.
    pub(crate) fn new(apis: &'static [ApiKey]) -> Self {
        let by_api = apis.iter().map(|_| ApiMetrics::default()).collect();
        Self { apis, by_api, errors: RefCell::default() }
    }

    /// Counts a served request of the API at this index.
    #[inline]
    pub(crate) fn answered(&self, index: usize, took: Duration) {
        let metrics = &self.by_api[index];
        metrics.requests.inc();
        metrics.request_time.record(took);
    }

    /// Counts the error codes in a response, given as (code, occurrences).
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

    /// The number of requests served, over all APIs.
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
