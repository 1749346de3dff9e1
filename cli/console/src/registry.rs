//! Whether there is a schema registry, and what its errors mean for a page.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};

use anyhow::Error;
use client::cause::Cause;
use client::registry::{Registry, is_off};

use crate::cache::{lock, spawn};
use crate::failure::{forbidden, not_found};
use crate::request::Request;
use crate::settings::{RegistrySettings, SEND_LOGIN};

/// All that users share about the registry.
#[derive(Default)]
pub(crate) struct Presence {
    has_responded: AtomicBool,
    probed: Mutex<Option<Instant>>,
    probe_ended: Condvar,
}

impl Presence {
    pub(crate) fn set(&self, has_responded: bool) {
        self.has_responded.store(has_responded, Ordering::Relaxed);
    }
}

pub(crate) fn is_present(request: &Request<'_>) -> bool {
    request.console.settings.registry.is_configured
        || request.shared::<Presence>().has_responded.load(Ordering::Relaxed)
}

/// Looks for a registry, for the navigation of a console that has no node's configuration.
pub(crate) fn probe(request: &Request<'_>) {
    if request.wants_json || request.console.settings.is_in_node || is_present(request) {
        return;
    }
    let presence = request.shared::<Presence>();
    let mut probed = lock(&presence.probed);
    if probed.is_some_and(|at| at.elapsed() < PROBE_INTERVAL) {
        return;
    }
    *probed = Some(Instant::now());
    let (shared, access) = (Arc::clone(&presence), request.access());
    let started = spawn(Box::new(move || {
        shared.set(Registry::of_cluster_briefly(access).probe().is_ok());
        shared.probe_ended.notify_all();
    }));
    if started.is_ok() {
        drop(presence.probe_ended.wait_timeout(probed, PROBE_WAIT));
    }
}

/// Gives an error the console's remedy. Another registry's 401 must not end the user's session.
pub(crate) fn explained(settings: &RegistrySettings, error: Error) -> Error {
    match &settings.url {
        Some(url) if Cause::of(&error) == Cause::Login => forbidden(format!(
            "The schema registry at {url} requires a valid login. The console has none; {SEND_LOGIN}"
        )),
        _ if is_off(&error) => not_found(
            "This cluster serves no schema registry. Set odradek.registry.listener on a broker, or \
             name another registry in odradek.console.registry.url (--registry for odradek console)",
        ),
        _ => error,
    }
}

const PROBE_INTERVAL: Duration = Duration::from_secs(60);
/// A later result shows on the next page.
const PROBE_WAIT: Duration = Duration::from_millis(200);
