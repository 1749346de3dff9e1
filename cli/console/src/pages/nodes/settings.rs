//! A broker's settings, and changes to them or to those of all brokers.

use anyhow::{Result, bail, ensure};
use client::cluster::Cluster;
use client::configs::danger::{Subject, danger, topic_key};
use client::configs::values::{Difference, Values};
use client::configs::{self, Entry, Resource};
use client::throttles::add_default_rates;
use lean::SortedSet;
use maud::html;

use crate::action::{self, Done, Plan};
use crate::failure::{needing, not_found, unavailable};
use crate::pages::configs::edit::{Edit, alter_fields};
use crate::pages::configs::tables;
use crate::request::Request;
use crate::response::Response;
use crate::url::Url;
use crate::view::{Form, Page, Tone};

pub(crate) fn settings(request: &Request<'_>, id: &str) -> Result<Response> {
    let (id, entries) = describe(request, id)?;
    let values = Values { resource: &Resource::Broker(id), entries: &entries };
    let page = Page::new(format!("Node {id}")).crumb("Nodes", Url::of(&["nodes"])).json("id", id);
    let page = tables::settings(request, with_tabs(page, id), values, &url(id, "alter"));
    let command = request.command(["config", "describe", "--broker", &id.to_string(), "--all"]);
    Ok(page.command(command).into())
}

/// Adds the tabs of a broker.
pub(super) fn with_tabs(page: Page, id: i32) -> Page {
    page.tab("Overview", Url::node(id)).tab("Settings", url(id, "settings"))
}

pub(crate) fn alter(request: &Request<'_>, id: &str) -> Result<Response> {
    let (id, entries) = describe(request, id)?;
    let resource = match request.params.get("scope") {
        None | Some("broker") => Resource::Broker(id),
        Some("cluster") => Resource::BrokerDefault,
        Some(other) => bail!("scope must be broker or cluster, but is {other:.40}"),
    };
    let values = Values { resource: &resource, entries: &entries };
    let form = Form::new(request, "Preview")
        .choice("scope", "Applies to", [("broker", "this broker"), ("cluster", "all brokers")])
        .hint("The defaults of topics, such as the retention, should be the same on all brokers.");
    let form = alter_fields(form, &request.params, values);
    let page = Page::new("Alter settings").crumb("Nodes", Url::of(&["nodes"]));
    let page = page.crumb(&format!("Node {id}"), Url::node(id));
    action::run(request, page, &url(id, "settings"), form, || plan(request, id, values))
}

/// Every change needs a confirmation, because it can affect all topics and clients.
fn plan<'a>(request: &'a Request<'_>, id: i32, values: Values<'_>) -> Result<Plan<'a>> {
    let (resource, mut cluster) = (values.resource.clone(), request.cluster()?);
    let edit = Edit::read(&request.params, &resource)?;
    ensure!(!edit.is_empty(), "there is nothing to alter: give a setting");
    let checked = configs::alter(&mut cluster, &resource, &edit.changes(), true);
    needing("ALTER_CONFIGS on the cluster", checked)?;
    let differences = values.differences(&edit.changes());
    let (mut all, mut words) = (differences.clone(), vec!["config".to_owned(), "alter".to_owned()]);
    if resource == Resource::BrokerDefault {
        all.extend(on_other_brokers(request, &mut cluster, id, &edit)?);
        words.push("--broker-default".to_owned());
    } else {
        words.extend(["--broker".to_owned(), id.to_string()]);
    }
    words.extend(edit.options(["--set", "--delete"]));
    let any_topic = Subject { is_compacted: true, ..Subject::default() };
    let dangers: SortedSet<String> = all.iter().filter_map(|it| danger(it, any_topic)).collect();
    let mut preview = Page::new("");
    for key in differences.iter().filter_map(|it| topic_key(&it.name)) {
        let text = html! { "This changes " code { (key) } " of every topic that does not set it." };
        preview = preview.notice(Tone::Plain, text);
    }
    let label = format!("Alter {resource}");
    let plan = Plan::new(request.command(words), move || {
        configs::alter(&mut cluster, &resource, &edit.changes(), false)?;
        Ok(Done::new(format!("Altered {resource}."), url(id, "settings")))
    });
    let plan = plan.preview(preview.table(request, tables::changes(differences)));
    Ok(match dangers.is_empty() {
        true => plan.confirmed_by(label),
        false => plan.destructive(label, dangers.into_iter().collect::<Vec<_>>().join(" ")),
    })
}

/// The brokers' files may differ, so a default that raises one broker's retention can lower another's.
fn on_other_brokers(
    request: &Request<'_>,
    cluster: &mut Cluster,
    id: i32,
    edit: &Edit,
) -> Result<Vec<Difference>> {
    let (snapshot, mut all) = (request.snapshot()?, Vec::new());
    let others = snapshot.survey.cluster.nodes.iter().filter(|it| it.is_broker && it.id != id);
    for (nth, node) in others.enumerate() {
        let entries = match nth < BROKERS_MAX && !snapshot.is_silent(node.id) {
            true => configs::describe(cluster, &Resource::Broker(node.id)).unwrap_or_default(),
            false => Vec::new(),
        };
        if entries.is_empty() {
            request.gap(format!("The settings of broker {} were not compared.", node.id));
        }
        let values = Values { resource: &Resource::BrokerDefault, entries: &entries };
        all.extend(values.differences(&edit.changes()));
    }
    Ok(all)
}

/// The id in a path, and that broker's settings.
fn describe(request: &Request<'_>, id: &str) -> Result<(i32, Vec<Entry>)> {
    let snapshot = request.snapshot()?;
    let id = super::node_id(&snapshot, id)?;
    if snapshot.survey.registered(id).is_some_and(|it| !it.is_broker) {
        return Err(not_found(format!("Node {id} is only a controller; see its config file")));
    }
    if snapshot.is_silent(id) {
        return Err(unavailable(format!(
            "Broker {id} does not respond, and only it has its settings"
        )));
    }
    let entries = configs::describe(&mut request.cluster()?, &Resource::Broker(id));
    let mut entries = needing("DESCRIBE_CONFIGS on the cluster", entries)?;
    add_default_rates(&mut entries);
    Ok((id, entries))
}

fn url(id: i32, page: &str) -> Url {
    Url::of(&["nodes", &id.to_string(), page])
}

/// The brokers are described one after the other, while the user waits.
const BROKERS_MAX: usize = 32;
