//! Administers groups: list, describe, change offsets, delete.

mod describe;
mod offsets;
mod overview;
mod share;
mod topic;

use std::time::Duration;

use anyhow::{Context, Result};
use connection::KeyType;
use lean::{SortedMap, SortedSet};
use wire::error_code::ErrorCode;
use wire::msg::delete_groups::{DeleteGroupsRequest, DeleteGroupsResponse};
use wire::msg::leave_group::{LeaveGroupRequest, LeaveGroupResponse, MemberIdentity};
use wire::msg::list_groups::{ListGroupsRequest, ListGroupsResponse};

pub use self::overview::{Overview, coordinated};
pub use self::share::ShareProgress;
pub(crate) use self::share::starts_of;
use crate::cluster::retries::Retries;
use crate::cluster::{Cluster, host_port};
use crate::conn::{Conn, check_code, check_with, code_of, is_broken};
use crate::gaps::Gaps;
use crate::partitions::TopicPartition;

/// A group in a ListGroups response.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListedGroup {
    pub group: String,
    /// The group type, such as `classic` or `consumer`.
    pub kind: String,
    /// Empty for a group that only has offsets.
    pub protocol_type: String,
    pub state: String,
}

/// The type of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Classic,
    Consumer,
    Share,
    Streams,
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
        }
    }
}

/// A group of consumers.
#[derive(Debug, Clone)]
pub struct Group {
    pub kind: Kind,
    pub state: String,
    /// The name of the assignor; empty until one is chosen.
    pub assignor: String,
    pub coordinator: Coordinator,
    /// The group epoch and the target assignment epoch; a classic group has neither.
    pub epochs: Option<(i32, i32)>,
    pub members: Vec<Member>,
}

/// The coordinator of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Coordinator {
    pub id: i32,
    pub host_port: String,
}

/// A member of a group.
#[derive(Debug, Clone)]
pub struct Member {
    pub id: String,
    pub instance: Option<String>,
    pub client: String,
    pub host: String,
    /// The assigned partitions, sorted.
    pub has: Vec<TopicPartition>,
    /// Not set for members of a classic group.
    pub modern: Option<MemberTarget>,
}

/// The additional state of a member whose coordinator computes the assignment.
#[derive(Debug, Clone)]
pub struct MemberTarget {
    pub epoch: i32,
    /// The target assignment, sorted.
    pub target: Vec<TopicPartition>,
}

/// A committed offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupOffset {
    pub offset: i64,
    /// −1 for unknown.
    pub leader_epoch: i32,
}

/// The error code for each partition of a request.
pub type Outcomes = SortedMap<TopicPartition, ErrorCode>;

/// The sender of an offset commit: an administrator or a group member.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Committer<'a> {
    pub(crate) member_id: &'a str,
    pub(crate) instance_id: Option<&'a str>,
    /// Generation or member epoch; −1 for a caller that is not a member.
    pub(crate) epoch: i32,
}

impl Committer<'_> {
    /// A caller that is not a member of the group.
    pub(crate) const ADMINISTRATOR: Self = Self { member_id: "", instance_id: None, epoch: -1 };
}

/// The groups of a cluster.
pub struct Groups {
    cluster: Cluster,
    coordinators: SortedMap<String, Coordinator>,
    /// The ids of the share groups that [`Groups::describe_any`] has found.
    share_groups: SortedSet<String>,
    /// How long to wait for a coordinator to become available.
    patience: Duration,
}

impl Groups {
    pub fn of(cluster: Cluster) -> Self {
        Self {
            cluster,
            coordinators: SortedMap::new(),
            share_groups: SortedSet::new(),
            patience: PATIENCE,
        }
    }

    /// Sets how long to wait for a coordinator to become available.
    pub fn wait_up_to(&mut self, patience: Duration) {
        self.patience = patience;
    }

    pub fn cluster(&mut self) -> &mut Cluster {
        &mut self.cluster
    }

    /// Calls [`list`] for this cluster.
    pub fn list(&mut self, states: &[&str], kinds: &[&str]) -> Result<Vec<ListedGroup>> {
        list(&mut self.cluster, states, kinds)
    }

