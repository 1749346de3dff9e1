//! The remote segments of one partition: a state machine over the records of the metadata topic.
//!
//! Segments overlap after a change of leader, and after an unclean election some hold records that
//! the log no longer has. Lookups therefore take the log's `history`, which is its leader epochs
//! with their first offsets, and its end offset.

use std::collections::VecDeque;

use lean::SortedSet;
use smallvec::SmallVec;
use wire::cursor::Cursor;
use wire::primitives::Uuid;
use wire::writer::Writer;

use super::record::{
    CustomMetadata, FormatError, MetadataRecord, RemoteSegment, SegmentState, custom_bytes,
};
use crate::formats::own;
use crate::ids::TopicId;

/// The segments of a partition that are not yet deleted.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    /// Sorted by start and id. Segments come at the back and go at the front.
    entries: VecDeque<Entry>,
    /// An update names only an id, and a trimmed topic has many updates of unknown segments.
    starts: SortedSet<StartOf>,
    /// At least the largest `end - start`, which limits the search for overlapping segments.
    span_max: i64,
}

/// How far a saved catalog has read the metadata topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The id of the metadata topic.
    pub topic: TopicId,
    /// The offset of the next record.
    pub next: i64,
}

impl PartialEq for Catalog {
    fn eq(&self, other: &Self) -> bool {
        self.entries == other.entries
    }
}

impl Eq for Catalog {}

impl Catalog {
    /// Applies a record of this partition. Returns false if Kafka drops it.
    pub fn apply(&mut self, record: &MetadataRecord) -> bool {
        let known = self.index_of(record.id().id);
        match record {
            MetadataRecord::Segment { segment, .. } => {
                let is_open = |state| state == SegmentState::CopyStarted;
                if !is_open(segment.state) || known.is_some_and(|i| !is_open(self.entries[i].state))
                {
                    return false;
                }
                if let Some(index) = known {
                    self.remove(index);
                }
                self.insert(segment.clone());
            }
            MetadataRecord::Update { broker, event_ms, custom, state, .. } => {
                let Some(index) = known.filter(|i| self.entries[*i].state.may_become(*state))
                else {
                    return false;
                };
                if *state == SegmentState::DeleteFinished {
                    self.remove(index);
                    return true;
                }
                let old = self.entries[index].segment();
                self.entries[index] = Entry::of(RemoteSegment {
                    broker: *broker,
                    event_ms: *event_ms,
                    custom: custom.clone(),
                    state: *state,
                    // A finished copy has no upload to abort.
                    upload: old.upload.filter(|_| *state != SegmentState::CopyFinished),
                    ..old
                });
            }
        }
        true
    }

    /// The segment with this id.
    #[must_use]
    pub fn get(&self, id: Uuid) -> Option<RemoteSegment> {
        self.index_of(id).map(|index| self.entries[index].segment())
    }

