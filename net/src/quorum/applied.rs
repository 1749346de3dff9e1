//! Who waits until what is committed is in effect: every core has it, and works by it.

use std::cell::RefCell;

use crate::calls::metadata::ProposeError;

/// Answers one who waits.
pub(crate) type Finish = Box<dyn FnOnce(Result<(), ProposeError>)>;
/// Those who wait for one step.
pub(crate) type Answers = Vec<Finish>;

/// One entry for each request in flight at most.
pub(crate) struct EffectWaiters {
    /// None once nobody puts commits into effect any more.
    answers: RefCell<Option<Answers>>,
    /// Holds one signal at most.
    wake: flume::Sender<()>,
}

impl EffectWaiters {
    /// Nobody, and what wakes who puts commits into effect.
    pub(super) fn new() -> (Self, flume::Receiver<()>) {
        let (wake, wanted) = flume::bounded(1);
        (Self { answers: RefCell::new(Some(Vec::new())), wake }, wanted)
    }

    /// Has everything committed until now put into effect, and then these answered.
    pub(crate) fn want(&self, answers: Answers) {
        // With nobody to do it they are dropped, which tells who waits.
        if let Some(waiting) = &mut *self.answers.borrow_mut() {
            waiting.extend(answers);
        }
        // Full means that it is about to happen.
        let _ = self.wake.try_send(());
    }

    /// Resolves when everything committed until now is in effect, or never will be.
    pub(crate) async fn settled(&self) {
        let (done, answered) = flume::bounded(1);
        self.want(vec![Box::new(move |outcome| drop(done.send(outcome)))]);
        // Dropped undone, it is not waited for.
        drop(answered.recv_async().await);
    }

    /// Takes those who wait, for one step.
    pub(crate) fn take(&self) -> Answers {
        self.answers.borrow_mut().as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Has nobody wait any more.
    pub(crate) fn close(&self) {
        drop(self.answers.borrow_mut().take());
    }
}
