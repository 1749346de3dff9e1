//! Rebalances and timeouts of a classic group.

use std::rc::Rc;
use std::time::Duration;

use super::{Classic, Newcomers, State};
use crate::group::cause::RebalanceCause;
use crate::group::out::Response;
use crate::group::{GroupCx, GroupError};

impl Classic {
    /// Starts a rebalance after a change. If one is in progress, completes its join phase if all
    /// members have joined.
    pub(super) fn rebalance_or_complete(&mut self, cx: &mut GroupCx<'_>, cause: RebalanceCause) {
        match self.state {
            State::Preparing { .. } => self.complete_if_all_joined(cx),
            _ => self.rebalance(cx, cause),
        }
    }

    /// Starts a rebalance: all members must rejoin.
    fn rebalance(&mut self, cx: &mut GroupCx<'_>, cause: RebalanceCause) {
        cx.begin_rebalance(cause);
        self.reject_syncs(cx, GroupError::Rebalancing);
        for member in self.members.values_mut() {
            member.owes_sync = false;
        }
        let was_empty = self.state == State::Empty;
        let timeout = self.rebalance_timeout();
        let delay = cx.settings.initial_delay.min(timeout);
        if was_empty && !delay.is_zero() {
            let left = timeout.saturating_sub(delay);
            let newcomers = Some(Newcomers { came: false, left });
            let until = cx.arm(delay);
            return self.enter(cx, State::Preparing { until, newcomers });
        }
        let until = cx.arm(timeout);
        self.enter(cx, State::Preparing { until, newcomers: None });
        if was_empty {
            // As in Kafka, a reserved but unused member id does not delay the first generation: its
            // client may be gone.
            self.complete(cx);
        } else {
            self.complete_if_all_joined(cx);
        }
    }

    pub(super) fn complete_if_all_joined(&mut self, cx: &mut GroupCx<'_>) {
        let State::Preparing { newcomers: None, .. } = self.state else { return };
        if self.joining == self.members.len() && self.reserved.is_empty() {
            self.complete(cx);
        }
    }

    /// Ends the join phase: the members that joined form the next generation. Static members stay
    /// even if they have not joined, because they may be restarting.
    fn complete(&mut self, cx: &mut GroupCx<'_>) {
        let late = self.members.iter().filter(|(_, it)| it.join.is_none() && it.instance.is_none());
        let late: Vec<_> = late.map(|(id, _)| Rc::clone(id)).collect();
        self.remove_all(cx, &late);
        if self.members.is_empty() {
            return self.become_empty(cx);
        }
        if !self.elect_leader() {
            // Only static members that have not joined are left. Wait for their sessions to expire.
            let until = cx.arm(self.rebalance_timeout().max(WAIT_MIN));
            return self.enter(cx, State::Preparing { until, newcomers: None });
        }
        self.generation = next_generation(self.generation);
        self.protocol = self.elected();
        let until = cx.arm(self.rebalance_timeout().max(WAIT_MIN));
        self.enter(cx, State::Completing { until });
        self.respond_to_joins(cx);
    }

    fn respond_to_joins(&mut self, cx: &mut GroupCx<'_>) {
        let ids: Vec<_> = self.members.keys().cloned().collect();
        for id in ids {
            let member = self.members.get_mut(&id).expect("its id was listed");
            member.owes_sync = true;
            member.is_new = false;
            if let Some(join) = member.join.take() {
                self.joining -= 1;
                let joined = self.joined(&id);
                cx.out.respond(join.ticket, Response::Joined(Ok(joined)));
                self.renew(cx, &id);
            }
        }
    }

    /// The last member has left. The new generation is written to the log, so that its number is
    /// never reused.
    fn become_empty(&mut self, cx: &mut GroupCx<'_>) {
        self.generation = next_generation(self.generation);
        self.protocol = None;
        self.leader = None;
        self.enter(cx, State::Empty);
        self.store_empty(cx);
    }

    /// The leader stays if it has joined again; otherwise another joined member takes over.
    fn elect_leader(&mut self) -> bool {
        let leads = self.leader.as_ref().and_then(|id| self.members.get(id));
        if leads.is_some_and(|leader| leader.join.is_some()) {
            return true;
        }
        let come = self.members.iter().find(|(_, member)| member.join.is_some());
        match come.map(|(id, _)| Rc::clone(id)) {
            Some(id) => {
                self.leader = Some(id);
                true
            }
            None => false,
        }
    }

