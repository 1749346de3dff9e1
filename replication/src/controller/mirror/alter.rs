//! AlterMirror: the operator's actions. Each is applied completely or not at all, and repeating it changes nothing.

use std::collections::BTreeMap;
use std::ops::Range;

use engine::ids::TopicId;
use lean::SortedMap;
use wire::mirror::{AdoptedTopic, MirrorSetting, RequestedCut, action};
use wire::record::metadata::MetadataRecord;

use super::{forbidden, in_state, invalid};
use crate::controller::{Controller, Decision, ErrorKind, OperationContext, Rejection};
use crate::mirror::{
    self, Mirror, MirrorFailure, MirrorSettings, MirrorState, MirroredTopic, SettingError,
    TopicState, entries, key,
};
use crate::names;

/// An AlterMirror request, whose schema explains the fields.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MirrorAction {
    pub mirror: String,
    pub action: i8,
    pub validate_only: bool,
    pub settings: Vec<MirrorSetting>,
    pub topics: Vec<String>,
    pub adopted: Vec<AdoptedTopic>,
    pub cuts: Vec<RequestedCut>,
    /// The controller's time, in Unix milliseconds.
    pub now_ms: i64,
}

/// What an action changes.
#[derive(Default)]
struct Plan {
    records: Vec<MetadataRecord>,
    /// The topics that enter another state.
    topics: SortedMap<TopicId, MirroredTopic>,
}

impl Controller {
    /// Carries out an operator's action. The result lists the topics whose state changes, by name.
    pub fn alter_mirror(
        &mut self,
        turn: &mut OperationContext<'_>,
        request: &MirrorAction,
    ) -> Decision<Result<Vec<String>, Rejection>> {
        let Plan { mut records, topics } = match self.plan_action(turn, request) {
            Ok(plan) => plan,
            Err(rejection) => return Decision::unchanged(Err(rejection)),
        };
        let mut names: Vec<_> = topics.keys().map(|id| self.topic(*id).name.to_string()).collect();
        names.sort();
        if request.validate_only {
            return Decision::unchanged(Ok(names));
        }
        for (id, entry) in &topics {
            self.mirror_reports.remove(id);
            self.enter(*id, entry, &mut records);
        }
        let decision = self.decide(records, Ok(names));
        self.whole(decision)
    }

    fn plan_action(
        &self,
        turn: &mut OperationContext<'_>,
        request: &MirrorAction,
    ) -> Result<Plan, Rejection> {
        check_fields(request)?;
        mirror::check_name(&request.mirror)
            .map_err(|it| rejection(ErrorKind::InvalidRequest, &it))?;
        if request.action == action::CREATE {
            return self.create_mirror(turn, request);
        }
        let mirror = self.known_mirror(&request.mirror)?;
        match request.action {
            action::CONFIGURE => {
                let settings = changed(mirror.settings.explicit.clone(), &request.settings)?;
                let records =
                    setting_records(&mirror.name, &mirror.settings.explicit, &settings.explicit);
                Ok(Plan { records, ..Plan::default() })
            }
            action::DELETE => self.delete_mirror(&mirror),
            action::ADOPT => self.adopt_into_mirror(&mirror, &request.adopted),
            _ => self.change_states(mirror, request),
        }
    }

