//! A MinIO server on the loopback address, with one bucket. `curl` is the client.

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;

use super::broker::free_port;
use super::eventually;
use super::needs::Need;
use super::process::{self, Running};

/// The server is killed on drop.
pub(crate) struct Minio {
    server: Running,
    endpoint: String,
    folder: TempDir,
}

impl Minio {
    /// Whether the tests can run. If not, the caller is listed as skipped.
    pub(crate) fn is_available() -> bool {
        !Need::Minio.is_missing() && !Need::Curl.is_missing()
    }

    pub(crate) fn start() -> Self {
        let folder = tempfile::tempdir().expect("a directory");
        let address = format!("127.0.0.1:{}", free_port());
        let mut command = Command::new(program().expect("minio is installed; see .ci/run"));
        command.args(["server", "--quiet", "--address", &address, "--certs-dir", "certs", "data"]);
        command.current_dir(folder.path()).env_clear().env("HOME", folder.path());
        command.env("MINIO_ROOT_USER", KEY).env("MINIO_ROOT_PASSWORD", SECRET);
        // Otherwise it would contact its maker, and open a second port on all addresses.
        command
            .envs(["MINIO_UPDATE", "MINIO_BROWSER", "MINIO_CALLHOME_ENABLE"].map(|it| (it, "off")));
        command.stdin(Stdio::null()).stdout(Stdio::null());
        let minio =
            Self { server: Running::start(command), endpoint: format!("http://{address}"), folder };
        eventually("MinIO creates the bucket", LIMIT, || {
            matches!(minio.request("PUT", "", None).0, 200 | 409).then_some(())
        });
        minio
    }

    /// The settings with which a node uses the bucket.
    pub(crate) fn settings(&self) -> Vec<(String, String)> {
        let settings = [
            ("odradek.tier.url", "s3://tier"),
            ("odradek.tier.endpoint", self.endpoint.as_str()),
            ("odradek.tier.access.key.id", KEY),
            ("odradek.tier.secret.access.key", SECRET),
        ];
        settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
    }

    /// `host:port`.
    pub(crate) fn address(&self) -> &str {
        self.endpoint.trim_start_matches("http://")
    }

    /// The keys of all objects, in order.
    pub(crate) fn objects(&self) -> Vec<String> {
        let mut keys: Vec<String> = Vec::new();
        loop {
            let after = keys.last().map(|it| format!("&start-after={}", it.replace('/', "%2F")));
            let page =
                self.expect("GET", &format!("?list-type=2{}", after.unwrap_or_default()), None);
            let page = String::from_utf8(page).expect("XML");
            let found = page.split("<Key>").skip(1).filter_map(|it| it.split_once('<'));
            keys.extend(found.map(|(key, _)| key.to_owned()));
            if !page.contains("<IsTruncated>true") {
                return keys;
            }
        }
    }

    /// Whether a key begins with `prefix`. Unlike [`Self::objects`], it takes one small request.
    pub(crate) fn has_objects(&self, prefix: &str) -> bool {
        let page = self.expect("GET", &format!("?list-type=2&max-keys=1&prefix={prefix}"), None);
        String::from_utf8_lossy(&page).contains("<Key>")
    }

    pub(crate) fn get(&self, key: &str) -> Vec<u8> {
        self.expect("GET", &format!("/{key}"), None)
    }

    pub(crate) fn put(&self, key: &str, bytes: &[u8]) {
        self.expect("PUT", &format!("/{key}"), Some(bytes));
    }

    pub(crate) fn delete(&self, key: &str) {
        self.expect("DELETE", &format!("/{key}"), None);
    }

    /// Makes the server hang: it accepts connections, and does not respond.
    pub(crate) fn pause(&self) {
        process::signal(&self.server.0, libc::SIGSTOP);
    }

    pub(crate) fn resume(&self) {
        process::signal(&self.server.0, libc::SIGCONT);
    }

    fn expect(&self, method: &str, rest: &str, body: Option<&[u8]>) -> Vec<u8> {
        let (status, response) = self.request(method, rest, body);
        assert!(
            status / 100 == 2,
            "{method} {rest}: {status} {}",
            String::from_utf8_lossy(&response)
        );
        response
    }

    /// The status, which is 0 without a response, and the body. `rest` follows the bucket's URL.
    fn request(&self, method: &str, rest: &str, body: Option<&[u8]>) -> (u16, Vec<u8>) {
        let output = tempfile::NamedTempFile::new_in(self.folder.path()).expect("a file");
        let mut curl = Command::new("curl");
        curl.args(["--disable", "--silent", "--noproxy", "*", "--request", method]);
        curl.args(["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", &format!("{KEY}:{SECRET}")]);
        curl.args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]);
        curl.args(["--write-out", "%{http_code}", "--output"]).arg(output.path());
        if body.is_some() {
            curl.args([
                "--header",
                "content-type: application/octet-stream",
                "--data-binary",
                "@-",
            ]);
        }
        curl.arg(format!("{}/tier{rest}", self.endpoint));
        let status = process::run(curl, body.unwrap_or_default(), LIMIT).out.parse().unwrap_or(0);
        (status, std::fs::read(output.path()).expect("curl's output"))
    }
}

/// `minio` on the PATH, or where `.ci/run` installs it.
pub(super) fn program() -> Option<PathBuf> {
    let installed = std::env::home_dir().map(|home| home.join(".odradek-minio/bin"));
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).chain(installed).map(|it| it.join("minio")).find(|it| it.is_file())
}

const KEY: &str = "testkey";
const SECRET: &str = "testsecret";
const LIMIT: Duration = Duration::from_secs(60);
