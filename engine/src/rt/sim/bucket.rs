//! The simulated object store: one bucket for the world, which outlives all nodes.
//!
//! A request takes effect when it arrives, even if its sender has crashed meanwhile. Uploads behave as in
//! MinIO, except that parts may be small.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::rc::Rc;
use std::time::Duration;

use super::{Core, Later, NodeId, Shared, World};
use crate::ids::CoreId;
use crate::rt::slice::Slice;
use crate::rt::store::{Action, Listing, Object, Request, Response, StoreError, StoreErrorKind};

/// A handle for inspecting the bucket and for injecting faults.
#[derive(Clone)]
pub struct Bucket(Rc<Shared>);

/// How the bucket responds. The `f64`s are probabilities for each request.
#[derive(Clone, Debug)]
pub struct BucketOptions {
    /// The shortest time from a request to its response.
    pub delay: Duration,
    /// A request takes up to this much longer.
    pub jitter: Duration,
    /// The speed of one request's body.
    pub bytes_per_second: u64,
    /// The request is throttled or breaks, and has no effect.
    pub fails_before: f64,
    /// The request takes effect, and its response is lost.
    pub fails_after: f64,
    /// The request fails, and takes effect up to `late_by` afterwards.
    pub lands_late: f64,
    pub late_by: Duration,
    /// A download lacks its end.
    pub cuts: f64,
    /// A download has a flipped bit.
    pub flips: f64,
    /// Only downloads of keys with this ending are cut or flipped.
    pub damages_only: &'static str,
    /// Every request fails in this way, as in an outage or with wrong keys.
    pub outage: Option<StoreErrorKind>,
}

/// What [`Bucket::observe`] is notified of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketStep {
    /// A node sends the request.
    Sent,
    /// The request is about to take effect.
    Arrived,
}

type Observer = Rc<dyn Fn(NodeId, BucketStep, &Request)>;

#[derive(Default)]
pub(super) struct State {
    options: BucketOptions,
    objects: BTreeMap<String, Stored>,
    /// The open uploads by key and id, with their parts by index.
    uploads: BTreeMap<(String, String), BTreeMap<usize, Part>>,
    next_id: u64,
    /// The nodes that cannot reach the bucket.
    cut_off: BTreeSet<NodeId>,
    /// The nodes that see only one folder of the bucket.
    folders: BTreeMap<NodeId, String>,
    requests: BTreeMap<&'static str, u64>,
    downloaded_bytes: u64,
    /// The sizes of each core's open requests for records.
    open: BTreeMap<(NodeId, CoreId), Vec<u64>>,
    peak_bytes: u64,
    changed: Vec<String>,
    pub(super) observer: Option<Observer>,
}

/// The objects of a bucket at one moment.
#[derive(Clone)]
pub struct BucketCopy(BTreeMap<String, Stored>);

#[derive(Clone)]
struct Stored {
    bytes: Rc<[u8]>,
    modified_ms: i64,
}

struct Part {
    position: u64,
    bytes: Vec<u8>,
}

/// Counts a request's bytes until it is dropped.
struct Open<'a>(&'a Core, u64);

impl World {
    /// The world's object store.
    #[must_use]
    pub fn bucket(&self) -> Bucket {
        Bucket(Rc::clone(&self.shared))
    }
}

impl Bucket {
    /// Changes speed and faults for the requests that are sent from now on.
    pub fn set(&self, change: impl FnOnce(&mut BucketOptions)) {
        change(&mut self.0.bucket.borrow_mut().options);
    }

    /// Lets all requests of one node fail until [`Bucket::heal`].
    pub fn cut_off(&self, node: NodeId) {
        self.0.bucket.borrow_mut().cut_off.insert(node);
    }

    /// Gives one node a store of its own under the same name, as a wrong mount does: the objects whose keys
    /// begin with `folder`. An empty `folder` undoes that.
    pub fn mount(&self, node: NodeId, folder: &str) {
        self.0.bucket.borrow_mut().folders.insert(node, folder.to_owned());
    }

