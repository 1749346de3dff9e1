//! The records of `__remote_log_metadata`, in Kafka's format.
//!
//! A record has no key. Its value is three varints (1, type, version) and a body in the flexible
//! encoding. Type 0 announces a segment, and type 1 changes its state.

use std::fmt;

use smallvec::SmallVec;
use wire::cursor::Cursor;
use wire::error::DecodeError;
use wire::primitives::Uuid;
use wire::writer::Writer;

use crate::ids::TopicId;

/// The topic that says which segments are in the bucket.
pub const METADATA_TOPIC: &str = "__remote_log_metadata";

/// Why a record, a manifest or a catalog file cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct FormatError(pub String);

impl From<DecodeError> for FormatError {
    fn from(error: DecodeError) -> Self {
        Self(error.to_string())
    }
}

/// The stage of a remote segment's life.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SegmentState {
    /// Objects may exist, and may be incomplete.
    CopyStarted = 0,
    /// All objects exist. Only such a segment is read.
    CopyFinished = 1,
    /// Objects may be gone.
    DeleteStarted = 2,
    /// All objects are gone.
    DeleteFinished = 3,
}

impl SegmentState {
    /// Whether Kafka accepts an update from this state to `next`.
    #[must_use]
    pub fn may_become(self, next: Self) -> bool {
        match next {
            Self::CopyStarted => false,
            Self::CopyFinished => self <= Self::CopyFinished,
            Self::DeleteStarted => self <= Self::DeleteStarted,
            Self::DeleteFinished => self >= Self::DeleteStarted,
        }
    }

    fn read(cur: &mut Cursor<'_>) -> Result<Self, FormatError> {
        match cur.i8()? {
            0 => Ok(Self::CopyStarted),
            1 => Ok(Self::CopyFinished),
            2 => Ok(Self::DeleteStarted),
            3 => Ok(Self::DeleteFinished),
            other => Err(FormatError(format!("the state is {other}, but must be 0 to 3"))),
        }
    }
}

/// Names one attempt to upload a segment.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SegmentId {
    /// The topic's name.
    pub topic: String,
    /// The topic's id.
    pub topic_id: TopicId,
    /// The partition's index.
    pub partition: i32,
    /// Random, and new for each attempt.
    pub id: Uuid,
}

impl fmt::Display for SegmentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "segment {} of {}-{}", self.id, self.topic, self.partition)
    }
}

impl SegmentId {
    fn write(&self, w: &mut Writer) {
        write_bytes(w, Some(self.topic.as_bytes()));
        w.uuid(self.topic_id.0);
        w.i32(self.partition);
        w.uvarint(0);
        w.uuid(self.id);
        w.uvarint(0);
    }

    fn read(cur: &mut Cursor<'_>) -> Result<Self, FormatError> {
        let topic = read_text(cur)?.to_owned();
        let (topic_id, partition) = (TopicId(cur.uuid()?), cur.i32()?);
        read_tags(cur, |_, _| Ok(()))?;
        let id = cur.uuid()?;
        read_tags(cur, |_, _| Ok(()))?;
        Ok(Self { topic, topic_id, partition, id })
    }
}

/// What the metadata topic says about a remote segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteSegment {
    /// The same id as in the segment's [`SegmentId`].
    pub id: Uuid,
    /// The base offset.
    pub start: i64,
    /// The last offset, inclusive.
    pub end: i64,
    /// The broker that wrote the latest record.
    pub broker: i32,
    /// The largest timestamp of a record.
    pub max_timestamp_ms: i64,
    /// When the latest record was written.
    pub event_ms: i64,
    /// The leader epochs in ascending order, each with its first offset in this segment.
    pub epochs: SmallVec<(i32, i64), 1>,
    /// The size of the segment file, before compression.
    pub size: u32,
    /// The plug-in's own fields: see [`CustomMetadata`].
    pub custom: Option<Box<[u8]>>,
    /// The stage of the segment's life.
    pub state: SegmentState,
    /// Whether the transaction index is known to be empty.
    pub has_no_txns: bool,
    /// The id of the multipart upload, so that another node can abort it. Kafka skips this field.
    pub upload: Option<Box<str>>,
}

impl RemoteSegment {
    /// The record that moves this segment to `state`.
    #[must_use]
    pub fn update(
        &self,
        id: &SegmentId,
        state: SegmentState,
        broker: i32,
        event_ms: i64,
    ) -> MetadataRecord {
        let (id, custom) = (id.clone(), self.custom.clone());
        MetadataRecord::Update { id, broker, event_ms, custom, state }
    }

