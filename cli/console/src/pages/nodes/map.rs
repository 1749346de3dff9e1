//! The map: a box for each core, with a tile for each replica. Area is size, and colour is traffic.

use std::cmp::Reverse;

use anyhow::{Result, bail};
use maud::{Html, html};
use operations::words::{count, size};
use serde_json::json;

use super::load::{self, Busiest, Core, LEVELS, Replica, Scale};
use super::treemap::{self, Rect};
use super::usage;
use crate::request::Request;
use crate::response::Response;
use crate::url::Url;
use crate::view::{Form, Page, Table, Tone, cell};

/// What the area of a tile shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Area {
    Size,
    Traffic,
}

pub(crate) fn map(request: &Request<'_>) -> Result<Response> {
    let snapshot = request.snapshot()?;
    snapshot.status()?;
    let area = match request.params.get("area") {
        None | Some("size") => Area::Size,
        Some("traffic") => Area::Traffic,
        Some(other) => bail!("area must be size or traffic, but is {other:.40}"),
    };
    let cores = load::cores(&snapshot, None, request.params.get("topic").map(str::trim));
    let form = Form::new(request, "Show").text("topic", "Only this topic").choice(
        "area",
        "Area of a tile",
        [("size", "Size"), ("traffic", "Traffic")],
    );
    let page = verdict(super::tabs("Map").live(), &cores)
        .html(picture(&cores, area))
        .html(form.for_query())
        .table(request, replica_table("Busiest replicas", &cores).limit(10))
        .table(request, core_table(&cores).limit(16));
    Ok(page.into())
}

/// Says in words what the picture shows.
fn verdict(page: Page, cores: &[Core<'_>]) -> Page {
    let Some(busiest) = Busiest::of(cores) else {
        let text = if cores.iter().all(|it| it.replicas.is_empty()) {
            html! { "There is no replica to show. " a href=(Url::of(&["topics"])) { "See the topics" } "." }
        } else if cores.iter().all(|it| it.traffic.is_none()) {
            html! { "Apache Kafka reports no cores and no traffic, so the map shows sizes by broker." }
        } else {
            html! { "There was no traffic in the last 30 seconds. The map colours replicas by their traffic." }
        };
        return page.json("busiest", json!(null)).notice(Tone::Plain, text);
    };
    let (core, is_hot) = (busiest.core, busiest.is_hot_spot());
    let text = html! {
        b { @if is_hot { "Hot spot: " } @else { "There is no hot spot. " } }
        @if !is_hot { "The busiest is " }
        a href=(Url::node(core.node)) { (core.name()) }
        @if is_hot { " has " } @else { " with " }
        (size(busiest.traffic)) "/s"
        @if let Some(others) = busiest.others { ", and the others average " (size(others)) "/s" }
        ". "
        @if let Some(top) = core.replicas.iter().max_by_key(|it| it.traffic) {
            "Its busiest replica is " a href=(Url::topic(&top.facts.topic)) { (name(top)) }
            " with " (size(top.traffic.unwrap_or(0))) "/s."
        }
    };
    let json = json!({
        "node": core.node, "core": core.core, "traffic_bytes_per_s": busiest.traffic,
        "others_bytes_per_s": busiest.others, "is_hot_spot": is_hot,
    });
    page.json("busiest", json).notice(if is_hot { Tone::Warn } else { Tone::Good }, text)
}

/// What all boxes of a picture share.
struct Style {
    area: Area,
    scale: Scale,
    /// The most replicas in a box that get their own tiles.
    tiles: usize,
    /// The traffic that fills a box's bar.
    full: i64,
    hot_spot: Option<(i32, Option<i32>)>,
}

pub(super) fn picture(cores: &[Core<'_>], area: Area) -> Html {
    let busiest = Busiest::of(cores);
    let style = Style {
        area,
        scale: Scale::of(cores),
        tiles: (TILES_MAX / cores.len().max(1)).clamp(2, BOX_TILES_MAX),
        full: busiest.as_ref().map_or(1, |it| it.traffic),
        hot_spot: busiest.filter(Busiest::is_hot_spot).map(|it| (it.core.node, it.core.core)),
    };
    html! {
        section.card.map #map aria-label="Replicas by node and core" {
            .map-nodes { @for own in cores.chunk_by(|a, b| a.node == b.node) { (broker(own, &style)) } }
            (legend(&style, cores.iter().any(|it| it.traffic.is_some())))
        }
    }
}

fn broker(cores: &[Core<'_>], style: &Style) -> Html {
    let node = cores.first().map_or(-1, |it| it.node);
    let replicas =
        count(cores.iter().map(|it| it.replicas.len()).sum::<usize>(), "replica", "replicas");
    let bytes = size(load::sum(cores.iter().map(|it| it.size)));
    html! {
        .map-node.many[cores.len() > 4] {
            h2 {
                a href=(Url::node(node)) { "Node " (node) }
                " " span.faint { (replicas) ", " (bytes) }
            }
            .map-cores { @for core in cores { (core_box(core, style)) } }
        }
    }
}

fn core_box(core: &Core<'_>, style: &Style) -> Html {
    let is_hot = style.hot_spot == Some((core.node, core.core));
    let tiles = tiles(core, style);
    let weights: Vec<f64> = tiles.iter().map(|it| it.weight).collect();
    let places = treemap::divide(BOX, &weights);
    let view = format!("0 0 {} {}", BOX.width, BOX.height);
    html! {
        figure.map-core.hot[is_hot] {
            figcaption {
                b { @if let Some(id) = core.core { "Core " (id) } @else { "Replicas" } }
                span.faint { (size(core.size)) }
                @if let Some(traffic) = core.traffic { span.rate { (size(traffic)) "/s" } }
            }
            @if let Some(traffic) = core.traffic {
                progress max=(style.full) value=(traffic) aria-label="Traffic, against the busiest core" {}
            }
            svg viewBox=(view) role="group" aria-label=(core.name()) {
                @for (tile, place) in tiles.iter().zip(places) { (draw(tile, place, style.scale)) }
            }
        }
    }
}

/// One replica, or several small and quiet ones.
struct Tile<'a> {
    replicas: Vec<&'a Replica<'a>>,
    weight: f64,
}

/// The busiest and the largest replicas get their own tiles, and the others share the last.
fn tiles<'a>(core: &'a Core<'a>, style: &Style) -> Vec<Tile<'a>> {
    let amount = |it: &Replica<'_>| match style.area {
        Area::Size => it.facts.size_bytes.max(1),
        Area::Traffic => it.traffic.unwrap_or(0).max(1),
    };
    let mut own: Vec<&Replica<'_>> = core.replicas.iter().collect();
    own.sort_by_key(|it| Reverse(it.traffic));
    let busy = own.iter().take(style.tiles / 2).filter(|it| it.traffic > Some(0)).count();
    own[busy..].sort_by_key(|it| Reverse(amount(it)));
    let rest = own.split_off(own.len().min(style.tiles));
    let total = load::sum(own.iter().map(|it| amount(it))) as f64;
    // A replica must be visible however small it is, and above all if it is hot.
    let least = |it: &Replica<'_>| match style.scale.level(it.traffic.unwrap_or(0)) {
        LEVELS => total / 25.0,
        _ => total / 400.0,
    };
    let weighed = own
        .into_iter()
        .map(|it| Tile { replicas: vec![it], weight: least(it).max(amount(it) as f64) });
    let mut tiles: Vec<_> = weighed.collect();
    // Ties keep the order of the names, so that tiles stay in place when the traffic changes.
    let key = |tile: &Tile<'a>| (&tile.replicas[0].facts.topic, tile.replicas[0].facts.partition);
    tiles.sort_by(|a, b| b.weight.total_cmp(&a.weight).then_with(|| key(a).cmp(&key(b))));
    if !rest.is_empty() {
        let weight = load::sum(rest.iter().map(|it| amount(it))) as f64;
        tiles.push(Tile { replicas: rest, weight: weight.clamp(total / 20.0, total / 2.0) });
    }
    tiles
}

