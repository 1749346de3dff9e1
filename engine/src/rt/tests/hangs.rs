//! Directories that hang, and those that only look as if they did.

use std::{cell::RefCell, io, path::Path, rc::Rc, time::Duration};

use config::IoMode;
use futures_util::{FutureExt as _, future::join_all};

use crate::ids::CoreId;
use crate::rt::sim::{DiskOp, DiskOptions, NodeId, SimOptions, World};
use crate::rt::{DirWatch, OpenMode, Rt};

const TIMEOUT: Duration = Duration::from_secs(30);

/// A node of two cores that watches the disks `/a` and `/b`.
struct Node {
    world: World,
    id: NodeId,
}

impl Node {
    fn new() -> Self {
        let world = World::new(1, SimOptions::default());
        let node = Self { id: world.add_node(2), world };
        let watch = DirWatch::new(vec!["/a".into(), "/b".into()], TIMEOUT);
        for (core, disk) in [(0, "/a"), (1, "/b")] {
            node.world.add_disk(node.id, Path::new(disk), DiskOptions::default());
            node.rt(core).watch_dirs(watch.clone());
        }
        node
    }

    fn rt(&self, core: u16) -> Rt {
        self.world.rt(self.id, CoreId(core))
    }

    /// Sets the time of the operations on `/b` that begin from now on.
    fn set_latency(&self, latency: Duration) {
        self.world.set_disk(self.id, Path::new("/b"), |disk| {
            (disk.latency_min, disk.latency_max, disk.hiccup_one_in) = (latency, latency, 0);
        });
    }

    /// Begins to list `path`. The cell gets the outcome.
    fn list(&self, core: u16, path: &'static str) -> Rc<RefCell<Option<io::Result<()>>>> {
        let (rt, outcome) = (self.rt(core), Rc::new(RefCell::new(None)));
        let sink = Rc::clone(&outcome);
        let list = async move { sink.replace(Some(rt.list_dir(Path::new(path)).await.map(drop))) };
        self.rt(core).spawn("list", list).detach();
        self.world.run_for(Duration::from_millis(100));
        outcome
    }

    fn hangs(&self) -> Vec<String> {
        let next = || self.rt(0).next_hang().now_or_never();
        std::iter::from_fn(next).map(|hang| hang.path.display().to_string()).collect()
    }
}

#[test]
fn one_operation_that_does_not_return_fails_its_directory_on_all_cores_for_good() {
    let node = Node::new();
    node.set_latency(10 * TIMEOUT);
    let first = node.list(0, "/b");
    node.world.run_for(TIMEOUT / 2);
    let second = node.list(1, "/b");
    // Later operations that work do not hide it.
    node.set_latency(Duration::from_millis(1));
    while first.borrow().is_none() {
        node.list(0, "/b");
    }
    node.world.run_for(Duration::from_secs(2));
    for outcome in [first, second] {
        let error = outcome.take().expect("it has ended").unwrap_err();
        assert!(error.to_string().contains("log.dir.failure.timeout.ms=30000"), "{error}");
    }
    node.world.run_for(20 * TIMEOUT);
    let operations = node.world.disk_ops(node.id, DiskOp::Meta);
    assert!(matches!(node.list(1, "/b").take(), Some(Err(_))));
    assert_eq!(node.world.disk_ops(node.id, DiskOp::Meta), operations);
    assert!(matches!(node.list(1, "/a").take(), Some(Ok(()))));
    assert_eq!(node.hangs(), ["/b"]);
}

#[test]
fn a_long_queue_that_moves_is_no_hang() {
    let node = Node::new();
    let queued = (1..=5).map(|position| {
        node.set_latency(position * TIMEOUT * 2 / 3);
        node.list(0, "/b")
    });
    let queued: Vec<_> = queued.collect();
    node.world.run_for(5 * TIMEOUT);
    assert!(queued.iter().all(|it| matches!(it.take(), Some(Ok(())))));
    assert_eq!(node.hangs(), [""; 0]);
}

#[test]
fn a_pause_of_the_process_is_no_hang() {
    let node = Node::new();
    // The disk is paused with it, as in a virtual machine.
    node.set_latency(3 * TIMEOUT + TIMEOUT / 2);
    let outcome = node.list(0, "/b");
    node.world.pause(node.id, CoreId(0), 3 * TIMEOUT);
    node.world.run_for(5 * TIMEOUT);
    assert!(matches!(outcome.take(), Some(Ok(()))));
}

#[test]
fn a_result_that_is_collected_late_is_no_hang() {
    let node = Node::new();
    let rt = node.rt(0);
    let late = node.world.block_on(5 * TIMEOUT, async move {
        let mut ahead = rt.list_dir(Path::new("/b"));
        assert!((&mut ahead).now_or_never().is_none());
        rt.sleep(3 * TIMEOUT).await;
        ahead.await
    });
    assert!(matches!(late, Some(Ok(_))));
}

/// Opening a named pipe blocks a thread until the other end is opened, as a hung disk would.
#[test]
fn a_hung_directory_takes_no_threads_from_another() {
    for mode in [IoMode::IoUring, IoMode::Epoll] {
        super::real(mode, |rt, root| async move {
            let (hung, sound) = (root.join("a"), root.join("b"));
            for dir in [&hung, &sound] {
                rt.create_dir_all(dir).await.unwrap();
            }
            let (pipe, file) = (hung.join("pipe"), sound.join("file"));
            let (kind, access) = (rustix::fs::FileType::Fifo, rustix::fs::Mode::RWXU);
            rustix::fs::mknodat(rustix::fs::CWD, &pipe, kind, access, 0).unwrap();
            rt.watch_dirs(DirWatch::new(vec![hung.clone(), sound], Duration::from_secs(1)));
            let stuck = join_all((0..20).map(|_| rt.write_file(&pipe, b""))).await;
            assert!(stuck.into_iter().all(|it| it.unwrap_err().kind() == io::ErrorKind::TimedOut));
            assert_eq!(rt.next_hang().await.path, hung);
            // From here on the short timeout could only fail a busy machine.
            rt.watch_dirs(DirWatch::new(vec![hung, root.join("b")], 10 * TIMEOUT));
            rt.replace_file(&file, b"works").await.unwrap();
            rt.open(&file, OpenMode::ReadWrite).await.unwrap().truncate(0).await.unwrap();
            let _other_end = std::fs::File::open(&pipe).unwrap();
        });
    }
}
