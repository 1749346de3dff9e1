//! Consumes as a group member: reads the assigned partitions from their committed offsets.

use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use lean::SortedMap;
use wire::error_code::ErrorCode;

use crate::cluster::Cluster;
use crate::conn::{check, code_of};
use crate::fetcher::{Fetcher, Reset};
use crate::format::RecordVisitor;
use crate::groups::{GroupOffset, Groups, may_pass};
use crate::member::{Event, Member, MemberOptions};
use crate::partitions::TopicPartition;

/// The settings of a [`GroupReader`].
#[derive(Debug, Clone, Copy)]
pub struct ReadOptions {
    /// The reset policy for partitions without a committed offset.
    pub reset: Reset,
    /// The auto-commit interval. With `None`, only [`GroupReader::commit`] commits.
    pub commit_every: Option<Duration>,
    pub read_committed: bool,
}

/// A consumer that reads the partitions that its group assigns to it.
pub struct GroupReader {
    group: String,
    member: Member,
    groups: Groups,
    fetcher: Fetcher,
    options: ReadOptions,
    /// The offsets that are known to be committed.
    committed: SortedMap<TopicPartition, i64>,
    /// The first offset of each partition that the caller has skipped. No commit passes it.
    skipped: SortedMap<TopicPartition, i64>,
    /// The positions in partitions that were lost or revoked, and have not been assigned again.
    lost: SortedMap<TopicPartition, i64>,
    commit_at: Instant,
    /// Assigned partitions whose start offset is not known yet.
    fresh: Vec<TopicPartition>,
    /// When the first assignment arrived, even an empty one.
    joined: Option<Instant>,
}

impl GroupReader {
    /// Joins the group.
    pub fn join(member: MemberOptions, options: ReadOptions) -> Result<Self> {
        let connect = || -> Result<Cluster> {
            let mut cluster = member.connect()?;
            cluster.read_committed = options.read_committed;
            Ok(cluster)
        };
        let groups = Groups::of(connect()?);
        let mut fetcher = Fetcher::new(connect()?, options.reset);
        fetcher.read_committed(options.read_committed);
        fetcher.wait_for_topics();
        Ok(Self {
            group: member.group.clone(),
            groups,
            member: Member::join(member),
            fetcher,
            options,
            committed: SortedMap::new(),
            skipped: SortedMap::new(),
            lost: SortedMap::new(),
            commit_at: Instant::now(),
            fresh: Vec::new(),
            joined: None,
        })
    }

    /// Whether this member has its assignment. An empty assignment counts only after a wait, because
    /// partitions may still arrive once other members have revoked them.
    pub(crate) fn has_settled(&self) -> bool {
        let waited = self.joined.is_some_and(|joined| joined.elapsed() > SETTLE_LIMIT);
        waited || !self.positions().is_empty()
    }

    /// The position in each assigned partition.
    pub(crate) fn positions(&self) -> &SortedMap<TopicPartition, i64> {
        self.fetcher.positions()
    }

    /// The cluster that is read from.
    pub fn cluster(&mut self) -> &mut Cluster {
        self.fetcher.cluster()
    }

    /// Returns the records of one round of Fetches, or waits for a while. Commits the records
    /// returned before, if a commit is due.
    pub(crate) fn poll(
        &mut self,
        wait_ms: i32,
        visit: &mut RecordVisitor<'_>,
    ) -> Result<ControlFlow<()>> {
        if self.options.commit_every.is_some_and(|_| Instant::now() >= self.commit_at) {
            self.commit()?;
        }
        self.begin()?;
        let idle = self.fetcher.positions().is_empty();
        let wait = if idle {
            Duration::from_millis(wait_ms.unsigned_abs().into())
        } else {
            Duration::ZERO
        };
        if let Some(event) = self.member.next_event(wait)? {
            self.follow(event)?;
            return Ok(ControlFlow::Continue(()));
        }
        match idle {
            true => Ok(ControlFlow::Continue(())),
            false => self.fetcher.poll(wait_ms, visit),
        }
    }

    /// Leaves the records from this offset on to the group's next reader.
    pub(crate) fn leave_unread(&mut self, at: TopicPartition, offset: i64) {
        self.skipped.entry(at).or_insert(offset);
    }

    /// Commits the records that were returned.
    pub(crate) fn commit(&mut self) -> Result<()> {
        self.commit_at = Instant::now() + self.options.commit_every.unwrap_or(Duration::MAX / 4);
        self.note(self.fetcher.positions().clone())
    }

    /// Leaves the group. First commits the positions if `commit` is set and auto-commit is on.
    pub(crate) fn leave(mut self, commit: bool) -> Result<()> {
        // A user who wants to stop should not wait long for a broker that is down.
        self.groups.wait_up_to(LEAVE_LIMIT);
        let committed = match self.options.commit_every {
            Some(_) if commit => self.commit(),
            _ => Ok(()),
        };
        self.member.leave();
        committed
    }

