//! Who is connected, and which transactions are open.

use std::cmp::Reverse;
use std::sync::Arc;

use anyhow::Result;
use client::cluster::Cluster;
use client::gaps::Gaps;
use client::times::now_ms;
use client::transactions::{self, Transaction};
use lean::{SortedMap, SortedSet};
use maud::html;
use operations::survey::Facts;
use operations::words::some;
use wire::msg::describe_facts::{ClientFacts, DenialFacts, DescribeFactsRequest, section};

use crate::request::Request;
use crate::response::Response;
use crate::snapshot::Snapshot;
use crate::url::Url;
use crate::view::{Page, Table, Tone, cell};
use crate::viewer::{Source, Viewer};

/// The clients and denials of all nodes.
pub(super) struct Activity {
    /// The most throttled first, and then by name. The nodes' own connections come last.
    clients: Vec<Client>,
    /// The newest first.
    pub(super) denials: Vec<DenialFacts>,
    /// Why no node reports clients and denials.
    pub(super) unavailable: Option<&'static str>,
    gaps: Vec<String>,
}

/// One client's connections to all nodes.
struct Client {
    facts: ClientFacts,
    nodes: SortedSet<i32>,
}

impl Source for Activity {
    fn collect(viewer: &Arc<Viewer>) -> Result<Self> {
        let snapshot = viewer.cached::<Snapshot>()?.value;
        let request = DescribeFactsRequest { sections: section::CLIENTS, ..Default::default() };
        let (mut found, mut lacking, mut missing) = (Vec::new(), Vec::new(), Vec::new());
        for (id, outcome) in snapshot.describe_all(&viewer.access(), request) {
            match outcome {
                Ok(facts) if facts.has(section::CLIENTS) => found.push(facts),
                Ok(_) => lacking.push(id),
                Err(why) => missing.push(format!("node {id} {why}")),
            }
        }
        let mut gaps = snapshot.gaps();
        if !missing.is_empty() {
            gaps.push(format!("Clients are missing, because {}.", some(&missing)));
        }
        if !found.is_empty() && !lacking.is_empty() {
            gaps.push(format!("These nodes are too old to report clients: {}.", some(&lacking)));
        }
        if found.iter().any(|it| it.is_partial) {
            gaps.push("Some nodes could not list all their clients.".to_owned());
        }
        let unavailable = match (found.is_empty(), lacking.is_empty()) {
            (false, _) => None,
            _ if snapshot.status.is_none() => Some(NEEDS_ALTER),
            (true, false) => Some(NEEDS_ALTER),
            (true, true) if missing.is_empty() => Some(NOT_IN_KAFKA),
            (true, true) => Some("No node has responded."),
        };
        Ok(Self {
            clients: merged_clients(&found),
            denials: merged_denials(&found),
            unavailable,
            gaps,
        })
    }

    fn gaps(&self) -> Vec<String> {
        self.gaps.clone()
    }
}

impl Activity {
    /// The page with `parts`, or with the reason why no node reports anything.
    pub(super) fn page(&self, page: Page, parts: impl FnOnce(Page) -> Page) -> Page {
        let page = page.json("unavailable", self.unavailable);
        match self.unavailable {
            Some(why) => page.html(html! { section.card { .body {} p.empty { (why) } } }),
            None => parts(page.live()),
        }
    }
}

fn merged_clients(found: &[Facts]) -> Vec<Client> {
    let mut all = SortedMap::new();
    for (node, it) in
        found.iter().flat_map(|node| node.clients.iter().map(move |it| (node.node_id, it)))
    {
        let key = (
            &it.client_id,
            &it.principal,
            &it.host,
            &it.software,
            &it.software_version,
            &it.listener,
        );
        let sum: &mut Client = all.entry(key).or_insert_with(|| Client {
            facts: ClientFacts { connections: 0, requests: 0, throttled_ms: 0, ..it.clone() },
            nodes: SortedSet::new(),
        });
        sum.nodes.insert(node);
        sum.facts.connections = sum.facts.connections.saturating_add(it.connections);
        sum.facts.requests = sum.facts.requests.saturating_add(it.requests);
        sum.facts.throttled_ms = sum.facts.throttled_ms.saturating_add(it.throttled_ms);
        sum.facts.connected_ms = sum.facts.connected_ms.max(it.connected_ms);
    }
    let mut clients: Vec<_> = all.into_values().collect();
    clients.sort_by_key(|it| (Reverse(it.facts.throttled_ms), it.facts.software == OF_NODES));
    clients
}

