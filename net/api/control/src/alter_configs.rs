//! AlterConfigs (33), v0–2: replaces all configs of the named resources. The controller decides.

use config::alter::Op;
use config::tls::ADMIN_LISTENER;
use lean::{SortedMap, SortedSet};
use net_core::conn::reply::{Reply, RequestError};
use net_core::core::certificates;
use net_core::error_codes::Failure;
use replication::controller::configs::{self, AlterConfigs, AlterResource, ConfigsChange};
use replication::image::{ConfigResource, ResourceKind};
use wire::error_code::ErrorCode;
use wire::msg::alter_configs::{
    AlterConfigsRequest, AlterConfigsResource, AlterConfigsResourceResponse, AlterConfigsResponse,
};

use super::authz::{self, CLUSTER, Operation};
use super::{Cx, forward};

mod arrival;
mod cordon;
mod dead_letters;
mod kerberos_rules;
mod lockout;
mod remainder;

/// The outcome for one resource.
pub(super) struct Altered {
    resource: ConfigResource,
    failure: Option<Failure>,
}

pub(super) async fn handle(cx: &Cx, request: AlterConfigsRequest<'_>) -> Reply {
    let resources = request.resources.iter().map(|requested| {
        resource(requested.resource_type, requested.resource_name, change(&requested))
    });
    let altered = match alter(cx, resources.collect(), request.validate_only).await {
        Ok(altered) => altered,
        Err(error) => return Reply::Close(error),
    };
    let responses = altered.iter().map(|altered| AlterConfigsResourceResponse {
        error_code: altered.code().into(),
        error_message: altered.message(),
        resource_type: altered.resource.kind.code(),
        resource_name: &altered.resource.name,
    });
    let responses = responses.collect();
    cx.reply(&AlterConfigsResponse { throttle_time_ms: cx.throttle_ms(), responses })
}

fn change(resource: &AlterConfigsResource<'_>) -> ConfigsChange {
    let configs = resource.configs.iter();
    let configs = configs.map(|config| (config.name.to_owned(), config.value.map(str::to_owned)));
    ConfigsChange::Replace(configs.collect())
}

/// Builds the change for one resource from its protocol type and name.
pub(super) fn resource(kind: i8, name: &str, change: ConfigsChange) -> AlterResource {
    AlterResource { resource: ConfigResource::new(ResourceKind::from_code(kind), name), change }
}

/// Runs the checks that only this broker can do, then passes the remaining resources to the
/// controller. IncrementalAlterConfigs uses this too.
pub(super) async fn alter(
    cx: &Cx,
    resources: Vec<AlterResource>,
    validate_only: bool,
) -> Result<Vec<Altered>, RequestError> {
    let (mut altered, mut rest) = (Vec::new(), Vec::new());
    for requested in resources {
        let mut checked = check_stores(cx, &requested).await;
        if checked.is_ok() {
            checked = kerberos_rules::check(cx, &requested).await;
        }
        let checked = checked.and_then(|()| cordon::check(cx, &requested));
        let checked = checked.and_then(|()| dead_letters::check(cx, &requested));
        let checked = checked.and_then(|()| lockout::check(cx, &requested));
        match checked.and_then(|()| check_backup_topics(cx, &requested)) {
            Ok(()) => rest.push(requested),
            Err(failure) => altered.push(Altered::not(requested.resource, failure)),
        }
    }
    if rest.is_empty() {
        return Ok(altered);
    }
    let forwarded = match forward::is_controller_remote(cx).await {
        true => remainder::forward(cx, &rest, validate_only).await?,
        false => None,
    };
    altered.extend(match forwarded {
        Some(outcomes) if validate_only => outcomes,
        Some(outcomes) => {
            arrival::wait(cx, &rest, &outcomes).await;
            outcomes
        }
        None => alter_here(cx, rest, validate_only).await,
    });
    Ok(altered)
}

/// Authorizes each resource and submits the allowed changes to this node's controller.
async fn alter_here(cx: &Cx, resources: Vec<AlterResource>, validate_only: bool) -> Vec<Altered> {
    let (mut altered, mut allowed) = (Vec::new(), Vec::new());
    for requested in resources {
        match cx.permits_config(Operation::AlterConfigs, &requested.resource) {
            Ok(()) => allowed.push(requested),
            Err(code) => altered.push(Altered::not(requested.resource, Failure::bare(code))),
        }
    }
    let requested: Vec<_> = allowed.iter().map(|requested| requested.resource.clone()).collect();
    let mut events: SortedMap<_, _> = allowed
        .iter()
        .filter(|_| !validate_only)
        .map(|it| (it.resource.clone(), super::audit::settings(cx, &it.resource, &it.change)))
        .collect();
    let may_raise_features = cx.may(Operation::Alter, authz::ResourceKind::Cluster, CLUSTER);
    match cx.change(AlterConfigs { resources: allowed, validate_only, may_raise_features }).await {
        Ok(outcomes) => altered.extend(outcomes.into_iter().map(|outcome| {
            let failure = outcome.result.err().map(Failure::from);
            if let (None, Some(event)) = (&failure, events.remove(&outcome.resource)) {
                super::audit::record(cx, event);
            }
            Altered { resource: outcome.resource, failure }
        })),
        Err(failure) => altered
            .extend(requested.into_iter().map(|resource| Altered::not(resource, failure.clone()))),
    }
    altered
}

