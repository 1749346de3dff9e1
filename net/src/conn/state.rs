//! The connections of one core, and the memory that they share.

use std::cell::RefCell;
use std::ops::Deref;
use std::rc::Rc;

use engine::buf::FramePool;
use slab::Slab;

use super::budget::{Budget, Pinned, Working};
use super::read::Memory;
use super::slots::ConnectionSlots;
use super::watch::Watch;
use super::writers::Writers;
use crate::core::{Core, size};

/// A core with the state of its connections.
pub(crate) struct ConnCore {
    base: Rc<Core>,
    /// Memory for what sockets receive.
    pub(crate) memory: Rc<Memory>,
    /// Memory that requests take while they are worked on, and answers until they are sent.
    pub(crate) working: Working,
    /// Memory of caches that answers keep until they are sent.
    pub(crate) pinned: Pinned,
    /// The same for replicas: slow consumers must not push them out of in-sync sets.
    pub(crate) pinned_by_replicas: Pinned,
    /// Buffers for answers.
    pub(crate) writers: Writers,
    /// The connections of this core, for its sweep.
    pub(crate) watches: RefCell<Slab<Rc<Watch>>>,
    /// Core 0's count of all connections.
    pub(crate) slots: ConnectionSlots,
}

impl ConnCore {
    pub(crate) fn new(base: &Rc<Core>) -> Rc<Self> {
        let node = &base.node;
        let share = node.config.core_memory(node.cores);
        let frame_bytes_max = size(node.config.socket_request_max_bytes);
        let memory = Memory {
            pool: FramePool::new(part(FRAMES_KEPT, node.cores)),
            filling: Budget::new(part(FILLING_BYTES, node.cores)),
            serving: Budget::new(part(SERVING_BYTES, node.cores)),
            probing: Budget::new(part(PROBING_BYTES, node.cores)),
            large: Budget::new(size(share.requests)),
            frame_bytes_max,
        };
        Rc::new(Self {
            base: Rc::clone(base),
            memory: Rc::new(memory),
            working: Working::new(part(WORKING_BYTES, node.cores)),
            pinned: Pinned::new(size(share.pinned), size(share.pinned_by_connection)),
            pinned_by_replicas: Pinned::new(part(REPLICA_BYTES, node.cores), REPLICA_RESPONSE_MAX),
            writers: Writers::default(),
            watches: RefCell::default(),
            slots: ConnectionSlots::new(node.cores),
        })
    }

    /// Starts to drain: every connection ends once it has answered what it has received.
    pub(crate) fn start_draining(&self) {
        self.set_draining();
        let conns: Vec<_> =
            self.watches.borrow().iter().map(|(_, watch)| Rc::clone(watch)).collect();
        conns.iter().for_each(|watch| watch.wake());
    }
}

impl Deref for ConnCore {
    type Target = Rc<Core>;

    fn deref(&self) -> &Rc<Core> {
        &self.base
    }
}

/// A core's part of what all cores share, but enough to do its work.
fn part(bytes: usize, cores: usize) -> usize {
    (bytes / cores).clamp(bytes / PARTS_MAX, bytes / 2)
}

/// From here on more cores mean more memory.
const PARTS_MAX: usize = 16;
/// Over all cores: frame buffers kept for reuse, enough for a few producers' pipelines of 1 MiB.
const FRAMES_KEPT: usize = 16 << 20;
/// Buffers of small frames being received: 8192 half-sent requests of a page each.
const FILLING_BYTES: usize = 32 << 20;
/// Small requests in service.
const SERVING_BYTES: usize = 64 << 20;
/// First 64 KiB of large frames: 128 of them prove themselves at a time.
const PROBING_BYTES: usize = 8 << 20;
/// What requests become while they are worked on, and answers.
const WORKING_BYTES: usize = 48 << 20;
/// Caches that answers to replicas keep; only where there are any.
const REPLICA_BYTES: usize = 64 << 20;
/// What one replica gets at a time: Kafka's `replica.fetch.response.max.bytes`.
const REPLICA_RESPONSE_MAX: usize = 10 << 20;
