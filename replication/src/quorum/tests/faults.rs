//! Tests in which node 1 of three voters meets one fault at a time.

use std::assert_matches;

use super::*;

const EPOCH: LeaderEpoch = LeaderEpoch(5);
const LEADER: BrokerId = BrokerId(3);
const NOW: Duration = Duration::ZERO;

fn key(id: i32) -> ReplicaKey {
    ReplicaKey { id: BrokerId(id), directory: Uuid::ZERO }
}

fn join(recovered: RecoveredState) -> Quorum {
    Quorum::join(NOW, config(), QuorumOptions::default(), recovered).expect("known").0
}

/// A static voter whose log ends at 50.
fn recovered(leader: Option<BrokerId>) -> RecoveredState {
    let voters = [1, 2, 3].map(BrokerId).to_vec();
    let election = Some(ElectionState { epoch: EPOCH.0, leader, voted: None, voters });
    RecoveredState { election, log_end: Offset(50), last_epoch: 1, ..RecoveredState::default() }
}

/// A follower whose high watermark is 40.
fn follower() -> Quorum {
    let mut quorum = join(recovered(Some(LEADER)));
    quorum.handle(NOW, fetch_response(40));
    quorum
}

/// A node that has won epoch 6, and has committed nothing in it.
fn new_leader() -> Quorum {
    let mut quorum = follower();
    quorum.handle(NOW, Event::LeaderGone { leader: LEADER, epoch: EPOCH });
    ring(&mut quorum);
    for pre_vote in [true, false] {
        respond(&mut quorum, 2, Vote { pre_vote, granted: true });
    }
    quorum.handle(NOW, Event::Durable { epoch: quorum.epoch(), end: Offset(51) });
    assert_eq!(quorum.known(), LeaderAndEpoch { epoch: LeaderEpoch(6), leader: Some(BrokerId(1)) });
    quorum
}

fn fetch_response(high_watermark: i64) -> Event {
    Event::FetchResponded { leader: LEADER, epoch: EPOCH, high_watermark: Offset(high_watermark) }
}

fn respond(quorum: &mut Quorum, from: i32, vote: Vote) {
    let response = Response { known: quorum.known(), fault: None, vote: Some(vote) };
    quorum.handle(NOW, Event::Responded { from: BrokerId(from), response });
}

/// Fires the election timer. Returns the number of pre-vote requests sent to node 2.
fn ring(quorum: &mut Quorum) -> usize {
    let effects = quorum.handle(quorum.timers[&Timer::Election], Event::Timer(Timer::Election));
    let is_pre_vote = |effect: &&Effect| matches!(effect, Effect::Send { to: BrokerId(2), request: Request::Vote(it) } if it.pre_vote);
    effects.iter().filter(is_pre_vote).count()
}

const REJECTED: Vote = Vote { pre_vote: true, granted: false };

#[test]
fn a_voter_that_alone_misses_the_leader_keeps_its_epoch() {
    let mut quorum = follower();
    quorum.handle(NOW, Event::LeaderGone { leader: LEADER, epoch: EPOCH });
    let mut pre_votes = 0;
    while ring(&mut quorum) == 1 {
        pre_votes += 1;
        respond(&mut quorum, 2, REJECTED);
    }
    assert!((10..30).contains(&pre_votes), "{pre_votes}");
    assert_eq!((quorum.epoch(), quorum.leader()), (EPOCH, Some(LEADER)));
}

#[test]
fn a_pre_vote_that_came_too_early_is_repeated() {
    let mut quorum = follower();
    quorum.handle(NOW, Event::LeaderGone { leader: LEADER, epoch: EPOCH });
    ring(&mut quorum);
    respond(&mut quorum, 2, REJECTED);
    assert_eq!(ring(&mut quorum), 1);
    respond(&mut quorum, 2, Vote { pre_vote: true, granted: true });
    assert_matches!(quorum.state(), State::Candidate(_));
}

#[test]
fn a_new_leader_reports_no_high_watermark_until_it_commits() {
    let mut quorum = new_leader();
    assert_eq!(quorum.leader_high_watermark(), None);
    assert_eq!(quorum.describe(0).expect("it leads").high_watermark, None);
    quorum.handle(NOW, Event::Fetched { replica: key(2), epoch: quorum.epoch(), end: Offset(51) });
    assert_eq!(quorum.leader_high_watermark(), Some(Offset(51)));
}

#[test]
fn progress_from_an_earlier_epoch_commits_nothing() {
    let mut quorum = new_leader();
    quorum.handle(NOW, Event::Fetched { replica: key(2), epoch: EPOCH, end: Offset(51) });
    quorum.handle(NOW, Event::Durable { epoch: EPOCH, end: Offset(99) });
    assert_eq!((quorum.leader_high_watermark(), quorum.log_end().0), (None, Offset(51)));
}

