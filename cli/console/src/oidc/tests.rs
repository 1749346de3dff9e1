//! The flow and the refreshes, against a mock provider.

use std::net::IpAddr;
use std::sync::Arc;

use anyhow::Result;
use config::client::TokenSupply;
use hyper::StatusCode;
use security::oauth::openid::{Stated, code_challenge};
use serde_json::{Value, json};

use super::flow::PENDING_MAX;
use super::mock::{Mock, claim_names, eventually, params, provider};
use super::{Grant, OidcOptions, Pendings, Provider, now_s};
use crate::failure::status_of;
use crate::sessions::{Proof, Sessions};
use crate::url::Url;
use crate::viewer::Viewer;

struct Flow {
    mock: Mock,
    provider: Arc<Provider>,
    pendings: Pendings,
}

impl Flow {
    fn new() -> Self {
        let mock = Mock::start();
        Self { provider: provider(&mock.options()), mock, pendings: Pendings::default() }
    }

    /// Returns the query with which the browser comes back.
    fn begin(&self) -> Result<String> {
        Ok(self.mock.authorize(&self.begin_from(1)?))
    }

    fn begin_from(&self, address: u8) -> Result<String> {
        self.pendings.begin(&self.provider, IpAddr::from([10, 0, 0, address]), "b", Url::of(&[]))
    }

    fn complete(&self, query: &str, browser: Option<&str>) -> Result<Arc<Grant>> {
        let response = params(query);
        self.pendings.take(response.get("state"), browser)?.complete(&self.provider, &response)
    }

    fn log_in(&self) -> Result<Arc<Grant>> {
        self.complete(&self.begin()?, Some("b"))
    }
}

/// Checks that the error has these words, and no token, code or secret.
#[track_caller]
fn assert_fails<T>(outcome: Result<T>, status: u16, words: &str) {
    let error = outcome.err().expect(words);
    let text = format!("{error:#}");
    assert!(text.contains(words) && !text.contains("hush") && !text.contains("eyJ"), "{text}");
    assert_eq!(status_of(&error).as_u16(), status, "{text}");
}

fn refresh(grant: &Grant) {
    grant.age(true);
    grant.wait();
}

#[test]
fn the_challenge_is_that_of_rfc_7636() {
    let challenge = code_challenge("dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk");
    assert_eq!(challenge, "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM");
}

#[test]
fn a_login_is_completed_once_and_only_by_its_browser() {
    let flow = Flow::new();
    let query = flow.begin().unwrap();
    assert_fails(flow.complete(&query, None), 401, "no cookie");
    assert_fails(flow.complete(&query, Some("other")), 401, "another browser");
    for state in ["&state=wrong", "&state="] {
        assert_fails(flow.complete(&(query.clone() + state), Some("b")), 401, "login is over");
    }
    assert_eq!(flow.mock.count("/token"), 0);
    assert_eq!(flow.complete(&query, Some("b")).unwrap().identity().unwrap().user, "anna");
    assert_fails(flow.complete(&query, Some("b")), 401, "login is over");
    // PKCE keeps a code from being used in another login, whether it is used up or not.
    for stolen in [query, flow.begin().unwrap()] {
        let code = stolen.split('&').next().unwrap();
        let query = format!("{}&{code}", flow.begin().unwrap());
        assert_fails(flow.complete(&query, Some("b")), 401, "invalid_grant");
    }
    assert_eq!(flow.mock.count("/.well-known/openid-configuration"), 1);
}

#[test]
fn a_response_must_name_the_issuer() {
    let flow = Flow::new();
    let with = |change: &dyn Fn(String) -> String| flow.complete(&change(flow.begin()?), Some("b"));
    assert_fails(with(&|it| it + "&iss=https://other"), 401, "from the issuer \"https://other\"");
    assert_fails(with(&|it| it.replace("iss=", "x=")), 401, "from the issuer \"\"");
    assert_fails(
        with(&|it| it + "&error=access_denied"),
        401,
        "rejected the login with access_denied",
    );
    assert_eq!(flow.mock.count("/token"), 0);
}

