//! One core's timers.
//!
//! The epoll executor fires them itself. With glommio, one alarm stands for all of them. Most timers are
//! timeouts that are dropped before they fire, so dropping one leaves the alarm as it is.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    future::poll_fn,
    pin::Pin,
    rc::Rc,
    task::{Context, Poll, Waker},
    time::{Duration, Instant},
};

/// The timers that tasks wait for.
#[derive(Default)]
pub(super) struct Timers {
    waiting: RefCell<Waiting>,
    created: Cell<u64>,
    /// `None` with epoll.
    alarm: Option<Alarm>,
}

/// A deadline, and a number that makes the key unique.
type Key = (Instant, u64);

/// A sorted map. A timeout is often dropped before the next timer is set, and then never enters the tree.
#[derive(Default)]
struct Waiting {
    newest: Option<(Key, Waker)>,
    older: BTreeMap<Key, Waker>,
}

/// Wakes the task that fires the timers. Either that task is ready, or no timer is due before `due`.
struct Alarm {
    source: AlarmSource,
    due: Cell<Instant>,
    /// How often the task has run.
    polls: Cell<u64>,
}

enum AlarmSource {
    /// The alarm of `engine/ring`, which is cheaper.
    #[cfg(not(plain_glommio))]
    Ring,
    Glommio(RefCell<glommio::timer::Timer>),
}

/// Resolves by the executor's first poll after its deadline. Dropping it cancels it.
pub(in crate::rt) struct Timer {
    timers: Rc<Timers>,
    key: Key,
    state: State,
}

#[derive(PartialEq, Eq)]
enum State {
    New,
    Waiting,
    Expired,
}

impl Timers {
    /// A queue for this thread's glommio executor, and the task that fires its timers.
    pub(super) fn with_alarm(spins: bool) -> (Rc<Self>, impl Future<Output = ()> + 'static) {
        let source = AlarmSource::new(spins);
        let alarm = Alarm { source, due: Cell::new(Instant::now()), polls: Cell::new(0) };
        let timers = Rc::new(Self { alarm: Some(alarm), ..Self::default() });
        let (own, mut wakers) = (Rc::clone(&timers), Vec::new());
        (timers, poll_fn(move |cx| own.poll_alarm(cx, &mut wakers)))
    }

    pub(super) fn after(self: &Rc<Self>, duration: Duration) -> Timer {
        let number = self.created.replace(self.created.get() + 1);
        let state = if duration.is_zero() { State::Expired } else { State::New };
        Timer { timers: Rc::clone(self), key: (Instant::now() + duration, number), state }
    }

    /// Whether these timers depend on one of glommio's.
    pub(super) fn uses_glommio(&self) -> bool {
        matches!(self.alarm, Some(Alarm { source: AlarmSource::Glommio(_), .. }))
    }

    /// How often the alarm's task has run since the last call.
    pub(super) fn take_alarm_polls(&self) -> u64 {
        self.alarm.as_ref().map_or(0, |alarm| alarm.polls.take())
    }

    pub(super) fn next(&self) -> Option<Instant> {
        self.waiting.borrow().first().map(|(deadline, _)| deadline)
    }

    /// Removes the timers that are due, and adds their tasks to `wakers` in order.
    pub(super) fn expire(&self, now: Instant, wakers: &mut Vec<Waker>) {
        let mut waiting = self.waiting.borrow_mut();
        while let Some(first) = waiting.first().filter(|first| first.0 <= now) {
            wakers.extend(waiting.remove(&first));
        }
    }

    /// Fires the timers that are due, and sets the alarm for the next one. It is always pending.
    fn poll_alarm(&self, cx: &mut Context<'_>, wakers: &mut Vec<Waker>) -> Poll<()> {
        let alarm = self.alarm.as_ref().expect("only a queue with an alarm has this task");
        alarm.polls.set(alarm.polls.get() + 1);
        loop {
            let now = Instant::now();
            self.expire(now, wakers);
            wakers.drain(..).for_each(Waker::wake);
            alarm.set(self.next().unwrap_or(now + ALARM_IDLE));
            if alarm.poll(cx).is_pending() {
                return Poll::Pending;
            }
        }
    }
}

impl Waiting {
    fn insert(&mut self, key: Key, waker: Waker) {
        if let Some((key, waker)) = self.newest.replace((key, waker)) {
            self.older.insert(key, waker);
        }
    }

    fn remove(&mut self, key: &Key) -> Option<Waker> {
        match self.newest.take_if(|newest| newest.0 == *key) {
            Some((_, waker)) => Some(waker),
            None => self.older.remove(key),
        }
    }

    fn get_mut(&mut self, key: &Key) -> Option<&mut Waker> {
        match &mut self.newest {
            Some((newest, waker)) if *newest == *key => Some(waker),
            _ => self.older.get_mut(key),
        }
    }

