use std::cell::RefCell;
use std::rc::Rc;

use engine::ids::Offset;
use net_core::calls::fetch::PartitionFetch;

use super::*;

fn requested(topic: &str, partition: i32) -> RequestedPartition {
    let topic = TopicRef::Name(Arc::from(topic));
    let (epoch, last_epoch) = (LeaderEpoch::NONE, LeaderEpoch::NONE);
    let want = PartitionFetch {
        epoch,
        from: Offset(0),
        last_epoch,
        log_start: Offset(-1),
        synced: Offset(-1),
        max_bytes: 1,
    };
    RequestedPartition { topic, partition, want }
}

fn status_of(high_watermark: i64) -> PartitionStatus {
    PartitionStatus { high_watermark, log_start: 0, records: false, urgent: false, failed: false }
}

fn of(partitions: i32) -> NewSessionFetch {
    let parts =
        (0..partitions).map(|partition| (requested("t", partition), status_of(0))).collect();
    NewSessionFetch { of_replica: false, by_id: false, parts }
}

fn request(id: i32, epoch: i32) -> IncrementalFetch {
    IncrementalFetch { id, epoch, by_id: false, changed: Parts::new(), forgotten: Vec::new() }
}

fn resume(
    sessions: &mut Sessions,
    now: Instant,
    request: IncrementalFetch,
) -> Result<ResumedSession, SessionError> {
    sessions.resume(now, request, |_| true)
}

fn goes_with(requested: Parts<RequestedPartition>) -> ResumedSession {
    ResumedSession::Goes { requested, has_resting: false }
}

fn at(seconds: u64) -> Instant {
    Instant::ZERO + Duration::from_secs(seconds)
}

/// An empty session cache for core 1 of a node with 3 cores, and a generator of session ids.
fn sessions(slots_of_node: usize) -> (Sessions, impl FnMut() -> u64) {
    let mut next = 0;
    let random = move || {
        next += 1;
        next
    };
    let slots = Arc::new(FetchSlots::new(slots_of_node, PARTITIONS_MAX));
    (Sessions::new(CoreId(1), 3, &slots, Box::new(|_| panic!("no other core has any"))), random)
}

/// The cache of core 2 of the same node, and the sessions that it has other cores close.
fn beside(other: &Sessions) -> (Sessions, Rc<RefCell<Vec<EvictedSession>>>) {
    let closed = Rc::<RefCell<Vec<_>>>::default();
    let noted = Rc::clone(&closed);
    let close_elsewhere = Box::new(move |evicted| noted.borrow_mut().push(evicted));
    (Sessions::new(CoreId(2), 3, &other.slots, close_elsewhere), closed)
}

const PARTITIONS_MAX: usize = 1_000;

#[test]
fn an_id_names_its_core() {
    let (mut sessions, mut random) = sessions(10);
    for _ in 0..10 {
        let id = sessions.open(at(0), of(1), &mut random).expect("room");
        assert_eq!(id % 3, 1);
    }
    assert_eq!(sessions.open(at(0), of(1), &mut random), None, "one core has taken all slots");
    assert_eq!(sessions.len(), 10);
    let largest = sessions.id(u64::MAX);
    assert!(largest > 0);
}

#[test]
fn a_follower_gets_the_high_watermark_again_in_each_leader_epoch() {
    for of_replica in [true, false] {
        let (mut sessions, random) = sessions(1);
        let id = sessions.open(at(0), NewSessionFetch { of_replica, ..of(1) }, random).unwrap();
        let mut is_sent = |session_epoch, leader_epoch| {
            let mut partition = requested("t", 0);
            partition.want.epoch = LeaderEpoch(leader_epoch);
            let fetch =
                IncrementalFetch { changed: [partition].into(), ..request(id, session_epoch) };
            resume(&mut sessions, at(1), fetch).unwrap();
            sessions.settle(id, session_epoch, &[status_of(14)]).unwrap()[0]
        };
        let sent = [is_sent(1, 3), is_sent(2, 3), is_sent(3, 4), is_sent(4, 4)];
        assert_eq!(sent, [true, false, of_replica, false]);
    }
}

