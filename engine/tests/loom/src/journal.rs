//! How cores pass the journal's writer, and requests to it.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use loom::thread::{JoinHandle, spawn};

use self::real::{Event, Request, Shared};
use crate::{doubles::block_on, model};

mod real {
    engine_file!("log/journal/shared.rs", std, crossbeam_queue, futures_util);
}

mod cancel {
    pub type Cancelling = ();
}

mod replay {
    pub type Outcome = ();
}

mod wipe {
    pub type Step = ();
}

mod writer {
    pub type Writer = ();
}

mod frame {
    pub struct Handed;

    impl Handed {
        pub fn payload(&self) -> &[u8] {
            &[]
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Stage {
    Unused,
    Making,
    Ready,
    Closed,
    Failed,
}

const FULL_BYTES: usize = 1;

fn wait_until(holds: impl Fn(&Context<'_>) -> bool) {
    block_on(poll_fn(|cx| if holds(cx) { Poll::Ready(()) } else { Poll::Pending }));
}

/// Serves requests until the writer is parked, and returns their number.
fn serve(shared: &Shared, mut writer: Option<Box<()>>) -> usize {
    let mut served = 0;
    while let Some(held) = writer {
        served += std::iter::from_fn(|| shared.next_request()).count();
        writer = shared.park(held);
    }
    served
}

/// Starts a core that sends a request, and serves if it gets the writer.
fn spawn_sender(shared: &Arc<Shared>) -> JoinHandle<usize> {
    let shared = Arc::clone(shared);
    spawn(move || {
        let mut writer = None;
        shared.send(Request::Switch { generation: 0 }, &mut writer);
        serve(&shared, writer)
    })
}

#[test]
fn no_request_stays_behind_a_parked_writer() {
    model(|| {
        let shared = Arc::<Shared>::default();
        let senders = [spawn_sender(&shared), spawn_sender(&shared)];
        let own = serve(&shared, Some(Box::new(())));
        let [first, second] = senders.map(|sender| sender.join().unwrap());
        assert_eq!((own + first + second, shared.is_parked()), (2, true));
    });
}

#[test]
fn a_request_wakes_a_writer_whose_write_has_just_ended() {
    model(|| {
        let shared = Arc::<Shared>::default();
        assert!(!shared.poll_requests(&Context::from_waker(Waker::noop()), true));
        spawn_sender(&shared);
        wait_until(|cx| shared.poll_requests(cx, false));
    });
}

#[test]
fn an_event_wakes_its_core() {
    model(|| {
        let mailbox = Shared::default().join();
        let same = Arc::clone(&mailbox);
        spawn(move || same.deliver(Event::Left, 1));
        wait_until(|cx| mailbox.poll_events(cx));
        assert!(mailbox.next_event().is_some());
    });
}

#[test]
fn a_core_that_joins_sees_the_journal_stop() {
    model(|| {
        let shared = Arc::<Shared>::default();
        assert!(shared.advance(Stage::Unused, Stage::Ready));
        let same = Arc::clone(&shared);
        spawn(move || same.stop(Stage::Failed));
        let mailbox = shared.join();
        wait_until(|cx| mailbox.poll_events(cx) || shared.stage() == Stage::Failed);
    });
}
