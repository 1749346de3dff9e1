//! The fetcher's decisions, with a log that is only a name and offsets.

use std::assert_matches;

use engine::ids::{PartitionId, TopicId};
use wire::primitives::Uuid;

use super::*;

/// A fetcher, a clock, and the state that all its logs are in.
struct Rig {
    fetcher: Fetcher<u8>,
    now: Instant,
    view: View,
    waits: Vec<SyncId>,
}

#[derive(Clone, Copy)]
struct View {
    log_end: i64,
    synced: i64,
    throttled_for: Duration,
    changes: u64,
}

impl Logs<u8> for View {
    fn has_failed(&self, _: &u8) -> bool {
        false
    }

    fn is_truncating(&self, _: PartitionKey) -> bool {
        false
    }

    fn throttled_for(&self, _: PartitionKey, _: &u8) -> Duration {
        self.throttled_for
    }

    fn throttle_cost(&self, _: PartitionKey, _: &u8, _: i32) -> Duration {
        Duration::ZERO
    }

    fn drive(&self, _: &u8) -> std::sync::Arc<engine::log::Drive> {
        std::sync::Arc::default()
    }

    fn state(&self, _: PartitionKey, _: &u8) -> LogState {
        let (log_end, synced) = (Offset(self.log_end), Offset(self.synced));
        LogState { log_start: Offset(0), log_end, synced, last_epoch: None, is_settled: true }
    }

    fn changes(&self) -> u64 {
        self.changes
    }
}

/// A step, reduced to what the tests compare.
#[derive(Debug, PartialEq, Eq)]
enum Did {
    Disconnect,
    Reset(usize),
    /// The session's id and epoch, the wait in milliseconds, and (offset, synced offset) of changed partitions.
    Send((i32, i32), i32, Vec<(i64, i64)>),
    Wait(Duration),
}

fn key(partition: i32) -> PartitionKey {
    PartitionKey { topic: TopicId(Uuid([1; 16])), partition: PartitionId(partition) }
}

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

impl Rig {
    /// Connected, with one empty partition.
    fn new(is_in_sync: bool) -> Self {
        let fetcher = Fetcher::new(FetcherSettings {
            is_in_sync,
            partition_bytes_max: 1 << 20,
            wait_ms_max: 500,
            backoff_max: ms(1_000),
        });
        let view = View { log_end: 0, synced: 0, throttled_for: Duration::ZERO, changes: 0 };
        let mut rig = Self { fetcher, now: Instant::ZERO + ms(1_000), view, waits: Vec::new() };
        assert!(rig.follow(0, 1));
        rig.handle(Event::Connected);
        rig
    }

    /// The leader has also opened session 9.
    fn with_session(supports_synced_offset: bool) -> Self {
        let mut rig = Self::new(true);
        assert_eq!(rig.step(), Did::Send((0, 0), 0, vec![(0, 0)]), "the first does not wait");
        let responded = Event::Responded { session: Some(9), supports_synced_offset };
        assert!(rig.handle(responded).apply.is_some());
        rig
    }

    fn handle(&mut self, event: Event<u8>) -> Effects {
        self.fetcher.handle(self.now, event)
    }

    fn follow(&mut self, partition: i32, epoch: i32) -> bool {
        self.handle(Event::Follow { key: key(partition), epoch: LeaderEpoch(epoch), log: 0 }).wake
    }

    fn applied(&mut self, outcome: FetchOutcome) -> bool {
        self.handle(Event::Applied { key: key(0), outcome, sent_at: self.now }).warn
    }

    /// Sends a request, whose response has no partition. Returns the request.
    fn idle_round(&mut self) -> Did {
        let did = self.step();
        let supports_synced_offset = self.fetcher.connection.leader_supports_synced_offset;
        self.handle(Event::Responded { session: Some(9), supports_synced_offset });
        did
    }

    /// A response has brought the first partition ten records.
    fn append(&mut self) {
        self.view.log_end += 10;
        self.applied(FetchOutcome::Done);
    }

    /// The oldest wait for a sync ends.
    fn end_wait(&mut self) {
        let id = self.waits.remove(0);
        self.handle(Event::Synced(id));
        self.handle(Event::Woken);
    }

