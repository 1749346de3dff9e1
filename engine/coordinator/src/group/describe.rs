//! Descriptions of groups.

use super::{Group, Shard};

/// One entry of a ListGroups response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listing {
    pub group: String,
    /// Empty for a group that only has offsets, or has not had a member yet.
    pub protocol_type: String,
    /// The group state, as Kafka names it.
    pub state: &'static str,
    /// The group type, as Kafka names it.
    pub kind: &'static str,
}

/// The description of a classic group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    /// The group state, as Kafka names it.
    pub state: &'static str,
    /// Empty if the group has no protocol type.
    pub protocol_type: String,
    /// The chosen protocol of a stable group.
    pub protocol: String,
    /// Sorted by member id.
    pub members: Vec<MemberDescription>,
}

/// The description of a member of a classic group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberDescription {
    pub member: String,
    /// The group instance id, for a static member.
    pub instance: Option<String>,
    pub client_id: String,
    pub client_host: String,
    /// The metadata for the selected protocol; empty unless the group is stable.
    pub metadata: Vec<u8>,
    /// Empty unless the group is stable.
    pub assignment: Vec<u8>,
}

/// Partitions by topic id.
pub(super) type Owned = super::OwnedPartitions;

/// The description of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerDescription {
    /// The group state, as Kafka names it.
    pub state: &'static str,
    /// The group epoch.
    pub epoch: i32,
    /// The epoch of the target assignment.
    pub target_epoch: i32,
    /// The name of the server-side assignor.
    pub assignor: &'static str,
    /// Sorted by member id.
    pub members: Vec<ConsumerMemberDescription>,
}

/// A member of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerMemberDescription {
    pub member: String,
    /// The group instance id, for a static member.
    pub instance: Option<String>,
    pub rack: Option<String>,
    /// The member epoch.
    pub epoch: i32,
    pub client_id: String,
    pub client_host: String,
    /// The subscribed topic names.
    pub topics: Vec<String>,
    /// The subscribed regular expression; empty for none.
    pub pattern: String,
    /// The current assignment, with the partitions that the member has yet to revoke.
    pub assignment: Owned,
    /// The target assignment.
    pub target: Owned,
    /// The member uses the classic protocol.
    pub is_classic: bool,
}

/// Why a group cannot be described.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DescribeGroupError {
    /// The group does not exist.
    Unknown,
    /// The group is not a classic group.
    NotClassic,
    /// The group is not a consumer group.
    NotConsumer,
    /// The group is not a share group.
    NotShare,
    /// The group is not a streams group.
    NotStreams,
}

impl DescribeGroupError {
    /// The error message that Kafka sends for this case.
    #[must_use]
    pub fn message(self, group: &str) -> String {
        // The message must fit into a string of the protocol, as the longest id barely does.
        let group = format!("{group:.4096}");
        match self {
            Self::Unknown => format!("Group {group} not found."),
            Self::NotClassic => format!("Group {group} is not a classic group."),
            Self::NotConsumer => format!("Group {group} is not a consumer group."),
            Self::NotShare => format!("Group {group} is not a share group."),
            Self::NotStreams => format!("Group {group} is not a streams group."),
        }
    }
}

impl Shard {
    /// All groups, in order of their ids.
    pub fn list(&self) -> impl Iterator<Item = Listing> {
        self.groups.iter().map(|(name, group)| Listing {
            group: name.to_string(),
            protocol_type: group.protocol_type().to_owned(),
            state: group.state(),
            kind: group.kind(),
        })
    }

    /// The groups whose members subscribe to `topic`, which need not exist, and keep their own positions in it.
    pub fn readers(&self, topic: &str) -> impl Iterator<Item = &str> {
        // Other classic groups, such as those of Connect's workers, read nothing.
        let consumes =
            |it: &Group| it.classic.as_ref().is_none_or(|it| it.is_consumer() || it.is_empty());
        let groups = self.groups.iter().filter(move |(_, it)| it.has_offsets() && consumes(it));
        groups.filter(move |(_, it)| it.topics_read()(topic)).map(|(name, _)| &**name)
    }

    /// The id, type and state of all groups, sorted by id. Types and states have Kafka's names.
    pub fn states(&self) -> impl Iterator<Item = (&str, &'static str, &'static str)> {
        self.groups.iter().map(|(name, group)| (&**name, group.kind(), group.state()))
    }

