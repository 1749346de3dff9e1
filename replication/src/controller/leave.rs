//! Nodes that leave the cluster: their cordon, and their removal for good.
//!
//! Kafka lets an unregistered broker register again. A node that was removed for good may not: its
//! [`Note::Removed`] lists its log directories, and only a node with other directories may use the
//! id again.

use config::cordon;
use engine::ids::BrokerId;
use wire::primitives::Uuid;
use wire::record::metadata::{ConfigRecord, MetadataRecord, UnregisterControllerRecord};

use super::agreement::why_barred;
use super::notes::{self, Note};
use super::{Controller, Decision, ErrorKind, Rejection};
use crate::image::{ConfigMap, ConfigResource, Image};

/// Whether the node with this id and these log directories was removed for good.
#[must_use]
pub fn is_removed(image: &Image, id: BrokerId, directories: &[Uuid]) -> bool {
    let is_its = |entry: &str| entry == ANY || directories.iter().any(|it| it.to_string() == entry);
    Note::Removed(id).value(image).is_some_and(|listed| listed.split(',').any(is_its))
}

/// Whether the last node with this id was removed for good.
#[must_use]
pub fn is_gone(image: &Image, id: BrokerId) -> bool {
    Note::Removed(id).value(image).is_some_and(|value| value != notes::SET)
}

impl Controller {
    /// Removes a node for good, with its registrations and configs. It must have no replica. A
    /// repeated request succeeds.
    pub fn remove_node(&mut self, id: BrokerId) -> Decision<Result<(), Rejection>> {
        if is_gone(&self.image, id) {
            return Decision::unchanged(Ok(()));
        }
        let mut records = match self.unregistration(id) {
            Ok(records) => records,
            Err(rejection) if id != self.options.node && self.knows(id) => {
                debug_assert_eq!(rejection.kind, ErrorKind::BrokerIdNotRegistered);
                Vec::new()
            }
            Err(rejection) => return Decision::unchanged(Err(rejection)),
        };
        if let Some((topic, partition, _)) = self.image.topics().partitions_of(id).next() {
            let text = format!("Broker {id} still has a replica of {}-{partition}.", topic.name);
            let rejection = Rejection::new(ErrorKind::InvalidReplicaAssignment, text);
            return Decision::unchanged(Err(rejection));
        }
        if self.image.controllers().get(id).is_some()
            && self.metadata_version().has_controller_removal()
        {
            records.push(UnregisterControllerRecord { controller_id: id.0 }.into());
        }
        let directories = self.image.brokers().get(id).into_iter().flat_map(|it| &it.directories);
        let listed = directories.map(Uuid::to_string).collect::<Vec<_>>().join(",");
        let listed = match listed.len() {
            1..=super::STRING_LEN_MAX => listed.as_str(),
            _ => ANY,
        };
        records.extend(notes::removal(&self.image, id));
        records.extend(Note::Removed(id).record(&self.image, Some(listed)));
        records.extend(self.without_configs(id));
        self.sessions.forget(id);
        self.decide(records, Ok(()))
    }

    /// Whether the id is that of a controller, or of a node that has a note.
    fn knows(&self, id: BrokerId) -> bool {
        self.image.controllers().get(id).is_some()
            || Note::all(&self.image).any(|(note, _)| note.node() == Some(id))
    }

    /// Deletes a broker's configs, so that a new node with its id is not cordoned or throttled.
    fn without_configs(&self, id: BrokerId) -> Vec<MetadataRecord> {
        let resource = ConfigResource::broker(id);
        let keys = self.image.configs().get(&resource).into_iter().flat_map(|map| map.keys());
        let deletion = |key: &String| ConfigRecord {
            resource_type: resource.kind.code(),
            resource_name: resource.name.to_string(),
            name: key.clone(),
            value: None,
        };
        keys.map(|key| deletion(key).into()).collect()
    }

    /// Rejects a node that was removed for good.
    ///
    /// # Errors
    /// If [`is_removed`] holds, as of all decisions so far.
    pub fn check_not_removed(&self, id: BrokerId, directories: &[Uuid]) -> Result<(), Rejection> {
        match is_removed(&self.image, id, directories) {
            true => Err(Rejection::new(
                ErrorKind::InvalidRegistration,
                format!("Node {id} was removed from the cluster."),
            )),
            false => Ok(()),
        }
    }

    /// Rejects new replicas on cordoned or barred brokers. Unlike in Kafka, a reassignment may keep a
    /// replica that is `present` on one, or two brokers that share a partition could not be drained in turn.
    pub(super) fn check_accepted(
        &self,
        replicas: &[BrokerId],
        present: &[BrokerId],
    ) -> Result<(), Rejection> {
        let rejection = replicas.iter().filter(|id| !present.contains(id)).find_map(|&id| {
            let why = match self.image.is_cordoned(id) {
                true => "all its log directories are cordoned".to_owned(),
                false => why_barred(&self.image, id)?,
            };
            Some(format!("The manual partition assignment includes broker {id}, but {why}."))
        });
        rejection.map_or(Ok(()), |it| Err(Rejection::new(ErrorKind::InvalidReplicaAssignment, it)))
    }

    /// Rejects a new `cordoned.log.dirs` while the metadata version cannot express it.
    pub(super) fn check_cordon(
        &self,
        before: &ConfigMap,
        after: &ConfigMap,
    ) -> Result<(), Rejection> {
        let is_set = after.get(cordon::KEY).is_some_and(|it| before.get(cordon::KEY) != Some(it));
        if is_set && !self.metadata_version().has_cordoned_directories() {
            let text = format!(
                "The {} configuration value cannot be set because it requires metadata.version >= \
                 4.3-IV0",
                cordon::KEY
            );
            return Err(Rejection::new(ErrorKind::InvalidConfig, text));
        }
        Ok(())
    }
}

/// Stands for the directories of a node that has registered none, as a dedicated controller.
const ANY: &str = "*";