    fn follow(&mut self, event: Event) -> Result<()> {
        match event {
            Event::Assigned(partitions) => {
                self.joined.get_or_insert_with(Instant::now);
                let known = self.fetcher.positions();
                let new = partitions.into_iter().filter(|at| !known.contains_key(at));
                self.fresh = new.collect();
                self.begin()
            }
            Event::Revoke(partitions) => {
                let given_up = self.fetcher.drop_positions(&partitions);
                self.fresh.retain(|at| !partitions.contains(at));
                if self.options.commit_every.is_some() {
                    // The commit fails if the group has removed this member meanwhile.
                    self.remember(given_up.clone());
                    self.note(given_up)?;
                }
                self.committed.retain(|at, _| !partitions.contains(at));
                self.member.gave_up();
                Ok(())
            }
            Event::Lost => {
                let all: Vec<_> = self.fetcher.positions().keys().cloned().collect();
                let positions = self.fetcher.drop_positions(&all);
                self.remember(positions);
                self.committed.clear();
                self.fresh.clear();
                Ok(())
            }
            Event::Failed(error) => Err(error),
        }
    }

    /// Keeps the positions, in case the partitions come back without a committed offset.
    fn remember(&mut self, positions: SortedMap<TopicPartition, i64>) {
        for (at, position) in positions {
            let unread = self.skipped.get(&at).map_or(position, |it| position.min(*it));
            self.lost.insert(at, unread);
        }
    }

    /// Starts newly assigned partitions at their committed offset, or by the reset policy.
    fn begin(&mut self) -> Result<()> {
        let new = std::mem::take(&mut self.fresh);
        if new.is_empty() {
            return Ok(());
        }
        let known = match self.member_offsets() {
            // A rebalance is in progress, and a new assignment will follow.
            Err(error) if is_membership(code_of(&error)) => return Ok(()),
            Err(error) if may_pass(&error) => {
                self.fresh = new;
                return Ok(());
            }
            known => known?,
        };
        let fresh: Vec<_> = new.iter().filter(|at| !known.contains_key(at)).cloned().collect();
        let found = self.options.reset.find(self.groups.cluster(), &fresh);
        let mut starts = match found {
            Err(error) if may_pass(&error) => {
                self.fresh = new;
                // If reconnecting fails, the next attempt fails too and reports it.
                let _ = self.groups.cluster().reconnect();
                return Ok(());
            }
            // If the topic was deleted meanwhile, the group will soon revoke its partitions.
            Err(error) if code_of(&error).is_retriable() => {
                self.fresh = new;
                return Ok(());
            }
            found => found?,
        };
        rewind(&mut starts, &self.lost);
        for at in &new {
            self.lost.remove(at);
            if let Some(&GroupOffset { offset, .. }) = known.get(at) {
                self.committed.insert(at.clone(), offset);
                starts.insert(at.clone(), offset);
            }
        }
        for (at, offset) in starts {
            self.skipped.remove(&at);
            let epoch = known.get(&at).map_or(-1, |it| it.leader_epoch);
            self.fetcher.resume(at, offset, epoch);
        }
        Ok(())
    }

    fn member_offsets(&mut self) -> Result<SortedMap<TopicPartition, GroupOffset>> {
        // Retry, because the member epoch may be bumped while the request is in flight.
        for _ in 0..ATTEMPTS {
            let identity = self.member.identity();
            match self.groups.offsets_for(&self.group, &identity.committer()) {
                Err(error) if code_of(&error) == ErrorCode::STALE_MEMBER_EPOCH => {}
                found => return found,
            }
        }
        bail!("group {}: the member epoch keeps changing", self.group)
    }