#[test]
fn a_wrong_id_token_is_rejected_and_a_small_skew_is_not() {
    let (flow, now_s) = (Flow::new(), now_s());
    for (claims, words) in [
        (json!({"nonce": "other"}), "nonce of another login"),
        (json!({"nonce": null}), "nonce of another login"),
        (json!({"iss": "https://other"}), "is from \"https://other\""),
        (json!({"aud": ["kafka", "other"]}), "is for \"kafka, other\""),
        (json!({"aud": ["console", "other"], "azp": "other"}), "is for \"other\""),
        (json!({"sub": ""}), "no subject"),
        (json!({"exp": null}), "lacks exp"),
        (json!({"iat": now_s - 4_000, "exp": now_s - 3_600}), "compare the clocks"),
        (json!({"nbf": now_s + 3_600}), "compare the clocks"),
    ] {
        flow.mock.state().id = claims;
        assert_fails(flow.log_in(), 401, words);
    }
    for claims in [json!({"exp": now_s - 20}), json!({"nbf": now_s + 60, "iat": now_s + 60})] {
        flow.mock.state().id = claims;
        assert!(flow.log_in().is_ok());
    }
}

#[test]
fn keys_are_read_again_when_they_rotate() {
    let flow = Flow::new();
    let grant = flow.log_in().and_then(|_| flow.log_in()).unwrap();
    assert_eq!(flow.mock.count("/keys"), 1);
    flow.mock.state().keys = (1, 1);
    refresh(&grant);
    assert!(grant.identity().is_ok() && flow.log_in().is_ok());
    assert_eq!(flow.mock.count("/keys"), 2);
    flow.mock.state().keys = (2, 1);
    assert_fails(flow.log_in(), 401, "a key that the provider does not list");
}

#[test]
fn a_provider_that_is_down_or_wrong_is_asked_again_at_the_next_login() {
    let flow = Flow::new();
    flow.mock.state().status = Some(502);
    assert_fails(flow.log_in(), 503, "status 502");
    flow.mock.state().status = None;
    for (discovery, words) in [
        (json!({"issuer": "https://other"}), "names another issuer"),
        (json!({"authorization_endpoint": "javascript:alert(1)"}), "no authorization_endpoint"),
        (json!({"end_session_endpoint": 1, "jwks_uri": null}), "no jwks_uri"),
    ] {
        flow.mock.state().discovery = discovery;
        assert_fails(flow.log_in(), 503, words);
    }
    let methods = json!({"token_endpoint_auth_methods_supported": ["client_secret_post"]});
    flow.mock.state().discovery = methods;
    assert!(flow.log_in().is_ok());
    let client_secret = Some("hush, but wrong".to_owned().into());
    let provider = provider(&OidcOptions { client_secret, ..flow.mock.options() });
    assert_fails(Flow { provider, ..flow }.log_in(), 401, "invalid_client");
}

#[test]
fn a_flood_of_logins_pushes_out_only_its_own() {
    let flow = Flow::new();
    let other = flow.begin().unwrap();
    let first = flow.mock.authorize(&flow.begin_from(2).unwrap());
    assert!((0..PENDING_MAX).all(|_| flow.begin_from(2).is_ok()));
    assert_fails(flow.complete(&first, Some("b")), 401, "login is over");
    assert!(flow.complete(&other, Some("b")).is_ok());
}

#[test]
fn the_id_token_is_sent_if_it_is_chosen() {
    let flow = Flow::new();
    let audience = |flow: &Flow| {
        let token = flow.log_in().unwrap().token().unwrap();
        Stated::by(token.reveal()).unwrap().audiences().concat()
    };
    assert_eq!(audience(&flow), "kafka");
    let provider = provider(&OidcOptions { uses_id_token: true, ..flow.mock.options() });
    assert_eq!(audience(&Flow { provider, ..flow }), "console");
}

#[test]
fn parallel_requests_share_one_refresh_and_other_groups_get_new_caches() {
    let (flow, sessions) = (Flow::new(), Sessions::new(1));
    let grant = flow.log_in().unwrap();
    let first = Viewer::with_identity(<_>::default(), grant.identity().ok());
    let first = sessions.viewer(first, Proof::Grant(Arc::clone(&grant))).unwrap();
    let session = sessions.begin(Arc::clone(&first));
    let viewer = || sessions.resume(&session).unwrap().unwrap();
    for round in 2..5 {
        grant.age(true);
        std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| grant.token().unwrap());
            }
        });
        assert_eq!(flow.mock.count("/token"), round);
        assert!(Arc::ptr_eq(&viewer(), &first));
    }
    let groups: Vec<_> = (0..1_000).map(|it| format!("{it:036}")).collect();
    flow.mock.state().access = json!({"groups": groups});
    refresh(&grant);
    assert!(!Arc::ptr_eq(&viewer(), &first) && Arc::ptr_eq(&viewer(), &viewer()));
    assert_eq!(viewer().identity.as_ref().unwrap().groups, groups);
}