#[test]
fn only_changed_partitions_are_sent_again() {
    let (mut sessions, random) = sessions(1);
    let id = sessions.open(at(0), of(3), random).expect("room");
    let goes = resume(&mut sessions, at(1), request(id, 1));
    assert_eq!(
        goes,
        Ok(goes_with(vec![requested("t", 0), requested("t", 1), requested("t", 2)].into()))
    );
    let records = PartitionStatus { records: true, ..status_of(7) };
    assert_eq!(
        sessions.settle(id, 1, &[records, status_of(0), status_of(5)]),
        Ok(vec![true, false, true].into())
    );
    // A partition that returned records is served last.
    let goes = resume(&mut sessions, at(2), request(id, 2));
    assert_eq!(
        goes,
        Ok(goes_with(vec![requested("t", 1), requested("t", 2), requested("t", 0)].into()))
    );
    assert_eq!(
        sessions.settle(id, 2, &[status_of(0), status_of(5), status_of(7)]),
        Ok(vec![false; 3].into())
    );
}

#[test]
fn partitions_with_records_go_last_and_move_only_if_they_must() {
    for mask in 0..8_i32 {
        let (mut sessions, random) = sessions(1);
        let id = sessions.open(at(0), of(3), random).expect("room");
        resume(&mut sessions, at(1), request(id, 1)).expect("goes on");
        let has_records = |partition: i32| mask & (1 << partition) != 0;
        let mut order = [0, 1, 2];
        let status = order.map(|it| PartitionStatus { records: has_records(it), ..status_of(0) });
        sessions.settle(id, 1, &status).expect("goes on");
        order.sort_by_key(|it| has_records(*it));
        let expected = order.iter().map(|it| requested("t", *it)).collect();
        assert_eq!(resume(&mut sessions, at(2), request(id, 2)), Ok(goes_with(expected)));
        assert_eq!(sessions.by_id.get(&id).expect("open").next_place == 3, order == [0, 1, 2]);
    }
}

#[test]
fn after_an_error_a_partition_is_sent_again() {
    let (mut sessions, random) = sessions(1);
    let id = sessions.open(at(0), of(1), random).expect("room");
    let failed = PartitionStatus { failed: true, urgent: true, ..status_of(-1) };
    for (epoch, (said, news)) in
        (1..).zip([(failed, true), (status_of(0), true), (status_of(0), false)])
    {
        resume(&mut sessions, at(1), request(id, epoch)).expect("goes on");
        assert_eq!(sessions.settle(id, epoch, &[said]), Ok(vec![news].into()), "epoch {epoch}");
    }
}

#[test]
fn requests_change_what_is_read() {
    let (mut sessions, random) = sessions(1);
    let id = sessions.open(at(0), of(2), random).expect("room");
    let mut moved = requested("t", 1);
    moved.want.from = Offset(9);
    let forgotten = vec![(requested("t", 0).topic, 0)];
    let changed = vec![moved.clone(), requested("u", 5)].into();
    let resumed =
        resume(&mut sessions, at(1), IncrementalFetch { changed, forgotten, ..request(id, 1) });
    assert_eq!(resumed, Ok(goes_with(vec![moved, requested("u", 5)].into())));
    // A newly added partition is always included in the response.
    assert_eq!(sessions.settle(id, 1, &[status_of(0), status_of(0)]), Ok(vec![false, true].into()));
    let forgotten = vec![(requested("t", 0).topic, 1), (requested("u", 0).topic, 5)];
    let resumed = resume(&mut sessions, at(2), IncrementalFetch { forgotten, ..request(id, 2) });
    assert_eq!(resumed, Ok(ResumedSession::Ended));
    assert_eq!(resume(&mut sessions, at(3), request(id, 3)), Err(SessionError::NotFound));
    assert_eq!(sessions.slots.usage(), (0, 0));
}

#[test]
fn requests_that_do_not_match_their_session_are_rejected() {
    let (mut sessions, random) = sessions(1);
    let id = sessions.open(at(0), of(1), random).expect("room");
    assert_eq!(resume(&mut sessions, at(1), request(id + 3, 1)), Err(SessionError::NotFound));
    assert_eq!(
        resume(&mut sessions, at(1), request(id, 2)),
        Err(SessionError::Epoch { current: 1 })
    );
    let by_id = IncrementalFetch { by_id: true, ..request(id, 1) };
    assert_eq!(resume(&mut sessions, at(1), by_id), Err(SessionError::TopicIds));
    resume(&mut sessions, at(1), request(id, 1)).expect("goes on");
    assert_eq!(
        resume(&mut sessions, at(1), request(id, 1)),
        Err(SessionError::Epoch { current: 2 })
    );
    sessions.close(id);
    assert_eq!(sessions.settle(id, 1, &[status_of(0)]), Err(SessionError::NotFound));
    assert_eq!(next_epoch(i32::MAX), 1);
}