    fn create_mirror(
        &self,
        turn: &mut OperationContext<'_>,
        request: &MirrorAction,
    ) -> Result<Plan, Rejection> {
        let name = &request.mirror;
        let (initial, settings): (Vec<_>, Vec<_>) =
            request.settings.iter().cloned().partition(|it| it.key == key::INITIAL_STATE);
        let state = match initial.last().and_then(|it| it.value.as_deref()) {
            None | Some("running") => MirrorState::Running,
            Some("paused") => MirrorState::Paused,
            Some(other) => {
                let text = format!("{} is {other:?}; write running or paused", key::INITIAL_STATE);
                return Err(Rejection::new(ErrorKind::InvalidConfig, text));
            }
        };
        let settings = changed(BTreeMap::new(), &settings)?;
        match self.image.mirror(name) {
            Some(known) if known.settings == settings => return Ok(Plan::default()),
            Some(_) => {
                let text = format!(
                    "The mirror {name} exists with other settings. Change its settings, or choose \
                     another name."
                );
                return Err(Rejection::new(ErrorKind::DuplicateResource, text));
            }
            None => {}
        }
        if entries::under(&self.image, entries::MIRROR).count() >= MIRRORS_MAX {
            return forbidden(format!(
                "This cluster has {MIRRORS_MAX} mirrors, which is the limit. Delete a stopped one first."
            ));
        }
        self.check_all_serve_mirrors()?;
        let mut records = setting_records(name, &BTreeMap::new(), &settings.explicit);
        let id = turn.random.uuid();
        let mirror = Mirror {
            name: name.clone(),
            id,
            state,
            source_cluster_id: None,
            skipped_by_source: 0..0,
            settings,
        };
        records.push(entries::mirror_record(&mirror));
        records.extend(self.move_producer_ids(turn));
        Ok(Plan { records, ..Plan::default() })
    }

    /// The topics' entries stay, because their logs may have gaps. They lose the mirror's name, so that a
    /// later mirror of that name does not take them over.
    fn delete_mirror(&self, mirror: &Mirror) -> Result<Plan, Rejection> {
        let (name, topics) = (&mirror.name, self.image.topics_of_mirror(&mirror.name));
        if mirror.state != MirrorState::Stopped {
            let state = mirror.state.name();
            return forbidden(format!(
                "The mirror {name} is {state}. Run `odradek mirror stop {name}` before you delete it."
            ));
        }
        if let Some((id, it)) = topics.iter().find(|(_, it)| it.state != TopicState::Stopped) {
            return forbidden(format!(
                "The topic {} of the mirror {name} is {}. Run `odradek mirror stop {name}`, and wait \
                 until all topics are STOPPED.",
                self.topic(*id).name,
                it.state.name()
            ));
        }
        let mut records = setting_records(name, &mirror.settings.explicit, &BTreeMap::new());
        records.push(entries::record(entries::mirror_key(name), None));
        records.extend(topics.into_iter().map(|(id, entry)| {
            entries::topic_record(id, &MirroredTopic { mirror: String::new(), ..entry })
        }));
        Ok(Plan { records, ..Plan::default() })
    }

    fn adopt_into_mirror(&self, mirror: &Mirror, all: &[AdoptedTopic]) -> Result<Plan, Rejection> {
        self.check_all_serve_mirrors()?;
        let mut plan = Plan::default();
        for adopted in all {
            let (id, source_topic_id) =
                (TopicId(adopted.topic_id), TopicId(adopted.source_topic_id));
            let Some(name) = self.image.topics().get(id).map(|it| &it.name) else {
                let text = format!("This cluster has no topic with the id {id}.");
                return Err(Rejection::new(ErrorKind::UnknownTopicId, text));
            };
            if names::is_of_brokers(name) {
                return invalid(format!(
                    "{name} is an internal topic, and those are never mirrored."
                ));
            }
            let known = self.image.mirrored_topic(id);
            let was_copied = known.as_ref().is_some_and(|it| it.source_topic_id == source_topic_id);
            match known.filter(|it| it.state != TopicState::Stopped) {
                Some(it) if it.mirror == mirror.name && was_copied => continue,
                Some(it) => {
                    return forbidden(format!(
                        "The topic {name} is {} in the mirror {}. Stop it there first.",
                        it.state.name(),
                        it.mirror
                    ));
                }
                None => {}
            }
            let was_copied = was_copied && !source_topic_id.0.is_zero();
            if id != source_topic_id && !was_copied && !adopted.source_is_copy {
                return forbidden(format!(
                    "Neither the topic {name} nor the source's topic {source_topic_id} was mirrored \
                     from the other. Exclude the topic, or delete it here to copy the source's."
                ));
            }
            let entry = MirroredTopic {
                mirror: mirror.name.clone(),
                state: TopicState::Frozen,
                source_topic_id,
                source_cluster_id: mirror.source_cluster_id.clone(),
                drill_ms: 0..0,
            };
            plan.topics.insert(id, entry);
        }
        // A paused mirror contacts its source, so a switch can check that before it freezes any topic.
        if mirror.state == MirrorState::Stopped {
            let paused = Mirror { state: MirrorState::Paused, ..mirror.clone() };
            plan.records.push(entries::mirror_record(&paused));
        }
        Ok(plan)
    }

