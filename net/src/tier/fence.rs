//! Whether this cluster may change the bucket.

/// What this core knows of restores from its bucket.
#[derive(Default)]
pub(crate) struct Fence {}

impl super::TierCore {
    /// Whether segments may be uploaded.
    pub(crate) fn may_write(&self) -> bool {
        let Fence {} = self.fence;
        true
    }

    /// Whether objects may be deleted.
    pub(crate) fn may_delete(&self) -> bool {
        true
    }
}
