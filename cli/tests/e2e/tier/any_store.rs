//! The store of a test that works on any: a directory, unless `ODRADEK_TEST_STORE` names another.

use std::fs;

use tempfile::TempDir;

use super::{PROMPT, borrowed};
use crate::support::broker::{Broker, home};
use crate::support::bucket::{Bucket, Kind};
use crate::support::directory::contents;

pub(super) enum Store {
    Directory(TempDir),
    Bucket(Bucket),
}

impl Store {
    pub(super) fn start() -> Self {
        match Kind::chosen() {
            Some(kind) => Self::Bucket(Bucket::of(kind)),
            None => Self::Directory(home()),
        }
    }

    /// The settings of a node that uses it, and `more`.
    pub(super) fn settings(&self, more: &[&str]) -> Vec<String> {
        let mut settings = match self {
            Self::Directory(root) => {
                vec![format!("odradek.tier.url=file://{}", root.path().display())]
            }
            Self::Bucket(bucket) => bucket.settings(),
        };
        settings.extend(PROMPT.iter().chain(more).map(|it| (*it).to_owned()));
        settings
    }

    pub(super) fn node(&self, more: &[&str]) -> Broker {
        Broker::own(&borrowed(&self.settings(more)))
    }

    /// The keys of all objects, in order.
    pub(super) fn objects(&self) -> Vec<String> {
        match self {
            Self::Directory(root) => {
                let files = contents(root.path()).into_iter().filter(|it| it.1.is_some());
                files.map(|it| it.0).collect()
            }
            Self::Bucket(bucket) => bucket.objects(),
        }
    }

    /// The number of objects of a topic's first partition.
    pub(super) fn count(&self, topic: &str, id: &str) -> usize {
        let folder = format!("{topic}-{id}/0/");
        match self {
            Self::Directory(root) => root.path().join(folder).read_dir().map_or(0, Iterator::count),
            Self::Bucket(_) => self.objects().iter().filter(|it| it.starts_with(&folder)).count(),
        }
    }

    pub(super) fn delete(&self, key: &str) {
        match self {
            Self::Directory(root) => fs::remove_file(root.path().join(key)).expect("it is there"),
            Self::Bucket(bucket) => bucket.delete(key),
        }
    }

    /// Deletes the top folder whose name begins with `prefix`.
    pub(super) fn delete_folder(&self, prefix: &str) {
        match self {
            Self::Directory(root) => {
                let mut all = fs::read_dir(root.path()).expect("it is there").flatten();
                let found = all.find(|it| it.file_name().to_string_lossy().starts_with(prefix));
                fs::remove_dir_all(found.expect("the folder").path()).expect("writable");
            }
            Self::Bucket(bucket) => {
                assert!(bucket.has_objects(prefix), "no key begins with {prefix}");
                for key in bucket.objects().iter().filter(|it| it.starts_with(prefix)) {
                    bucket.delete(key);
                }
            }
        }
    }
}

/// A broker with these settings, and its store.
pub(super) fn on_a_store(settings: &[&str]) -> (Broker, Store) {
    let store = Store::start();
    (store.node(settings), store)
}
