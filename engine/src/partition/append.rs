//! Appends on the partition leader.

use std::cell::Cell;
use std::ops::ControlFlow;
use std::rc::Rc;

use smallvec::SmallVec;
use wire::plant::PlantedBug;

use super::allowance::{Allowance, Work, compression};
use super::mirror::check_writable;
use super::read::ReadBound;
use super::role::IsrShortage;
use super::state::Leadership;
use super::unfinished::Unfinished;
use super::{AppendEnd, Origin, Partition, TxnCheckId};
use crate::batch::control::EndTxnMarker;
use crate::batch::header::{BatchHeader, BatchView, TimestampType};
use crate::batch::validate::{
    AppendBatch, InvalidBatch, Placement, ValidateError, ValidateOptions, ValidatedBatches,
    opened_bytes_max, validate_into,
};
use crate::buf::Slice;
use crate::error::{AppendError, LogError, MirrorRole};
use crate::ids::{LeaderEpoch, Offset};
use crate::log::Load;
use crate::producer::{AppendPlan, AppendedBatch, PlanRules, ProducerError, Step};
use crate::rt::Instant;
use crate::waiters::FifoGuard;

/// A producer's `acks` setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Acks {
    /// `acks=0`: the producer waits for nothing.
    None,
    /// `acks=1`: the producer waits for the leader's append.
    Leader,
    /// `acks=all`: the producer waits for the high watermark. Rejected while the ISR is too small.
    #[default]
    All,
}

/// The options of one append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendOptions {
    pub acks: Acks,
    /// The source of the append, which decides which checks apply.
    pub origin: Origin,
    /// If given, the append fails under any other leader epoch.
    pub expected_epoch: Option<LeaderEpoch>,
    /// Identifies the check in which the transaction coordinator confirmed that the producer's transaction is
    /// open (KIP-890).
    pub txn_check: Option<TxnCheckId>,
    /// `transaction.version` under which a marker is written.
    pub transaction_version: i16,
}

impl Default for AppendOptions {
    /// A client's append with `acks=all` and no transaction.
    fn default() -> Self {
        Self {
            acks: Acks::All,
            origin: Origin::Client,
            expected_epoch: None,
            txn_check: None,
            transaction_version: 0,
        }
    }
}

/// The result of an append: where the records are in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendedRecords {
    /// Offset of the first record.
    pub first: Offset,
    /// Offset of the last record.
    pub last: Offset,
    /// The broker's append time in Unix ms; −1 for CreateTime.
    pub log_append_time_ms: i64,
    /// The log start offset.
    pub log_start: Offset,
    /// The batch was a duplicate. The offsets are those of the original.
    pub duplicate: bool,
    /// The leader epoch in which the records were appended, or found in the log.
    epoch: LeaderEpoch,
}

impl AppendedRecords {
    /// The position to pass to [`Partition::acked`].
    #[must_use]
    pub fn end(&self) -> AppendEnd {
        AppendEnd { epoch: self.epoch, last: self.last }
    }
}

/// Batches that passed all checks, with their assigned offsets. It is filled in place and passed by
/// reference, because it is too large to move cheaply.
struct Admitted {
    /// The leader epoch in which the batches were admitted.
    epoch: LeaderEpoch,
    validated: ValidatedBatches,
    /// The batches' headers as they will be stored.
    placed: SmallVec<BatchHeader, 1>,
    plan: AppendPlan,
}

impl Admitted {
    /// An empty value for [`Partition::admit`] to fill.
    #[inline]
    fn empty() -> Self {
        Self {
            epoch: LeaderEpoch::NONE,
            validated: ValidatedBatches::default(),
            placed: SmallVec::new(),
            plan: AppendPlan::new(PlanRules::trusting(Origin::Client)),
        }
    }

    fn load(&self) -> Load {
        let last = self.placed.last().expect("validation passes at least one batch");
        Load {
            bytes: self.validated.size() as u64,
            max_timestamp_ms: self.placed.iter().map(|h| h.max_timestamp).max().unwrap_or(-1),
            last_offset: last.last_offset().0,
        }
    }
}

