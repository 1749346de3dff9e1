//! Reads the files of a partition directory, Kafka's or ours.

use std::fs::File;
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use client::batches::OPENED_BYTES_MAX;
use engine::batch::BatchView;
use engine::batch::header::{HEADER_BYTES, is_zero_header};
use engine::batch::legacy::{stored_header, to_format_2};
use engine::batch::records::fill_exactly;
use engine::compress::Codecs;

/// Reads the batches of a `.log` or `.checkpoint` file in order.
pub struct SegmentReader {
    path: PathBuf,
    file: BufReader<File>,
    /// Length of the file.
    len: u64,
    /// Where the next batch begins.
    position: u64,
    batch: Vec<u8>,
    /// Bytes past the end of the current batch that were already read.
    ahead: Vec<u8>,
    codecs: Codecs,
}

/// What follows the last batch of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Tail {
    /// The file ends with the last batch.
    None,
    /// This many zeros follow: preallocated space that was not written yet.
    Zeros(u64),
    /// The bytes at this position are not a batch, for the given reason.
    Broken(u64, String),
}

impl SegmentReader {
    /// Opens a file.
    pub fn open(path: &Path) -> Result<Self> {
        let file = File::open(path).with_context(|| format!("can't read {}", path.display()))?;
        let len = file.metadata()?.len();
        Ok(Self {
            path: path.to_owned(),
            file: BufReader::with_capacity(1 << 20, file),
            len,
            position: 0,
            batch: Vec::new(),
            ahead: Vec::new(),
            codecs: Codecs::default(),
        })
    }

    /// Passes each batch, in format 2, and its position to `visit`. Returns how the file ends.
    pub fn for_each(
        &mut self,
        visit: &mut dyn FnMut(u64, &BatchView<'_>) -> Result<()>,
    ) -> Result<Tail> {
        // After a batch whose length may be damaged: the offset that the next one must have.
        let mut expected = None;
        loop {
            let left = self.len - self.position;
            if left == 0 {
                return Ok(Tail::None);
            }
            // If the last batch was shorter than a header, the excess bytes begin the next one.
            self.batch = std::mem::take(&mut self.ahead);
            self.fill(self.batch.len(), (left as usize).min(HEADER_BYTES))?;
            if is_zero_header(&self.batch) {
                return self.zeros(left);
            }
            let size = match stored_header(&self.batch) {
                Ok(header) if expected.is_some_and(|it| it != header.base_offset) => {
                    let what = "the batch before is damaged, so its end is unknown".to_owned();
                    return Ok(Tail::Broken(self.position, what));
                }
                Ok(header) if header.size() as u64 <= left => header.size(),
                Ok(header) => {
                    let what = format!("a batch of {} bytes, {left} are left", header.size());
                    return Ok(Tail::Broken(self.position, what));
                }
                Err(e) => return Ok(Tail::Broken(self.position, e.to_string())),
            };
            match size < self.batch.len() {
                true => self.ahead = self.batch.split_off(size),
                false => self.fill(self.batch.len(), size)?,
            }
            let batch = match to_format_2(&self.batch, &mut self.codecs, OPENED_BYTES_MAX) {
                Ok(batch) => batch,
                Err(error) => return Ok(Tail::Broken(self.position, error.to_string())),
            };
            let batch = BatchView::decode(&batch)?;
            visit(self.position, &batch).with_context(|| self.path.display().to_string())?;
            // A wrong length may point into a record, whose value may look like a batch.
            let has_right_length =
                batch.checksum_holds() || fill_exactly(batch.payload(), batch.records_count);
            expected = (!has_right_length).then(|| batch.next_offset());
            self.position += size as u64;
        }
    }

    /// Reads until the buffer holds `len` bytes; `have` of them are there already.
    fn fill(&mut self, have: usize, len: usize) -> Result<()> {
        self.batch.resize(len, 0);
        self.file.read_exact(&mut self.batch[have..])?;
        Ok(())
    }

    fn zeros(&mut self, left: u64) -> Result<Tail> {
        let at = self.position + self.batch.len() as u64;
        let mut strip = vec![0; 64 << 10];
        let mut read = at;
        loop {
            let n = self.file.read(&mut strip)?;
            if n == 0 {
                return Ok(Tail::Zeros(left));
            }
            if let Some(i) = strip[..n].iter().position(|&b| b != 0) {
                let what = format!("a batch header of zeros, then data at {}", read + i as u64);
                return Ok(Tail::Broken(self.position, what));
            }
            read += n as u64;
        }
    }
}

/// An entry of an offset index (`.index`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IndexEntry {
    pub offset: i64,
    pub(crate) position: i32,
}

