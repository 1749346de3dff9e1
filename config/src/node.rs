//! A broker's configuration, and how it changes while the broker runs.

mod added_users;
mod start;
mod stored_rules;

use std::fmt;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use lean::SortedMap;
use start::AtStart;
pub(crate) use start::Start;

use crate::client::{ClientLogin, ClientSecurity};
use crate::connections::ListenerLimits;
use crate::dynamic::BrokerScope;
use crate::error::{ConfigError, Origin, Problem};
use crate::group_limits;
use crate::initial_users::{self, InitialUser};
use crate::kerberos::{self, ONLY_AT_START};
use crate::keys::{self, Settings, ShareBrokerConfig, StreamsBrokerConfig, TierSettings};
use crate::layer::{Inert, Layers, Static};
use crate::listener::{AdvertisedListener, HostPort, Listener, Voter};
use crate::logins::Logins;
use crate::node_listeners::between;
use crate::quorum::Roles;
use crate::secret::Secret;
use crate::stores::{self, Stores};
use crate::table::{Key, KeySupport, Scope};
use crate::tier::TierConfig;
use crate::tls::Tls;
use crate::value::{self, Value};

/// One broker's configuration at one moment. Cloning is cheap, and clones may go to any core.
///
/// Dereferences to [`Settings`]: `config.num_partitions`.
#[derive(Clone, Debug)]
pub struct Config {
    inner: Arc<Inner>,
}

struct Inner {
    settings: Settings,
    share: ShareBrokerConfig,
    streams: StreamsBrokerConfig,
    tier_settings: TierSettings,
    tier: Option<TierConfig>,
    layers: Layers,
    /// The value of each topic key, in the table's order, for a topic that does not set it.
    topic_defaults: Vec<Value>,
    stores: Stores,
    start: Arc<AtStart>,
}

impl Inner {
    fn new(layers: Layers, stores: Stores, start: Arc<AtStart>) -> Self {
        let tier_settings = TierSettings::read(|key| layers.effective(key));
        Self {
            tier: start.tier.as_ref().map(|location| TierConfig::new(&tier_settings, location)),
            tier_settings,
            settings: Settings::read(|key| layers.effective(key)),
            share: ShareBrokerConfig::read(|key| layers.effective(key)),
            streams: StreamsBrokerConfig::read(|key| layers.effective(key)),
            topic_defaults: topic_defaults(&layers),
            layers,
            stores,
            start,
        }
    }
}

impl fmt::Debug for Inner {
    /// Omits the raw config values, because they include passwords.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { settings, start, .. } = self;
        f.debug_struct("Config").field("settings", settings).field("start", start).finish()
    }
}

impl Config {
    /// Returns this configuration with the dynamic configs from the cluster metadata applied.
    ///
    /// An invalid key or value is reported and otherwise treated as not set, because the metadata
    /// may come from a Kafka cluster or a newer Odradek.
    #[must_use]
    pub fn with_dynamic(
        &self,
        cluster: &SortedMap<String, String>,
        broker: &SortedMap<String, String>,
    ) -> (Self, Vec<ConfigError>) {
        let (mut errors, mut inert) = (Vec::new(), Vec::new());
        let mut layer = |scope, entries: &SortedMap<String, String>| {
            let mut values = SortedMap::new();
            let is_store = |name| scope == BrokerScope::Broker && stores::key(name).is_some();
            for (name, text) in entries.iter().filter(|(name, _)| !is_store(name)) {
                if !self.applies_stored_rules(name)
                    && let Err(error) = self.check_not_kerberos(name)
                {
                    errors.push(error);
                    continue;
                }
                if let Ok(Some(config)) = Inert::read(scope, name, text) {
                    inert.push(config);
                    continue;
                }
                match dynamic_key(scope, name).and_then(|key| Ok((key, parse(key, text)?))) {
                    Ok((key, value)) => drop(values.insert(key.name, value)),
                    Err(error) => errors.push(error),
                }
            }
            values
        };
        let mut layers = Layers {
            fixed: Arc::clone(&self.inner.layers.fixed),
            cluster: layer(BrokerScope::ClusterDefault, cluster),
            broker: layer(BrokerScope::Broker, broker),
            inert,
            fitted: self.inner.layers.fitted.clone(),
        };
        while let Err((key, fault)) = group_limits::check_defaults(&layers) {
            // Static values were validated at startup, so the offending value must be dynamic.
            let set = layers.broker.remove(key).or_else(|| layers.cluster.remove(key));
            errors.push(ConfigError::Conflict(fault));
            if set.is_none() {
                break;
            }
        }
        let stores = self.inner.start.stores.with_dynamic(broker);
        let inner = Inner::new(layers, stores, Arc::clone(&self.inner.start));
        (Self { inner: Arc::new(inner) }, errors)
    }

