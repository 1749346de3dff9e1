//! The directories that a configuration names.
//!
//! A `metadata.log.dir` that is not in `log.dirs` is *separate*.

use std::path::{Path, PathBuf};

use crate::Config;

/// `metadata.log.dir`, if it is set. Otherwise the log may be in any of `log.dirs`.
#[must_use]
pub fn named_dir(config: &Config) -> Option<PathBuf> {
    let is_set = config.metadata_log_dir.as_deref().is_some_and(|dir| !dir.is_empty());
    is_set.then(|| absolute(config.metadata_log_dir()))
}

/// `metadata.log.dir`, if it is not one of `log.dirs`.
pub fn separate_dir(config: &Config) -> Option<PathBuf> {
    named_dir(config).filter(|named| config.log_dirs().iter().all(|dir| absolute(dir) != *named))
}

/// The absolute paths of `log.dirs`, and then that of a separate `metadata.log.dir`.
#[must_use]
pub fn all_dirs(config: &Config) -> Vec<PathBuf> {
    config.log_dirs().iter().map(|dir| absolute(dir)).chain(separate_dir(config)).collect()
}

/// Checks that a separate metadata directory is not inside a log directory.
///
/// # Errors
/// Names both directories.
pub fn check_nesting(config: &Config) -> Result<(), String> {
    let Some(inner) = separate_dir(config) else { return Ok(()) };
    let outer = config.log_dirs().iter().find(|dir| inner.starts_with(absolute(dir)));
    outer.map_or(Ok(()), |outer| {
        let (inner, outer) = (inner.display(), outer.display());
        Err(format!(
            "metadata.log.dir {inner} is inside the log directory {outer}, which may hold only \
             partitions; move it outside, or on a node without partitions set log.dirs={inner}"
        ))
    })
}

/// The absolute path without a trailing slash, as Kafka's tools show and request it.
pub fn absolute(path: &Path) -> PathBuf {
    // This fails if the working directory was deleted; then keep the path as it is.
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    path.components().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_made_absolute() {
        let shown = |path: &str| absolute(Path::new(path)).display().to_string();
        let here = std::env::current_dir().expect("tests run somewhere").display().to_string();
        assert_eq!(shown("./rel/"), format!("{here}/rel"));
        assert_eq!(shown("rel"), format!("{here}/rel"));
        assert_eq!(shown("/a/./b//"), "/a/b");
    }
}