    /// Removes members, fails their parked requests, and rebalances without them.
    pub(super) fn drop_members(
        &mut self,
        cx: &mut GroupCx<'_>,
        ids: &[Rc<str>],
        cause: RebalanceCause,
    ) {
        if ids.is_empty() {
            return;
        }
        self.remove_all(cx, ids);
        match self.state {
            State::Empty => {}
            _ => self.rebalance_or_complete(cx, cause),
        }
    }

    fn remove_all(&mut self, cx: &mut GroupCx<'_>, ids: &[Rc<str>]) {
        for id in ids {
            let Some(mut member) = self.members.remove(id) else { continue };
            let gone = GroupError::UnknownMember;
            if let Some(join) = member.join.take() {
                self.joining -= 1;
                cx.out.respond(join.ticket, Response::Joined(Err((gone, id.to_string()))));
            }
            if let Some(ticket) = member.sync.take() {
                cx.out.respond(ticket, Response::Synced(Err(gone)));
            }
            if let Some(name) = &member.instance
                && self.instances.get(name) == Some(id)
            {
                self.instances.remove(name);
            }
            self.remove_support(&member.protocols);
            if self.is_leader(id) {
                self.leader = self.members.keys().next().cloned();
            }
        }
    }

    /// Handles all timeouts that have passed.
    pub(in crate::group) fn expire(&mut self, cx: &mut GroupCx<'_>) {
        let now = cx.now.at;
        let reserved = self.reserved.len();
        self.reserved.retain(|_, (until, _)| *until > now);
        let due = |at: Option<Duration>| at.is_some_and(|at| at <= now);
        let silent = self.members.iter().filter(|(_, member)| due(member.silent_at));
        let silent: Vec<_> = silent.map(|(id, _)| Rc::clone(id)).collect();
        self.drop_members(cx, &silent, RebalanceCause::SessionTimeout);
        if self.reserved.len() < reserved {
            self.complete_if_all_joined(cx);
        }
        match self.state {
            State::Preparing { until, newcomers } if until <= now => match newcomers {
                Some(Newcomers { came: true, left }) if !left.is_zero() => {
                    let delay = cx.settings.initial_delay.min(left);
                    let newcomers = Newcomers { came: false, left: left - delay };
                    let until = cx.arm(delay);
                    self.state = State::Preparing { until, newcomers: Some(newcomers) };
                }
                _ => self.complete(cx),
            },
            State::Completing { until } | State::Stable { until: Some(until) } if until <= now => {
                self.drop_unsynced(cx);
            }
            _ => {}
        }
    }

    /// Removes the members that joined but did not send SyncGroup in time.
    fn drop_unsynced(&mut self, cx: &mut GroupCx<'_>) {
        let owing = self.members.iter().filter(|(_, member)| member.owes_sync);
        let owing: Vec<_> = owing.map(|(id, _)| Rc::clone(id)).collect();
        match &mut self.state {
            State::Stable { until } => *until = None,
            // The leader has sent SyncGroup, but the group record is still not written: the log is
            // stuck.
            State::Completing { until } => *until = cx.arm(WAIT_MIN),
            _ => {}
        }
        self.drop_members(cx, &owing, RebalanceCause::RebalanceTimeout);
    }

    /// Restarts all sessions after the group has been loaded from the log.
    pub(in crate::group) fn resume(&mut self, cx: &mut GroupCx<'_>) {
        let ids: Vec<_> = self.members.keys().cloned().collect();
        for id in ids {
            self.renew(cx, &id);
        }
        if self.members.len() > cx.settings.members_max {
            self.rebalance(cx, RebalanceCause::TooLarge);
        }
    }
}

/// The next generation id. It wraps round to 1 after `i32::MAX`.
fn next_generation(generation: i32) -> i32 {
    generation.checked_add(1).unwrap_or(1)
}

/// Lower limit for a rebalance wait. A member may set a rebalance timeout of 0, but must still be
/// in the group when its next request arrives.
const WAIT_MIN: Duration = Duration::from_secs(1);
