//! `cordoned.log.dirs`: the log directories that get no new replicas (KIP-1066).

use std::path::{Path, PathBuf};

use crate::keys::Settings;
pub use crate::keys::cordon::{ALL, KEY};

impl Settings {
    /// Whether the log directory at `path` is cordoned.
    #[must_use]
    pub fn is_cordoned(&self, path: &Path) -> bool {
        let is_it = |entry: &String| entry == ALL || absolute(Path::new(entry)) == absolute(path);
        self.cordoned_log_dirs.iter().any(is_it)
    }

    /// Checks that each entry is `*` or one of this node's log directories.
    ///
    /// # Errors
    /// Names the first entry that is not.
    pub fn check_cordoned<'a>(
        &self,
        entries: impl IntoIterator<Item = &'a str>,
    ) -> Result<(), String> {
        let own: Vec<_> = self.log_dirs.iter().map(|dir| absolute(Path::new(dir))).collect();
        let is_known = |entry: &&str| *entry == ALL || own.contains(&absolute(Path::new(entry)));
        match entries.into_iter().find(|entry| !is_known(entry)) {
            None => Ok(()),
            Some(entry) => Err(format!(
                "Invalid entry in {KEY}: {entry}. All cordoned log dirs must be entries of \
                 log.dirs, which is {}.",
                self.log_dirs.join(",")
            )),
        }
    }
}

/// `log.dirs` may be relative, while DescribeLogDirs shows absolute paths. Both spellings count.
fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    fn with(cordoned: &str) -> Result<Config, String> {
        let builder = Config::builder().set("log.dirs=/a,b").set(&format!("{KEY}={cordoned}"));
        builder.build().map_err(|errors| errors.to_string())
    }

    #[test]
    fn entries_name_log_directories_or_all() {
        let b = absolute(Path::new("b"));
        for (value, expected) in
            [("", [false, false]), ("/a/", [true, false]), ("./b", [false, true]), ("*", [true; 2])]
        {
            let config = with(value).expect(value);
            assert_eq!([Path::new("/a"), &b].map(|dir| config.is_cordoned(dir)), expected);
        }
        assert!(with("/c").expect_err("unknown").contains("must be entries of log.dirs"));
        assert!(with("*,/a").expect_err("not alone").contains("must not contain other values"));
    }
}