    fn step(&mut self) -> Did {
        let (view, waits) = (self.view, &mut self.waits);
        match self.fetcher.next_step(self.now, || view, |it| waits.push(it.id)) {
            Step::Disconnect => Did::Disconnect,
            Step::ResetOutOfRange(logs) => Did::Reset(logs.len()),
            Step::Send { session, max_wait_ms, .. } => {
                let changed = session.changed.values().map(|it| (it.from.0, it.synced.0));
                Did::Send((session.id, session.epoch), max_wait_ms, changed.collect())
            }
            Step::Wait { until, .. } => Did::Wait(until.since(self.now)),
        }
    }
}

#[test]
fn one_request_reports_a_quick_sync_and_fetches_more() {
    let appended = |bytes| {
        let mut rig = Rig::with_session(true);
        rig.append();
        rig.handle(Event::Appended { bytes });
        rig
    };
    let mut quick = appended(4_000);
    assert_eq!([quick.step(), quick.step()], [Did::Wait(ms(1)), Did::Wait(ms(1))]);
    quick.view.synced = 10;
    quick.end_wait();
    assert_eq!(quick.step(), Did::Send((9, 1), 500, vec![(10, 10)]));
    assert_eq!(quick.step(), Did::Wait(RESPONSE_TIMEOUT));

    let mut slow = appended(4_000);
    assert_eq!(slow.step(), Did::Wait(ms(1)));
    slow.now += ms(1);
    assert_eq!(slow.step(), Did::Send((9, 1), 500, vec![(10, 0)]));

    assert_eq!(appended(1 << 20).step(), Did::Send((9, 1), 500, vec![(10, 0)]), "it reads ahead");
}

#[test]
fn a_follower_of_kafka_fetches_only_after_its_sync() {
    let mut rig = Rig::with_session(false);
    rig.append();
    assert_eq!(
        [rig.step(), rig.step()],
        [Did::Wait(RESPONSE_TIMEOUT), Did::Wait(RESPONSE_TIMEOUT)]
    );
    assert_eq!(rig.waits.len(), 1);
    rig.view.synced = 10;
    rig.end_wait();
    assert_eq!(rig.step(), Did::Send((9, 1), 500, vec![(10, 10)]));
}

#[test]
fn a_follower_reads_ahead_and_reports_its_sync_by_a_second_request() {
    let mut rig = Rig::with_session(true);
    rig.append();
    assert_eq!(rig.step(), Did::Send((9, 1), 500, vec![(10, 0)]));
    assert_eq!(rig.step(), Did::Wait(RESPONSE_TIMEOUT));
    rig.view.synced = 10;
    rig.end_wait();
    assert_eq!(rig.step(), Did::Wait(Duration::from_micros(300)), "records may be on their way");
    rig.now += ms(1);
    assert_eq!(rig.step(), Did::Send((9, 2), 500, vec![(10, 10)]));
    rig.handle(Event::Woken);
    assert_matches!(rig.step(), Did::Wait(_), "at most two requests are in flight");
}

#[test]
fn a_log_below_the_high_watermark_does_not_read_ahead() {
    let mut rig = Rig::with_session(true);
    rig.view.log_end = 10;
    rig.applied(FetchOutcome::Behind {
        from: Offset(0),
        to: Offset(10),
        high_watermark: Offset(99),
    });
    assert_eq!(rig.step(), Did::Wait(RESPONSE_TIMEOUT));
}

#[test]
fn a_second_request_does_not_fetch_a_backlog_again() {
    let mut rig = Rig::new(false);
    let respond = |rig: &mut Rig| {
        let responded = Event::Responded { session: Some(9), supports_synced_offset: true };
        assert!(rig.handle(responded).apply.is_some());
        [0, 1].map(key).into_iter().filter(|it| rig.fetcher.sent(*it).is_some()).collect::<Vec<_>>()
    };
    let sent_wait = |rig: &mut Rig| {
        rig.now += ms(1);
        if let Did::Send(_, wait, _) = rig.step() { Some(wait) } else { None }
    };
    sent_wait(&mut rig);
    respond(&mut rig);
    assert_eq!(sent_wait(&mut rig), Some(500));
    rig.handle(Event::Woken);
    assert_eq!(sent_wait(&mut rig), None, "the only partition is being fetched");
    rig.follow(1, 1);
    rig.handle(Event::Woken);
    assert_eq!(sent_wait(&mut rig), Some(0), "no long poll holds the first partition up");
    assert_eq!(respond(&mut rig), [key(0)]);
    assert_eq!(sent_wait(&mut rig), None, "a leader that throttles causes no endless requests");
    assert_eq!(respond(&mut rig), [key(1)]);
    assert_eq!(sent_wait(&mut rig), Some(500));
    assert_eq!(respond(&mut rig), [key(0), key(1)]);
}