impl Partition {
    /// Appends batches from a client, a coordinator or the controller. Appends to one partition
    /// take effect in the order of their first poll. Returns when the records are in the log's
    /// memory; [`Partition::acked`] waits for their acknowledgement.
    ///
    /// # Errors
    /// Nothing was appended. After `DiskFull` the partition continues once there is space.
    pub async fn append_as_leader(
        self: &Rc<Self>,
        records: Slice,
        options: AppendOptions,
    ) -> Result<AppendedRecords, AppendError> {
        let arrival = self.cx.rt.coarse_now();
        let appends = self.log.append_lock.lock().await;
        self.begin_pending_role();
        let appended =
            self.append_admitted(&records, options, arrival, &Allowance::default()).await;
        self.end_append(appends, appended)
    }

    /// Like [`Partition::append_as_leader`], but does not wait out a shortage. The batches of one request
    /// share `allowance`.
    ///
    /// # Errors
    /// If the log's directory is stalled, an append that has begun may still take effect.
    pub async fn append_unless_stalled(
        self: &Rc<Self>,
        records: Slice,
        options: AppendOptions,
        allowance: Rc<Allowance>,
    ) -> Result<AppendedRecords, AppendError> {
        let has_begun = Rc::new(Cell::new(false));
        let (me, begins) = (Rc::clone(self), Rc::clone(&has_begun));
        let mut append = Box::pin(async move {
            let arrival = me.cx.rt.coarse_now();
            let appends = me.log.append_lock.lock().await;
            begins.set(true);
            me.begin_pending_role();
            let appended = me.append_admitted(&records, options, arrival, &allowance).await;
            me.end_append(appends, appended)
        });
        let appended = self.log.unless_stalled(&mut append).await;
        // The append may be in the middle of a roll. It holds the lock, so a log has at most one such task.
        if appended.is_err() && has_begun.get() {
            self.cx.rt.spawn("stalled append", append).detach();
        }
        appended?
    }

    /// Like [`Partition::append_as_leader`], but appends only if the log ends at `end`. So the caller has
    /// read every record before its own.
    pub async fn append_at(
        self: &Rc<Self>,
        records: Slice,
        end: Offset,
        expected_epoch: Option<LeaderEpoch>,
    ) -> Option<Result<AppendedRecords, AppendError>> {
        let arrival = self.cx.rt.coarse_now();
        let appends = self.log.append_lock.lock().await;
        self.begin_pending_role();
        if self.log.log_end() != end.0 {
            return None;
        }
        let options = AppendOptions { expected_epoch, ..AppendOptions::default() };
        let appended =
            self.append_admitted(&records, options, arrival, &Allowance::default()).await;
        Some(self.end_append(appends, appended))
    }

    /// Like [`Partition::append_as_leader`], but never waits. Returns `None`, having done nothing,
    /// if the append would have to wait for a new segment, file growth, a full device queue,
    /// another append, the schema registry, a search of the log, its turn to decompress, or another thread.
    #[inline]
    pub fn append_now(
        self: &Rc<Self>,
        records: &Slice,
        options: AppendOptions,
    ) -> Option<Result<AppendedRecords, AppendError>> {
        self.append_now_within(records, options, &Allowance::default())
    }

    /// Like [`Partition::append_now`], for one of the batches of a request, which share `allowance`.
    pub fn append_now_within(
        self: &Rc<Self>,
        records: &Slice,
        options: AppendOptions,
        allowance: &Allowance,
    ) -> Option<Result<AppendedRecords, AppendError>> {
        let appends = self.log.append_lock.try_lock()?;
        self.begin_pending_role();
        let mut admitted = Admitted::empty();
        let work = Work::of(records, options.origin, &self.log.config());
        let outcome = match work {
            None => self.admit(records, options, true, &mut admitted),
            Some(_) if self.cx.rt.is_yield_due() => return None,
            Some(work) => {
                self.admit_within(records, options, true, (work, allowance), &mut admitted)?
            }
        };
        let appended = match outcome {
            Err(AppendError::Batch(ValidateError::UncheckedSchemaIds)) => return None,
            Err(_) if self.retry_to_search(records, options.origin).is_some() => return None,
            Err(error) => Err(error),
            Ok(ControlFlow::Break(known)) => Ok(known),
            Ok(ControlFlow::Continue(())) => {
                if !self.log.prepare_now(admitted.load()) {
                    return None;
                }
                self.put(records, &admitted, options.origin)
            }
        };
        Some(self.end_append(appends, appended))
    }

