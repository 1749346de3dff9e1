//! `odradek topic …`.

use anyhow::{Result, bail};
use client::cluster::{Cluster, Topic, missing};
use client::configs::{self, Change, Resource, key_values};
use client::conn::{check, code_of, is_broken};
use client::facts::moving::Moving;
use client::gaps::Gaps;
use client::topics::{self, NewTopic};
use client::units::to_numbers;
use wire::error_code::ErrorCode;
use wire::msg::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
};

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
        TopicCommand::List { bootstrap, exclude_internal } => {
            for topic in bootstrap.connect_briefly()?.topics()? {
                if !(exclude_internal && (topic.internal || topic.name.starts_with("__"))) {
                    println!("{}", topic.name);
                }
            }
            Ok(())
        }
        TopicCommand::Describe { bootstrap, topics } => {
            describe(&mut bootstrap.connect_briefly()?, &topics)
        }
        TopicCommand::Alter(args) => alter(&args),
        TopicCommand::Move { bootstrap, topic, to, partitions, broker } => {
            let mut cluster = bootstrap.connect()?;
            move_to(&mut cluster, &topic, &to, partitions, broker)
        }
        TopicCommand::Elect(args) => super::elect::run(&args),
        TopicCommand::Delete { bootstrap, topics, if_exists } => {
            delete(&mut bootstrap.connect()?, &topics, if_exists)
        }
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

fn delete(cluster: &mut Cluster, names: &[String], if_exists: bool) -> Result<()> {
    for name in names {
        match topics::delete(cluster, name) {
            Err(error) if if_exists && code_of(&error) == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            }
            outcome => {
                outcome.map_err(|error| missing::explain(cluster, name, error))?;
                println!("Deleted topic {name}.");
                if let Some(loss) = topics::schema_loss(name) {
                    eprintln!("odradek: warning: {loss} Import them before a broker restarts.");
                }
            }
        }
    }
    Ok(())
}

fn alter(args: &AlterArgs) -> Result<()> {
    let AlterArgs { bootstrap, topic, partitions, replication_factor, pace, .. } = args;
    let sets = to_numbers(&args.configs)?;
    let sets = key_values(&sets)?.into_iter().map(|(name, value)| Change::Set(name, value));
    let deletes = args.delete_configs.iter().map(|name| Change::Delete(name));
    let changes: Vec<_> = sets.chain(deletes).collect();
    if let Some(factor) = *replication_factor {
        let (cluster, factor) = (&mut bootstrap.connect()?, usize::from(factor));
        return super::replication_factor::change(cluster, args, factor, &changes);
    }
    if pace.throttle.is_some() {
        bail!("--throttle limits only a change of --replication-factor");
    }
    if partitions.is_none() && changes.is_empty() {
        bail!(
            "nothing to alter: give --partitions, --config or --delete-config, or \
             --replication-factor"
        );
    }
    let mut cluster = bootstrap.connect()?;
    if let Some(count) = *partitions {
        topics::grow(&mut cluster, topic, count, &[])
            .map_err(|error| missing::explain(&mut cluster, topic, error))?;
        println!("Topic {topic} has {count} partitions now.");
    }
    if !changes.is_empty() {
        configs::alter(&mut cluster, &Resource::Topic(topic.clone()), &changes, false)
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

fn describe(cluster: &mut Cluster, names: &[String]) -> Result<()> {
    let mut gaps = Gaps::default();
    let topics = if names.is_empty() {
        cluster.topics()?
    } else {
        names.iter().filter_map(|name| gaps.keep(cluster.find(name))).collect()
    };
    let moving = Moving::find(cluster, &topics);
    for topic in &topics {
        let configs = match overrides(cluster, &topic.name) {
            Err(error) if is_broken(&error) => return Err(error),
            configs => gaps.keep(configs).unwrap_or_else(|| vec!["?".to_owned()]),
        };
        print_topic(topic, &configs, &moving);
        gaps.add_offline(topic, "");
    }
    gaps.finish()
}

/// The topic's configuration overrides, as `key=value`.
fn overrides(cluster: &mut Cluster, topic: &str) -> Result<Vec<String>> {
    let resource = Resource::Topic(topic.to_owned());
    let entries = configs::describe(cluster, &resource)?.into_iter();
    let own = entries.filter(|entry| entry.source == configs::Source::DYNAMIC_TOPIC);
    Ok(own.map(|entry| format!("{}={}", entry.name, entry.value.unwrap_or_default())).collect())
}

fn print_topic(topic: &Topic, configs: &[String], moving: &Moving) {
    let replicas = topic.partitions.first().map_or(0, |p| moving.replication_factor(topic, p));
    println!(
        "Topic: {}\tTopicId: {}\tPartitionCount: {}\tReplicationFactor: {replicas}\tConfigs: {}",
        topic.name,
        topic.id,
        topic.partitions.len(),
        configs.join(",")
    );
    for p in &topic.partitions {
        let leader = if p.leader < 0 { "none".to_owned() } else { p.leader.to_string() };
        println!(
            "\tTopic: {}\tPartition: {}\tLeader: {leader}\tReplicas: {}\tIsr: {}{}",
            topic.name,
            p.index,
            ids(&p.replicas),
            ids(&p.isr),
            moving.columns(topic, p)
        );
    }
}

fn ids(ids: &[i32]) -> String {
    ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",")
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
        bail!("there are brokers {}: name one with --broker", ids(&brokers));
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
