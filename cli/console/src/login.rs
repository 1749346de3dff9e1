//! Logins. The cluster checks each password or token, and the console keeps it in memory for the
//! session, because every connection to a broker logs in again.

mod attempt;
#[cfg(test)]
mod tests;
mod tokens;

use std::net::IpAddr;
use std::sync::Arc;

use anyhow::{Result, ensure};
use client::cluster::Cluster;
use config::client::ClientLogin;
use http_server::LockedOut;
use http_server::headers::{basic, bearer};
use hyper::StatusCode;
use hyper::header::{self, HeaderMap};
use maud::html;

use self::attempt::{PASSWORD, note};
use crate::failure::{Failure, status_of, unauthorized};
use crate::http::{HttpResponse, header_text, with_header};
use crate::request::Request;
use crate::response::{Response, finish};
use crate::sessions::Proof;
use crate::state::Console;
use crate::url::Url;
use crate::view::Page;
use crate::viewer::Viewer;

/// Whether this is the path of logging in or out.
pub(crate) fn is_own(path: &[String]) -> bool {
    path.first().is_some_and(|it| matches!(it.as_str(), "login" | "logout"))
}

/// Whether this is a path of the login at an identity provider.
pub(crate) fn is_single_sign_on(path: &[String]) -> bool {
    matches!(path, [first, second, ..] if first == "login" && second == "oidc")
}

/// Gives the request its viewer. Returns a response instead if it is one of logging in or out.
pub(crate) fn admit(
    headers: &HeaderMap,
    request: &mut Request<'_>,
) -> Result<Option<HttpResponse>> {
    let (console, peer) = (request.console, request.peer);
    if !console.settings.has_logins() {
        return Ok(None);
    }
    let token = console.sessions.token(headers);
    match (request.path.first().map(String::as_str), request.is_post) {
        _ if is_single_sign_on(&request.path) => {
            return tokens::sign_on(request, headers).map(Some);
        }
        (Some("login"), false) => return Ok(Some(finish(request, form(request, None).into()))),
        (Some("login"), true) => return Ok(Some(submit(request, headers, token))),
        (Some("logout"), true) => return Ok(Some(log_out(request, headers, token))),
        _ => {}
    }
    let resumed = token.map_or(Ok(None), |token| console.sessions.resume(token));
    if resumed.as_ref().is_err_and(|error| status_of(error) == StatusCode::UNAUTHORIZED) {
        console.sessions.end(token);
    }
    request.viewer = if let Some(viewer) = resumed? {
        viewer
    } else if let Some((user, password)) = basic(headers) {
        // A caller who is locked out must not learn that a guess is right.
        let checked = console.sessions.attempts.check(peer, &user);
        let checked = checked.map_err(|why| anyhow::Error::from(locked_out(why)));
        checked.inspect_err(|error| note(console, peer, PASSWORD, &user, Err(error)))?;
        match console.sessions.known(&user, &Proof::Password(password.clone())) {
            Some(viewer) => viewer,
            None => log_in(console, peer, &user, &password)?,
        }
    } else if let Some(token) = bearer(headers) {
        tokens::log_in_bearer(console, peer, token)?
    } else {
        return Err(unauthorized(format!("The cluster requires a login; {}", remedy(console))));
    };
    request.viewer.confirm_login()?;
    Ok(None)
}

/// How a script logs in.
fn remedy(console: &Console) -> &'static str {
    match (console.settings.mechanisms.is_empty(), console.settings.tokens.is_some()) {
        (true, _) => "give a token (Authorization: Bearer TOKEN)",
        (false, false) => "give a user's name and password (curl -u NAME)",
        (false, true) => {
            "give a user's name and password (curl -u NAME), or a token (Authorization: Bearer TOKEN)"
        }
    }
}

fn log_out(request: &Request<'_>, headers: &HeaderMap, token: Option<&str>) -> HttpResponse {
    let console = request.console;
    let grant = token.and_then(|token| console.sessions.grant(token));
    if let Some(viewer) = console.sessions.end(token) {
        let (peer, user) = (request.peer, viewer.user().unwrap_or_default());
        tracing::info!(target: "console", %peer, ?user, "a user logged out at the console");
    }
    let response = match grant.and_then(|it| it.log_out()) {
        Some(url) => tokens::to_logout_page(request, &url),
        None => finish(request, Response::Redirect(Url::of(&["login"]))),
    };
    with_cookie(console, headers, response, None)
}

/// The response to a request without a login, or with one that the cluster no longer accepts.
pub(crate) fn rejected(
    headers: &HeaderMap,
    request: &mut Request<'_>,
    error: &anyhow::Error,
) -> HttpResponse {
    request.console.sessions.revoke(&request.viewer);
    request.viewer = Arc::clone(&request.console.anonymous);
    if request.wants_json || headers.contains_key(header::AUTHORIZATION) {
        let page = Page::new("Log in").failed(StatusCode::UNAUTHORIZED, error);
        let response = finish(request, page.into());
        let settings = &request.console.settings;
        let challenge = match settings.tokens.is_some() {
            true if bearer(headers).is_some() => {
                "Bearer realm=\"Odradek\", error=\"invalid_token\""
            }
            true if settings.mechanisms.is_empty() => "Bearer realm=\"Odradek\"",
            _ => "Basic realm=\"Odradek\"",
        };
        return with_header(response, header::WWW_AUTHENTICATE, challenge);
    }
    let next = if request.is_post { request.path_url() } else { request.url_without(&[]) };
    let is_short = |url: &Url| url.to_string().len() <= BYTES_MAX;
    let next = [next, request.path_url()].into_iter().find(is_short).unwrap_or(Url::of(&[]));
    finish(request, Response::Redirect(Url::of(&["login"]).with("next", next)))
}