    async fn append_admitted(
        self: &Rc<Self>,
        records: &Slice,
        options: AppendOptions,
        arrival: Instant,
        allowance: &Allowance,
    ) -> Result<AppendedRecords, AppendError> {
        let mut admitted = Box::new(Admitted::empty());
        let mut checks_ids = true;
        loop {
            let work = Work::of(records, options.origin, &self.log.config());
            let outcome = match work {
                None => self.admit(records, options, checks_ids, &mut admitted),
                Some(work) => {
                    let admit = self.admit_in_turn(
                        records,
                        options,
                        (work, allowance),
                        &mut checks_ids,
                        &mut admitted,
                    );
                    Box::pin(admit).await
                }
            };
            let (retry, below) = match outcome {
                Ok(ControlFlow::Continue(())) => break,
                Ok(ControlFlow::Break(known)) => return Ok(known),
                Err(AppendError::Batch(ValidateError::UncheckedSchemaIds)) => {
                    checks_ids = false;
                    continue;
                }
                Err(error) => self.retry_to_search(records, options.origin).ok_or(error)?,
            };
            self.remember_older_batches(&retry, below).await?;
            // The topic's config may have changed meanwhile.
            checks_ids = true;
        }
        if !checks_ids {
            self.check_schema_ids(records, arrival).await?;
            // The partition may have failed or lost its role meanwhile.
            self.check_open()?;
            self.leader_for(&options)?;
        }
        self.log.prepare(admitted.load()).await?;
        if self.leader()?.epoch != admitted.epoch {
            return Err(AppendError::NotLeader);
        }
        self.put(records, &admitted, options.origin)
    }

    #[inline(always)]
    fn end_append(
        &self,
        appends: FifoGuard<'_>,
        appended: Result<AppendedRecords, AppendError>,
    ) -> Result<AppendedRecords, AppendError> {
        if let Err(error) = &appended {
            self.note_rejection(error);
        }
        drop(appends);
        self.readers[ReadBound::LogEnd as usize].wake_below(self.log.log_end());
        appended
    }

    /// Validates the batches and assigns their offsets, which replaces all of `admitted`. Returns `Break`
    /// for a duplicate of a batch in the log.
    fn admit(
        &self,
        records: &Slice,
        options: AppendOptions,
        checks_ids: bool,
        admitted: &mut Admitted,
    ) -> Result<ControlFlow<AppendedRecords>, AppendError> {
        if let Some(known) = self.begin_admission(records, options, admitted)? {
            return Ok(ControlFlow::Break(known));
        }
        self.validate(
            records,
            admitted.epoch,
            options.origin,
            checks_ids,
            &mut admitted.validated,
        )?;
        self.admit_validated(records, options, admitted)
    }

    /// Checks the partition's state, and sets the epoch of `admitted`. Returns the original of a retry on a
    /// frozen leader.
    #[inline(always)]
    fn begin_admission(
        &self,
        records: &Slice,
        options: AppendOptions,
        admitted: &mut Admitted,
    ) -> Result<Option<AppendedRecords>, AppendError> {
        self.check_open()?;
        match self.leader_for(&options) {
            Ok(leader) => admitted.epoch = leader.epoch,
            Err(error) => return self.frozen_duplicate(records, error).map(Some),
        }
        Ok(None)
    }

