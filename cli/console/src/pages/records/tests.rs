use client::batches::AbortedTxnFilter;
use client::fetch::FetchedPartition;
use client::fetcher::BRIEF_OPENED_BYTES_MAX;
use client::lines::Content;
use engine::batch::control::EndTxnMarker;
use engine::batch::{BatchBuilder, BatchOptions, BatchView, NewRecord};
use engine::compress::{Codec, Codecs, Compression};
use engine::ids::{Offset, ProducerEpoch, ProducerId};

use super::download::Download;
use super::filter::Filter;
use super::lane::Lane;
use super::query::Query;
use super::row::{Field, Row, State};
use super::scan::Scan;
use super::{export, send, value};
use crate::decoding::Decoder;
use crate::params::Params;

const SCHEMA: &str = r#"{"type":"record","name":"R","fields":[{"name":"total","type":"long"}]}"#;

/// A partition in memory.
#[derive(Default)]
struct Partition {
    batches: Vec<Vec<u8>>,
    end: i64,
    last_stable: Option<i64>,
    aborted: Vec<(i64, i64)>,
}

impl Partition {
    fn append(&mut self, options: BatchOptions, records: &[(i64, &[u8])]) {
        let mut batch =
            BatchBuilder::new(BatchOptions { base_offset: Offset(self.end), ..options });
        for &(timestamp, value) in records {
            batch.push(&NewRecord { timestamp, key: None, value: Some(value), headers: &[] });
        }
        self.batches.push(batch.build(&mut Codecs::default()));
        self.end += records.len() as i64;
    }

    fn mark(&mut self, producer: i64, commit: bool) {
        let options = BatchOptions { base_offset: Offset(self.end), ..transactional(producer) };
        let marker = EndTxnMarker { commit, coordinator_epoch: 0, timestamp: 0 };
        self.batches.push(marker.to_batch(options));
        self.end += 1;
    }

    fn serve(&self, scan: &mut Scan, lane: &mut Lane) {
        let last_stable = self.last_stable.unwrap_or(self.end);
        let end = if lane.reads_committed() { last_stable } else { self.end };
        let mut bytes = Vec::new();
        for batch in &self.batches {
            let next = BatchView::decode(batch).expect("a batch").next_offset().0;
            if next > lane.fetch_offset() && next <= end && bytes.len() < lane.fetch_bytes as usize
            {
                bytes.extend_from_slice(batch);
            }
        }
        let aborted = AbortedTxnFilter::new(self.aborted.iter().copied());
        let fetched =
            FetchedPartition { bytes: &bytes, aborted, last_stable, high_watermark: self.end };
        assert!(lane.accept(scan, fetched).expect("readable"), "no progress in {lane:?}");
    }
}

fn transactional(producer: i64) -> BatchOptions {
    BatchOptions {
        producer_id: ProducerId(producer),
        producer_epoch: ProducerEpoch(0),
        transactional: true,
        ..Default::default()
    }
}

/// Follows the cursors to the end. Returns the rows, and the number of requests.
fn read_all(log: &[Partition], filter: &Filter, is_backward: bool) -> (Vec<Row>, usize) {
    let mut cursors: Vec<_> = log.iter().map(|it| if is_backward { it.end } else { 0 }).collect();
    let mut rows = Vec::new();
    for requests in 1..1_000 {
        let lane = |nth: usize| Lane::new(nth as i32, 0..log[nth].end, cursors[nth], is_backward);
        let mut lanes: Vec<_> = (0..log.len()).map(lane).collect();
        let mut scan = Scan::new(filter.clone(), 7, false, is_backward);
        scan.bytes_max = 1 << 20;
        scan.decoder = Some(Decoder::of_schema(SCHEMA));
        let found = scan.run(&mut lanes, |scan, lanes| {
            lanes.into_iter().for_each(|lane| log[lane.partition as usize].serve(scan, lane));
            Ok(())
        });
        rows.extend(found.expect("read"));
        cursors = lanes.iter().map(Lane::cursor).collect();
        if lanes.iter().all(|it| it.beyond(it.cursor()) == 0) {
            return (rows, requests);
        }
    }
    panic!("the cursors do not reach the end");
}

