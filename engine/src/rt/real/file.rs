//! Files and directories of the real runtime. Contents go through glommio's `DmaFile` or a
//! [`PooledFile`], and directory operations through the [threads](super::threads) of their log directory.
//!
//! glommio writes only whole buffers. A full buffer with a power-of-two size is written as it is.
//! For any other, the part to write is copied into glommio's registered memory. Appends avoid that
//! copy by a [vectored write](super::gather).

use std::{
    fmt, fs,
    io::{self, Read as _, Write as _},
    os::{
        fd::{AsRawFd, BorrowedFd, OwnedFd, RawFd},
        unix::{
            ffi::OsStrExt as _,
            fs::{MetadataExt as _, OpenOptionsExt as _},
        },
    },
    panic::AssertUnwindSafe,
    path::{Path, PathBuf},
    pin::pin,
    rc::Rc,
    time::Duration,
};

use futures_util::{FutureExt as _, future::select};
use glommio::{
    GlommioError,
    io::{DmaBuffer, DmaFile, OpenOptions},
};

use super::{
    Core,
    driver::Driver,
    epoll::PooledFile,
    threads::{Jobs, Steps},
};
use crate::rt::errno::is_full;
use crate::rt::slice::Slice;
use crate::rt::{
    DMA_ALIGN, DirEntry, DmaBuf, OpenMode, Space, file::too_large, task::panic_message,
};

/// An open file.
pub(in crate::rt) struct OpenFile {
    pub(in crate::rt) core: Rc<Core>,
    handle: Handle,
    path: PathBuf,
}

enum Handle {
    IoUring(DmaFile),
    Epoll(PooledFile),
}

impl Core {
    pub(in crate::rt) async fn open(
        self: &Rc<Self>,
        path: &Path,
        mode: OpenMode,
    ) -> io::Result<OpenFile> {
        self.open_by(path, path, mode).await
    }

    /// Opens the file `path` by its other name `name`.
    async fn open_by(
        self: &Rc<Self>,
        path: &Path,
        name: &Path,
        mode: OpenMode,
    ) -> io::Result<OpenFile> {
        let (core, path, name) = (Rc::clone(self), path.to_owned(), name.to_owned());
        self.finish(async move {
            let handle = match &core.driver {
                Driver::IoUring => {
                    core.disable_polling(&path, &name).await;
                    Handle::IoUring(Self::open_dma(&name, mode).await?)
                }
                Driver::Epoll(executor) => {
                    let queue = core.queue(&path, Jobs::Descriptors);
                    Handle::Epoll(PooledFile::open(executor, queue, &name, mode).await?)
                }
            };
            Ok(OpenFile { core, handle, path })
        })
        .await
    }

    async fn open_dma(path: &Path, mode: OpenMode) -> io::Result<DmaFile> {
        let options = options(mode);
        // glommio accesses the path again after opening it, and panics if it is gone.
        let dma = AssertUnwindSafe(options.dma_open(path)).catch_unwind().await;
        let dma = dma.map_err(|panic| {
            let message = panic_message(panic.as_ref());
            io::Error::other(format!("opening {} panicked: {message}", path.display()))
        })?;
        dma.map_err(cause)
    }

    pub(in crate::rt) fn copied(&self, bytes: &[u8]) -> DmaBuf {
        match self.driver {
            Driver::IoUring => self.write_once(copy(bytes)),
            Driver::Epoll(_) => {
                let mut copy = self.alloc(bytes.len().next_multiple_of(DMA_ALIGN));
                copy_padded(bytes, &mut copy);
                copy
            }
        }
    }