    /// Like [`Partition::admit`], for a batch that must be decompressed or recompressed. Returns `None` if that
    /// is more than the request may do on the core.
    #[inline(never)]
    fn admit_within(
        &self,
        records: &Slice,
        options: AppendOptions,
        checks_ids: bool,
        (work, allowance): (Work, &Allowance),
        admitted: &mut Admitted,
    ) -> Option<Result<ControlFlow<AppendedRecords>, AppendError>> {
        if let Some(ended) = self.begin_admission(records, options, admitted).transpose() {
            return Some(ended.map(ControlFlow::Break));
        }
        let mut rules = self.validate_options(admitted.epoch, options.origin, checks_ids);
        rules.allowed_bytes = Some(allowance.grant(work)?);
        let known = |is_key: bool, prefix: &[u8]| self.known_schema_id(is_key, prefix);
        let (outcome, bytes) = self.cx.scratch.borrow_mut().measure(|scratch| {
            validate_into(records, &rules, &known, scratch, &mut admitted.validated)
        });
        allowance.spend(work.items(bytes));
        self.cx.rt.visited(work.items(bytes));
        match outcome {
            Err(ValidateError::OverAllowance) => None,
            Err(error) => Some(Err(error.into())),
            Ok(()) => Some(self.admit_validated(records, options, admitted)),
        }
    }

    /// Like [`Partition::admit_within`], but waits for its turn on the core, or for another thread. Clears
    /// `checks_ids` if it leaves the schema ids unchecked.
    async fn admit_in_turn(
        &self,
        records: &Slice,
        options: AppendOptions,
        cost @ (_, allowance): (Work, &Allowance),
        checks_ids: &mut bool,
        admitted: &mut Admitted,
    ) -> Result<ControlFlow<AppendedRecords>, AppendError> {
        self.take_turn().await;
        if let Some(outcome) = self.admit_within(records, options, *checks_ids, cost, admitted) {
            return outcome;
        }
        let mut rules = self.validate_options(admitted.epoch, options.origin, *checks_ids);
        *checks_ids &= std::mem::take(&mut rules.schema_ids) == [false; 2];
        admitted.validated = self.validate_aside(records.clone(), rules, allowance).await?;
        // The partition may have failed or lost its role meanwhile.
        match self.begin_admission(records, options, admitted)? {
            Some(known) => Ok(ControlFlow::Break(known)),
            None => self.admit_validated(records, options, admitted),
        }
    }

    #[inline(always)]
    fn admit_validated(
        &self,
        records: &Slice,
        options: AppendOptions,
        admitted: &mut Admitted,
    ) -> Result<ControlFlow<AppendedRecords>, AppendError> {
        let epoch = admitted.epoch;
        self.place(&admitted.validated, epoch, options.origin, &mut admitted.placed)?;
        Ok(match self.plan(records, options, admitted)? {
            Step::Append => ControlFlow::Continue(()),
            Step::Duplicate(known) => ControlFlow::Break(self.duplicate_result(&known, epoch)),
        })
    }

    /// Appends admitted batches to a log that is prepared for them.
    fn put(
        &self,
        records: &Slice,
        admitted: &Admitted,
        origin: Origin,
    ) -> Result<AppendedRecords, AppendError> {
        let Admitted { epoch, validated, placed, plan } = admitted;
        let placed = placed.as_slice();
        self.write(records, validated, placed, origin, plan)?;
        if placed[0].attributes.is_control() && placed[0].has_producer() {
            self.txn_checks.end(&placed[0]);
        }
        self.traffic.bytes_in.add(validated.size() as u64);
        for header in placed {
            self.traffic.records_in.add(u64::try_from(header.records_count).unwrap_or(0));
        }
        let last = placed.last().expect("validation passes at least one batch");
        let append_time = last.attributes.timestamp_type() == TimestampType::LogAppendTime;
        Ok(AppendedRecords {
            first: placed[0].base_offset,
            last: last.last_offset(),
            log_append_time_ms: if append_time { last.max_timestamp } else { -1 },
            log_start: Offset(self.log.log_start()),
            duplicate: false,
            epoch: *epoch,
        })
    }

