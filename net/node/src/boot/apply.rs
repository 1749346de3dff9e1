//! A node without metadata applies to its cluster for an id.
//!
//! ```text
//! a join address ─ lists ─▶ controllers ─▶ the active one connects back, and gives the id
//! without join addresses: a leader that calls this node's advertised host ───▶
//! neither: perhaps a new cluster, see `founding`
//! ```

use std::cell::RefCell;
use std::pin::pin;
use std::time::Duration;

use config::Config;
use config::listener::{is_loopback, parse_server};
use engine::ids::BrokerId;
use engine::rt::{Instant, Listener, Rt};
use futures_util::StreamExt;
use futures_util::future::{Either, select};
use futures_util::stream::FuturesUnordered;
use net_core::calls::Failure;
use net_core::core::deadlines::millis;
use net_core::peer::{EMPTY, Endpoint, Peer, PeerError, Peers};
use net_metadata::controller::member::{self, JoinClusterOutcome};
use replication::controller::admit::Applicant;
use replication::quorum::aliases::Aliases;
use wire::client::ClientError;
use wire::error_code::ErrorCode;

use super::BootError;
use super::callers::{Caller, Port};
use super::founding::{Founder, Progress};
use super::listeners::{certificates, outgoing};

/// What a node needs to contact a cluster before it has an id.
pub(super) struct Application<'a> {
    pub(super) rt: &'a Rt,
    pub(super) config: &'a Config,
    own: Applicant,
    brokers: Peers,
    controllers: Peers,
    aliases: Aliases,
}

/// Why an attempt has failed, from the least to the most telling.
#[derive(Debug)]
pub(super) enum Setback {
    /// No node has responded.
    Nobody(String),
    /// Something has responded, and the cause may pass.
    Later(String),
    /// This node could not log in. That may pass too, but mostly needs an operator.
    Login(String),
    Never(BootError),
}

/// Pauses between attempts, and logs what the node waits for.
pub(super) struct Waiting<'a> {
    rt: &'a Rt,
    deadline: Option<Instant>,
    next_log: Instant,
    logged: String,
    has_warned_of_login: bool,
}

/// Applies until the node is admitted, or begins a cluster. Returns the node's configuration.
pub(super) async fn run(
    application: &Application<'_>,
    listener: Option<&Listener>,
) -> Result<Config, BootError> {
    let (rt, config) = (application.rt, application.config);
    let (founder, caller) = (&Founder::new(rt, config, CLIENT_ID).await?, RefCell::new(None));
    let applying = pin!(application.persist(founder, &caller));
    let Some((listener, own)) = listener.zip(config.controller_listeners().first()) else {
        return applying.await;
    };
    let (name, security) = (&own.name, own.security);
    let certificates = certificates(rt, config, name).await?;
    let has_logins = security.is_sasl() || config.to_controllers().login.is_some();
    let port = Port { rt, listener, name, config, security, certificates, has_logins, founder };
    match select(applying, pin!(port.listen(&caller))).await {
        Either::Left((outcome, _)) => outcome,
        Either::Right((never, _)) => match never {},
    }
}

impl<'a> Application<'a> {
    pub(super) async fn new(rt: &'a Rt, config: &'a Config) -> Result<Self, BootError> {
        let to_controllers = outgoing(rt, config.to_controllers(), "controllers").await?;
        let to_brokers = match config.roles().broker {
            true => outgoing(rt, config.to_brokers(), "other brokers").await?,
            false => std::sync::Arc::clone(&to_controllers),
        };
        let id = config.origin("node.id").map(|_| BrokerId(config.node_id));
        Ok(Self {
            rt,
            config,
            own: Applicant { id, is_new: true, ..member::applicant(config) },
            brokers: Peers::new(rt, CLIENT_ID, &to_brokers),
            controllers: Peers::new(rt, CLIENT_ID, &to_controllers),
            aliases: Aliases::new(config),
        })
    }