    /// glommio decides by the first file that it opens on a device whether the device supports
    /// polling, and decides wrongly if that file is empty. A core with other work never wants to
    /// poll. So the first file is one that cannot be read, which disables polling.
    async fn disable_polling(self: &Rc<Self>, path: &Path, name: &Path) {
        // Looking up a name may wait for the disk.
        let (queue, owned) = (self.queue(path, Jobs::Descriptors), name.to_owned());
        let Ok(Ok((device, dir))) = self.on_thread(Some(queue), move || locate(&owned)).await
        else {
            return;
        };
        if self.probed().borrow().contains(&device) {
            return;
        }
        let mut write_only = OpenOptions::new();
        write_only.write(true);
        let nameless = write_only.clone().tmpfile(true).dma_open(&dir).await;
        let probed = match nameless {
            Ok(file) => file.close().await.is_ok(),
            // Not every file system supports unnamed temporary files.
            Err(_) => {
                let probe = dir.join(format!(".probe-{}-{}", std::process::id(), self.id()));
                let named = write_only.clone().create_new(true).dma_open(&probe).await;
                let removed = self.in_pool(path, move |_| fs::remove_file(probe)).await;
                // Without a free inode, the file itself is the probe.
                let named = named.map_err(|error| is_full(&cause(error)));
                match named {
                    Err(true) => write_only.dma_open(name).await.is_ok(),
                    named => named.is_ok() && removed.is_ok(),
                }
            }
        };
        // If the directory is not writable, no probe file was opened, and glommio decides about polling by
        // itself.
        if probed {
            self.probed().borrow_mut().insert(device);
        }
    }

    pub(in crate::rt) async fn create_dir_all(self: &Rc<Self>, path: &Path) -> io::Result<()> {
        self.in_pool(path, |path| fs::create_dir_all(path)).await
    }

    pub(in crate::rt) async fn rename(self: &Rc<Self>, from: &Path, to: &Path) -> io::Result<()> {
        let to = to.to_owned();
        self.in_pool(from, move |from| fs::rename(from, to)).await
    }

    pub(in crate::rt) async fn remove_file(self: &Rc<Self>, path: &Path) -> io::Result<()> {
        self.in_pool(path, |path| fs::remove_file(path)).await
    }

    pub(in crate::rt) async fn remove_dir_all(self: &Rc<Self>, path: &Path) -> io::Result<()> {
        let steps = self.steps(path);
        self.in_pool(path, move |path| remove_tree(path, &steps)).await
    }

    pub(in crate::rt) async fn list_dir(self: &Rc<Self>, path: &Path) -> io::Result<Vec<DirEntry>> {
        let steps = self.steps(path);
        self.in_pool(path, move |path| list(path, &steps)).await
    }

    pub(in crate::rt) async fn sync_dir(self: &Rc<Self>, path: &Path) -> io::Result<()> {
        self.in_pool(path, |path| fs::File::open(path)?.sync_all()).await
    }

    pub(in crate::rt) async fn sync_file_system(self: &Rc<Self>, dir: &Path) -> io::Result<()> {
        // Open a new descriptor, so that syncfs reports the errors from now on.
        let sync = self.in_pool(dir, |dir| Ok(rustix::fs::syncfs(fs::File::open(dir)?)?));
        // The sync also writes the data of other programs, which can take minutes. That is no hang while small
        // writes get through.
        let steps = self.steps(dir);
        let probe = async {
            for _ in 0..PROBES_MAX {
                self.driver.sleep(PROBE_INTERVAL).await;
                // In the other queue, the syncs of many cores may have all threads.
                let (queue, dir) = (self.queue(dir, Jobs::Descriptors), dir.to_owned());
                drop(self.on_thread(Some(queue), move || reach_disk(&dir)).await);
                steps.note();
            }
            std::future::pending().await
        };
        select(pin!(sync), pin!(probe)).await.factor_first().0
    }

    pub(in crate::rt) async fn exists(self: &Rc<Self>, path: &Path) -> io::Result<bool> {
        self.in_pool(path, Path::try_exists).await
    }

