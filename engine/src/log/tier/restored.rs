//! The start of a log in a restored cluster. It travels in the cluster's metadata, as text:
//! `<log start> <end> <epoch>:<offset>,… <producer snapshot in base64>`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::RemoteStart;
use crate::ids::{Offset, ProducerId};
use crate::producer::{ProducerEntry, snapshot};

impl RemoteStart {
    /// Like [`RemoteStart::new`], but keeps only the producers with an open transaction, which needs a
    /// marker. The others lost their latest batches, so their sequence numbers would no longer fit.
    ///
    /// # Errors
    /// A phrase that says what is damaged.
    pub fn restored(
        log_start: Offset,
        end: Offset,
        epochs: &[u8],
        producers: &[u8],
    ) -> Result<Self, String> {
        let open = snapshot::of_open_transactions(producers)
            .map_err(|why| format!("its producer snapshot: {why}"))?;
        Self::new(log_start, end, epochs, &open)
    }

    /// The same log without the records before `offset`, which may be all of them.
    #[must_use]
    pub fn starting_at(mut self, offset: i64) -> Self {
        if offset >= self.end {
            return Self::empty(offset);
        }
        self.log_start = self.log_start.max(offset);
        let later = self.epochs.partition_point(|(_, start)| *start <= self.log_start);
        self.epochs.drain(..later.saturating_sub(1));
        if let Some((_, start)) = self.epochs.first_mut() {
            *start = self.log_start.max(*start);
        }
        self
    }

    /// From the log start offset to the log end offset.
    #[must_use]
    pub fn offsets(&self) -> std::ops::Range<i64> {
        self.log_start..self.end
    }

    /// The leader epochs, with their first offsets.
    #[must_use]
    pub fn epochs(&self) -> &[(i32, i64)] {
        &self.epochs
    }

    /// The state of the producers at the end.
    #[must_use]
    pub fn producers(&self) -> Vec<(ProducerId, ProducerEntry)> {
        snapshot::decode(&self.producers).unwrap_or_default()
    }

    /// The form for the cluster's metadata.
    #[must_use]
    pub fn to_text(&self) -> String {
        let epochs: Vec<_> =
            self.epochs.iter().map(|(it, start)| format!("{it}:{start}")).collect();
        let producers = STANDARD.encode(&self.producers);
        format!("{} {} {} {producers}", self.log_start, self.end, epochs.join(","))
    }

    /// Reads that form; `None` if it is malformed.
    #[must_use]
    pub fn from_text(text: &str) -> Option<Self> {
        let mut words = text.split(' ');
        let (log_start, end) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
        let epochs = words.next()?.split_terminator(',').map(|entry| {
            let (epoch, start) = entry.split_once(':')?;
            epoch.parse().ok().zip(start.parse().ok())
        });
        let epochs = epochs.collect::<Option<_>>()?;
        let producers = STANDARD.decode(words.next()?).ok()?;
        let is_sound = (0..=end).contains(&log_start) && snapshot::decode(&producers).is_ok();
        is_sound.then_some(Self { log_start, end, epochs, producers })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_is_cut_and_comes_back_from_its_text() {
        let producers = RemoteStart::empty(0).producers;
        let whole = RemoteStart::restored(Offset(0), Offset(90), b"0\n2\n1 0\n4 50\n", &producers);
        let whole = whole.expect("it is sound");
        let cases: [(i64, _, &[_]); 4] = [
            (0, 0..90, &[(1, 0), (4, 50)]),
            (20, 20..90, &[(1, 20), (4, 50)]),
            (50, 50..90, &[(4, 50)]),
            (95, 95..95, &[]),
        ];
        for (offset, offsets, epochs) in cases {
            let start = whole.clone().starting_at(offset);
            assert_eq!((start.offsets(), start.epochs()), (offsets, epochs));
            assert_eq!(RemoteStart::from_text(&start.to_text()), Some(start));
        }
        for text in ["", "5 4  AAAA", "0 4 1:x AAAA", "0 4 1:0 AAAA"] {
            assert_eq!(RemoteStart::from_text(text), None, "{text}");
        }
    }
}