    pub(super) fn waiting(&self) -> Waiting<'a> {
        let (now, config) = (self.rt.now(), self.config);
        let timeout = config.origin("initial.broker.registration.timeout.ms");
        let deadline = timeout.map(|_| now + millis(config.initial_broker_registration_timeout_ms));
        Waiting {
            rt: self.rt,
            deadline,
            next_log: now + QUIET,
            logged: String::new(),
            has_warned_of_login: false,
        }
    }

    async fn persist(
        &self,
        founder: &Founder,
        caller: &RefCell<Option<Caller>>,
    ) -> Result<Config, BootError> {
        let mut waiting = self.waiting();
        loop {
            let heard = caller.borrow().clone().filter(|_| self.config.odradek_cluster);
            let setback = match self.attempt(founder, heard).await {
                Ok(config) => return Ok(config),
                Err(Setback::Never(error)) => return Err(error),
                Err(setback) => setback,
            };
            match founder.advance().await {
                Progress::Joins => waiting.after(setback).await?,
                Progress::Listens => self.rt.sleep(AGAIN).await,
                Progress::Waits(why) => waiting.after(setback.after(why)).await?,
                Progress::Begins => {
                    logging::info!("beginning a new cluster; other nodes join it with --join");
                    return Ok(self.config.clone());
                }
            }
        }
    }

    async fn attempt(&self, founder: &Founder, caller: Option<Caller>) -> Result<Config, Setback> {
        if let Some(Caller { leader: Some(leader), cluster_id: Some(cluster_id), .. }) = &caller
            && self.config.odradek_join.is_empty()
        {
            return self.apply_at(leader, cluster_id, std::slice::from_ref(leader)).await;
        }
        match (self.look_up().await, caller) {
            (Ok((via, welcome)), _) => {
                founder.state.borrow_mut().note_cluster();
                welcome.outcome.map_err(|failure| self.rejected(&via, &failure))?;
                self.apply_at(&via, &welcome.cluster_id, &self.others(welcome.controllers)).await
            }
            (Err(Setback::Nobody(_)), Some(caller)) => Err(Setback::Later(expected_by(&caller))),
            (Err(setback), _) => Err(setback),
        }
    }

    /// The first response of a join address that names its cluster.
    pub(super) async fn look_up(&self) -> Result<(Endpoint, JoinClusterOutcome), Setback> {
        self.look_up_other_than(None).await
    }

    /// Like [`Self::look_up`], but passes over the nodes of the cluster `own`, and single nodes.
    pub(super) async fn look_up_other_than(
        &self,
        own: Option<&str>,
    ) -> Result<(Endpoint, JoinClusterOutcome), Setback> {
        let send_request = |via: Endpoint| async move {
            let anyone = Peer::anyone(via.clone());
            let sent = member::send(&self.brokers, &anyone, None, &Applicant::default()).await;
            if let Ok(Some(welcome)) = &sent
                && let Some(why) = self.doubt(&via, welcome)
            {
                return Err(Setback::Later(why));
            }
            match sent {
                Ok(Some(JoinClusterOutcome { cluster_id, outcome: Err(failure), .. }))
                    if cluster_id.is_empty() =>
                {
                    Err(self.rejected(&via, &failure))
                }
                Ok(Some(welcome)) => Ok((via, welcome)),
                Ok(None) => Err(Setback::Never(BootError::Join(format!(
                    "{via} is Apache Kafka, which knows no --join; name a node of Odradek, \
                     or set node.id and controller.quorum.bootstrap.servers instead"
                )))),
                Err(error) => Err(no_response(&error)),
            }
        };
        let mut requested: FuturesUnordered<_> =
            self.config.join_addresses().into_iter().map(send_request).collect();
        let mut setbacks = Vec::new();
        while let Some(outcome) = requested.next().await {
            match outcome {
                Ok((_, welcome))
                    if own.is_some_and(|own| own == welcome.cluster_id || is_single(&welcome)) => {}
                Ok(found) => return Ok(found),
                Err(setback) => setbacks.push(setback),
            }
        }
        let most_telling = setbacks.into_iter().max_by(|a, b| a.rank().cmp(&b.rank()));
        Err(most_telling.unwrap_or(Setback::Nobody("no join address is given".to_owned())))
    }

    /// Why a response does not count yet, if its join address may have led into the wrong cluster.
    fn doubt(&self, via: &Endpoint, welcome: &JoinClusterOutcome) -> Option<String> {
        let is_known = self.config.cluster_id.as_deref() == Some(&*welcome.cluster_id);
        (welcome.is_alias && !is_known).then(|| self.aliases.doubt(via, self.rt.now()))?
    }

    /// Applies at each of the controllers that `via` has listed for its cluster, until the active one responds.
    async fn apply_at(
        &self,
        via: &Endpoint,
        cluster_id: &str,
        controllers: &[Endpoint],
    ) -> Result<Config, Setback> {
        if self.config.cluster_id.as_deref().is_some_and(|own| own != cluster_id) {
            return Err(self.rejected(via, &Failure::bare(ErrorCode::INCONSISTENT_CLUSTER_ID)));
        }
        self.check_loopback(via, controllers)
            .map_err(|why| Setback::Never(BootError::Join(why)))?;
        let mut why = format!("the cluster of {via} has no active controller");
        let mut failed_login = None;
        for at in controllers {
            let peer = Peer::any_of(cluster_id, at.clone());
            let sent = member::send(&self.controllers, &peer, Some(cluster_id), &self.own).await;
            let welcome = match sent {
                Ok(Some(welcome)) => welcome,
                Ok(None) => {
                    why = format!("the controller at {at} is too old to give ids; upgrade it");
                    continue;
                }
                Err(error @ PeerError::Stranger { .. }) => {
                    failed_login = Some(format!("no active controller responds: {error}"));
                    continue;
                }
                Err(error) => {
                    why = format!("no active controller responds: {error}");
                    continue;
                }
            };
            match welcome.outcome {
                Ok(id) => {
                    logging::info!(cluster_id = welcome.cluster_id, "joining as node {id}");
                    let others = self.others(welcome.controllers);
                    return Ok(self.config.as_member(id.0, &welcome.cluster_id, &others));
                }
                Err(failure) if matches!(failure.code, ErrorCode::NOT_CONTROLLER | EMPTY) => {}
                // A node of another cluster has this controller's address.
                Err(failure) if failure.code == ErrorCode::INCONSISTENT_CLUSTER_ID => {}
                Err(failure) => return Err(self.rejected(at, &failure)),
            }
        }
        Err(failed_login.map_or(Setback::Later(why), Setback::Login))
    }

    /// Rejects loopback addresses, unless the cluster is on this machine.
    fn check_loopback(&self, via: &Endpoint, controllers: &[Endpoint]) -> Result<(), String> {
        if is_loopback(&via.host) {
            return Ok(());
        }
        let mut own = self.own.broker_address.iter().chain(&self.own.controller_address);
        if let Some(own) = own.find(|it| parse_server(it).is_ok_and(|it| is_loopback(&it.0))) {
            return Err(format!(
                "this node would advertise {own}, a loopback address that the cluster of {via} \
                 cannot reach; give --listen an address of this machine in their network"
            ));
        }
        match controllers.first().filter(|it| is_loopback(&it.host)) {
            Some(theirs) => Err(format!(
                "the controller of {via} advertises {theirs}, a loopback address that other \
                 machines cannot reach; restart it with --listen on an address in the network"
            )),
            None => Ok(()),
        }
    }

    /// The listed controllers without this node's own address.
    pub(super) fn others(&self, mut listed: Vec<Endpoint>) -> Vec<Endpoint> {
        listed.retain(|it| Some(it.to_string()) != self.own.controller_address);
        listed
    }

    pub(super) fn rejected(&self, by: &Endpoint, failure: &Failure) -> Setback {
        match failure.code {
            ErrorCode::INVALID_REQUEST => {
                Setback::Never(BootError::Join(format!("{by}: {failure}")))
            }
            ErrorCode::INCONSISTENT_CLUSTER_ID => Setback::Never(BootError::Mismatch(format!(
                "{by} belongs to another cluster than {}, which cluster.id or the log directories \
                 name; correct --join",
                self.config.cluster_id.as_deref().unwrap_or_default()
            ))),
            ErrorCode::CLUSTER_AUTHORIZATION_FAILED => Setback::Never(BootError::Join(format!(
                "{by} denies the request; add the user that this node logs in as to super.users \
                 on every node. That node's log names the user"
            ))),
            EMPTY => Setback::Nobody(format!(
                "{by} is the controller port of an empty node; --join needs the address at which \
                 clients reach a running node"
            )),
            _ => Setback::Later(format!("{by}: {failure}")),
        }
    }
}

