//! Reads the source's groups, and then its high watermarks.
//!
//! A group's offsets are requested from the broker that has listed it, which is its coordinator.

use std::cell::{Cell, RefCell};
use std::pin::pin;

use engine::ids::{BrokerId, PartitionId, TopicId};
use futures_util::future::{Either, select};
use lean::{SortedMap, join_all};
use net_core::peer::PeerResponse;
use replication::cores::PartitionKey;
use replication::mirror::poll::groups::{GroupCopies, Reading, SourceGroup, SourceOffset};
use replication::mirror::poll::problems::Findings;
use replication::mirror::poll::topics::{Listed, ListedTopic};
use wire::error_code::ErrorCode;
use wire::mirror_facts::problem;
use wire::msg::copy_groups::kind;
use wire::msg::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsResponse,
};
use wire::msg::list_groups::{ListGroupsRequest, ListGroupsResponse};
use wire::msg::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse};
use wire::primitives::Uuid;

use super::Poller;
use super::listing::{Listing, check, version};
use super::own::Scope;
use crate::source::{REQUEST_TIMEOUT, Source, SourceError};

/// One reading, which all the source's brokers are sent requests for at once.
pub(super) struct Reader<'a> {
    pub(super) poller: &'a Poller,
    pub(super) source: &'a Source,
    /// The source's topics that have a copy, by name, each with the copy's id.
    pub(super) topics: SortedMap<&'a str, (TopicId, &'a ListedTopic)>,
    /// Their names, by their ids in the source.
    names: SortedMap<Uuid, &'a str>,
    copies: &'a GroupCopies,
    pub(super) reading: RefCell<Reading>,
    pub(super) findings: RefCell<Findings>,
    /// The groups and offsets so far.
    size: Cell<usize>,
}

/// A group in a broker's list.
#[derive(Clone, Copy)]
struct ListedGroup<'a> {
    id: &'a str,
    kind: i8,
    has_members: bool,
}

/// What a response says about a group.
#[derive(Default)]
struct Fetched {
    offsets: SortedMap<PartitionKey, SourceOffset>,
    /// The last error of the group or of one of its offsets.
    error: Option<ErrorCode>,
}

type FetchedGroups = SortedMap<String, Fetched>;

/// Takes a reading, and adds it to `copies`.
pub(super) async fn read(
    poller: &Poller,
    listing: &Listing,
    scope: &Scope,
    copies: &mut GroupCopies,
) -> Findings {
    let Some((_, source)) = poller.source() else { return Findings::default() };
    let mut reader = Reader {
        poller,
        source: &source,
        topics: SortedMap::new(),
        names: SortedMap::new(),
        copies,
        reading: RefCell::new(Reading::new(poller.core.rt.now())),
        findings: RefCell::default(),
        size: Cell::new(0),
    };
    let (mut knows_all_topics, mut pace) = (true, poller.core.rt.pace());
    for own in scope.followed.values() {
        match listing.topics.get(&*own.topic.name) {
            Some(Listed::Readable(listed)) => {
                reader.topics.insert(&own.topic.name, (own.topic.id, listed));
                reader.names.insert(listed.id.0, &own.topic.name);
                reader
                    .reading
                    .get_mut()
                    .drilled
                    .extend(own.entry.past_drill_ms().map(|_| own.topic.id));
            }
            Some(Listed::Denied) => {}
            _ => knows_all_topics = false,
        }
        pace.visit(1).await;
    }
    reader.reading.get_mut().is_complete = knows_all_topics;
    let outcomes = join_all(listing.brokers.iter().map(|it| reader.read_broker(*it))).await;
    for (broker, outcome) in listing.brokers.iter().zip(outcomes) {
        if let Err(error) = outcome {
            reader.fail(
                error.cause(),
                "",
                &format!("the groups of the source's broker {broker} cannot be read: {error}"),
            );
        }
    }
    if reader.reading.get_mut().needs_marks() {
        reader.read_marks().await;
        for own in scope.followed.values() {
            let count = match listing.topics.get(&*own.topic.name) {
                Some(Listed::Readable(listed)) => listed.partitions.len(),
                Some(Listed::Denied) => 0,
                _ => own.topic.partition_count(),
            };
            for partition in (0..).take(count).map(PartitionId) {
                reader.reading.get_mut().require(PartitionKey { topic: own.topic.id, partition });
            }
            pace.visit(1 + count).await;
        }
    }
    let Reader { reading, findings, .. } = reader;
    copies.finish(reading.into_inner());
    findings.into_inner()
}