/// An entry of a time index (`.timeindex`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeEntry {
    pub timestamp: i64,
    pub offset: i64,
}

/// The entries of an `.index` file; unused space at its end is left out.
pub fn read_index(path: &Path) -> Result<Vec<IndexEntry>> {
    let base = base_offset(path)?;
    let entries = entries::<8>(path)?;
    Ok(entries
        .iter()
        .map(|e| IndexEntry { offset: base + i64::from(i32_at(e, 0)), position: i32_at(e, 4) })
        // Kafka preallocates the whole file with zeros; only the first entry may be all zero.
        .enumerate()
        .take_while(|(i, e)| *i == 0 || e.offset > base)
        .map(|(_, e)| e)
        .filter(|e| e.offset > base || e.position > 0)
        .collect())
}

/// The entries of a `.timeindex` file; unused space at its end is left out.
pub fn read_time_index(path: &Path) -> Result<Vec<TimeEntry>> {
    let base = base_offset(path)?;
    let entries = entries::<12>(path)?;
    Ok(entries
        .iter()
        .take_while(|e| e.iter().any(|&b| b != 0))
        .map(|e| TimeEntry {
            timestamp: i64::from_be_bytes(e[..8].try_into().expect("8 bytes")),
            offset: base + i64::from(i32_at(e, 8)),
        })
        .collect())
}

fn entries<const N: usize>(path: &Path) -> Result<Vec<[u8; N]>> {
    let bytes = crate::read(path)?;
    if bytes.len() % N != 0 {
        bail!("{}: {} bytes are not whole entries of {N}", path.display(), bytes.len());
    }
    Ok(bytes.as_chunks().0.to_vec())
}

fn i32_at(bytes: &[u8], at: usize) -> i32 {
    i32::from_be_bytes(bytes[at..at + 4].try_into().expect("4 bytes"))
}

/// The base offset in a file's name.
pub fn base_offset(path: &Path) -> Result<i64> {
    let stem = path.file_stem().and_then(|s| s.to_str()).unwrap_or_default();
    let digits = stem.split('-').next().unwrap_or_default();
    digits.parse().with_context(|| {
        format!("{}: the name does not begin with the 20 digits of an offset", path.display())
    })
}

/// A file name's extension, as text.
pub fn extension(path: &Path) -> &str {
    path.extension().and_then(|e| e.to_str()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use engine::batch::{BatchBuilder, BatchOptions, NewRecord};
    use engine::ids::Offset;

    use super::*;

    fn batch(base: i64, value: &[u8]) -> Vec<u8> {
        let options = BatchOptions { base_offset: Offset(base), ..BatchOptions::default() };
        let mut builder = BatchBuilder::new(options);
        builder.push(&NewRecord { value: Some(value), ..NewRecord::default() });
        builder.build(&mut Codecs::default())
    }

    fn offsets(bytes: &[u8]) -> (Vec<i64>, Tail) {
        let file = tempfile::NamedTempFile::new().expect("created");
        fs::write(file.path(), bytes).expect("written");
        let mut offsets = Vec::new();
        let tail = SegmentReader::open(file.path()).expect("opens").for_each(&mut |_, batch| {
            offsets.push(batch.base_offset.0);
            Ok(())
        });
        (offsets, tail.expect("read"))
    }

    #[test]
    fn a_damaged_length_does_not_lead_into_a_value() {
        let inner = batch(77, b"inner");
        let mut log = [batch(0, &inner), batch(5, b"after a gap")].concat();
        let at = log.windows(inner.len()).position(|it| it == inner).expect("there");
        log[at + 1] ^= 1;
        assert_eq!(offsets(&log), (vec![0, 5], Tail::None));
        log[at + 1] ^= 1;
        log[8..12].copy_from_slice(&(at as i32 - 12).to_be_bytes());
        let (offsets, tail) = offsets(&log);
        assert!(offsets == [0] && matches!(tail, Tail::Broken(..)), "{offsets:?} {tail:?}");
    }
}