impl Setback {
    /// Puts the reason why no cluster is begun before this one, which is kept only if something has responded.
    fn after(self, why: String) -> Self {
        match self {
            Self::Later(own) => Self::Later(format!("{why}. Also, {own}")),
            Self::Login(own) => Self::Login(format!("{why}. Also, {own}")),
            _ => Self::Nobody(why),
        }
    }

    /// With the text, so that the same setbacks in another order give the same log line.
    fn rank(&self) -> (u8, &str) {
        match self {
            Self::Nobody(why) => (0, why),
            Self::Later(why) => (1, why),
            Self::Login(why) => (2, why),
            Self::Never(_) => (3, ""),
        }
    }
}

impl Waiting<'_> {
    /// Waits for the next attempt. Fails if there will be none.
    pub(super) async fn after(&mut self, setback: Setback) -> Result<(), BootError> {
        let is_first_login = matches!(setback, Setback::Login(_)) && !self.has_warned_of_login;
        let why = match setback {
            Setback::Never(error) => return Err(error),
            Setback::Nobody(why) | Setback::Later(why) | Setback::Login(why) => why,
        };
        let now = self.rt.now();
        if self.deadline.is_some_and(|deadline| now >= deadline) {
            return Err(BootError::Cluster(why));
        }
        if is_first_login && now >= self.next_log {
            logging::warn!("waiting to join the cluster: {why}");
            (self.logged, self.next_log, self.has_warned_of_login) = (why, now + QUIET, true);
        } else if why != self.logged && now >= self.next_log {
            logging::info!("waiting to join the cluster: {why}");
            (self.logged, self.next_log) = (why, now + QUIET);
        } else if now >= self.next_log + LONG {
            logging::warn!("still waiting to join the cluster: {why}");
            self.next_log = now;
        }
        self.rt.sleep(AGAIN).await;
        Ok(())
    }
}

