//! CreateDelegationToken (38), v1–3: creates a token that authenticates as a user. The controller
//! decides.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::select;
use net_core::calls::Failure;
use net_core::calls::login::Voucher;
use net_core::conn::read::Frame;
use net_core::conn::reply::{Reply, RequestError};
use net_core::conn::withdrawal;
use replication::controller::tokens::CreateToken;
use wire::cursor::Cursor;
use wire::error_code::ErrorCode;
use wire::header::ResponseHeader;
use wire::msg::create_delegation_token::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse,
};
use wire::schema;
use wire::writer::Writer;

use super::tokens::{self, USER, principal};
use super::{Cx, Operation, ResourceKind, forward};

pub(super) async fn handle(cx: &Cx, frame: Frame) -> Reply {
    let mut request: CreateDelegationTokenRequest<'_> = match cx.decode(&frame).await {
        Ok(request) => request,
        Err(error) => return Reply::Close(error),
    };
    let requester = tokens::requester(cx);
    let owner = match request.owner_principal_name.filter(|name| !name.is_empty()) {
        Some(name) => format!("{}:{name}", request.owner_principal_type.unwrap_or(USER)),
        None => requester.clone(),
    };
    let reject = |code: ErrorCode| {
        cx.reply(&CreateDelegationTokenResponse {
            error_code: code.into(),
            issue_timestamp_ms: -1,
            expiry_timestamp_ms: -1,
            max_timestamp_ms: -1,
            ..empty_response(cx, &owner, &requester)
        })
    };
    if let Err(code) = check(cx, &request, &requester, &owner) {
        return reject(code);
    }
    end_with_login(cx, &mut request);
    match to_controller(cx, &request).await {
        Ok(None) => {}
        Ok(Some(response)) => {
            let checked = check_session(cx, issued_id(cx, &response)).await;
            return checked.map_or_else(Reply::Close, |()| cx.pass_on(&response));
        }
        Err(error) => return Reply::Close(error),
    }
    let secret = match tokens::secret(cx) {
        Ok(secret) => secret,
        Err(code) => return reject(code),
    };
    let change = wanted(cx, &request, &requester, &owner);
    let now_ms = change.now_ms;
    let made = cx.change(change).await;
    let made = match made.and_then(|made| made.map_err(Failure::from)) {
        Ok(made) => made,
        Err(failure) => return reject(failure.code),
    };
    if let Err(error) = check_session(cx, None).await {
        return Reply::Close(error);
    }
    let hmac = security::token::hmac(secret.reveal(), &made.id);
    cx.reply(&CreateDelegationTokenResponse {
        issue_timestamp_ms: now_ms,
        expiry_timestamp_ms: made.expires_ms,
        max_timestamp_ms: made.max_ms,
        token_id: &made.id,
        hmac: &hmac,
        ..empty_response(cx, &owner, &requester)
    })
}

/// An identity provider vouches for its user only until its token ends, and cannot revoke a delegation token.
/// The limit goes into the request, so that every kind of controller applies it.
fn end_with_login(cx: &Cx, request: &mut CreateDelegationTokenRequest<'_>) {
    let identity = cx.conn.identity.borrow();
    if let Some(Voucher::Provider { until_ms }) = identity.login.as_ref().map(|it| &it.voucher) {
        // Zero would mean the longest lifetime.
        let rest_ms = until_ms.saturating_sub(cx.core.rt.wall_ms()).max(1);
        if !(1..=rest_ms).contains(&request.max_lifetime_ms) {
            request.max_lifetime_ms = rest_ms;
        }
    }
}

/// Fails if the client's credential was gone when the token was created, because its user's removal has then missed
/// the token. Without the response it is of no use. `awaited` is the token's id, if this core may still lack it.
async fn check_session(cx: &Cx, awaited: Option<String>) -> Result<(), RequestError> {
    let has_token =
        || awaited.as_ref().is_none_or(|id| cx.core.with_image(|it| it.tokens().get(id).is_some()));
    let ended = || withdrawal::of(&cx.core, &cx.conn);
    let known = pin!(cx.core.wait_for(|| has_token() || ended().is_some()));
    select(known, pin!(cx.core.rt.sleep(METADATA_TIMEOUT))).await;
    match ended() {
        Some(why) => {
            let user = cx.conn.identity.borrow().principal.name.clone();
            Err(RequestError::Withdrawn { user, why })
        }
        None if has_token() => Ok(()),
        None => Err(RequestError::NotForwarded(format!(
            "the new delegation token has not reached this broker within {METADATA_TIMEOUT:?}"
        ))),
    }
}

/// The id of the token in a controller's response, unless that is a rejection.
fn issued_id(cx: &Cx, response: &[u8]) -> Option<String> {
    let mut cur = Cursor::new(response);
    ResponseHeader::decode(&mut cur, cx.row.key, cx.version).ok()?;
    let response: CreateDelegationTokenResponse<'_> = schema::decode(&mut cur, cx.version).ok()?;
    (response.error_code == ErrorCode::NONE.0).then(|| response.token_id.to_owned())
}

/// The response of the controller on another node, or `None` if this node decides.
async fn to_controller(
    cx: &Cx,
    request: &CreateDelegationTokenRequest<'_>,
) -> Result<Option<Vec<u8>>, RequestError> {
    if !forward::is_controller_remote(cx).await {
        return Ok(None);
    }
    let mut writer = Writer::new();
    schema::encode(request, &mut writer, cx.version)?;
    forward::send(cx, &writer.into_bytes()).await
}

fn check(
    cx: &Cx,
    request: &CreateDelegationTokenRequest<'_>,
    requester: &str,
    owner: &str,
) -> Result<(), ErrorCode> {
    if owner != requester && !cx.allows(Operation::CreateTokens, ResourceKind::User, owner) {
        return Err(ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED);
    }
    let mut kinds = request.renewers.iter().map(|renewer| renewer.principal_type);
    if principal(owner).0 != USER || kinds.any(|kind| kind != USER) {
        return Err(ErrorCode::INVALID_PRINCIPAL_TYPE);
    }
    Ok(())
}

fn wanted(
    cx: &Cx,
    request: &CreateDelegationTokenRequest<'_>,
    requester: &str,
    owner: &str,
) -> CreateToken {
    let config = &cx.core.node.config;
    let longest = config.delegation_token_max_lifetime_ms;
    let requested = Some(request.max_lifetime_ms).filter(|requested| *requested > 0);
    let renewers = request.renewers.iter();
    CreateToken {
        owner: owner.to_owned(),
        requester: requester.to_owned(),
        renewers: renewers.map(|it| format!("{USER}:{}", it.principal_name)).collect(),
        now_ms: cx.core.rt.wall_ms(),
        hold_ms: config.delegation_token_expiry_time_ms,
        max_ms: requested.map_or(longest, |requested| requested.min(longest)),
    }
}

fn empty_response<'a>(
    cx: &Cx,
    owner: &'a str,
    requester: &'a str,
) -> CreateDelegationTokenResponse<'a> {
    let (principal_type, principal_name) = principal(owner);
    let requester = if cx.version >= OWNERS { principal(requester) } else { ("", "") };
    CreateDelegationTokenResponse {
        principal_type,
        principal_name,
        token_requester_principal_type: requester.0,
        token_requester_principal_name: requester.1,
        throttle_time_ms: cx.throttle_ms(),
        ..CreateDelegationTokenResponse::default()
    }
}

/// The first version in which a token's owner may differ from its requester.
pub(super) const OWNERS: i16 = 3;
/// How long a broker waits for the metadata with a new token.
const METADATA_TIMEOUT: Duration = Duration::from_secs(5);
