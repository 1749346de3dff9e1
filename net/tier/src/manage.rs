//! The state of a job of `odradek tier`, and what `odradek tier status` reports about the store.

use std::cell::RefCell;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use engine::tier::Tier;
use futures_channel::oneshot;
use futures_util::FutureExt;
use futures_util::future::{Either, Shared, select};
use replication::controller::restore::Restore;
use wire::msg::manage_tier::{ManageTierRequest, action};
use wire::primitives::Uuid;

use super::folder::{self, Folder, RESTORED};
use super::report::Report;
use super::{TierCore, backup, fence};

/// The job that runs, or that ran last.
#[derive(Default)]
pub(super) struct Latest(pub(super) RefCell<Option<Running>>);

#[derive(Clone)]
pub(super) struct Running {
    pub(super) request: Rc<ManageTierRequest>,
    /// The ids of later commands with the same options, which wait for this job instead of failing.
    pub(super) repeated_by: Vec<Uuid>,
    pub(super) report: Rc<Report>,
    pub(super) ended: Shared<oneshot::Receiver<Result<(), String>>>,
}

impl Running {
    pub(super) fn is_running(&self) -> bool {
        self.ended.clone().now_or_never().is_none()
    }

    /// Whether `other` can get this job's result. A backup request cannot, because the running backup may
    /// miss changes that were made after it started.
    pub(super) fn can_serve(&self, other: &ManageTierRequest) -> bool {
        other.action != action::BACKUP
            && self.repeated_by.len() < REPEATS_MAX
            && *self.request == ManageTierRequest { job_id: self.request.job_id, ..other.clone() }
    }
}

/// What a job works with.
#[derive(Clone, Copy)]
pub(super) struct Job<'a> {
    pub(super) core: &'a Rc<TierCore>,
    pub(super) tier: &'a Tier,
    pub(super) request: &'a ManageTierRequest,
    pub(super) report: &'a Report,
}

/// What a job works with that may have no store.
#[derive(Clone, Copy)]
pub(super) struct Task<'a> {
    pub(super) core: &'a Rc<TierCore>,
    pub(super) tier: Option<&'a Tier>,
    pub(super) request: &'a ManageTierRequest,
    pub(super) report: &'a Report,
}

impl<'a> Task<'a> {
    pub(super) fn with_store(self) -> Result<Job<'a>, String> {
        let Self { core, tier, request, report } = self;
        let tier = tier.ok_or("this node has no store; set odradek.tier.url")?;
        Ok(Job { core, tier, request, report })
    }
}

impl<'a> From<Job<'a>> for Task<'a> {
    fn from(Job { core, tier, request, report }: Job<'a>) -> Self {
        Self { core, tier: Some(tier), request, report }
    }
}

/// Reports what keeps the cluster from changing the store, its newest backup, and other clusters there.
pub(super) async fn describe(job: Job<'_>) {
    let Job { core, tier, report, .. } = job;
    if let Err(reason) = core.with_image(fence::check_confirmed) {
        let is_drill = core.with_image(Restore::of).is_some_and(|it| it.is_drill);
        report.add("unconfirmed_restore", !is_drill, reason.to_string());
    }
    match select(pin!(describe_folders(job)), core.rt.sleep(DESCRIBE_TIMEOUT)).await {
        Either::Left((Ok(()), _)) => {}
        Either::Left((Err(reason), _)) => report.problem("store_failure", reason),
        Either::Right(_) => {
            report.problem("store_failure", format!("{} does not respond", tier.config.store));
        }
    }
    report.finish(tier.config.place());
}

async fn describe_folders(Job { core, tier, report, .. }: Job<'_>) -> Result<(), String> {
    let (folders, own) = (folder::survey(tier).await?, folder::own_name(core));
    let source = core.with_image(Restore::of).map(|it| it.source);
    for (name, contents) in &folders {
        if Some(name) != own.as_ref() {
            if own.is_none() && !contents.backups.is_empty() && !contents.is_confirmed {
                let text =
                    format!("the store has a backup of cluster {name}; see `odradek tier restore`");
                report.note("other_backup", text);
            } else if Some(name) != source.as_ref()
                && backup::is_running(contents, core.rt.wall_ms())
            {
                report.note("other_cluster", backup::shared_with(name));
            }
            continue;
        }
        if let Some(newest) = contents.backups.last() {
            report.count("backup_time_ms", *newest);
        }
        if let Some(successor) = (Folder { tier, name }).text(RESTORED).await? {
            report.problem("restored_elsewhere", fence::marked(&successor));
        }
    }
    Ok(())
}

const REPEATS_MAX: usize = 64;
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(3);
