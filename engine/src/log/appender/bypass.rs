//! Decides for each sync of a log whether its small appends bypass the journal.
//!
//! If many of them wait at a time, they make one large write of the segment file, and the journal would only
//! write them twice. The choice follows the last few syncs, so no bytes are copied to the journal in vain, and no
//! entry has to be withdrawn. For durability, appends that bypass the journal are the same as a large append.

/// How many bytes wait for the syncs of one log.
#[derive(Default)]
pub(super) struct Bypass {
    /// The position up to which the log was durable at its last append, and the bytes that waited then.
    durable: u64,
    waiting: u64,
    /// The running average of `waiting` at the end of a sync.
    average: u64,
    is_on: bool,
}

impl Bypass {
    /// Records an append after which `waiting` bytes follow position `durable`. If a sync has ended since the
    /// last one, chooses the way for the next sync. A `threshold` of 0 always chooses the journal.
    pub(super) fn note_append(&mut self, durable: u64, waiting: u64, threshold: u64) {
        let waited = std::mem::replace(&mut self.waiting, waiting);
        if std::mem::replace(&mut self.durable, durable) == durable {
            return;
        }
        // With this cap, one stall of the drive does not make a quiet log look busy.
        self.average = (self.average * 3 + waited.min(2 * threshold)) / 4;
        // Each change costs a sync or a second write, so the limits are far apart. The upper one is below the
        // threshold, which an average only approaches.
        let limit = if self.is_on { threshold / 2 } else { threshold - threshold / 8 };
        self.is_on = threshold > 0 && self.average >= limit;
    }

    pub(super) fn is_on(&self) -> bool {
        self.is_on
    }

    /// The smallest useful chunk. It lasts for several syncs, because a write ends where its chunk does.
    pub(super) fn chunk_bytes(&self) -> u64 {
        if self.is_on { 2 * self.average } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For each of these syncs, whether the file or the journal is chosen.
    fn choices(threshold: u64, syncs: &[u64]) -> String {
        let (mut bypass, mut durable) = (Bypass::default(), 0);
        let choices = syncs.iter().map(|waiting| {
            bypass.note_append(durable, 1, threshold);
            let is_on = bypass.is_on();
            bypass.note_append(durable, *waiting, threshold);
            assert_eq!(bypass.is_on(), is_on, "the choice holds for the whole sync");
            durable += waiting;
            if is_on { 'f' } else { 'j' }
        });
        choices.collect()
    }

    #[test]
    fn the_choice_follows_the_last_syncs() {
        assert_eq!(choices(1_000, &[1_000; 10]), "jjjjjjjjff");
        assert_eq!(choices(1_000, &[800; 20]), "j".repeat(20));
        assert_eq!(choices(1_000, &[10, 1 << 20, 10, 10]), "jjjj");
        assert_eq!(choices(1_000, &[2_000, 2_000, 600, 600, 600, 10, 10, 10]), "jjfffffj");
        assert_eq!(choices(0, &[1 << 20; 4]), "jjjj");
    }
}
