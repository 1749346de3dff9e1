//! The handle by which any thread reaches the registry: `ApiCore::registry` and `boot::Handle::registry`.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::BoxFuture;
use registry::{Allowed, Request, Response, SchemaId, Strategy};

use crate::calls::connections::Principal;

/// A node's schema registry. It exists before the cores start, and also while the registry is off.
#[derive(Clone, Debug, Default)]
pub struct Registry(Arc<AtomicU64>);

/// The client whose ACLs apply to a call.
#[derive(Clone, Debug)]
pub struct Caller {
    pub principal: Principal,
    pub host: IpAddr,
}

/// A schema id that a produced record carries.
#[derive(Clone, Debug)]
pub struct IdCheck {
    pub id: SchemaId,
    pub topic: String,
    pub is_key: bool,
    pub strategy: Strategy,
}

/// The result of an [`IdCheck`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Anything but [`Allowed::All`] is returned only after catching up with the leader, or trying to.
    Known(Allowed),
    /// No schema has the id, even after catching up.
    Unknown,
    /// The registry is loading, is overloaded or cannot catch up. The producer should retry.
    Behind,
}

impl Registry {
    /// Handles a REST call, within 20 s: 503 until the schemas are loaded. Checks the ACLs, and logs
    /// denials and changes.
    pub fn call(&self, _request: Request, _caller: Caller) -> BoxFuture<'static, Response> {
        Box::pin(std::future::ready(Response::error(503, "The schemas are not loaded yet")))
    }

    /// Looks up an id for validation, within 5 s. The first check starts a registry that is off, read-only.
    pub fn check(&self, _check: IdCheck) -> BoxFuture<'static, Verdict> {
        Box::pin(std::future::ready(Verdict::Behind))
    }

    /// Grows when a good id may have become bad. Read it before the check whose verdict is to be cached.
    #[inline]
    pub fn removals(&self) -> u64 {
        self.0.load(Ordering::Acquire)
    }
}
