//! Compiles and matches the regular expressions of clients on another thread.
//!
//! A core runs one such job at a time, so slow expressions delay only other expressions, and never take both of
//! its computing threads.

use std::sync::Arc;

use coordinator::group::{Pattern, PatternError};
use net_core::core::walks::{ASIDE_FROM, aside_for_client};

use super::CoordinatorCore;

impl CoordinatorCore {
    /// Check the client's permissions first.
    pub async fn compile(&self, text: &str) -> Result<Arc<Pattern>, PatternError> {
        let text = text.to_owned();
        self.in_turn(move || Pattern::new(&text).map(Arc::new)).await
    }

    /// The items whose `name` matches, in their order.
    pub async fn matching<T: Send + 'static>(
        &self,
        pattern: &Arc<Pattern>,
        mut items: impl Iterator<Item = T>,
        name: fn(&T) -> &str,
    ) -> Vec<T> {
        let mut found = Vec::new();
        loop {
            let (mut some, mut bytes) = (Vec::new(), 0);
            while bytes < JOB_BYTES
                && let Some(item) = items.next()
            {
                bytes += 1 + name(&item).len();
                some.push(item);
            }
            if some.is_empty() {
                return found;
            }
            let pattern = Arc::clone(pattern);
            let job = move || {
                some.retain(|item| pattern.matches(name(item)));
                some
            };
            found.extend(self.in_turn(job).await);
        }
    }

    async fn in_turn<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        let _turn = self.pattern_turn.lock().await;
        aside_for_client(&self.rt, ASIDE_FROM, job).await
    }
}

/// How much of the names one job matches, before other expressions get their turn.
const JOB_BYTES: usize = 4 << 10;
