//! Gives the groups that a mirror copies to their coordinator.
//!
//! Each change is checked against this core's metadata in the same step in which the coordinator accepts it. So
//! a late request cannot move a group that has failed over.

use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use coordinator::group::{CopiedKind, NewOffset, Response, Shard};
use coordinator::host::{CurrentTime, Ticket};
use coordinator::share_state::TopicPartition;
use engine::ids::{BrokerId, PartitionId, TopicId};
use futures_util::future::{Either, LocalBoxFuture, select};
use net_broker::coordinator::features::GroupFeature;
use net_broker::coordinator::host::Host;
use net_broker::coordinator::{CoordinatorCore, share_state};
use net_core::calls::Failure;
use net_core::calls::groups::CopyGroup;
use net_core::error_codes::ToErrorCode;
use replication::features::GROUP_VERSION;
use replication::mirror::{MirrorState, TopicState, polling_broker};
use wire::error_code::ErrorCode;
use wire::msg::copy_groups::{self as msg, kind};

/// One group on its way to its coordinator.
struct Copying<'a> {
    core: &'a Rc<CoordinatorCore>,
    host: &'a Host,
    call: &'a CopyGroup,
}

/// Copies a group's type and offsets. Call it on the core of the group's coordinator.
pub(super) fn copy(
    core: Rc<CoordinatorCore>,
    call: CopyGroup,
) -> LocalBoxFuture<'static, Result<(), Failure>> {
    Box::pin(async move {
        let host = core.groups.host(call.shard).map_err(|it| Failure::bare(it.code()))?;
        let copying = Copying { core: &core, host: &host, call: &call };
        let typed = copying.kind().await;
        let is_share = call.group.kind == kind::SHARE;
        // The offsets are of use even if this cluster has that type of group switched off.
        if is_share || typed.as_ref().is_err_and(|it| it.code != ErrorCode::UNSUPPORTED_VERSION) {
            typed.clone()?;
        }
        let mut rest = &call.group.offsets[..];
        while !rest.is_empty() {
            let mut bytes = 0;
            let fitting = rest.iter().take_while(|it| {
                let has_room = bytes < BATCH_BYTES;
                bytes += OFFSET_BYTES + call.group.group_id.len() + it.metadata.len();
                has_room
            });
            let (batch, later) = rest.split_at(fitting.count());
            match is_share {
                true => copying.start_offsets(batch).await?,
                false => copying.offsets(batch).await?,
            }
            rest = later;
        }
        if call.group.is_whole && !is_share && !call.drilled.is_empty() {
            copying.undo_drill().await?;
        }
        typed
    })
}

