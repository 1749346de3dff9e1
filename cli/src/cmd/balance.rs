//! `odradek balance`: shows the moves that even out the brokers, and makes them.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use engine::ids::BrokerId;
use replication::balance::{self, Cluster as Model, Plan};
use serde_json::{Value, json};

use super::moves::{self, Move, Operator, RATE, Target, say, size};
use super::table;
use crate::args::{BalanceArgs, Switch};
use crate::client::cluster::Cluster;
use crate::client::configs::{self, Change, Resource};
use crate::client::interrupt::Interrupt;
use crate::client::model::model;
use crate::client::partitions::TopicPartition;

pub(crate) fn run(args: &BalanceArgs) -> Result<()> {
    let cluster = &mut args.bootstrap.connect()?;
    if let Some(switch) = args.continuous {
        return set_continuous(cluster, switch, args.pace.throttle);
    }
    let (model, plan) = make_plan(cluster, args.execute)?;
    match args.json {
        true => say(&as_json(&model, &plan).to_string()),
        false => show(&model, &plan),
    }
    if !args.execute {
        if !args.json && !plan.is_empty() {
            say("Nothing was changed. `odradek balance --execute` makes these moves.");
        }
        return Ok(());
    }
    let (planned, throttle) = paced(cluster, &model, &plan, args.pace.throttle)?;
    moves::execute(cluster, &planned, Some(throttle), &Interrupt::watch())
}

/// Makes a plan and its moves, without showing the plan.
pub(crate) fn carry_out(
    cluster: &mut Cluster,
    throttle: Option<u64>,
    operator: &dyn Operator,
) -> Result<()> {
    let (model, plan) = make_plan(cluster, true)?;
    let (planned, throttle) = paced(cluster, &model, &plan, throttle)?;
    moves::execute(cluster, &planned, Some(throttle), operator)
}

/// With `will_execute`, fails if another plan is under way.
fn make_plan(cluster: &mut Cluster, will_execute: bool) -> Result<(Model, Plan)> {
    // Without a controller, dead brokers look alive and no move could start.
    super::node::inspect(cluster)?;
    let model = model(cluster)?;
    let plan = balance::balance(&model);
    if will_execute {
        let moving =
            model.partitions.iter().filter(|it| it.is_reassigning() && it.leader.is_some());
        let moving: Vec<_> = moving.map(|it| TopicPartition::new(&*it.topic, it.id.0)).collect();
        moves::check_none(moving.iter())?;
        // Another plan may have begun since the model was made.
        moves::check_idle(cluster, |_, _| false)?;
    }
    Ok((model, plan))
}

/// The moves of a plan, and their throttle.
fn paced(
    cluster: &mut Cluster,
    model: &Model,
    plan: &Plan,
    throttle: Option<u64>,
) -> Result<(Vec<Move>, u64)> {
    let planned = to_execute(plan);
    let throttle = match throttle {
        Some(rate) => rate,
        None => moves::default_rate(cluster, model, &planned)?,
    };
    Ok((planned, throttle))
}

fn set_continuous(cluster: &mut Cluster, switch: Switch, throttle: Option<u64>) -> Result<()> {
    let is_on = switch == Switch::On;
    ensure!(is_on || throttle.is_none(), "--throttle has no effect with --continuous off");
    let rate = throttle.map(|it| it.to_string());
    let mut changes = vec![Change::Set(ENABLE, if is_on { "true" } else { "false" })];
    changes.extend(rate.as_deref().map(|rate| Change::Set(RATE, rate)));
    configs::alter(cluster, &Resource::BrokerDefault, &changes, false)?;
    say(match is_on {
        true => "Continuous balancing is on. `odradek move list` shows the moves under way.",
        false => "Continuous balancing is off. The moves under way will finish.",
    });
    Ok(())
}

fn to_execute(plan: &Plan) -> Vec<Move> {
    let directories = plan.directory_moves.iter().map(|it| Move {
        at: TopicPartition::new(&*it.topic, it.partition.0),
        bytes: it.bytes,
        to: Target::Directory { broker: it.broker.0, path: it.to.to_string() },
    });
    plan.moves.iter().map(Move::from).chain(directories).collect()
}

fn raw(ids: &[BrokerId]) -> Vec<i32> {
    ids.iter().map(|id| id.0).collect()
}

/// What a broker holds.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Held {
    pub(crate) leaders: u64,
    pub(crate) replicas: u64,
    pub(crate) bytes: u64,
    /// Bytes per second that it receives from producers and leaders, and sends to consumers.
    pub(crate) traffic: u64,
}

