mod cluster;
mod faults;
mod history;

use std::assert_matches;

use wire::record::control::KRaftVersionRecord;

use super::voters::voters_record;
use super::*;

fn config() -> QuorumConfig {
    QuorumConfig {
        node: BrokerId(1),
        directory: Uuid([5; 16]),
        endpoints: vec![VoterEndpoint {
            name: "CONTROLLER".into(),
            host: "localhost".into(),
            port: 9093,
        }],
    }
}

/// A freshly formatted directory: the checkpoint of the empty log, and no log.
fn formatted() -> RecoveredState {
    let mut recovered = RecoveredState::default();
    let set = format::own_voter_set(&config());
    let level = ControlRecord::KRaftVersion(KRaftVersionRecord { k_raft_version: 1 });
    recovered.observe(format::BEFORE_LOG, &level);
    recovered.observe(format::BEFORE_LOG, &ControlRecord::KRaftVoters(voters_record(&set)));
    recovered
}

fn start(recovered: RecoveredState) -> (Quorum, Vec<Effect>) {
    Quorum::start(Duration::ZERO, config(), recovered).expect("the only voter")
}

fn names(records: &[ControlRecord]) -> Vec<i16> {
    records.iter().map(ControlRecord::control_type).collect()
}

#[test]
fn the_first_start_writes_the_voters_into_the_log() {
    let (mut quorum, effects) = start(formatted());
    let [Effect::Persist { state, version }, Effect::Append { at, epoch, records }] = &*effects
    else {
        panic!("persist, then append: {effects:?}");
    };
    assert_eq!((state.epoch, state.leader, *version), (1, Some(BrokerId(1)), DataVersion::V1));
    assert_eq!((*at, *epoch), (Offset(0), LeaderEpoch(1)));
    assert_eq!(names(records), [2, 5, 6]);
    assert_eq!(quorum.high_watermark(), None);

    let effects =
        quorum.handle(Duration::ZERO, Event::Durable { epoch: LeaderEpoch(1), end: Offset(3) });
    assert_eq!(
        effects,
        [
            Effect::CommitAdvanced { high_watermark: Offset(3) },
            Effect::BecameLeader { epoch: LeaderEpoch(1), next: Offset(3) },
        ]
    );
    let effects =
        quorum.handle(Duration::ZERO, Event::Durable { epoch: LeaderEpoch(1), end: Offset(9) });
    assert_eq!(effects, [Effect::CommitAdvanced { high_watermark: Offset(9) }]);
    assert_eq!(
        quorum.handle(Duration::ZERO, Event::Durable { epoch: LeaderEpoch(1), end: Offset(9) }),
        []
    );
    let described = quorum.describe(77).expect("leads");
    assert_eq!(described.high_watermark, Some(Offset(9)));
    assert_eq!(described.voters[0].log_end, Some(Offset(9)));
    assert_eq!(described.voters[0].last_caught_up_ms, Some(77));
}

/// A Vote request from a candidate in epoch 5 whose log ends at `log_end`.
fn requested_by(candidate: i32, log_end: i64, pre_vote: bool) -> Event {
    let request = Request::Vote(VoteRequest {
        candidate: ReplicaKey { id: BrokerId(candidate), directory: Uuid::ZERO },
        epoch: LeaderEpoch(5),
        last_epoch: LeaderEpoch(i32::from(log_end > 0)),
        log_end: Offset(log_end),
        pre_vote,
        receiver: None,
    });
    Event::Received { id: RequestId(0), request }
}

fn grants(effects: &[Effect]) -> bool {
    effects.iter().any(|effect| match effect {
        Effect::Response { response, .. } => response.vote.is_some_and(|vote| vote.granted),
        _ => false,
    })
}