    /// The segments in all states, by start.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = RemoteSegment> {
        self.entries.iter().map(Entry::segment)
    }

    /// The number of segments in all states.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there is no segment in any state.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// A finished segment of this history that has `offset`. Of several, the one that starts last.
    #[must_use]
    pub fn find(&self, offset: i64, history: &[(i32, i64)], log_end: i64) -> Option<RemoteSegment> {
        self.holding(offset).find(|it| belongs(it, history, log_end))
    }

    /// The finished segments of any history that have `offset`, by descending start.
    pub fn holding(&self, offset: i64) -> impl Iterator<Item = RemoteSegment> {
        let behind = self.entries.partition_point(|it| it.start <= offset);
        let candidates = self.entries.range(..behind).rev();
        candidates
            .take_while(move |it| offset - it.start <= self.span_max)
            .filter(move |it| it.is_finished() && offset <= it.end())
            .map(Entry::segment)
    }

    /// The finished segments of this history, by start. They may overlap.
    pub fn in_history(
        &self,
        history: &[(i32, i64)],
        log_end: i64,
    ) -> impl DoubleEndedIterator<Item = RemoteSegment> {
        self.in_history_from(i64::MIN, history, log_end)
    }

    /// The segments of [`Self::in_history`] that end at or after `offset`.
    pub fn in_history_from(
        &self,
        offset: i64,
        history: &[(i32, i64)],
        log_end: i64,
    ) -> impl DoubleEndedIterator<Item = RemoteSegment> {
        let lowest = offset.saturating_sub(self.span_max);
        self.entries
            .range(self.entries.partition_point(|it| it.start < lowest)..)
            .filter(move |it| it.is_finished() && it.end() >= offset)
            .map(Entry::segment)
            .filter(move |it| belongs(it, history, log_end))
    }

    /// The first offset at or after `from` that [`Self::find`] does not find.
    #[must_use]
    pub fn covered_until(&self, from: i64, history: &[(i32, i64)], log_end: i64) -> i64 {
        let mut until = from;
        for segment in self.in_history_from(from, history, log_end) {
            if segment.start > until {
                break;
            }
            until = until.max(segment.end + 1);
        }
        until
    }

    /// The offset behind the finished segments of this history.
    #[must_use]
    pub fn uploaded_end(&self, history: &[(i32, i64)], log_end: i64) -> Option<i64> {
        let last = self.in_history(history, log_end).next_back()?;
        self.in_history_from(last.end, history, log_end).map(|it| it.end + 1).max()
    }

    /// The content of a replica's catalog file.
    #[must_use]
    pub fn encode(&self, position: Position) -> Vec<u8> {
        let mut w = Writer::new();
        w.uuid(position.topic.0);
        w.i64(position.next);
        for segment in self.iter() {
            w.uuid(segment.id);
            segment.write(&mut w);
        }
        own::encode(FILE, w.head())
    }

    /// Reads a catalog file.
    ///
    /// # Errors
    /// If it is damaged, or a newer release wrote it.
    pub fn decode(file: &[u8]) -> Result<(Self, Position), FormatError> {
        let payload = own::decode(FILE, file).map_err(|error| FormatError(error.to_string()))?;
        let cur = &mut Cursor::new(payload);
        let position = Position { topic: TopicId(cur.uuid()?), next: cur.i64()? };
        let body = cur.rest();
        // Counted first, because the allocator keeps what a growing list leaves behind.
        let mut entries = Vec::with_capacity(saved_segments(body).count());
        for segment in saved_segments(body) {
            entries.push(Entry::of(segment?));
        }
        entries.sort_unstable_by_key(Entry::key);
        let starts = entries.iter().map(Entry::start_of).collect();
        let span_max = entries.iter().map(|it| it.end() - it.start).fold(0, i64::max);
        Ok((Self { entries: entries.into(), starts, span_max }, position))
    }

    /// An upper bound of the memory that the segments take.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        let rare = self.entries.iter().filter_map(|it| it.rare.as_deref()).map(Rare::bytes);
        self.entries.capacity() * size_of::<Entry>()
            + self.starts.len() * START_BYTES_MAX
            + rare.sum::<usize>()
    }

    fn index_of(&self, id: Uuid) -> Option<usize> {
        let hash = hash(id);
        self.starts.range((hash, [0; 8])..=(hash, [0xff; 8])).find_map(|(_, start)| {
            self.entries.binary_search_by_key(&(i64::from_be_bytes(*start), id), Entry::key).ok()
        })
    }

    fn insert(&mut self, segment: RemoteSegment) {
        let entry = Entry::of(segment);
        self.span_max = self.span_max.max(entry.end() - entry.start);
        self.starts.insert(entry.start_of());
        // Doubling would waste more than the segments' budget allows.
        if self.entries.len() == self.entries.capacity() {
            self.entries.reserve_exact(self.entries.len() / 8 + 1);
        }
        self.entries.insert(self.entries.partition_point(|it| it.key() < entry.key()), entry);
    }

    fn remove(&mut self, index: usize) {
        let Some(entry) = self.entries.remove(index) else { return };
        let first = self.entries.partition_point(|it| it.start < entry.start);
        let mut same_start = self.entries.range(first..).take_while(|it| it.start == entry.start);
        if !same_start.any(|it| hash(it.id) == hash(entry.id)) {
            self.starts.remove(&entry.start_of());
        }
        let len = self.entries.len();
        if self.entries.capacity() > len + len / 6 + 1 {
            self.entries.shrink_to(len + len / 16);
        }
    }
}

/// The segments in the `body` of a catalog file, up to the first error.
fn saved_segments(body: &[u8]) -> impl Iterator<Item = Result<RemoteSegment, FormatError>> {
    let (mut cur, mut has_failed) = (Cursor::new(body), false);
    std::iter::from_fn(move || {
        if has_failed || cur.is_empty() {
            return None;
        }
        let id = cur.uuid().map_err(FormatError::from);
        let segment = id.and_then(|id| RemoteSegment::read(&mut cur, id));
        has_failed = segment.is_err();
        Some(segment)
    })
}

/// Whether `segment` holds records of the log with this history: Kafka's
/// `isRemoteSegmentWithinLeaderEpochs`.
///
/// Epochs before the history's first are not compared, because the log start offset has passed them.
#[must_use]
pub fn belongs(segment: &RemoteSegment, history: &[(i32, i64)], log_end: i64) -> bool {
    let Some((oldest, _)) = with_records(history).next() else { return false };
    let mut own = with_records(&segment.epochs).skip_while(|(epoch, _)| *epoch < oldest);
    let Some((first, start)) = own.next() else { return false };
    let mut log = with_records(&history[history.partition_point(|it| it.0 < first)..]);
    segment.end < log_end
        && log.next().is_some_and(|it| it.0 == first && (first == oldest || it.1 <= start))
        && own.all(|it| log.next() == Some(it))
        && log.next().is_none_or(|(_, next)| segment.end < next)
}

