//! Filters out glommio's submissions that the kernel need not see, and synthesizes their
//! completions.

use std::collections::VecDeque;
use std::ffi::c_int;
use std::ops::Range;

use super::layout::{Cqe, OP_ASYNC_CANCEL, OP_POLL_ADD, OP_TIMEOUT, SQE_IO_LINK, Sqe, Timespec};

/// The `user_data` that identifies the watch: our poll request with which one io_uring waits for completions
/// on another. glommio numbers its own operations from 1.
pub(super) const WATCH: u64 = u64::MAX - 1;

/// The rings of a core.
pub(super) struct Rings {
    rings: Vec<Ring>,
    /// How long the core may sleep. It comes from the newest timer, which glommio sets just before
    /// it sleeps.
    sleep_max: Option<Timespec>,
}

struct Ring {
    fd: c_int,
    /// Synthesized completions, in submission order.
    completions: VecDeque<Cqe>,
    watch: Watch,
    /// The `user_data` of glommio's most recent request to poll the other ring, which glommio will cancel
    /// later.
    requested_watch: Option<u64>,
}

/// The state of a ring's poll on another ring.
enum Watch {
    Never,
    /// The poll must be submitted before the next sleep.
    Ended(Sqe),
    /// The poll is pending in the kernel.
    Set(Sqe),
}

/// The parameters for going to sleep.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Sleep {
    /// A poll to submit before sleeping.
    pub(super) watch: Option<Sqe>,
    /// The timeout, or `None` to sleep until something happens.
    pub(super) max: Option<Timespec>,
}

impl Rings {
    pub(super) const fn new() -> Self {
        Self { rings: Vec::new(), sleep_max: None }
    }

    pub(super) fn len(&self) -> usize {
        self.rings.len()
    }

    /// Whether glommio's newest timer has a duration. It sets such a timer just before each run of tasks.
    pub(super) fn has_timeout(&self) -> bool {
        self.sleep_max.is_some()
    }

    #[cfg(test)]
    pub(super) fn unseen(&self) -> u64 {
        self.rings.iter().map(|ring| ring.completions.len() as u64).sum()
    }

    /// Registers a new ring. Its descriptor may have belonged to a closed one.
    pub(super) fn add(&mut self, fd: c_int) {
        self.rings.retain(|ring| ring.fd != fd);
        let (completions, watch) = (VecDeque::new(), Watch::Never);
        self.rings.push(Ring { fd, completions, watch, requested_watch: None });
    }

    /// Removes the entries that the kernel need not see from a ring's submission queue. `entries` is the
    /// circular queue, whose length is a power of two, and `time` reads a timer's duration. Returns the new
    /// end of `requested`. It also returns the number of synthesized completions: one for each removed entry
    /// that has `user_data`.
    pub(super) fn filter(
        &mut self,
        fd: c_int,
        entries: &mut [Sqe],
        requested: Range<u32>,
        time: impl Fn(u64) -> Timespec,
    ) -> (u32, u32) {
        let Some(at) = self.rings.iter().position(|ring| ring.fd == fd) else {
            return (requested.end, 0);
        };
        let earlier = self.rings[at].completions.len();
        let room = entries.len();
        let slot = |position: u32| position as usize & (room - 1);
        let (mut next, mut kept) = (requested.start, requested.start);
        while next != requested.end {
            let entry = entries[slot(next)];
            next = next.wrapping_add(1);
            let watches = entry.opcode == OP_POLL_ADD && self.is_ring(entry.fd);
            let ring = &mut self.rings[at];
            match entry.opcode {
                // glommio's preemption timer: a timeout that fires after many completions, linked to the next
                // entry. Drop both.
                OP_TIMEOUT if entry.flags & SQE_IO_LINK != 0 && next != requested.end => {
                    ring.complete(entry.user_data, -libc::ECANCELED);
                    ring.complete(entries[slot(next)].user_data, -libc::ECANCELED);
                    next = next.wrapping_add(1);
                    self.sleep_max = None;
                }
                OP_TIMEOUT => {
                    ring.complete(entry.user_data, -libc::ECANCELED);
                    self.sleep_max = Some(time(entry.addr));
                }
                OP_POLL_ADD if watches => {
                    ring.complete(entry.user_data, 0);
                    ring.requested_watch = Some(entry.user_data);
                    if let Watch::Never = ring.watch {
                        ring.watch = Watch::Ended(Sqe { user_data: WATCH, ..entry });
                    }
                }
                OP_ASYNC_CANCEL if ring.requested_watch == Some(entry.addr) => {
                    ring.complete(entry.user_data, 0);
                    ring.requested_watch = None;
                }
                _ => {
                    entries[slot(kept)] = entry;
                    kept = kept.wrapping_add(1);
                }
            }
        }
        (kept, (self.rings[at].completions.len() - earlier) as u32)
    }

    /// The next synthesized completion that glommio has not seen.
    pub(super) fn next_completion(&mut self, fd: c_int) -> Option<Cqe> {
        self.ring(fd)?.completions.pop_front()
    }

    /// Records that this ring's poll on the other ring has fired, because the other ring has a completion.
    pub(super) fn watch_ended(&mut self, fd: c_int) {
        if let Some(ring) = self.ring(fd)
            && let Watch::Set(watch) = ring.watch
        {
            ring.watch = Watch::Ended(watch);
        }
    }

