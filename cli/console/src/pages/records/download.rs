//! A file of one page of records, or of all that match. If it lacks any, its name has `-partial`.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use super::export::{self, RESPONSE_BYTES_MAX};
use super::lane::Lane;
use super::log::Log;
use super::query::Query;
use super::row::Row;
use super::scan::Scan;
use crate::params::Params;
use crate::response::Response;

pub(super) struct Download {
    pub(super) bytes: Vec<u8>,
    pub(super) is_partial: bool,
    /// How much the download may still read, after decompression.
    pub(super) read_bytes_left: usize,
    line: Line,
    deadline: Instant,
}

type Line = fn(&Row) -> Result<Vec<u8>>;
/// Runs a scan over these lanes.
type Reader<'a> = dyn FnMut(&mut Scan, &mut [Lane]) -> Result<Vec<Row>> + 'a;

pub(super) fn download(params: &Params, log: &mut Log, format: &str) -> Result<Response> {
    let (mut query, mut download) = (Query::of(params)?, Download::new(format)?);
    if format == "csv" && params.flag("decode") {
        download.bytes = export::decoded_csv_head()?;
        download.line = export::decoded_csv_line;
    }
    let wants_all = params.flag("all");
    download.is_partial = query.first_partition > 0 && query.partition.is_none();
    loop {
        let (mut lanes, next_partition) = query.lanes(log)?;
        let may_go_on = if wants_all {
            download.add_all(&query, &mut lanes, &mut |scan, lanes| log.read(scan, lanes))?
        } else {
            let mut scan = download.scan(&query, query.limit);
            let rows = log.read(&mut scan, &mut lanes)?;
            download.add(&scan, rows)?;
            download.is_partial |= scan.is_cut;
            false
        };
        download.is_partial |= lanes.iter().any(|it| it.error.is_some());
        download.is_partial |= log.decoding_gap(&query.filter).is_some();
        match next_partition {
            // A cursor has no offsets of further partitions.
            Some(next) if may_go_on && !query.has_cursor() => query.first_partition = next,
            left => {
                let is_partial = download.is_partial || left.is_some() || !log.missing.is_empty();
                let mark = if is_partial { "-partial" } else { "" };
                return export::file(format!("{}{mark}.{format}", log.topic.name), download.bytes);
            }
        }
    }
}

impl Download {
    pub(super) fn new(format: &str) -> Result<Self> {
        let (bytes, line) = match format {
            "jsonl" => (Vec::new(), export::json_line as Line),
            "csv" => (export::csv_head()?, export::csv_line as Line),
            other => bail!("download must be jsonl or csv, but is {other:.40}"),
        };
        let deadline = Instant::now() + TIME_MAX;
        Ok(Self { bytes, is_partial: false, read_bytes_left: READ_BYTES_MAX, line, deadline })
    }

    /// A scan for `limit` rows. It has the download's time, because a page's rows take longer with all their bytes.
    pub(super) fn scan(&self, query: &Query, limit: usize) -> Scan {
        let mut scan = Scan::new(query.filter.clone(), limit, true, query.is_backward());
        (scan.bytes_max, scan.deadline) = (scan.bytes_max.min(self.read_bytes_left), self.deadline);
        scan
    }

    /// Adds all matches of these lanes. Returns whether the limits allow more.
    pub(super) fn add_all(
        &mut self,
        query: &Query,
        lanes: &mut [Lane],
        read: &mut Reader<'_>,
    ) -> Result<bool> {
        while lanes.iter().any(|it| it.has_more() || !it.rows.is_empty()) {
            if self.is_spent() {
                self.is_partial = true;
                break;
            }
            let mut scan = self.scan(query, SCAN_ROWS);
            // What the last scan has selected but not merged is still in memory.
            scan.bytes_held = lanes.iter().flat_map(|it| &it.rows).map(Row::weight).sum();
            let rows = read(&mut scan, lanes)?;
            self.add(&scan, rows)?;
        }
        Ok(!self.is_spent())
    }

    /// Adds the rows of a scan without the markers, until the file is full.
    fn add(&mut self, scan: &Scan, rows: Vec<Row>) -> Result<()> {
        self.read_bytes_left = self.read_bytes_left.saturating_sub(scan.bytes_read);
        self.is_partial |= scan.filter.fields_cut > 0;
        for row in rows.into_iter().filter(|it| !it.state.is_control()).map(export::listed) {
            let line = (self.line)(&row)?;
            if self.bytes.len() + line.len() > RESPONSE_BYTES_MAX {
                (self.is_partial, self.read_bytes_left) = (true, 0);
                break;
            }
            self.is_partial |= row.error.is_some();
            self.bytes.extend(line);
        }
        Ok(())
    }

    fn is_spent(&self) -> bool {
        self.read_bytes_left == 0 || Instant::now() >= self.deadline
    }
}

const SCAN_ROWS: usize = 1_000;
/// Old records come from the disks or the object store, which clients need too.
const READ_BYTES_MAX: usize = 4 << 30;
/// Proxies commonly wait 30 or 60 seconds for a response.
const TIME_MAX: Duration = Duration::from_secs(20);
