//! The types of config values.

use std::fmt;

/// Kafka's `ConfigDef.Type`, which clients see in DescribeConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `true` or `false`.
    Bool,
    /// Text.
    String,
    /// A 16-bit number.
    Short,
    /// A 32-bit number.
    Int,
    /// A 64-bit number.
    Long,
    /// A floating point number.
    Double,
    /// Comma-separated texts.
    List,
    /// Text that is never shown.
    Password,
}

impl Kind {
    pub(crate) const ALL: [Self; 8] = [
        Self::Bool,
        Self::String,
        Self::Short,
        Self::Int,
        Self::Long,
        Self::Double,
        Self::List,
        Self::Password,
    ];

    /// The id of the `ConfigDef.Type` in a DescribeConfigs response.
    #[must_use]
    pub fn id(self) -> i8 {
        match self {
            Self::Bool => 1,
            Self::String => 2,
            Self::Int => 3,
            Self::Short => 4,
            Self::Long => 5,
            Self::Double => 6,
            Self::List => 7,
            Self::Password => 9,
        }
    }

    /// Kafka's name of the type.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Bool => "BOOLEAN",
            Self::String => "STRING",
            Self::Int => "INT",
            Self::Short => "SHORT",
            Self::Long => "LONG",
            Self::Double => "DOUBLE",
            Self::List => "LIST",
            Self::Password => "PASSWORD",
        }
    }

    pub(crate) fn allowed(self) -> &'static str {
        match self {
            Self::Bool => "true or false",
            Self::String | Self::Password => "text",
            Self::Short => "a 16-bit number",
            Self::Int => "a 32-bit number",
            Self::Long => "a 64-bit number",
            Self::Double => "a number",
            Self::List => "a comma-separated list",
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