    pub(in crate::rt) async fn read_file_then<R: Send + 'static>(
        self: &Rc<Self>,
        path: &Path,
        len_max: usize,
        decode: impl FnOnce(Vec<u8>) -> R + Send + 'static,
    ) -> io::Result<R> {
        self.in_pool(path, move |path| read_whole(path, len_max).map(decode)).await
    }

    pub(in crate::rt) async fn write_file(
        self: &Rc<Self>,
        path: &Path,
        contents: &[u8],
    ) -> io::Result<()> {
        let contents = contents.to_owned();
        self.in_pool(path, move |path| {
            let mut file = fs::File::create(path)?;
            file.write_all(&contents)?;
            file.sync_data()
        })
        .await
    }

    pub(in crate::rt) async fn space(self: &Rc<Self>, path: &Path) -> io::Result<Space> {
        self.in_pool(path, space).await
    }

    pub(in crate::rt) async fn lock_file(self: &Rc<Self>, path: &Path) -> io::Result<fs::File> {
        self.in_pool(path, lock_file).await
    }

    /// Calls `f` with `path`, on a thread of the log directory that holds it.
    pub(in crate::rt) async fn in_pool<R: Send + 'static>(
        self: &Rc<Self>,
        path: &Path,
        f: impl FnOnce(&Path) -> io::Result<R> + Send + 'static,
    ) -> io::Result<R> {
        let (queue, path) = (self.queue(path, Jobs::Blocking), path.to_owned());
        let done = self.on_thread(Some(queue), move || f(&path)).await;
        done.unwrap_or_else(|panicked| Err(io::Error::other(panicked)))
    }
}

/// The device of a file that may not exist yet, and the directory that really holds it.
fn locate(path: &Path) -> io::Result<(u64, PathBuf)> {
    let parent = path.parent().filter(|p| !p.as_os_str().is_empty());
    let real = fs::canonicalize(path).ok();
    let dir = real.as_deref().and_then(Path::parent).or(parent).unwrap_or(Path::new("."));
    Ok((fs::metadata(real.as_deref().unwrap_or(dir))?.dev(), dir.to_owned()))
}

/// Returns only if the disk under `dir` responds. A sync with nothing to write may not reach the disk.
fn reach_disk(dir: &Path) -> io::Result<()> {
    match fs::File::options().write(true).custom_flags(libc::O_TMPFILE).open(dir) {
        Ok(mut nameless) => nameless.write_all(&[0]).and_then(|()| nameless.sync_data()),
        // Not every file system supports unnamed temporary files.
        Err(_) => fs::File::open(dir)?.sync_all(),
    }
}

/// Removes the files of a directory one by one, because a large partition can take minutes.
fn remove_tree(path: &Path, steps: &Steps) -> io::Result<()> {
    if fs::symlink_metadata(path)?.is_dir() {
        for entry in fs::read_dir(path)?.flatten() {
            // The call below removes directories, and reports the errors.
            drop(fs::remove_file(entry.path()));
            steps.note();
        }
    }
    fs::remove_dir_all(path)
}

/// A lock on a file, created if need be.
pub(in crate::rt) fn lock_file(path: &Path) -> io::Result<fs::File> {
    let file = fs::File::options().create(true).truncate(false).write(true).open(path)?;
    // Use an OFD lock. Unlike `flock`, it conflicts with Java's record locks, and since it belongs
    // to the open file it also excludes a second node in this process. SAFETY: all-zero is a valid
    // `flock`: plain integers.
    let mut whole: libc::flock = unsafe { std::mem::zeroed() };
    whole.l_type = libc::F_WRLCK as libc::c_short;
    whole.l_whence = libc::SEEK_SET as libc::c_short;
    // SAFETY: the descriptor is open, and the call reads a `flock`, which is what it gets.
    let taken = unsafe { libc::fcntl(file.as_raw_fd(), libc::F_OFD_SETLK, &raw const whole) };
    if taken == 0 {
        return Ok(file);
    }
    let error = io::Error::last_os_error();
    match error.raw_os_error() {
        Some(libc::EAGAIN | libc::EACCES) => Err(io::Error::from(io::ErrorKind::WouldBlock)),
        _ => Err(error),
    }
}

impl OpenFile {
    pub(in crate::rt) fn write_at(
        self: &Rc<Self>,
        buf: Rc<DmaBuf>,
        len: usize,
        pos: u64,
    ) -> impl Future<Output = io::Result<()>> {
        self.core.finish_write(Rc::clone(self).write_whole(buf, len, pos))
    }

