use std::assert_matches;
use std::time::Duration;

use engine::ids::{LeaderEpoch, Offset, PartitionId, TopicId};
use engine::partition::EpochEnd;
use engine::rt::Instant;
use wire::primitives::Uuid;

use super::window::Window;
use super::*;
use crate::cores::PartitionKey;
use crate::mirror::MirrorFailure;

const ROOM: usize = 64 << 20;

fn key(partition: i32) -> PartitionKey {
    PartitionKey { topic: TopicId(Uuid([1; 16])), partition: PartitionId(partition) }
}

fn at(ms: u64) -> Instant {
    Instant::ZERO + Duration::from_millis(10_000 + ms)
}

fn log(end: i64, last_epoch: i32) -> LogState {
    let last_epoch = (end > 0).then_some(LeaderEpoch(last_epoch));
    LogState { start: Offset(0), end: Offset(end), last_epoch, is_writable: true }
}

fn empty(_: PartitionKey) -> Option<LogState> {
    Some(log(0, 0))
}

/// Responds to the oldest request, with an outcome for some partitions.
fn respond(link: &mut Link, now: Instant, outcomes: &[(i32, Outcome)]) {
    let bytes = (!outcomes.is_empty()).then_some(0);
    let request = link.responded(now, bytes, Duration::ZERO).expect("a request");
    for (partition, outcome) in outcomes {
        let requested = link.requested(&request, key(*partition)).expect("it was requested");
        link.apply(&requested, *outcome, now);
    }
    link.finish(&request, Some(7), false, now);
}

/// A link whose session lists so many partitions, of which the first are behind.
fn listed(count: i32, behind: i32) -> Link {
    let mut link = Link::default();
    (0..count).for_each(|it| link.add(key(it), LeaderEpoch(3), Goal::Copy));
    link.next_request(at(0), &empty, ROOM).expect("the session opens");
    let outcome = |it| (it, if it < behind { Outcome::Behind } else { Outcome::AtEnd });
    respond(&mut link, at(1), &(0..count).map(outcome).collect::<Vec<_>>());
    link
}

/// The partitions that the next request names and forgets, and whether it is a long poll.
fn next(link: &mut Link, now: Instant) -> Option<(Vec<i32>, Vec<i32>, bool)> {
    let request = link.next_request(now, &empty, ROOM)?;
    let indexes = |keys: Vec<PartitionKey>| keys.iter().map(|it| it.partition.0).collect();
    Some(match &request.kind {
        RequestKind::Session { fields, max_wait } => {
            let named = fields.changed.keys().copied().collect();
            (indexes(named), indexes(fields.forgotten.clone()), !max_wait.is_zero())
        }
        _ => (indexes(request.requested.iter().map(|it| it.key).collect()), Vec::new(), false),
    })
}

#[test]
fn only_the_end_of_an_epoch_proves_a_divergence() {
    let end = |epoch, end| EpochEnd { epoch: LeaderEpoch(epoch), end: Offset(end) };
    let diverges = |at| Comparison::DivergesAt(Offset(at));
    for (own_log, source, own, expected) in [
        (log(10, 3), end(3, 12), Some(end(3, 10)), Comparison::Aligned),
        (log(10, 3), end(3, 8), Some(end(3, 10)), diverges(8)),
        (log(10, 3), end(2, 9), Some(end(2, 6)), diverges(6)),
        (log(10, 3), end(2, 9), Some(end(1, 6)), Comparison::Earlier(LeaderEpoch(1))),
        (log(10, 3), end(-1, -1), None, Comparison::Unknown),
        // This cluster has aborted a transaction at a stop.
        (log(10, 100_004), end(3, 20), Some(end(3, 9)), diverges(9)),
    ] {
        let requested = own_log.epoch_to_compare(LeaderEpoch(3)).expect("it has records");
        assert_eq!(requested, LeaderEpoch(3));
        assert_eq!(compare(own_log, requested, source, own), expected, "{source:?}");
    }
}

#[test]
fn a_replaced_leader_of_the_source_is_known_by_later_epochs_that_are_not_ours() {
    let epoch = |it| Some(LeaderEpoch(it));
    let cases = [(epoch(5), epoch(5)), (epoch(6), None), (None, epoch(6)), (None, epoch(100_007))];
    let replaced = cases.map(|(seen, last)| is_replaced(LeaderEpoch(5), seen, last));
    assert_eq!(replaced, [false, true, true, false]);
}