#[test]
fn a_voter_that_may_have_lost_its_disk_has_no_vote_until_it_has_what_is_committed() {
    let voters = [1, 2, 3].map(BrokerId).to_vec();
    let config = QuorumConfig { node: BrokerId(1), directory: Uuid([1; 16]), endpoints: vec![] };
    let start = || {
        let election =
            ElectionState { epoch: 0, leader: None, voted: None, voters: voters.clone() };
        let recovered = RecoveredState { election: Some(election), ..RecoveredState::default() };
        let options = QuorumOptions::default();
        Quorum::join(Duration::ZERO, config.clone(), options, recovered).expect("known").0
    };
    // The candidate has records, so the cluster is not new. A voter with an empty log must not vote, because
    // it could elect a candidate that lacks committed records.
    let mut lost = start();
    assert!(!grants(&lost.handle(Duration::ZERO, requested_by(2, 100, false))));
    // The blank voter follows, and may vote once it has reached the leader's high watermark.
    let (leader, epoch) = (BrokerId(3), LeaderEpoch(6));
    lost.handle(Duration::ZERO, Event::Learned(LeaderAndEpoch { epoch, leader: Some(leader) }));
    let heard = |high_watermark| Event::FetchResponded { leader, epoch, high_watermark };
    lost.handle(Duration::ZERO, heard(Offset(120)));
    assert!(lost.blank.is_some());
    let end = Offset(120);
    lost.handle(Duration::ZERO, Event::Replicated { end, last_epoch: epoch });
    lost.handle(Duration::ZERO, heard(Offset(120)));
    assert!(lost.blank.is_none());
    // Hearing from the leader is not enough: the third voter may have won a newer epoch with a vote that this
    // node has forgotten.
    for third_epoch in [epoch, LeaderEpoch(7)] {
        let mut lost = start();
        lost.handle(Duration::ZERO, Event::Learned(LeaderAndEpoch { epoch, leader: Some(leader) }));
        lost.handle(Duration::ZERO, Event::Replicated { end, last_epoch: epoch });
        let requested = lost.handle(Duration::ZERO, heard(end));
        assert!(
            requested.iter().any(|effect| matches!(effect, Effect::Send { to: BrokerId(2), .. }))
        );
        assert!(lost.is_blank() && !lost.may_be_counted());
        let response = Response {
            known: LeaderAndEpoch { epoch: third_epoch, leader: None },
            fault: None,
            vote: None,
        };
        lost.handle(Duration::ZERO, Event::Responded { from: BrokerId(2), response });
        assert_eq!((lost.epoch(), lost.is_blank()), (third_epoch, third_epoch != epoch));
    }
    // In a new cluster no voter has a log.
    let mut new = start();
    assert!(!grants(&new.handle(Duration::ZERO, requested_by(2, 0, true))));
    assert!(grants(&new.handle(Duration::ZERO, requested_by(3, 0, true))));
    assert!(grants(&new.handle(Duration::ZERO, requested_by(2, 0, false))));
}

#[test]
fn a_voter_that_restarts_while_it_refills_still_has_no_vote() {
    for was_blank in [false, true] {
        let voters = [1, 2, 3].map(BrokerId).to_vec();
        let election = Some(ElectionState { epoch: 1, leader: None, voted: None, voters });
        let recovered = RecoveredState {
            election,
            log_end: Offset(9),
            last_epoch: 1,
            was_blank,
            ..RecoveredState::default()
        };
        let joined = Quorum::join(Duration::ZERO, config(), QuorumOptions::default(), recovered);
        let responded =
            joined.expect("known").0.handle(Duration::ZERO, requested_by(2, 100, false));
        assert_eq!(grants(&responded), !was_blank);
    }
}