    /// Ends all faults, and restores the default speed.
    pub fn heal(&self) {
        let mut state = self.0.bucket.borrow_mut();
        state.options = BucketOptions::default();
        state.cut_off.clear();
    }

    /// The keys of all objects, in order.
    #[must_use]
    pub fn keys(&self) -> Vec<String> {
        self.0.bucket.borrow().objects.keys().cloned().collect()
    }

    /// An object's bytes.
    #[must_use]
    pub fn object(&self, key: &str) -> Option<Rc<[u8]>> {
        self.0.bucket.borrow().objects.get(key).map(|it| Rc::clone(&it.bytes))
    }

    /// Creates or replaces an object without a request.
    pub fn insert(&self, key: &str, bytes: &[u8]) {
        let stored = Stored { bytes: bytes.into(), modified_ms: self.0.bucket_ms() };
        self.0.bucket.borrow_mut().objects.insert(key.to_owned(), stored);
    }

    /// Copies all objects, with their times.
    #[must_use]
    pub fn copy(&self) -> BucketCopy {
        BucketCopy(self.0.bucket.borrow().objects.clone())
    }

    /// Replaces all objects by those of a copy, which may come from another world.
    pub fn load(&self, copy: BucketCopy) {
        self.0.bucket.borrow_mut().objects = copy.0;
    }

    /// Deletes an object without a request, and returns whether it existed.
    pub fn remove(&self, key: &str) -> bool {
        self.0.bucket.borrow_mut().objects.remove(key).is_some()
    }

    /// The key and the number of parts of each open upload.
    #[must_use]
    pub fn open_uploads(&self) -> Vec<(String, usize)> {
        let state = self.0.bucket.borrow();
        state.uploads.iter().map(|((key, _), parts)| (key.clone(), parts.len())).collect()
    }

    /// The requests sent so far by one method of the store, such as `"get"`.
    #[must_use]
    pub fn requests(&self, method: &str) -> u64 {
        self.0.bucket.borrow().requests.get(method).copied().unwrap_or(0)
    }

    /// The bytes that gets have returned so far.
    #[must_use]
    pub fn downloaded_bytes(&self) -> u64 {
        self.0.bucket.borrow().downloaded_bytes
    }

    /// The most bytes of `.log` objects that one core has had in open requests. Its largest request does not
    /// count, because a single one may exceed any budget.
    #[must_use]
    pub fn peak_bytes(&self) -> u64 {
        self.0.bucket.borrow().peak_bytes
    }

    /// The keys of the objects that a request has replaced with other bytes.
    #[must_use]
    pub fn changed(&self) -> Vec<String> {
        self.0.bucket.borrow().changed.clone()
    }

    /// Calls `observer` for every request.
    pub fn observe(&self, observer: impl Fn(NodeId, BucketStep, &Request) + 'static) {
        self.0.bucket.borrow_mut().observer = Some(Rc::new(observer));
    }
}

