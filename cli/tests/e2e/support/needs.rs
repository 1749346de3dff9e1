//! What tests need of the machine, and the list of those that were skipped for lack of it.
//!
//! Rust's harness cannot skip a test at run time, and hides the output of one that passes. So skipped
//! tests are written to a file, which `cli/tests/skipped` prints when all test programs have run.

use std::fs::{self, File};
use std::io::{self, Write};
use std::process::Command;
use std::sync::OnceLock;
use std::{env, thread};

use super::bucket::server::minio_program;
use super::process::available;

const LIST: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/skipped.tsv");

/// A program that a machine may lack.
#[derive(Clone, Copy)]
pub(crate) enum Need {
    Chromium,
    Curl,
    Go,
    Java,
    Kcat,
    Kerberos,
    Minio,
    Npm,
    Promtool,
    Python,
}

impl Need {
    /// Whether the machine lacks what is needed. If so, the calling test is listed as skipped, or fails in CI.
    pub(crate) fn is_missing(self) -> bool {
        static FOUND: [OnceLock<bool>; Need::Python as usize + 1] = [const { OnceLock::new() }; _];
        let is_missing = !FOUND[self as usize].get_or_init(|| self.probe());
        if is_missing {
            let (need, remedy) = self.remedy();
            fail_in_ci(need, remedy);
            skip(need, remedy);
        }
        is_missing
    }

    fn probe(self) -> bool {
        match self {
            Self::Chromium => available(&chromium(), "--version"),
            Self::Curl => available("curl", "--version"),
            Self::Go => go_minor().is_some_and(|minor| minor >= 27),
            Self::Java => ["java", "javac", "mvn"].iter().all(|it| available(it, "-version")),
            Self::Kcat => available("kcat", "-V"),
            Self::Kerberos => super::kdc::is_installed(),
            Self::Minio => minio_program().is_some(),
            Self::Npm => available("npm", "--version"),
            Self::Promtool => available("promtool", "--version"),
            // Debian's Python cannot make a virtual environment without another package.
            Self::Python => available("python3", "-cimport ensurepip"),
        }
    }

    fn remedy(self) -> (&'static str, &'static str) {
        match self {
            Self::Chromium => ("Chromium", "Run `apt-get install chromium fonts-liberation`."),
            Self::Curl => ("curl", "Run `apt-get install curl`."),
            Self::Go => ("Go 1.27 or newer", "Install it from https://go.dev/dl."),
            Self::Java => (
                "JDK 25 and Maven 3.10",
                "Install them from https://adoptium.net and https://maven.apache.org.",
            ),
            Self::Kcat => ("kcat", "Run `apt-get install kcat`."),
            Self::Kerberos => (
                "MIT Kerberos",
                "Run `apt-get install krb5-kdc krb5-admin-server krb5-user \
                 libsasl2-modules-gssapi-mit`.",
            ),
            Self::Minio => (
                "MinIO",
                "Run `micromamba create -p ~/.odradek-minio -c conda-forge minio-server`.",
            ),
            Self::Npm => ("Node.js 26 with npm", "Install it from https://nodejs.org."),
            Self::Promtool => ("promtool", "Run `apt-get install prometheus`."),
            Self::Python => ("Python 3.15 with venv", "Install it from https://www.python.org."),
        }
    }
}

/// The browser's program.
pub(crate) fn chromium() -> String {
    env::var("ODRADEK_CHROMIUM").unwrap_or_else(|_| "chromium".to_owned())
}

fn go_minor() -> Option<u32> {
    let version = Command::new("go").args(["env", "GOVERSION"]).output().ok()?.stdout;
    let minor = str::from_utf8(&version).ok()?.strip_prefix("go1.")?;
    minor.split(|it: char| !it.is_ascii_digit()).next()?.parse().ok()
}

/// Lists the calling test as skipped because it does not run as root, or fails it in CI.
pub(crate) fn skip_without_root() {
    let (need, remedy) = ("root", "Run the tests as root on a disposable machine.");
    fail_in_ci(need, remedy);
    skip(need, remedy);
}

/// Lists the calling test as skipped because it cannot make loop devices or network namespaces.
/// Containers deny those even to root, so only a long run fails, which would prove nothing.
pub(crate) fn skip_without_devices() {
    let need = "loop devices and network namespaces";
    let remedy = "Run the tests as root on a disposable machine, with e2fsprogs and iproute2.";
    assert!(env::var_os("ODRADEK_KILL_ROUNDS").is_none(), "a long run needs {need}. {remedy}");
    skip(need, remedy);
}

/// Whether slow tests run their full form, as in `.ci/release slow`.
pub(crate) fn is_slow_run() -> bool {
    env::var_os("ODRADEK_SLOW").is_some()
}

/// Whether a test that has no short form of its own is left out of this run. If so, it is listed.
pub(crate) fn is_left_to_slow_run() -> bool {
    if !is_slow_run() {
        leave_to_long_checks();
    }
    !is_slow_run()
}

/// Lists the calling test as one that only the long checks run.
pub(crate) fn leave_to_long_checks() {
    list("time", "`.ci/release`, `.ci/search` and `.ci/measure` run them.");
}

fn fail_in_ci(need: &str, remedy: &str) {
    assert!(env::var_os("CI").is_none(), "this test needs {need}, and CI must not skip. {remedy}");
}

fn skip(need: &str, remedy: &str) {
    list(need, remedy);
    // Past the harness, for a run of this program alone.
    let line = format!("{} is skipped for lack of {need}\n", test_name());
    let _ = io::stderr().write_all(line.as_bytes());
}

fn list(need: &str, remedy: &str) {
    let line = format!("{}\t{need}\t{remedy}\n", test_name());
    let file = File::options().append(true).create(true).open(LIST);
    file.and_then(|mut file| file.write_all(line.as_bytes())).expect("a writable target directory");
}

/// The harness names each test's thread after the test.
fn test_name() -> String {
    thread::current().name().unwrap_or("unnamed").to_owned()
}

/// Forgets what earlier runs skipped.
pub(super) fn clear_list() {
    let _ = fs::remove_file(LIST);
}