/// Whether the node that has responded takes no others, and so is no second cluster.
pub(super) fn is_single(welcome: &JoinClusterOutcome) -> bool {
    welcome.outcome.as_ref().is_err_and(|failure| failure.code == ErrorCode::INVALID_REQUEST)
}

fn no_response(error: &PeerError) -> Setback {
    match error {
        PeerError::Unreachable { .. } | PeerError::Silent { .. } => Setback::Nobody(format!(
            "{error}; --join needs the address at which clients reach a running node, and a new \
             cluster needs `odradek init` on its first node"
        )),
        PeerError::Protocol { endpoint, error: ClientError::Length { announced, .. } }
            if announced.to_be_bytes() == *b"HTTP" =>
        {
            Setback::Never(BootError::Join(format!(
                "{endpoint} responds with HTTP, as a node's admin port does; --join needs the \
                 address at which clients reach a running node"
            )))
        }
        // This error names its own cause, such as a wrong password or a KDC that is down.
        PeerError::Stranger { .. } => Setback::Login(error.to_string()),
        _ => Setback::Later(format!(
            "{error}; a proxy does that until the node behind it serves. If that node needs TLS or a \
             login, give this one the same security settings, \
             with its own certificate or Kerberos keytab (if `odradek secure` set up the cluster, \
             `odradek secure node` writes them)"
        )),
    }
}

/// Why a node that a cluster has called begins none of its own.
fn expected_by(Caller { from, cluster_id, .. }: &Caller) -> String {
    match cluster_id {
        Some(id) => format!(
            "the node at {from} expects a controller of cluster {} here, so no second cluster is \
             begun; start a majority of its voters, and name one of them in --join. If they are \
             lost, run `odradek quorum recover` on another node",
            id.escape_debug()
        ),
        None => format!(
            "the node at {from} expects a controller here, so no second cluster is begun; start \
             this node with --join and the address of another node"
        ),
    }
}

const CLIENT_ID: &str = "odradek-join";
const AGAIN: Duration = Duration::from_millis(200);
/// The least time before a log line. Nodes that start together wait for each other at first.
const QUIET: Duration = Duration::from_secs(1);
/// The time between two warnings.
const LONG: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::{Endpoint, PeerError, Setback, no_response};

    #[test]
    fn the_advice_fits_a_cluster_with_kerberos() {
        let endpoint = Endpoint { host: "h".to_owned(), port: 1 };
        let closed = PeerError::Closed { endpoint: endpoint.clone(), reason: String::new() };
        assert!(no_response(&closed).rank().1.contains("Kerberos keytab"));
        let failed = PeerError::Stranger { endpoint, reason: "check the KDC".to_owned() };
        assert_eq!(no_response(&failed).rank().1, "cannot log in at h:1: check the KDC");
    }

    #[test]
    fn a_failed_login_is_not_hidden_by_other_setbacks() {
        let endpoint = Endpoint { host: "h".to_owned(), port: 1 };
        let failed = no_response(&PeerError::Stranger { endpoint, reason: "wrong".to_owned() });
        assert!(failed.rank() > Setback::Later("z".to_owned()).rank());
        let both = failed.after("a node is missing".to_owned());
        assert_matches!(&both, Setback::Login(why) if why.ends_with("wrong"));
    }
}