    /// The state and members of a group of either protocol. An unknown group fails with
    /// GROUP_ID_NOT_FOUND; old brokers describe it as dead instead.
    pub fn describe(&mut self, group: &str) -> Result<Group> {
        let found = self.call(group, |conn, coordinator| {
            match describe::consumer(conn, coordinator, group)? {
                Some(found) => Ok(found),
                None => describe::classic(conn, coordinator, group),
            }
        });
        found.with_context(|| format!("group {group}"))
    }

    /// Like [`Groups::describe`], for share and streams groups too. From then on, the start offsets
    /// of a share group count as its committed offsets.
    pub fn describe_any(&mut self, group: &str) -> Result<Group> {
        let unknown = match self.describe(group) {
            Err(error) if code_of(&error) == ErrorCode::GROUP_ID_NOT_FOUND => error,
            found => return found,
        };
        let found = self.call(group, |conn, coordinator| {
            match describe::share(conn, coordinator, group)? {
                None => describe::streams(conn, coordinator, group),
                found => Ok(found),
            }
        });
        let found = found.with_context(|| format!("group {group}"))?.ok_or(unknown)?;
        self.share_groups.extend((found.kind == Kind::Share).then(|| group.to_owned()));
        Ok(found)
    }

    /// The committed offsets of a group.
    pub fn offsets(&mut self, group: &str) -> Result<SortedMap<TopicPartition, GroupOffset>> {
        if self.share_groups.contains(group) {
            let starts = self.starts(group)?.into_iter();
            let known = starts.filter_map(|(at, start)| Some((at, start.offset?)));
            return Ok(known
                .map(|(at, offset)| (at, GroupOffset { offset, leader_epoch: -1 }))
                .collect());
        }
        let found = self.call(group, |conn, _| offsets::fetch(conn, group, None));
        found.with_context(|| format!("group {group}"))
    }

    /// Like [`Groups::offsets`], but sends the member's id and epoch.
    pub(crate) fn offsets_for(
        &mut self,
        group: &str,
        member: &Committer<'_>,
    ) -> Result<SortedMap<TopicPartition, GroupOffset>> {
        let found = self.call(group, |conn, _| offsets::fetch(conn, group, Some(member)));
        found.with_context(|| format!("group {group}"))
    }

    /// Commits offsets for a group, each with the leader `epoch` of the record before it, if that is known.
    pub(crate) fn commit(
        &mut self,
        group: &str,
        by: &Committer<'_>,
        wanted: &SortedMap<TopicPartition, i64>,
        epoch: &dyn Fn(&TopicPartition, i64) -> Option<i32>,
    ) -> Result<Outcomes> {
        if wanted.is_empty() {
            return Ok(Outcomes::new());
        }
        if self.share_groups.contains(group) {
            self.set_starts(group, wanted)?;
            return Ok(wanted.keys().map(|at| (at.clone(), ErrorCode::NONE)).collect());
        }
        self.call(group, |conn, _| offsets::commit(conn, group, by, wanted, epoch))
    }

    /// Deletes a group's committed offsets for these partitions.
    pub fn delete_offsets(
        &mut self,
        group: &str,
        partitions: &[TopicPartition],
    ) -> Result<Outcomes> {
        self.call(group, |conn, _| offsets::delete(conn, group, partitions))
    }

    /// Deletes a group without members, and its offsets.
    pub fn delete(&mut self, group: &str) -> Result<()> {
        let deleted = self.call(group, |conn, _| {
            let names = [group];
            let request = DeleteGroupsRequest { groups_names: (&names).into() };
            let response: DeleteGroupsResponse<'_> = conn.call(&request)?;
            let found = response.results.first().context(SILENCE)?;
            Ok(check_code(found.error_code, None)?)
        });
        deleted.with_context(|| format!("group {group}"))
    }

    /// Removes a static member from a classic or consumer group before its session ends (KIP-345).
    pub fn remove_member(&mut self, group: &str, instance: &str) -> Result<()> {
        let members = [MemberIdentity {
            member_id: "",
            group_instance_id: Some(instance),
            reason: Some("an administrator removed the member"),
        }];
        let removed = self.call(group, |conn, _| {
            let request =
                LeaveGroupRequest { group_id: group, member_id: "", members: (&members).into() };
            let response: LeaveGroupResponse<'_> = conn.call(&request)?;
            check_code(response.error_code, None)?;
            let found = response.members.first().context(SILENCE)?;
            Ok(check_code(found.error_code, None)?)
        });
        removed.with_context(|| format!("instance {instance:?} of group {group}"))
    }