impl Reader<'_> {
    async fn read_broker(&self, broker: BrokerId) -> Result<(), SourceError> {
        let frame = self.source.call(Some(broker), &ListGroupsRequest::default()).await?;
        let response: ListGroupsResponse<'_> = frame.read()?;
        let (mut committing, mut sharing, mut pace) =
            (Vec::new(), Vec::new(), self.poller.core.rt.pace());
        for it in response.groups.iter().take(SIZE_MAX + 1) {
            let kinds =
                [("consumer", kind::CONSUMER), ("streams", kind::STREAMS), ("share", kind::SHARE)];
            let kind = kinds.iter().find(|(name, _)| it.group_type.eq_ignore_ascii_case(name));
            let kind = kind.map_or(kind::CLASSIC, |it| it.1);
            let has_members =
                !["Empty", "Dead"].iter().any(|state| it.group_state.eq_ignore_ascii_case(state));
            if self.poller.filters.copies_group(it.group_id) {
                let list = if kind == kind::SHARE { &mut sharing } else { &mut committing };
                list.push(ListedGroup { id: it.group_id, kind, has_members });
            }
            pace.visit(1).await;
        }
        for groups in committing.chunks(GROUPS_PER_REQUEST).take_while(|_| !self.poller.is_over()) {
            let ids: Vec<_> = groups.iter().map(|it| it.id).collect();
            let mut fetched = self.committed(broker, &ids, true).await?;
            let is_unstable = |id: &&str| {
                fetched
                    .get(*id)
                    .is_some_and(|it| it.error == Some(ErrorCode::UNSTABLE_OFFSET_COMMIT))
            };
            let unstable: Vec<_> = ids.iter().copied().filter(is_unstable).collect();
            // Overlapping transactions may never leave a stable moment. What they have committed so far is final.
            if !unstable.is_empty() {
                fetched.extend(self.committed(broker, &unstable, false).await?);
            }
            self.add(groups, fetched, &unstable).await;
        }
        for groups in sharing.chunks(GROUPS_PER_REQUEST).take_while(|_| !self.poller.is_over()) {
            self.add(groups, self.start_offsets(broker, groups).await?, &[]).await;
        }
        // A broker that is loading some groups still lists the others.
        check(response.error_code)
    }

    async fn committed(
        &self,
        broker: BrokerId,
        ids: &[&str],
        is_stable: bool,
    ) -> Result<FetchedGroups, SourceError> {
        let version = version::<OffsetFetchRequest<'_>>(self.source, Some(broker)).await?;
        let (require_stable, mut fetched) = (is_stable && version >= 7, FetchedGroups::new());
        if version < 8 {
            for (id, frame) in ids.iter().zip(self.each_group(broker, ids, require_stable).await?) {
                let response: OffsetFetchResponse<'_> = frame.read()?;
                let mut group = Fetched::of(response.error_code);
                for topic in &response.topics {
                    for it in &topic.partitions {
                        let offset = (it.committed_offset, it.committed_leader_epoch, it.metadata);
                        self.keep(
                            &mut group,
                            topic.name,
                            it.partition_index,
                            it.error_code,
                            offset,
                        );
                    }
                }
                fetched.insert((*id).to_owned(), group);
            }
            return Ok(fetched);
        }
        let all =
            |&group_id| OffsetFetchRequestGroup { group_id, topics: None, ..Default::default() };
        let request = OffsetFetchRequest {
            groups: ids.iter().map(all).collect(),
            require_stable,
            ..Default::default()
        };
        let frame = self.source.call(Some(broker), &request).await?;
        let (response, mut pace) =
            (frame.read::<OffsetFetchResponse<'_>>()?, self.poller.core.rt.pace());
        for found in &response.groups {
            let mut group = Fetched::of(found.error_code);
            for topic in &found.topics {
                let name = self.name_of(topic.name, topic.topic_id);
                for it in &topic.partitions {
                    let offset = (it.committed_offset, it.committed_leader_epoch, it.metadata);
                    self.keep(&mut group, name, it.partition_index, it.error_code, offset);
                }
                pace.visit(1 + topic.partitions.len()).await;
            }
            fetched.insert(found.group_id.to_owned(), group);
        }
        Ok(fetched)
    }

    /// An old source takes one group in a request. The requests are sent together, because it may be far away.
    async fn each_group(
        &self,
        broker: BrokerId,
        ids: &[&str],
        require_stable: bool,
    ) -> Result<Vec<PeerResponse>, SourceError> {
        let (connection, _) = self.source.take(Some(broker)).await?;
        let exchange = async {
            for &group_id in ids {
                let request = OffsetFetchRequest {
                    group_id,
                    topics: None,
                    require_stable,
                    ..Default::default()
                };
                connection.channel.send(&request).await?;
            }
            let mut frames = Vec::new();
            for _ in ids {
                frames.push(connection.channel.receive().await?);
            }
            Ok(frames)
        };
        let frames = match select(pin!(exchange), self.poller.core.rt.sleep(REQUEST_TIMEOUT)).await
        {
            Either::Left((frames, _)) => frames,
            Either::Right(_) => return Err(SourceError::Rejected(ErrorCode::REQUEST_TIMED_OUT)),
        };
        self.source.give_back(Some(broker), connection);
        frames
    }

    async fn start_offsets(
        &self,
        broker: BrokerId,
        groups: &[ListedGroup<'_>],
    ) -> Result<FetchedGroups, SourceError> {
        let groups = groups
            .iter()
            .map(|it| DescribeShareGroupOffsetsRequestGroup { group_id: it.id, topics: None });
        let request = DescribeShareGroupOffsetsRequest { groups: groups.collect() };
        let frame = self.source.call(Some(broker), &request).await?;
        let response: DescribeShareGroupOffsetsResponse<'_> = frame.read()?;
        let (mut fetched, mut pace) = (FetchedGroups::new(), self.poller.core.rt.pace());
        for found in &response.groups {
            let mut group = Fetched::of(found.error_code);
            for topic in &found.topics {
                let name = self.name_of(topic.topic_name, topic.topic_id);
                for it in &topic.partitions {
                    self.keep(
                        &mut group,
                        name,
                        it.partition_index,
                        it.error_code,
                        (it.start_offset, -1, None),
                    );
                }
                pace.visit(1 + topic.partitions.len()).await;
            }
            fetched.insert(found.group_id.to_owned(), group);
        }
        Ok(fetched)
    }

    /// An id is preferred, because it cannot stand for a recreated topic. Empty if the topic has no copy.
    fn name_of<'n>(&'n self, name: &'n str, id: Uuid) -> &'n str {
        if id.is_zero() { name } else { self.names.get(&id).copied().unwrap_or_default() }
    }

    fn keep(
        &self,
        group: &mut Fetched,
        topic: &str,
        partition: i32,
        error_code: i16,
        (offset, leader_epoch, metadata): (i64, i32, Option<&str>),
    ) {
        let Some((topic, _)) = self.topics.get(topic) else { return };
        if error_code != 0 {
            group.error = Some(ErrorCode(error_code));
        } else if offset >= 0 && self.size.get() <= SIZE_MAX {
            let metadata = metadata.unwrap_or_default().to_owned();
            self.size.set(self.size.get() + 1 + metadata.len() / BYTES_PER_OFFSET);
            let key = PartitionKey { topic: *topic, partition: PartitionId(partition) };
            group.offsets.insert(key, SourceOffset { offset, leader_epoch, metadata });
        }
    }

    async fn add(&self, groups: &[ListedGroup<'_>], mut fetched: FetchedGroups, unstable: &[&str]) {
        let mut pace = self.poller.core.rt.pace();
        for ListedGroup { id, kind, has_members } in groups.iter().copied() {
            let missing = || Fetched::of(ErrorCode::UNKNOWN_SERVER_ERROR.0);
            let Fetched { offsets, error } = fetched.remove(id).unwrap_or_else(missing);
            pace.visit(1 + offsets.len()).await;
            self.size.set(self.size.get() + 1 + id.len() / BYTES_PER_OFFSET);
            match error {
                _ if self.size.get() > SIZE_MAX => {
                    let message = format!(
                        "some groups are not copied, because there are more than {SIZE_MAX} groups and \
                         offsets; narrow the mirror's groups.include"
                    );
                    return self.fail(problem::GROUP_SKIPPED, "", &message);
                }
                // The group was deleted since it was listed.
                Some(ErrorCode::GROUP_ID_NOT_FOUND) => {}
                Some(ErrorCode::GROUP_AUTHORIZATION_FAILED) => {
                    let message = format!(
                        "the source denies group {id}; allow DESCRIBE on it there, or add it to the mirror's \
                         groups.exclude"
                    );
                    self.fail(problem::GROUP_SKIPPED, id, &message);
                }
                Some(code) => {
                    let message =
                        format!("the source responds with {} for group {id}", code.name());
                    self.fail(problem::GROUP_SKIPPED, id, &message);
                }
                // Running members need a group of their type, even before their first commit.
                None if offsets.is_empty()
                    && (kind == kind::CLASSIC || !has_members)
                    && !unstable.contains(&id) =>
                {
                    let reading = &mut self.reading.borrow_mut();
                    if kind != kind::SHARE && !reading.drilled.is_empty() {
                        self.copies.read(reading, id, SourceGroup::default(), true);
                    }
                }
                None => {
                    let (group, reading) =
                        (SourceGroup { kind, offsets }, &mut self.reading.borrow_mut());
                    self.copies.read(reading, id, group, !unstable.contains(&id));
                }
            }
        }
    }

    fn fail(&self, cause: i8, subject: &str, message: &str) {
        self.reading.borrow_mut().is_complete = false;
        self.findings.borrow_mut().add_passing(cause, subject, message);
    }
}

impl Fetched {
    fn of(error_code: i16) -> Self {
        Self {
            offsets: SortedMap::new(),
            error: (error_code != 0).then_some(ErrorCode(error_code)),
        }
    }
}

const GROUPS_PER_REQUEST: usize = 32;
/// Bounds the memory of a reading. Long ids and metadata count as several offsets.
const SIZE_MAX: usize = 1_000_000;
const BYTES_PER_OFFSET: usize = 64;
