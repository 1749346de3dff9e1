//! The topics that members subscribe to, by name and by regular expression.

use std::rc::Rc;

use lean::SortedSet;
use wire::primitives::Uuid;

use super::member::{NAME_BYTES, Profile};
use super::target::RECORD_BYTES;
use super::{Consumer, ConsumerHeartbeat, GroupCx, Key, TopicSource};
use crate::group::cause::RebalanceCause;
use crate::group::out::{HostRequest, ResolvePatterns};
use crate::group::{CurrentTime, GroupError, Memory, Shard};
use crate::memory::Charge;

/// The topics that match a regular expression.
#[derive(Debug)]
pub(super) struct Resolved {
    pub(super) topics: SortedSet<String>,
    /// The metadata version that the expression was resolved against; see [`TopicSource::version`].
    pub(super) version: i64,
    /// When the expression was resolved, in Unix ms.
    pub(super) at_ms: i64,
    _charge: Charge,
}

impl Resolved {
    pub(super) fn new(
        memory: &Rc<Memory>,
        topics: SortedSet<String>,
        version: i64,
        at_ms: i64,
    ) -> Self {
        let _charge = Charge::new(memory, bytes_of(&topics));
        Self { topics, version, at_ms, _charge }
    }
}

impl Shard {
    /// Applies the result of a [`ResolvePatterns`] request: the topics that match the group's regular
    /// expressions at metadata `version`.
    pub fn resolved(
        &mut self,
        now: CurrentTime,
        group: &str,
        version: i64,
        found: Vec<(Rc<str>, SortedSet<String>)>,
    ) {
        self.with_group(now, group, |group, cx| {
            if let Some(consumer) = &mut group.consumer {
                consumer.take_resolved(cx, version, found);
            }
        });
    }
}

impl Consumer {
    fn take_resolved(
        &mut self,
        cx: &mut GroupCx<'_>,
        version: i64,
        found: Vec<(Rc<str>, SortedSet<String>)>,
    ) {
        self.resolving = false;
        let mut changed = false;
        for (pattern, topics) in found {
            // No member subscribes to this expression any more.
            if !self.patterns.contains_key(&pattern) {
                continue;
            }
            let former = self.resolved.get(&pattern);
            let before = former.map_or(0, |former| bytes_of(&former.topics));
            let topics = match size_error(cx, &pattern, &topics, before) {
                None => topics,
                Some(error) => {
                    let group = &**cx.name;
                    tracing::warn!(group, %pattern, topics = topics.len(), %error, "a subscribed regular expression matches \
                                                                                    too many topics to store, keeping its \
                                                                                    previous matches");
                    former.map(|former| former.topics.clone()).unwrap_or_default()
                }
            };
            changed |= former.map_or(!topics.is_empty(), |former| former.topics != topics);
            // Write a record only if the matching topics have changed.
            if former.is_none_or(|former| former.topics != topics) {
                self.touch(Key::Pattern(Rc::clone(&pattern)));
            }
            let resolved = Resolved::new(cx.memory, topics, version, cx.now.wall_ms);
            self.resolved.insert(pattern, resolved);
        }
        if changed {
            self.bump(cx, RebalanceCause::TopicsChanged);
        }
        self.flush(cx, None);
    }

    /// Requests that the regular expressions be resolved again, if the result may have changed.
    /// They match only topics that the sender of this heartbeat may describe.
    pub(super) fn resolve_if_due(&mut self, cx: &mut GroupCx<'_>, heartbeat: &ConsumerHeartbeat) {
        if self.resolving || self.patterns.is_empty() {
            return;
        }
        // Only a member with a regular expression may trigger this. Otherwise the ACLs of a member that
        // subscribes by name could hide topics from the other members' expressions.
        let member = self.members.get_mut(&*heartbeat.member);
        let Some(member) = member.filter(|it| !it.profile.pattern.is_empty()) else { return };
        let last = self.resolved.values().map(|resolved| resolved.at_ms).max().unwrap_or(0);
        let since_ms = cx.now.wall_ms - last;
        if (0..PATTERN_INTERVAL_MS).contains(&since_ms) {
            return;
        }
        let version = cx.topics.version();
        let unresolved = self.patterns.keys().any(|it| !self.resolved.contains_key(it));
        let outdated = self.resolved.values().any(|resolved| resolved.version != version);
        let old = since_ms >= cx.settings.consumer.pattern_refresh_ms;
        // Each member is compared with itself, or members with different groups would take turns for ever.
        let has_other_groups = member.resolved_with != heartbeat.user_groups_fingerprint;
        if unresolved || outdated || old || has_other_groups {
            member.resolved_with = heartbeat.user_groups_fingerprint;
            self.resolving = true;
            let patterns = self.patterns.keys().cloned().collect();
            let group = Rc::clone(cx.name);
            let (user, client_host) = (heartbeat.user.clone(), heartbeat.client_host.clone());
            cx.out.request(HostRequest::Resolve(ResolvePatterns {
                group,
                patterns,
                user,
                user_groups: heartbeat.user_groups.clone(),
                client_host,
            }));
        }
    }