#[test]
fn a_refresh_that_hangs_or_fails_keeps_the_session() {
    let flow = Flow::new();
    let grant = flow.log_in().unwrap();
    let token = grant.token();
    flow.mock.state().hung = Some(Vec::new());
    grant.age(false);
    assert!((0..100).all(|_| grant.token() == token && !grant.needs_waiting()));
    eventually("the refresh arrives", &|| flow.mock.count("/token") == 2);
    grant.end_in(crate::http::QUEUE_LIMIT);
    assert!(grant.needs_waiting(), "the token could end while a request waits for a worker");
    grant.age(true);
    assert!(grant.needs_waiting());
    assert_fails(grant.identity(), 503, "has not responded");
    flow.mock.state().hung = None;
    grant.wait();
    assert_fails(grant.identity(), 503, "cannot be reached");
    grant.age(true);
    eventually("the next refresh succeeds", &|| grant.identity().is_ok());
    assert_eq!(flow.mock.count("/token"), 3);
}

#[test]
fn a_rejected_refresh_or_another_user_ends_the_session_at_once() {
    let flow = Flow::new();
    for (is_revoked, access, words) in
        [(true, Value::Null, "invalid_grant"), (false, json!({"sub": "bob"}), "another user")]
    {
        let grant = flow.log_in().unwrap();
        flow.mock.state().refresh.take_if(|_| is_revoked);
        flow.mock.state().access = access;
        grant.age(false);
        let has_ended = |error: anyhow::Error| status_of(&error) == StatusCode::UNAUTHORIZED;
        eventually("the session ends", &|| grant.identity().is_err_and(has_ended));
        assert_fails(grant.identity(), 401, words);
        assert!(grant.token().is_err());
    }
}

#[test]
fn a_logout_revokes_the_refresh_token_and_shows_no_token() {
    let flow = Flow::new();
    let grant = flow.log_in().unwrap();
    assert_eq!(grant.log_out(), Some(format!("{}/logout?client_id=console", flow.mock.url)));
    eventually("the token is revoked", &|| flow.mock.state().refresh.is_none());
    refresh(&grant);
    assert_fails(grant.identity(), 401, "has ended");
}

#[test]
fn wrong_settings_are_named() {
    let (own, bare) = (["state=a".to_owned()], ["hush".to_owned()]);
    let valid = || OidcOptions {
        public_url: "https://tools.example.com/kafka",
        issuer: "http://127.0.0.1:1",
        client_id: "console",
        ..OidcOptions::default()
    };
    let load = |options: OidcOptions<'_>, prefix: &str| {
        let prefix = options.place(prefix, &mut Vec::new())?;
        Provider::new(&options, claim_names()).map(|_| prefix)
    };
    assert_eq!(["", "/kafka/"].map(|it| load(valid(), it).unwrap()), ["/kafka"; 2]);
    assert_fails(load(valid(), "/other"), 400, "make them equal");
    for (options, words) in [
        (OidcOptions { issuer: "", ..valid() }, "--oidc-issuer is missing"),
        (OidcOptions { client_id: "", ..valid() }, "needs --oidc-client-id"),
        (OidcOptions { public_url: "", ..valid() }, "needs --public-url"),
        (OidcOptions { public_url: "tools.example.com", ..valid() }, "must be a URL"),
        (OidcOptions { public_url: "https://h/login/oidc/callback/", ..valid() }, "remove /login"),
        (OidcOptions { issuer: "https://a:hush@login.invalid", ..valid() }, "must be a URL"),
        (OidcOptions { issuer: "http://login.invalid", ..valid() }, "need https"),
        (OidcOptions { issuer: "http://localhost/.well-known/x", ..valid() }, "the issuer itself"),
        (OidcOptions { parameters: &own, ..valid() }, "sets state itself"),
        (OidcOptions { parameters: &bare, ..valid() }, "NAME=VALUE"),
    ] {
        assert_fails(load(options, ""), 400, words);
    }
}