fn draw(tile: &Tile<'_>, place: Rect, scale: Scale) -> Html {
    let (all, first) = (&tile.replicas, tile.replicas[0]);
    let level = scale.level(all.iter().filter_map(|it| it.traffic).max().unwrap_or(0));
    let letters = ((place.width - 8.0) / LETTER_WIDTH) as usize;
    let is_single = all.len() == 1;
    let (url, what, label) = match is_single {
        true => {
            let what = format!("{}, {}", name(first), role(first));
            (Url::topic(&first.facts.topic), what, label(first, letters))
        }
        false => {
            let label = Some(format!("{} more", all.len())).filter(|it| it.len() <= letters);
            (Url::node(first.node), format!("{} more replicas", all.len()), label)
        }
    };
    let bytes = size(load::sum(all.iter().map(|it| it.facts.size_bytes)));
    let rate = first.traffic.map(|_| size(load::sum(all.iter().filter_map(|it| it.traffic))));
    let (Rect { x, y, width, height }, at) = (place, |number: f64| format!("{number:.1}"));
    let dot = (width.min(height) / 2.0).min(6.0);
    // The tables have the same links, so the keyboard skips the tiles.
    html! {
        a.tile.(format!("heat{level}")) href=(url) tabindex="-1" {
            title { (what) ": " (bytes) @if let Some(rate) = &rate { ", " (rate) "/s" } }
            rect x=(at(x)) y=(at(y)) width=(at(width)) height=(at(height)) rx="2.5" {}
            @if is_single && first.is_leader {
                circle cx=(at(x + width - dot)) cy=(at(y + height - dot)) r=(at(dot / 3.0)) {}
            }
            @if let Some(label) = label.filter(|_| height >= 20.0) {
                text x=(at(x + 4.0)) y=(at(y + 12.0)) { (label) }
            }
        }
    }
}

fn name(replica: &Replica<'_>) -> String {
    format!("{}-{}", cell::shown(&replica.facts.topic), replica.facts.partition)
}

