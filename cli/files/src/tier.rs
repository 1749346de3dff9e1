//! Formats the records of `__remote_log_metadata` as Kafka's dump tool does, and a replica's saved
//! list of remote segments.

use anyhow::Result;
use engine::tier::catalog::Catalog;
use engine::tier::record::{MetadataRecord, RemoteSegment, SegmentId, SegmentState};

pub(crate) fn of_record(offset: i64, value: Option<&[u8]>) -> String {
    match MetadataRecord::decode(value.unwrap_or_default()) {
        Ok(Some(MetadataRecord::Segment { id, segment })) => {
            let (id, fields) = (id_of(&id), fields_of(&segment));
            format!("RemoteLogSegmentMetadata{{remoteLogSegmentId={id}, {fields}}}")
        }
        Ok(Some(MetadataRecord::Update { id, broker, event_ms, custom, state })) => format!(
            "RemoteLogSegmentMetadataUpdate{{remoteLogSegmentId={}, customMetadata={}, state={}, \
             eventTimestampMs={event_ms}, brokerId={broker}}}",
            id_of(&id),
            custom_of(custom.as_deref()),
            name_of(state)
        ),
        Ok(None) => format!("Unknown record type at offset {offset}, skipping."),
        Err(error) => format!("Error at offset {offset}, skipping. {error}"),
    }
}

/// The lines for the content of `remote-segments.odradek`.
pub(crate) fn of_catalog(file: &[u8]) -> Result<Vec<String>> {
    let (catalog, position) = Catalog::decode(file)?;
    let head = format!("Remote segments before offset {} of __remote_log_metadata", position.next);
    let segments = catalog.iter().map(|it| format!("id={}, {}", it.id, fields_of(&it)));
    Ok([head].into_iter().chain(segments).collect())
}

fn id_of(SegmentId { topic, topic_id, partition, id }: &SegmentId) -> String {
    format!("RemoteLogSegmentId{{topicIdPartition={}:{topic}-{partition}, id={id}}}", topic_id.0)
}

fn fields_of(segment: &RemoteSegment) -> String {
    let epochs: Vec<_> = segment.epochs.iter().map(|(epoch, at)| format!("{epoch}={at}")).collect();
    format!(
        "startOffset={}, endOffset={}, brokerId={}, maxTimestampMs={}, eventTimestampMs={}, \
         segmentLeaderEpochs={{{}}}, segmentSizeInBytes={}, customMetadata={}, state={}, \
         txnIdxEmpty={}",
        segment.start,
        segment.end,
        segment.broker,
        segment.max_timestamp_ms,
        segment.event_ms,
        epochs.join(", "),
        segment.size,
        custom_of(segment.custom.as_deref()),
        name_of(segment.state),
        segment.has_no_txns
    )
}

fn custom_of(custom: Option<&[u8]>) -> String {
    match custom {
        Some(bytes) => format!("Optional[CustomMetadata{{{} bytes}}]", bytes.len()),
        None => "Optional.empty".to_owned(),
    }
}

fn name_of(state: SegmentState) -> &'static str {
    match state {
        SegmentState::CopyStarted => "COPY_SEGMENT_STARTED",
        SegmentState::CopyFinished => "COPY_SEGMENT_FINISHED",
        SegmentState::DeleteStarted => "DELETE_SEGMENT_STARTED",
        SegmentState::DeleteFinished => "DELETE_SEGMENT_FINISHED",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn formatted(hex: &str) -> String {
        let hex = hex.replace(' ', "");
        let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).expect("hexadecimal");
        of_record(7, Some(&(0..hex.len()).step_by(2).map(byte).collect::<Vec<_>>()))
    }

    #[test]
    fn records_that_kafka_wrote_are_printed_in_its_words() {
        let id =
            "0274 59aa36e8f3e14356b9dff4d71a569e3f 00000000 00 3147ab990dd14846b789eab1a74addf2 00";
        let named = "remoteLogSegmentId=RemoteLogSegmentId{topicIdPartition=\
                     Wao26PPhQ1a53_TXGlaePw:t-0, id=MUermQ3RSEa3ieqxp0rd8g}";
        assert_eq!(
            formatted(&format!(
                "010000 {id} 0000000000000000 00000000000003e2 00000001 000001a2b0fc62eb \
                 000001a2b0fc65fe 02 00000000 0000000000000000 00 000f5311 00 00 01000101"
            )),
            format!(
                "RemoteLogSegmentMetadata{{{named}, startOffset=0, endOffset=994, brokerId=1, \
                 maxTimestampMs=1798265660139, eventTimestampMs=1798265660926, \
                 segmentLeaderEpochs={{0=0}}, segmentSizeInBytes=1004305, \
                 customMetadata=Optional.empty, state=COPY_SEGMENT_STARTED, txnIdxEmpty=true}}"
            )
        );
        assert_eq!(
            formatted(&format!("010100 {id} 00000001 000001a2b0fc6a42 00 01 00")),
            format!(
                "RemoteLogSegmentMetadataUpdate{{{named}, customMetadata=Optional.empty, \
                 state=COPY_SEGMENT_FINISHED, eventTimestampMs=1798265662018, brokerId=1}}"
            )
        );
        assert!(formatted("0101").starts_with("Error at offset 7, skipping. "));
    }
}