    /// The id of the first group after this one, for a walk during which groups come and go.
    #[must_use]
    pub fn group_after(&self, after: Option<&str>) -> Option<std::rc::Rc<str>> {
        use std::ops::Bound::{Excluded, Unbounded};
        let mut later = self.groups.range::<str, _>((after.map_or(Unbounded, Excluded), Unbounded));
        later.next().map(|(name, _)| name.clone())
    }

    /// The type of a group, if it exists.
    #[must_use]
    pub fn kind_of(&self, group: &str) -> Option<&'static str> {
        self.groups.get(group).map(|group| group.kind())
    }

    /// The number of a group's committed offsets, and their sum. It does not visit them.
    #[must_use]
    pub fn committed_totals(&self, group: &str) -> [i64; 2] {
        self.groups.get(group).map_or([0, 0], |group| group.offsets.totals())
    }

    /// The state of a group, if it exists.
    #[must_use]
    pub fn state_of(&self, group: &str) -> Option<&'static str> {
        self.groups.get(group).map(|group| group.state())
    }

    /// The offsets that a group has committed: topic, partition, offset.
    pub fn committed(&self, group: &str) -> impl Iterator<Item = (&str, i32, i64)> {
        let offsets = self.groups.get(group).into_iter().flat_map(|group| group.offsets.iter());
        offsets.map(|(topic, partition, committed)| (&**topic, partition, committed.offset))
    }

    /// Describes a consumer group.
    ///
    /// # Errors
    /// There is no consumer group with this id.
    pub fn describe_consumer(
        &self,
        group: &str,
    ) -> Result<ConsumerDescription, DescribeGroupError> {
        let consumer = &self.groups.get(group).ok_or(DescribeGroupError::Unknown)?.consumer;
        let consumer = consumer.as_ref().ok_or(DescribeGroupError::NotConsumer)?;
        Ok(consumer.describe(self.settings.consumer.assignors.first().copied()))
    }

    /// Describes a classic group, or a group that only has offsets.
    ///
    /// # Errors
    /// There is no such group, or it is of another type.
    pub fn describe(&self, group: &str) -> Result<Description, DescribeGroupError> {
        let group = self.groups.get(group).ok_or(DescribeGroupError::Unknown)?;
        if group.consumer.is_some() || group.kind.is_some() {
            return Err(DescribeGroupError::NotClassic);
        }
        let (protocol, members) = match &group.classic {
            Some(classic) => classic.describe(),
            None => (String::new(), Vec::new()),
        };
        let (state, protocol_type) = (group.state(), group.protocol_type().to_owned());
        Ok(Description { state, protocol_type, protocol, members })
    }
}

impl Group {
    fn kind(&self) -> &'static str {
        if self.consumer.is_some() {
            "consumer"
        } else {
            self.kind.as_ref().map_or("classic", |kind| kind.type_name())
        }
    }

    fn state(&self) -> &'static str {
        match (&self.classic, &self.consumer) {
            (Some(classic), _) => classic.state_name(),
            (None, Some(consumer)) => consumer.state_name(),
            (None, None) => self.kind.as_ref().map_or("Empty", |kind| kind.state_name()),
        }
    }

    fn protocol_type(&self) -> &str {
        match (&self.classic, &self.consumer) {
            (Some(classic), _) => classic.protocol_type(),
            (None, Some(_)) => wire::subscription::CONSUMER,
            (None, None) => self.kind.as_ref().map_or("", |kind| kind.type_name()),
        }
    }

    pub(super) fn has_members(&self) -> bool {
        self.classic.as_ref().is_some_and(|classic| !classic.is_empty())
            || self.consumer.as_ref().is_some_and(|consumer| !consumer.is_empty())
            || self.kind.as_ref().is_some_and(|kind| kind.has_members())
    }

    /// Returns a predicate: whether the members subscribe to a topic. True if their subscriptions
    /// are unknown.
    pub(super) fn topics_read(&self) -> impl Fn(&str) -> bool {
        let classic = self.classic.as_ref().map(|classic| classic.topics_read());
        move |topic| {
            classic.as_ref().is_some_and(|read| read.covers(topic))
                || self.consumer.as_ref().is_some_and(|consumer| consumer.reads(topic))
                || self.kind.as_ref().is_some_and(|kind| kind.reads(topic))
        }
    }
}
