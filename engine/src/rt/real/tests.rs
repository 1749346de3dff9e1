//! Tests of what only the real runtime does: threads, pinning and error reporting.

use std::assert_matches;
use std::{
    io::Read,
    net::TcpStream,
    pin::Pin,
    sync::mpsc,
    time::{Duration, Instant},
};

use config::IoMode;

use super::*;
use crate::{
    buf::ChunkPool,
    ids::CoreId,
    rt::{OutgoingPiece, Rt, Stream, ZeroCopyLoan},
};

type Main = Box<dyn FnOnce(Rt) -> Pin<Box<dyn Future<Output = ()>>> + Send>;

fn main<Fut: Future<Output = ()> + 'static>(f: impl FnOnce(Rt) -> Fut + Send + 'static) -> Main {
    Box::new(move |rt| Box::pin(f(rt)))
}

fn unpinned(main: Main) -> (CoreSpec, Main) {
    (CoreSpec::default(), main)
}

fn start_on(mode: IoMode, cores: Vec<(CoreSpec, Main)>) -> Result<RunningCores, StartError> {
    let (specs, mains): (Vec<_>, Vec<_>) = cores.into_iter().unzip();
    Ok(Executors::start(mode, &specs)?.run(mains))
}

macro_rules! on_both_backends {
    ($($name:ident,)+) => {
        mod io_uring {
            $(#[test] fn $name() { super::$name(config::IoMode::IoUring); })+
        }
        mod epoll {
            $(#[test] fn $name() { super::$name(config::IoMode::Epoll); })+
        }
    };
}

on_both_backends! {
    a_core_that_panics_is_reported_and_the_others_run_on,
    a_function_that_panics_before_its_future_is_a_failed_core,
    a_cpu_that_is_not_there_is_named,
    a_pinned_core_runs_on_its_cpu,
    yields_keep_a_busy_core_responsive,
    a_core_lives_on_beside_a_peer_that_does_not_read,
    lent_memory_keeps_its_pages_only_after_a_settled_loan,
    a_loan_that_is_settled_too_early_shows_no_other_memory,
    passing_lets_ready_tasks_run_first,
    a_core_waits_for_its_blocking_pool_before_it_ends,
    a_core_knows_the_processor_time_it_used,
    a_spinning_core_serves_timers_and_other_threads,
    timers_fire_beside_later_and_dropped_ones,
    no_core_runs_unless_all_can_start,
    the_pool_of_a_pinned_core_may_use_all_cpus,
}

#[test]
fn auto_prefers_io_uring() {
    let executors = Executors::start(IoMode::Auto, &[CoreSpec::default()]).unwrap();
    assert_eq!(executors.backend(), Backend::IoUring, "{:?}", executors.fallback());
}

fn a_spinning_core_serves_timers_and_other_threads(mode: IoMode) {
    let spin = Some(Duration::from_millis(2));
    let spins = main(|rt| async move {
        for ms in [1, 5] {
            rt.sleep(Duration::from_millis(ms)).await;
            let pause = move || std::thread::sleep(Duration::from_millis(ms));
            assert_eq!(rt.blocking(pause).await, Ok(()));
        }
    });
    let spec = CoreSpec { cpu: Some(0), spin, ..CoreSpec::default() };
    start_on(mode, vec![(spec, spins)]).unwrap().join().unwrap();
}

fn timers_fire_beside_later_and_dropped_ones(mode: IoMode) {
    use futures_util::FutureExt;

    let (done, finished) = mpsc::channel();
    let sleeps = main(move |rt| async move {
        let mut later = rt.sleep(Duration::from_mins(10));
        for micros in 0..200 {
            assert!((&mut later).now_or_never().is_none());
            let _ = rt.sleep(Duration::from_micros(micros)).now_or_never();
            let due = rt.now() + Duration::from_micros(micros * 3);
            rt.sleep_until(due).await;
            assert!(rt.now() >= due);
        }
        // A task that is always ready sees its timer too.
        let mut timer = rt.sleep(Duration::from_millis(1));
        while (&mut timer).now_or_never().is_none() {
            rt.pass().await;
        }
        done.send(()).unwrap();
    });
    let cores = start_on(mode, vec![unpinned(sleeps)]).unwrap();
    finished.recv_timeout(Duration::from_secs(60)).unwrap();
    cores.join().unwrap();
}

fn no_core_runs_unless_all_can_start(mode: IoMode) {
    let (ran, runs) = mpsc::channel();
    let first = unpinned(main(move |_| async move { ran.send(()).unwrap() }));
    let second = (CoreSpec { cpu: Some(9999), ..CoreSpec::default() }, main(|_| async {}));
    assert!(start_on(mode, vec![first, second]).is_err());
    assert_eq!(runs.recv(), Err(mpsc::RecvError));
}

fn the_pool_of_a_pinned_core_may_use_all_cpus(mode: IoMode) {
    let cpus = || rustix::thread::sched_getaffinity(None).unwrap().count();
    let all = cpus();
    let counts = main(move |rt| async move {
        assert_eq!((cpus(), rt.blocking(cpus).await), (1, Ok(all)));
    });
    let spec = CoreSpec { cpu: Some(0), ..CoreSpec::default() };
    start_on(mode, vec![(spec, counts)]).unwrap().join().unwrap();
}

fn a_core_that_panics_is_reported_and_the_others_run_on(mode: IoMode) {
    let (done, finished) = mpsc::channel();
    let (seen, exit_seen) = mpsc::channel();
    let cores = start_on(
        mode,
        vec![
            unpinned(main(|_| async { assert!(false_(), "as planned") })),
            // Keep this core running until the other core's exit is seen, because printing the panic may take
            // long.
            unpinned(main(move |rt| async move {
                while exit_seen.try_recv().is_err() {
                    rt.sleep(Duration::from_millis(1)).await;
                }
                done.send(rt.core()).unwrap();
            })),
        ],
    )
    .unwrap();
    let exit = cores.next_exit().unwrap();
    assert_eq!((exit.core, exit.result), (CoreId(0), Err("as planned".to_owned())));
    seen.send(()).unwrap();
    assert_eq!(finished.recv().unwrap(), CoreId(1));
    let exit = cores.next_exit().unwrap();
    assert_eq!((exit.core, exit.result), (CoreId(1), Ok(())));
    assert!(cores.next_exit().is_none());
    cores.join().unwrap();
}

fn a_function_that_panics_before_its_future_is_a_failed_core(mode: IoMode) {
    let cores = start_on(mode, vec![unpinned(Box::new(|_| panic!("no future")))]).unwrap();
    let failed = cores.join().unwrap_err();
    assert_eq!(failed[0].result, Err("no future".to_owned()));
}

fn a_cpu_that_is_not_there_is_named(mode: IoMode) {
    let spec = CoreSpec { cpu: Some(9999), ..CoreSpec::default() };
    let rejected = start_on(mode, vec![(spec, main(|_| async {}))]).map(drop).unwrap_err();
    assert_matches!(rejected, StartError::Cpu { cpu: 9999, .. });
    assert!(rejected.to_string().contains("9999"));
}

fn a_pinned_core_runs_on_its_cpu(mode: IoMode) {
    let spec = CoreSpec { cpu: Some(0), ..CoreSpec::default() };
    let on_cpu = main(|rt| async move {
        rt.sleep(Duration::from_millis(1)).await;
        // SAFETY: no pointers are involved.
        assert_eq!(unsafe { libc::sched_getcpu() }, 0);
    });
    start_on(mode, vec![(spec, on_cpu)]).unwrap().join().unwrap();
}

/// A task that computes forever but yields must not starve sockets and timers.
fn yields_keep_a_busy_core_responsive(mode: IoMode) {
    let busy = main(|rt| async move {
        let stop = std::rc::Rc::new(std::cell::Cell::new(false));
        let turns = std::rc::Rc::new(std::cell::Cell::new(0_u32));
        for _ in 0..4 {
            let (own, stop) = (rt.clone(), std::rc::Rc::clone(&stop));
            let turns = std::rc::Rc::clone(&turns);
            rt.spawn("computes", async move {
                while !stop.get() {
                    let began = Instant::now();
                    while began.elapsed() < Duration::from_micros(50) {}
                    turns.set(turns.get() + 1);
                    own.yield_now().await;
                }
            })
            .detach();
        }
        let mut passed = Vec::new();
        for _ in 0..50 {
            turns.set(0);
            rt.sleep(Duration::from_millis(1)).await;
            passed.push(turns.get());
        }
        stop.set(true);
        passed.sort_unstable();
        // About 40 turns pass during a sleep. On a busy machine they are fewer, because a core that waits
        // for a CPU makes none.
        assert!(passed[25] < 200, "{passed:?}");
    });
    start_on(mode, vec![unpinned(busy)]).unwrap().join().unwrap();
}

#[test]
fn a_buffer_for_one_write_needs_no_copy() {
    let writes = main(|rt| async move {
        let mut buf = rt.alloc_once(256 << 10);
        buf.truncate(12288);
        assert!(buf.device(12288).is_some());
    });
    start(vec![unpinned(writes)]).unwrap().join().unwrap();
}

/// A peer that does not read zero-copy data must not block the core.
fn a_core_lives_on_beside_a_peer_that_does_not_read(mode: IoMode) {
    const LEN: usize = 64 << 10;
    const TIMES: usize = 256;
    let (listening, address) = mpsc::channel();
    let (alive, seen) = mpsc::channel();
    let cores = start_on(
        mode,
        vec![unpinned(main(move |rt| async move {
            let listener = rt.listen(([127, 0, 0, 1], 0).into(), 1).await.unwrap();
            listening.send(listener.local_addr()).unwrap();
            let stream = Stream::adopt(&rt, listener.accept().await.unwrap().0).unwrap();
            let pool = ChunkPool::new(rt.clone());
            let sends = rt.spawn("sends", async move {
                let chunk = pool.take(LEN, 0);
                chunk.extend(&[7; LEN]);
                let slice = chunk.slice(0, LEN as u64);
                while slice.lend().is_none() {}
                for _ in 0..TIMES {
                    let lent = OutgoingPiece::Lent(slice.lend().unwrap());
                    stream.send_outgoing(&[lent]).await.unwrap();
                }
            });
            // By now the sending task has run and filled the socket.
            rt.sleep(Duration::from_millis(50)).await;
            alive.send(()).unwrap();
            sends.await.unwrap();
        }))],
    )
    .unwrap();
    let mut peer = TcpStream::connect(address.recv().unwrap()).unwrap();
    let was_alive = seen.recv_timeout(Duration::from_secs(10));
    let mut received = Vec::new();
    peer.read_to_end(&mut received).unwrap();
    assert!(received == vec![7; LEN * TIMES], "{} bytes", received.len());
    was_alive.expect("the core sleeps in a system call");
    cores.join().unwrap();
}

/// New pages read as zeros. The peer of the unsettled loan reads only after the memory was reused.
fn lent_memory_keeps_its_pages_only_after_a_settled_loan(mode: IoMode) {
    const LEN: usize = 64 << 10;
    let sends = main(|rt| async move {
        let listener = rt.listen(([127, 0, 0, 1], 0).into(), 1).await.unwrap();
        let mut peer = TcpStream::connect(listener.local_addr()).unwrap();
        let stream = Stream::adopt(&rt, listener.accept().await.unwrap().0).unwrap();
        let pool = ChunkPool::new(rt.clone());
        for is_settled in [true, false] {
            let (chunk, loan) = (pool.take_loanable(LEN, 0), ZeroCopyLoan::default());
            chunk.extend(&[7; LEN]);
            let slice = chunk.slice(0, LEN as u64);
            let lent = OutgoingPiece::Lent(slice.lend_under(&loan).unwrap());
            stream.send_outgoing(&[lent]).await.unwrap();
            let mut received = vec![0_u8; LEN];
            if is_settled {
                peer.read_exact(&mut received).unwrap();
                loan.settle();
            }
            let before = slice.as_ptr();
            drop((slice, chunk));
            let mut next = rt.alloc_loanable(LEN);
            assert_eq!(next.as_ptr(), before, "a loan keeps no memory");
            assert_eq!(next[0], if is_settled { 7 } else { 0 });
            next.fill(b'!');
            if !is_settled {
                peer.read_exact(&mut received).unwrap();
            }
            assert!(received.iter().all(|byte| *byte == 7), "the next user's bytes arrived");
        }
    });
    start_on(mode, vec![unpinned(sends)]).unwrap().join().unwrap();
}

/// The pool either keeps the memory, or has no room and frees it.
fn a_loan_that_is_settled_too_early_shows_no_other_memory(mode: IoMode) {
    const LEN: usize = 64 << 10;
    for dma_idle_bytes_max in [1 << 20, 0] {
        let sends = main(|rt| async move {
            let listener = rt.listen(([127, 0, 0, 1], 0).into(), 1).await.unwrap();
            let mut peer = TcpStream::connect(listener.local_addr()).unwrap();
            let stream = Stream::adopt(&rt, listener.accept().await.unwrap().0).unwrap();
            let (pool, loan) = (ChunkPool::new(rt.clone()), ZeroCopyLoan::default());
            let [slice, private] = [pool.take_loanable(LEN, 0), pool.take(LEN, 0)].map(|chunk| {
                chunk.extend(&[7; LEN]);
                chunk.slice(0, LEN as u64)
            });
            assert!(private.lend_under(&loan).is_none());
            let lent = OutgoingPiece::Lent(slice.lend_under(&loan).unwrap());
            stream.send_outgoing(&[lent]).await.unwrap();
            loan.settle();
            drop((slice, private));
            assert_eq!(pool.usage().pinned_bytes, 0);
            let mut others: Vec<_> = (0..16).map(|_| rt.alloc(LEN)).collect();
            others.iter_mut().for_each(|other| other.fill(b'!'));
            let mut received = vec![0_u8; LEN];
            peer.read_exact(&mut received).unwrap();
            assert!(received.iter().all(|byte| *byte == 7), "another user's bytes arrived");
        });
        let spec = CoreSpec { cpu: None, dma_idle_bytes_max, spin: None };
        start_on(mode, vec![(spec, sends)]).unwrap().join().unwrap();
    }
}

fn passing_lets_ready_tasks_run_first(mode: IoMode) {
    let order = main(|rt| async move {
        let order = std::rc::Rc::new(std::cell::RefCell::new(Vec::new()));
        let tasks: Vec<_> = (0..3)
            .map(|task| {
                let (own, order) = (rt.clone(), std::rc::Rc::clone(&order));
                rt.spawn("passes", async move {
                    order.borrow_mut().push((0, task));
                    own.pass().await;
                    order.borrow_mut().push((1, task));
                })
            })
            .collect();
        for task in tasks {
            task.await.unwrap();
        }
        assert_eq!(*order.borrow(), [(0, 0), (0, 1), (0, 2), (1, 0), (1, 1), (1, 2)]);
    });
    start_on(mode, vec![unpinned(order)]).unwrap().join().unwrap();
}

fn a_core_waits_for_its_blocking_pool_before_it_ends(mode: IoMode) {
    let (done, finished) = mpsc::channel();
    let abandon = main(move |rt| async move {
        let (abandoned, is_abandoned) = mpsc::channel();
        let work = rt.blocking(move || {
            is_abandoned.recv().unwrap();
            std::thread::sleep(Duration::from_millis(50));
            done.send(()).unwrap();
        });
        assert!(futures_util::FutureExt::now_or_never(work).is_none());
        abandoned.send(()).unwrap();
    });
    start_on(mode, vec![unpinned(abandon)]).unwrap().join().unwrap();
    assert_eq!(finished.try_recv(), Ok(()));
}

fn false_() -> bool {
    false
}

fn a_core_knows_the_processor_time_it_used(mode: IoMode) {
    let (done, finished) = mpsc::channel();
    let cores = start_on(
        mode,
        vec![unpinned(main(move |rt| async move {
            let began = Instant::now();
            let before = rt.busy();
            // The thread gets some CPU time eventually, however busy the machine is.
            while rt.busy() < before + Duration::from_millis(5) {
                assert!(began.elapsed() < Duration::from_secs(60), "{:?}", rt.busy());
            }
            // Allow some slack, because the two clocks may not agree exactly.
            let used = rt.busy() - before;
            done.send(used <= began.elapsed() + Duration::from_millis(5)).unwrap();
        }))],
    )
    .unwrap();
    assert!(finished.recv().unwrap(), "more than there was");
    assert!(cores.join().is_ok());
}
