//! `odradek topic …`.

mod delete;
mod deleted;
mod describe;

use anyhow::{Result, bail};
use client::cluster::{Cluster, missing};
use client::configs::{self, Change, Resource, key_values};
use client::conn::{check, code_of, is_broken};
use client::topics::{self, NewTopic};
use client::units::to_numbers;
use operations::words::ids;
use serde_json::json;
use wire::error_code::ErrorCode;
use wire::msg::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
};

use self::describe::Form;
use super::table::print_json;
use crate::args::{AlterArgs, TopicCommand};

/// Runs one of the topic commands.
pub(crate) fn run(command: TopicCommand) -> Result<()> {
    match command {
        TopicCommand::Create {
            bootstrap,
            topic,
            partitions,
            replication_factor,
            configs,
            if_not_exists,
        } => {
            let mut cluster = bootstrap.connect()?;
            let configs = to_numbers(&configs)?;
            let new = NewTopic {
                name: &topic,
                partitions,
                replication_factor,
                assignment: &[],
                configs: &key_values(&configs)?,
            };
            create(&mut cluster, &new, if_not_exists)
        }
        TopicCommand::List { bootstrap, deleted: true, json, .. } => {
            deleted::list(&mut bootstrap.connect()?, json)
        }
        TopicCommand::List { bootstrap, exclude_internal, json, .. } => {
            list(&mut bootstrap.connect_briefly()?, exclude_internal, json)
        }
        TopicCommand::Describe { bootstrap, topics, table, json } => {
            describe::run(&mut bootstrap.connect_briefly()?, &topics, Form::of(table, json))
        }
        TopicCommand::Alter(args) => alter(&args),
        TopicCommand::Move { bootstrap, topic, to, partitions, broker } => {
            let mut cluster = bootstrap.connect()?;
            move_to(&mut cluster, &topic, &to, partitions, broker)
        }
        TopicCommand::Elect(args) => super::elect::run(&args),
        TopicCommand::Delete { bootstrap, topics, if_exists, yes } => {
            delete::run(&mut bootstrap.connect()?, &topics, if_exists, yes)
        }
        TopicCommand::Undelete(args) => super::tier::undelete(&args),
        TopicCommand::Purge(args) => super::tier::purge(&args),
    }
}

fn create(cluster: &mut Cluster, new: &NewTopic<'_>, if_not_exists: bool) -> Result<()> {
    match topics::create(cluster, new) {
        Err(error) if if_not_exists && code_of(&error) == ErrorCode::TOPIC_ALREADY_EXISTS => {}
        outcome => {
            outcome?;
            println!("Created topic {}.", new.name);
        }
    }
    Ok(())
}

fn list(cluster: &mut Cluster, exclude_internal: bool, as_json: bool) -> Result<()> {
    let mut topics = cluster.topics()?;
    topics.retain(|it| !(exclude_internal && (it.internal || it.name.starts_with("__"))));
    match as_json {
        true => print_json(topics.iter().map(|it| {
            json!({
                "name": it.name, "id": it.id.to_string(), "is_internal": it.internal,
                "partition_count": it.partitions.len(),
            })
        })),
        false => topics.iter().for_each(|topic| println!("{}", topic.name)),
    }
    Ok(())
}

fn alter(args: &AlterArgs) -> Result<()> {
    let AlterArgs { bootstrap, topic, partitions, replication_factor, pace, .. } = args;
    let sets = to_numbers(&args.configs)?;
    let sets = key_values(&sets)?.into_iter().map(|(name, value)| Change::Set(name, value));
    let deletes = args.delete_configs.iter().map(|name| Change::Delete(name));
    let changes: Vec<_> = sets.chain(deletes).collect();
    if replication_factor.is_none() && pace.throttle.is_some() {
        bail!("--throttle limits only a change of --replication-factor");
    }
    if replication_factor.is_none() && partitions.is_none() && changes.is_empty() {
        bail!(
            "nothing to alter: give --partitions, --config or --delete-config, or \
             --replication-factor"
        );
    }
    let (mut cluster, resource) = (bootstrap.connect()?, Resource::Topic(topic.clone()));
    if !args.yes {
        super::consent::obtain(&mut cluster, &resource, &changes, *partitions)
            .map_err(|error| missing::explain(&mut cluster, topic, error))?;
    }
    if let Some(factor) = *replication_factor {
        return super::replication_factor::change(&mut cluster, args, factor.into(), &changes);
    }
    if let Some(count) = *partitions {
        topics::grow(&mut cluster, topic, count, &[])
            .map_err(|error| missing::explain(&mut cluster, topic, error))?;
        println!("Topic {topic} has {count} partitions now.");
    }
    if !changes.is_empty() {
        configs::alter(&mut cluster, &resource, &changes, false)
            .map_err(|error| missing::explain(&mut cluster, topic, error))?;
        println!("Altered topic {topic}.");
    }
    Ok(())
}

/// Fails in plain words if there is no such topic. Other rejections are left to the caller's requests.
pub(super) fn check_exists(cluster: &mut Cluster, topic: &str) -> Result<()> {
    match cluster.find(topic) {
        Err(error) if code_of(&error) == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => Err(error),
        Err(error) if is_broken(&error) => Err(error),
        _ => Ok(()),
    }
}

/// Begins to move partitions to another log directory.
fn move_to(
    cluster: &mut Cluster,
    topic: &str,
    to: &str,
    partitions: Vec<i32>,
    broker: Option<i32>,
) -> Result<()> {
    check_exists(cluster, topic)?;
    let brokers = cluster.brokers()?;
    let ((Some(broker), _) | (None, &[broker])) = (broker, &brokers[..]) else {
        bail!("the cluster has several brokers ({}); name one with --broker", ids(&brokers));
    };
    let partitions = match partitions.is_empty() {
        true => {
            let all = cluster.find(topic)?.partitions.into_iter();
            all.filter(|p| p.replicas.contains(&broker)).map(|p| p.index).collect()
        }
        false => partitions,
    };
    let topics = vec![AlterReplicaLogDirTopic { name: topic, partitions: partitions.into() }];
    let dirs = vec![AlterReplicaLogDir { path: to, topics: topics.into() }];
    let request = AlterReplicaLogDirsRequest { dirs: dirs.into(), ..Default::default() };
    let response: AlterReplicaLogDirsResponse<'_> = cluster.broker(broker)?.call(&request)?;
    for result in response.results.iter().flat_map(|topic| topic.partitions.to_vec()) {
        let index = result.partition_index;
        check(result.error_code, &format!("{topic}-{index} to {to}"))?;
        println!("Moving {topic}-{index} to {to}.");
    }
    Ok(())
}