impl Core {
    pub(in crate::rt) async fn call_bucket(
        self: &Rc<Self>,
        request: Request,
    ) -> Result<Response, StoreError> {
        let (shared, node) = (&self.shared, self.node());
        shared.notify(node, BucketStep::Sent, &request);
        let _open = request.key.ends_with(".log").then(|| Open::new(self, &request.action));
        let (options, outage) = {
            let mut state = shared.bucket.borrow_mut();
            *state.requests.entry(request.action.name()).or_default() += 1;
            let cut_off = state.cut_off.contains(&node).then_some(StoreErrorKind::Transient);
            (state.options.clone(), state.options.outage.or(cut_off))
        };
        let chance = |p| self.random(|rng| rng.chance(p));
        let up_to = |most: Duration| {
            let nanos = u64::try_from(most.as_nanos()).unwrap_or(u64::MAX);
            Duration::from_nanos(self.random(|rng| rng.below(nanos)))
        };
        let one_way = |bytes: usize| {
            let transfer = bytes as f64 / options.bytes_per_second as f64;
            (options.delay + up_to(options.jitter)) / 2 + Duration::from_secs_f64(transfer)
        };
        let key = request.key.clone();
        let failure = |kind, why| Err(StoreError::new(kind, format!("{key}: simulated {why}")));
        let there = one_way(match &request.action {
            Action::Put { body } | Action::PutPart { body, .. } => {
                body.iter().map(|it| it.len()).sum()
            }
            _ => 0,
        });
        if outage.is_some() || chance(options.fails_before) {
            self.timer(self.now() + there * 2).await;
            return failure(outage.unwrap_or(StoreErrorKind::Transient), "failure of the store");
        }
        let is_late = chance(options.lands_late);
        let arrival =
            self.now() + there + if is_late { up_to(options.late_by) } else { Duration::ZERO };
        let ((later, deliver), world, faults) = (Later::new(), Rc::clone(shared), options.clone());
        shared.sched.call_at(arrival, move || deliver(world.reach_bucket(node, request, &faults)));
        if is_late {
            self.timer(self.now() + there).await;
            return failure(StoreErrorKind::Transient, "timeout");
        }
        let outcome = later.await;
        let back = one_way(if let Ok(Response::Bytes(bytes)) = &outcome { bytes.len() } else { 0 });
        self.timer(self.now() + back).await;
        match chance(options.fails_after) {
            true => failure(StoreErrorKind::Transient, "loss of the response"),
            false => outcome,
        }
    }
}

impl<'a> Open<'a> {
    fn new(core: &'a Core, action: &Action) -> Self {
        let bytes = match action {
            Action::Put { body } | Action::PutPart { body, .. } => {
                body.iter().map(|it| it.len() as u64).sum()
            }
            Action::Get { range, .. } => range.end - range.start,
            _ => 0,
        };
        let state = &mut *core.shared.bucket.borrow_mut();
        let sizes = state.open.entry((core.node(), core.id)).or_default();
        sizes.insert(sizes.partition_point(|it| *it > bytes), bytes);
        state.peak_bytes = state.peak_bytes.max(sizes[1..].iter().sum());
        Self(core, bytes)
    }
}

impl Drop for Open<'_> {
    fn drop(&mut self) {
        let mut state = self.0.shared.bucket.borrow_mut();
        let sizes = state.open.entry((self.0.node(), self.0.id)).or_default();
        sizes.remove(sizes.partition_point(|it| *it > self.1));
    }
}

impl Shared {
    fn notify(&self, node: NodeId, step: BucketStep, request: &Request) {
        let observer = self.bucket.borrow().observer.clone();
        observer.inspect(|observer| observer(node, step, request));
    }

    /// The store's own clock.
    fn bucket_ms(&self) -> i64 {
        let since_start = i64::try_from(self.sched.now().as_nanos() / 1_000_000).unwrap_or(0);
        self.options.wall_start_ms + since_start
    }