    /// Applies the checks of Kafka's constructor, and sorts the epochs as it does.
    pub(super) fn checked(mut self) -> Result<Self, FormatError> {
        let (start, end) = (self.start, self.end);
        if start < 0 || end < start || end == i64::MAX {
            return Err(FormatError(format!("{start} to {end} is no range of offsets")));
        }
        self.epochs.sort();
        let ascend = self.epochs.is_sorted_by(|a, b| a.0 < b.0 && a.1 <= b.1);
        if self.epochs.is_empty() || !ascend {
            return Err(FormatError("the leader epochs are missing or do not ascend".to_owned()));
        }
        Ok(self)
    }

    /// Writes the fields behind the id, as in a record of type 0.
    pub(super) fn write(&self, w: &mut Writer) {
        w.i64(self.start);
        w.i64(self.end);
        w.i32(self.broker);
        w.i64(self.max_timestamp_ms);
        w.i64(self.event_ms);
        w.uvarint(self.epochs.len() as u32 + 1);
        for &(epoch, offset) in &self.epochs {
            w.i32(epoch);
            w.i64(offset);
            w.uvarint(0);
        }
        w.u32(self.size);
        write_bytes(w, self.custom.as_deref());
        w.i8(self.state as i8);
        w.uvarint(u32::from(self.has_no_txns) + u32::from(self.upload.is_some()));
        if self.has_no_txns {
            write_tag(w, NO_TXNS_TAG, &[1]);
        }
        if let Some(upload) = &self.upload {
            write_tag(w, UPLOAD_TAG, upload.as_bytes());
        }
    }

    pub(super) fn read(cur: &mut Cursor<'_>, id: Uuid) -> Result<Self, FormatError> {
        let (start, end, broker) = (cur.i64()?, cur.i64()?, cur.i32()?);
        let (max_timestamp_ms, event_ms) = (cur.i64()?, cur.i64()?);
        // Nothing is reserved for the count: a false one ends with the input.
        let mut epochs = SmallVec::new();
        for _ in 1..cur.uvarint()? {
            epochs.push((cur.i32()?, cur.i64()?));
            read_tags(cur, |_, _| Ok(()))?;
        }
        let size = cur.i32()?;
        let size = u32::try_from(size).map_err(|_| FormatError(format!("the size is {size}")))?;
        let custom = read_bytes(cur)?.map(Box::from);
        let state = SegmentState::read(cur)?;
        let (mut has_no_txns, mut upload) = (false, None);
        read_tags(cur, |tag, mut field| {
            match tag {
                NO_TXNS_TAG => has_no_txns = field.bool()?,
                UPLOAD_TAG => upload = Some(text(field.rest())?.into()),
                _ => {}
            }
            Ok(())
        })?;
        Self {
            id,
            start,
            end,
            broker,
            max_timestamp_ms,
            event_ms,
            epochs,
            size,
            custom,
            state,
            has_no_txns,
            upload,
        }
        .checked()
    }
}

/// A record of the metadata topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MetadataRecord {
    /// Announces an upload. Its state must be `CopyStarted`.
    Segment {
        /// The segment.
        id: SegmentId,
        /// What the segment holds.
        segment: RemoteSegment,
    },
    /// Changes the state of a segment.
    Update {
        /// The segment.
        id: SegmentId,
        /// The broker that wrote this record.
        broker: i32,
        /// When it did.
        event_ms: i64,
        /// Replaces the segment's custom bytes, so each update repeats them.
        custom: Option<Box<[u8]>>,
        /// The new state.
        state: SegmentState,
    },
}

impl MetadataRecord {
    /// The segment that the record is about.
    #[must_use]
    pub fn id(&self) -> &SegmentId {
        let (Self::Segment { id, .. } | Self::Update { id, .. }) = self;
        id
    }

    /// The state that the record gives its segment.
    #[must_use]
    pub fn state(&self) -> SegmentState {
        match self {
            Self::Segment { segment, .. } => segment.state,
            Self::Update { state, .. } => *state,
        }
    }

    /// The record's value.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut w = Writer::new();
        w.bytes(&[1, u8::from(matches!(self, Self::Update { .. })), 0]);
        self.id().write(&mut w);
        match self {
            Self::Segment { segment, .. } => segment.write(&mut w),
            Self::Update { broker, event_ms, custom, state, .. } => {
                w.i32(*broker);
                w.i64(*event_ms);
                write_bytes(&mut w, custom.as_deref());
                w.i8(*state as i8);
                w.uvarint(0);
            }
        }
        w.into_bytes()
    }

    /// Reads a record's value. Returns `None` for a type that Kafka does not write to the topic.
    ///
    /// # Errors
    /// If the value is malformed, or has a version that this release does not know.
    pub fn decode(value: &[u8]) -> Result<Option<Self>, FormatError> {
        let cur = &mut Cursor::new(value);
        let (frame, kind, version) = (cur.uvarint()?, cur.uvarint()?, cur.uvarint()?);
        if frame != 1 {
            return Err(FormatError(format!("the frame version is {frame}, but must be 1")));
        }
        if kind > 1 {
            return Ok(None);
        }
        if version != 0 {
            return Err(FormatError(format!(
                "the record has version {version}, but this release knows only version 0"
            )));
        }
        let id = SegmentId::read(cur)?;
        let record = if kind == 0 {
            Self::Segment { segment: RemoteSegment::read(cur, id.id)?, id }
        } else {
            let (broker, event_ms) = (cur.i32()?, cur.i64()?);
            let custom = read_bytes(cur)?.map(Box::from);
            let state = SegmentState::read(cur)?;
            read_tags(cur, |_, _| Ok(()))?;
            Self::Update { id, broker, event_ms, custom, state }
        };
        cur.finish()?;
        Ok(Some(record))
    }
}

