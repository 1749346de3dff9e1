//! Closes the fetch session of a connection that is no longer needed. A leader has few slots, and would keep an
//! abandoned session for two minutes.

use std::pin::pin;
use std::rc::Rc;

use futures_util::future::select;
use wire::msg::fetch::{FetchRequest, FetchResponse};

use super::Trouble;
use super::fetcher::{ANSWER_MAX, Talk, asking};
use super::session::CLOSES;
use crate::broker::BrokerCore;
use crate::core::Core;

impl Talk {
    /// Closes the session in the background, because a long poll may have to end first.
    pub(super) fn leave(self, core: &Rc<BrokerCore>) {
        let own = Rc::clone(core);
        let closing = async move {
            // After a failure the leader evicts the session in time.
            select(pin!(self.close_session(&own)), own.rt.sleep(ANSWER_MAX)).await;
        };
        core.rt.spawn("close a fetch session", closing).detach();
    }

    async fn close_session(self, core: &Core) -> Result<(), Trouble> {
        let (channel, mut session, in_flight) = self.into_connection();
        // A response that is still to come may open a session.
        for request in in_flight {
            let frame = channel.receive().await?;
            let response: FetchResponse<'_> = frame.read()?;
            session.opened(response.session_id, &request.named);
        }
        if session.is_open() {
            let (session_id, session_epoch) = (session.id(), CLOSES);
            let from = asking(core, &channel)?;
            let request = FetchRequest { session_id, session_epoch, max_wait_ms: 0, ..from };
            channel.ask(&request, ANSWER_MAX).await?;
        }
        Ok(())
    }
}
