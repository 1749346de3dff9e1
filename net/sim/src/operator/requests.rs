//! Chooses the brokers to which the operator sends requests.

use std::net::SocketAddr;

use operations::survey::Survey;
use wire::schema::Message;

use super::Run;
use crate::requests::{Hosts, Response, Terminal};

impl Run {
    pub(super) fn terminal(&self) -> Terminal<'_> {
        Terminal { world: &self.world, hosts: Hosts::new() }
    }

    pub(super) fn send<'q, Q: Message<'q>>(
        &self,
        to: SocketAddr,
        version: i16,
        request: Q,
    ) -> Response {
        self.terminal().send(to, version, request)
    }

    /// Sends a request to any broker of the real cluster.
    pub(super) fn send_to_any<'q, Q: Message<'q>>(
        &mut self,
        version: i16,
        request: Q,
    ) -> Result<Response, String> {
        let via = self.draw(&self.trusted_brokers()).ok_or("no broker serves")?;
        Ok(self.send(self.address(via), version, request))
    }

    /// Collects what the commands collect, beginning at any broker of the real cluster.
    pub(super) fn survey(&mut self) -> Option<Survey> {
        let via = self.draw(&self.trusted_brokers())?;
        self.terminal().survey(self.address(via))
    }
}