/// The plug-in's fields in the custom bytes of a record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CustomMetadata<'a> {
    /// The size of the segment's objects.
    pub stored_size: Option<u64>,
    /// Replaces the configured prefix.
    pub prefix: Option<&'a str>,
    /// Replaces the name between prefix and suffix.
    pub name: Option<&'a str>,
}

impl<'a> CustomMetadata<'a> {
    /// Reads custom bytes. Those of another plug-in give no fields.
    #[must_use]
    pub fn of(bytes: &'a [u8]) -> Self {
        let mut custom = Self::default();
        let read = read_tags(&mut Cursor::new(bytes), |tag, mut field| {
            match tag {
                0 => custom.stored_size = u64::try_from(field.varlong()?).ok(),
                1 => custom.prefix = Some(read_text(&mut field)?),
                2 => custom.name = Some(read_text(&mut field)?),
                _ => {}
            }
            Ok(())
        });
        if read.is_ok() { custom } else { Self::default() }
    }
}

/// Custom bytes that give the size of a segment's objects.
#[must_use]
pub fn custom_bytes(stored_size: u64) -> Box<[u8]> {
    let (mut size, mut w) = (Writer::new(), Writer::new());
    size.varlong(i64::try_from(stored_size).unwrap_or(i64::MAX));
    w.uvarint(1);
    write_tag(&mut w, 0, size.head());
    w.into_bytes().into()
}

/// Which of the metadata topic's `partitions` has the records of a partition.
#[must_use]
pub fn metadata_partition(topic: TopicId, partition: i32, partitions: i32) -> i32 {
    let id = u128::from_be_bytes(topic.0.0);
    let fold = |half: u64| (half ^ (half >> 32)) as u32;
    let fields = [fold(id as u64), fold((id >> 64) as u64), partition.cast_unsigned()];
    let hash = fields.into_iter().fold(1u32, |hash, it| hash.wrapping_mul(31).wrapping_add(it));
    (murmur2(hash.to_be_bytes()) & 0x7fff_ffff).cast_signed() % partitions.max(1)
}

/// Kafka's `Utils.murmur2`, for four bytes.
fn murmur2(bytes: [u8; 4]) -> u32 {
    const M: u32 = 0x5bd1_e995;
    let word = u32::from_le_bytes(bytes).wrapping_mul(M);
    let hash = (0x9747_b28c_u32 ^ 4).wrapping_mul(M) ^ (word ^ (word >> 24)).wrapping_mul(M);
    let hash = (hash ^ (hash >> 13)).wrapping_mul(M);
    hash ^ (hash >> 15)
}

fn write_bytes(w: &mut Writer, bytes: Option<&[u8]>) {
    w.uvarint(bytes.map_or(0, |it| it.len() as u32 + 1));
    w.bytes(bytes.unwrap_or_default());
}

fn read_bytes<'a>(cur: &mut Cursor<'a>) -> Result<Option<&'a [u8]>, DecodeError> {
    cur.uvarint()?.checked_sub(1).map(|len| cur.take(len as usize)).transpose()
}

fn read_text<'a>(cur: &mut Cursor<'a>) -> Result<&'a str, FormatError> {
    text(read_bytes(cur)?.ok_or_else(|| FormatError("a string is null".to_owned()))?)
}

fn text(bytes: &[u8]) -> Result<&str, FormatError> {
    std::str::from_utf8(bytes).map_err(|_| FormatError("a string is not UTF-8".to_owned()))
}

fn write_tag(w: &mut Writer, tag: u32, value: &[u8]) {
    w.uvarint(tag);
    w.uvarint(value.len() as u32);
    w.bytes(value);
}

fn read_tags<'a>(
    cur: &mut Cursor<'a>,
    mut field: impl FnMut(u32, Cursor<'a>) -> Result<(), FormatError>,
) -> Result<(), FormatError> {
    for _ in 0..cur.uvarint()? {
        let (tag, len) = (cur.uvarint()?, cur.uvarint()?);
        field(tag, cur.sub(len as usize)?)?;
    }
    Ok(())
}

const NO_TXNS_TAG: u32 = 0;

/// Odradek's tags start at 1000, far from Kafka's.
const UPLOAD_TAG: u32 = 1000;
