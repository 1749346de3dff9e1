//! Adds `NOOP` records, which every schema registry accepts, to the saved records of `_schemas`, and makes the
//! registry read-only if the backup has none.
//!
//! Redpanda's records are valid only at the offset in their key, so the gaps before them are filled. And
//! restored segments can carry ids that are newer than the backup, so the last record reserves the next ids.

use engine::batch::builder::NewRecord;
use engine::batch::header::Batches;
use engine::batch::records::Records;
use replication::names::SCHEMAS;
use wire::record::backup::{BackupLog, BackupTopic};

use crate::backup::is_tiered;
use crate::backup::records::Packer;
use crate::report::Report;

/// An empty registry would give out the ids of the lost schemas again, and consumers would misread the
/// restored records. So such a topic gets a record that sets the mode READONLY, which an operator can end.
pub(super) fn lock_if_lost(topic: &mut BackupTopic, timestamp: i64, report: &Report) {
    let is_registrys = topic.name == SCHEMAS && topic.partitions.len() == 1 && !is_tiered(topic);
    if !is_registrys || !topic.logs.is_empty() {
        return;
    }
    let why = topic.unsaved.take().unwrap_or_else(|| "a release before 0.3 wrote it".to_owned());
    let text = format!(
        "the backup lacks the records of {SCHEMAS}, so records that use those schemas cannot be decoded \
         ({why}). The registry is read-only, so that no new schema gets an old id. Import the schemas \
         with `odradek schema import` if you have a copy, and then allow writes with PUT /mode and \
         {{\"mode\":\"READWRITE\"}}"
    );
    report.problem("lost_schemas", text);
    let (mut packer, (key, value)) = (Packer::default(), READ_ONLY);
    let record =
        NewRecord { timestamp, key: Some(key), value: Some(value), ..NewRecord::default() };
    packer.push(0, &record);
    topic.logs = vec![packer.finish()];
}

/// The result depends only on `log`, so that a repeated restore recognizes its batches.
pub(super) fn adapt(log: &BackupLog) -> Result<BackupLog, String> {
    let mut last_fixed = 0;
    each(log, &mut |offset, record| {
        if number(record.key, "\"seq\"").is_some() {
            last_fixed = offset;
        }
    })?;
    if last_fixed > FIXED_OFFSET_MAX {
        return Err(format!(
            "a record of Redpanda needs offset {last_fixed}, and the limit is {FIXED_OFFSET_MAX}"
        ));
    }
    let (mut packer, mut next, mut highest, mut timestamp) = (Packer::default(), 0_i64, 0_i32, 0);
    each(log, &mut |offset, record| {
        timestamp = record.timestamp;
        for gap in next..offset.min(last_fixed) {
            packer.push(gap, &NewRecord { timestamp, key: Some(FILLER), ..NewRecord::default() });
        }
        packer.push(offset, record);
        next = offset + 1;
        let id = number(record.value, "\"id\"").max(number(record.value, "\"highestId\""));
        highest = highest.max(id.unwrap_or(0));
    })?;
    let value =
        format!("{{\"highestId\":{}}}", highest.checked_add(RESERVED_IDS).unwrap_or(highest));
    let (key, value) = (Some(RESERVATION), Some(value.as_bytes()));
    packer.push(next, &NewRecord { timestamp, key, value, ..NewRecord::default() });
    Ok(packer.finish())
}

/// Visits the records, which a backup never compresses, with their original offsets.
fn each(log: &BackupLog, visit: &mut dyn FnMut(i64, &NewRecord<'_>)) -> Result<(), String> {
    let mut offsets = log.offsets.iter();
    for batch in Batches::new(&log.batches) {
        let batch = batch.map_err(|error| error.to_string())?;
        if !batch.checksum_holds() {
            return Err("a batch does not match its checksum".to_owned());
        }
        let records = Records::new(batch.payload(), batch.records_count);
        for record in records.map_err(|error| error.to_string())? {
            let record = record.map_err(|error| error.to_string())?;
            let offset = *offsets.next().ok_or("a record has no offset")?;
            let timestamp = record.timestamp(&batch);
            let headers = &record.headers.map(|it| (it.key, it.value)).collect::<Vec<_>>();
            visit(offset, &NewRecord { timestamp, key: record.key, value: record.value, headers });
        }
    }
    Ok(())
}

/// The first number in a field of this quoted name. A schema's text cannot match: its quotes are escaped.
fn number(json: Option<&[u8]>, name: &str) -> Option<i32> {
    str::from_utf8(json?).ok()?.split(name).skip(1).find_map(|rest| {
        let rest = rest.trim_start().strip_prefix(':')?.trim_start();
        rest.split(|it: char| !it.is_ascii_digit()).next()?.parse().ok()
    })
}

const READ_ONLY: (&[u8], &[u8]) = (br#"{"keytype":"MODE","magic":0}"#, br#"{"mode":"READONLY"}"#);
const FILLER: &[u8] = br#"{"keytype":"NOOP","magic":0}"#;
/// The spelling under which our registry keeps the highest id.
const RESERVATION: &[u8] = br#"{"keytype":"NOOP", "magic":0}"#;
const RESERVED_IDS: i32 = 10_000;
/// Limits the memory for fillers.
const FIXED_OFFSET_MAX: i64 = 1_000_000;

#[cfg(test)]
mod tests {
    use super::*;

    fn saved(records: &[(i64, &str, &str)]) -> BackupLog {
        let mut packer = Packer::default();
        for (offset, key, value) in records {
            let (key, value) = (Some(key.as_bytes()), Some(value.as_bytes()));
            packer.push(*offset, &NewRecord { key, value, ..NewRecord::default() });
        }
        packer.finish()
    }

    #[test]
    fn only_a_backup_without_the_records_of_the_schemas_locks_the_registry() {
        let empty = vec![BackupLog::default()];
        for (name, logs, problems) in [(SCHEMAS, vec![], 1), (SCHEMAS, empty, 0), ("t", vec![], 0)]
        {
            let (name, partitions) = (name.to_owned(), vec![Default::default()]);
            let mut topic = BackupTopic { name, logs, partitions, ..BackupTopic::default() };
            let report = Report::default();
            lock_if_lost(&mut topic, 0, &report);
            let records = topic.logs.iter().map(|it| it.offsets.len() as i64).sum();
            assert_eq!((report.count("lost_schemas", 0), records), (problems, problems));
        }
    }

    #[test]
    fn redpandas_records_keep_their_offsets() {
        let log = saved(&[(1, "{}", ""), (4, r#"{"subject":"seq","seq":4}"#, ""), (9, "{}", "")]);
        assert_eq!(adapt(&log).expect("a valid log").offsets, [0, 1, 2, 3, 4, 9, 10]);
        assert!(adapt(&saved(&[(FIXED_OFFSET_MAX + 1, r#"{"seq":1}"#, "")])).is_err());
    }

    #[test]
    fn the_ids_after_the_backup_are_reserved() {
        let key = str::from_utf8(RESERVATION).expect("ASCII");
        for value in [r#"{"schema":"{\"id\":99}","id": 7}"#, r#"{"highestId":7}"#] {
            let records =
                [(2, "a", value), (5, "b", r#"{"id":3}"#), (6, key, r#"{"highestId":10007}"#)];
            let log = adapt(&saved(&records[..2])).expect("a valid log");
            assert_eq!(log.batches, saved(&records).batches);
        }
    }
}
