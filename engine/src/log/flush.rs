//! The task that moves an appender's data to the device.
//!
//! Each log with something to write has one such task, which ends when the log becomes idle. Only this task
//! changes the file, except for callers that have synced everything and hold the append lock.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::{Fuse, FusedFuture};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};

use super::appender::{Appender, Growth, Write};
use crate::error::{LogError, is_full};
use crate::rt::{File, Instant, Timer, pin_in_place};

impl Appender {
    /// Starts the flush task if it is not running, and keeps it alive until the log becomes idle.
    pub(super) fn start(self: &Rc<Self>) {
        self.state.borrow_mut().closing = false;
        self.go_on();
    }

    /// Like `start`, but for an idle log the task exits as soon as its work is done, because
    /// nothing would stop it later.
    pub(super) fn go_on(self: &Rc<Self>) {
        {
            let mut state = self.state.borrow_mut();
            if state.running || state.failed.is_some() {
                return;
            }
            state.running = true;
        }
        self.cx.rt.spawn("log flush", run(Rc::clone(self))).detach();
    }

    fn may_end(&self) -> bool {
        let mut state = self.state.borrow_mut();
        let end = state.failed.is_some() || (state.closing && state.is_quiet());
        if end {
            state.running = false;
        }
        end
    }
}

async fn run(appender: Rc<Appender>) {
    let _guard = Guard(Rc::clone(&appender));
    let mut writes = FuturesUnordered::new();
    let mut sync = pin!(Fuse::terminated());
    let mut growth = pin!(Fuse::terminated());
    let mut alarm = Alarm::default();
    let mut through = Through::Closed;
    loop {
        through.open_for(&appender).await;
        while let Some(write) = appender.next_write(matches!(through, Through::Open { .. })) {
            let through = match &through {
                Through::Open { file, .. } if write.through => Some(file.clone()),
                _ => None,
            };
            appender.cx.metrics.device_writes.inc();
            appender.cx.metrics.device_bytes.add(write.len as u64);
            if write.through {
                appender.cx.metrics.syncs.inc();
            }
            let appender = Rc::clone(&appender);
            writes.push(pin_in_place(move || write_blocks(appender, through, write)));
        }
        if sync.is_terminated()
            && let Some(covered) = appender.next_sync()
        {
            appender.cx.metrics.syncs.inc();
            sync.set(sync_file(Rc::clone(&appender), covered).fuse());
        }
        if growth.is_terminated()
            && let Some(wanted) = appender.next_growth()
        {
            growth.set(grow(Rc::clone(&appender), wanted).fuse());
        }
        let busy = !writes.is_empty() || !sync.is_terminated() || !growth.is_terminated();
        if !busy && appender.may_end() {
            return through.close(&appender).await;
        }
        alarm.set(&appender, if sync.is_terminated() { appender.deadline() } else { None });
        poll_fn(|cx| {
            let mut moved = appender.work.poll_raised(cx).is_ready();
            while let Poll::Ready(Some((start, result))) = writes.poll_next_unpin(cx) {
                appender.wrote(start, result);
                moved = true;
            }
            if let Poll::Ready((covered, result)) = poll_fused(sync.as_mut(), cx) {
                appender.synced(covered, result);
                moved = true;
            }
            if let Poll::Ready((wanted, result)) = poll_fused(growth.as_mut(), cx) {
                appender.grew(wanted, result);
                moved = true;
            }
            if moved || alarm.poll(cx).is_ready() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

/// A second handle to the appender's file, opened with `O_DSYNC`, for large writes that a caller waits for.
/// One system call then replaces a write and a sync, each of which would need a kernel thread.
enum Through {
    Closed,
    Open {
        file: File,
        _permission: Rc<()>,
    },
    /// Opening the file with `O_DSYNC` failed, and is not retried.
    Unavailable,
}

impl Through {
    async fn open_for(&mut self, appender: &Appender) {
        if !matches!(self, Self::Closed) || !appender.is_awaited() {
            return;
        }
        let Some(permission) = appender.cx.open_files.second_handle() else { return };
        let through = async { appender.file().await?.write_through().await };
        *self = match through.await {
            Ok(file) => Self::Open { file, _permission: permission },
            Err(error) => {
                tracing::debug!(log = &*appender.log, %error, "failed to open the segment with O_DSYNC, will use separate writes and syncs");
                Self::Unavailable
            }
        };
    }

    async fn close(self, appender: &Appender) {
        if let Self::Open { file, .. } = self
            && let Err(error) = file.close().await
        {
            tracing::warn!(log = &*appender.log, %error, "failed to close a segment file");
        }
    }
}

async fn write_blocks(
    appender: Rc<Appender>,
    through: Option<File>,
    write: Write,
) -> (u64, io::Result<()>) {
    let start = write.start;
    let file = match through {
        Some(file) => Ok(file),
        None => appender.file().await,
    };
    let file = match file {
        Ok(file) => file,
        Err(error) => return (start, Err(error)),
    };
    match write.to(&file).await {
        Err(error) if is_full(&error) => (start, appender.write_with_room(&file, &write).await),
        written => (start, written),
    }
}

async fn sync_file(appender: Rc<Appender>, covered: u64) -> (u64, io::Result<()>) {
    let (rt, began) = (&appender.cx.rt, appender.cx.rt.now());
    let result = async { appender.file().await?.sync().await }.await;
    appender.cx.metrics.sync_time.record(rt.now() - began);
    (covered, result)
}

/// Grows the file to the desired length, or only to the required length if the disk is nearly full.
async fn grow(appender: Rc<Appender>, growth: Growth) -> (Growth, io::Result<u64>) {
    let file = match appender.file().await {
        Ok(file) => file,
        Err(error) => return (growth, Err(error)),
    };
    let result = match file.allocate(growth.wish).await {
        Err(error) if is_full(&error) && growth.need > 0 => {
            file.allocate(growth.need).await.map(|()| growth.need)
        }
        other => other.map(|()| growth.wish),
    };
    (growth, result)
}

fn poll_fused<F: FusedFuture>(future: Pin<&mut F>, cx: &mut Context<'_>) -> Poll<F::Output> {
    if future.is_terminated() { Poll::Pending } else { future.poll(cx) }
}

/// The timer for a flush policy that allows data to stay unsynced for a while.
#[derive(Default)]
struct Alarm(Option<(Instant, Timer)>);

impl Alarm {
    fn set(&mut self, appender: &Appender, deadline: Option<Instant>) {
        match (deadline, &self.0) {
            (Some(at), Some((set, _))) if *set == at => {}
            (Some(at), _) => self.0 = Some((at, appender.cx.rt.sleep_until(at))),
            (None, _) => self.0 = None,
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some((_, timer)) = &mut self.0 else { return Poll::Pending };
        let poll = Pin::new(timer).poll(cx);
        if poll.is_ready() {
            self.0 = None;
        }
        poll
    }
}

/// Fails the log with an error if the flush task panics.
struct Guard(Rc<Appender>);

impl Drop for Guard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let reason = "the flush task panicked".into();
            self.0.fail(LogError::Failed { log: Arc::clone(&self.0.log), reason });
        }
    }
}
