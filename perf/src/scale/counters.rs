//! Reads the brokers' counters, and turns their growth into costs per request.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use security::client::{RestClient, Security};

use super::Costs;
use crate::cost::process_cpu_s;

/// Reads the counters of running brokers.
#[derive(Debug)]
pub(super) struct Meter {
    /// Each broker's admin address and process id.
    brokers: Vec<(String, u32)>,
    /// Until then, a broker would return its cached page.
    cached_until: Instant,
}

/// The counters of all brokers at one moment.
#[derive(Clone, Debug)]
pub(super) struct Reading {
    at: Instant,
    brokers: Vec<Counters>,
}

/// The growth of each broker's counters between two readings.
#[derive(Clone, Debug)]
pub(super) struct Growth {
    seconds: f64,
    brokers: Vec<Counters>,
}

/// One broker's counters, summed over its cores.
#[derive(Clone, Debug, Default, PartialEq)]
struct Counters {
    costs: Costs,
    produce_requests: Option<f64>,
    /// Busy seconds by the core's label.
    busy: BTreeMap<String, f64>,
}

impl Meter {
    pub(super) fn new(brokers: Vec<(String, u32)>) -> Self {
        Self { brokers, cached_until: Instant::now() }
    }

    /// Reads all brokers at once. Waits first, if they would return the pages of the last reading.
    pub(super) fn read(&mut self) -> Result<Reading> {
        thread::sleep(self.cached_until.saturating_duration_since(Instant::now()));
        let at = Instant::now();
        let read = |(address, pid): &(String, u32)| {
            let page = page(address).with_context(|| format!("reading {address}/metrics"))?;
            let mut counters = Counters::parse(&page);
            counters.costs.cpu_us = process_cpu_s(*pid).map(|seconds| seconds * 1e6);
            Ok(counters)
        };
        let brokers: Result<Vec<_>> = thread::scope(|scope| {
            let threads = self.brokers.iter().map(|broker| scope.spawn(move || read(broker)));
            let threads: Vec<_> = threads.collect();
            threads.into_iter().map(|thread| thread.join().expect("it does not panic")).collect()
        });
        self.cached_until = Instant::now() + PAGE_CACHED;
        Ok(Reading { at, brokers: brokers? })
    }
}

/// The page of metrics that a node serves at this admin address.
pub(crate) fn page(address: &str) -> Result<String> {
    let mut client = RestClient::new(&Security::default(), Vec::new(), PAGE_TIMEOUT);
    let response = client.send("GET", &format!("http://{address}/metrics"), "", PAGE_BYTES_MAX);
    let (status, body) = response.map_err(anyhow::Error::msg)?;
    ensure!(status == 200, "the broker responded with {status}");
    Ok(String::from_utf8(body)?)
}

impl Counters {
    fn parse(page: &str) -> Self {
        let mut counters = Self::default();
        for line in page.lines() {
            let Some((series, value)) = line.rsplit_once(' ') else { continue };
            let Ok(value) = value.parse::<f64>() else { continue };
            let (name, labels) = series.split_once('{').unwrap_or((series, ""));
            let sum = match name {
                "odradek_mesh_messages_total" => &mut counters.costs.messages,
                "odradek_mesh_wakeups_total" => &mut counters.costs.wakeups,
                "odradek_log_syncs_total" => &mut counters.costs.syncs,
                "odradek_api_requests_total" if labels.contains("api=\"Produce\"") => {
                    &mut counters.produce_requests
                }
                "odradek_core_busy_seconds_total" => {
                    counters.busy.insert(labels.to_owned(), value);
                    continue;
                }
                _ => continue,
            };
            *sum.get_or_insert(0.0) += value;
        }
        counters
    }

    /// These counters less `times` times the other ones. A series may first appear when it grows,
    /// so one that only `other` lacks counts as 0 there. Noise gives no negative result.
    fn less(&self, other: &Self, times: f64) -> Self {
        let less = |own: f64, other: Option<f64>| (own - other.unwrap_or(0.0) * times).max(0.0);
        let busy = |(core, own): (&String, &f64)| {
            (core.clone(), less(*own, other.busy.get(core).copied()))
        };
        Self {
            costs: self.costs.zip(other.costs, |own, other| Some(less(own?, other))),
            produce_requests: self.produce_requests.map(|own| less(own, other.produce_requests)),
            busy: self.busy.iter().map(busy).collect(),
        }
    }
}

impl Reading {
    pub(super) fn since(&self, earlier: &Self) -> Growth {
        let brokers = self.brokers.iter().zip(&earlier.brokers);
        Growth {
            seconds: (self.at - earlier.at).as_secs_f64(),
            brokers: brokers.map(|(now, before)| now.less(before, 1.0)).collect(),
        }
    }
}

impl Growth {
    /// The growth beyond that of idle brokers in the same time.
    pub(super) fn beyond(&self, idle: &Self) -> Self {
        let brokers = self.brokers.iter().zip(&idle.brokers);
        let times = self.seconds / idle.seconds;
        Self { brokers: brokers.map(|(own, idle)| own.less(idle, times)).collect(), ..*self }
    }

    pub(super) fn per_second(&self) -> Costs {
        self.divided(self.seconds)
    }

