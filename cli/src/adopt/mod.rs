//! `odradek log adopt`: imports partitions that another Odradek or Kafka broker has written.
//!
//! All files are read and checked first. The source is never changed, so its broker can resume if
//! the import is abandoned.

pub(crate) mod log_dir_state;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{fs, io};

use anyhow::{Context, Result, anyhow, bail};
use commands::args::AdoptArgs;
use commands::settings::{Settings, configure};
use engine::log::journal;
use engine::rt::FileLock;
use files::verify::{first_offset, partition_dirs, verify_partition, was_tiered};
use lean::{SortedMap, SortedSet};
use net_node::adopt::{AdoptedPartition, AdoptedTopic, Adoption};
use operations::words::count;
use wire::primitives::Uuid;

use self::log_dir_state::{Root, Roots, read};
use crate::loggers::Levels;

/// Imports the partitions. Errors are printed here, because each kind has its own exit code.
pub(crate) fn run(args: &AdoptArgs) -> ExitCode {
    let settings = Settings { config: &args.config, data: args.data.as_deref(), set: &args.set };
    let config = match configure(&settings, &[]) {
        Ok(config) => config,
        Err(message) => {
            eprintln!("odradek: {message}");
            return ExitCode::from(net_node::boot::ExitCode::Usage as u8);
        }
    };
    Levels::start(config.log_format, config.log_level);
    let surveyed = lock(&args.paths).and_then(|locks| Ok((locks, survey(args)?)));
    let (_locks, adoption) = match surveyed {
        Ok(surveyed) => surveyed,
        Err(error) => {
            eprintln!("odradek: {error:#}");
            return ExitCode::from(net_node::boot::ExitCode::Failed as u8);
        }
    };
    let topics: Vec<(String, usize)> =
        adoption.topics.iter().map(|topic| (topic.name.clone(), topic.partitions.len())).collect();
    match net_node::adopt::adopt(&config, adoption) {
        Ok(()) => {
            for (name, partitions) in topics {
                println!("{name}: {} taken in", count(partitions, "partition", "partitions"));
            }
            eprintln!(
                "odradek: retention is on hold; start the node and check the topics' configs, and \
                 `odradek status` says how to end the hold"
            );
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("odradek: {error}");
            ExitCode::from(error.exit_code() as u8)
        }
    }
}

/// A topic as found in the source directories.
#[derive(Default)]
struct Found {
    id: Option<Uuid>,
    partitions: SortedMap<i32, AdoptedPartition>,
}

/// Locks the source directories so that their brokers cannot start. Fails if one is running.
fn lock(paths: &[PathBuf]) -> Result<Vec<FileLock>> {
    let mut roots = SortedSet::new();
    for path in paths {
        let path = path.canonicalize().with_context(|| format!("can't read {}", path.display()))?;
        roots.extend(path.parent().map(Path::to_owned));
        roots.insert(path);
    }
    let mut locks = Vec::new();
    for root in roots {
        reject_unfinished(&root)?;
        let file = root.join(".lock");
        if !file.exists() {
            continue;
        }
        locks.push(FileLock::take(&file).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => {
                anyhow!("{} is locked: stop the broker that uses it first", root.display())
            }
            _ => anyhow!("{}: {error}", file.display()),
        })?);
    }
    Ok(locks)
}

/// Rejects a directory whose commit journal may hold records that, after a crash, are missing from
/// the partitions' files.
fn reject_unfinished(root: &Path) -> Result<()> {
    for entry in fs::read_dir(root).with_context(|| format!("can't read {}", root.display()))? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if journal::is_journal(&name) && journal::may_hold_records(fs::File::open(&path)?)? {
            bail!(
                "{} holds records that their partitions do not have yet: its broker crashed; \
                 start it once and shut it down cleanly",
                path.display()
            );
        }
    }
    Ok(())
}

/// Reads and verifies every file of every partition, and plans the import.
fn survey(args: &AdoptArgs) -> Result<Adoption> {
    let mut topics: SortedMap<String, Found> = SortedMap::new();
    let mut internal: SortedMap<String, usize> = SortedMap::new();
    let mut roots = Roots::new(&args.paths)?;
    let mut producer_id_end = None;
    for path in &args.paths {
        let alone = is_partition(path);
        for dir in partition_dirs(path)? {
            let name = name_of(&dir)?;
            if !alone && PASSED_OVER.iter().any(|suffix| name.ends_with(suffix)) {
                continue;
            }
            let (topic, partition) = split(&dir, &name)?;
            // Skip internal topics: they describe the source cluster.
            if topic.starts_with("__") {
                *internal.entry(topic).or_default() += 1;
                continue;
            }
            reject_tiered(&topic, partition, &dir, roots.of(&dir)?)?;
            let report = verify_partition(&dir)?;
            if let Some(fault) = report.faults.first() {
                bail!("{}: {fault}; `odradek log verify` shows all faults", dir.display());
            }
            if let Some(torn) = &report.torn {
                eprintln!("{}: {torn}; it will be set aside", dir.display());
            }
            let end = report.producer_id_max.map(|id| id + 1);
            producer_id_end = producer_id_end.max(end);
            let found = topics.entry(topic.clone()).or_default();
            take_id(found, &dir)?;
            let last_epoch = report.last_epoch.max(newest_epoch(&dir)?);
            let log_start =
                roots.of(&dir)?.log_starts.get(&(topic, partition)).copied().unwrap_or(0);
            let adopted = AdoptedPartition { path: dir.clone(), last_epoch, log_start };
            if let Some(other) = found.partitions.insert(partition, adopted) {
                bail!("{} and {} are the same partition", other.path.display(), dir.display());
            }
        }
    }
    for (topic, partitions) in internal {
        let partitions = count(partitions, "partition", "partitions");
        eprintln!("{topic}: {partitions} left out, because the topic is internal");
    }
    if topics.is_empty() {
        bail!("no partition to import");
    }
    let configs = args.topic_configs.iter().map(|pair| {
        let (key, value) =
            pair.split_once('=').with_context(|| format!("{pair}: KEY=VALUE expected"))?;
        Ok((key.to_owned(), client::units::to_number(key, value)?))
    });
    let configs = configs.collect::<Result<Vec<_>>>()?;
    let topics = topics.into_iter().map(|(name, found)| adopted(name, found, &configs));
    let topics = topics.collect::<Result<_>>()?;
    Ok(Adoption { topics, producer_id_end, transactions: roots.into_transactions() })
}

