//! Whether the cluster may use share groups and streams groups.

use net_core::calls::Failure;
use replication::features::{SHARE_VERSION, STREAMS_VERSION};
use replication::image::Image;
use wire::error_code::ErrorCode;

/// A kind of group that a feature switches on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupFeature {
    Share,
    Streams,
}

impl GroupFeature {
    /// Checks the feature's finalized level.
    pub fn check_level(self, image: &Image) -> Result<(), Failure> {
        let (groups, feature) = match self {
            Self::Share => ("share groups", SHARE_VERSION),
            Self::Streams => ("streams groups", STREAMS_VERSION),
        };
        if image.features().level(feature) >= 1 {
            return Ok(());
        }
        let message = format!(
            "{groups} are off, because {feature} is 0; run `odradek feature upgrade {feature}=1`"
        );
        Err(Failure::new(ErrorCode::UNSUPPORTED_VERSION, message))
    }
}