    pub(in crate::rt) async fn write_gathered(
        self: &Rc<Self>,
        front: Slice,
        last: Rc<DmaBuf>,
        pos: u64,
    ) -> io::Result<()> {
        let file = Rc::clone(self);
        self.core.finish(async move { file.write_both(&front, &last, pos).await }).await
    }

    async fn write_both(
        self: &Rc<Self>,
        front: &Slice,
        last: &Rc<DmaBuf>,
        pos: u64,
    ) -> io::Result<()> {
        let len = front.len() + last.len();
        let written = match (&self.handle, last.device(last.len())) {
            (Handle::IoUring(dma), Some(last)) => super::gather::write(dma, front, last, pos).await,
            (Handle::IoUring(_), None) => Ok(0),
            (Handle::Epoll(file), _) => {
                file.write_at(Some(front.clone()), last, 0..last.len(), pos).await
            }
        };
        match written {
            Ok(count) if count == len => return Ok(()),
            Err(e) if !is_transient(&e) => return Err(e),
            _ => {}
        }
        // A short write is rare, so all is written again, from one buffer.
        let mut whole = self.core.alloc(len);
        whole[..front.len()].copy_from_slice(front);
        whole[front.len()..].copy_from_slice(last);
        Box::pin(Rc::clone(self).write_whole(Rc::new(whole), len, pos)).await
    }