#[test]
fn two_clusters_that_copy_each_other_do_not_use_up_their_epochs() {
    let mut sides = [0, 100_000].map(|it| (LeaderEpoch(it), Leaps::default()));
    for round in 0..1000 {
        let (source, (own, leaps)) = (sides[1 - round % 2].0, &mut sides[round % 2]);
        if needs_epoch(*own, source) && leaps.allows(*own, source) {
            *own = LeaderEpoch(source.0 + 100_000);
        }
    }
    assert_eq!(sides.map(|it| it.0.0), [1_600_000, 1_700_000]);
    let (own, mut leaps) = sides[0];
    assert!(leaps.are_used_up() && leaps.allows(own, LeaderEpoch(own.0 - 1)));
}

#[test]
fn a_log_with_records_is_compared_before_each_connections_first_fetch() {
    let (mut link, logs) = (Link::default(), |_| Some(log(5, 2)));
    link.add(key(0), LeaderEpoch(3), Goal::CopyByName);
    for _ in 0..2 {
        let request = link.next_request(at(0), &logs, ROOM).expect("a comparison");
        assert!(matches!(request.kind, RequestKind::Compare) && request.requested[0].epoch.0 == 2);
        assert!(link.next_request(at(0), &logs, ROOM).is_none());
        respond(&mut link, at(1), &[(0, Outcome::Aligned)]);
        assert!(link.next_request(at(1), &logs, ROOM).expect("a proof").requested[0].is_proof);
        link.disconnected(false);
    }
}

#[test]
fn a_step_visits_no_idle_partition_but_confirms_its_lag() {
    let mut link = listed(3000, 0);
    next(&mut link, at(1));
    respond(&mut link, at(500), &[(7, Outcome::AtEnd)]);
    assert_eq!(next(&mut link, at(500)), Some((vec![7], vec![], true)));
    assert_eq!(link.confirmed_at(key(9)), Some(at(1)));
    let request = link.responded(at(600), None, Duration::from_secs(1)).expect("a request");
    link.finish(&request, Some(7), true, at(600));
    assert_eq!(next(&mut link, at(1599)), None, "the source throttles");
    link.disconnected(false);
    assert_eq!(link.confirmed_at(key(9)), Some(at(1)), "an emptied response confirms nothing");
}

#[test]
fn a_response_that_the_link_has_held_back_confirms_only_the_time_of_its_request() {
    let mut link = listed(2, 0);
    next(&mut link, at(1));
    respond(&mut link, at(3000), &[]);
    assert_eq!(link.confirmed_at(key(0)), Some(at(501)), "the long poll had ended by then");
    next(&mut link, at(3000));
    respond(&mut link, at(6000), &[(1, Outcome::AtEnd)]);
    assert_eq!(link.confirmed_at(key(0)), Some(at(3000)));
}

#[test]
fn partitions_that_are_behind_share_pipelined_fetches_and_the_starved_go_first() {
    let mut link = listed(7, 6);
    let sent: Vec<_> = std::iter::from_fn(|| next(&mut link, at(1))).collect();
    let catch_up = |a, b| (vec![a, b], vec![], false);
    let session = (vec![6], (0..6).collect(), false);
    assert_eq!(sent, [catch_up(0, 1), catch_up(2, 3), catch_up(4, 5), session]);
    respond(&mut link, at(2), &[(0, Outcome::Behind), (1, Outcome::Starved)]);
    assert_eq!(next(&mut link, at(2)), Some(catch_up(1, 0)));
}

#[test]
fn a_partition_that_returns_is_forgotten_first_and_ignores_earlier_responses() {
    let mut link = listed(2, 0);
    next(&mut link, at(1));
    link.add(key(0), LeaderEpoch(4), Goal::Copy);
    assert_eq!(next(&mut link, at(1)), None);
    assert_eq!(link.requested(link.oldest().expect("a long poll"), key(0)), None);
    respond(&mut link, at(2), &[]);
    assert_eq!(link.confirmed_at(key(0)), None);
    assert_eq!(next(&mut link, at(2)), Some((vec![], vec![0], false)));
    respond(&mut link, at(3), &[]);
    assert_eq!(next(&mut link, at(3)), Some((vec![0], vec![], false)));
}