    fn change_states(&self, mirror: Mirror, request: &MirrorAction) -> Result<Plan, Rejection> {
        let (name, is_whole) = (&mirror.name, request.topics.is_empty());
        let state = match (request.action, mirror.state) {
            (action::PAUSE | action::RESUME, MirrorState::Stopped) => {
                return forbidden(format!(
                    "The mirror {name} is STOPPED. `odradek mirror start {name}` makes its topics \
                     read-only, and copies them again."
                ));
            }
            // Even a single topic needs the polls, for its groups and configs.
            (action::START, _) => MirrorState::Running,
            (action::RESUME, _) if is_whole => MirrorState::Running,
            (action::PAUSE, _) if is_whole => MirrorState::Paused,
            (action::STOP, _) if is_whole => MirrorState::Stopped,
            (_, state) => state,
        };
        if !matches!(request.action, action::STOP | action::PAUSE) {
            self.check_all_serve_mirrors()?;
        }
        let selected = self.selected_topics(&mirror, &request.topics)?;
        let mut plan = Plan {
            records: self.cut_records(&selected, &request.cuts, request.now_ms)?,
            ..Plan::default()
        };
        for (id, entry) in selected {
            let topic = &self.topic(id).name;
            match (request.action, entry.state) {
                (action::START, TopicState::Stopping) => {
                    return forbidden(format!(
                        "The topic {topic} is STOPPING. Start it once it is STOPPED."
                    ));
                }
                (action::RECOVER, TopicState::Failed(why @ MirrorFailure::SourceRecreated))
                    if !is_whole =>
                {
                    return forbidden(format!("The topic {topic} cannot be recovered: {why}."));
                }
                (action, now) => {
                    let next = next_state(action, now);
                    let drill_ms = drill_after(&entry, next, request.now_ms);
                    let entry = MirroredTopic { drill_ms, ..entry };
                    plan.topics.extend(next.map(|next| (id, in_state(entry, &mirror, next))));
                }
            }
        }
        if state != mirror.state {
            // A mirror that starts to run again discards the source's skipped producer ids, because the source may have
            // copied a third cluster since the last poll.
            let skipped_by_source =
                if state == MirrorState::Running { 0..0 } else { mirror.skipped_by_source.clone() };
            plan.records.push(entries::mirror_record(&Mirror {
                state,
                skipped_by_source,
                ..mirror
            }));
        }
        Ok(plan)
    }

    /// The named topics of a mirror, or all of them.
    fn selected_topics(
        &self,
        mirror: &Mirror,
        names: &[String],
    ) -> Result<SortedMap<TopicId, MirroredTopic>, Rejection> {
        if names.is_empty() {
            return Ok(self.image.topics_of_mirror(&mirror.name).into_iter().collect());
        }
        let find = |name: &String| {
            let id = self.image.topics().named(name).map(|it| it.id);
            id.and_then(|id| Some((id, self.topic_of(mirror, id)?))).ok_or_else(|| {
                let text = format!(
                    "The mirror {0} has no topic {name:?}; `odradek mirror describe {0}` shows all.",
                    mirror.name
                );
                Rejection::new(ErrorKind::UnknownTopicOrPartition, text)
            })
        };
        names.iter().map(find).collect()
    }
}

