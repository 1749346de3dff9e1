//! What `odradek quorum recover` makes of the metadata log of a stopped controller.

use std::io;
use std::path::Path;

use engine::batch::header::{BatchView, Batches, is_zero_header};
use engine::ids::{BrokerId, Offset};
use replication::image::{Image, LevelRange, LoadError, Loader};
use replication::quorum::{DataVersion, ElectionState, SnapshotId, Voter, VoterSet, snapshot};
use replication::record::{self, Content};
use wire::primitives::Uuid;

/// All metadata in the directory, committed or not, because no quorum is left to decide that.
pub struct Metadata {
    loader: Loader,
    pub end: Offset,
    epoch: i32,
    /// The segments from the first damaged batch on, each with the byte at which its unread part begins.
    pub unread: Vec<(String, usize)>,
}

impl Metadata {
    /// Replays the log in `dir`, whose files have these `names`.
    ///
    /// # Errors
    /// A file cannot be read, or its records cannot be applied.
    pub fn read(
        dir: &Path,
        mut names: Vec<String>,
        read: &dyn Fn(&Path) -> io::Result<Vec<u8>>,
    ) -> Result<Self, String> {
        names.sort();
        let read = |path: &Path| read(path).map_err(|error| format!("{}: {error}", path.display()));
        let newest = names.iter().filter_map(|name| SnapshotId::parse(name)).max();
        let (loader, id) = match newest {
            Some(id) => {
                let decoded = snapshot::decode(id, &read(&dir.join(id.to_string()))?);
                (Loader::from_snapshot(decoded.map_err(|error| error.to_string())?.image), id)
            }
            None => (Loader::default(), SnapshotId::EMPTY_LOG),
        };
        let mut metadata = Self { loader, end: id.end, epoch: id.epoch, unread: Vec::new() };
        names.retain(|name| name.ends_with(".log"));
        // Skip the segments that the snapshot covers, whether or not they are damaged.
        let last_replaced = format!("{:020}.log", id.end.0);
        let needed = names.partition_point(|name| *name <= last_replaced).saturating_sub(1);
        for name in names.into_iter().skip(needed) {
            let path = dir.join(&name);
            let damage = match metadata.unread.is_empty() {
                true => metadata.segment(&read(&path)?),
                false => Ok(Some(0)),
            };
            let damage = damage.map_err(|error| format!("{}: {error}", path.display()))?;
            metadata.unread.extend(damage.map(|at| (name, at)));
        }
        Ok(metadata)
    }

    pub fn image(&self) -> &Image {
        self.loader.image()
    }

    /// A snapshot at the log end that names only this voter.
    ///
    /// # Errors
    /// The metadata cannot be encoded.
    pub fn snapshot(
        &self,
        node: BrokerId,
        directory: Uuid,
        now_ms: i64,
    ) -> Result<(SnapshotId, Vec<u8>), String> {
        // Leave the endpoints empty. The node then finds its entry outdated when it starts, and writes the voter
        // set to the log, where other nodes can read it.
        let kraft_version = LevelRange { min: 0, max: 1 };
        let voter = Voter { directory, endpoints: Vec::new(), kraft_version };
        let voters = (1, VoterSet::of_one(node, voter));
        let bytes = snapshot::encode(self.image(), Some(&voters), now_ms);
        let id = SnapshotId { end: self.end, epoch: self.epoch };
        Ok((id, bytes.map_err(|error| error.to_string())?))
    }

    /// The new text of the file [`QUORUM_STATE`], from which the other nodes see that the quorum was recovered.
    /// A damaged `old` text is replaced, because no vote in it matters any more.
    ///
    /// # Errors
    /// The epochs are used up.
    pub fn election_state(&self, old: &str) -> Result<String, String> {
        let known = ElectionState::decode(old).map_or(0, |state| state.epoch).max(self.epoch);
        let state = ElectionState::after_recovery(known).map(|it| it.encode(DataVersion::V1));
        state.ok_or_else(|| format!("the quorum epoch {known} cannot be raised any more"))
    }

    /// Applies the batches of one segment. Returns the position of the first damaged batch, if any.
    fn segment(&mut self, bytes: &[u8]) -> Result<Option<usize>, LoadError> {
        let (mut batches, mut next) = (Batches::new(bytes), None);
        loop {
            let at = batches.position();
            let batch = match batches.next() {
                None => return Ok(None),
                // Segments are preallocated, so zeros mark the end.
                Some(Err(_)) if is_zero_header(&bytes[at..]) => return Ok(None),
                Some(Err(_)) => return Ok(Some(at)),
                Some(Ok(batch)) => batch,
            };
            let follows = next.is_none_or(|next| next == batch.base_offset);
            let is_replaced = batch.next_offset() <= self.end;
            if !(follows && (is_replaced || batch.base_offset == self.end && self.take(&batch)?)) {
                return Ok(Some(at));
            }
            next = Some(batch.next_offset());
        }
    }

    fn take(&mut self, batch: &BatchView<'_>) -> Result<bool, LoadError> {
        let Ok(opened) = record::open(batch) else { return Ok(false) };
        match opened.content {
            Content::Metadata(records) => self.loader.apply_records(opened.info, &records)?,
            Content::Control(_) => self.loader.skip_control(opened.info, opened.end),
        }
        (self.end, self.epoch) = (opened.end, opened.info.epoch);
        Ok(true)
    }
}

/// The directory of the metadata log.
pub const LOG: &str = "__cluster_metadata-0";
/// The file with the election state, in that directory.
pub const QUORUM_STATE: &str = "quorum-state";
/// The files that would make the node treat a shorter log as damaged, and wait to fetch it from a leader.
pub const WAIT_FILES: [&str; 2] = ["odradek-metadata-end", "odradek-no-vote"];
