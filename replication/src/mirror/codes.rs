//! The codes and names of the states, for the metadata, the protocol and people.

use std::fmt;

use super::{MirrorFailure, MirrorState, TopicState};

impl MirrorState {
    /// The state's number in the metadata and the protocol.
    #[must_use]
    pub fn code(self) -> i8 {
        self as i8
    }

    /// `None` for a state of a later release.
    #[must_use]
    pub fn from_code(code: i8) -> Option<Self> {
        [Self::Running, Self::Paused, Self::Stopped].into_iter().find(|it| it.code() == code)
    }

    /// The state's name in output.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Running => "RUNNING",
            Self::Paused => "PAUSED",
            Self::Stopped => "STOPPED",
        }
    }
}

impl TopicState {
    /// The state's number in the metadata and the protocol.
    #[must_use]
    pub fn code(self) -> i8 {
        match self {
            Self::LogAlignment => 0,
            Self::Mirroring => 1,
            Self::Paused => 2,
            Self::Stopping => 3,
            Self::Stopped => 4,
            Self::Failed(_) => 5,
            Self::Frozen => 6,
        }
    }

    /// The code of the failure; −1 in any other state than `FAILED`.
    #[must_use]
    pub fn failure_code(self) -> i8 {
        match self {
            Self::Failed(failure) => failure.code(),
            _ => -1,
        }
    }

    /// `None` for a state or a failure of a later release.
    #[must_use]
    pub fn from_code(state: i8, failure: i8) -> Option<Self> {
        let plain = [
            Self::LogAlignment,
            Self::Mirroring,
            Self::Paused,
            Self::Stopping,
            Self::Stopped,
            Self::Frozen,
        ];
        let failed = MirrorFailure::from_code(failure).map(Self::Failed);
        plain.into_iter().chain(failed).find(|it| it.code() == state)
    }

    /// The state's name in output.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::LogAlignment => "LOG_ALIGNMENT",
            Self::Mirroring => "MIRRORING",
            Self::Paused => "PAUSED",
            Self::Stopping => "STOPPING",
            Self::Stopped => "STOPPED",
            Self::Failed(_) => "FAILED",
            Self::Frozen => "FROZEN",
        }
    }
}

impl MirrorFailure {
    /// The failure's number in the metadata and the protocol.
    #[must_use]
    pub fn code(self) -> i8 {
        self as i8
    }

    /// `None` for a failure of a later release.
    #[must_use]
    pub fn from_code(code: i8) -> Option<Self> {
        let all = [
            Self::Diverged,
            Self::SourceDeleted,
            Self::SourceRecreated,
            Self::OldFormat,
            Self::FallingEpoch,
            Self::OverlappingBatch,
        ];
        all.into_iter().find(|it| it.code() == code)
    }

    /// The failure's name in output.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Diverged => "DIVERGED",
            Self::SourceDeleted => "SOURCE_DELETED",
            Self::SourceRecreated => "SOURCE_RECREATED",
            Self::OldFormat => "OLD_FORMAT",
            Self::FallingEpoch => "FALLING_EPOCH",
            Self::OverlappingBatch => "OVERLAPPING_BATCH",
        }
    }
}

impl fmt::Display for MirrorFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Diverged => {
                "this copy has records that the source lacks; `odradek mirror recover` shows them, \
                 and can set them aside"
            }
            Self::SourceDeleted => {
                "the source has deleted the topic; stop it with `odradek mirror stop MIRROR --topic \
                 TOPIC`, and then keep or delete this copy"
            }
            Self::SourceRecreated => {
                "the source has deleted the topic and created it again; to copy the new topic, stop \
                 this one with `odradek mirror stop MIRROR --topic TOPIC`, and delete it"
            }
            Self::OldFormat => {
                "the source has records in message format 0 or 1, which cannot be copied; once they \
                 are deleted there, run `odradek mirror recover`"
            }
            Self::FallingEpoch => {
                "a batch of the source has a lower leader epoch than the batch before it; to copy \
                 the topic again, stop it with `odradek mirror stop MIRROR --topic TOPIC`, and \
                 delete it"
            }
            Self::OverlappingBatch => {
                "a batch of the source begins before this copy's end and ends after it; to copy the \
                 topic again, stop it with `odradek mirror stop MIRROR --topic TOPIC`, and delete it"
            }
        })
    }
}
