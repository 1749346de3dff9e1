//! One timer for each core, which glommio does not know about.
//!
//! While glommio has any timer, it allocates and splits a tree up to four times for each wake-up, and prepares
//! a timeout before each sleep. This alarm only reads the clock: before each run of tasks, and before a sleep.

use std::cell::Cell;
use std::mem::ManuallyDrop;
use std::task::Waker;
use std::time::{Duration, Instant};

use super::layout::Timespec;

thread_local! {
    static DUE: Cell<Option<Instant>> = const { Cell::new(None) };
    /// The waker is not dropped with the thread, whose executor has ended by then.
    static TASK: ManuallyDrop<Cell<Option<Waker>>> = const { ManuallyDrop::new(Cell::new(None)) };
}

/// Sets this thread's alarm. Once it is due, the executor does not sleep until it is set again.
pub fn set_alarm(due: Instant) {
    DUE.set(Some(due));
}

/// Wakes `waker` once, when this thread's alarm is due. An executor that spins does so only afterwards.
pub fn wake_on_alarm(waker: &Waker) {
    TASK.with(|task| task.set(Some(waker.clone())));
}

pub(super) fn fire_if_due() {
    if DUE.get().is_some_and(|due| due <= Instant::now())
        && let Some(waker) = TASK.with(|task| task.replace(None))
    {
        waker.wake();
    }
}

/// Shortens glommio's timeout for a sleep, so that it ends when the alarm is due.
pub(super) fn limit_sleep(max: Option<Timespec>) -> Option<Timespec> {
    let Some(due) = DUE.get() else { return max };
    let left = due.saturating_duration_since(Instant::now()).min(SLEEP_MAX);
    let left =
        Timespec { seconds: left.as_secs().cast_signed(), nanos: left.subsec_nanos().into() };
    Some(max.map_or(left, |max| max.min(left)))
}

/// glommio can fall asleep while tasks are ready, and one of these tasks may be about to set an earlier alarm.
const SLEEP_MAX: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Poll;

    use super::*;

    #[test]
    fn a_sleep_ends_with_the_earlier_of_both_timers() {
        let time = |seconds, nanos| Some(Timespec { seconds, nanos });
        assert_eq!([None, time(5, 0)].map(limit_sleep), [None, time(5, 0)]);
        set_alarm(Instant::now() + Duration::from_hours(1));
        assert_eq!([None, time(5, 0)].map(limit_sleep), [time(1, 0); 2]);
        assert_eq!(limit_sleep(time(0, 7)), time(0, 7));
        set_alarm(Instant::now());
        assert_eq!([None, time(0, 7)].map(limit_sleep), [time(0, 0); 2]);
        DUE.set(None);
    }

    #[test]
    fn the_alarm_wakes_an_executor_that_has_no_timer() {
        let core =
            glommio::LocalExecutorBuilder::default().make().expect("the machine has io_uring");
        core.run(async {
            assert!(crate::has_alarm());
            for micros in [0, 10, 2000] {
                let (due, mut is_set) = (Instant::now() + Duration::from_micros(micros), false);
                poll_fn(|cx| {
                    if std::mem::replace(&mut is_set, true) {
                        return Poll::Ready(());
                    }
                    set_alarm(due);
                    wake_on_alarm(cx.waker());
                    Poll::Pending
                })
                .await;
                assert!(Instant::now() >= due);
            }
        });
        DUE.set(None);
    }
}
