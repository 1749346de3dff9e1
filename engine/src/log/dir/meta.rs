//! `meta.properties`: the cluster and node that own a directory. It is written once, when the
//! directory is formatted.

use std::fmt::Write as _;
use std::path::Path;

use wire::primitives::Uuid;

use crate::error::DirError;

/// The content of `meta.properties`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaProperties {
    /// `cluster.id`: 22 characters of base64url if formatted by current tools, but any text in
    /// older clusters.
    pub cluster_id: String,
    /// `node.id`.
    pub node_id: i32,
    /// `directory.id`. Kafka before 3.7 did not write it.
    pub directory_id: Option<Uuid>,
}

impl MetaProperties {
    /// The file's name in a log directory.
    pub const FILE: &'static str = "meta.properties";

    /// The file's text.
    #[must_use]
    pub fn encode(&self) -> String {
        let mut text = String::from("#\n");
        let _ = writeln!(text, "cluster.id={}", escape(&self.cluster_id));
        if let Some(id) = self.directory_id {
            let _ = writeln!(text, "directory.id={id}");
        }
        let _ = writeln!(text, "node.id={}", self.node_id);
        text.push_str("version=1\n");
        text
    }

    /// Reads the file at `path`, which is named in errors.
    ///
    /// # Errors
    /// Fails if the file has another version, or a field is missing or malformed.
    pub fn decode(path: &Path, bytes: &[u8]) -> Result<Self, DirError> {
        let bad = |reason: &str| DirError::unreadable(path, reason);
        let properties =
            config::properties::parse(bytes).map_err(|_| bad("with a wrong escape"))?;
        let field = |name: &str| {
            let last = properties.iter().rfind(|property| property.key == name);
            last.map(|property| property.value.clone())
        };
        let version = field("version").ok_or_else(|| bad("without a version"))?;
        match version.parse::<i32>() {
            Ok(1) => {}
            Ok(0) => {
                return Err(bad(
                    "of a ZooKeeper cluster; migrate it to KRaft with Kafka 3.9 first",
                ));
            }
            Ok(_) => return Err(bad(&format!("of version {version}; only version 1 is known"))),
            Err(_) => return Err(bad(&format!("of version {version:?}"))),
        }
        let cluster_id = field("cluster.id").ok_or_else(|| bad("without cluster.id"))?;
        let node_id = field("node.id").ok_or_else(|| bad("without node.id"))?;
        let node_id = node_id.parse().map_err(|_| bad("with a node.id that is not a number"))?;
        let directory_id = field("directory.id").map(|id| id.parse()).transpose();
        let directory_id =
            directory_id.map_err(|_| bad("with a directory.id that is not a UUID"))?;
        Ok(Self { cluster_id, node_id, directory_id })
    }
}

fn escape(value: &str) -> String {
    let mut escaped = String::new();
    for letter in value.chars() {
        if matches!(letter, '\\' | ':' | '=' | '#' | '!') {
            escaped.push('\\');
        }
        escaped.push(letter);
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(text: &str) -> Result<MetaProperties, DirError> {
        MetaProperties::decode(Path::new("/d/meta.properties"), text.as_bytes())
    }

    #[test]
    fn reads_what_kafka_writes() {
        let text = "#\n#Sun Nov 22 18:00:00 UTC 2026\ncluster.id=6Jm3tDxNRq-K8c7G0V2lzw\n\
                    directory.id=AAAAAAAAAAAAAAAAAAAAAQ\nnode.id=7\nversion=1\n";
        let meta = decode(text).expect("Kafka's own");
        assert_eq!(meta.cluster_id, "6Jm3tDxNRq-K8c7G0V2lzw");
        assert_eq!((meta.node_id, meta.directory_id), (7, Some(Uuid::ONE)));
        assert_eq!(decode(&meta.encode()), Ok(meta));
    }

    #[test]
    fn odd_names_survive() {
        let meta =
            MetaProperties { cluster_id: "a:b=c#d\\e".to_owned(), node_id: 0, directory_id: None };
        assert_eq!(decode(&meta.encode()), Ok(meta));
    }

    #[test]
    fn errors_name_the_field() {
        for (text, wrong) in [
            ("cluster.id=x\nnode.id=1\n", "without a version"),
            ("version=0\nbroker.id=1\n", "ZooKeeper"),
            ("version=2\n", "version 2"),
            ("version=1\nnode.id=1\n", "cluster.id"),
            ("version=1\ncluster.id=x\nnode.id=one\n", "node.id"),
            ("version=1\ncluster.id=x\nnode.id=1\ndirectory.id=short\n", "directory.id"),
        ] {
            let message = decode(text).expect_err(text).to_string();
            assert!(message.contains(wrong) && message.contains("/d/meta.properties"), "{message}");
        }
    }
}
