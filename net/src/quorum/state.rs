//! What one core holds of the metadata quorum.

use std::ops::Deref;
use std::rc::Rc;

use super::MetadataReplica;
use crate::core::{Core, Floor, Role};
use crate::peer::PeerCore;

/// A core with the node's replica of the metadata log.
pub(crate) struct QuorumCore {
    base: Rc<Core>,
    pub(crate) peers: Rc<PeerCore>,
    /// Only core 0 has it.
    pub(crate) replica: Role<MetadataReplica>,
}

impl QuorumCore {
    pub(crate) fn new(peers: &Rc<PeerCore>) -> Rc<Self> {
        let base = Rc::<Core>::clone(peers);
        Rc::new(Self { base, peers: Rc::clone(peers), replica: Role::default() })
    }
}

impl Deref for QuorumCore {
    type Target = Rc<Core>;

    fn deref(&self) -> &Rc<Core> {
        &self.base
    }
}

impl Floor for QuorumCore {}
