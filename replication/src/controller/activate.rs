//! Controller activation: the first records of a new active controller, and of a new cluster.

use std::time::Duration;

use config::TopicConfig;
use engine::ids::{BrokerId, Offset};
use wire::primitives::Uuid;
use wire::record::metadata::{
    AbortTransactionRecord, BeginTransactionRecord, ConfigRecord, EndTransactionRecord, NoOpRecord,
    UnregisterControllerRecord,
};

use super::recovery::Reports;
use super::sessions::Sessions;
use super::{Controller, ControllerOptions, Decision, ErrorKind, Rejection};
use crate::features::{self, ELR_VERSION, FeatureError, MetadataVersion};
use crate::image::{
    ConfigMap, ControllerNode, Endpoint, Image, LevelRange, Loader, ResourceKind,
    register_controller,
};
use crate::record::MetadataRecord;

/// A ControllerRegistration request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegisterController {
    /// `node.id`.
    pub id: BrokerId,
    /// The incarnation id: random, and new at every start of the process.
    pub incarnation: Uuid,
    /// The advertised controller listeners.
    pub endpoints: Vec<Endpoint>,
    /// The feature levels that the controller supports.
    pub features: Vec<(String, LevelRange)>,
}

impl Controller {
    /// Creates the active controller from all committed metadata, once the quorum has elected this node.
    /// `next` is the offset of its first record. A transaction that a former leader left open is aborted. If
    /// the log is empty, `bootstrap` (the records from formatting) initializes the cluster.
    ///
    /// # Errors
    /// If the cluster or the bootstrap records have a feature level that this program does not
    /// support.
    ///
    /// # Panics
    /// If `bootstrap` is inconsistent. Take it from an image, such as one from `snapshot::decode`.
    pub fn activate(
        now: Duration,
        options: ControllerOptions,
        committed: &Loader,
        next: Offset,
        bootstrap: &[MetadataRecord],
    ) -> Result<(Self, Decision<()>), FeatureError> {
        let image = committed.image().clone();
        features::check(image.features())?;
        let sessions = Sessions::activate(now, image.brokers(), options.node);
        let config = options.config.clone();
        let unborn = image.needs_bootstrap();
        let mut controller = Self {
            options,
            config,
            topic_defaults: <_>::default(),
            image,
            next,
            sessions,
            reports: Reports::default(),
            admissions: <_>::default(),
            mirror_reports: <_>::default(),
            voters: Vec::new(),
        };
        controller.reconfigure();
        let mut records = Vec::new();
        if committed.open_transaction().is_some() {
            let reason = Some("Controller failover".to_owned());
            records.push(AbortTransactionRecord { reason }.into());
        }
        if unborn {
            records.extend(controller.birth(bootstrap));
        }
        let decision = controller.decide(records, ());
        features::check(controller.image.features())?;
        let decision = decision.then(controller.create_initial_users());
        Ok((controller, decision))
    }

    /// Records a controller's listeners and features.
    pub fn register_controller(
        &mut self,
        request: &RegisterController,
    ) -> Decision<Result<(), Rejection>> {
        if !self.metadata_version().has_controller_registration() {
            return Decision::unchanged(Err(Rejection::new(
                ErrorKind::UnsupportedVersion,
                "The current MetadataVersion is too old to support controller registrations.",
            )));
        }
        if let Err(rejection) = self.check_not_removed(request.id, &[]) {
            return Decision::unchanged(Err(rejection));
        }
        let node = ControllerNode {
            id: request.id,
            incarnation: request.incarnation,
            zk_migration_ready: false,
            endpoints: request.endpoints.clone(),
            features: request
                .features
                .iter()
                .map(|(name, range)| (name.as_str().into(), *range))
                .collect(),
        };
        let record = register_controller(&node);
        self.decide(vec![record.into()], Ok(()))
    }

    /// Unregisters a controller that is permanently gone, and would otherwise block feature
    /// upgrades.
    pub fn unregister_controller(&mut self, id: BrokerId) -> Decision<Result<(), Rejection>> {
        let reject = |kind, text: String| Decision::unchanged(Err(Rejection::new(kind, text)));
        if !self.metadata_version().has_controller_removal() {
            return reject(
                ErrorKind::UnsupportedVersion,
                "The current MetadataVersion is too old to support controller unregistration; it \
                 needs level 33 (4.4-IV2)"
                    .to_owned(),
            );
        }
        if id == self.options.node {
            let text = format!(
                "Controller ID {id} is the active controller, which cannot be unregistered"
            );
            return reject(ErrorKind::InvalidRequest, text);
        }
        if self.image.controllers().get(id).is_none() {
            let text = format!("Controller ID {id} is not currently registered");
            return reject(ErrorKind::ControllerIdNotRegistered, text);
        }
        self.decide(vec![UnregisterControllerRecord { controller_id: id.0 }.into()], Ok(()))
    }

    /// Writes a NoOpRecord to advance the log. Kafka's brokers use these records to judge whether their
    /// metadata is up to date.
    pub fn no_op(&mut self) -> Decision<()> {
        self.decide(vec![NoOpRecord {}.into()], ())
    }

    /// The first records of a cluster, in one transaction if the metadata version supports
    /// transactions.
    fn birth(&self, bootstrap: &[MetadataRecord]) -> Vec<MetadataRecord> {
        let mut born = Image::default();
        for record in bootstrap {
            born.replay(record).expect("a bootstrap is records of an image");
        }
        let version = born.features().metadata_version().unwrap_or(MetadataVersion::MINIMUM);
        let mut records = bootstrap.to_vec();
        if version.has_elr() && born.features().level(ELR_VERSION) >= 1 {
            let static_topic = TopicConfig::effective(&self.options.config, &ConfigMap::new());
            let min_isr = static_topic.min_insync_replicas;
            records.push(MetadataRecord::from(ConfigRecord {
                resource_type: ResourceKind::Broker.code(),
                resource_name: String::new(),
                name: MIN_ISR.to_owned(),
                value: Some(min_isr.to_string()),
            }));
        }
        if version.has_transactions() {
            let name = Some("Bootstrap records".to_owned());
            records.insert(0, BeginTransactionRecord { name }.into());
            records.push(EndTransactionRecord {}.into());
        }
        records
    }
}

/// The config that must have a cluster-wide value when ELR is enabled.
pub(super) const MIN_ISR: &str = "min.insync.replicas";