impl Copying<'_> {
    async fn kind(&self) -> Result<(), Failure> {
        let kind = match self.call.group.kind {
            kind::CLASSIC => CopiedKind::Classic,
            kind::CONSUMER if self.core.image().features().level(GROUP_VERSION) < 1 => {
                let message = format!(
                    "consumer groups are off, because {GROUP_VERSION} is 0; run `odradek feature \
                     upgrade {GROUP_VERSION}=1`"
                );
                return Err(Failure::new(ErrorCode::UNSUPPORTED_VERSION, message));
            }
            kind::CONSUMER => CopiedKind::Consumer,
            kind::STREAMS => GroupFeature::Streams
                .check_level(&self.core.image())
                .map(|()| CopiedKind::Streams)?,
            kind::SHARE => {
                GroupFeature::Share.check_level(&self.core.image()).map(|()| CopiedKind::Share)?
            }
            other => {
                let message = format!("the type of group {other} is unknown");
                return Err(Failure::new(ErrorCode::INVALID_REQUEST, message));
            }
        };
        // The first offset stands for the others, so that a fenced request leaves no empty group behind.
        self.checked(self.call.group.offsets.get(..1).unwrap_or_default())?;
        let group = &self.call.group.group_id;
        self.run(&mut |shard, now, ticket| shard.copy_kind(now, ticket, group, kind)).await
    }

    async fn offsets(&self, offsets: &[msg::CopiedOffset]) -> Result<(), Failure> {
        let (offsets, group) = (self.checked(offsets)?, &self.call.group.group_id);
        self.run(&mut |shard, now, ticket| shard.copy_offsets(now, ticket, group, &offsets)).await
    }

    async fn undo_drill(&self) -> Result<(), Failure> {
        self.checked(&[])?;
        let (image, CopyGroup { mirror, group, drilled, .. }) = (self.core.image(), self.call);
        let drill_of = |topic: &str| {
            let id =
                image.topics().named(topic).map(|it| it.id).filter(|id| drilled.contains(&id.0))?;
            image.mirrored_topic(id).filter(|it| it.mirror == *mirror)?.past_drill_ms()
        };
        self.run(&mut |shard, _, ticket| shard.undo_drill(ticket, &group.group_id, &drill_of)).await
    }

    async fn start_offsets(&self, offsets: &[msg::CopiedOffset]) -> Result<(), Failure> {
        let group = &self.call.group.group_id;
        let parts =
            offsets.iter().map(|it| TopicPartition { topic: it.topic_id, partition: it.partition });
        let states = share_state::summaries(self.core, group, parts.collect()).await;
        let mut changes = Vec::new();
        for (new, old) in self.checked(offsets)?.into_iter().zip(states) {
            let old = old?;
            // If a leader here has written the state, as in a drill, it may have acknowledgements above the start
            // offset. So that state is reset even if the start offset is the same.
            if new.offset != old.start_offset || old.leader_epoch > 0 {
                changes.push((new.topic.to_string(), new.partition, new.offset));
            }
        }
        if changes.is_empty() {
            return Ok(());
        }
        self.run(&mut |shard, now, ticket| shard.alter_share_offsets(now, ticket, group, &changes))
            .await
    }

    /// The offsets, if the sender polls for the mirror, and their partitions are being mirrored in the epochs in
    /// which the sender has checked them.
    fn checked(&self, offsets: &[msg::CopiedOffset]) -> Result<Vec<NewOffset>, Failure> {
        let (image, CopyGroup { broker_id, mirror: name, .. }) = (self.core.image(), self.call);
        let fenced = || {
            let message = "the sender's metadata of the mirror differs from the coordinator's";
            Failure::new(ErrorCode::FENCED_LEADER_EPOCH, message)
        };
        let mirror = image.mirror(name).filter(|it| it.state == MirrorState::Running);
        if mirror.and_then(|it| polling_broker(&image, &it)) != Some(BrokerId(*broker_id)) {
            return Err(fenced());
        }
        let convert = |it: &msg::CopiedOffset| {
            let topic = image.topics().get(TopicId(it.topic_id))?;
            let entry = image.mirrored_topic(topic.id)?;
            let epoch = topic.partition(PartitionId(it.partition))?.leader_epoch.0;
            let new = NewOffset {
                topic: Arc::clone(&topic.name),
                topic_id: it.topic_id,
                partition: it.partition,
                offset: it.offset,
                // A Java consumer reads nothing while its committed epoch is above the partition's.
                leader_epoch: Some(it.committed_leader_epoch)
                    .filter(|it| *it <= epoch)
                    .unwrap_or(-1),
                metadata: it.metadata.clone(),
                retention_ms: None,
            };
            let is_mirroring = entry.mirror == *name && entry.state == TopicState::Mirroring;
            (is_mirroring && epoch == it.current_leader_epoch).then_some(new)
        };
        offsets.iter().map(|it| convert(it).ok_or_else(fenced)).collect()
    }

    /// Calls the coordinator before it yields, and waits until the records are committed.
    async fn run(
        &self,
        call: &mut dyn FnMut(&mut Shard, CurrentTime, Ticket),
    ) -> Result<(), Failure> {
        let late = self.core.deadlines.at(self.core.rt.now() + self.host.commit_timeout());
        let Either::Left((response, _)) = select(pin!(self.host.call(call)), late).await else {
            return Err(Failure::bare(ErrorCode::COORDINATOR_NOT_AVAILABLE));
        };
        let Response::Parts(parts) = response.map_err(|it| Failure::bare(it.code()))? else {
            unreachable!("a request with parts gets an outcome per part")
        };
        let outcome = parts.and_then(|parts| parts.into_iter().collect());
        outcome.map_err(|it| Failure::new(it.code(), it.message(&self.call.group.group_id)))
    }
}

/// Far below the limit of a batch of `__consumer_offsets`.
const BATCH_BYTES: usize = 128 << 10;
/// The most that an offset's record takes besides the group id and the metadata.
const OFFSET_BYTES: usize = 320;