#[test]
fn a_new_partition_ends_a_long_poll_at_kafka_by_a_new_connection() {
    let mut rig = Rig::with_session(false);
    assert_eq!(rig.step(), Did::Send((9, 1), 500, vec![]));
    assert!(!rig.follow(0, 1), "nothing has changed");
    assert_eq!(rig.step(), Did::Wait(RESPONSE_TIMEOUT));
    assert!(rig.follow(1, 1));
    assert_eq!(rig.step(), Did::Disconnect);
    let closing = rig.handle(Event::Disconnected).close.expect("a session to close");
    assert_eq!((closing.session.id(), closing.in_flight.len()), (9, 1));
    rig.handle(Event::Connected);
    assert_eq!(rig.step(), Did::Send((0, 0), 0, vec![(0, 0), (0, 0)]));
}

#[test]
fn a_fetcher_without_partitions_disconnects() {
    let mut rig = Rig::with_session(true);
    assert!(!rig.handle(Event::Unfollow(key(7))).wake);
    assert!(rig.handle(Event::Unfollow(key(0))).wake);
    assert_eq!(rig.step(), Did::Disconnect);
}

#[test]
fn a_failed_partition_backs_off_and_is_logged_when_it_keeps_failing() {
    let mut rig = Rig::with_session(true);
    for pause in [5, 10, 20, 40, 80, 160, 320, 640, 1_000, 1_000] {
        assert_eq!(rig.applied(FetchOutcome::Failed), pause >= 160);
        assert_eq!(rig.step(), Did::Wait(ms(pause)));
        rig.now += ms(pause);
    }
    assert_matches!(rig.step(), Did::Send(..));
    rig.applied(FetchOutcome::Done);
    assert!(!rig.applied(FetchOutcome::Failed), "a success resets the backoff");
}

#[test]
fn an_in_sync_follower_adds_little_to_the_delay_of_a_late_leader() {
    let mut rig = Rig::with_session(true);
    let began = rig.now;
    for retry in 0..30 {
        rig.applied(FetchOutcome::MetadataDiffers);
        let Did::Wait(pause) = rig.step() else { panic!("retry {retry} has no backoff") };
        assert!(pause <= rig.now.since(began) / 4 + ms(15), "retry {retry}: {pause:?}");
        assert_eq!(pause == ms(1_000), retry >= 21, "retry {retry}: {pause:?}");
        rig.now += pause;
    }
}

#[test]
fn what_a_change_of_leader_causes_is_logged_only_if_it_lasts() {
    let mut rig = Rig::with_session(true);
    let (mut partition, mut connection) = (Vec::new(), Vec::new());
    for second in 0..20 {
        partition.extend(rig.applied(FetchOutcome::MetadataDiffers).then_some(second));
        let effects = rig.handle(Event::ConnectionFailed { began: rig.now });
        connection.extend(effects.warn.then_some(second));
        rig.now += ms(1_000);
    }
    assert_eq!((partition, connection), (vec![5], vec![5]));
}

#[test]
fn reconnects_back_off_and_close_the_abandoned_session() {
    let mut rig = Rig::with_session(true);
    let began = rig.now;
    for pause in [5, 10, 20, 40, 80, 160, 320] {
        let effects = rig.handle(Event::ConnectionFailed { began });
        assert_eq!((effects.reconnect_after, effects.warn), (Some(ms(pause)), false));
    }
    rig.handle(Event::Connected);
    assert_eq!(rig.step(), Did::Send((9, 0), 0, vec![(0, 0)]));
    rig.now += ms(6_000);
    assert_eq!(rig.handle(Event::ConnectionFailed { began }).reconnect_after, Some(ms(5)));
}

#[test]
fn a_rejected_session_is_replaced_and_its_response_is_not_applied() {
    let mut rig = Rig::with_session(true);
    rig.step();
    let rejected = Event::Responded { session: None, supports_synced_offset: true };
    assert!(rig.handle(rejected).apply.is_none());
    assert_eq!(rig.step(), Did::Send((9, 0), 500, vec![(0, 0)]));
}

#[test]
fn only_a_request_in_flight_times_out() {
    let mut rig = Rig::with_session(true);
    rig.now += RESPONSE_TIMEOUT;
    assert!(!rig.handle(Event::TimerFired).timed_out);
    rig.step();
    assert!(!rig.handle(Event::TimerFired).timed_out);
    rig.now += RESPONSE_TIMEOUT;
    assert!(rig.handle(Event::TimerFired).timed_out);
}

