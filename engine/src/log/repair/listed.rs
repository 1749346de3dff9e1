//! `segments.odradek` in a compacted partition's directory: the closed segments that had records when it was written,
//! and the active one.
//!
//! Without this list, the gap that a lost segment leaves would look like the result of compaction. The list may be out
//! of date, because nothing waits for it to be written and Kafka does not write it. So it only names the
//! segments that [`lost`](super::lost) has to check. Apache Kafka's compaction can remove a segment and leave such a
//! gap, so a list from another generation of the log directory is ignored.
//!
//! ```text
//! [ common header ][ generation u64 ][ topic id ][ partition i32 ][ base offset i64 ] ...     little-endian
//! ```

use super::super::Log;
use super::super::site::Site;
use crate::formats::own::{self, Kind};

/// The file's name.
pub(in crate::log) const FILE: &str = "segments.odradek";

/// The base offsets in a file, or none if it is damaged or does not belong to this log.
pub(super) fn decode(site: &Site, file: Option<&[u8]>) -> Vec<i64> {
    let payload = file.and_then(|file| own::decode(KIND, file).ok());
    let bases = payload.and_then(|it| it.strip_prefix(&*owner(site))).unwrap_or_default();
    bases.as_chunks().0.iter().map(|base| i64::from_le_bytes(*base)).collect()
}

fn owner(site: &Site) -> Vec<u8> {
    let generation = site.dir().generation().to_le_bytes();
    [&generation[..], &site.topic_id.0.0, &site.partition.to_le_bytes()].concat()
}

impl Log {
    /// Like [`Log::save_segment_list`], but takes the lock.
    pub(crate) async fn keep_segment_list(&self) {
        if self.segment_list_to_save().is_some() {
            let _files = self.side_files_lock.lock().await;
            self.save_segment_list().await;
        }
    }

    /// Writes the list if it is out of date. The caller holds `side_files_lock`.
    pub(in crate::log) async fn save_segment_list(&self) {
        let Some(file) = self.segment_list_to_save() else { return };
        match self.site.cx.rt.replace_file(&self.site.path().join(FILE), &file).await {
            Ok(()) => self.repair.saved_list.set(Some(crc32fast::hash(&file))),
            Err(error) => {
                tracing::debug!(log = &*self.site.name, %error, "failed to write the list of segments, will retry");
            }
        }
    }

    fn segment_list_to_save(&self) -> Option<Vec<u8>> {
        if !self.may_lack(self.log_start()) || self.check_open().is_err() {
            return None;
        }
        let mut closed = self.segments.all();
        let active = closed.pop();
        // Empty segments are not listed. Compaction can merge one into its predecessor without a trace, and it
        // would then look lost.
        closed.retain(|segment| segment.size() > 0);
        if closed.is_empty() {
            return None;
        }
        // The active segment is listed ahead of its roll, because a crash may come before the next list is written.
        let mut payload = owner(&self.site);
        payload.extend(closed.iter().chain(&active).flat_map(|segment| segment.base.to_le_bytes()));
        let file = own::encode(KIND, &payload);
        (self.repair.saved_list.get() != Some(crc32fast::hash(&file))).then_some(file)
    }
}

const KIND: Kind = Kind { name: *b"SEGS", version: 1 };