/// The leader of two voters wrote its own removal, and both lost power before the other had read it.
#[test]
fn a_removed_leader_leads_once_more_to_commit_its_removal() {
    let mut recovered = RecoveredState { log_end: Offset(51), last_epoch: 5, ..formatted() };
    let mut set = format::own_voter_set(&config());
    let other = Voter { directory: Uuid([2; 16]), ..set.voters[&BrokerId(1)].clone() };
    set.voters.insert(BrokerId(2), other);
    recovered.observe(Offset(10), &ControlRecord::KRaftVoters(voters_record(&set)));
    set.voters.remove(&BrokerId(1));
    recovered.observe(Offset(50), &ControlRecord::KRaftVoters(voters_record(&set)));
    let joined = Quorum::join(Duration::ZERO, config(), QuorumOptions::default(), recovered);
    let (mut quorum, _) = joined.expect("known");
    assert!(!grants(&quorum.handle(Duration::ZERO, requested_by(2, 50, true))));
    for pre_vote in [true, false] {
        let vote = Some(Vote { pre_vote, granted: true });
        let response = Response { known: quorum.known(), fault: None, vote };
        quorum.handle(Duration::ZERO, Event::Responded { from: BrokerId(2), response });
    }
    assert_matches!(quorum.state(), State::Leader(_));
    let replica = ReplicaKey { id: BrokerId(2), directory: Uuid([2; 16]) };
    quorum
        .handle(Duration::ZERO, Event::Fetched { replica, epoch: quorum.epoch(), end: Offset(52) });
    assert_eq!((quorum.high_watermark(), quorum.state()), (Some(Offset(52)), &State::Resigned));
}

/// Two of three voters notice at the same time that the leader's process has ended, and each votes for
/// itself: neither waits until the election times out.
#[test]
fn who_splits_the_votes_with_another_stands_again_soon() {
    let voters = [1, 2, 3].map(BrokerId).to_vec();
    let election = ElectionState { epoch: 5, leader: Some(BrokerId(3)), voted: None, voters };
    let (log_end, last_epoch) = (Offset(50), 5);
    let recovered = RecoveredState {
        election: Some(election),
        log_end,
        last_epoch,
        ..RecoveredState::default()
    };
    let options = QuorumOptions::default();
    let joined = Quorum::join(Duration::ZERO, config(), options, recovered);
    let (mut quorum, _) = joined.expect("known");
    let (leader, epoch) = (BrokerId(3), LeaderEpoch(5));
    let election_at = |effects: Vec<Effect>| {
        let mut timers = effects.into_iter().filter_map(|effect| match effect {
            Effect::SetTimer { timer: Timer::Election, at } => Some(at),
            _ => None,
        });
        timers.next_back().expect("it stands again")
    };
    let at = election_at(quorum.handle(Duration::ZERO, Event::LeaderGone { leader, epoch }));
    quorum.handle(at, Event::Timer(Timer::Election));
    let vote = Some(Vote { pre_vote: true, granted: true });
    let response = Response { known: quorum.known(), fault: None, vote };
    quorum.handle(at, Event::Responded { from: BrokerId(2), response });
    assert_matches!(quorum.state(), State::Candidate(_));
    let rejected = Response {
        known: LeaderAndEpoch { epoch: LeaderEpoch(6), leader: None },
        fault: None,
        vote: Some(Vote { pre_vote: false, granted: false }),
    };
    let responded = quorum.handle(at, Event::Responded { from: BrokerId(2), response: rejected });
    assert!(election_at(responded) <= at + Duration::from_millis(100));
}

/// Two of three voters lose a leader that hangs, and the one with the longer log notices first. The
/// other rejects its pre-vote until it has noticed too.
#[test]
fn who_was_rejected_too_early_retries_when_the_other_stands() {
    let voters = [1, 2, 3].map(BrokerId).to_vec();
    let election = ElectionState { epoch: 5, leader: Some(BrokerId(3)), voted: None, voters };
    let (log_end, last_epoch) = (Offset(50), 5);
    let recovered = RecoveredState {
        election: Some(election),
        log_end,
        last_epoch,
        ..RecoveredState::default()
    };
    let joined = Quorum::join(Duration::ZERO, config(), QuorumOptions::default(), recovered);
    let (mut quorum, _) = joined.expect("known");
    let (leader, epoch) = (BrokerId(3), LeaderEpoch(5));
    let responded = Event::FetchResponded { leader, epoch, high_watermark: Offset(50) };
    quorum.handle(Duration::ZERO, responded);
    let pre_votes = |effects: Vec<Effect>| {
        let requested = effects.iter().filter(|effect| {
            matches!(effect, Effect::Send { request: Request::Vote(vote), .. } if vote.pre_vote)
        });
        requested.count()
    };
    let at = Duration::from_secs(60);
    assert_eq!(pre_votes(quorum.handle(at, Event::Timer(Timer::Fetch))), 2);
    assert_eq!(pre_votes(quorum.handle(at, requested_by(2, 40, true))), 2);
    assert_matches!(quorum.state(), State::Prospective(_));
    assert_eq!(quorum.known().leader, Some(leader));
}