    /// Rejects a dynamic setting on a node that uses Kerberos: a service name would have no effect,
    /// and new rules could lock everyone out.
    fn check_not_kerberos(&self, name: &str) -> Result<(), ConfigError> {
        match kerberos::is_key(name) && self.inner.start.uses_kerberos() {
            true => Err(ConfigError::Conflict(format!("{name}: {ONLY_AT_START}"))),
            false => Ok(()),
        }
    }

    /// A copy in which these keys have other defaults.
    pub(crate) fn with_defaults(&self, defaults: &[(&'static str, u64)]) -> Self {
        let value = |number: u64| Value::Int(i64::try_from(number).unwrap_or(i64::MAX));
        let fitted = defaults.iter().map(|&(key, number)| (key, value(number))).collect();
        let layers = Layers { fitted, ..self.inner.layers.clone() };
        let inner = Inner {
            settings: Settings::read(|key| layers.effective(key)),
            share: ShareBrokerConfig::read(|key| layers.effective(key)),
            streams: StreamsBrokerConfig::read(|key| layers.effective(key)),
            tier_settings: self.inner.tier_settings.clone(),
            tier: self.inner.tier.clone(),
            topic_defaults: self.inner.topic_defaults.clone(),
            stores: self.inner.stores.clone(),
            start: Arc::clone(&self.inner.start),
            layers,
        };
        Self { inner: Arc::new(inner) }
    }

    /// This configuration with what a [joinable](Settings::is_joinable) node has learnt from its
    /// log directories or its cluster: the ids, and further controllers to contact.
    #[must_use]
    pub fn as_member(&self, node_id: i32, cluster_id: &str, controllers: &[HostPort]) -> Self {
        let mut fixed = SortedMap::clone(&self.inner.layers.fixed);
        let (node_id, cluster_id) = (Value::Int(node_id.into()), Value::Text(cluster_id.into()));
        for (key, value) in [("node.id", node_id), ("cluster.id", cluster_id)] {
            fixed.entry(key).or_insert(Static { value, origin: Origin::Flag("--join") });
        }
        let layers = Layers { fixed: Arc::new(fixed), ..self.inner.layers.clone() };
        let mut start = AtStart::clone(&self.inner.start);
        start.members.add_servers(controllers);
        let inner = Inner {
            settings: Settings::read(|key| layers.effective(key)),
            share: ShareBrokerConfig::read(|key| layers.effective(key)),
            streams: StreamsBrokerConfig::read(|key| layers.effective(key)),
            tier_settings: self.inner.tier_settings.clone(),
            tier: self.inner.tier.clone(),
            topic_defaults: self.inner.topic_defaults.clone(),
            stores: self.inner.stores.clone(),
            start: Arc::new(start),
            layers,
        };
        Self { inner: Arc::new(inner) }
    }

    /// The broker's keys for share groups and the share coordinator.
    #[must_use]
    pub fn share(&self) -> &ShareBrokerConfig {
        &self.inner.share
    }

    /// The broker's keys for streams groups.
    #[must_use]
    pub fn streams(&self) -> &StreamsBrokerConfig {
        &self.inner.streams
    }

    /// Tiered storage, if this node is a broker with an object store.
    #[must_use]
    pub fn tier(&self) -> Option<&TierConfig> {
        self.inner.tier.as_ref()
    }

    /// The keys of tiered storage, also on a node without an object store.
    #[must_use]
    pub fn tier_settings(&self) -> &TierSettings {
        &self.inner.tier_settings
    }

    /// The listeners for clients. A broker has at least one.
    #[must_use]
    pub fn listeners(&self) -> &[Listener] {
        &self.inner.start.listeners
    }

    /// The advertised address of each listener, in the same order.
    #[must_use]
    pub fn advertised(&self) -> &[AdvertisedListener] {
        &self.inner.start.advertised
    }

    /// The SASL settings of the named listener, or `None` if it has no SASL.
    #[must_use]
    pub fn logins(&self, listener: &str) -> Option<&Logins> {
        self.inner.start.logins.get(listener)
    }

    /// The TLS settings of the named listener, or `None` if it has no TLS.
    #[must_use]
    pub fn tls(&self, listener: &str) -> Option<&Tls> {
        self.inner.stores.listeners.get(listener)
    }

    /// The limits that are set for the listener of this name alone.
    #[must_use]
    pub fn listener_limits(&self, listener: &str) -> ListenerLimits {
        self.inner.start.limits.get(listener).copied().unwrap_or_default()
    }

    /// `log.dirs`: at least one directory, without duplicates.
    #[must_use]
    pub fn log_dirs(&self) -> &[PathBuf] {
        &self.inner.start.log_dirs
    }

    /// The directory of the metadata log: `metadata.log.dir`, or else the first of `log.dirs`.
    #[must_use]
    pub fn metadata_log_dir(&self) -> &Path {
        match self.inner.settings.metadata_log_dir.as_deref() {
            None | Some("") => &self.log_dirs()[0],
            Some(dir) => Path::new(dir),
        }
    }

    /// `cores.cpus`: the CPU of each core, in order. Empty if threads are not pinned.
    #[must_use]
    pub fn cpus(&self) -> &[usize] {
        &self.inner.start.cpus
    }

    /// `cores.interrupts.cpus`: the CPUs that device interrupts are routed to. Empty leaves the
    /// routing unchanged.
    #[must_use]
    pub fn interrupt_cpus(&self) -> &[usize] {
        &self.inner.start.interrupt_cpus
    }

    /// `cores.reserved.cpus`: the CPUs on which no thread of this node may run.
    #[must_use]
    pub fn reserved_cpus(&self) -> Vec<usize> {
        crate::cpus::parse(&self.cores_reserved_cpus).unwrap_or_default()
    }

    /// How many cores to run if the process may use `available` CPUs; at least 1. By default one
    /// CPU is left to the kernel and to other programs: a core that shares its CPU delays all of
    /// its partitions, and fewer cores sync more writes together.
    #[must_use]
    pub fn core_count(&self, available: usize) -> usize {
        match (self.cores_count as usize, self.cpus().len()) {
            (0, 0) => available.saturating_sub(1).max(1),
            (0, pinned) => pinned,
            (count, _) => count,
        }
    }

    /// `process.roles`.
    #[must_use]
    pub fn roles(&self) -> Roles {
        self.inner.start.members.roles
    }

    /// Whether this node is a controller whose configuration names no other controller. Such a node
    /// bootstraps a cluster if its log directories are empty. The quorum may still have other
    /// voters.
    #[must_use]
    pub fn is_only_controller(&self) -> bool {
        self.inner.start.members.is_only
    }

    /// `controller.quorum.voters`. Empty for a dynamic quorum, which stores its voters itself.
    #[must_use]
    pub fn voters(&self) -> &[Voter] {
        &self.inner.start.members.voters
    }

    /// The controllers to contact while no leader is known: the voters, or
    /// `controller.quorum.bootstrap.servers`. Empty on a single-node cluster that sets neither key.
    #[must_use]
    pub fn bootstrap_servers(&self) -> &[HostPort] {
        &self.inner.start.members.servers
    }

    /// The listeners in `controller.listener.names` that this node opens. Empty on a broker-only
    /// node.
    #[must_use]
    pub fn controller_listeners(&self) -> &[Listener] {
        &self.inner.start.controller_listeners
    }

    /// The advertised addresses of [`Self::controller_listeners`], in the same order.
    #[must_use]
    pub fn controller_advertised(&self) -> &[AdvertisedListener] {
        &self.inner.start.controller_advertised
    }

    /// The first of `controller.listener.names`. A broker uses it to choose among a controller's
    /// addresses.
    #[must_use]
    pub fn controller_listener_name(&self) -> &str {
        self.controller_listener_names.first().map_or("CONTROLLER", String::as_str)
    }

    /// The name of the inter-broker listener: `inter.broker.listener.name`, else the listener named
    /// after `security.inter.broker.protocol`, else the first listener.
    #[must_use]
    pub fn inter_broker_listener(&self) -> &str {
        let found = between(self, self.listeners());
        found.map_or(&self.security_inter_broker_protocol, |listener| &listener.name)
    }

    /// How this node connects to other brokers.
    #[must_use]
    pub fn to_brokers(&self) -> &ClientSecurity {
        &self.inner.stores.to_brokers.1
    }

    /// How this node connects to controllers.
    #[must_use]
    pub fn to_controllers(&self) -> &ClientSecurity {
        &self.inner.stores.to_controllers.1
    }

    /// `delegation.token.secret.key`, or `None` if delegation tokens are disabled.
    #[must_use]
    pub fn token_secret(&self) -> Option<&Secret> {
        self.inner.start.token_secret.as_ref()
    }

    /// Whether this node serves the schema registry. Controllers may share the brokers' file.
    #[must_use]
    pub fn has_registry(&self) -> bool {
        self.roles().broker && !self.odradek_registry_listener.is_empty()
    }

    /// `odradek.admin.token`, if it is set.
    #[must_use]
    pub fn admin_token(&self) -> Option<&Secret> {
        self.inner.start.admin_token.as_ref()
    }

    /// `odradek.console.oidc.client.secret`, if it is set.
    #[must_use]
    pub fn console_client_secret(&self) -> Option<&Secret> {
        self.inner.start.console_secret.as_ref()
    }

    /// Kafka keys that were set but have no effect here, grouped by reason, for logging.
    #[must_use]
    pub fn inert(&self) -> SortedMap<&'static str, Vec<&str>> {
        let mut reasons: SortedMap<_, Vec<&str>> = SortedMap::new();
        for key in keys::broker_keys() {
            let KeySupport::Inert(why) = key.standing else { continue };
            let layers = &self.inner.layers;
            let set = layers.fixed.contains_key(key.name)
                || layers.cluster.contains_key(key.name)
                || layers.broker.contains_key(key.name);
            if set {
                reasons.entry(why).or_default().push(key.name);
            }
        }
        let stored = self.inner.layers.broker.keys().copied();
        for key in stored.filter(|key| kerberos::is_key(key) && !self.applies_stored_rules(key)) {
            reasons.entry(ONLY_AT_START).or_default().push(key);
        }
        let fixed = self.inner.start.notes.idle.iter().map(|(name, why)| (name, *why));
        let dynamic =
            self.inner.layers.inert.iter().filter(|it| !self.applies_stored_rules(&it.name));
        let dynamic = dynamic.map(|it| (&it.name, it.why));
        for (name, why) in fixed.chain(dynamic).collect::<SortedMap<_, _>>() {
            reasons.entry(why).or_default().push(name);
        }
        reasons
    }

    /// Settings that take effect, but perhaps not the intended one, for logging.
    pub fn warnings(&self) -> impl Iterator<Item = &str> {
        self.inner.start.notes.warnings.iter().map(String::as_str)
    }

    /// The added controller listener, if it leaves out users of the JAAS section `KafkaServer`.
    #[must_use]
    pub fn listener_rejecting_users(&self) -> Option<&str> {
        self.inner.start.notes.listener_rejecting_users.as_deref()
    }

    /// The added controller listener, if it admits PLAIN logins that the inter-broker listener rejects.
    #[must_use]
    pub fn listener_admitting_users(&self) -> Option<&str> {
        self.inner.start.notes.listener_admitting_users.as_deref()
    }

    /// Whether a listener admits this PLAIN user only because some other node may log in as it.
    #[must_use]
    pub fn may_be_client(&self, listener: &str, user: &str) -> bool {
        self.listener_admitting_users() == Some(listener)
            && self.inner.start.notes.possible_clients.contains(user)
    }

    /// The SCRAM users with which a new cluster begins, from the variables of Bitnami's image.
    #[must_use]
    pub fn initial_users(&self) -> &[ClientLogin] {
        &self.inner.start.initial_users
    }

    /// The SCRAM users with which a new cluster begins, from `odradek.initial.users`.
    #[must_use]
    pub fn initial_credentials(&self) -> Vec<InitialUser> {
        let text =
            keys::broker_key(initial_users::KEY).and_then(|it| self.layers().effective(it).text());
        text.and_then(|text| initial_users::read(&text)).unwrap_or_default()
    }

    /// Where a static value was set; `None` if it was not.
    #[must_use]
    pub fn origin(&self, key: &str) -> Option<&Origin> {
        self.inner.layers.fixed.get(key).map(|fixed| &fixed.origin)
    }

    pub(crate) fn topic_defaults(&self) -> &[Value] {
        &self.inner.topic_defaults
    }

    pub(crate) fn stores(&self) -> &Stores {
        &self.inner.stores
    }

    pub(crate) fn layers(&self) -> &Layers {
        &self.inner.layers
    }
}

impl Deref for Config {
    type Target = Settings;