fn role(replica: &Replica<'_>) -> &'static str {
    if replica.is_leader { "leader" } else { "follower" }
}

/// The name in at most so many letters. The topic is shortened, and the partition stays.
fn label(replica: &Replica<'_>, letters: usize) -> Option<String> {
    let (whole, index) = (name(replica), replica.facts.partition.to_string());
    if whole.chars().count() <= letters {
        return Some(whole);
    }
    let kept = letters.checked_sub(index.len() + 1).filter(|kept| *kept >= 3)?;
    Some(format!("{}…{index}", whole.chars().take(kept).collect::<String>()))
}

fn legend(style: &Style, has_traffic: bool) -> Html {
    let area = if style.area == Area::Size { "size" } else { "traffic" };
    html! {
        .map-legend {
            @if has_traffic {
                span.ramp {
                    "idle"
                    @for level in 0..=LEVELS {
                        i.(format!("heat{level}")) title=(format!("up to {}/s", size(level * style.scale.step))) {}
                    }
                    (size(LEVELS * style.scale.step)) "/s"
                }
            }
            span { "● leader" }
            span { "Within a box, a tile's area shows its " (area) ". Tiny replicas are enlarged, and the smallest may share a tile." }
        }
    }
}

/// All replicas, the busiest first.
pub(super) fn replica_table<'a>(title: &str, cores: &'a [Core<'a>]) -> Table<'a, &'a Replica<'a>> {
    let mut replicas: Vec<_> = cores.iter().flat_map(|it| &it.replicas).collect();
    replicas.sort_by_key(|it| Reverse((it.traffic, it.facts.size_bytes)));
    Table::new("replicas", title, replicas)
        .column("topic", "Topic", |it| cell::topic(&it.facts.topic))
        .number("partition", "Partition", |it| cell::plain(i64::from(it.facts.partition)))
        .column("role", "Role", |it| match &it.facts.error {
            Some(error) => cell::text("offline").badge(Tone::Bad).note(error),
            None => cell::text(role(it)),
        })
        .number("node", "Node", |it| cell::node(it.node))
        .number("core", "Core", |it| cell::plain(i64::from(it.facts.core)))
        .number("size_bytes", "Size", |it| cell::bytes(it.facts.size_bytes))
        .number("traffic_bytes_per_s", "Traffic", |it| cell::bytes_per_s(it.traffic))
        .filtered_by(|it| name(it))
}

/// All cores, the busiest first.
fn core_table<'a>(cores: &'a [Core<'a>]) -> Table<'a, &'a Core<'a>> {
    let mut rows: Vec<_> = cores.iter().collect();
    rows.sort_by_key(|it| Reverse(it.traffic));
    Table::new("cores", "Cores", rows)
        .column("node", "Node", |it| cell::node(it.node))
        .column("core", "Core", |it| cell::plain(it.core.map(i64::from)))
        .column("busy_percent", "CPU use", |it| usage::meter(it.load.and_then(usage::percent)))
        .number("leaders", "Leaders", |it| {
            cell::len(it.replicas.iter().filter(|it| it.is_leader).count())
        })
        .number("replicas", "Replicas", |it| cell::len(it.replicas.len()))
        .number("size_bytes", "Size", |it| cell::bytes(it.size))
        .number("traffic_bytes_per_s", "Traffic", |it| cell::bytes_per_s(it.traffic))
}

const BOX: Rect = Rect { x: 0.0, y: 0.0, width: 240.0, height: 150.0 };
/// That of the font in `nodes.css`.
const LETTER_WIDTH: f64 = 5.5;
/// The most replicas with their own tiles, in a picture and in one of its boxes.
const TILES_MAX: usize = 1_200;
const BOX_TILES_MAX: usize = 100;

#[cfg(test)]
mod tests {
    use wire::msg::describe_facts::ReplicaFacts;

    use super::super::load::tests::core;
    use super::*;

    #[test]
    fn a_large_cluster_gives_a_bounded_picture_with_its_hot_replica() {
        let replica = |partition| ReplicaFacts {
            topic: "t".to_owned(),
            partition,
            size_bytes: 1 << 30,
            ..ReplicaFacts::default()
        };
        let mut facts: Vec<_> = (0..30_000).map(replica).collect();
        facts[29_999] = ReplicaFacts {
            topic: "<hot>".to_owned(),
            size_bytes: 0,
            bytes_in_per_s: 1 << 20,
            ..replica(7)
        };
        let cores: Vec<_> = (0..).zip(facts.chunks(1_250)).map(|(id, it)| core(id, it)).collect();
        let html = picture(&cores, Area::Size).into_string();
        assert_eq!(html.matches("<rect").count(), TILES_MAX + cores.len());
        assert_eq!(html.matches("tile heat5").count(), 1);
        assert_eq!(html.matches("map-core hot").count(), 1);
        assert!(html.contains("&lt;hot&gt;-7, leader") && !html.contains("NaN"));
    }
}
