//! The client's side of a login, for commands and for nodes.

use std::sync::Arc;

use gssapi::Context;

use super::ticket::Ticket;
use super::{NO_PROTECTION, check_len, check_protection};

/// A login in progress. Its steps read files.
#[derive(Debug)]
pub struct Initiator {
    context: Context,
    ticket: Arc<Ticket>,
    awaits: Awaits,
}

#[derive(Debug)]
enum Awaits {
    Proof,
    Offer,
    End,
}

impl Initiator {
    /// Begins a login, and also returns the first message.
    ///
    /// # Errors
    /// If the ticket has expired.
    pub fn begin(ticket: Arc<Ticket>) -> Result<(Self, Vec<u8>), String> {
        let begun = Context::initiate(&ticket.credentials, &ticket.service);
        let (context, token) =
            begun.map_err(|error| format!("cannot use the Kerberos ticket: {error}"))?;
        Ok((Self { context, ticket, awaits: Awaits::Proof }, token))
    }

    /// Returns the message that follows the broker's response, or `None` once the client is logged in.
    ///
    /// # Errors
    /// If the broker does not have the service's key.
    pub fn step(&mut self, response: &[u8]) -> Result<Option<Vec<u8>>, String> {
        match self.awaits {
            Awaits::Proof => {
                check_len(response)?;
                let proven =
                    self.context.confirm(&self.ticket.credentials, &self.ticket.service, response);
                proven
                    .map_err(|error| format!("the broker has not proven its principal: {error}"))?;
                self.awaits = Awaits::Offer;
                Ok(Some(Vec::new()))
            }
            Awaits::Offer => {
                check_protection(&mut self.context, response)?;
                self.awaits = Awaits::End;
                self.context.sign(&NO_PROTECTION).map(Some).map_err(|error| error.to_string())
            }
            Awaits::End => Ok(None),
        }
    }
}
