//! The connections of one core, and the memory that they share.

use std::cell::RefCell;
use std::ops::Deref;
use std::rc::{Rc, Weak};

use engine::buf::FramePool;
use engine::waiters::Waiters;
use slab::Slab;

use super::Conn;
use super::budget::{Budget, Pinned, Working};
use super::fetch_watches::WatchViews;
use super::read::{Memory, ShortFrames};
use super::slots::ConnectionSlots;
use super::socket::TlsBuffer;
use super::watch::Watch;
use super::writers::Writers;
use crate::core::{Core, size};

/// A core with the state of its connections.
pub struct ConnCore {
    base: Rc<Core>,
    /// Memory for what sockets receive.
    pub memory: Rc<Memory>,
    /// Memory for requests while they are served, and for responses until they are sent.
    pub working: Working,
    /// The same two budgets for Produce requests. These wait for the followers, whose fetches must
    /// therefore not need the same memory.
    pub serving_produce: Rc<Budget>,
    pub working_produce: Working,
    /// Cache memory that responses pin until they are sent.
    pub pinned: Pinned,
    /// Cache memory that responses to followers pin. Separate, so that slow consumers cannot push
    /// followers out of the ISR.
    pub pinned_by_replicas: Pinned,
    /// One ticket, for which connections with a long backlog of requests queue.
    pub turn: Rc<Budget>,
    /// Buffers for responses.
    pub writers: Writers,
    /// The buffer that the TLS records of all connections pass through.
    pub tls_buffer: TlsBuffer,
    /// The timeout state of each connection of this core, which `sweep` checks every second.
    pub watches: RefCell<Slab<Rc<Watch>>>,
    /// Woken when a connection leaves `watches`.
    pub closed: Waiters,
    /// The connections of this core, for DescribeFacts.
    pub open: RefCell<Slab<Weak<Conn>>>,
    /// What this core's connections know from their fetch watches.
    pub fetch_views: WatchViews,
    /// Core 0's count of all connections.
    pub slots: ConnectionSlots,
}

impl ConnCore {
    pub fn new(base: &Rc<Core>) -> Rc<Self> {
        let node = &base.node;
        let share = node.config.core_memory(node.cores);
        let of_node = node.config.node_memory();
        let frame_bytes_max = size(node.config.socket_request_max_bytes);
        let memory = Memory {
            short_frames: ShortFrames::default(),
            pool: FramePool::new(size(share.frames_kept)),
            filling: Budget::new(part(FILLING_BYTES, node.cores)),
            serving: Budget::new(part(SERVING_BYTES, node.cores)),
            probing: Budget::new(part(PROBING_BYTES, node.cores)),
            large: Budget::new(size(of_node.requests) / node.cores),
            frame_bytes_max,
        };
        Rc::new(Self {
            base: Rc::clone(base),
            memory: Rc::new(memory),
            working: Working::new(part(WORKING_BYTES, node.cores)),
            serving_produce: Budget::new(part(SERVING_BYTES, node.cores)),
            working_produce: Working::new(part(WORKING_BYTES, node.cores)),
            pinned: Pinned::new(
                size(of_node.pinned) / node.cores,
                size(of_node.pinned_by_connection),
            ),
            pinned_by_replicas: Pinned::new(part(SERVING_BYTES, node.cores), REPLICA_RESPONSE_MAX),
            turn: Budget::new(1),
            writers: Writers::default(),
            tls_buffer: TlsBuffer::default(),
            watches: RefCell::default(),
            closed: Waiters::default(),
            open: RefCell::default(),
            fetch_views: WatchViews::default(),
            slots: ConnectionSlots::new(node.cores),
        })
    }

    /// Starts to drain: every connection closes once it has responded to the requests it has
    /// received.
    pub fn start_draining(&self) {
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

/// One core's share of a node-wide budget, with a minimum that lets it do its work.
fn part(bytes: usize, cores: usize) -> usize {
    (bytes / cores).clamp(bytes / PARTS_MAX, bytes / 2)
}

/// Beyond this many cores the shares stop shrinking, so more cores use more memory.
const PARTS_MAX: usize = 16;
/// Over all cores: buffers for small frames being received, enough for 8192 partial requests of a
/// page each.
const FILLING_BYTES: usize = 32 << 20;
/// Over all cores: memory for small requests that are being served.
const SERVING_BYTES: usize = 64 << 20;
/// Over all cores: buffers for the first 64 KiB of large frames, enough for 128 at a time.
const PROBING_BYTES: usize = 8 << 20;
/// Over all cores: working memory for requests and their responses.
const WORKING_BYTES: usize = 48 << 20;
/// The largest response to one follower: Kafka's `replica.fetch.response.max.bytes`.
const REPLICA_RESPONSE_MAX: usize = 10 << 20;
