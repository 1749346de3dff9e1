//! Files whose reads, writes and syncs are made by a pool's threads, without a copy.

use std::{
    fs, io,
    mem::ManuallyDrop,
    ops::Range,
    os::{
        fd::{AsRawFd, RawFd},
        unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _},
    },
    path::Path,
    ptr::NonNull,
    rc::Rc,
    sync::Arc,
};

use async_task::Task;
use rustix::{
    fs::{FallocateFlags, OFlags, fallocate, fcntl_getfl, fcntl_setfl},
    io::{Errno, pwritev, retry_on_intr},
};

use super::Executor;
use crate::rt::real::pool::{Calls, Pool, Queue};
use crate::rt::slice::Slice;
use crate::rt::{DmaBuf, OpenMode};

pub(in crate::rt::real) struct PooledFile {
    /// `None` only while the file is being closed.
    file: Option<Arc<fs::File>>,
    reads: Arc<Pool>,
    writes: Arc<Pool>,
    descriptors: Queue,
}

/// Bytes of a buffer that stays on its core while a pool's thread uses them.
struct Bytes(NonNull<[u8]>);

// SAFETY: this is only an address. Each use explains why the bytes may be accessed.
unsafe impl Send for Bytes {}

impl Bytes {
    fn into_inner(self) -> NonNull<[u8]> {
        self.0
    }
}

impl PooledFile {
    pub(in crate::rt::real) async fn open(
        executor: &Executor,
        descriptors: Queue,
        path: &Path,
        mode: OpenMode,
    ) -> io::Result<Self> {
        let path = path.to_owned();
        let (file, device) = descriptors.run(move || open_direct(&path, mode)).await?;
        let writes =
            if mode == OpenMode::WriteThrough { Calls::DurableWrites } else { Calls::Writes };
        let [reads, writes] = [Calls::Reads, writes].map(|it| executor.pools.of_device(device, it));
        Ok(Self { file: Some(Arc::new(file)), reads, writes, descriptors })
    }

    /// Makes one write of `front` and then a part of `buf`, which may be short.
    pub(in crate::rt::real) async fn write_at(
        &self,
        front: Option<Slice>,
        buf: &Rc<DmaBuf>,
        part: Range<usize>,
        pos: u64,
    ) -> io::Result<usize> {
        let bytes = Bytes(NonNull::from(&buf[part]));
        let held = ManuallyDrop::new(Rc::clone(buf));
        let write = self.call(&self.writes, move |file| {
            // SAFETY: `held` keeps the buffer alive and shared until the call has returned, and for ever if
            // this future is dropped before.
            let bytes = unsafe { bytes.into_inner().as_ref() };
            match &front {
                None => file.write_at(bytes, pos),
                Some(front) => Ok(pwritev(file, &[&front[..], bytes].map(io::IoSlice::new), pos)?),
            }
        });
        let written = write.await;
        drop(ManuallyDrop::into_inner(held));
        written
    }

    /// Makes one read into `buf`, and truncates `buf` to the bytes read.
    pub(in crate::rt::real) async fn read_at(&self, buf: DmaBuf, pos: u64) -> io::Result<DmaBuf> {
        let mut held = ManuallyDrop::new(buf);
        let bytes = Bytes(NonNull::from(&mut held[..]));
        let read = self.call(&self.reads, move |file| {
            // SAFETY: nothing else uses or frees the buffer until the call has returned. It is leaked if this
            // future is dropped before.
            file.read_at(unsafe { bytes.into_inner().as_mut() }, pos)
        });
        let len = read.await;
        let mut buf = ManuallyDrop::into_inner(held);
        buf.truncate(len?);
        Ok(buf)
    }

    pub(in crate::rt::real) async fn sync(&self) -> io::Result<()> {
        self.call(&self.writes, fs::File::sync_data).await
    }

    pub(in crate::rt::real) async fn allocate(&self, len: u64) -> io::Result<()> {
        let flags = FallocateFlags::empty();
        Ok(self
            .call(&self.writes, move |file| retry_on_intr(|| fallocate(file, flags, 0, len)))
            .await?)
    }

    /// Closes the file on this thread, which is quick while the caller holds a duplicate.
    pub(in crate::rt::real) fn close(mut self) {
        self.file = None;
    }

    fn call<R: Send + 'static>(
        &self,
        pool: &Arc<Pool>,
        call: impl FnOnce(&fs::File) -> R + Send + 'static,
    ) -> Task<R> {
        let file = Arc::clone(self.file());
        pool.run(move || call(&file))
    }

    fn file(&self) -> &Arc<fs::File> {
        self.file.as_ref().expect("a closed file is not used")
    }
}

impl AsRawFd for PooledFile {
    fn as_raw_fd(&self) -> RawFd {
        self.file().as_raw_fd()
    }
}

impl Drop for PooledFile {
    fn drop(&mut self) {
        // The last close of a removed file frees its blocks, which is too slow for a core.
        if let Some(file) = self.file.take() {
            self.descriptors.run(move || drop(file)).detach();
        }
    }
}

/// Opens a file for direct I/O, and returns it with its device.
fn open_direct(path: &Path, mode: OpenMode) -> io::Result<(fs::File, u64)> {
    let file = fs::File::options()
        .read(true)
        .write(mode != OpenMode::Read)
        .create(mode == OpenMode::Create)
        .create_new(mode == OpenMode::CreateNew)
        .truncate(false)
        .custom_flags(if mode == OpenMode::WriteThrough { libc::O_DSYNC } else { 0 })
        .open(path)?;
    match fcntl_setfl(&file, fcntl_getfl(&file)? | OFlags::DIRECT) {
        // A file system without direct I/O uses the page cache. Syncs and O_DSYNC promise the same there.
        Ok(()) | Err(Errno::INVAL) => {}
        Err(error) => return Err(error.into()),
    }
    let device = file.metadata()?.dev();
    Ok((file, device))
}
