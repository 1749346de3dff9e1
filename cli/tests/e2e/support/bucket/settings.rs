//! The settings, as `KEY=VALUE`, with which a node uses a bucket. All name the endpoint, because the
//! default is a cloud.

use std::fs;
use std::path::PathBuf;

use super::server::{ACCOUNT, ACCOUNT_KEY, KEY, SAS, SECRET, WRONG_SECRET};
use super::{Bucket, Kind};

/// Whether the server accepts the credentials. Wrong ones are well formed.
#[derive(Clone, Copy)]
pub(crate) enum Keys {
    Valid,
    Wrong,
}

impl Bucket {
    pub(crate) fn settings(&self) -> Vec<String> {
        self.settings_through(&self.address())
    }

    /// For a proxy at `address`.
    pub(crate) fn settings_through(&self, address: &str) -> Vec<String> {
        [self.place(address), self.credentials(Keys::Valid)].concat()
    }

    /// All but the credentials, for the server at `address`.
    pub(crate) fn place(&self, address: &str) -> Vec<String> {
        let (scheme, account) = match self.kind {
            Kind::S3 => ("s3", None),
            Kind::Gcs => ("gs", None),
            Kind::Azure => ("az", Some(format!("odradek.tier.account.name={ACCOUNT}"))),
        };
        let url = format!("odradek.tier.url={scheme}://tier");
        let endpoint = format!("odradek.tier.endpoint={}", self.endpoint(address));
        [url, endpoint].into_iter().chain(account).collect()
    }

    pub(crate) fn credentials(&self, keys: Keys) -> Vec<String> {
        let (secret, account_key) = match keys {
            Keys::Valid => (SECRET, ACCOUNT_KEY),
            Keys::Wrong => (WRONG_SECRET, WRONG_SECRET),
        };
        match self.kind {
            Kind::S3 => vec![
                format!("odradek.tier.access.key.id={KEY}"),
                format!("odradek.tier.secret.access.key={secret}"),
            ],
            Kind::Gcs => {
                vec![format!("rsm.config.storage.gcs.credentials.json={}", self.file_text(keys))]
            }
            Kind::Azure => vec![format!("odradek.tier.account.key={account_key}")],
        }
    }

    /// The content of an `odradek.tier.credentials.file`.
    pub(crate) fn file_text(&self, keys: Keys) -> String {
        match self.kind {
            Kind::Gcs => fs::read_to_string(self.service_account(keys)).expect("the mock wrote it"),
            Kind::S3 | Kind::Azure => self.credentials(keys).join("\n") + "\n",
        }
    }

    /// A token that the server rejects, as the credentials of a node.
    pub(crate) fn wrong_token(&self) -> Vec<String> {
        match self.kind {
            Kind::S3 => {
                let token = format!("rsm.config.storage.aws.session.token={WRONG_SECRET}");
                [self.credentials(Keys::Valid), vec![token]].concat()
            }
            Kind::Gcs => {
                let json = serde_json::json!({ "access_token": WRONG_SECRET });
                vec![format!("rsm.config.storage.gcs.credentials.json={json}")]
            }
            Kind::Azure => {
                let (signed, _) = SAS.rsplit_once('=').expect("the signature is last");
                vec![format!("odradek.tier.sas.token={signed}={WRONG_SECRET}")]
            }
        }
    }

    /// Texts that are part of valid or wrong credentials.
    pub(crate) fn secrets(&self) -> Vec<String> {
        // The last two begin a JWT.
        let fixed = [SECRET, ACCOUNT_KEY, WRONG_SECRET, "sig=", "eyJ0eXAi", "eyJhbGci"];
        let mut secrets = Vec::from(fixed.map(str::to_owned));
        if self.kind == Kind::Gcs {
            for json in [Keys::Valid, Keys::Wrong].map(|it| self.file_text(it)) {
                secrets.extend(json.split("\\n").filter(|it| it.len() == 64).map(str::to_owned));
            }
        }
        secrets
    }

    /// The settings of Aiven's plug-in, once for each way in which it takes credentials.
    pub(crate) fn plugin_settings(&self) -> Vec<Vec<String>> {
        let endpoint = self.endpoint(&self.address());
        let (class, common, ways) = match self.kind {
            Kind::S3 => (
                "s3.S3Storage",
                format!("s3.bucket.name=tier\ns3.region=us-east-1\ns3.endpoint.url={endpoint}"),
                vec![format!("aws.access.key.id={KEY}\naws.secret.access.key={SECRET}")],
            ),
            Kind::Gcs => (
                "gcs.GcsStorage",
                format!("gcs.bucket.name=tier\ngcs.endpoint.url={endpoint}"),
                vec![
                    format!("gcs.credentials.json={}", self.file_text(Keys::Valid)),
                    format!("gcs.credentials.path={}", self.service_account(Keys::Valid).display()),
                ],
            ),
            Kind::Azure => {
                let account =
                    format!("azure.account.name={ACCOUNT}\nazure.endpoint.url={endpoint}");
                let login = format!("AccountName={ACCOUNT};AccountKey={ACCOUNT_KEY}");
                let ways = vec![
                    format!("{account}\nazure.account.key={ACCOUNT_KEY}"),
                    format!("{account}\nazure.sas.token={SAS}"),
                    format!("azure.connection.string={login};BlobEndpoint={endpoint};"),
                ];
                let common = "azure.container.name=tier\nazure.upload.block.size=400000";
                ("azure.AzureBlobStorage", common.to_owned(), ways)
            }
        };
        let settings = |way: String| -> Vec<String> {
            let own = format!("backend.class={PACKAGE}.storage.{class}\n{common}\n{way}");
            let of_kafka = [
                "remote.log.storage.system.enable=true".to_owned(),
                format!("remote.log.storage.manager.class.name={PACKAGE}.RemoteStorageManager"),
            ];
            own.lines().map(|it| format!("rsm.config.storage.{it}")).chain(of_kafka).collect()
        };
        ways.into_iter().map(settings).collect()
    }

    fn service_account(&self, keys: Keys) -> PathBuf {
        self.folder.path().join(match keys {
            Keys::Valid => "valid.json",
            Keys::Wrong => "wrong.json",
        })
    }
}

const PACKAGE: &str = "io.aiven.kafka.tieredstorage";
