//! Merges partitions by timestamp, within limits on time, bytes read and memory.

use std::time::{Duration, Instant};

use anyhow::Result;
use engine::batch::Record;
use engine::compress::Codecs;

use super::export::{RESPONSE_BYTES_MAX, json_size};
use super::filter::Filter;
use super::lane::{FETCH_BYTES_MAX, Lane};
use super::row::Row;
use crate::decoding::{Decoded, Decoder};

pub(super) struct Scan {
    pub(super) filter: Filter,
    /// The number of rows that are wanted.
    pub(super) limit: usize,
    /// Whether rows have all their bytes.
    pub(super) is_exact: bool,
    pub(super) is_backward: bool,
    pub(super) codecs: Codecs,
    pub(super) decoder: Option<Decoder>,
    pub(super) records_read: i64,
    /// After decompression and decoding.
    pub(super) bytes_read: usize,
    pub(super) bytes_max: usize,
    pub(super) bytes_held: usize,
    /// Whether another limit than `limit` has ended the scan.
    pub(super) is_cut: bool,
    pub(super) deadline: Instant,
}

impl Scan {
    pub(super) fn new(filter: Filter, limit: usize, is_exact: bool, is_backward: bool) -> Self {
        Self {
            filter,
            limit,
            is_exact,
            is_backward,
            codecs: Codecs::default(),
            decoder: None,
            records_read: 0,
            bytes_read: 0,
            bytes_max: BYTES_MAX,
            bytes_held: 0,
            is_cut: false,
            deadline: Instant::now() + TIME_MAX,
        }
    }

    /// The key and the value, whose JSON counts as read.
    pub(super) fn decode(&mut self, record: &Record<'_>) -> [Option<Decoded>; 2] {
        let decoded = self.decoder.as_mut().map(|it| it.record(record)).unwrap_or_default();
        let texts = decoded.iter().flatten().filter_map(Decoded::text);
        self.bytes_read += texts.map(str::len).sum::<usize>();
        decoded
    }

    /// Whether to stop even within a batch.
    pub(super) fn must_interrupt(&self) -> bool {
        self.bytes_held >= HELD_BYTES_MAX || Instant::now() >= self.deadline
    }

    pub(super) fn is_spent(&self) -> bool {
        self.bytes_read >= self.bytes_max || self.must_interrupt()
    }

    /// Returns the first rows of all lanes. `fetch` gives each of its lanes one response.
    pub(super) fn run(
        &mut self,
        lanes: &mut [Lane],
        mut fetch: impl FnMut(&mut Self, Vec<&mut Lane>) -> Result<()>,
    ) -> Result<Vec<Row>> {
        let count = lanes.len().max(1);
        let most = if self.filter.is_set() || self.is_exact { 1 << 20 } else { 128 << 10 };
        for lane in &mut *lanes {
            lane.fetch_bytes = (FETCH_BYTES_MAX / count as i32).min(most);
            lane.quota = (2 * self.limit / count).max(4).min(self.limit);
        }
        let (mut rows, mut size) = (Vec::new(), 0);
        while rows.len() < self.limit {
            let heads = lanes.iter().enumerate();
            let heads = heads.filter_map(|(nth, it)| Some((it.rows.front()?.timestamp_ms, nth)));
            let best = if self.is_backward { heads.max() } else { heads.min() };
            let best_ms = best.map(|it| it.0);
            let behind: Vec<_> =
                lanes.iter_mut().filter(|it| self.is_behind(it, best_ms)).collect();
            if !behind.is_empty() {
                if !self.is_spent() {
                    fetch(self, behind)?;
                    continue;
                }
                self.is_cut = true;
            }
            let Some((_, nth)) = best else { break };
            size += lanes[nth].rows.front().map_or(0, json_size);
            // The rest of the response needs some room too.
            if size > RESPONSE_BYTES_MAX - (64 << 10) && !rows.is_empty() {
                self.is_cut = true;
                break;
            }
            rows.extend(lanes[nth].rows.pop_front());
        }
        Ok(rows)
    }

    /// Whether a lane may have an unread record that comes before the best one so far.
    fn is_behind(&self, lane: &Lane, best_ms: Option<i64>) -> bool {
        let may_precede = match (lane.reached_ms, best_ms) {
            (Some(reached), Some(best)) if self.is_backward => reached > best,
            (Some(reached), Some(best)) => reached < best,
            _ => true,
        };
        may_precede && lane.has_more() && lane.rows.is_empty()
    }
}

const BYTES_MAX: usize = 64 << 20;
const HELD_BYTES_MAX: usize = 16 << 20;
const TIME_MAX: Duration = Duration::from_secs(2);