/// Leaves out the epochs that ended where they began.
fn with_records(epochs: &[(i32, i64)]) -> impl Iterator<Item = (i32, i64)> {
    let is_empty = |index: usize| epochs.get(index + 1).is_some_and(|it| it.1 == epochs[index].1);
    (0..epochs.len()).filter(move |index| !is_empty(*index)).map(|index| epochs[index])
}

/// A segment in 72 bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry {
    id: Uuid,
    start: i64,
    /// `end - start`, unless `rare` has the end.
    span: u32,
    max_timestamp_ms: i64,
    event_ms: i64,
    broker: i32,
    size: u32,
    /// The only epoch, unless `rare` lists the epochs.
    epoch: i32,
    /// Stands for custom bytes that hold nothing else, unless it is 0.
    stored_size: u32,
    state: SegmentState,
    has_no_txns: bool,
    rare: Option<Box<Rare>>,
}

const _: () = assert!(size_of::<Entry>() == 72);

/// What few segments have.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Rare {
    end: i64,
    epochs: SmallVec<(i32, i64), 1>,
    custom: Option<Box<[u8]>>,
    upload: Option<Box<str>>,
}

impl Rare {
    fn bytes(&self) -> usize {
        size_of::<Self>()
            + self.epochs.capacity() * size_of::<(i32, i64)>()
            + self.custom.as_deref().map_or(0, <[u8]>::len)
            + self.upload.as_deref().map_or(0, str::len)
    }
}

impl Entry {
    fn of(segment: RemoteSegment) -> Self {
        let RemoteSegment { start, end, epochs, custom, upload, .. } = segment;
        let stored_size = custom.as_deref().and_then(|bytes| {
            let size =
                CustomMetadata::of(bytes).stored_size.filter(|it| *custom_bytes(*it) == *bytes)?;
            u32::try_from(size).ok().filter(|it| *it > 0)
        });
        let epoch = epochs.first().map_or(-1, |it| it.0);
        let span = end.checked_sub(start).and_then(|span| u32::try_from(span).ok());
        let is_common = span.is_some()
            && epochs[..] == [(epoch, start)]
            && custom.is_some() == stored_size.is_some()
            && upload.is_none();
        Self {
            id: segment.id,
            start,
            span: span.unwrap_or(0),
            max_timestamp_ms: segment.max_timestamp_ms,
            event_ms: segment.event_ms,
            broker: segment.broker,
            size: segment.size,
            epoch,
            stored_size: stored_size.unwrap_or(0),
            state: segment.state,
            has_no_txns: segment.has_no_txns,
            rare: (!is_common).then(|| Box::new(Rare { end, epochs, custom, upload })),
        }
    }

    fn segment(&self) -> RemoteSegment {
        let Rare { end, epochs, custom, upload } =
            self.rare.as_deref().cloned().unwrap_or_else(|| Rare {
                end: self.end(),
                epochs: [(self.epoch, self.start)].into(),
                custom: (self.stored_size > 0).then(|| custom_bytes(self.stored_size.into())),
                upload: None,
            });
        RemoteSegment {
            id: self.id,
            start: self.start,
            end,
            broker: self.broker,
            max_timestamp_ms: self.max_timestamp_ms,
            event_ms: self.event_ms,
            epochs,
            size: self.size,
            custom,
            state: self.state,
            has_no_txns: self.has_no_txns,
            upload,
        }
    }

    fn end(&self) -> i64 {
        self.rare.as_ref().map_or_else(|| self.start + i64::from(self.span), |rare| rare.end)
    }

    fn is_finished(&self) -> bool {
        self.state == SegmentState::CopyFinished
    }

    fn key(&self) -> (i64, Uuid) {
        (self.start, self.id)
    }

    fn start_of(&self) -> StartOf {
        (hash(self.id), self.start.to_be_bytes())
    }
}

/// The hash of a segment's id, and its start. As bytes, the start needs no padding.
type StartOf = (u32, [u8; 8]);

fn hash(id: Uuid) -> u32 {
    crc32fast::hash(&id.0)
}

/// What a [`StartOf`] takes in a B-tree whose nodes are all as empty as they can be.
const START_BYTES_MAX: usize = 32;

const FILE: own::Kind = own::Kind { name: *b"RCAT", version: 1 };
