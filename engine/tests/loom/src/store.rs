//! The queue from cores to a store thread.

use loom::thread::spawn;

use self::real::{Sender, queues};
use crate::doubles::{block_on, std::os::fd::AsFd};
use crate::model;

mod real {
    engine_file!("rt/store/queue.rs", std, crossbeam_queue, futures_util, rustix);
}

type Notice = ();
type Request = u8;
type Response = u8;

#[derive(Debug, PartialEq)]
pub struct StoreError;

enum StoreErrorKind {
    Other,
}

impl StoreError {
    fn new(_: StoreErrorKind, _: &str) -> Self {
        Self
    }
}

#[test]
fn requests_and_the_last_core_to_stop_wake_the_thread() {
    model(|| {
        let (mut ports, intake) = queues(1).unwrap();
        spawn(move || {
            while !intake.is_abandoned() {
                while let Some((request, reply)) = intake.pop() {
                    reply.send(Ok(request));
                }
                if intake.may_sleep() {
                    intake.as_fd().wait_and_reset();
                }
            }
        });
        let sender = Sender::new(ports.remove(0));
        for request in [1, 2] {
            assert_eq!(block_on(sender.call(request)), Ok(request));
        }
    });
}

#[test]
fn a_request_fails_if_the_thread_ends() {
    model(|| {
        let (mut ports, intake) = queues(1).unwrap();
        spawn(|| drop(intake));
        assert_eq!(block_on(Sender::new(ports.remove(0)).call(1)), Err(StoreError));
    });
}
