//! The programs that serve a bucket, and the credentials that they accept. None gets the machine's
//! environment, and each listens on the loopback address only.

use std::env;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use super::Kind;
use crate::support::fetched::fetched;

pub(super) fn minio(port: u16) -> Command {
    let mut command = Command::new(minio_program().expect("minio is installed; see .ci/run"));
    let address = format!("127.0.0.1:{port}");
    command.args(["server", "--quiet", "--address", &address, "--certs-dir", "certs", "data"]);
    command.env_clear().stdin(Stdio::null());
    command.env("MINIO_ROOT_USER", KEY).env("MINIO_ROOT_PASSWORD", SECRET);
    // 32 bytes in base64.
    let key = format!("{}:{}=", Kind::S3.encryption_key(), "A".repeat(43));
    command.env("MINIO_KMS_SECRET_KEY", key);
    // Otherwise MinIO would contact its maker, and open a second port on all addresses.
    command.envs(["MINIO_UPDATE", "MINIO_BROWSER", "MINIO_CALLHOME_ENABLE"].map(|it| (it, "off")));
    command
}

/// `minio` on the PATH, or where `.ci/run` installs it.
pub(crate) fn minio_program() -> Option<PathBuf> {
    let installed = env::home_dir().map(|home| home.join(".odradek-minio/bin"));
    let path = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&path).chain(installed).map(|it| it.join("minio")).find(|it| it.is_file())
}

pub(super) fn gcs_mock(port: u16) -> Command {
    let mut command = node();
    command.args(["--eval", include_str!("gcs.js")]).arg(port.to_string());
    command.args([SECRET, Kind::Gcs.encryption_key()]);
    command
}

pub(super) fn azurite(port: u16) -> Command {
    let home = fetched("azurite", |home| {
        let mut npm = Command::new("npm");
        npm.args(["install", "--silent", "--no-audit", "--no-fund", "--ignore-scripts"]);
        npm.arg("--prefix").arg(home).arg(AZURITE);
        vec![npm]
    });
    let mut command = node();
    command.arg(home.join("node_modules/azurite/dist/src/blob/main.js"));
    command.args(["--blobHost", "127.0.0.1", "--blobPort"]).arg(port.to_string());
    command.args(["--disableTelemetry", "--inMemoryPersistence", "--silent"]);
    command.env("AZURITE_ACCOUNTS", format!("{ACCOUNT}:{ACCOUNT_KEY}"));
    command
}

pub(super) fn node() -> Command {
    let mut command = Command::new("node");
    command.env_clear().env("PATH", env::var_os("PATH").unwrap_or_default()).stdin(Stdio::null());
    command
}

const AZURITE: &str = "azurite@3.38.0";

pub(super) const KEY: &str = "testkey";
/// The secret of that key for MinIO, and an access token for the mock of GCS.
pub(super) const SECRET: &str = "testsecret";
pub(super) const ACCOUNT: &str = "testaccount";
pub(super) const ACCOUNT_KEY: &str = "dGVzdHNlY3JldC1vZi1henVyaXRl";
/// An account SAS that is signed with that key.
pub(super) const SAS: &str = "sv=2019-12-12&ss=b&srt=sco&sp=rwdlac&se=2099-01-01&sig=4ol6%2FPlveuQJYDP2MyWBILYZcw1bX8hTdRei8T3TBro%3D";
/// No server accepts it. It is base64, as a key of Azure must be.
pub(super) const WRONG_SECRET: &str = "d3Jvbmctc2VjcmV0LW9mLWEtdGVzdC0w";