/// What each broker holds now, and after the plan.
pub(crate) fn held(model: &Model, plan: &Plan) -> BTreeMap<BrokerId, [Held; 2]> {
    let moves: BTreeMap<_, _> =
        plan.moves.iter().map(|it| ((&it.topic, it.partition), it)).collect();
    let mut all: BTreeMap<_, [Held; 2]> =
        model.brokers.iter().map(|it| (it.id, Default::default())).collect();
    for partition in &model.partitions {
        let now = (&partition.replicas, partition.leader);
        let after =
            moves.get(&(&partition.topic, partition.id)).map(|it| (&it.to, it.to.first().copied()));
        for (when, (replicas, leader)) in [now, after.unwrap_or(now)].into_iter().enumerate() {
            for id in replicas {
                let (held, leads) = (&mut all.entry(*id).or_default()[when], leader == Some(*id));
                let traffic =
                    partition.bytes_in.saturating_add(if leads { partition.bytes_out } else { 0 });
                held.leaders += u64::from(leads);
                held.replicas += 1;
                held.bytes = held.bytes.saturating_add(partition.bytes);
                held.traffic = held.traffic.saturating_add(traffic);
            }
        }
    }
    all
}

fn show(model: &Model, plan: &Plan) {
    if !plan.is_empty() {
        let name = |topic: &str, partition| format!("{}-{partition}", topic.escape_debug());
        let replicas = plan.moves.iter().map(|it| {
            let (from, to) = (moves::ids(&raw(&it.from)), moves::ids(&raw(&it.to)));
            vec![name(&it.topic, it.partition), from, to, size(it.bytes), it.reason.to_string()]
        });
        let directories = plan.directory_moves.iter().map(|it| {
            let [from, to] =
                [&it.from, &it.to].map(|path| format!("{}:{}", it.broker, path.escape_debug()));
            vec![name(&it.topic, it.partition), from, to, size(it.bytes), it.reason.to_string()]
        });
        let rows = replicas.chain(directories).collect();
        table::print(&["PARTITION", "FROM", "TO", "COPIES", "REASON"], rows);
        say("");
    }
    let rows = held(model, plan).into_iter().map(|(id, held)| {
        let change = |text: fn(Held) -> String| match held.map(text) {
            [now, after] if now == after => now,
            [now, after] => format!("{now} -> {after}"),
        };
        vec![
            id.to_string(),
            change(|it| it.leaders.to_string()),
            change(|it| it.replicas.to_string()),
            change(|it| size(it.bytes)),
            change(|it| format!("{}/s", size(it.traffic))),
        ]
    });
    table::print(&["BROKER", "LEADERS", "REPLICAS", "BYTES", "TRAFFIC"], rows.collect());
    say("");
    plan.obstacles.iter().for_each(|obstacle| say(&format!("Note: {obstacle}.")));
    if plan.skipped > 0 {
        say(&format!(
            "Partitions that stay, because they are moving, offline or lack a replica: {}. See `odradek status`.",
            plan.skipped
        ));
    }
    match plan.moves.len() + plan.directory_moves.len() {
        0 if plan.skipped > 0 || !plan.obstacles.is_empty() => say("Nothing else can move."),
        0 => say("The brokers are even. Nothing needs to move."),
        1 => say(&format!("1 move copies {}.", size(plan.bytes()))),
        count => say(&format!("{count} moves copy {}.", size(plan.bytes()))),
    }
}

fn as_json(model: &Model, plan: &Plan) -> Value {
    let replicas = plan.moves.iter().map(|it| {
        json!({
            "topic": &*it.topic, "partition": it.partition.0, "from": raw(&it.from), "to": raw(&it.to),
            "bytes": it.bytes, "reason": it.reason.name(),
        })
    });
    let directories = plan.directory_moves.iter().map(|it| {
        json!({
            "topic": &*it.topic, "partition": it.partition.0, "broker": it.broker.0, "from": &*it.from,
            "to": &*it.to, "bytes": it.bytes, "reason": it.reason.name(),
        })
    });
    let brokers = held(model, plan).into_iter().map(|(id, held)| {
        let [now, after] = held.map(|it| {
            json!({"leaders": it.leaders, "replicas": it.replicas, "bytes": it.bytes, "bytes_per_second": it.traffic})
        });
        json!({"id": id.0, "now": now, "after": after})
    });
    json!({
        "moves": replicas.collect::<Vec<_>>(),
        "directory_moves": directories.collect::<Vec<_>>(),
        "bytes": plan.bytes(),
        "brokers": brokers.collect::<Vec<_>>(),
        "skipped_partitions": plan.skipped,
        "obstacles": plan.obstacles.iter().map(ToString::to_string).collect::<Vec<_>>(),
    })
}

const ENABLE: &str = "odradek.balance.enable";