#[test]
fn a_controller_that_the_static_list_does_not_name_gets_no_vote() {
    let start = |voters: &[i32]| {
        let voters = voters.iter().copied().map(BrokerId).collect();
        let election = ElectionState { epoch: 4, leader: None, voted: None, voters };
        let (log_end, last_epoch) = (Offset(50), 1);
        let recovered = RecoveredState {
            election: Some(election),
            log_end,
            last_epoch,
            ..RecoveredState::default()
        };
        let options = QuorumOptions::default();
        Quorum::join(Duration::ZERO, config(), options, recovered).expect("known").0
    };
    assert!(grants(&start(&[1, 2, 3]).handle(Duration::ZERO, requested_by(2, 100, false))));
    assert!(!grants(&start(&[1, 3, 4]).handle(Duration::ZERO, requested_by(2, 100, false))));
}

#[test]
fn every_start_is_a_new_epoch() {
    let mut recovered = formatted();
    let set = format::own_voter_set(&config());
    recovered.observe(Offset(2), &ControlRecord::KRaftVoters(voters_record(&set)));
    recovered.log_end = Offset(40);
    recovered.last_epoch = 7;
    // The log is ahead of quorum-state: the file was lost, or its write was.
    recovered.election =
        Some(ElectionState { epoch: 5, leader: Some(BrokerId(1)), voted: None, voters: vec![] });
    let (quorum, effects) = start(recovered);
    let Some(Effect::Append { at, epoch, records }) = effects.last() else { panic!("{effects:?}") };
    assert_eq!((*at, *epoch), (Offset(40), LeaderEpoch(8)));
    assert_eq!(names(records), [2], "the voters are in the log already");
    assert_eq!(quorum.leader(), Some(BrokerId(1)));
}

#[test]
fn a_moved_listener_is_reported() {
    let mut recovered = formatted();
    let mut set = format::own_voter_set(&config());
    set.voters.get_mut(&BrokerId(1)).expect("own").endpoints[0].port = 1;
    recovered.observe(Offset(2), &ControlRecord::KRaftVoters(voters_record(&set)));
    let (quorum, effects) = start(recovered);
    let Some(Effect::Append { records, .. }) = effects.last() else { panic!("{effects:?}") };
    assert_eq!(names(records), [2, 5, 6]);
    assert_eq!(*quorum.voters(), format::own_voter_set(&config()));
}

#[test]
fn a_static_lone_voter_of_kafka_goes_on_at_level_0() {
    let election = ElectionState { epoch: 3, leader: None, voted: None, voters: vec![BrokerId(1)] };
    let log_end = Offset(20);
    let (quorum, effects) = start(RecoveredState {
        election: Some(election),
        log_end,
        last_epoch: 3,
        ..RecoveredState::default()
    });
    let [Effect::Persist { state, version: DataVersion::V0 }, Effect::Append { records, .. }] =
        &*effects
    else {
        panic!("{effects:?}");
    };
    assert_eq!(state.voters, [BrokerId(1)]);
    assert_eq!(names(records), [2]);
    assert_eq!(quorum.snapshot_voters(Offset(20)), None);
}