fn submit(request: &Request<'_>, headers: &HeaderMap, old_token: Option<&str>) -> HttpResponse {
    let [user, password] =
        ["user", "password"].map(|it| request.params.get(it).unwrap_or_default());
    match log_in(request.console, request.peer, user, password) {
        Ok(viewer) => {
            request.console.sessions.end(old_token);
            let token = request.console.sessions.begin(viewer);
            let next = request.params.get("next").and_then(Url::local);
            let response = finish(request, Response::Redirect(next.unwrap_or(Url::of(&[]))));
            with_cookie(request.console, headers, response, Some(&token))
        }
        Err(error) => finish(request, form(request, Some(&error)).into()),
    }
}

fn log_in(console: &Console, peer: IpAddr, user: &str, password: &str) -> Result<Arc<Viewer>> {
    let outcome = try_password(console, peer, user, password);
    note(console, peer, PASSWORD, user, outcome.as_ref());
    outcome
}

/// Tries the password with each mechanism, because a user may have credentials for only one.
fn try_password(
    console: &Console,
    peer: IpAddr,
    user: &str,
    password: &str,
) -> Result<Arc<Viewer>> {
    if console.settings.mechanisms.is_empty() {
        return Err(unauthorized(format!("The console takes no passwords; {}", remedy(console))));
    }
    let is_usable = |text: &str| (1..=BYTES_MAX).contains(&text.len()) && !text.contains('\0');
    ensure!(
        is_usable(user) && is_usable(password),
        "Give a user name and a password, each of up to {BYTES_MAX} bytes"
    );
    console.sessions.attempts.begin(peer, user).map_err(locked_out)?;
    let mut access = console.anonymous.access();
    for (rejections, mechanism) in console.mechanisms.for_user(user).into_iter().enumerate() {
        access.security.login = Some(ClientLogin {
            mechanism,
            user: user.to_owned(),
            password: password.to_owned().into(),
            ..ClientLogin::default()
        });
        match Cluster::connect_briefly(access.clone()) {
            Err(error) if status_of(&error) == StatusCode::UNAUTHORIZED => {}
            outcome => {
                // A guess that one mechanism has rejected counts, even if the next cannot be tried.
                if outcome.is_ok() || rejections == 0 {
                    console.sessions.attempts.excuse(peer, user);
                }
                outcome?;
                console.mechanisms.accepted(user, mechanism);
                console.sessions.attempts.succeed(peer, user);
                tracing::info!(target: "console", %peer, ?user, "a user logged in at the console");
                return console
                    .sessions
                    .viewer(Viewer::new(access), Proof::Password(password.to_owned()));
            }
        }
    }
    tracing::info!(target: "console", %peer, ?user, "a login at the console failed");
    Err(unauthorized("The user name or password is wrong"))
}

fn locked_out(why: LockedOut) -> Failure {
    Failure(StatusCode::TOO_MANY_REQUESTS, why.to_string())
}

/// Sets the session's cookie, or removes it.
fn with_cookie(
    console: &Console,
    headers: &HeaderMap,
    response: HttpResponse,
    token: Option<&str>,
) -> HttpResponse {
    let (name, value) = (console.sessions.cookie(headers), token.unwrap_or_default());
    let ends = if token.is_none() { "; Max-Age=0" } else { "" };
    let cookie = format!("{name}={value}; {}{ends}", cookie_attributes(console, headers));
    with_header(response, header::SET_COOKIE, &cookie)
}

fn cookie_attributes(console: &Console, headers: &HeaderMap) -> String {
    // A proxy may end TLS. A false header harms only its sender, so the proxy need not be trusted.
    let says_https =
        |name: &str| header_text(headers, name).is_some_and(|it| it.starts_with("https"));
    let is_https = console.settings.https.is_some()
        || says_https("origin")
        || says_https("x-forwarded-proto")
        || console.settings.provider().is_some_and(|it| it.client.is_https_at(headers));
    let secure = if is_https { "; Secure" } else { "" };
    let prefix = console.settings.proxy.prefix.as_str();
    let path = if prefix.is_empty() { "/" } else { prefix };
    // With `Lax`, a link in a chat or an alert opens its page. `guard` stops other sites' forms.
    format!("Path={path}; HttpOnly; SameSite=Lax{secure}")
}

fn form(request: &Request<'_>, error: Option<&anyhow::Error>) -> Page {
    let takes_passwords = !request.console.settings.mechanisms.is_empty();
    let mut page = Page::new("Log in").about(html! {
        @if request.console.settings.tokens.is_some() {
            "The cluster's ACLs decide what you can see and change."
        } @else {
            "Use a user of the cluster. Its ACLs decide what you can see and change."
        }
    });
    if let Some(error) = error {
        page = page.failed(status_of(error), error);
    }
    // This page needs no login, so it must stay small.
    let [next, user] =
        ["next", "user"].map(|name| request.params.get(name).filter(|it| it.len() <= BYTES_MAX));
    page = tokens::offer(request, page, next);
    if !takes_passwords {
        return page;
    }
    let is_only_way = request.console.settings.provider().is_none();
    page.html(html! {
        form.card.change method="post" action="/login" {
            input type="hidden" name="next" value=[next];
            .field {
                label for="user" { "User" }
                input #user name="user" value=[user] required autofocus[is_only_way]
                    autocomplete="username" autocapitalize="none";
            }
            .field {
                label for="password" { "Password" }
                input #password type="password" name="password" required
                    autocomplete="current-password";
            }
            .buttons { button.primary[is_only_way] { "Log in" } }
        }
    })
}

const BYTES_MAX: usize = 1024;
