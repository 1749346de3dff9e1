//! The partition's role, leader or follower, as the controller assigns it.
//!
//! As a leader, a partition knows only its epoch, the epoch's start offset, and a limit for the high
//! watermark. The ISR, which sets that limit, is managed in `replication::isr`.
//!
//! A role ends as soon as another one is requested: nothing more is appended or acknowledged under
//! it, and waiting requests are woken. The new role begins once the log's append lock is free,
//! after the append or truncation in progress. So an epoch starts at the true log end offset.

use std::rc::Rc;

use wire::plant::PlantedBug;

use super::Partition;
use super::state::Leadership;
use crate::error::{AppendError, LeaderEpochBlocked, MirrorRole};
use crate::ids::{LeaderEpoch, Offset};

/// The parameters of a new leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderSpec {
    /// The epoch of this leadership.
    pub epoch: LeaderEpoch,
    /// The limit that the other replicas put on the high watermark; see [`Partition::set_ack_limit`].
    pub acks: AckLimit,
    /// Set while the topic belongs to a mirror. It changes only with the epoch.
    pub mirror: Option<MirrorRole>,
}

/// The limit that the other replicas of the ISR put on a leader's high watermark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AckLimit {
    /// The high watermark stays at or below this offset, however much is durable here.
    pub high_watermark: Offset,
    /// Set while the ISR is too small: the high watermark does not advance, and `acks=all` is
    /// rejected.
    pub shortage: Option<IsrShortage>,
}

/// An ISR that is smaller than `acks=all` requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IsrShortage {
    /// The size of the ISR.
    pub isr: u32,
    /// `min.insync.replicas`, at most the replica count.
    pub min: u32,
}

/// The parameters of the follower role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerSpec {
    /// The epoch of the leader to follow.
    pub epoch: LeaderEpoch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// The partition has no role: it was just opened, or is closed.
    None,
    Leader(Leadership),
    Follower(Following),
    /// A role was requested, and takes effect when the append lock is next acquired.
    Next {
        next: NextRole,
        /// Epoch of the role that ended.
        before: LeaderEpoch,
    },
}

/// What a follower knows of its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Following {
    pub(super) epoch: LeaderEpoch,
    /// The leader's high watermark from the last applied response. It may be beyond this log's end.
    pub(super) high_watermark: i64,
    pub(super) log_start: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextRole {
    Leader(LeaderSpec),
    Follower(FollowerSpec),
}

impl LeaderSpec {
    /// A leader that is the only member of the ISR, which satisfies `min.insync.replicas`.
    #[must_use]
    pub fn alone(epoch: LeaderEpoch) -> Self {
        Self { epoch, acks: AckLimit::ALONE, mirror: None }
    }
}

impl AckLimit {
    /// No other replica limits the high watermark.
    pub const ALONE: Self = Self { high_watermark: Offset(i64::MAX), shortage: None };
}

impl NextRole {
    fn epoch(&self) -> LeaderEpoch {
        match self {
            Self::Leader(spec) => spec.epoch,
            Self::Follower(spec) => spec.epoch,
        }
    }
}

impl Partition {
    /// Becomes the leader in a new epoch, which starts at the log end offset. For the current epoch
    /// only the acknowledgement limit changes. The role takes effect at once unless the append lock
    /// is held: see [`Partition::settled`].
    ///
    /// # Errors
    /// If the log already has this epoch or a later one: this broker led in it before a restart,
    /// which may have lost records that other replicas have. The role is unchanged. (A log may also
    /// have lost all records of an epoch. So the caller accepts no role from metadata older than
    /// this broker's registration, which ends all its former leaderships.)
    pub fn become_leader(self: &Rc<Self>, spec: LeaderSpec) -> Result<(), LeaderEpochBlocked> {
        if self.update_leader(spec.epoch, spec.acks) {
            return Ok(());
        }
        let newest = self.log.epochs(|epochs| epochs.latest());
        let held = newest.map_or(LeaderEpoch::NONE, LeaderEpoch).max(self.leader_epoch());
        if spec.epoch <= held {
            return Err(LeaderEpochBlocked { requested: spec.epoch, held });
        }
        self.change_role(NextRole::Leader(spec));
        Ok(())
    }

    /// Becomes a follower of the leader of `spec.epoch`. Waiting requests fail because this broker is not the
    /// leader. Takes effect as described at [`Partition::become_leader`]. An old epoch is ignored.
    pub fn become_follower(self: &Rc<Self>, spec: FollowerSpec) {
        let follows = match *self.role.borrow() {
            Role::Follower(now) => now.epoch == spec.epoch,
            Role::Next { next: NextRole::Follower(next), .. } => next == spec,
            _ => false,
        };
        if !follows && spec.epoch >= self.leader_epoch() {
            self.change_role(NextRole::Follower(spec));
        }
    }