#[test]
fn a_node_that_may_not_lead_alone_gets_the_reason() {
    let rejected = |recovered| {
        Quorum::start(Duration::ZERO, config(), recovered).map(|_| ()).expect_err("rejected")
    };
    assert_eq!(rejected(RecoveredState::default()), StartError::NoVoters);

    let mut two = formatted();
    let mut set = format::own_voter_set(&config());
    let other = set.voters[&BrokerId(1)].clone();
    set.voters.insert(BrokerId(2), other);
    two.observe(Offset(9), &ControlRecord::KRaftVoters(voters_record(&set)));
    assert_eq!(rejected(two), StartError::OtherVoters { voters: vec![BrokerId(1), BrokerId(2)] });

    let mut replaced = formatted();
    let mut set = format::own_voter_set(&config());
    set.voters.get_mut(&BrokerId(1)).expect("own").directory = Uuid([6; 16]);
    replaced.observe(Offset(9), &ControlRecord::KRaftVoters(voters_record(&set)));
    assert_matches!(rejected(replaced), StartError::NotAVoter { .. });

    let mut newer = formatted();
    let level = ControlRecord::KRaftVersion(KRaftVersionRecord { k_raft_version: 2 });
    newer.observe(Offset(9), &level);
    assert_eq!(rejected(newer), StartError::KraftVersion(2));
}

#[test]
fn a_stopped_leader_commits_nothing_more() {
    let (mut quorum, _) = start(formatted());
    quorum.handle(Duration::ZERO, Event::Durable { epoch: LeaderEpoch(1), end: Offset(3) });
    let effects = quorum.handle(Duration::ZERO, Event::Shutdown);
    assert_eq!(effects, [Effect::LostLeadership { epoch: LeaderEpoch(1) }]);
    assert_eq!(
        quorum.handle(Duration::ZERO, Event::Durable { epoch: LeaderEpoch(1), end: Offset(5) }),
        []
    );
    assert_eq!(quorum.leader(), None);
}

#[test]
fn snapshots_name_the_voters_of_their_time() {
    let (mut quorum, _) = start(formatted());
    let mut set = format::own_voter_set(&config());
    set.voters.get_mut(&BrokerId(1)).expect("own").endpoints[0].port = 1;
    quorum.observe(Offset(30), &ControlRecord::KRaftVoters(voters_record(&set)));
    let port = |end| {
        let (level, set) = quorum.snapshot_voters(Offset(end)).expect("level 1");
        assert_eq!(level, 1);
        set.voters[&BrokerId(1)].endpoints[0].port
    };
    assert_eq!((port(30), port(31)), (9093, 1));
}

#[test]
fn snapshots_are_due_by_bytes_or_age() {
    let policy = SnapshotPolicy { bytes_max: 100, interval: Some(Duration::from_secs(10)) };
    let mut since = RecordsSinceSnapshot::default();
    let at = Duration::from_secs;
    assert!(!since.is_due(at(1000), policy), "nothing to write");
    since.applied(at(5), 60);
    assert!(!since.is_due(at(14), policy));
    assert!(since.is_due(at(15), policy));
    since.applied(at(6), 60);
    assert!(since.is_due(at(6), policy));
    since.taken();
    assert!(!since.is_due(at(1000), policy));
}

#[test]
fn snapshot_names_are_kafkas() {
    let id = SnapshotId { end: Offset(72), epoch: 2 };
    assert_eq!(id.to_string(), "00000000000000000072-0000000002.checkpoint");
    assert_eq!(SnapshotId::parse(&id.to_string()), Some(id));
    for other in [
        "00000000000000000072-0000000002.checkpoint.part",
        "00000000000000000072-0000000002.checkpoint.deleted",
        "bootstrap.checkpoint",
        "72-2.checkpoint",
        "99999999999999999999-0000000002.checkpoint",
    ] {
        assert_eq!(SnapshotId::parse(other), None, "{other}");
    }
}

#[test]
fn a_snapshot_cut_anywhere_is_rejected() {
    let id = SnapshotId { end: Offset(5), epoch: 1 };
    let records = format::bootstrap_levels();
    let place = snapshot::Place { epoch: 1, now_ms: 9 };
    let version = crate::features::MetadataVersion::LATEST;
    let bytes = snapshot::file(place, 8, None, &records, version).expect("valid");
    assert_eq!(snapshot::decode(id, &bytes).expect("whole").image.provenance().timestamp_ms, 8);
    for cut in 0..bytes.len() {
        assert!(snapshot::decode(id, &bytes[..cut]).is_err(), "cut after {cut} bytes");
    }
}