fn adopted(name: String, found: Found, configs: &[(String, String)]) -> Result<AdoptedTopic> {
    if let Some(missing) = (0..).zip(found.partitions.keys()).find(|(want, have)| want != *have) {
        bail!(
            "{name}: partition {} is missing; name the directories of all partitions, which may \
             be in several log directories",
            missing.0
        );
    }
    let partitions = found.partitions.into_values().collect();
    Ok(AdoptedTopic { name, id: found.id, configs: configs.to_vec(), partitions })
}

fn is_partition(path: &Path) -> bool {
    partition_dirs(path).is_ok_and(|dirs| dirs.first().is_some_and(|dir| dir == path))
}

fn name_of(dir: &Path) -> Result<String> {
    let whole = dir.canonicalize()?;
    let name = whole.file_name().with_context(|| format!("{} has no name", dir.display()))?;
    Ok(name.to_string_lossy().into_owned())
}

fn split(dir: &Path, name: &str) -> Result<(String, i32)> {
    let parts = name.rsplit_once('-');
    let parsed = parts.and_then(|(topic, number)| Some((topic.to_owned(), number.parse().ok()?)));
    let parsed = parsed.filter(|(topic, partition)| !topic.is_empty() && *partition >= 0);
    parsed.ok_or_else(|| anyhow!("{}: the name is not <topic>-<partition>", dir.display()))
}

/// Reads the topic id from `partition.metadata`. All partitions of a topic must agree.
fn take_id(found: &mut Found, dir: &Path) -> Result<()> {
    let file = dir.join("partition.metadata");
    let Some(text) = read(&file)? else { return Ok(()) };
    let line = text.lines().find_map(|line| line.strip_prefix("topic_id:"));
    let id: Uuid = line
        .and_then(|id| id.trim().parse().ok())
        .with_context(|| format!("{}: no topic_id", file.display()))?;
    match found.id.replace(id) {
        Some(other) if other != id => bail!(
            "{}: the topic id is {id}, in another partition {other}: not partitions of one topic",
            file.display()
        ),
        _ => Ok(()),
    }
}

/// The newest epoch in `leader-epoch-checkpoint`, which has a version, a count, and then one line
/// of epoch and offset per entry.
fn newest_epoch(dir: &Path) -> Result<i32> {
    let file = dir.join("leader-epoch-checkpoint");
    let Some(text) = read(&file)? else { return Ok(-1) };
    let last = text.lines().skip(2).last().and_then(|line| line.split(' ').next());
    last.map_or(Ok(-1), |epoch| {
        epoch.parse().with_context(|| format!("{}: {epoch} is not an epoch", file.display()))
    })
}

/// Rejects a tiered topic: its older records are in remote storage, and would be missing here.
fn reject_tiered(topic: &str, partition: i32, dir: &Path, root: &Root) -> Result<()> {
    if root.tiered.contains(topic) {
        bail!(
            "{topic} has remote.storage.enable=true, and an import would lack its remote segments: \
             {TIERED_REMEDY}"
        );
    }
    let noted = root.log_starts.get(&(topic.to_owned(), partition)).copied();
    // A crash may have come before the first checkpoint.
    let noted = noted.or(was_tiered(dir).then_some(0));
    let first = first_offset(dir)?;
    if let Some(start) = noted.filter(|start| *start < first && root.knows_no_metadata) {
        bail!(
            "{topic}-{partition} starts at offset {start}, its oldest segment here at {first}: the \
             records between are in remote storage (remote.storage.enable=true), and an import \
             would lack them: {TIERED_REMEDY}"
        );
    }
    Ok(())
}

const TIERED_REMEDY: &str = "move it with `odradek tier restore`, or start a node on the whole log \
    directory; name the directories of other topics' partitions to import those";
/// Suffixes of the directories to skip: deleted topics, stray partitions and unfinished moves.
const PASSED_OVER: [&str; 3] = ["-delete", "-stray", "-future"];
