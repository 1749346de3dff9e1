//! Decides when an active controller resigns because its disk is slow.
//!
//! Each round of changes waits for the controller's own sync, while the other voters write the same
//! records. If they alone commit them much sooner, one of them would be a faster controller. That needs no
//! report, so it also works with Kafka's voters. If all disks are slow, or the majority needs this one, the
//! others are not sooner, and the controller stays.

use std::time::Duration;

/// One node's record of its rounds as the active controller.
#[derive(Clone, Copy, Debug, Default)]
pub struct SlowRounds {
    /// The number of slow rounds in a row, and their total time.
    streak: (u32, Duration),
    /// The node does not resign again before this time, because it may be elected again.
    stays_until: Duration,
}

impl SlowRounds {
    /// Notes a round that has taken `own`, and whose records were committed after `committed`. Returns
    /// whether the controller should resign.
    pub fn note(&mut self, now: Duration, own: Duration, committed: Duration) -> bool {
        let is_slow = own >= SLOW && own >= committed * FACTOR;
        let (count, total) = self.streak;
        self.streak = if is_slow { (count + 1, total + own) } else { Default::default() };
        let resigns =
            self.streak.0 >= ROUNDS_MIN && self.streak.1 >= TIME_MIN && now >= self.stays_until;
        if resigns {
            *self = Self { stays_until: now + REST, ..Self::default() };
        }
        resigns
    }
}

/// A heartbeat waits for up to two rounds, and times out after two seconds.
const SLOW: Duration = Duration::from_millis(500);
/// How many times sooner the other voters must be.
const FACTOR: u32 = 5;
/// A healthy disk sometimes stalls, so it must be slow for this many rounds and for this long.
const ROUNDS_MIN: u32 = 3;
const TIME_MIN: Duration = Duration::from_secs(10);
const REST: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    /// The rounds after which a controller resigns. Each has its own time and that of its commit.
    fn resignations(rounds: &[(u64, u64)]) -> Vec<usize> {
        let (mut slow, mut now, ms) =
            (SlowRounds::default(), Duration::ZERO, Duration::from_millis);
        let resigns = |(_, (own, committed)): &(usize, &(u64, u64))| {
            now += ms(*own);
            slow.note(now, ms(*own), ms(*committed))
        };
        (1..).zip(rounds).filter(resigns).map(|(round, _)| round).collect()
    }

    #[test]
    fn a_controller_resigns_only_if_it_stays_much_slower_than_the_others() {
        assert_eq!(resignations(&[(6_000, 5); 14]), [3, 13], "at most once a minute");
        assert_eq!(resignations(&[(6_000, 5_000); 50]), [0; 0], "all disks are slow");
        assert_eq!(resignations(&[(400, 1); 500]), [0; 0], "heartbeats are still in time");
        assert_eq!(resignations(&[(20_000, 5), (20_000, 5), (5, 5)].repeat(9)), [0; 0], "stalls");
    }
}