    fn reach_bucket(
        &self,
        node: NodeId,
        request: Request,
        faults: &BucketOptions,
    ) -> Result<Response, StoreError> {
        self.notify(node, BucketStep::Arrived, &request);
        let Request { key, action, .. } = request;
        let mut state = self.bucket.borrow_mut();
        let folder = state.folders.get(&node).cloned().unwrap_or_default();
        let key = format!("{folder}{key}");
        let missing = || StoreError::new(StoreErrorKind::NotFound, format!("{key}: not found"));
        let joined = |body: Vec<Slice>| body.iter().map(|it| &**it).collect::<Vec<_>>().concat();
        match action {
            Action::Put { body } => state.store(&key, &joined(body), self.bucket_ms()),
            Action::BeginUpload => {
                state.next_id += 1;
                let id = format!("upload-{}", state.next_id);
                state.uploads.insert((key.clone(), id.clone()), BTreeMap::new());
                return Ok(Response::Id(id));
            }
            Action::PutPart { upload, index, position, body } => {
                let parts = state.uploads.get_mut(&(key.clone(), upload)).ok_or_else(missing)?;
                parts.insert(index, Part { position, bytes: joined(body) });
                return Ok(Response::Id(format!("part-{index}")));
            }
            Action::CompleteUpload { upload, parts } => {
                let upload = (key.clone(), upload);
                let bytes = assemble(state.uploads.get(&upload).ok_or_else(missing)?, &parts)?;
                state.uploads.remove(&upload);
                state.store(&key, &bytes, self.bucket_ms());
            }
            Action::AbortUpload { upload } => drop(state.uploads.remove(&(key.clone(), upload))),
            Action::Get { range, then } => {
                let whole = &state.objects.get(&key).ok_or_else(missing)?.bytes;
                let within = |at: u64| whole.len().min(usize::try_from(at).unwrap_or(usize::MAX));
                let mut bytes = whole[within(range.start)..within(range.end)].to_vec();
                state.downloaded_bytes += bytes.len() as u64;
                if key.ends_with(faults.damages_only) && !bytes.is_empty() {
                    self.damage(&mut bytes, faults);
                }
                return then.apply(&key, bytes);
            }
            Action::Head => {
                let stored = state.objects.get(&key).ok_or_else(missing)?;
                return Ok(Response::Size(stored.bytes.len() as u64));
            }
            Action::Delete => drop(state.objects.remove(&key)),
            Action::List { after } => {
                let mut listing = state.list(&key, after.map(|after| format!("{folder}{after}")));
                listing.objects.iter_mut().for_each(|it| it.key.replace_range(..folder.len(), ""));
                return Ok(Response::Listing(listing));
            }
        }
        Ok(Response::Done)
    }

    fn damage(&self, bytes: &mut Vec<u8>, faults: &BucketOptions) {
        self.sched.random(|rng| {
            if rng.chance(faults.flips) {
                let at = rng.index(bytes.len());
                bytes[at] ^= 1 << rng.below(8);
            }
            if rng.chance(faults.cuts) {
                bytes.truncate(rng.index(bytes.len()));
            }
        });
    }
}

impl State {
    fn store(&mut self, key: &str, bytes: &[u8], modified_ms: i64) {
        let old = self.objects.insert(key.to_owned(), Stored { bytes: bytes.into(), modified_ms });
        if old.is_some_and(|old| *old.bytes != *bytes) {
            self.changed.push(key.to_owned());
        }
    }

    fn list(&self, prefix: &str, after: Option<String>) -> Listing {
        let from = match after.filter(|after| after.as_str() >= prefix) {
            Some(after) => Bound::Excluded(after),
            None => Bound::Included(prefix.to_owned()),
        };
        let all = self.objects.range((from, Bound::Unbounded));
        let mut all = all.take_while(|(key, _)| key.starts_with(prefix)).map(|(key, it)| Object {
            key: key.clone(),
            size: it.bytes.len() as u64,
            modified_ms: it.modified_ms,
        });
        let objects = all.by_ref().take(Listing::OBJECTS_MAX).collect();
        Listing { objects, is_complete: all.next().is_none() }
    }
}

/// Joins the parts with these ids. S3 goes by their order and a directory by their positions, so both must
/// agree.
fn assemble(parts: &BTreeMap<usize, Part>, ids: &[String]) -> Result<Vec<u8>, StoreError> {
    let mut bytes = Vec::new();
    for (index, id) in ids.iter().enumerate() {
        let fits = |it: &&Part| *id == format!("part-{index}") && it.position == bytes.len() as u64;
        let Some(part) = parts.get(&index).filter(fits) else {
            let message = format!("part {index} is missing, or not at position {}", bytes.len());
            return Err(StoreError::new(StoreErrorKind::Other, message));
        };
        bytes.extend_from_slice(&part.bytes);
    }
    Ok(bytes)
}

impl Default for BucketOptions {
    fn default() -> Self {
        Self {
            delay: Duration::from_millis(2),
            jitter: Duration::from_millis(2),
            bytes_per_second: 1 << 30,
            fails_before: 0.0,
            fails_after: 0.0,
            lands_late: 0.0,
            late_by: Duration::from_secs(5),
            cuts: 0.0,
            flips: 0.0,
            damages_only: "",
            outage: None,
        }
    }
}