#[test]
fn a_log_out_of_range_is_reset_once_when_no_request_is_in_flight() {
    let mut rig = Rig::with_session(true);
    rig.step();
    rig.applied(FetchOutcome::OutOfRange);
    assert_matches!(rig.step(), Did::Wait(_));
    rig.handle(Event::Responded { session: Some(9), supports_synced_offset: true });
    assert_eq!(rig.step(), Did::Reset(1));
    assert_matches!(rig.step(), Did::Send(..));
}

#[test]
fn a_failed_reset_is_repeated_only_after_its_backoff() {
    let mut rig = Rig::with_session(true);
    rig.applied(FetchOutcome::Failed);
    rig.applied(FetchOutcome::OutOfRange);
    assert_eq!(rig.step(), Did::Wait(ms(5)));
    rig.now += ms(5);
    assert_eq!(rig.step(), Did::Reset(1));
}

#[test]
fn resets_that_outlast_their_backoff_take_turns_with_fetches() {
    let mut rig = Rig::with_session(true);
    rig.follow(1, 1);
    for _ in 0..3 {
        rig.applied(FetchOutcome::OutOfRange);
        assert_eq!(rig.step(), Did::Reset(1));
        rig.applied(FetchOutcome::Failed);
        rig.now += ms(2_000);
        assert_matches!(rig.step(), Did::Send(..));
        rig.handle(Event::Responded { session: Some(9), supports_synced_offset: true });
    }
}

/// The ways in which the first partition can miss a response that the leader counts as delivered.
const MISSES: [fn(&mut Rig); 5] = [
    |rig| assert!(!rig.applied(FetchOutcome::Truncated(Offset(0)))),
    |rig| assert!(!rig.applied(FetchOutcome::Ignored)),
    |rig| {
        rig.applied(FetchOutcome::Failed);
        rig.now += ms(5);
    },
    |rig| assert!(rig.follow(0, 2)),
    |rig| assert!(rig.handle(Event::Unfollow(key(0))).wake && rig.follow(0, 1)),
];

#[test]
fn an_idle_partition_that_has_missed_a_response_is_added_to_the_session_again() {
    for (supports_synced_offset, miss) in MISSES.iter().flat_map(|it| [(true, it), (false, it)]) {
        let mut rig = Rig::with_session(supports_synced_offset);
        rig.follow(1, 1);
        rig.idle_round();
        miss(&mut rig);
        assert_matches!(rig.idle_round(), Did::Send((9, 2), 500, _));
        assert_eq!(rig.idle_round(), Did::Send((9, 3), 0, vec![]), "this one does not wait");
        assert_eq!([0, 1].map(|it| rig.fetcher.sent(key(it)).is_some()), [false, true]);
        assert_eq!(rig.idle_round(), Did::Send((9, 4), 500, vec![(0, 0)]));
        assert_eq!(rig.idle_round(), Did::Send((9, 5), 500, vec![]));
        assert!(rig.fetcher.awake.visits.is_empty());
    }
}

#[test]
fn the_only_partition_gets_a_missed_response_from_a_new_session() {
    for miss in MISSES {
        let mut rig = Rig::with_session(true);
        miss(&mut rig);
        assert_matches!(rig.idle_round(), Did::Send((9, 1), 500, _));
        assert_eq!(rig.idle_round(), Did::Send((9, 0), 0, vec![(0, 0)]));
        assert_eq!(rig.idle_round(), Did::Send((9, 1), 500, vec![]));
    }
}

#[test]
fn a_partition_that_gets_another_response_stays_in_the_session() {
    for miss in MISSES {
        let mut rig = Rig::with_session(true);
        miss(&mut rig);
        rig.idle_round();
        rig.applied(FetchOutcome::Done);
        assert_eq!(rig.idle_round(), Did::Send((9, 2), 500, vec![]));
    }
}

#[test]
fn a_sync_is_reported_before_a_missed_response_is_requested() {
    let mut rig = Rig::with_session(true);
    rig.view.log_end = 10;
    rig.applied(FetchOutcome::Ignored);
    assert_eq!(rig.idle_round(), Did::Send((9, 1), 500, vec![(10, 0)]));
    rig.view.synced = 10;
    rig.end_wait();
    assert_eq!(rig.idle_round(), Did::Send((9, 2), 500, vec![(10, 10)]));
    assert_eq!(rig.idle_round(), Did::Send((9, 0), 0, vec![(10, 10)]));
}

