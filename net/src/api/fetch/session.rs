//! Fetch sessions (KIP-227): the broker remembers the partitions that a client reads, so each
//! request names only changes and each answer only news.
//!
//! Sessions live on the core that opened them; an id modulo the number of cores names it, since a
//! client goes on with its session after a reconnect, wherever the connection lands. The state is
//! [`Sessions`], without I/O; the rest is how other cores reach it.

pub(crate) mod cache;

use std::rc::Rc;

use engine::ids::CoreId;

use crate::api::ApiCore;
use crate::calls::sessions::{SessionCall, SessionError, SessionOutcome, SessionResponse};
use crate::core::Floor;
use crate::core::Serve;

/// Asks the core that holds session `id`.
pub(crate) async fn ask(core: &Rc<ApiCore>, id: i32, call: SessionCall) -> SessionOutcome {
    let home = home(id, core.cores()).ok_or(SessionError::NotFound)?;
    // A core that cannot answer has lost its sessions.
    core.call(home, call).await.unwrap_or(Err(SessionError::NotFound))
}

/// The holder's side.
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
