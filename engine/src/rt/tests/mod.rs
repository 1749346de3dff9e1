//! Tests that run against both backends of the real runtime, and the simulated one.

use std::{future::Future, path::PathBuf};

use config::IoMode;

use super::{
    Rt,
    real::{CoreSpec, Executors},
    sim,
};

mod files;
mod hangs;
mod meshes;
mod streams;
mod tasks;

/// Declares tests that each get a runtime and an empty directory, and run on every form of the runtime.
macro_rules! behaviours {
    ($($(#[$doc:meta])* async fn $name:ident($rt:ident: Rt, $dir:ident: PathBuf) $body:block)+) => {
        mod behaviour {
            use super::*;
            $($(#[$doc])* pub(super) async fn $name($rt: Rt, $dir: PathBuf) $body)+
        }
        mod io_uring {
            use config::IoMode::IoUring;
            $(#[test] fn $name() { crate::rt::tests::real(IoUring, super::behaviour::$name); })+
        }
        mod epoll {
            use config::IoMode::Epoll;
            $(#[test] fn $name() { crate::rt::tests::real(Epoll, super::behaviour::$name); })+
        }
        mod simulated {
            $(#[test] fn $name() { crate::rt::tests::simulated(super::behaviour::$name); })+
        }
    };
}
use behaviours;

fn simulated<F, Fut>(behaviour: F)
where
    F: Fn(Rt, PathBuf) -> Fut + Copy + 'static,
    Fut: Future<Output = ()> + 'static,
{
    for seed in 0..20 {
        sim::run(seed, move |rt| async move {
            let dir = PathBuf::from("/data");
            rt.create_dir_all(&dir).await.unwrap();
            behaviour(rt, dir).await;
        });
    }
}

fn real<F, Fut>(mode: IoMode, behaviour: F)
where
    F: Fn(Rt, PathBuf) -> Fut + Send + 'static,
    Fut: Future<Output = ()> + 'static,
{
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_owned();
    let executors = Executors::start(mode, &[CoreSpec::default()]).unwrap();
    let cores = executors.run([move |rt| behaviour(rt, path)]);
    if let Err(failed) = cores.join() {
        panic!("{failed:?}");
    }
}