    /// Whether a member's new profile requires a bump of the group epoch.
    ///
    /// # Errors
    /// The regular expression is invalid, and new to the group. One from the log may be valid only for Kafka.
    pub(super) fn judge(
        &self,
        former: &Profile,
        profile: &Profile,
        has_invalid_pattern: bool,
    ) -> Result<bool, GroupError> {
        let mut anew = former.topics != profile.topics;
        if former.pattern != profile.pattern {
            let pattern = &profile.pattern;
            anew |= pattern.is_empty() || self.resolved.contains_key(pattern);
            if has_invalid_pattern && !self.patterns.contains_key(pattern) {
                return Err(GroupError::InvalidPattern);
            }
        }
        Ok(anew)
    }

    /// Adds a member's subscription to the subscriber counts.
    pub(super) fn subscribe(&mut self, profile: &Profile) {
        for topic in &profile.topics {
            *self.readers.entry(Rc::clone(topic)).or_default() += 1;
        }
        if !profile.pattern.is_empty() {
            *self.patterns.entry(Rc::clone(&profile.pattern)).or_default() += 1;
        }
    }

    /// Removes a member's subscription from the subscriber counts.
    pub(super) fn unsubscribe(&mut self, profile: &Profile) {
        for topic in &profile.topics {
            if let Some(count) = self.readers.get_mut(topic) {
                *count -= 1;
                if *count == 0 {
                    self.readers.remove(topic);
                }
            }
        }
        let pattern = &profile.pattern;
        if let Some(count) = self.patterns.get_mut(pattern) {
            *count -= 1;
            if *count == 0 {
                self.patterns.remove(pattern);
            }
        }
    }

    /// Deletes a resolved regular expression if no member subscribes to it.
    pub(super) fn forget_if_unused(&mut self, pattern: &Rc<str>) {
        if !self.patterns.contains_key(pattern) && self.resolved.remove(pattern).is_some() {
            self.touch(Key::Pattern(Rc::clone(pattern)));
        }
    }

    /// Whether a member with this profile subscribes to the topic.
    pub(super) fn covers(&self, profile: &Profile, topics: &dyn TopicSource, id: Uuid) -> bool {
        let Some(name) = topics.name(id) else { return false };
        let by_name = profile.topics.binary_search_by(|topic| (**topic).cmp(&name)).is_ok();
        by_name || self.resolved.get(&profile.pattern).is_some_and(|it| it.topics.contains(&*name))
    }
}

/// The memory that a set of topic names uses.
fn bytes_of(topics: &SortedSet<String>) -> usize {
    topics.iter().map(|name| NAME_BYTES + name.len()).sum()
}

/// The error, if the matching topics do not fit into memory or into one record. `before` is the
/// memory that the expression uses now.
fn size_error(
    cx: &GroupCx<'_>,
    pattern: &str,
    topics: &SortedSet<String>,
    before: usize,
) -> Option<GroupError> {
    let names: usize = topics.iter().map(String::len).sum();
    let bytes = RECORD_BYTES + cx.name.len() + pattern.len() + names + topics.len() * LEN_BYTES;
    let max = cx.settings.append_bytes_max;
    match bytes > max {
        true => Some(GroupError::TooLarge { bytes, max }),
        false => {
            cx.memory.admit_growth(bytes_of(topics).saturating_sub(before)).err().map(Into::into)
        }
    }
}

/// The maximum size of a name's length prefix in a record.
const LEN_BYTES: usize = 2;

/// The minimum time between two resolutions of the regular expressions, however often topics are
/// created.
const PATTERN_INTERVAL_MS: i64 = 10_000;
