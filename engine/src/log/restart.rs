//! Beginning a log anew: without records, at another offset.

use std::rc::Rc;

use super::epochs::EpochCache;
use super::{FileKind, Log};
use crate::error::LogError;
use crate::ids::Offset;
use crate::producer::ProducerStates;

impl Log {
    /// Lets the log begin and end at `offset`: records, epochs and producers are forgotten. The caller
    /// holds the locks of shape and appends, and has later starts know of the new beginning if it lies
    /// behind the present one. Durable when done.
    ///
    /// # Errors
    /// `DiskFull`, after which the log goes on with what is below `offset`. After anything else it has
    /// failed: nobody could say what it holds.
    pub(crate) async fn restart_at(self: &Rc<Self>, offset: i64) -> Result<(), LogError> {
        self.truncate_to(offset).await?;
        self.clear_leftover().await?;
        self.appender().drain().await?;
        self.appender().rest_and_settle().await;
        match self.begin_anew(offset).await {
            Ok(()) => Ok(()),
            Err(full @ LogError::DiskFull { .. }) => Err(full),
            Err(error) => Err(self.fail(&format!("cannot begin anew at {offset}: {error}"))),
        }
    }

    async fn begin_anew(self: &Rc<Self>, offset: i64) -> Result<(), LogError> {
        // A segment of the same name may have been here not long ago.
        self.appender().leave_journal().await?;
        let same = self.segments.get(offset);
        if let Some(segment) = same.as_ref().filter(|segment| segment.size() > 0) {
            // Records below the log's start, whose file has the name that is wanted.
            self.cut_files(segment, 0, offset).await?;
        }
        let _files = self.side_files_lock.lock().await;
        let rt = &self.site.cx.rt;
        let begun = match same {
            Some(segment) => {
                let appender = self.make_appender(&segment, offset).await?;
                (segment, appender)
            }
            None => match self.begin_segment(offset).await {
                Ok((fresh, appender)) => {
                    fresh.start_txns();
                    fresh.with_indexes_mut(|_| ());
                    (fresh, appender)
                }
                Err(error) => {
                    self.site.discard(offset).await?;
                    return Err(error);
                }
            },
        };
        let old = self.segments.all();
        let old: Vec<_> = old.into_iter().filter(|s| !Rc::ptr_eq(s, &begun.0)).collect();
        for segment in &old {
            // An open file outlives its name.
            segment.pin(&self.site.cx);
            segment.file(&self.site.cx).await?;
        }
        self.appender().rest();
        self.begin_at(offset, begun);
        for segment in &old {
            self.site.cx.cold.forget(segment.uid);
            self.forget_oldest(segment);
            self.retire_segment(segment).await?;
        }
        let place = self.site.path();
        let listed = rt.list_dir(&place).await;
        for entry in listed.map_err(|error| LogError::io("list", &place, &error))? {
            if let Some((FileKind::Snapshot, _)) = FileKind::parse(&entry.name.to_string_lossy()) {
                super::truncate::remove_if_there(rt, &place.join(&entry.name)).await?;
            }
        }
        self.save_epochs().await;
        rt.sync_dir(&place).await.map_err(|error| LogError::io("sync", &place, &error))
    }

    /// Takes the new segment for the whole log, in memory.
    fn begin_at(&self, offset: i64, (segment, appender): super::write::Begun) {
        let limits = self.site.cx.producer_limits();
        self.segments.replace_all([(offset, Rc::clone(&segment))].into());
        let mut state = self.state.borrow_mut();
        (state.active, state.appender) = (segment, appender);
        (state.log_start, state.log_end) = (offset, offset);
        state.producers = ProducerStates::new(limits, Offset(offset));
        state.epochs = EpochCache::default();
        drop(state);
        self.high_watermark.set(offset);
        self.intended_start.set(offset);
        self.cleaned_through.set(None);
        self.ends.set([None; 2]);
        self.truncations.set(self.truncations.get() + 1);
        self.note_change();
    }
}