fn merged_denials(found: &[Facts]) -> Vec<DenialFacts> {
    let mut all = SortedMap::new();
    for it in found.iter().flat_map(|node| &node.denials) {
        let key = (&it.principal, &it.host, &it.operation, &it.resource_type, &it.resource);
        let sum: &mut DenialFacts =
            all.entry(key).or_insert_with(|| DenialFacts { count: 0, ..it.clone() });
        (sum.count, sum.last_ms) =
            (sum.count.saturating_add(it.count), sum.last_ms.max(it.last_ms));
    }
    let mut denials: Vec<_> = all.into_values().collect();
    denials.sort_by_key(|it| Reverse(it.last_ms));
    denials
}

fn tabs(title: &str) -> Page {
    Page::new(title)
        .tab("Clients", Url::of(&["clients"]))
        .tab("Transactions", Url::of(&["transactions"]))
}

pub(crate) fn list(request: &Request<'_>) -> Result<Response> {
    let activity = request.cached::<Activity>()?;
    let clients = &activity.clients;
    let page = activity.page(tabs("Clients"), |page| {
        let connections: i64 = clients.iter().map(|it| i64::from(it.facts.connections)).sum();
        let throttled = cell::len(clients.iter().filter(|it| it.facts.throttled_ms > 0).count());
        page.figures([
            ("client_count", "Clients", cell::len(clients.len())),
            ("connections", "Connections", cell::count(connections)),
            (
                "throttled_clients",
                "Throttled by quotas",
                throttled.link(&Url::of(&["security", "quotas"])),
            ),
        ])
        .table(request, client_table(clients))
        .table(request, software_table(clients))
    });
    Ok(page.into())
}

fn client_table(clients: &[Client]) -> Table<'_, &Client> {
    Table::new("clients", "Connected clients", clients)
        .column("client_id", "Client id", |it| named(&it.facts.client_id))
        .column("principal", "Principal", |it| cell::text(&it.facts.principal))
        .column("host", "Host", |it| cell::code(&it.facts.host).note(&it.facts.listener))
        .column("listener", "", |it| cell::text(&it.facts.listener))
        .column("software", "Software", |it| {
            named(&it.facts.software).note(&it.facts.software_version)
        })
        .column("software_version", "", |it| named(&it.facts.software_version))
        .column("nodes", "Nodes", |it| cell::list(it.nodes.iter().map(|id| cell::node(*id))))
        .number("connections", "Connections", |it| cell::count(i64::from(it.facts.connections)))
        .number("connected_ms", "Connected", |it| cell::duration(it.facts.connected_ms))
        .number("requests", "Requests", |it| cell::count(it.facts.requests))
        .number("throttled_ms", "Throttled", |it| match it.facts.throttled_ms {
            ms @ 1.. => cell::duration(ms).badge(Tone::Warn),
            _ => cell::Cell::new(0, cell::unknown().html),
        })
        .filtered_by(|it| {
            let ClientFacts { client_id, principal, host, software, software_version, .. } =
                &it.facts;
            format!("{client_id} {principal} {host} {software} {software_version}")
        })
        .empty(html! { "No client is connected. Try " code { "odradek consume TOPIC" } "." })
}

/// Which libraries are in use, for example before an upgrade.
fn software_table(clients: &[Client]) -> Table<'_, ((&str, &str), usize)> {
    let mut counts: SortedMap<(&str, &str), usize> = SortedMap::new();
    for Client { facts, .. } in clients {
        *counts.entry((&facts.software, &facts.software_version)).or_default() += 1;
    }
    Table::new("software", "Software", counts)
        .column("name", "Name", |((name, _), _)| named(name))
        .column("version", "Version", |((_, version), _)| named(version))
        .number("clients", "Clients", |(_, count)| cell::len(*count))
        .limit(10)
}