    async fn write_whole(self: Rc<Self>, buf: Rc<DmaBuf>, len: usize, pos: u64) -> io::Result<()> {
        let mut done = 0;
        // A write may be short. The next attempt then reports the reason.
        while done < len {
            let at = pos + done as u64;
            let written = match &self.handle {
                Handle::IoUring(dma) => match buf.device(len) {
                    Some(whole) if done == 0 => dma.write_rc_at(Rc::clone(whole), at).await,
                    _ => dma.write_at(copy(&buf[done..len]), at).await,
                }
                .map_err(cause),
                Handle::Epoll(file) => file.write_at(None, &buf, done..len, at).await,
            };
            match written {
                Ok(0) => return Err(io::Error::from(io::ErrorKind::WriteZero)),
                // After a short write, count only whole blocks. The rest is written again, because direct I/O
                // must be aligned.
                Ok(n) => match n - n % DMA_ALIGN {
                    0 => return Err(io::Error::from(io::ErrorKind::WriteZero)),
                    blocks => done += blocks,
                },
                Err(e) if is_transient(&e) => {}
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    pub(in crate::rt) async fn read_at(
        self: &Rc<Self>,
        pos: u64,
        len: usize,
    ) -> io::Result<DmaBuf> {
        let file = Rc::clone(self);
        self.core.finish(async move { file.read_whole(pos, len).await }).await
    }

    async fn read_whole(&self, pos: u64, len: usize) -> io::Result<DmaBuf> {
        let mut buf = self.read_some(pos, len).await?;
        let mut done = buf.len();
        if self.is_complete(pos, done, len)? {
            return Ok(buf);
        }
        // The read was short before the end of the file, which is very rare.
        let mut whole = self.core.alloc(len);
        loop {
            whole[done - buf.len()..done].copy_from_slice(&buf);
            if buf.is_empty() || self.is_complete(pos, done, len)? {
                whole.truncate(done);
                return Ok(whole);
            }
            buf = self.read_some(pos + done as u64, len - done).await?;
            done += buf.len();
        }
    }

    /// Whether a read is complete. Only the end of the file can make its length unaligned.
    fn is_complete(&self, pos: u64, done: usize, len: usize) -> io::Result<bool> {
        let all = done == len || !done.is_multiple_of(DMA_ALIGN);
        Ok(all || pos + done as u64 >= self.len()?)
    }

    async fn read_some(&self, pos: u64, len: usize) -> io::Result<DmaBuf> {
        loop {
            let read = match &self.handle {
                // Use the aligned read, because glommio's unaligned one returns garbage at the end of a
                // file.
                Handle::IoUring(dma) => {
                    let read = dma.read_at_aligned(pos, len).await.map_err(cause);
                    read.map(|read| self.core.buffer_of(read, len))
                }
                Handle::Epoll(file) => file.read_at(self.core.alloc(len), pos).await,
            };
            match read {
                Err(e) if is_transient(&e) => {}
                read => return read,
            }
        }
    }

    pub(in crate::rt) async fn sync(self: &Rc<Self>) -> io::Result<()> {
        let file = Rc::clone(self);
        let sync = async move {
            match &file.handle {
                Handle::IoUring(dma) => dma.fdatasync().await.map_err(cause),
                Handle::Epoll(file) => file.sync().await,
            }
        };
        self.core.finish(sync).await
    }

    pub(in crate::rt) async fn allocate(self: &Rc<Self>, len: u64) -> io::Result<()> {
        if self.len()? >= len {
            return Ok(());
        }
        let file = Rc::clone(self);
        let allocate = async move {
            match &file.handle {
                Handle::IoUring(dma) => dma.pre_allocate(len, false).await.map_err(cause),
                Handle::Epoll(file) => file.allocate(len).await,
            }
        };
        self.core.finish(allocate).await
    }

    /// Reopens the file with `O_DSYNC`. It goes through the descriptor, because the path may name
    /// another file by now.
    pub(in crate::rt) async fn write_through(&self) -> io::Result<Self> {
        let descriptor = PathBuf::from(format!("/proc/self/fd/{}", self.fd()));
        self.core.open_by(&self.path, &descriptor, OpenMode::WriteThrough).await
    }

    /// Truncates through a duplicated descriptor, because glommio's pool would not notice if the
    /// file was closed meanwhile.
    pub(in crate::rt) async fn truncate(&self, len: u64) -> io::Result<()> {
        let fd = self.duplicate()?;
        self.core.in_pool(&self.path, move |_| fs::File::from(fd).set_len(len)).await
    }

    pub(in crate::rt) fn len(&self) -> io::Result<u64> {
        Ok(u64::try_from(self.stat()?.st_size).unwrap_or(0))
    }

    pub(super) fn device(&self) -> io::Result<u64> {
        Ok(self.stat()?.st_dev)
    }

    pub(in crate::rt) fn modified_ms(&self) -> io::Result<i64> {
        let stat = self.stat()?;
        Ok(stat.st_mtime * 1_000 + stat.st_mtime_nsec / 1_000_000)
    }

    /// Uses the descriptor and not the path, because the file may have been renamed or removed.
    fn stat(&self) -> io::Result<libc::stat64> {
        // SAFETY: `stat` is plain data for the kernel to fill, for which all zeros is a value, and
        // the descriptor is open.
        let (result, stat) = unsafe {
            let mut stat = std::mem::zeroed::<libc::stat64>();
            (libc::fstat64(self.fd(), &raw mut stat), stat)
        };
        match result {
            0 => Ok(stat),
            _ => Err(io::Error::last_os_error()),
        }
    }

    /// Closes the file. The last close of a removed file frees its blocks, which is slow, so it
    /// runs in the blocking pool.
    pub(in crate::rt) async fn close(self) -> io::Result<()> {
        let last = self.duplicate()?;
        let Self { core, handle, path } = self;
        let pool = Rc::clone(&core);
        core.finish(async move {
            let closed = match handle {
                Handle::IoUring(dma) => dma.close().await.map_err(cause),
                Handle::Epoll(file) => {
                    file.close();
                    Ok(())
                }
            };
            pool.in_pool(&path, move |_| close(last)).await.and(closed)
        })
        .await
    }

    fn fd(&self) -> RawFd {
        match &self.handle {
            Handle::IoUring(dma) => dma.as_raw_fd(),
            Handle::Epoll(file) => file.as_raw_fd(),
        }
    }

    fn duplicate(&self) -> io::Result<OwnedFd> {
        // SAFETY: the descriptor is open while `self.handle` lives, which outlives this borrow.
        unsafe { BorrowedFd::borrow_raw(self.fd()) }.try_clone_to_owned()
    }
}

impl fmt::Debug for OpenFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.path.display())
    }
}