    fn leader_for(&self, options: &AppendOptions) -> Result<Leadership, AppendError> {
        let leader = self.leader()?;
        if let Some(expected) = options.expected_epoch
            && expected != leader.epoch
        {
            return Err(AppendError::OtherEpoch { expected, current: leader.epoch });
        }
        if let Some(role) = leader.mirror
            && !self.cx.rt.planted(PlantedBug::WritableCopies)
        {
            check_writable(role, options.origin)?;
        }
        if options.acks == Acks::All
            && let Some(IsrShortage { isr, min }) = leader.acks.shortage
        {
            return Err(AppendError::NotEnoughReplicas { isr, min });
        }
        Ok(leader)
    }

    pub(super) fn validate(
        &self,
        records: &Slice,
        epoch: LeaderEpoch,
        origin: Origin,
        checks_ids: bool,
        validated: &mut ValidatedBatches,
    ) -> Result<(), ValidateError> {
        let options = self.validate_options(epoch, origin, checks_ids);
        let known = |is_key: bool, prefix: &[u8]| self.known_schema_id(is_key, prefix);
        validate_into(records, &options, &known, &mut self.cx.scratch.borrow_mut(), validated)
    }

    #[inline(always)]
    fn validate_options(
        &self,
        epoch: LeaderEpoch,
        origin: Origin,
        checks_ids: bool,
    ) -> ValidateOptions {
        let config = self.log.config();
        let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        // Without branches, because every append passes here.
        let [in_keys, in_values] = config.schema_validation.parts();
        let checks_ids = checks_ids & (origin == Origin::Client);
        ValidateOptions {
            origin,
            now: self.cx.rt.wall_ms(),
            leader_epoch: epoch,
            message_bytes_max: size(config.max_message_bytes),
            opened_bytes_max: opened_bytes_max(size(config.max_message_bytes)),
            record_bytes_max: size(config.max_decompressed_message_bytes),
            segment_bytes: size(config.segment_bytes),
            timestamp_type: match config.message_timestamp_type {
                config::TimestampType::CreateTime => TimestampType::CreateTime,
                config::TimestampType::LogAppendTime => TimestampType::LogAppendTime,
            },
            timestamp_before_max_ms: config.message_timestamp_before_max_ms,
            timestamp_after_max_ms: config.message_timestamp_after_max_ms,
            allowed_bytes: None,
            compression: compression(&config),
            compacted: config.cleanup_policy.compact,
            schema_ids: [in_keys & checks_ids, in_values & checks_ids],
            position: self.log.position(),
        }
    }

    /// Assigns offsets and the epoch. Fills `placed` with the headers as they will be stored, except for
    /// checksums.
    pub(super) fn place(
        &self,
        validated: &ValidatedBatches,
        epoch: LeaderEpoch,
        origin: Origin,
        placed: &mut SmallVec<BatchHeader, 1>,
    ) -> Result<(), AppendError> {
        let end = Offset(self.log.log_end());
        let mut next = end;
        placed.clear();
        for batch in &validated.batches {
            let header = match origin {
                Origin::Controller | Origin::Replica => batch.header_at(Placement::AsIs),
                _ => batch.header_at(Placement::At(next, epoch)),
            };
            if origin == Origin::Controller && header.base_offset != next {
                return Err(AppendError::Misplaced { found: header.base_offset, expected: next });
            }
            next = header.next_offset();
            placed.push(header);
        }
        if placed.is_empty() {
            return Err(ValidateError::from(InvalidBatch::NoBatch).into());
        }
        Ok(())
    }