    /// Changes how far the leader of `epoch` may acknowledge. Ignored if this broker does not lead
    /// in that epoch.
    pub fn set_ack_limit(self: &Rc<Self>, epoch: LeaderEpoch, acks: AckLimit) {
        self.update_leader(epoch, acks);
    }

    /// Waits until the most recently requested role has taken effect.
    pub async fn settled(&self) {
        self.acks.until(i64::MIN, || self.is_settled().then_some(())).await;
    }

    /// Whether the most recently requested role has taken effect.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        !matches!(*self.role.borrow(), Role::Next { .. })
    }

    /// Updates the acknowledgement limit of the current or pending leadership. Returns false if
    /// `epoch` is that of neither.
    fn update_leader(self: &Rc<Self>, epoch: LeaderEpoch, acks: AckLimit) -> bool {
        match &mut *self.role.borrow_mut() {
            Role::Leader(now) if now.epoch == epoch => now.acks = acks,
            Role::Next { next: NextRole::Leader(next), .. } if next.epoch == epoch => {
                next.acks = acks;
                return true;
            }
            _ => return false,
        }
        self.on_progress();
        true
    }

    fn change_role(self: &Rc<Self>, next: NextRole) {
        let (before, waits) = match *self.role.borrow() {
            Role::Next { before, .. } => (before, true),
            role => (role.epoch(), false),
        };
        *self.role.borrow_mut() = Role::Next { next, before };
        if waits {
            // A role change is already pending; the next holder of the append lock applies the
            // newest one.
            return;
        }
        if let Some(appends) = self.log.append_lock.try_lock() {
            self.begin_pending_role();
            drop(appends);
            return;
        }
        self.changed();
        let me = Rc::clone(self);
        let beginning = async move {
            let appends = me.log.append_lock.lock().await;
            me.begin_pending_role();
            drop(appends);
        };
        self.cx.rt.spawn("change of role", beginning).detach();
    }

    /// Applies a pending role change. Call this right after acquiring the log's append lock.
    #[inline]
    pub(super) fn begin_pending_role(self: &Rc<Self>) {
        if !self.is_settled() {
            self.enter_role();
        }
    }

    #[cold]
    fn enter_role(self: &Rc<Self>) {
        let Role::Next { next, before } = *self.role.borrow() else { return };
        if self.mirror.owes_cut() {
            return;
        }
        let role = match next {
            NextRole::Leader(spec) => {
                let epoch = match before {
                    LeaderEpoch::NONE => spec.epoch,
                    stale if self.cx.rt.planted(PlantedBug::StaleEpoch) => stale,
                    _ => spec.epoch,
                };
                let start = Offset(self.log.log_end());
                match spec.mirror {
                    None => self.log.start_epoch(epoch.0, start.0),
                    // The source's lower epochs could not follow one of ours.
                    Some(_) => self.log.forget_epochs_from(start.0),
                }
                self.lead_compacted(spec.epoch);
                self.mirror.is_copy.update(|it| it || spec.mirror.is_some());
                let LeaderSpec { acks, mirror, .. } = spec;
                Role::Leader(Leadership { epoch, start, acks, mirror, source_start: 0 })
            }
            NextRole::Follower(spec) => {
                // Drop epochs without records: they say nothing about the log, and the leader may
                // not know them.
                self.log.forget_epochs_from(self.log.log_end());
                self.txn_checks.outdate();
                Role::Follower(Following { epoch: spec.epoch, high_watermark: 0, log_start: 0 })
            }
        };
        self.log.producers_mut(|producers| producers.restart_gaps());
        *self.role.borrow_mut() = role;
        self.wake_tier();
        self.changed();
        self.on_progress();
    }

    pub(super) fn end_role(&self) {
        *self.role.borrow_mut() = Role::None;
        self.changed();
    }

    /// The epoch of the most recently requested role; [`LeaderEpoch::NONE`] without a role.
    #[must_use]
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.role.borrow().epoch()
    }

    /// Whether this broker leads the partition.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        matches!(*self.role.borrow(), Role::Leader(_))
    }

    /// The current leadership; `None` if this broker is not the leader.
    #[must_use]
    pub fn leadership(&self) -> Option<Leadership> {
        self.leader().ok()
    }

    pub(super) fn leader(&self) -> Result<Leadership, AppendError> {
        match *self.role.borrow() {
            Role::Leader(leadership) => Ok(leadership),
            _ => Err(AppendError::NotLeader),
        }
    }
}

impl Role {
    fn epoch(&self) -> LeaderEpoch {
        match self {
            Self::None => LeaderEpoch::NONE,
            Self::Leader(leadership) => leadership.epoch,
            Self::Follower(following) => following.epoch,
            Self::Next { next, .. } => next.epoch(),
        }
    }
}
