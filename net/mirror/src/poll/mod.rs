//! Polls a mirror's source for topics, configs, ACLs and groups, on core 0 of one broker.
//!
//! | file | |
//! |---|---|
//! | `listing` | the source's brokers and topics |
//! | `topics` | reports new, grown, reconfigured and lost topics to the controller |
//! | `schemas` | makes way for the source's `_schemas` |
//! | `acls` | reports the ACLs |
//! | `producer_ids` | reports the producer ids that the source has skipped |
//! | `reading`, `marks` | read the source's groups, and then its high watermarks |
//! | `groups` | gives the groups to their coordinators |
//! | `own` | this cluster's side: the mirror's topics, and requests to its brokers |
//!
//! Nothing here is cancelled. The controller and the coordinators reject what comes too late.

mod acls;
mod groups;
mod listing;
mod marks;
mod own;
mod producer_ids;
mod reading;
mod schemas;
mod topics;

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::waiters::Waiters;
use futures_util::future::{LocalBoxFuture, join, select};
use net_metadata::controller::link::{CONTROLLER, ControllerLink};
use replication::mirror::poll::problems::{Findings, Problems};
use replication::mirror::{Mirror, MirrorFilters, MirrorState, polling_broker};
use wire::mirror_facts::problem;
use wire::msg::report_mirror::{RejectedTopic, ReportMirrorRequest};

use self::listing::Listing;
use crate::source::Source;
use crate::{MirrorCore, PollStatus};

/// The polls of one mirror with one set of settings.
struct Poller {
    core: Rc<MirrorCore>,
    mirror: Mirror,
    filters: MirrorFilters,
    is_retired: Cell<bool>,
    /// The newest listing that the groups' poll has not taken yet.
    listing: RefCell<Option<Rc<Listing>>>,
    /// Woken when either of those changes.
    changed: Waiters,
    /// By [`Subject`].
    problems: RefCell<[Problems; 3]>,
}

/// The steps whose problems are replaced independently.
#[derive(Clone, Copy)]
enum Subject {
    Source,
    Topics,
    Groups,
}

/// Starts and retires this broker's pollers as the metadata says, forever.
pub(crate) fn run(core: Rc<MirrorCore>) -> LocalBoxFuture<'static, ()> {
    Box::pin(async move {
        core.wait_for(|| core.id() == CONTROLLER && core.with_image(|it| it.has_mirrors())).await;
        let mut pollers: Vec<Rc<Poller>> = Vec::new();
        loop {
            let image = core.image();
            let mut wanted = image.mirrors();
            wanted.retain(|it| {
                it.state != MirrorState::Stopped && polling_broker(&image, it) == Some(core.node.id)
            });
            for poller in
                pollers.extract_if(.., |it| !wanted.iter().any(|mirror| it.is_for(mirror)))
            {
                core.polls.borrow_mut().remove(&poller.mirror.name);
                poller.is_retired.set(true);
                poller.changed.wake_all();
            }
            for mirror in wanted {
                if !pollers.iter().any(|it| it.is_for(&mirror)) {
                    pollers.push(Poller::start(&core, mirror));
                }
            }
            core.wait_for(|| !Arc::ptr_eq(&image, &core.image())).await;
        }
    })
}

impl Poller {
    fn start(core: &Rc<MirrorCore>, mirror: Mirror) -> Rc<Self> {
        core.polls.borrow_mut().insert(mirror.name.clone(), PollStatus::default());
        let poller = Rc::new(Self {
            core: Rc::clone(core),
            filters: mirror.settings.filters(),
            mirror,
            is_retired: Cell::new(false),
            listing: RefCell::default(),
            changed: Waiters::default(),
            problems: RefCell::default(),
        });
        let this = Rc::clone(&poller);
        let polling = async move {
            join(lean::boxed(topics::run(&this)), lean::boxed(groups::run(&this))).await;
        };
        core.rt.spawn("poll a mirror's source", polling).detach();
        poller
    }

    fn is_for(&self, mirror: &Mirror) -> bool {
        self.mirror.id == mirror.id
            && self.mirror.state == mirror.state
            && self.mirror.settings == mirror.settings
    }

    fn is_over(&self) -> bool {
        self.is_retired.get() || self.core.is_draining()
    }

    fn interval(&self) -> Duration {
        Duration::from_millis(self.mirror.settings.refresh_interval_ms)
    }

    /// Waits for this long, unless the poller is retired or `is_woken` holds before.
    async fn rest(&self, pause: Duration, is_woken: &dyn Fn() -> bool) {
        let woken = pin!(self.changed.until_true(|| self.is_retired.get() || is_woken()));
        select(woken, self.core.rt.sleep(pause)).await;
    }

    /// The mirror as it is now, which may have recorded the source's cluster id, and the way to its source.
    fn source(&self) -> Option<(Mirror, Rc<Source>)> {
        let mirror = self.core.image().mirror(&self.mirror.name).filter(|it| self.is_for(it))?;
        let source = self.core.source(&mirror);
        Some((mirror, source))
    }

    /// Sends a report that names this mirror and its source. Returns what is not copied, or `None` if it has failed.
    async fn report(
        &self,
        listing: &Listing,
        report: ReportMirrorRequest,
        findings: &mut Findings,
    ) -> Option<Vec<RejectedTopic>> {
        if self.is_over() {
            return None;
        }
        let request = ReportMirrorRequest {
            mirror: self.mirror.name.clone(),
            mirror_id: self.mirror.id,
            source_cluster_id: Some(listing.cluster_id.clone()),
            ..report
        };
        let link = ControllerLink::of(&self.core.broker.controller);
        let reported = link.report_mirror(request).await;
        let failed = |failure| {
            let message = format!("the controller has not accepted what the source has: {failure}");
            findings.add_passing(problem::OTHER, "", &message);
        };
        reported.map_err(failed).ok()
    }

    /// Changes what the facts show.
    fn show(&self, change: &dyn Fn(&mut PollStatus)) {
        let mut polls = self.core.polls.borrow_mut();
        // The entry of a retired poller may be its successor's.
        if let Some(status) = polls.get_mut(&self.mirror.name).filter(|_| !self.is_retired.get()) {
            change(status);
        }
    }

    /// Replaces one step's problems, and logs those that have begun.
    fn note(&self, subject: Subject, findings: Findings) {
        if self.is_over() {
            return;
        }
        let (name, mut all) = (&self.mirror.name, self.problems.borrow_mut());
        let problems = &mut all[subject as usize];
        let had_problems = problems.shown().next().is_some();
        for begun in problems.update(self.core.rt.now(), findings) {
            logging::warn!("mirror {name}: {}", begun.message.escape_debug());
        }
        if had_problems && problems.shown().next().is_none() {
            let what = ["its source", "topics, configs and ACLs", "groups"][subject as usize];
            logging::info!("mirror {name} polls {what} without problems again");
        }
        self.show(&|status| status.problems = all.iter().flat_map(Problems::shown).collect());
    }
}