    /// Checks the batches of `admitted` against the producer state, and fills in its plan.
    fn plan(
        &self,
        records: &Slice,
        options: AppendOptions,
        admitted: &mut Admitted,
    ) -> Result<Step, AppendError> {
        let Admitted { validated, placed, plan, .. } = admitted;
        let placed = placed.as_slice();
        let verified = match options.txn_check {
            Some(check) => self.txn_check_holds(check, placed)?,
            None => false,
        };
        let (origin, transaction_version) = (options.origin, options.transaction_version);
        let rules = PlanRules { origin, verified, transaction_version, may_resume: false };
        plan.restart(rules);
        for (batch, header) in validated.batches.iter().zip(placed) {
            let marker = marker(records, batch);
            let step = match self.log.producers(|producers| plan.add(producers, header, marker)) {
                Ok(step) => step,
                Err(error) => {
                    return self.plan_after_gap(header, rules, options.txn_check, error, plan);
                }
            };
            if step != Step::Append {
                return Ok(step);
            }
        }
        Ok(Step::Append)
    }

    /// Checks a batch against the producer state again after a sequence error, if the gap in its sequence may
    /// be skipped. Only client sequences are checked, and a client appends one batch at a time.
    #[cold]
    fn plan_after_gap(
        &self,
        batch: &BatchHeader,
        rules: PlanRules,
        txn_check: Option<TxnCheckId>,
        error: ProducerError,
        plan: &mut AppendPlan,
    ) -> Result<Step, AppendError> {
        self.judge_gap(batch, txn_check, error)?;
        plan.restart(PlanRules { may_resume: true, ..rules });
        self.log.producers(|producers| plan.add(producers, batch, None))?;
        Ok(Step::Append)
    }

    /// Appends batches that have passed validation and the producer checks, and have their offsets.
    pub(super) fn write(
        &self,
        records: &Slice,
        validated: &ValidatedBatches,
        placed: &[BatchHeader],
        origin: Origin,
        plan: &AppendPlan,
    ) -> Result<(), LogError> {
        let unfinished = Unfinished::begin(&self.log, "an append");
        let as_is = matches!(origin, Origin::Controller | Origin::Replica);
        let mut count = 0;
        for (batch, header) in validated.batches.iter().zip(placed) {
            let placement = match as_is {
                true => Placement::AsIs,
                false => Placement::At(header.base_offset, header.leader_epoch),
            };
            let (head, payload) = batch.pieces(records, placement);
            self.log.append(&head, payload, batch.trail())?;
            count += u64::try_from(header.records_count).unwrap_or(0);
        }
        self.log.commit(count);
        self.log.producers_applied(plan);
        unfinished.done();
        Ok(())
    }

    /// Acknowledges a producer's retry on a frozen leader, and otherwise returns `error`. The freeze has failed the
    /// waits for acknowledgements, and the other cluster may clear the producer state that would recognize the retry.
    #[cold]
    fn frozen_duplicate(
        &self,
        records: &Slice,
        error: AppendError,
    ) -> Result<AppendedRecords, AppendError> {
        let is_frozen = matches!(error, AppendError::Mirrored(MirrorRole::Frozen));
        let batch = BatchHeader::decode(records).ok().filter(|_| is_frozen);
        let known = batch.and_then(|batch| self.log.producers(|it| it.duplicate_of(&batch)));
        known.map(|known| self.duplicate_result(&known, self.leader_epoch())).ok_or(error)
    }

    fn duplicate_result(&self, known: &AppendedBatch, epoch: LeaderEpoch) -> AppendedRecords {
        let dated =
            self.log.config().message_timestamp_type == config::TimestampType::LogAppendTime;
        AppendedRecords {
            first: known.first,
            last: known.last,
            log_append_time_ms: if dated { known.timestamp } else { -1 },
            log_start: Offset(self.log.log_start()),
            duplicate: true,
            epoch,
        }
    }
}

/// The transaction marker in `batch`, if it is a producer's control batch.
fn marker(records: &Slice, batch: &AppendBatch) -> Option<EndTxnMarker> {
    let header = batch.header();
    if !header.attributes.is_control() || !header.has_producer() {
        return None;
    }
    let view = BatchView::decode(&records[batch.source_range()?]).ok()?;
    EndTxnMarker::of_batch(&view).ok().flatten()
}