    fn deref(&self) -> &Settings {
        &self.inner.settings
    }
}

/// Validates a change of a broker's dynamic configs. `before` and `after` are the complete sets,
/// and `config` is the current configuration.
///
/// Only changed keys are validated, so that a value that a Kafka cluster once accepted does not
/// block other changes. `elr` says whether the cluster has eligible leader replicas (KIP-966),
/// which restrict where `min.insync.replicas` may be set.
pub fn validate_broker_dynamic(
    config: &Config,
    scope: BrokerScope,
    elr: bool,
    before: &SortedMap<String, String>,
    after: &SortedMap<String, String>,
) -> Result<(), ConfigError> {
    const MIN_ISR: &str = "min.insync.replicas";
    let changed = || after.iter().filter(|(name, text)| before.get(*name) != Some(*text));
    let keys_where = |test: fn(&Key) -> bool| -> Vec<&'static str> {
        let keys = changed().filter_map(|(name, _)| keys::broker_key(name));
        keys.filter(|key| test(key)).map(|key| key.name).collect()
    };
    let fixed = keys_where(Key::read_only);
    if !fixed.is_empty() {
        return Err(ConfigError::NotDynamic { keys: fixed });
    }
    if scope == BrokerScope::ClusterDefault {
        let per_broker = keys_where(|key| key.scope == Scope::PerBroker);
        if !per_broker.is_empty() {
            return Err(ConfigError::NotClusterWide { keys: per_broker });
        }
    }
    let mut layers = Layers { fixed: Arc::clone(&config.layers().fixed), ..Layers::default() };
    for (name, text) in changed() {
        config.check_not_kerberos(name)?;
        if let Some((_, key)) = stores::key(name) {
            check_store_key(scope, name, key)?;
            continue;
        }
        if Inert::read(scope, name, text)?.is_some() {
            continue;
        }
        let key = dynamic_key(scope, name)?;
        let value = parse(key, text)?;
        supported(key, text, &value)?;
        layers.broker.insert(key.name, value);
    }
    group_limits::check_defaults(&layers).map_err(|(_, fault)| ConfigError::Conflict(fault))?;
    if elr && before.get(MIN_ISR) != after.get(MIN_ISR) {
        match scope {
            BrokerScope::Broker => return Err(ConfigError::MinIsrOfBrokerWithElr),
            BrokerScope::ClusterDefault if !after.contains_key(MIN_ISR) => {
                return Err(ConfigError::MinIsrRemovedWithElr);
            }
            BrokerScope::ClusterDefault => {}
        }
    }
    Ok(())
}

