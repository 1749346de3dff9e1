//! Calls between cores when something goes wrong.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use engine::rt::mesh;
use futures_util::future::join_all;

use super::*;
use crate::api::ApiCore;
use crate::calls::node::ClosePartitions;
use crate::core::Floor;
use crate::core::{Core, Notice};
use crate::testing::Shell;

const MINUTE: Duration = Duration::from_secs(60);

#[test]
fn calls_to_a_core_that_has_stopped_fail() {
    let shell = Shell::start(1, 1, &[]);
    let (rt, node) = (shell.cores[0].rt.clone(), Arc::clone(&shell.cores[0].node));
    // The other core no longer receives messages, so the channel to it fills up before it is dropped.
    let [own, other] = <[_; 2]>::try_from(mesh(2, 64)).expect("two cores");
    let caller = ApiCore::new(Core::new(rt, node, Rc::new(own)));
    let calls: Vec<_> = (0..500).map(|_| caller.call(CoreId(1), ClosePartitions)).collect();
    let completed = Rc::new(Cell::new(0));
    let count = Rc::clone(&completed);
    let calling = async move {
        for outcome in join_all(calls).await {
            assert_eq!(outcome, Err(CallError::Stopped));
            count.set(count.get() + 1);
        }
    };
    caller.rt.spawn("asking", calling).detach();
    shell.world.run_for(Duration::from_secs(1));
    assert_eq!(completed.get(), 0, "nobody says anything");
    drop(other);
    assert!(shell.world.run_until(MINUTE, || completed.get() == 500));
    assert_eq!(caller.mesh.calls_waiting(), 0);
}

#[test]
fn a_panic_over_one_message_costs_that_message() {
    let shell = Shell::start(2, 2, &[]);
    let caller = Rc::clone(&shell.cores[0]);
    caller.notify(CoreId(1), Notice::Begin(Arc::clone(&caller.node)));
    let completed = Rc::new(Cell::new(false));
    let flag = Rc::clone(&completed);
    let closing = caller.call(CoreId(1), ClosePartitions);
    caller.rt.spawn("asking", async move { flag.set(closing.await == Ok(Vec::new())) }).detach();
    assert!(shell.world.run_until(MINUTE, || completed.get()));
}

#[test]
fn a_busy_cores_own_work_does_not_hold_other_cores_up() {
    let shell = Shell::start(3, 1, &[]);
    let rt = shell.cores[0].rt.clone();
    let [own, other] = <[_; 2]>::try_from(mesh(2, 1024)).expect("two cores");
    for message in 0..640 {
        assert!(other.try_send(CoreId(0), message).is_ok());
    }
    let (turns, taken) = (Rc::new(Cell::new(0)), Rc::new(Cell::new(0)));
    let (count, beside) = (Rc::clone(&turns), rt.clone());
    rt.spawn("busy", async move {
        loop {
            count.set(count.get() + 1);
            beside.yield_now().await;
        }
    })
    .detach();
    let (count, taking) = (Rc::clone(&taken), rt.clone());
    rt.spawn("taking", async move {
        let take = |_, _: i32| {
            count.set(count.get() + 1);
            if count.get() < 640 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        take_all(&taking, &own, take).await;
    })
    .detach();
    assert!(shell.world.run_until(MINUTE, || taken.get() == 640));
    assert!(turns.get() < 320, "{} turns of others", turns.get());
}

#[test]
fn clerks_stay_for_the_next_calls_of_their_kind() {
    async fn wait(rt: Rt) -> Option<Served<Core>> {
        rt.sleep(Duration::from_millis(1)).await;
        Some(Err(Panicked))
    }
    let shell = Shell::start(4, 2, &[]);
    let core = &shell.cores[1];
    let ticket = Ticket { slot: 0, generation: 0 };
    let idle = || core.mesh.tasks.idle();
    let before = idle().len();
    for at_once in [1, 1, 3, 2] {
        for _ in 0..at_once {
            call_task::serve::<Core, _>(core, CoreId(0), ticket, wait(core.rt.clone()));
        }
        shell.world.run_for(Duration::from_millis(10));
    }
    let tasks = idle();
    assert_eq!(tasks.len() - before, 3, "as many as were needed at once");
    core.mesh.tasks.dismiss();
    shell.world.run_for(Duration::from_millis(10));
    assert!(tasks.iter().all(|task| task.upgrade().is_none()), "their tasks have ended");
}