#[test]
fn idle_sessions_give_way_to_any_other() {
    let (mut sessions, mut random) = sessions(2);
    let idle = sessions.open(at(0), of(9), &mut random).expect("room");
    let busy = sessions.open(at(0), of(9), &mut random).expect("room");
    resume(&mut sessions, at(100), request(busy, 1)).expect("goes on");
    assert_eq!(sessions.open(at(120), of(1), &mut random), None, "not idle for long enough");
    assert!(sessions.open(at(121), of(1), &mut random).is_some());
    assert_eq!(resume(&mut sessions, at(121), request(idle, 1)), Err(SessionError::NotFound));
    assert!(resume(&mut sessions, at(121), request(busy, 2)).is_ok());
}

#[test]
fn small_old_sessions_give_way_to_larger_ones() {
    let (mut sessions, mut random) = sessions(1);
    let small = sessions.open(at(0), of(2), &mut random).expect("room");
    for (epoch, second) in (1..).zip([100, 200]) {
        resume(&mut sessions, at(second), request(small, epoch)).expect("goes on");
    }
    assert_eq!(sessions.open(at(201), of(2), &mut random), None, "not larger");
    assert!(sessions.open(at(201), of(3), &mut random).is_some());
    assert_eq!(sessions.len(), 1);
}

#[test]
fn replicas_push_consumers_out() {
    let (mut sessions, mut random) = sessions(1);
    sessions.open(at(0), of(9), &mut random).expect("room");
    let replica = NewSessionFetch { of_replica: true, ..of(1) };
    assert!(sessions.open(at(1), replica, &mut random).is_some(), "though it is young and large");
    assert_eq!(sessions.open(at(100), of(99), &mut random), None);
}

#[test]
fn partitions_are_bounded() {
    let (mut sessions, mut random) = sessions(2);
    let most = i32::try_from(PARTITIONS_MAX).expect("fits");
    let id = sessions.open(at(0), of(most), &mut random).expect("room");
    assert_eq!(sessions.open(at(0), of(1), &mut random), None);
    let changed = vec![requested("u", 0)].into();
    let resumed = resume(&mut sessions, at(1), IncrementalFetch { changed, ..request(id, 1) });
    assert_eq!(resumed, Err(SessionError::NotFound), "it goes on without a session");
    assert_eq!(sessions.slots.usage(), (0, 0));
}

#[test]
fn a_session_moves_with_its_state_and_its_slot() {
    let (mut from, mut random) = sessions(1);
    let (mut to, _) = beside(&from);
    let id = from.open(at(0), of(2), &mut random).expect("room");
    assert!(resume(&mut from, at(1), request(id, 1)).is_ok());
    let with_records = PartitionStatus { records: true, ..status_of(7) };
    assert_eq!(from.settle(id, 1, &[with_records, status_of(0)]), Ok(vec![true, false].into()));
    assert_eq!(from.take(id, 1), Ok(None), "a late request");
    let moved = from.take(id, 2).expect("it is there").expect("it moves");
    to.adopt(at(2), *moved);
    assert_eq!((from.len(), to.len(), to.slots.usage()), (0, 1, (1, 2)));
    assert_eq!(from.take(id, 2), Err(SessionError::NotFound));
    let order = vec![requested("t", 1), requested("t", 0)].into();
    assert_eq!(resume(&mut to, at(3), request(id, 2)), Ok(goes_with(order)));
    assert_eq!(to.settle(id, 2, &[status_of(0), status_of(7)]), Ok(vec![false, false].into()));
}

#[test]
fn a_session_evicts_one_of_another_core() {
    let (mut first, mut random) = sessions(1);
    let (mut second, closed) = beside(&first);
    let idle = first.open(at(0), of(1), &mut random).expect("room");
    assert_eq!(second.open(at(1), of(1), &mut random), None, "the slots belong to the node");
    assert!(second.open(at(121), of(1), &mut random).is_some());
    assert_eq!(*closed.borrow(), [(CoreId(1), idle)]);
    assert_eq!(resume(&mut first, at(121), request(idle, 1)), Err(SessionError::NotFound));
    assert_eq!((first.len(), second.slots.usage()), (0, (1, 1)));
}

#[test]
fn consumers_do_not_keep_the_room_for_partitions_from_a_follower() {
    let (mut sessions, mut random) = sessions(10);
    for _ in 0..4 {
        sessions.open(at(0), of(250), &mut random).expect("room");
    }
    assert_eq!(sessions.open(at(1), of(400), &mut random), None);
    let replica = NewSessionFetch { of_replica: true, ..of(400) };
    assert!(sessions.open(at(1), replica, &mut random).is_some());
    assert_eq!((sessions.len(), sessions.slots.usage()), (3, (3, 900)));
}