/// Copies `bytes` into a buffer padded with zeros to whole blocks. glommio has a buddy allocator,
/// so the requested size is a power of two.
fn copy(bytes: &[u8]) -> DmaBuffer {
    let len = bytes.len().next_multiple_of(DMA_ALIGN);
    let mut copy = glommio::allocate_dma_buffer(len.next_power_of_two());
    copy.trim_to_size(len);
    copy_padded(bytes, copy.as_bytes_mut());
    copy
}

fn copy_padded(bytes: &[u8], to: &mut [u8]) {
    let (data, padding) = to.split_at_mut(bytes.len());
    data.copy_from_slice(bytes);
    padding.fill(0);
}

/// Extracts the system error from a glommio error.
pub(super) fn cause(e: GlommioError<()>) -> io::Error {
    match e {
        GlommioError::IoError(e) | GlommioError::EnhancedIoError { source: e, .. } => e,
        other => other.into(),
    }
}

fn is_transient(e: &io::Error) -> bool {
    matches!(e.kind(), io::ErrorKind::Interrupted | io::ErrorKind::WouldBlock)
}

fn options(mode: OpenMode) -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).write(mode != OpenMode::Read);
    options.create(mode == OpenMode::Create).create_new(mode == OpenMode::CreateNew);
    if mode == OpenMode::WriteThrough {
        options.custom_flags(libc::O_DSYNC);
    }
    options
}

pub(super) fn list(path: &Path, steps: &Steps) -> io::Result<Vec<DirEntry>> {
    let mut entries = Vec::new();
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        steps.note();
        let metadata = match entry.metadata() {
            Ok(metadata) => metadata,
            // The entry was removed meanwhile.
            Err(e) if e.kind() == io::ErrorKind::NotFound => continue,
            Err(e) => return Err(e),
        };
        let is_dir = metadata.is_dir();
        let len = if is_dir { 0 } else { metadata.len() };
        entries.push(DirEntry { name: entry.file_name(), is_dir, len });
    }
    entries.sort();
    Ok(entries)
}

pub(super) fn read_whole(path: &Path, len_max: usize) -> io::Result<Vec<u8>> {
    let file = fs::File::open(path)?;
    let mut contents = Vec::new();
    file.take(len_max as u64 + 1).read_to_end(&mut contents)?;
    if contents.len() > len_max {
        let len = fs::metadata(path).map_or(contents.len() as u64, |m| m.len());
        return Err(too_large(path, len, len_max));
    }
    Ok(contents)
}

fn space(path: &Path) -> io::Result<Space> {
    let path = std::ffi::CString::new(path.as_os_str().as_bytes())?;
    // SAFETY: `path` is a C string, and `stat` is plain data for the kernel to fill, for which all
    // zeros is a value.
    let (result, stat) = unsafe {
        let mut stat = std::mem::zeroed::<libc::statvfs64>();
        (libc::statvfs64(path.as_ptr(), &raw mut stat), stat)
    };
    if result != 0 {
        return Err(io::Error::last_os_error());
    }
    let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
    // A file system without a limit, such as btrfs, reports no inodes at all. A roll takes up to eight.
    let lacks_inodes = stat.f_files > 0 && stat.f_favail < 8;
    Ok(Space { free_bytes: bytes(stat.f_bavail), total_bytes: bytes(stat.f_blocks), lacks_inodes })
}

fn close(fd: OwnedFd) -> io::Result<()> {
    use std::os::fd::IntoRawFd as _;
    // SAFETY: the descriptor was ours and is not used again. Linux releases it also on an error.
    match unsafe { libc::close(fd.into_raw_fd()) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// How often a long sync of a file system checks that the disk responds, and for how long: ten minutes.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
const PROBES_MAX: usize = 1200;