/// The brokers copy the topics of the backup to the object store whatever their ACLs say. So only a
/// principal that may change ACLs can add one. A broker checks that before it forwards the request,
/// because Kafka's controller does not.
fn check_backup_topics(cx: &Cx, requested: &AlterResource) -> Result<(), Failure> {
    const KEY: &str = "odradek.tier.backup.topics";
    let AlterResource { resource, change } = requested;
    let topics = added(change, KEY);
    if topics.is_empty() {
        return Ok(());
    }
    cx.permits_config(Operation::AlterConfigs, resource).map_err(Failure::bare)?;
    let image = cx.image();
    let before = image.configs().value(resource, KEY).unwrap_or_default();
    let adds_topic = topics.into_iter().any(|topic| !entries(before).any(|known| known == topic));
    if adds_topic && !cx.allows(Operation::Alter, authz::ResourceKind::Cluster, CLUSTER) {
        let why = format!("Adding a topic to {KEY} needs ALTER on the cluster.");
        return Err(Failure::new(ErrorCode::CLUSTER_AUTHORIZATION_FAILED, why));
    }
    Ok(())
}

/// The entries that the change sets or appends in the list `name`.
fn added<'a>(change: &'a ConfigsChange, name: &str) -> Vec<&'a str> {
    new_values(change, &|key| key == name).into_iter().flat_map(entries).collect()
}

/// The values that the change sets or appends for some keys. Every mention of a key counts, because Kafka's
/// controller accepts a repeated key.
fn new_values<'a>(change: &'a ConfigsChange, is_wanted: &dyn Fn(&str) -> bool) -> Vec<&'a str> {
    let adds = |op: i8| matches!(Op::from_id(op), Some(Op::Set | Op::Append));
    let values: Vec<&Option<String>> = match change {
        ConfigsChange::Replace(all) => {
            all.iter().filter(|it| is_wanted(&it.0)).map(|it| &it.1).collect()
        }
        ConfigsChange::Incremental(all) => {
            all.iter().filter(|it| is_wanted(&it.0) && adds(it.1)).map(|it| &it.2).collect()
        }
    };
    values.into_iter().flatten().map(String::as_str).collect()
}

fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|entry| !entry.is_empty())
}

/// Rejects new key stores and trust stores that this broker cannot use. The controller cannot check
/// that, because it does not see the broker's files.
async fn check_stores(cx: &Cx, requested: &AlterResource) -> Result<(), Failure> {
    if requested.resource.kind != ResourceKind::Broker || requested.resource.name.is_empty() {
        return Ok(());
    }
    let named: Vec<_> = match &requested.change {
        ConfigsChange::Replace(all) => all.iter().map(|(key, value)| (key, value)).collect(),
        ConfigsChange::Incremental(all) => {
            let set = all.iter().filter(|(_, op, _)| Op::from_id(*op) == Some(Op::Set));
            set.map(|(key, _, value)| (key, value)).collect()
        }
    };
    let listeners: SortedSet<_> =
        named.iter().filter_map(|(key, _)| config::listener_of_store(key)).collect();
    if listeners.is_empty() {
        return Ok(());
    }
    // Authorize first, or the error would reveal to any client which files exist.
    let (operation, kind) = (Operation::AlterConfigs, authz::ResourceKind::Cluster);
    if !cx.may(operation, kind, CLUSTER) {
        cx.log_denial(operation, kind, CLUSTER);
        return Err(Failure::bare(ErrorCode::CLUSTER_AUTHORIZATION_FAILED));
    }
    match configs::check_broker_name(cx.core.node.id, &requested.resource.name) {
        Ok(()) => {}
        // The config is another broker's. Either that broker has checked its key stores and forwarded the
        // request, or an operator sent it straight to the controller to skip the check.
        Err(_) if cx.conn.for_controllers => return Ok(()),
        Err(error) => return Err(error.into()),
    }
    let image = cx.core.image();
    let mut after =
        image.configs().get(&requested.resource).map(|it| (**it).clone()).unwrap_or_default();
    after.extend(named.iter().filter_map(|(key, value)| Some(((*key).clone(), (*value).clone()?))));
    for listener in listeners {
        let invalid =
            |why| Failure::new(ErrorCode::INVALID_REQUEST, format!("Listener {listener}: {why}"));
        let (config, _) = cx.core.config().with_dynamic(&SortedMap::new(), &after);
        let Some(tls) = config.tls(&listener).filter(|_| listener != ADMIN_LISTENER).cloned()
        else {
            return Err(invalid("this broker has no such listener with TLS".to_owned()));
        };
        let checked = cx.core.rt.blocking(move || certificates::check(&tls)).await;
        checked.unwrap_or_else(|panicked| Err(panicked.to_string())).map_err(invalid)?;
    }
    Ok(())
}

impl Altered {
    pub(super) fn new(resource: ConfigResource, outcome: Result<(), Failure>) -> Self {
        Self { resource, failure: outcome.err() }
    }

    fn not(resource: ConfigResource, failure: Failure) -> Self {
        Self { resource, failure: Some(failure) }
    }

    pub(super) fn resource(&self) -> &ConfigResource {
        &self.resource
    }

    pub(super) fn code(&self) -> ErrorCode {
        self.failure.as_ref().map_or(ErrorCode::NONE, |failure| failure.code)
    }

    pub(super) fn message(&self) -> Option<&str> {
        Failure::message_of(self.failure.as_ref())
    }
}

#[cfg(test)]
mod tests {
    use super::{ConfigsChange, added};

    #[test]
    fn a_repeated_key_hides_no_entry() {
        let all = [("k", None), ("k", Some("a")), ("other", Some("x")), ("k", Some("b, c"))];
        let all = all.map(|(key, value)| (key.to_owned(), value.map(str::to_owned)));
        assert_eq!(added(&ConfigsChange::Replace(all.to_vec()), "k"), ["a", "b", "c"]);
        let sets = all.map(|(key, value)| (key, 0, value));
        assert_eq!(added(&ConfigsChange::Incremental(sets.into()), "k"), ["a", "b", "c"]);
    }
}
