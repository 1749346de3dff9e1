//! Amazon's sources of temporary access keys.
//!
//! The library has them too, but drops valid keys when a renewal fails, and does not reveal when they expire.

use std::path::PathBuf;
use std::time::Duration;

use hyper::Request;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE};
use jiff::Timestamp;
use serde_json::Value;

use super::failure::{Failure, field};
use super::file::{read_authorization, read_token};
use super::guard::Guard;
use super::token::{FORM_TYPE, SECONDS_LEFT_MIN, Token, escaped, no_token};

#[derive(Clone)]
pub(super) enum Source {
    /// The token service (STS) gives a role's keys for the token in this file.
    WebIdentity { role: String, token_file: PathBuf },
    /// The agent of ECS, or with a token that of EKS Pod Identity.
    Container { token_file: Option<PathBuf> },
    /// The metadata service of EC2, in its version 2.
    Instance,
}

impl Source {
    /// New keys, and how long they are valid.
    pub(super) async fn fetch(
        &self,
        url: &str,
        guard: &Guard,
    ) -> Result<(Token, Duration), Failure> {
        let body = match self {
            Self::WebIdentity { role, token_file } => {
                let token = read_token(token_file).await?;
                let form = format!(
                    "{ASSUME_ROLE}&RoleArn={}&WebIdentityToken={}",
                    escaped(role.as_bytes()),
                    escaped(token.reveal().as_bytes())
                );
                let body =
                    guard.text(Request::post(url).header(CONTENT_TYPE, FORM_TYPE), form).await?;
                return keys(|name| field(&body, name), "SessionToken")
                    .ok_or_else(|| no_token(&body));
            }
            Self::Container { token_file: None } => {
                guard.text(Request::get(url), String::new()).await?
            }
            Self::Container { token_file: Some(path) } => {
                let token = read_authorization(path).await?;
                guard
                    .text(Request::get(url).header(AUTHORIZATION, token.reveal()), String::new())
                    .await?
            }
            Self::Instance => of_instance(url, guard).await?,
        };
        let json: Value = serde_json::from_slice(body.as_bytes()).unwrap_or_default();
        keys(|name| json[name].as_str(), "Token").ok_or_else(|| no_token(&body))
    }
}

async fn of_instance(url: &str, guard: &Guard) -> Result<String, Failure> {
    let begin = Request::put(format!("{url}/latest/api/token"))
        .header("x-aws-ec2-metadata-token-ttl-seconds", "600");
    let session = guard.text(begin, String::new()).await?;
    let get = |role: &str| {
        Request::get(format!("{url}/latest/meta-data/iam/security-credentials/{role}"))
            .header("x-aws-ec2-metadata-token", session.trim())
    };
    let role = guard.text(get(""), String::new()).await?;
    guard.text(get(role.trim()), String::new()).await
}

fn keys<'a>(get: impl Fn(&str) -> Option<&'a str>, token: &str) -> Option<(Token, Duration)> {
    // The library puts the id and the token into headers.
    let text = |name| get(name).filter(|it| it.bytes().all(|it| it.is_ascii_graphic()));
    let end: Timestamp = get("Expiration")?.parse().ok()?;
    // EC2 keeps giving keys past their end during an outage of its own, and S3 still accepts them.
    let life = Duration::try_from(end.duration_since(Timestamp::now()))
        .unwrap_or(Duration::from_secs(SECONDS_LEFT_MIN));
    let access_key = Some((text("AccessKeyId")?.to_owned(), text("SecretAccessKey")?.to_owned()));
    Some((Token { text: text(token)?.to_owned(), access_key }, life))
}

const ASSUME_ROLE: &str = "Action=AssumeRoleWithWebIdentity&Version=2011-06-15\
    &DurationSeconds=3600&RoleSessionName=odradek";