/// A name that a client may have left empty.
pub(super) fn named(name: &str) -> cell::Cell {
    cell::maybe(Some(name).filter(|it| !it.is_empty()), cell::text)
}

struct Open {
    transactions: Vec<(String, Transaction)>,
    gaps: Gaps,
}

impl Source for Open {
    fn collect(viewer: &Arc<Viewer>) -> Result<Self> {
        let (mut cluster, mut gaps) = (Cluster::connect_briefly(viewer.access())?, Gaps::default());
        Ok(Self { transactions: transactions::open(&mut cluster, &mut gaps)?, gaps })
    }

    fn gaps(&self) -> Vec<String> {
        self.gaps.list().to_vec()
    }
}

pub(crate) fn transactions(request: &Request<'_>) -> Result<Response> {
    let (open, now) = (request.cached::<Open>()?, now_ms());
    let table = Table::new("transactions", "Open transactions", &open.transactions)
        .column("transactional_id", "Transactional id", |(id, _)| cell::code(id))
        .column("state", "State", |(_, it)| cell::text(&it.state).badge(Tone::Plain))
        .number("open_ms", "Open for", |(_, it)| {
            let age = (it.start_ms >= 0).then(|| (now - it.start_ms).max(0));
            let is_late = age.is_some_and(|age| age > i64::from(it.timeout_ms) / 2);
            if is_late { cell::duration(age).badge(Tone::Warn) } else { cell::duration(age) }
        })
        .number("timeout_ms", "Timeout", |(_, it)| cell::duration(i64::from(it.timeout_ms)))
        .number("producer_id", "Producer id", |(_, it)| cell::plain(it.producer_id))
        .number("producer_epoch", "Epoch", |(_, it)| cell::plain(i64::from(it.producer_epoch)))
        .column("partitions", "Partitions", |(_, it)| {
            cell::list(
                it.partitions
                    .iter()
                    .map(|at| cell::text(&at.to_string()).link(&Url::topic(&at.topic))),
            )
        })
        .filtered_by(|(id, _)| id.clone())
        .empty(html! { "No transaction is open." });
    let about = html! {
        p.faint {
            "Consumers with " code { "read_committed" } " wait at the oldest open transaction of a partition. "
            code { "odradek txn abort ID" } " ends one, and fences its producer."
        }
    };
    let page = tabs("Transactions").live().table(request, table).html(about);
    Ok(page
        .command(request.command(["txn", "list", "--state", "Ongoing,PrepareCommit,PrepareAbort"]))
        .into())
}

const NEEDS_ALTER: &str = "Clients and denials are shown to users with ALTER on the cluster.";
const NOT_IN_KAFKA: &str = "Apache Kafka does not report its clients or denials. Its brokers have \
    them in their metrics and in the authorizer's log.";

/// The software that nodes name when they connect to each other.
const OF_NODES: &str = "odradek";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_merged_and_the_throttled_come_first() {
        let client = |id: &str, throttled_ms, connected_ms| ClientFacts {
            client_id: id.to_owned(),
            connections: 2,
            throttled_ms,
            connected_ms,
            ..ClientFacts::default()
        };
        let node = |node_id, clients, last_ms| {
            let denials = vec![DenialFacts { count: 3, last_ms, ..DenialFacts::default() }];
            Facts { node_id, clients, denials, ..Facts::default() }
        };
        let found = [
            node(1, vec![client("a", 0, 1), client("b", 5, 9)], 70),
            node(2, vec![client("b", 6, 4)], 50),
        ];
        let clients = merged_clients(&found);
        let rows = clients.iter().map(|Client { facts: it, nodes }| {
            (&*it.client_id, it.connections, it.throttled_ms, it.connected_ms, nodes.len())
        });
        assert_eq!(rows.collect::<Vec<_>>(), [("b", 4, 11, 9, 2), ("a", 2, 0, 1, 1)]);
        let denials = merged_denials(&found);
        assert_eq!(denials.iter().map(|it| (it.count, it.last_ms)).collect::<Vec<_>>(), [(6, 70)]);
    }
}
