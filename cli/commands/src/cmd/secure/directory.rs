//! Reads and edits the properties files in the directory of `odradek secure`. An edit keeps all other lines, because
//! operators add their own.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, ensure};
use config::listener::parse_server;
use config::tls::NODE_SUBJECT;
use lean::{SortedMap, SortedSet};

use super::{ADMIN, adopt, save};

/// A properties file.
#[derive(Debug, Clone)]
pub(super) struct Properties {
    pub(super) path: PathBuf,
    pub(super) text: String,
}

impl Properties {
    pub(super) fn read(path: &Path) -> Result<Self> {
        let file = Self { path: path.to_owned(), text: read_text(path)? };
        let parsed = config::properties::parse(file.text.as_bytes());
        parsed.map_err(|error| anyhow!("{}, line {}: {error}", path.display(), error.line))?;
        Ok(file)
    }

    /// The value that a node or a client would read.
    pub(super) fn get(&self, key: &str) -> Option<String> {
        let all = config::properties::parse(self.text.as_bytes()).unwrap_or_default();
        all.into_iter().rfind(|it| it.key == key).map(|it| it.value.trim().to_owned())
    }

    /// Gives a key this value in its present place or at the end, or removes it.
    pub(super) fn set(&mut self, key: &str, value: Option<&str>) {
        let all = config::properties::parse(self.text.as_bytes()).unwrap_or_default();
        let starts: Vec<_> = all.iter().filter(|it| it.key == key).map(|it| it.line).collect();
        let mut new = value.map(|value| format!("{key}={}\n", escaped(value)));
        let (mut text, mut is_continued) = (String::new(), false);
        for (number, line) in (1..).zip(self.text.lines()) {
            if is_continued || starts.contains(&number) {
                is_continued = (line.len() - line.trim_end_matches('\\').len()) % 2 == 1;
                text.extend(new.take());
            } else {
                text.extend([line, "\n"]);
            }
        }
        self.text = text + &new.unwrap_or_default();
    }

    pub(super) fn save(&self) -> Result<()> {
        save(&self.path, &self.text)
    }

    /// The address at which clients reach the node.
    pub(super) fn address(&self) -> Option<(String, u16)> {
        parse_server(self.get("advertised.listeners")?.split(',').next()?).ok()
    }

    /// Whether these are a node's settings with the admin's password, as version 0.3 wrote them.
    pub(super) fn has_admins_password(&self) -> bool {
        self.get(PLAIN_USERS).is_some_and(|line| line.contains("user_admin="))
    }
}

/// A directory with the settings of its nodes.
#[derive(Debug)]
pub(super) struct Directory {
    pub(super) path: PathBuf,
    /// In the order of their names. Those of an adopted cluster's last round come last.
    pub(super) nodes: Vec<Properties>,
}

impl Directory {
    pub(super) fn read(path: &Path) -> Result<Self> {
        let path =
            path.canonicalize().with_context(|| format!("cannot find {}", path.display()))?;
        let mut nodes = nodes_in(&path)?;
        let adopted = path.join(format!("round-{}", adopt::ROUNDS));
        if adopted.is_dir() {
            nodes.extend(nodes_in(&adopted)?);
        }
        Ok(Self { path, nodes })
    }

    pub(super) fn admin(&self) -> Result<Properties> {
        Properties::read(&self.path.join(ADMIN)).context("`odradek secure init` makes that file")
    }

    /// The end of the subject of the nodes' certificates, if their settings name one.
    pub(super) fn subject(&self) -> Option<String> {
        self.nodes.iter().find_map(|it| it.get(&subject_key("SASL_SSL")))
    }

    /// The subject, for a command that needs nodes which log in by their certificates.
    pub(super) fn upgraded_subject(&self) -> Result<String> {
        let path = self.path.display();
        ensure!(
            !self.nodes.iter().any(Properties::has_admins_password),
            "the nodes' settings in {path} hold the admin's password; run `odradek secure upgrade {path}` first"
        );
        self.subject().with_context(|| {
            format!(
                "no file in {path} has {NODE_SUBJECT}; copy the nodes' NAME.properties back there"
            )
        })
    }

    /// The names of the nodes' certificate files, without `.pem`.
    pub(super) fn hosts(&self) -> SortedSet<String> {
        let host = |file: &Properties| {
            let store = file.get("ssl.keystore.location")?;
            let name = Path::new(&store).file_name()?.to_str()?.strip_suffix(".pem")?;
            Some(name.to_owned()).filter(|it| super::check(it).is_ok())
        };
        self.nodes.iter().filter_map(host).collect()
    }
}

fn nodes_in(dir: &Path) -> Result<Vec<Properties>> {
    let mut files = SortedMap::new();
    for entry in fs::read_dir(dir).with_context(|| format!("cannot read {}", dir.display()))? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "properties") {
            files.insert(path.clone(), Properties::read(&path)?);
        }
    }
    // The admin's file, and the settings that all nodes share, lie here too.
    let is_of_node = |it: &Properties| it.address().is_some() || it.get("node.id").is_some();
    Ok(files.into_values().filter(is_of_node).collect())
}

pub(super) fn read_text(path: &Path) -> Result<String> {
    let bytes = config::input::read_settings(path)
        .with_context(|| format!("cannot read {}", path.display()))?;
    Ok(config::text::decode_java(&bytes))
}

/// The key that admits the nodes' certificates at a listener.
pub(super) fn subject_key(listener: &str) -> String {
    format!("listener.name.{}.{NODE_SUBJECT}", listener.to_ascii_lowercase())
}

/// A value with its backslashes and line ends escaped for a properties file.
pub(super) fn escaped(value: &str) -> String {
    value.replace('\\', "\\\\").replace('\n', "\\n")
}

/// The key with the PLAIN users of the listener for clients.
pub(super) const PLAIN_USERS: &str = "listener.name.sasl_ssl.plain.sasl.jaas.config";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edit_changes_only_its_key() {
        let text = "# a=0\r\na = 1, \\\r\n  2\r\nab=x\\\\\r\na=3\r\n".to_owned();
        let mut file = Properties { path: PathBuf::new(), text };
        file.set("a", Some("two\nlines"));
        file.set("c", Some("4"));
        assert_eq!(file.text, "# a=0\na=two\\nlines\nab=x\\\\\nc=4\n");
        file.set("ab", None);
        assert_eq!((file.get("ab"), file.get("c").as_deref()), (None, Some("4")));
    }
}