fn check_store_key(scope: BrokerScope, name: &str, key: &Key) -> Result<(), ConfigError> {
    match scope {
        BrokerScope::ClusterDefault => Err(ConfigError::NotClusterWide { keys: vec![key.name] }),
        BrokerScope::Broker if key.sensitive() => Err(ConfigError::Conflict(format!(
            "{name} would be stored in clear text in the metadata log. Give the new store the \
             password that the broker already uses, or change the password in the broker's file \
             and restart it."
        ))),
        BrokerScope::Broker => Ok(()),
    }
}

fn topic_defaults(layers: &Layers) -> Vec<Value> {
    keys::topic_keys().map(|key| layers.effective(key)).collect()
}

/// Parses the value of a key of any scope. Errors have Kafka's wording.
pub(crate) fn parse(key: &'static Key, text: &str) -> Result<Value, ConfigError> {
    key.parse(text).map_err(|problem| {
        if problem == Problem::EmptyPart {
            return ConfigError::EmptyPart { key: key.name };
        }
        // Kafka prints a whole list in brackets, but a single element without them.
        let value = match (&problem, value::parse(key.kind, text)) {
            (Problem::Text(_), Ok(Value::List(parts))) => format!("[{}]", parts.join(", ")),
            _ => text.to_owned(),
        };
        ConfigError::Invalid { key: key.name, value, problem }
    })
}

/// Rejects valid values whose feature is not implemented.
pub(crate) fn supported(key: &'static Key, text: &str, value: &Value) -> Result<(), ConfigError> {
    key.supports(value).map_err(|why| ConfigError::NotBuilt {
        key: key.name,
        value: text.to_owned(),
        why,
    })
}

fn dynamic_key(scope: BrokerScope, name: &str) -> Result<&'static Key, ConfigError> {
    let Some(key) = keys::broker_key(name) else {
        let hint = keys::hint(name, keys::broker_keys());
        return Err(ConfigError::UnknownBrokerKey { key: name.to_owned(), hint });
    };
    match (key.scope, scope) {
        (Scope::Fixed | Scope::Topic | Scope::Group | Scope::Subscription, _) => {
            Err(ConfigError::NotDynamic { keys: vec![key.name] })
        }
        (Scope::PerBroker, BrokerScope::ClusterDefault) => {
            Err(ConfigError::NotClusterWide { keys: vec![key.name] })
        }
        (Scope::PerBroker | Scope::ClusterWide, _) => Ok(key),
    }
}

#[cfg(test)]
mod tests;