    /// The costs per Produce request. The brokers' own count of these is preferred to the load's,
    /// because it covers the same time as the other counters, even if a reading was late.
    pub(super) fn per_request(&self, counted_by_load: u64) -> Costs {
        let counts = self.brokers.iter().filter_map(|broker| broker.produce_requests);
        self.divided(counts.reduce(|a, b| a + b).unwrap_or(counted_by_load as f64))
    }

    /// The sums over all brokers, divided. A counter that any broker lacks has no sum.
    fn divided(&self, by: f64) -> Costs {
        let costs = self.brokers.iter().map(|broker| broker.costs);
        let sum = costs.reduce(|sum, one| sum.zip(one, |a, b| Some(a? + b?))).unwrap_or_default();
        sum.zip(sum, |sum, _| (by > 0.0).then_some(sum? / by))
    }

    /// The largest share that a core has of the busy time of all cores.
    pub(super) fn busiest_share(&self) -> Option<f64> {
        let busy = || self.brokers.iter().flat_map(|broker| broker.busy.values().copied());
        let sum: f64 = busy().sum();
        busy().reduce(f64::max).filter(|_| sum > 0.0).map(|most| most / sum)
    }
}

/// A broker serves the same metrics page for a second.
pub(super) const PAGE_CACHED: Duration = Duration::from_millis(1010);
const PAGE_TIMEOUT: Duration = Duration::from_secs(30);
const PAGE_BYTES_MAX: u64 = 64 << 20;

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    use super::*;

    /// A page of two cores, in which all counters are multiples of `n`.
    fn page_of(n: u32) -> String {
        format!(
            "# HELP odradek_log_syncs_total Syncs, such as 5\n\
             odradek_log_syncs_total {n}\n\
             odradek_mesh_messages_total{{core=\"0\"}} {}\n\
             odradek_mesh_messages_total{{core=\"1\"}} {n}\n\
             odradek_core_busy_seconds_total{{core=\"0\"}} {n}\n\
             odradek_core_busy_seconds_total{{core=\"1\"}} {}\n\
             odradek_api_requests_total{{api=\"Fetch\"}} 999\n",
            5 * n,
            3 * n,
        )
    }

    fn growth(seconds: f64, pages: &[&str]) -> Growth {
        Growth { seconds, brokers: pages.iter().map(|page| Counters::parse(page)).collect() }
    }

    #[test]
    fn costs_are_per_request_less_the_idle_rate() {
        let idle = growth(1.0, &[&page_of(10)]);
        assert_eq!(idle.per_second().messages, Some(60.0));
        let net = growth(2.0, &[&page_of(120)]).beyond(&idle);
        let costs = Costs { messages: Some(12.0), syncs: Some(2.0), wakeups: None, cpu_us: None };
        assert_eq!((net.per_request(50), net.busiest_share()), (costs, Some(0.75)));
        assert_eq!(net.per_request(0), Costs::default(), "without requests there are no costs");
        let quiet = growth(2.0, &[&page_of(19)]).beyond(&idle);
        assert_eq!((quiet.per_request(50).syncs, quiet.busiest_share()), (Some(0.0), None));
    }

    #[test]
    fn brokers_are_summed_and_count_the_requests_themselves() {
        let page = page_of(10) + "odradek_api_requests_total{api=\"Produce\"} 20\n";
        let costs = growth(1.0, &[&page, &page, "odradek_log_syncs_total 60"]).per_request(7);
        assert_eq!((costs.syncs, costs.messages), (Some(2.0), None), "one has no mesh metrics");
        assert_eq!(growth(1.0, &[&page, &page]).busiest_share(), Some(0.375));
    }

    /// Serves a request with each of the responses, which may depend on the time since the last.
    fn serve(responses: Vec<fn(Duration) -> String>) -> Meter {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("bound").to_string();
        thread::spawn(move || {
            let mut last = Instant::now();
            for (response, stream) in responses.into_iter().zip(listener.incoming().flatten()) {
                let mut lines = BufReader::new(&stream).lines();
                lines.find(|line| line.as_ref().is_ok_and(String::is_empty));
                (&stream).write_all(response(last.elapsed()).as_bytes()).expect("it reads");
                last = Instant::now();
            }
        });
        Meter::new(vec![(address, std::process::id())])
    }

    #[test]
    fn a_cached_page_is_never_read_and_an_error_is_no_page() {
        let mut meter = serve(vec![
            |_| format!("HTTP/1.0 200 OK\r\n\r\n{}", page_of(1)),
            |since| {
                format!("HTTP/1.0 200 OK\r\n\r\n{}", page_of(1 + since.as_secs().min(1) as u32))
            },
            |_| "HTTP/1.0 401 Unauthorized\r\n\r\n".to_owned(),
        ]);
        let first = meter.read().expect("a page");
        let costs = meter.read().expect("a page").since(&first).per_request(1);
        assert_eq!(costs.syncs, Some(1.0));
        assert!(costs.cpu_us.is_some_and(|us| us > 0.0), "{costs:?}");
        let error = format!("{:#}", meter.read().expect_err("no page"));
        assert!(error.contains("/metrics") && error.contains("401"), "{error}");
    }
}
