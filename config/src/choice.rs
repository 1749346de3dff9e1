//! Enums for keys that accept one of a few fixed values.

use std::fmt;

use crate::value::{Typed, Value};

macro_rules! choice {
    ($( $(#[$meta:meta])* $name:ident { $( $(#[$doc:meta])* $variant:ident = $text:literal, )+ } )+) => { $(
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name { $( $(#[$doc])* $variant, )+ }

        impl $name {
            /// The valid values, in the order in which Kafka's messages list them.
            pub const NAMES: &'static [&'static str] = &[$($text),+];

            /// The value as written in the configuration.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $( Self::$variant => $text, )+ }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }

        impl Typed for $name {
            type Out = Self;

            fn read(value: &Value) -> Self {
                match value {
                    $( Value::Text(text) if text == $text => Self::$variant, )+
                    other => unreachable!("a {} row holds {other:?}", stringify!($name)),
                }
            }
        }
    )+ };
}

choice! {
    /// `compression.type`: the codec that batches are stored with.
    CompressionType {
        /// Not compressed, whatever the producer sent.
        Uncompressed = "uncompressed",
        /// Zstandard.
        Zstd = "zstd",
        /// LZ4 frames.
        Lz4 = "lz4",
        /// Snappy.
        Snappy = "snappy",
        /// Gzip.
        Gzip = "gzip",
        /// Keep the producer's codec.
        Producer = "producer",
    }

    /// `message.timestamp.type`: which clock a record's timestamp comes from.
    TimestampType {
        /// The producer sets the timestamp.
        CreateTime = "CreateTime",
        /// The broker sets the timestamp when it appends the record.
        LogAppendTime = "LogAppendTime",
    }

    /// `odradek.durability`: what an acknowledgement to `acks=all` promises.
    Durability {
        /// The record is on the device (fdatasync).
        Sync = "sync",
        /// The record is written, and synced within `odradek.write-cache.max.bytes` and `.ms`.
        WriteCache = "write-cache",
    }

    /// `odradek.io`: the kernel interface that the cores use for disks and sockets.
    IoMode {
        /// io_uring where the machine allows it, and epoll otherwise.
        Auto = "auto",
        /// io_uring, or an error at startup.
        IoUring = "io_uring",
        /// epoll for sockets, and a pool of threads for files.
        Epoll = "epoll",
    }

    /// `log.format`: how Odradek writes its own log lines.
    LogFormat {
        /// Human-readable text.
        Text = "text",
        /// One JSON object per line.
        Json = "json",
    }

    /// `log.level`: the lowest severity that is logged.
    LogLevel {
        /// Failures.
        Error = "error",
        /// Also conditions that may lead to a failure.
        Warn = "warn",
        /// Also normal events.
        Info = "info",
        /// Also the reasons for events.
        Debug = "debug",
        /// Also every single step.
        Trace = "trace",
    }
}

/// `cleanup.policy`: how old records are removed. With neither policy, records are kept forever
/// (KIP-1161).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CleanupPolicy {
    /// Segments past `retention.ms` or `retention.bytes` are deleted.
    pub delete: bool,
    /// Only the newest record of each key is kept.
    pub compact: bool,
}

impl CleanupPolicy {
    /// The valid list elements, in the order in which Kafka's messages list them.
    pub const NAMES: &'static [&'static str] = &["compact", "delete"];
}

impl Typed for CleanupPolicy {
    type Out = Self;

    fn read(value: &Value) -> Self {
        let Value::List(parts) = value else {
            unreachable!("a CleanupPolicy row holds {value:?}");
        };
        Self {
            delete: parts.iter().any(|part| part == "delete"),
            compact: parts.iter().any(|part| part == "compact"),
        }
    }
}