#[test]
fn a_voter_that_downloads_a_snapshot_keeps_the_leader_in_office() {
    for downloads in [true, false] {
        let mut quorum = new_leader();
        for second in (1..10).map(Duration::from_secs) {
            if downloads {
                let epoch = quorum.epoch();
                quorum.handle(second, Event::FetchedSnapshot { replica: key(2), epoch });
            }
            quorum.handle(second, Event::Timer(Timer::CheckQuorum));
        }
        assert_eq!(matches!(quorum.state(), State::Leader(_)), downloads);
    }
}

#[test]
fn a_dynamic_voter_that_lost_its_log_has_no_vote_until_it_has_the_log_again() {
    let mut quorum = join(RecoveredState { loss: Some(Loss::Log), ..RecoveredState::default() });
    assert!(!grants(&quorum.handle(NOW, requested_by(2, 0, false))), "it knows no voters yet");
    quorum.handle(NOW, Event::Learned(LeaderAndEpoch { epoch: EPOCH, leader: Some(LEADER) }));
    // The cluster began with this node alone.
    let mut set = format::own_voter_set(&config());
    let level = KRaftVersionRecord { k_raft_version: 1 };
    quorum.observe(Offset(1), &ControlRecord::KRaftVersion(level));
    quorum.observe(Offset(2), &ControlRecord::KRaftVoters(voters_record(&set)));
    quorum.handle(NOW, Event::Replicated { end: Offset(3), last_epoch: LeaderEpoch(1) });
    quorum.handle(NOW, fetch_response(50));
    quorum.handle(Duration::from_secs(9), Event::Timer(Timer::Fetch));
    assert!(!quorum.is_only_voter() && !quorum.may_be_counted());
    assert_eq!(quorum.leader(), Some(LEADER));
    for id in [2, 3, 4, 5] {
        let voter = Voter { directory: Uuid([id; 16]), ..quorum.own_voter() };
        set.voters.insert(BrokerId(id.into()), voter);
    }
    quorum.observe(Offset(9), &ControlRecord::KRaftVoters(voters_record(&set)));
    quorum.handle(NOW, Event::Replicated { end: Offset(50), last_epoch: EPOCH });
    quorum.handle(NOW, fetch_response(50));
    assert!(quorum.is_blank() && !quorum.may_be_counted(), "two of five may be out of date");
    respond(&mut quorum, 4, REJECTED);
    assert!(!quorum.is_blank() && quorum.may_be_counted());
}

#[test]
fn voters_that_lost_their_logs_begin_no_new_cluster() {
    let empty = RecoveredState { log_end: Offset::ZERO, last_epoch: 0, ..recovered(None) };
    let mut quorum = join(RecoveredState { loss: Some(Loss::Log), ..empty });
    for candidate in [2, 3, 2] {
        assert!(!grants(&quorum.handle(NOW, requested_by(candidate, 0, true))));
    }
}

#[test]
fn a_voter_that_lost_its_votes_votes_again_from_the_next_epoch_on() {
    let mut quorum = join(RecoveredState { loss: Some(Loss::Votes), ..recovered(None) });
    assert!(!grants(&quorum.handle(NOW, requested_by(2, 100, true))));
    assert!(!grants(&quorum.handle(NOW, requested_by(3, 100, false))), "it may have voted for 2");
    assert!(!quorum.is_blank());
    assert!(grants(&quorum.handle(NOW, requested_by(3, 100, true))));
}

#[test]
fn a_second_leader_of_an_epoch_is_not_followed() {
    for claimed in [1, 2].map(BrokerId) {
        let mut quorum = follower();
        quorum.handle(Duration::from_secs(9), Event::Timer(Timer::Fetch));
        let request = Request::BeginEpoch { leader: claimed, epoch: EPOCH, receiver: None };
        quorum.handle(NOW, Event::Received { id: RequestId(0), request });
        assert_eq!(quorum.known().leader, Some(LEADER));
    }
}

#[test]
#[should_panic(expected = "a blank voter is a candidate or the leader")]
fn a_broken_invariant_is_noticed_at_the_next_event() {
    let mut quorum = new_leader();
    quorum.blank = Some(Blank::default());
    quorum.handle(NOW, Event::Timer(Timer::Fetch));
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "which no majority has on disk")]
fn a_commit_without_a_majority_is_noticed() {
    let mut quorum = new_leader();
    let (before, high_watermark) = (quorum.promises(), Offset(51));
    quorum.high_watermark = Some(high_watermark);
    quorum.check_invariants(before, &[Effect::CommitAdvanced { high_watermark }]);
}
