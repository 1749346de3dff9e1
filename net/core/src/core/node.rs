//! Facts that all cores of a node share from the start, and the metadata published to them later.

use std::sync::atomic::{AtomicBool, AtomicI16, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use config::Config;
use config::hardware::numa::Numa;
use config::listener::ListenerSecurity;
use config::logins::Logins;
use engine::ids::BrokerId;
use engine::log::dir::DirContents;
use engine::log::{CleanerBudget, SharedRate, SharedSegmentLru};
use engine::rt::Instant;
use replication::features::SUPPORTED;
use replication::image::{Endpoint, LevelRange};
use wire::api_key::ApiKey;

use crate::calls::broker::PublishedMetadata;
use crate::calls::share_partitions::SessionCount;
use crate::core::audit::AuditLog;
use crate::core::budgets::{BudgetId, Budgets};
use crate::core::busyness::CpuUsage;
use crate::core::certificates::{Certificates, OutgoingSecurity};
use crate::core::clock::Clock;
use crate::core::events::Events;
use crate::core::fetch_slots::FetchSlots;
use crate::core::history::History;
use crate::core::kerberos::Kerberos;
use crate::core::log_limit::Incidents;
use crate::core::mirror_logins::MirrorLogins;
use crate::core::own_tickets::OwnTickets;
use crate::core::probes::Probes;
use crate::core::quotas::Accounts;
use crate::core::size;
use crate::core::telemetry::Telemetry;
use crate::core::token_groups::TokenGroups;
use crate::core::token_keys::TokenKeys;
use crate::core::unproven::UnprovenReplicas;
use logging::Loggers;

/// The node's state that all cores share, set up before they start.
#[derive(Debug)]
pub struct Node {
    pub id: BrokerId,
    /// The cluster's id as Kafka writes it.
    pub cluster_id: String,
    /// The static configuration: file, command line and defaults. Dynamic settings are published
    /// with the metadata.
    pub config: Config,
    /// Every API that is served.
    pub apis: &'static [ApiKey],
    /// The level of `kraft.version`, from the metadata log.
    pub kraft_version: AtomicI16,
    /// Whether this node is the quorum's only voter, so that there is no remote controller.
    pub decides_alone: AtomicBool,
    /// Whether no controller has accepted a heartbeat of this broker for `broker.session.timeout.ms`.
    pub session_has_expired: AtomicBool,
    /// The number of cores.
    pub cores: usize,
    pub resources: Resources,
    /// The bound listeners, in the order of the `listeners` setting.
    pub listeners: Vec<BoundListener>,
    /// The listeners of `controller.listener.names`. Their indices follow those of
    /// [`Self::listeners`].
    pub controller_listeners: Vec<BoundListener>,
    /// The process's log levels; `None` if they cannot be changed.
    pub loggers: Option<Arc<dyn Loggers>>,
    /// The contents of each log directory, in the order of `log.dirs`.
    pub dirs: Vec<Arc<DirContents>>,
    /// Index of the directory with the metadata log; `None` if that is not one of `log.dirs`.
    pub metadata_dir: Option<usize>,
    pub other_dirs: OtherDirs,
    pub outgoing: OutgoingConnections,
    pub client_usage: ClientUsage,
    pub registry_metadata: RegistryMetadata,
    pub checks: Checks,
    pub diagnostics: Diagnostics,
}

/// How the cores use the node's CPUs and memory.
#[derive(Debug)]
pub struct Resources {
    pub busyness: CpuUsage,
    pub budgets: Budgets,
    pub token_groups: Arc<TokenGroups>,
    /// The rate and the memory of compaction.
    pub cleaning: Arc<CleanerBudget>,
    /// The rate of moves between log directories.
    pub dir_moves: Arc<SharedRate>,
    /// The memory for the indexes of closed segments.
    pub segment_lru: Arc<SharedSegmentLru>,
    pub fetch_slots: Arc<FetchSlots>,
    /// The replica fetchers that are connected to a leader.
    pub fetchers: AtomicUsize,
    /// The connections on which mirrors fetch.
    pub mirror_fetchers: AtomicUsize,
    pub numa: Numa,
}

impl Resources {
    pub fn new(config: &Config, cores: usize) -> Self {
        let slots = config.max_incremental_fetch_session_cache_slots as usize;
        let budgets = Budgets::new(config, cores);
        let token_groups = TokenGroups::new(Arc::clone(budgets.pool(BudgetId::TokenGroups)));
        Self {
            busyness: CpuUsage::new(cores),
            budgets,
            token_groups: Arc::new(token_groups),
            cleaning: Arc::new(CleanerBudget::new(cores)),
            dir_moves: Arc::default(),
            segment_lru: Arc::new(SharedSegmentLru::new(size(config.odradek_index_cache_bytes))),
            fetch_slots: Arc::new(FetchSlots::new(slots, size(config.session_partitions_max()))),
            fetchers: AtomicUsize::new(0),
            mirror_fetchers: AtomicUsize::new(0),
            numa: Numa::default(),
        }
    }
}

/// The directories that are not in [`Node::dirs`].
#[derive(Debug, Default)]
pub struct OtherDirs {
    /// The metadata log's directory, if it is not one of `log.dirs`.
    pub metadata: Option<Arc<DirContents>>,
    /// The paths of the log directories that could not be used at the start, each with its error.
    pub offline: Vec<(String, Arc<str>)>,
}

/// The security settings for the connections that the node opens.
#[derive(Debug, Default)]
pub struct OutgoingConnections {
    pub to_brokers: Arc<OutgoingSecurity>,
    pub to_controllers: Arc<OutgoingSecurity>,
    pub to_sources: MirrorLogins,
}

/// What the node has checked since its start. Its decisions rely on these results.
#[derive(Debug, Default)]
pub struct Checks {
    /// The time that the node has checked.
    pub clock: Clock,
    /// Which other brokers are known to be alive.
    pub probes: Probes,
    pub unproven: UnprovenReplicas,
}

/// What the node has observed since its start, for reports only. Only the audit log is stored.
#[derive(Debug, Default)]
pub struct Diagnostics {
    pub events: Events,
    pub history: History,
    pub audit: AuditLog,
    /// The problems of mirrors that were logged lately.
    pub mirror_incidents: Incidents<String>,
    /// What the last check has found set aside, for each log directory that has any.
    pub set_aside: Mutex<Vec<wire::msg::describe_facts::SetAsideFacts>>,
}

/// What the node holds for its clients, within limits for all cores together.
#[derive(Debug, Default)]
pub struct ClientUsage {
    /// What the clients have used of their quotas.
    pub accounts: Accounts,
    /// The metrics that the clients push.
    pub telemetry: Telemetry,
    pub share_sessions: SessionCount,
}

/// The copy of the metadata that [`Node::for_registry`] returns. The lock is held only briefly.
#[derive(Debug, Default)]
pub struct RegistryMetadata(Mutex<Option<PublishedMetadata>>);

impl Node {
    /// Whether the listener of that number is for controllers.
    pub(crate) fn is_for_controllers(&self, index: usize) -> bool {
        index >= self.listeners.len()
    }

    /// Whether this node advertises the host on any listener, or has it in `controller.quorum.voters`.
    pub fn advertises(&self, host: &str) -> bool {
        let listeners = self.listeners.iter().chain(&self.controller_listeners);
        let as_voter = self.config.voters().iter().filter(|it| it.id == self.id.0);
        let mut own =
            listeners.map(|it| &it.advertised_host).chain(as_voter.map(|it| &it.address.host));
        own.any(|it| it.eq_ignore_ascii_case(host))
    }

    /// Core 0's metadata, for the logins and limits of the schema registry's port. It stays empty on a node
    /// without that port.
    pub fn for_registry(&self) -> PublishedMetadata {
        let last = self.registry_metadata.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        last.unwrap_or_else(|| PublishedMetadata {
            image: Arc::default(),
            config: self.config.clone(),
        })
    }

    pub(crate) fn publish_for_registry(&self, published: &PublishedMetadata) {
        let mut last = self.registry_metadata.0.lock().unwrap_or_else(PoisonError::into_inner);
        *last = Some(published.clone());
    }

    /// Reloads changed certificate files, and refreshes OAuth token keys and the Kerberos tickets for `hosts`.
    /// Blocks.
    pub fn renew_certificates(&self, config: &Config, hosts: &[String], now: Instant) {
        for listener in self.listeners.iter().chain(&self.controller_listeners) {
            if let (Some(certificates), Some(tls)) = (&listener.tls, config.tls(&listener.name)) {
                certificates.refresh(tls);
            }
            listener.token_keys.iter().for_each(|it| it.refresh_in_background(now));
        }
        self.own_tickets().for_each(|it| it.renew_all(hosts, now));
        self.outgoing.to_brokers.refresh(config.to_brokers());
        self.outgoing.to_controllers.refresh(config.to_controllers());
        // With a controller listener, this certificate's expiry is already logged for that
        // listener.
        if self.controller_listeners.is_empty() {
            self.outgoing.to_controllers.expiry.log(config.controller_listener_name());
        }
    }

    /// When the certificates in use expire, in Unix seconds by listener.
    pub fn certificate_expiries(&self) -> Vec<(String, i64)> {
        let listeners = self.listeners.iter().chain(&self.controller_listeners);
        let served = listeners.filter_map(|it| Some((&*it.name, &it.tls.as_ref()?.expiry)));
        let shown = (self.config.controller_listener_name(), &self.outgoing.to_controllers.expiry);
        let all = served.chain(self.controller_listeners.is_empty().then_some(shown));
        all.filter_map(|(name, expiry)| Some((name.to_owned(), expiry.until()?))).collect()
    }

    /// Whether any listener or outgoing connection has certificates, OAuth token keys or tickets to refresh.
    pub fn has_certificates(&self) -> bool {
        let mut listeners = self.listeners.iter().chain(&self.controller_listeners);
        listeners.any(|listener| listener.tls.is_some() || listener.token_keys.is_some())
            || self.config.to_controllers().tls.is_some()
            || self.own_tickets().next().is_some()
            || self.outgoing.to_brokers.token.is_some()
            || self.outgoing.to_controllers.token.is_some()
    }

    /// What checks tickets, for each listener that offers GSSAPI.
    pub fn kerberos(&self) -> impl Iterator<Item = &Kerberos> {
        self.listeners
            .iter()
            .chain(&self.controller_listeners)
            .filter_map(|it| it.kerberos.as_deref())
    }

    fn own_tickets(&self) -> impl Iterator<Item = &OwnTickets> {
        self.outgoing.to_brokers.tickets.iter().chain(&self.outgoing.to_controllers.tickets)
    }

    /// Whether this node is the quorum's only voter.
    pub fn decides_alone(&self) -> bool {
        self.decides_alone.load(Ordering::Relaxed)
    }

    /// Whether this broker's session with the controller has expired; see [`Self::session_has_expired`].
    pub fn has_expired_session(&self) -> bool {
        self.session_has_expired.load(Ordering::Relaxed)
    }

    /// The listener with this index. A connection stores only the index of its listener.
    pub fn listening(&self, index: usize) -> &BoundListener {
        self.listeners
            .get(index)
            .unwrap_or_else(|| &self.controller_listeners[index - self.listeners.len()])
    }
}

/// A listener that is bound.
#[derive(Clone, Debug)]
pub struct BoundListener {
    pub name: String,
    pub security: ListenerSecurity,
    /// The listener's certificates, if it uses TLS.
    pub tls: Option<Arc<Certificates>>,
    /// The SASL settings, if clients must authenticate.
    pub logins: Option<Arc<Logins>>,
    /// The keys that verify tokens, if OAUTHBEARER is offered.
    pub token_keys: Option<Arc<TokenKeys>>,
    /// What checks tickets, if GSSAPI is offered.
    pub kerberos: Option<Arc<Kerberos>>,
    /// The address advertised to clients of this listener.
    pub advertised_host: String,
    pub advertised_port: u16,
}

/// Converts listeners into the endpoints of a registration.
pub fn endpoints(listeners: &[BoundListener]) -> Vec<Endpoint> {
    let named = listeners.iter().map(|listener| Endpoint {
        name: listener.name.as_str().into(),
        host: listener.advertised_host.as_str().into(),
        port: listener.advertised_port,
        security_protocol: listener.security.id(),
    });
    named.collect()
}

/// The feature levels that this program supports.
pub fn supported_features() -> Vec<(String, LevelRange)> {
    let ranges = SUPPORTED.iter().map(|feature| {
        (feature.name.to_owned(), LevelRange { min: feature.min, max: feature.max })
    });
    ranges.collect()
}