#[test]
fn nothing_is_fetched_without_enough_replicas_or_above_the_rate() {
    let mut link = listed(1, 1);
    let request = link.next_request(at(1), &empty, 0).expect("the lag stays known");
    assert!(matches!(request.kind, RequestKind::Probe) && request.requested.len() == 1);
    respond(&mut link, at(1), &[]);
    assert!(link.next_request(at(1), &empty, 0).is_none());
    let short = |_| Some(LogState { is_writable: false, ..log(0, 0) });
    let request = link.next_request(at(1), &short, ROOM).expect("the session forgets it");
    assert_matches!(&request.kind, RequestKind::Session { fields, .. } if fields.changed.is_empty());
    respond(&mut link, at(2), &[]);
    let resumes = link.wakes_at(at(2)).expect("a pause");
    assert_eq!(next(&mut link, resumes), Some((vec![0], vec![], false)));
}

#[test]
fn one_partition_uses_most_of_a_long_link_and_a_slow_link_stays_responsive() {
    let round_trip = Duration::from_millis(100);
    for bytes_per_second in [150e3, 3e6, 30e6, 60e6] {
        let (mut window, mut took, mut bytes) = (Window::default(), Duration::ZERO, 0);
        window.connected(round_trip);
        for _ in 0..10 {
            bytes = window.partition_bytes(window.bytes(), 1).min(window.bytes());
            took = round_trip + Duration::from_secs_f64(bytes as f64 / bytes_per_second);
            window.responded(bytes, took);
        }
        let share = bytes as f64 / took.as_secs_f64() / bytes_per_second;
        assert!(share > 0.8 && took < SILENCE / 2, "{bytes_per_second}: {share} in {took:?}");
    }
}

#[test]
fn the_lag_in_time_is_never_understated() {
    let mut first_copy = Progress::default();
    [0, 3000].into_iter().for_each(|ms| first_copy.observe(Offset(9), Offset(1), at(ms)));
    assert_eq!(first_copy.behind_for(Offset(2), at(4000)), Duration::from_secs(4));
    let mut progress = Progress::default();
    progress.observe(Offset(0), Offset(0), at(0));
    progress.confirm(Some(at(500)));
    assert_eq!(progress.behind_for(Offset(0), at(900)), Duration::ZERO);
    (1..=1000).for_each(|it| progress.observe(Offset(it), Offset(0), at(1000 * it as u64)));
    assert_eq!(progress.reached_at(Offset(0)), Some(at(500)));
    let reached = progress.reached_at(Offset(500)).expect("a mark");
    assert!((at(400_000)..=at(500_000)).contains(&reached), "{reached:?}");
    progress.observe(Offset(990), Offset(995), at(2_000_000));
    assert_eq!(progress.last(), Some((Offset(990), at(2_000_000))), "it can fall");
}

#[test]
fn the_sources_last_offsets_are_a_gap_only_while_it_keeps_sending_nothing() {
    let after = |to, is_compacted, confirmed_ms| {
        let mut progress = Progress::default();
        progress.observe(Offset(to), Offset(5), at(0));
        progress.note_nothing(Offset(5), Offset(to), is_compacted, at(0));
        progress.confirm(Some(at(confirmed_ms)));
        // A probe fetches nothing, so it shows no gap.
        progress.observe(Offset(to), Offset(5), at(60_000));
        progress
    };
    let cases = [(7, false, 10_000), (7, false, 9_999), (900, false, 10_000), (900, true, 10_000)];
    let ends = cases.map(|it| after(it.0, it.1, it.2).beyond_gap(Offset(5)).0);
    assert_eq!(ends, [7, 5, 5, 900]);
    let mut progress = after(7, false, 10_000);
    assert_eq!(progress.beyond_gap(Offset(4)), Offset(4), "a record before it is not committed");
    progress.observe(Offset(8), Offset(5), at(61_000));
    assert_eq!(progress.beyond_gap(Offset(5)), Offset(5));
}

#[test]
fn reports_are_repeated_and_a_bad_topic_delays_no_lookup_of_another() {
    let (mut reports, epoch) = (Reports::default(), LeaderEpoch(1));
    assert!(reports.set(key(0), epoch, Report::Failed(MirrorFailure::Diverged)));
    assert!(!reports.set(key(0), epoch, Report::Aligned));
    assert_eq!([0, 999, 1000].map(|ms| reports.take(at(ms)).len()), [1, 0, 1]);
    reports.remove(key(0));
    assert_eq!(reports.next(at(0)), None);

    let (mut lookups, [bad, good]) = (Lookups::default(), [1, 2].map(|it| TopicId(Uuid([it; 16]))));
    let mut now = at(0);
    while !lookups.is_stuck(bad) {
        lookups.request(bad, now);
        now = lookups.next().expect("requested");
        assert_eq!(lookups.take(now), [bad]);
    }
    lookups.request(bad, now);
    lookups.request(good, now);
    assert_eq!(lookups.take(now), [good]);
}
