//! Odradek's own objects. Each cluster has a folder `<prefix>odradek/<cluster id>.<id of its metadata topic>/`;
//! the second id tells it from a successor that was given the same cluster id.
//!
//! | object | content |
//! |---|---|
//! | `alive` | the [period](super::fence::period) in milliseconds; a running cluster keeps writing it |
//! | `alive-<day>` | the same, while the store rejects further versions of `alive` |
//! | `broker-<id>` | a byte, by which the other brokers [see](super::presence) that they share the store |
//! | `backup-<time>` | a [backup](super::backup) |
//! | `start-<topic id>.<partition>.<offset>` | nothing; a [log start offset](super::backup::starts) that the newest backup may lack |
//! | `restored` | the folder of a cluster that was restored from this one, which must now [stop](super::fence) |
//! | `confirmed` | the same, once that is final |
//! | `clock` | nothing; a restore writes it for a moment, to learn the store's time |
//! | `probe-<number>` | a byte; after a failed upload, a broker writes it for a moment to try the store |

use engine::buf::Slice;
use engine::rt::store::{Object, StoreError, StoreErrorKind};
use engine::tier::{Tier, backup};
use lean::SortedMap;
use wire::record::backup::Backup;

use super::backup::starts::Starts;
use super::delete::ATTEMPTS;
use super::{TierCore, metadata_log};

pub(super) const ALIVE: &str = "alive";
pub(super) const RESTORED: &str = "restored";
pub(super) const CONFIRMED: &str = "confirmed";
pub(super) const PROBE: &str = "probe-";
/// The folder that stands for Apache Kafka, which has none.
pub(super) const KAFKA: &str = "kafka";
/// The folder of all folders.
pub(super) const ROOT: &str = "odradek/";
const CLOCK: &str = "clock";
const BACKUP: &str = "backup-";

/// One cluster's folder.
#[derive(Clone, Copy)]
pub(super) struct Folder<'a> {
    pub(super) tier: &'a Tier,
    pub(super) name: &'a str,
}

/// What a listing shows of a folder.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Contents {
    /// When a broker last wrote `alive`.
    pub(super) alive_ms: Option<i64>,
    /// The times of the backups, oldest first.
    pub(super) backups: Vec<i64>,
    pub(super) is_restored: bool,
    pub(super) is_confirmed: bool,
}

/// A backup that could be read.
pub(super) struct Loaded {
    pub(super) backup: Backup,
    pub(super) written_ms: i64,
    /// The deletions of records that were recorded beside it. `backup` includes them.
    pub(super) starts: Starts,
    /// Whether the stored backup lacks some of them.
    pub(super) is_amended: bool,
}

/// The name of this cluster's folder. It has none before its first tiered topic.
pub(super) fn own_name(core: &TierCore) -> Option<String> {
    let metadata = metadata_log::topic_id(core)?;
    // A cluster id may be any text.
    let plain = |c: char| if c.is_ascii_alphanumeric() || c == '-' { c } else { '_' };
    let cluster: String = core.node.cluster_id.chars().take(64).map(plain).collect();
    Some(format!("{cluster}.{metadata}"))
}

/// Passes each object whose key begins with `prefix` to `visit`.
pub(super) async fn list(
    tier: &Tier,
    prefix: &str,
    mut visit: impl FnMut(Object) -> Result<(), String>,
) -> Result<(), String> {
    let mut after: Option<String> = None;
    loop {
        let page = tier.retry(ATTEMPTS, async |store| store.list(prefix, after.as_deref()).await);
        let page = page.await.map_err(|it| format!("cannot list {}: {it}", tier.config.store))?;
        let last = page.objects.last().map(|it| it.key.clone());
        page.objects.into_iter().try_for_each(&mut visit)?;
        if page.is_complete {
            return Ok(());
        }
        if last <= after {
            return Err(format!("the listing of {} does not advance", tier.config.store));
        }
        after = last;
    }
}