#[test]
fn pages_have_every_record_once_in_the_order_of_time() {
    let mut log: [Partition; 3] = Default::default();
    for nth in 0..40 {
        let partition = &mut log[nth % 5 % 3];
        // The offsets have gaps, as compaction leaves them.
        partition.end += if nth % 7 == 0 { 100_000 } else { 0 };
        let records: Vec<_> = (0..5).map(|it| (nth as i64 * 5 + it, &b"v"[..])).collect();
        partition.append(BatchOptions::default(), &records);
    }
    for is_backward in [false, true] {
        let (rows, _) = read_all(&log, &Filter::default(), is_backward);
        let mut times: Vec<_> = rows.iter().map(|it| it.timestamp_ms).collect();
        if is_backward {
            times.reverse();
        }
        assert_eq!(times, (0..200).collect::<Vec<i64>>());
    }
}

#[test]
fn a_search_stops_at_its_limit_and_goes_on_from_there() {
    let (mut log, hay) = ([Partition::default()], vec![b'.'; 100_000]);
    for nth in 0..60 {
        let value = if nth % 29 == 1 { &b"a Needle"[..] } else { &hay[..] };
        log[0].append(BatchOptions::default(), &[(nth, value)]);
    }
    for (text, is_regex, is_backward) in [("needle", false, true), ("^a N.+e$", true, false)] {
        let filter = Filter::new(None, Some(text), is_regex).expect("valid");
        let (rows, requests) = read_all(&log, &filter, is_backward);
        let mut offsets: Vec<_> = rows.iter().map(|it| it.offset).collect();
        offsets.sort_unstable();
        assert_eq!(offsets, [1, 30, 59]);
        assert!(requests > 2, "{requests}");
    }
}