    fn first(&self) -> Option<Key> {
        let older = self.older.first_key_value().map(|(key, _)| *key);
        self.newest.iter().map(|(key, _)| *key).chain(older).min()
    }
}

impl Alarm {
    /// The task's waker is kept, unless the alarm has fired. The task is then ready, and sets it again.
    fn set(&self, due: Instant) {
        self.due.set(due);
        match &self.source {
            #[cfg(not(plain_glommio))]
            AlarmSource::Ring => odradek_ring::set_alarm(due),
            AlarmSource::Glommio(timer) => {
                timer.borrow_mut().reset(due.saturating_duration_since(Instant::now()));
            }
        }
    }

    fn poll(&self, cx: &mut Context<'_>) -> Poll<()> {
        match &self.source {
            #[cfg(not(plain_glommio))]
            AlarmSource::Ring => {
                odradek_ring::wake_on_alarm(cx.waker());
                Poll::Pending
            }
            AlarmSource::Glommio(timer) => Pin::new(&mut *timer.borrow_mut()).poll(cx).map(drop),
        }
    }
}

impl AlarmSource {
    /// While an executor spins, it checks only its own timers.
    fn new(spins: bool) -> Self {
        match spins {
            #[cfg(not(plain_glommio))]
            false if odradek_ring::has_alarm() => Self::Ring,
            _ => Self::Glommio(RefCell::new(glommio::timer::Timer::new(Duration::ZERO))),
        }
    }
}

impl Future for Timer {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Self { timers, key, state } = self.get_mut();
        let mut waiting = timers.waiting.borrow_mut();
        // glommio fires no timer while tasks stay ready, and such a task must still see its timeout.
        if timers.alarm.is_some() && key.0 <= Instant::now() {
            waiting.remove(key);
            *state = State::Expired;
            return Poll::Ready(());
        }
        if *state == State::New {
            waiting.insert(*key, cx.waker().clone());
            *state = State::Waiting;
            if let Some(alarm) = &timers.alarm
                && key.0 < alarm.due.get()
            {
                alarm.set(key.0);
            }
        } else if let Some(waker) = waiting.get_mut(key) {
            waker.clone_from(cx.waker());
        } else {
            *state = State::Expired;
            return Poll::Ready(());
        }
        Poll::Pending
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        if self.state == State::Waiting {
            self.timers.waiting.borrow_mut().remove(&self.key);
        }
    }
}

/// The alarm is set even while no timer waits, so that it has the waker of its task.
const ALARM_IDLE: Duration = Duration::from_hours(1);

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::rt::real::driver::Driver;

    #[test]
    fn the_newest_timer_takes_its_turn_without_entering_the_tree() {
        let now = Instant::now();
        let key = |secs: u64| (now + Duration::from_secs(secs), 0_u64);
        for order in [[1, 2, 3], [3, 1, 2], [2, 3, 1]] {
            let mut waiting = Waiting::default();
            for secs in order {
                waiting.insert(key(secs), futures_util::task::noop_waker());
            }
            assert_eq!(waiting.older.len(), 2);
            for due in [1, 2, 3].map(key) {
                assert_eq!(waiting.first(), Some(due));
                assert!(waiting.get_mut(&due).is_some());
                assert!(waiting.remove(&due).is_some());
                assert!(waiting.get_mut(&due).is_none());
            }
            assert_eq!(waiting.first(), None);
        }
    }

    #[test]
    fn only_a_spinning_core_needs_a_timer_of_glommio() {
        let check = |spins: bool| {
            glommio::LocalExecutorBuilder::default().make().unwrap().run(async move {
                let timers = Driver::IoUring.start_timers(spins);
                assert_eq!(timers.uses_glommio(), spins || cfg!(plain_glommio));
                timers.after(Duration::from_millis(2)).await;
                assert_eq!(timers.next(), None);
            });
        };
        for spins in [true, false] {
            // `odradek_ring` keeps an executor's state with its thread.
            std::thread::spawn(move || check(spins)).join().unwrap();
        }
    }

    #[test]
    fn timeouts_that_are_dropped_set_the_alarm_once() {
        glommio::LocalExecutorBuilder::default().make().unwrap().run(async {
            let timers = Driver::IoUring.start_timers(false);
            while timers.take_alarm_polls() == 0 {
                Driver::IoUring.sleep(Duration::from_millis(1)).await;
            }
            let mut first = None;
            for _ in 0..100 {
                let timeout = timers.after(ALARM_IDLE / 2);
                let due = *first.get_or_insert(timeout.key.0);
                assert!(timeout.now_or_never().is_none());
                assert_eq!(timers.alarm.as_ref().unwrap().due.get(), due);
            }
            assert_eq!(timers.next(), None);
        });
    }
}
