//! The real runtime's batched operations on small files. See [`crate::rt::Rt::look_into`] and the
//! methods after it.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::{fs, io};

use futures_util::future::try_join_all;

use super::Core;
use super::file::{list, read_whole};
use crate::rt::DirFiles;
use crate::rt::many::{MANY, if_there};

impl Core {
    pub(in crate::rt) async fn look_into(
        self: &Rc<Self>,
        dir: &Path,
        wanted: &'static [&'static str],
        len_max: usize,
    ) -> io::Result<DirFiles> {
        let steps = self.steps(dir);
        self.in_pool(dir, move |dir| {
            let entries = list(dir, &steps)?;
            let there = wanted.iter().filter(|&&name| entries.iter().any(|e| e.name == *name));
            let files = there.map(|&name| Ok((name, read_whole(&dir.join(name), len_max)?)));
            let files = files.collect::<io::Result<_>>()?;
            Ok(DirFiles { entries, files })
        })
        .await
    }

    pub(in crate::rt) async fn make_dir_with(
        self: &Rc<Self>,
        dir: &Path,
        files: Vec<(String, Vec<u8>)>,
    ) -> io::Result<()> {
        self.in_pool(dir, move |dir| {
            fs::create_dir_all(dir)?;
            files.iter().try_for_each(|(name, contents)| fs::write(dir.join(name), contents))
        })
        .await
    }

    pub(in crate::rt) async fn sync_trees(
        self: &Rc<Self>,
        root: &Path,
        dirs: Vec<PathBuf>,
    ) -> io::Result<()> {
        if dirs.len() >= MANY && self.trusts_syncfs {
            return self.sync_file_systems(root, dirs).await;
        }
        let steps = self.steps(root);
        self.in_pool(root, move |root| {
            for dir in dirs {
                let Some(entries) = if_there(list(&dir, &steps))? else { continue };
                let files = entries.iter().filter(|entry| !entry.is_dir);
                for path in files.map(|entry| dir.join(&entry.name)).chain([dir.clone()]) {
                    if let Some(file) = if_there(fs::File::open(path))? {
                        file.sync_all()?;
                        steps.note();
                    }
                }
            }
            fs::File::open(root)?.sync_all()
        })
        .await
    }

    pub(in crate::rt) async fn replace_files(
        self: &Rc<Self>,
        root: &Path,
        files: Vec<(PathBuf, Vec<u8>)>,
    ) -> io::Result<()> {
        let temporary = |path: &Path| {
            let mut name = OsString::from(path);
            name.push(".tmp");
            PathBuf::from(name)
        };
        let mut dirs: Vec<_> =
            files.iter().filter_map(|(path, _)| Some(path.parent()?.to_owned())).collect();
        dirs.dedup();
        let renames: Vec<(PathBuf, PathBuf)> =
            files.iter().map(|(path, _)| (temporary(path), path.clone())).collect();
        let writes = files.into_iter().map(|(path, contents)| (temporary(&path), contents));
        self.in_parts(root, writes.collect(), |(path, contents)| fs::write(path, contents)).await?;
        // Sync the contents before renaming, so that a power loss cannot leave a name without its
        // data.
        self.sync_file_systems(root, dirs.clone()).await?;
        self.in_parts(root, renames, |(from, to)| fs::rename(from, to)).await?;
        self.sync_file_systems(root, dirs).await
    }

    /// Applies `work` to every item, spread over the threads of the log directory.
    async fn in_parts<T: Send + 'static>(
        self: &Rc<Self>,
        root: &Path,
        items: Vec<T>,
        work: fn(T) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut items = items.into_iter();
        let (mut parts, steps) = (Vec::new(), self.steps(root));
        loop {
            let part: Vec<T> = items.by_ref().take(PART).collect();
            if part.is_empty() {
                return try_join_all(parts).await.map(drop);
            }
            let steps = steps.clone();
            let step = move |item| work(item).map(|()| steps.note());
            parts.push(self.in_pool(root, move |_| part.into_iter().try_for_each(step)));
        }
    }
}

/// Small files per job on the blocking pool: a few milliseconds of work.
const PART: usize = 128;