#[test]
fn decoded_values_are_searched_and_exported_beside_their_bytes() {
    let mut log = [Partition::default()];
    for value in [&[0_u8, 0, 0, 0, 1, 14][..], &[0, 0, 0, 0, 1, 16], &[0, 0, 0, 0, 1]] {
        log[0].append(BatchOptions::default(), &[(0, value)]);
    }
    let find =
        |query: &str| read_all(&log, &Query::of(&params(query)).expect("valid").filter, false).0;
    assert_eq!(["field=total&equals=8", "search=TOTAL", ""].map(|it| find(it).len()), [1, 2, 3]);
    let rows = find("");
    let [good, cut] = [&rows[0], &rows[2]].map(|it| export::record_json(it).expect("small"));
    assert_eq!(good["value_decoded"]["json"], r#"{"total":7}"#);
    assert!(good.to_string().len() <= export::json_size(&rows[0]));
    assert!(cut["value"] == "\0\0\0\0\x01" && cut["value_decoded"]["error"].is_string(), "{cut}");
    let line = export::decoded_csv_line(&rows[0]).expect("a line");
    assert!(line.trim_ascii_end().ends_with(br#""[]","","","","{""total"":7}","""#));
}

#[test]
fn records_have_the_state_of_their_transaction() {
    let mut log = Partition { last_stable: Some(4), aborted: vec![(1, 2)], ..Default::default() };
    log.append(transactional(1), &[(0, &b"v"[..])]);
    log.append(transactional(2), &[(0, &b"v"[..])]);
    log.mark(1, true);
    log.mark(2, false);
    log.append(transactional(3), &[(0, &b"v"[..])]);
    log.append(transactional(1), &[(0, &b"v"[..])]);
    log.mark(1, true);
    use State::{AbortMarker, Aborted, CommitMarker, Committed, Open};
    let expected = [Committed, Aborted, CommitMarker, AbortMarker, Open, Committed, CommitMarker];
    let log = [log];
    for is_backward in [false, true] {
        let (mut rows, _) = read_all(&log, &Filter::default(), is_backward);
        rows.sort_by_key(|it| it.offset);
        assert_eq!(rows.iter().map(|it| it.state).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn a_batch_that_is_too_large_is_named_and_passed() {
    let (mut log, huge) = ([Partition::default()], vec![0; BRIEF_OPENED_BYTES_MAX]);
    let zstd = BatchOptions { compression: Compression::new(Codec::Zstd), ..Default::default() };
    log[0].append(BatchOptions::default(), &[(0, &huge[..1_000_000])]);
    log[0].append(zstd, &[(1, &huge[..]), (1, &b"v"[..])]);
    log[0].append(BatchOptions::default(), &[(2, &b"v"[..])]);
    let (rows, _) = read_all(&log, &Filter::default(), true);
    let found: Vec<_> = rows.iter().map(|it| (it.offset, it.error.is_some())).collect();
    assert_eq!(found, [(3, false), (1, true), (0, false)]);
    assert!(rows.iter().all(|it| it.weight() < 1_000));
}

#[test]
fn json_is_indented_without_being_parsed() {
    let text = r#"{"z":12345678901234567890123, "a":[1.10,{},"\",{"],"z":null}"#;
    let expected = "{\n  \"z\": 12345678901234567890123,\n  \"a\": [\n    1.10,\n    {},\n    \
                    \"\\\",{\"\n  ],\n  \"z\": null\n}";
    assert_eq!(value::indented(text).as_deref(), Some(expected));
    for other in ["", "1", "[1 2]", "[INFO] up", "{}{}", "[}", "[\"ü", &"[".repeat(100_000)] {
        assert_eq!(value::indented(other), None, "{other:.20}");
    }
}

fn field(bytes: &[u8]) -> Field {
    Field { bytes: bytes.to_vec(), size: bytes.len() }
}

#[test]
fn hostile_bytes_stay_text() {
    let html = value::brief(Some(&field("<script>\u{202e}".as_bytes()))).into_string();
    assert!(!html.contains("<script") && !html.contains('\u{202e}'), "{html}");
    assert!(value::brief(Some(&field(b"\xff\0"))).into_string().contains("ff 00"));
    assert_eq!(value::text_of(&field("aü".as_bytes()), 2), Some("a"));
    for (bytes, cell) in [("=1+1", "'=1+1"), (" @a", "' @a"), ("'a", "''a"), ("a=", "a=")] {
        assert_eq!(export::csv_cell(Some(&field(bytes.as_bytes()))), (cell.to_owned(), "text"));
    }
    assert_eq!(export::csv_cell(Some(&field(b"\xf8"))), ("'+A==".to_owned(), "base64"));
}

fn params(query: &str) -> Params {
    let mut params = Params::default();
    params.add_encoded(query).expect("a query");
    params
}

#[test]
fn line_ends_change_only_on_request() {
    let value = |query: &str| send::content_of(&params(query)).expect("valid").value;
    assert_eq!(value("value=a%0D%0Ab%0A"), Some(b"a\r\nb\n".to_vec()));
    assert_eq!(value("value=a%0D%0Ab&line_ends=lf"), Some(b"a\nb".to_vec()));
    assert_eq!(value("value=a%0D%0Ab&line_ends=crlf"), Some(b"a\r\nb".to_vec()));
    assert_eq!((value("value="), value("value=&tombstone=true")), (Some(Vec::new()), None));
}

#[test]
fn the_command_line_has_the_same_record() {
    let query = "key=&value=/wA=&value_encoding=base64&headers=a%3D1%0A&header_lines=b%3D%0D%0A";
    let content = send::content_of(&params(query)).expect("valid");
    assert_eq!((content.key.as_deref(), content.headers.len()), (Some(&b""[..]), 2));
    assert_eq!(Content::from_json(send::line(&content).as_bytes()).expect("valid"), content);
}

#[test]
fn bad_parameters_are_rejected() {
    let long = format!("search={}", "a".repeat(300));
    let patterns = ["search=(&regex=true", "search=(a{999}){999}&regex=true", long.as_str()];
    for query in ["offset=-1", "offset=1&time=5", "before=x", "limit=0"].iter().chain(&patterns) {
        assert!(Query::of(&params(query)).is_err(), "{query}");
    }
    for query in ["equals=1", "field=.", "field=a[0]", "key_in=some"] {
        assert!(Query::of(&params(query)).is_err(), "{query}");
    }
    for query in ["", "value=a&tombstone=true", "value=*&value_encoding=base64", "value=&headers=a"]
    {
        assert!(send::content_of(&params(query)).is_err(), "{query}");
    }
}

#[test]
fn a_key_is_searched_where_the_common_partitioners_put_it() {
    let of = |query: &str| Query::of(&params(query)).expect("valid").key_partitions(100);
    // The key's murmur2 is 479470107, and its CRC-32 is 891568578.
    assert_eq!(of("key=abc&key_in=hashed"), Some(vec![7, 78]));
    for query in ["key=abc", "key=&key_in=hashed", "key=abc&key_in=hashed&partition=1"] {
        assert_eq!(of(query), None, "{query}");
    }
}

/// The lines of a download of all matches, and whether it is partial.
fn download_all(log: &Partition, query: &str, mut download: Download) -> (Vec<String>, bool) {
    let query = Query::of(&params(query)).expect("valid");
    let begin = if query.is_backward() { log.end } else { 0 };
    let mut lanes = [Lane::new(0, 0..log.end, begin, query.is_backward())];
    let added = download.add_all(&query, &mut lanes, &mut |scan, lanes| {
        scan.run(lanes, |scan, lanes| {
            lanes.into_iter().for_each(|lane| log.serve(scan, lane));
            Ok(())
        })
    });
    added.expect("read");
    let text = String::from_utf8(download.bytes).expect("UTF-8");
    (text.lines().map(str::to_owned).collect(), download.is_partial)
}

#[test]
fn a_download_has_all_matches_or_is_partial() {
    let mut log = Partition::default();
    let records = [(0, &br#"{"n":1}"#[..]), (0, &br#"{"n":2}"#[..])].repeat(100);
    (0..25).for_each(|_| log.append(BatchOptions::default(), &records));
    let new = |format: &str| Download::new(format).expect("a format");
    for (start, format, expected) in [("offset=0", "jsonl", 2_500), ("", "csv", 2_501)] {
        let (lines, is_partial) =
            download_all(&log, &format!("field=n&equals=2&{start}"), new(format));
        assert_eq!((lines.len(), is_partial), (expected, false), "{format}");
    }
    let (mut brief, mut full) = (new("jsonl"), new("jsonl"));
    brief.read_bytes_left = 1;
    full.bytes = vec![b' '; export::RESPONSE_BYTES_MAX - 1_000];
    for download in [brief, full] {
        let (lines, is_partial) = download_all(&log, "offset=0", download);
        assert!(is_partial && (2..=200).contains(&lines.len()), "{}", lines.len());
    }
}

#[test]
fn a_download_may_read_for_longer_than_its_page() {
    let query = Query::of(&params("")).expect("valid");
    let of_download = Download::new("jsonl").expect("a format").scan(&query, query.limit);
    let of_page = Scan::new(query.filter, query.limit, false, true);
    assert!(of_download.deadline > of_page.deadline);
}

#[test]
fn a_record_that_no_response_can_hold_is_an_entry_with_an_error() {
    let (mut log, huge) = (Partition::default(), vec![0xff; export::RESPONSE_BYTES_MAX]);
    log.append(BatchOptions::default(), &[(0, &huge[..])]);
    log.append(BatchOptions::default(), &[(1, &b"small"[..])]);
    for format in ["jsonl", "csv"] {
        let (lines, is_partial) =
            download_all(&log, "offset=0", Download::new(format).expect("a format"));
        let [.., first, second] = &lines[..] else { panic!("{lines:?}") };
        assert!(is_partial && first.contains("odradek consume") && second.contains("small"));
    }
}