#[test]
fn the_throttle_holds_back_only_replicas_outside_the_isr() {
    for is_in_sync in [false, true] {
        let mut rig = Rig::new(is_in_sync);
        rig.view.throttled_for = ms(70);
        let expected =
            if is_in_sync { Did::Send((0, 0), 0, vec![(0, 0)]) } else { Did::Wait(ms(70)) };
        assert_eq!(rig.step(), expected);
    }
}

#[test]
fn a_throttled_partition_waits_for_its_last_piece_unless_it_must_hurry() {
    let behind = |from, high| FetchOutcome::Behind {
        from: Offset(from),
        to: Offset(from + 10),
        high_watermark: Offset(high),
    };
    let wait = |round_trip, outcome| {
        let mut rig = Rig::new(false);
        rig.applied(behind(0, 99));
        let sent_at = rig.now - ms(round_trip);
        rig.handle(Event::Charged { key: key(0), sent_at, ahead: ms(30) });
        rig.applied(outcome);
        if let Did::Wait(wait) = rig.step() { Some(wait) } else { None }
    };
    assert_eq!(wait(2, behind(10, 99)), Some(ms(28)));
    assert_eq!(wait(100, behind(10, 99)), None, "the leader is far away");
    assert_eq!(wait(2, behind(10, 105)), None, "producers are fast");
    assert_eq!(wait(2, FetchOutcome::Done), None, "the high watermark may wait for it");
}

#[test]
fn the_sync_of_an_earlier_epoch_does_not_end_the_current_wait() {
    let mut rig = Rig::with_session(true);
    let behind =
        FetchOutcome::Behind { from: Offset(0), to: Offset(10), high_watermark: Offset(99) };
    rig.view.log_end = 10;
    for epoch in [2, 3] {
        assert!(rig.follow(0, epoch));
        rig.applied(behind);
        rig.step();
    }
    assert_eq!(rig.waits.len(), 2);
    rig.end_wait();
    rig.step();
    assert_eq!(rig.waits.len(), 1, "the current wait is not begun a second time");
}

#[test]
fn a_round_visits_only_the_partitions_that_have_changed() {
    for partitions in [10, 1_000] {
        let mut rig = Rig::with_session(true);
        (1..partitions).for_each(|partition| assert!(rig.follow(partition, 1)));
        let round = |rig: &mut Rig| {
            let Did::Send(_, _, changed) = rig.step() else { panic!("it does not fetch") };
            rig.handle(Event::Responded { session: Some(9), supports_synced_offset: true });
            changed.len()
        };
        assert_eq!(round(&mut rig), partitions as usize - 1);
        // All logs of the rig have the same offsets, so each visited partition is sent.
        for _ in 0..3 {
            rig.append();
            rig.view.synced = rig.view.log_end;
            assert_eq!(round(&mut rig), 1);
        }
        assert_eq!(rig.fetcher.sent(key(7)).map(|it| it.from), Some(Offset(0)));
        rig.view.changes += 1;
        assert_eq!(round(&mut rig), partitions as usize - 1, "one of them may be truncated");
        rig.handle(Event::Unfollow(key(7)));
        assert_eq!((round(&mut rig), rig.fetcher.sent(key(7))), (0, None));
        assert!(rig.fetcher.awake.visits.is_empty());
    }
}

#[test]
fn a_response_is_applied_with_the_positions_of_its_own_request() {
    let mut rig = Rig::with_session(true);
    rig.append();
    rig.step();
    rig.view.synced = 10;
    rig.end_wait();
    rig.now += ms(1);
    assert_eq!(rig.step(), Did::Send((9, 2), 500, vec![(10, 10)]));
    for synced in [0, 10] {
        rig.handle(Event::Responded { session: Some(9), supports_synced_offset: true });
        assert_eq!(rig.fetcher.sent(key(0)).map(|it| it.synced), Some(Offset(synced)));
    }
}

#[test]
fn effects_move_without_a_call_of_memcpy() {
    let bytes = size_of::<Effects>();
    assert!(bytes <= 128, "{bytes} bytes");
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "a partition rests only while it is synced and part of the request")]
fn a_partition_that_would_never_be_fetched_is_noticed() {
    let mut rig = Rig::with_session(true);
    rig.follow(1, 1);
    rig.fetcher.awake.visits.clear();
    rig.step();
}