    /// Prepares to sleep on a ring. `None` if the ring is not registered, or only a timeout could
    /// wake it.
    pub(super) fn sleep(&mut self, fd: c_int) -> Option<Sleep> {
        let max = self.sleep_max;
        let ring = self.ring(fd)?;
        let watch = match ring.watch {
            Watch::Never => return None,
            Watch::Ended(watch) => {
                ring.watch = Watch::Set(watch);
                Some(watch)
            }
            Watch::Set(_) => None,
        };
        Some(Sleep { watch, max })
    }

    fn ring(&mut self, fd: c_int) -> Option<&mut Ring> {
        self.rings.iter_mut().find(|ring| ring.fd == fd)
    }

    fn is_ring(&self, fd: c_int) -> bool {
        self.rings.iter().any(|ring| ring.fd == fd)
    }
}

impl Ring {
    fn complete(&mut self, user_data: u64, res: i32) {
        // glommio would only discard a completion without `user_data`.
        if user_data != 0 {
            self.completions.push_back(Cqe { user_data, res, flags: 0 });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAIN: c_int = 10;
    const LATENCY: c_int = 11;
    const READ: u8 = 22;

    fn rings() -> Rings {
        let mut rings = Rings::new();
        rings.add(MAIN);
        rings.add(LATENCY);
        rings
    }

    fn entry(opcode: u8, user_data: u64) -> Sqe {
        Sqe { opcode, user_data, fd: -1, ..Sqe::default() }
    }

    /// Submits entries in a queue that starts near the end of its ring buffer; returns the entries
    /// left and the completions.
    fn submit(rings: &mut Rings, fd: c_int, requested: &[Sqe]) -> (Vec<Sqe>, Vec<(u64, i32)>) {
        let mut entries = [Sqe::default(); 8];
        let start = u32::MAX - 1;
        let slot = |i: usize| start.wrapping_add(i as u32) as usize % 8;
        for (i, entry) in requested.iter().enumerate() {
            entries[slot(i)] = *entry;
        }
        let end = start.wrapping_add(requested.len() as u32);
        let time = |at| Timespec { seconds: at as i64, nanos: 0 };
        let (end, completed) = rings.filter(fd, &mut entries, start..end, time);
        let left = end.wrapping_sub(start);
        let completions = std::iter::from_fn(|| rings.next_completion(fd));
        let completions: Vec<_> =
            completions.map(|synthesized| (synthesized.user_data, synthesized.res)).collect();
        assert_eq!(completions.len(), completed as usize);
        ((0..left as usize).map(|i| entries[slot(i)]).collect(), completions)
    }

    #[test]
    fn timers_are_completed_locally_and_other_entries_keep_their_order() {
        let (first, second) = (entry(READ, 3), entry(READ, 4));
        let limit = Sqe { flags: SQE_IO_LINK, ..entry(OP_TIMEOUT, 1) };
        let requested = [limit, entry(READ, 0), first, entry(OP_TIMEOUT, 2), second];
        let (left, completions) = submit(&mut rings(), MAIN, &requested);
        assert_eq!(left, [first, second]);
        let cancelled = -libc::ECANCELED;
        assert_eq!(completions, [(1, cancelled), (2, cancelled)]);
    }

    #[test]
    fn rings_of_others_are_left_alone() {
        let requested = [entry(OP_TIMEOUT, 1), entry(OP_ASYNC_CANCEL, 0)];
        assert_eq!(submit(&mut rings(), 99, &requested), (requested.to_vec(), vec![]));
        assert_eq!(rings().sleep(99), None);
    }

    /// Follows glommio's sequence: the preemption timers, a timer for the sleep, the watch, the
    /// sleep, and cancelling the watch.
    #[test]
    fn a_watch_is_set_again_only_once_it_has_ended() {
        let mut rings = rings();
        let limits = [Sqe { flags: SQE_IO_LINK, ..entry(OP_TIMEOUT, 1) }, entry(READ, 0)];
        let mut night = |seconds: Option<u64>| {
            submit(&mut rings, MAIN, &limits);
            if let Some(addr) = seconds {
                submit(&mut rings, LATENCY, &[Sqe { addr, ..entry(OP_TIMEOUT, 2) }]);
            }
            let watch = Sqe { fd: LATENCY, ..entry(OP_POLL_ADD, 7) };
            assert_eq!(submit(&mut rings, MAIN, &[watch]), (vec![], vec![(7, 0)]));
            let sleep = rings.sleep(MAIN).expect("it watches the other");
            let end = Sqe { addr: 7, ..entry(OP_ASYNC_CANCEL, 0) };
            assert_eq!(submit(&mut rings, MAIN, &[end]), (vec![], vec![]));
            // A second cancel passes through, because its user data may belong to another operation
            // by now.
            assert_eq!(submit(&mut rings, MAIN, &[end]), (vec![end], vec![]));
            if seconds == Some(3) {
                rings.watch_ended(MAIN);
            }
            (sleep.watch.map(|watch| (watch.fd, watch.user_data)), sleep.max.map(|max| max.seconds))
        };
        assert_eq!(night(Some(5)), (Some((LATENCY, WATCH)), Some(5)));
        assert_eq!(night(None), (None, None));
        assert_eq!(night(Some(3)), (None, Some(3)));
        assert_eq!(night(None), (Some((LATENCY, WATCH)), None));
    }

    #[test]
    fn a_ring_whose_number_was_anothers_begins_anew() {
        let mut rings = rings();
        submit(&mut rings, MAIN, &[Sqe { fd: LATENCY, ..entry(OP_POLL_ADD, 7) }]);
        rings.add(MAIN);
        assert_eq!(rings.sleep(MAIN), None);
    }
}
