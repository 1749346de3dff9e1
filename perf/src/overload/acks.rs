//! The figures that follow from a list of acknowledgements.

use std::ops::Range;

use crate::load::flood::Ack;

/// A time span in nanoseconds since 1970.
pub(super) type Period = Range<u64>;

/// Acknowledgements, in any order.
#[derive(Debug, Default)]
pub(super) struct Acks(pub(super) Vec<Ack>);

impl Acks {
    fn within(&self, period: &Period) -> impl Iterator<Item = &Ack> {
        self.0.iter().filter(|ack| period.contains(&ack.at_ns))
    }

    /// Acknowledgements per second.
    pub(super) fn rate(&self, period: &Period) -> f64 {
        self.within(period).count() as f64 * 1e9 / (period.end - period.start) as f64
    }

    /// The longest time without an acknowledgement, also at the period's start and end.
    pub(super) fn longest_gap(&self, period: &Period) -> u64 {
        let mut times: Vec<u64> = self.within(period).map(|ack| ack.at_ns).collect();
        times.extend([period.start, period.end]);
        times.sort();
        times.array_windows().map(|[one, next]| next - one).max().unwrap_or(0)
    }

    /// The acknowledgements of the connection that got the fewest, as a share of the mean.
    pub(super) fn slowest_share(&self, period: &Period, connections: u32) -> f64 {
        let mut counts = vec![0_u64; connections as usize];
        self.within(period).for_each(|ack| counts[ack.connection as usize] += 1);
        let (least, sum) = (counts.iter().min().map_or(0, |it| *it), counts.iter().sum::<u64>());
        least as f64 * f64::from(connections) / sum.max(1) as f64
    }

    /// This quantile of the latencies of the requests that were due in the period, however late
    /// their responses came. `None` if none succeeded.
    pub(super) fn latency(&self, period: &Period, quantile: f64) -> Option<f64> {
        let due = self.0.iter().filter(|ack| period.contains(&ack.due_ns));
        let mut latencies: Vec<u64> = due.map(|ack| ack.at_ns - ack.due_ns).collect();
        latencies.sort();
        let rank = (latencies.len() as f64 * quantile).ceil() as usize;
        latencies.get(rank.checked_sub(1)?).map(|latency| *latency as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From connections, due times and times of arrival.
    fn acks(list: &[(u32, u64, u64)]) -> Acks {
        let ack = |&(connection, due_ns, at_ns)| Ack { connection, due_ns, at_ns };
        Acks(list.iter().map(ack).collect())
    }

    #[test]
    fn a_rate_counts_what_arrives_in_the_period() {
        let acks = acks(&[(0, 0, 99), (0, 0, 100), (0, 0, 500_000_099), (0, 0, 500_000_100)]);
        assert_eq!(acks.rate(&(100..500_000_100)), 4.0);
    }

    #[test]
    fn a_stall_counts_wherever_it_lies() {
        let acks = acks(&[(0, 0, 50), (1, 0, 30), (0, 0, 35)]);
        assert_eq!(acks.longest_gap(&(29..51)), 15);
        assert_eq!(acks.longest_gap(&(0..51)), 30, "at the start");
        assert_eq!(acks.longest_gap(&(29..90)), 40, "at the end");
        assert_eq!(acks.longest_gap(&(60..90)), 30, "throughout");
    }

    #[test]
    fn a_connection_without_acknowledgements_is_the_slowest() {
        let acks = acks(&[(0, 0, 1), (1, 0, 2), (1, 0, 3), (1, 0, 4)]);
        assert_eq!(acks.slowest_share(&(0..9), 2), 0.5);
        assert_eq!(acks.slowest_share(&(0..9), 3), 0.0);
        assert_eq!(acks.slowest_share(&(5..9), 2), 0.0);
    }

    #[test]
    fn a_late_response_counts_where_its_request_was_due() {
        let acks = acks(&[(0, 1, 12), (0, 10, 11), (0, 11, 14), (0, 12, 912)]);
        assert_eq!(acks.latency(&(10..20), 0.5), Some(3.0));
        assert_eq!(acks.latency(&(10..20), 0.99), Some(900.0));
        assert_eq!(acks.latency(&(20..999), 0.5), None);
    }
}