/// The state into which an action puts a topic; `None` if it stays as it is.
fn next_state(action: i8, state: TopicState) -> Option<TopicState> {
    use TopicState::{Failed, Frozen, LogAlignment, Mirroring, Paused, Stopped, Stopping};
    match (action, state) {
        // The new topic's records would be appended to those of the old one.
        (action::RECOVER, Failed(MirrorFailure::SourceRecreated)) => None,
        (action::START, Stopped | Frozen | Paused)
        | (action::RESUME, Paused)
        | (action::RECOVER, Failed(_)) => Some(LogAlignment),
        (action::PAUSE, LogAlignment | Mirroring) => Some(Paused),
        // Its open transactions are this cluster's own, so they must not be aborted.
        (action::STOP, Frozen) => Some(Stopped),
        (action::STOP, LogAlignment | Mirroring | Paused | Failed(_)) => Some(Stopping),
        _ => None,
    }
}

/// The value of [`MirroredTopic::drill_ms`] after the topic has entered the state `next`.
fn drill_after(entry: &MirroredTopic, next: Option<TopicState>, now_ms: i64) -> Range<i64> {
    use TopicState::{LogAlignment, Stopped, Stopping};
    match (entry.state, next, entry.drill_ms.start) {
        // Each stop begins a new drill instead of extending the last one. Otherwise the offsets that groups have
        // committed here between the two would count as a drill's.
        (_, Some(Stopping), _) => now_ms..0,
        (Stopped, Some(LogAlignment), began_ms @ 1..) => began_ms..now_ms,
        _ => entry.drill_ms.clone(),
    }
}

/// Rejects an unknown action, and fields that the action would ignore.
fn check_fields(request: &MirrorAction) -> Result<(), Rejection> {
    let action = request.action;
    if !(action::CREATE..=action::ADOPT).contains(&action) {
        return invalid(format!("The controller does not know the action {action}; upgrade it."));
    }
    let fields = [
        ("settings", request.settings.is_empty() || action <= action::CONFIGURE),
        (
            "topics",
            request.topics.is_empty() || (action::START..=action::RECOVER).contains(&action),
        ),
        ("adopted topics", request.adopted.is_empty() || action == action::ADOPT),
        ("cuts", request.cuts.is_empty() || action == action::RECOVER),
    ];
    match fields.iter().find(|(_, is_valid)| !is_valid) {
        Some((field, _)) => invalid(format!("The action {action} accepts no {field}.")),
        None => Ok(()),
    }
}

fn changed(
    mut explicit: BTreeMap<String, String>,
    changes: &[MirrorSetting],
) -> Result<MirrorSettings, Rejection> {
    for MirrorSetting { key, value } in changes {
        if !key::DEFAULTS.iter().any(|(known, _)| known == key) {
            return Err(rejection(ErrorKind::InvalidConfig, &SettingError::Unknown(key.clone())));
        }
        match value {
            Some(value) => explicit.insert(key.clone(), value.clone()),
            None => explicit.remove(key),
        };
    }
    MirrorSettings::parse(explicit).map_err(|error| rejection(ErrorKind::InvalidConfig, &error))
}

fn setting_records(
    mirror: &str,
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
) -> Vec<MetadataRecord> {
    let gone = before.keys().filter(|key| !after.contains_key(*key));
    let set = after.keys().filter(|key| before.get(*key) != after.get(*key));
    let record =
        |key: &String| entries::record(entries::setting_key(mirror, key), after.get(key).cloned());
    gone.chain(set).map(record).collect()
}

fn rejection(kind: ErrorKind, error: &SettingError) -> Rejection {
    Rejection::new(kind, error.to_string())
}

/// Each mirror costs every core its own connections.
const MIRRORS_MAX: usize = 32;