/// All folders, by name.
pub(super) async fn survey(tier: &Tier) -> Result<SortedMap<String, Contents>, String> {
    let root = format!("{}{ROOT}", tier.config.prefix);
    let (mut folders, mut count) = (SortedMap::<String, Contents>::new(), 0);
    let visit = |object: Object| {
        count += 1;
        if count > OBJECTS_MAX {
            return Err(format!("{root} has more than {OBJECTS_MAX} objects; delete old folders"));
        }
        let path = object.key.strip_prefix(&root).and_then(|rest| rest.split_once('/'));
        let Some((name, file)) = path else { return Ok(()) };
        let contents = folders.entry(name.to_owned()).or_default();
        match file {
            _ if file.starts_with(ALIVE) => {
                contents.alive_ms = contents.alive_ms.max(Some(object.modified_ms));
            }
            RESTORED => contents.is_restored = true,
            CONFIRMED => contents.is_confirmed = true,
            _ => contents
                .backups
                .extend(file.strip_prefix(BACKUP).and_then(|it| it.parse::<i64>().ok())),
        }
        Ok(())
    };
    list(tier, &root, visit).await?;
    Ok(folders)
}

/// The name of the backup of that time.
pub(super) fn backup_name(written_ms: i64) -> String {
    format!("{BACKUP}{written_ms:015}")
}

impl Folder<'_> {
    pub(super) fn key(self, file: &str) -> String {
        format!("{}{ROOT}{}/{file}", self.tier.config.prefix, self.name)
    }

    /// The text of a small object; `None` if it is missing.
    pub(super) async fn text(self, file: &str) -> Result<Option<String>, String> {
        let bytes = self.read(file, TEXT_BYTES_MAX).await?;
        Ok(bytes.map(|it| String::from_utf8_lossy(&it).into_owned()))
    }

    async fn read(self, file: &str, bytes_max: usize) -> Result<Option<Slice>, String> {
        let key = &self.key(file);
        let get =
            self.tier.retry(ATTEMPTS, async |store| store.get(key, 0..bytes_max as u64).await);
        match get.await {
            Err(error) if error.kind == StoreErrorKind::NotFound => Ok(None),
            read => read.map(Some).map_err(|error| failed("read", key, &error)),
        }
    }

    pub(super) async fn write(self, file: &str, body: impl Into<Vec<u8>>) -> Result<(), String> {
        let (key, body) = (&self.key(file), vec![Slice::from_vec(body.into())]);
        let put = self.tier.retry(ATTEMPTS, async |store| store.put(key, body.clone()).await);
        put.await.map_err(|error| failed("write", key, &error))
    }

    pub(super) async fn delete(self, file: &str) -> Result<(), String> {
        let key = &self.key(file);
        let delete = self.tier.retry(ATTEMPTS, async |store| store.delete(key).await);
        delete.await.map_err(|error| failed("delete", key, &error))
    }

    /// The time by the store's clock, as it dates an object that is written now.
    pub(super) async fn clock_ms(self) -> Result<i64, String> {
        let (key, mut found) = (self.key(CLOCK), None);
        self.write(CLOCK, "").await?;
        let visit = |object: Object| {
            found = Some(object.modified_ms);
            Ok(())
        };
        list(self.tier, &key, visit).await?;
        self.delete(CLOCK).await?;
        found.ok_or_else(|| format!("the store does not list {key}, which was just written"))
    }

    /// The newest of the `backups` that can be read. `skipped` is told why each newer one cannot.
    pub(super) async fn load(
        self,
        backups: &[i64],
        mut skipped: impl FnMut(String),
    ) -> Result<Option<Loaded>, String> {
        for &written_ms in backups.iter().rev() {
            let file = backup_name(written_ms);
            let Some(object) = self.read(&file, backup::BYTES_MAX).await? else { continue };
            let object = object.to_vec();
            let decoded = self.tier.rt.blocking(move || backup::decode(&object)).await;
            match decoded.map_err(|error| error.to_string())? {
                Ok(mut backup) => {
                    let starts = Starts::list(self).await?;
                    let is_amended = starts.apply(&mut backup);
                    return Ok(Some(Loaded { backup, written_ms, starts, is_amended }));
                }
                Err(error) => skipped(format!("{} cannot be used: {error}", self.key(&file))),
            }
        }
        Ok(None)
    }
}

pub(super) fn failed(verb: &str, key: &str, error: &StoreError) -> String {
    format!("cannot {verb} {key}: {error}")
}

const OBJECTS_MAX: usize = 100_000;
const TEXT_BYTES_MAX: usize = 256;
