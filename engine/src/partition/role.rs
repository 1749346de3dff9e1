//! Who leads the partition, as the controller says, and what follows from it for the log.
//!
//! The engine knows of a leadership its epoch, where it began, and how far it may acknowledge. Which
//! replicas are in sync, and what that allows, is decided above it (`replication::isr`).
//!
//! A role ends as soon as another one is asked for: from then on nothing more is appended or
//! acknowledged under it, and whoever waits is told. The new one begins once the log's append lock is free, when
//! the append or truncation that is under way has come to its end. So an epoch starts where the log really
//! ends.

use std::rc::Rc;

use super::Partition;
use super::state::Leadership;
use crate::error::{AppendError, EpochHeld};
use crate::ids::{LeaderEpoch, Offset};
use crate::rt::sim::Plant;

/// What a leader is told when it takes office.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderSpec {
    /// The epoch of this leadership.
    pub epoch: LeaderEpoch,
    /// How far it may acknowledge; see [`Partition::set_ack_limit`].
    pub acks: AckLimit,
}

/// What other replicas allow a leader to acknowledge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AckLimit {
    /// The high watermark stays at or below this offset, however much is durable here.
    pub high_watermark: Offset,
    /// Set while too few replicas are in sync: the high watermark stands still, and `acks=all` is
    /// refused.
    pub shortage: Option<Shortage>,
}

/// Fewer replicas in sync than `acks=all` asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shortage {
    /// Members of the in-sync set.
    pub isr: u32,
    /// `min.insync.replicas`, at most the replica count.
    pub min: u32,
}

/// What a follower is told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerSpec {
    /// The epoch of the leadership that is followed.
    pub epoch: LeaderEpoch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// Opened, or closed.
    None,
    Leader(Leadership),
    Follower(Following),
    /// Asked for, and in force for the next holder of the append lock.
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
    /// The leader's, as of the last answer that this log took in; may be behind this log's end.
    pub(super) high_watermark: i64,
    pub(super) log_start: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextRole {
    Leader(LeaderSpec),
    Follower(FollowerSpec),
}

impl LeaderSpec {
    /// The leader of a partition without another replica in sync, which are enough.
    #[must_use]
    pub fn alone(epoch: LeaderEpoch) -> Self {
        Self { epoch, acks: AckLimit::ALONE }
    }
}

impl AckLimit {
    /// Nobody else counts.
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
    /// Takes the lead in a new epoch, which starts at the log's end; under the same epoch only what it
    /// may acknowledge changes. The role is in force at once unless something is under way in the log:
    /// see [`Partition::settled`].
    ///
    /// # Errors
    /// When the log holds the epoch already, or a later one: this broker led in it before a restart,
    /// which may have lost records that others have. The role stays as it was. (A log may have lost
    /// everything of an epoch. So the caller takes no role from metadata that is older than this
    /// broker's own registration, by which all its former leaderships end.)
    pub fn become_leader(self: &Rc<Self>, spec: LeaderSpec) -> Result<(), EpochHeld> {
        if self.update_leader(spec) {
            return Ok(());
        }
        let newest = self.log.epochs(|epochs| epochs.latest());
        let held = newest.map_or(LeaderEpoch::NONE, LeaderEpoch).max(self.leader_epoch());
        if spec.epoch <= held {
            return Err(EpochHeld { asked: spec.epoch, held });
        }
        self.change_role(NextRole::Leader(spec));
        Ok(())
    }

    /// Follows the leader of `spec.epoch` from now on. Whoever waits here is told to go there. In force
    /// as [`Partition::become_leader`] says; an epoch that is over is passed over.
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

    /// Changes how far the leader of `epoch` may acknowledge; that of another epoch may not know.
    pub fn set_ack_limit(self: &Rc<Self>, epoch: LeaderEpoch, acks: AckLimit) {
        self.update_leader(LeaderSpec { epoch, acks });
    }

    /// Resolves when the role that was asked for last is in force.
    pub async fn settled(&self) {
        self.acks.until(i64::MIN, || self.is_settled().then_some(())).await;
    }

    /// Whether the role that was asked for last is in force.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        !matches!(*self.role.borrow(), Role::Next { .. })
    }

    /// Takes in what concerns the leadership that there is, or that comes next; false if it is another.
    fn update_leader(self: &Rc<Self>, spec: LeaderSpec) -> bool {
        match &mut *self.role.borrow_mut() {
            Role::Leader(now) if now.epoch == spec.epoch => now.acks = spec.acks,
            Role::Next { next: NextRole::Leader(next), .. } if next.epoch == spec.epoch => {
                next.acks = spec.acks;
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
            // The next holder of the append lock takes what was asked for last.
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

    /// To be called by whoever just got the log's append lock: a role that was asked for begins.
    #[inline]
    pub(super) fn begin_pending_role(self: &Rc<Self>) {
        if !self.is_settled() {
            self.enter_role();
        }
    }

    #[cold]
    fn enter_role(self: &Rc<Self>) {
        let Role::Next { next, before } = *self.role.borrow() else { return };
        let role = match next {
            NextRole::Leader(spec) => {
                let epoch = match before {
                    LeaderEpoch::NONE => spec.epoch,
                    stale if self.cx.rt.planted(Plant::StaleEpoch) => stale,
                    _ => spec.epoch,
                };
                let start = Offset(self.log.log_end());
                self.log.start_epoch(epoch.0, start.0);
                Role::Leader(Leadership { epoch, start, acks: spec.acks })
            }
            NextRole::Follower(spec) => {
                // An epoch without a record says nothing about the log, and the leader may never have
                // heard of it.
                self.log.forget_epochs_from(self.log.log_end());
                self.txn_checks.outdate();
                Role::Follower(Following { epoch: spec.epoch, high_watermark: 0, log_start: 0 })
            }
        };
        self.log.producers_mut(|producers| producers.restart_gaps());
        *self.role.borrow_mut() = role;
        self.changed();
        self.on_progress();
    }

    pub(super) fn end_role(&self) {
        *self.role.borrow_mut() = Role::None;
        self.changed();
    }

    /// The epoch of the role that was asked for last; [`LeaderEpoch::NONE`] without one.
    #[must_use]
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.role.borrow().epoch()
    }

    /// Whether this broker leads the partition.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        matches!(*self.role.borrow(), Role::Leader(_))
    }

    /// The leadership in force; none where this broker does not lead.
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