    /// Commits the positions that changed since the last commit.
    fn note(&mut self, mut positions: SortedMap<TopicPartition, i64>) -> Result<()> {
        for (at, position) in &mut positions {
            if let Some(&skipped) = self.skipped.get(at) {
                *position = skipped.min(*position);
            }
        }
        positions.retain(|at, offset| self.committed.get(at) != Some(offset));
        // The commit includes the leader epochs, so that the group's next consumer can detect a truncation.
        let epoch = |at: &TopicPartition, offset| self.fetcher.epoch_before(at, offset);
        for _ in 0..ATTEMPTS {
            let identity = self.member.identity();
            let by = identity.committer();
            let outcomes = match self.groups.commit(&self.group, &by, &positions, &epoch) {
                // The next commit retries these offsets.
                Err(error) if may_pass(&error) => return Ok(()),
                outcomes => outcomes?,
            };
            let code = outcomes.values().find(|code| !code.is_ok());
            match code.copied().unwrap_or(ErrorCode::NONE) {
                ErrorCode::STALE_MEMBER_EPOCH => {}
                // This consumer is not a member any more, so another one will read these records
                // again.
                code if is_membership(code) => return Ok(()),
                // The next commit retries these offsets. If the topic was deleted, that fails again, which
                // does no harm.
                code if code.is_retriable() => return Ok(()),
                code => {
                    check(code.0, &format!("offsets of group {}", self.group))?;
                    self.committed.extend(positions);
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

/// Moves the reset policy's offsets back to where the partitions were lost. Otherwise a member that is
/// removed before its first commit would begin at the new end, and skip what has arrived meanwhile.
fn rewind(starts: &mut SortedMap<TopicPartition, i64>, lost: &SortedMap<TopicPartition, i64>) {
    for (at, start) in starts {
        if let Some(&position) = lost.get(at) {
            *start = position.min(*start);
        }
    }
}

/// Whether the error code means that the group has rebalanced or removed this member. The member's
/// thread notices that too.
fn is_membership(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::UNKNOWN_MEMBER_ID
            | ErrorCode::ILLEGAL_GENERATION
            | ErrorCode::REBALANCE_IN_PROGRESS
            | ErrorCode::FENCED_MEMBER_EPOCH
            | ErrorCode::FENCED_INSTANCE_ID
    )
}

/// How often a request is tried when it fails with a stale member epoch.
const ATTEMPTS: u32 = 5;

/// The timeout of the final commit.
const LEAVE_LIMIT: Duration = Duration::from_secs(5);

/// How long a member with an empty assignment waits for partitions.
const SETTLE_LIMIT: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use std::io::{self, Read, Write};
    use std::net::{TcpListener, TcpStream};

    use wire::api_key::ApiKey;
    use wire::cursor::Cursor;
    use wire::header::RequestHeader;
    use wire::msg::api_versions::{ApiVersion, ApiVersionsResponse};
    use wire::writer::Writer;

    use super::*;
    use crate::conn::Access;
    use crate::member::{MemberSubscription, Protocol};

    /// Responds to ApiVersions, and closes the connection.
    fn greet(mut stream: TcpStream) -> io::Result<()> {
        let mut prefix = [0; 4];
        stream.read_exact(&mut prefix)?;
        let mut frame = vec![0; u32::from_be_bytes(prefix) as usize];
        stream.read_exact(&mut frame)?;
        let header = RequestHeader::decode(&mut Cursor::new(&frame)).expect("a header");
        let keys =
            [ApiVersion { api_key: ApiKey::FindCoordinator.key(), min_version: 0, max_version: 4 }];
        let response = ApiVersionsResponse { api_keys: (&keys).into(), ..Default::default() };
        let mut w = Writer::new();
        let mark = w.begin_frame();
        header.response().encode(&mut w, header.api, header.api_version);
        wire::schema::encode(&response, &mut w, header.api_version).expect("a known version");
        w.end_frame(mark).expect("small");
        stream.write_all(&w.into_bytes())
    }

    fn reader_whose_commits_fail() -> GroupReader {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let servers = listener.local_addr().expect("bound").to_string();
        std::thread::spawn(move || listener.incoming().for_each(|it| drop(it.and_then(greet))));
        let second = Duration::from_secs(1);
        let member = MemberOptions {
            access: Access { servers, ..Access::default() },
            group: "g".to_owned(),
            protocol: Protocol::Consumer,
            wanted: MemberSubscription::Topics(vec!["t".to_owned()]),
            instance_id: None,
            session_timeout: second,
            rebalance_timeout: second,
            heartbeat_interval: second,
            strategies: Vec::new(),
            assignor: None,
        };
        let options =
            ReadOptions { reset: Reset::Latest, commit_every: Some(second), read_committed: false };
        let mut reader = GroupReader::join(member, options).expect("it connects");
        reader.groups.wait_up_to(Duration::ZERO);
        reader
    }

    #[test]
    fn a_revoked_partition_whose_commit_fails_skips_no_record() {
        let mut reader = reader_whose_commits_fail();
        let partitions = [0, 1].map(|index| TopicPartition::new("t", index));
        for at in &partitions {
            reader.fetcher.seek(at.clone(), 4);
        }
        reader.leave_unread(partitions[1].clone(), 2);
        reader.follow(Event::Revoke(partitions.to_vec())).expect("the failure may pass");
        // The loss of the membership finds no position any more.
        reader.follow(Event::Lost).expect("it sends nothing");
        let mut starts: SortedMap<_, i64> = partitions.into_iter().map(|at| (at, 9)).collect();
        rewind(&mut starts, &reader.lost);
        assert_eq!(starts.values().copied().collect::<Vec<_>>(), [4, 2]);
    }

    #[test]
    fn a_partition_that_was_lost_before_a_commit_skips_no_record() {
        let offsets = |all: [(i32, i64); 3]| -> SortedMap<TopicPartition, i64> {
            all.into_iter().map(|(index, at)| (TopicPartition::new("t", index), at)).collect()
        };
        let mut starts = offsets([(0, 9), (1, 0), (2, 7)]);
        rewind(&mut starts, &offsets([(0, 4), (1, 5), (3, 1)]));
        assert_eq!(starts.values().copied().collect::<Vec<_>>(), [4, 0, 7]);
    }
}
