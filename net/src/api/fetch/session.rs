//! Fetch sessions (KIP-227): the broker remembers the partitions that a client reads, so that
//! requests and responses list only the partitions that changed.
//!
//! A session lives on the core that opened it, and its id modulo the number of cores identifies
//! that core. This is needed because a client continues its session after a reconnect, which may
//! land on any core. The state is in `Sessions`, without I/O; this file lets other cores reach
//! it.

pub(crate) mod cache;

use std::rc::Rc;

use engine::ids::CoreId;

use crate::api::ApiCore;
use crate::calls::sessions::{SessionCall, SessionError, SessionOutcome, SessionResponse};
use crate::core::Floor;
use crate::core::Serve;

/// Sends `call` to the core that holds session `id`.
pub(crate) async fn ask(core: &Rc<ApiCore>, id: i32, call: SessionCall) -> SessionOutcome {
    let home = home(id, core.cores()).ok_or(SessionError::NotFound)?;
    // A core that does not respond has lost its sessions.
    core.call(home, call).await.unwrap_or(Err(SessionError::NotFound))
}

/// Runs on the core that holds the session.
impl Serve<ApiCore> for SessionCall {
    async fn serve(core: Rc<ApiCore>, call: Self) -> SessionOutcome {
        let now = core.rt.now();
        let mut sessions = core.sessions.borrow_mut();
        match call {
            Self::Close(id) => {
                sessions.close(id);
                Ok(SessionResponse::Closed)
            }
            Self::Resume(resuming) => sessions.resume(now, resuming).map(SessionResponse::Resumed),
            Self::Settle { id, epoch, said } => {
                sessions.settle(id, epoch, &said).map(SessionResponse::Settled)
            }
        }
    }
}

/// The core that holds a session, if a node with that many cores could have assigned its id.
fn home(id: i32, cores: usize) -> Option<CoreId> {
    let id = usize::try_from(id).ok().filter(|&id| id > 0)?;
    u16::try_from(id % cores).ok().map(CoreId)
}
