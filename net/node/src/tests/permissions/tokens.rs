//! Logins with OAuth tokens that name groups.

use std::net::SocketAddr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use engine::rt::Rt;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use security::oauth::BearerMessage;
use tempfile::NamedTempFile;
use wire::api_key::ApiKey;
use wire::msg::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use wire::msg::sasl_handshake::SaslHandshakeRequest;

use super::cluster::Cluster;
use crate::testing::Client;

/// The user of all tokens, whom no ACL names.
pub(super) const MEMBER: &str = "member";

fn key() -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[7; 32]).expect("a key")
}

/// Lets all listeners take tokens. The file with the public key must live as long as the cluster.
pub(super) fn accept_tokens(cluster: &mut Cluster) -> NamedTempFile {
    let (file, x) =
        (NamedTempFile::new().expect("a file"), URL_SAFE_NO_PAD.encode(key().public_key()));
    let keys = format!(r#"{{"keys":[{{"kty":"OKP","crv":"Ed25519","x":"{x}"}}]}}"#);
    std::fs::write(file.path(), keys).expect("written");
    cluster.settings.extend([
        "sasl.enabled.mechanisms=PLAIN,OAUTHBEARER".to_owned(),
        format!("sasl.oauthbearer.jwks.endpoint.url=file://{}", file.path().display()),
        "sasl.oauthbearer.expected.issuer=provider".to_owned(),
        "odradek.oauth.groups.claim=/realm/groups".to_owned(),
    ]);
    file
}

pub(super) async fn log_in_with(rt: &Rt, addr: SocketAddr, groups: &[String]) -> Client {
    let mut client = Client::connect(rt, addr).await;
    present_token(rt, &mut client, groups).await;
    client
}

/// Logs in, or in again. A second must have passed since the connection's last login.
pub(super) async fn present_token(rt: &Rt, client: &mut Client, groups: &[String]) {
    assert_eq!(try_token(rt, client, groups).await, Some(true), "the token is accepted");
}

/// Whether the token is accepted; `None` if the connection is closed.
pub(super) async fn try_token(rt: &Rt, client: &mut Client, groups: &[String]) -> Option<bool> {
    try_token_of(rt, client, (MEMBER, groups), 3600).await
}

/// Like [`try_token`], for any user and a token that ends after so many seconds.
pub(super) async fn try_token_of(
    rt: &Rt,
    client: &mut Client,
    (user, groups): (&str, &[String]),
    seconds: i64,
) -> Option<bool> {
    let ends = rt.wall_ms() / 1000 + seconds;
    let claims = format!(
        r#"{{"iss":"provider","sub":"{user}","iat":1,"exp":{ends},"realm":{{"groups":{groups:?}}}}}"#
    );
    let signed =
        [r#"{"alg":"EdDSA"}"#, claims.as_str()].map(|it| URL_SAFE_NO_PAD.encode(it)).join(".");
    let signature = URL_SAFE_NO_PAD.encode(key().sign(signed.as_bytes()));
    let handshake = SaslHandshakeRequest { mechanism: "OAUTHBEARER" };
    client.call(ApiKey::SaslHandshake, 1, &handshake, |_| ()).await.expect("a response");
    let message = BearerMessage::message(&format!("{signed}.{signature}"));
    let request = SaslAuthenticateRequest { auth_bytes: &message };
    let is_in = client.call(ApiKey::SaslAuthenticate, 1, &request, |cur| {
        let response = SaslAuthenticateResponse::decode(cur, 1).expect("a response");
        response.error_code == 0 && response.auth_bytes.is_empty()
    });
    is_in.await
}