    /// Sends a request to a group's coordinator. Retries until the timeout if the coordinator has
    /// moved or is not ready.
    pub(crate) fn call<T>(
        &mut self,
        group: &str,
        mut request: impl FnMut(&mut Conn, &Coordinator) -> Result<T>,
    ) -> Result<T> {
        let mut value = None;
        self.retry(group, &mut |conn, to| request(conn, to).map(|it| value = Some(it)))?;
        Ok(value.expect("a success has set it"))
    }

    /// [`Groups::call`] without type parameters, so that it is compiled once.
    fn retry(
        &mut self,
        group: &str,
        request: &mut dyn FnMut(&mut Conn, &Coordinator) -> Result<()>,
    ) -> Result<()> {
        let retries = Retries::within(self.patience, RETRY_PAUSE);
        loop {
            let outcome = self.coordinator(group).and_then(|coordinator| {
                self.cluster.learn(coordinator.id, &coordinator.host_port);
                self.cluster.on_broker(coordinator.id, |conn| request(conn, &coordinator))
            });
            match outcome {
                Err(failure) if may_pass(&failure) => {
                    self.coordinators.remove(group);
                    if !self.cluster.pause(retries) {
                        return Err(failure);
                    }
                    if is_broken(&failure) {
                        // If reconnecting fails, the next attempt fails too and reports it.
                        let _ = self.cluster.reconnect();
                    }
                }
                outcome => return outcome,
            }
        }
    }

    fn coordinator(&mut self, group: &str) -> Result<Coordinator> {
        if let Some(known) = self.coordinators.get(group) {
            return Ok(known.clone());
        }
        let found = self.cluster.any().find_coordinator(group, KeyType::Group)?;
        let what = format!("coordinator of group {group}");
        check_with(found.error_code, found.error_message, &what)?;
        let found = Coordinator { id: found.node_id, host_port: host_port(found.host, found.port) };
        self.coordinators.insert(group.to_owned(), found.clone());
        Ok(found)
    }
}

/// The groups of a cluster, sorted. `states` and `kinds` filter them unless they are empty.
pub(crate) fn list(
    cluster: &mut Cluster,
    states: &[&str],
    kinds: &[&str],
) -> Result<Vec<ListedGroup>> {
    let mut gaps = Gaps::default();
    let listed = list_known(cluster, states, kinds, &mut gaps)?;
    gaps.finish().map(|()| listed)
}

/// Like [`list`], but leaves out the groups whose coordinators are not available.
pub fn list_known(
    cluster: &mut Cluster,
    states: &[&str],
    kinds: &[&str],
    gaps: &mut Gaps,
) -> Result<Vec<ListedGroup>> {
    let mut listed = gaps.list_at_brokers(cluster, ("groups", "__consumer_offsets"), |conn| {
        list_at(conn, states, kinds)
    })?;
    listed.sort();
    Ok(listed)
}

/// The groups that one broker coordinates.
pub(crate) fn list_at(
    conn: &mut Conn,
    states: &[&str],
    kinds: &[&str],
) -> Result<Vec<ListedGroup>> {
    let request = ListGroupsRequest {
        states_filter: states.to_vec().into(),
        types_filter: kinds.to_vec().into(),
    };
    let response: ListGroupsResponse<'_> = conn.call(&request)?;
    check_code(response.error_code, None)?;
    let listed = response.groups.iter().map(|group| ListedGroup {
        group: group.group_id.to_owned(),
        // Brokers that report no group type support only classic groups.
        kind: if group.group_type.is_empty() { "classic" } else { group.group_type }.to_owned(),
        protocol_type: group.protocol_type.to_owned(),
        state: group.group_state.to_owned(),
    });
    Ok(listed.collect())
}

/// Whether the coordinator was unreachable or not ready, so that a retry may succeed.
pub(crate) fn may_pass(failure: &anyhow::Error) -> bool {
    is_broken(failure) || is_coordinator_error(code_of(failure))
}

/// Whether the error code means that the coordinator has moved or is not ready yet.
pub(crate) fn is_coordinator_error(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::COORDINATOR_NOT_AVAILABLE
            | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
            | ErrorCode::NOT_COORDINATOR
    )
}

const SILENCE: &str = "the broker's response has no entry for the group";

const PATIENCE: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
