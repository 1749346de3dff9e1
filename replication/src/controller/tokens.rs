//! Delegation tokens (KIP-48): for a limited time, a token authenticates its bearer as its owner on
//! all brokers.

use lean::SortedSet;
use wire::record::metadata::{DelegationTokenRecord, MetadataRecord, RemoveDelegationTokenRecord};

use super::{Controller, Decision, ErrorKind, OperationContext, Rejection, STRING_LEN_MAX};
use crate::image::DelegationToken;

/// A CreateDelegationToken request. Principals are written as `User:name`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateToken {
    /// The principal that the token's bearer acts as.
    pub owner: String,
    /// The principal that requests the token.
    pub requester: String,
    /// The principals that may renew the token, besides its owner and requester.
    pub renewers: Vec<String>,
    /// The current time, in Unix ms.
    pub now_ms: i64,
    /// How long the token is valid before it must be renewed.
    pub hold_ms: i64,
    /// The token's maximum lifetime, including renewals.
    pub max_ms: i64,
}

/// The id and expiry times of a new token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IssuedToken {
    /// The token id: 22 random characters.
    pub id: String,
    /// When the token expires unless it is renewed, in Unix ms.
    pub expires_ms: i64,
    /// The time beyond which the token cannot be renewed, in Unix ms.
    pub max_ms: i64,
}

/// A request to renew or expire a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeToken {
    /// The token id.
    pub id: String,
    /// The principal that sends the request.
    pub by: String,
    /// The current time, in Unix ms.
    pub now_ms: i64,
    /// How long the token stays valid from now; `None` expires it at once.
    pub hold_ms: Option<i64>,
}

impl DelegationToken {
    /// Whether a principal may renew and expire this token.
    #[must_use]
    pub fn is_of(&self, principal: &str) -> bool {
        *self.owner == *principal
            || *self.requester == *principal
            || self.renewers.iter().any(|renewer| **renewer == *principal)
    }

    fn record(&self, expires_ms: i64) -> MetadataRecord {
        DelegationTokenRecord {
            owner: self.owner.to_string(),
            requester: self.requester.to_string(),
            renewers: self.renewers.iter().map(ToString::to_string).collect(),
            issue_timestamp: self.issued_ms,
            max_timestamp: self.max_ms,
            expiration_timestamp: expires_ms,
            token_id: self.id.to_string(),
        }
        .into()
    }
}

impl Controller {
    /// Creates a delegation token.
    pub fn create_token(
        &mut self,
        turn: &mut OperationContext<'_>,
        request: &CreateToken,
    ) -> Decision<Result<IssuedToken, Rejection>> {
        let reject = |kind, text: &str| Decision::unchanged(Err(Rejection::new(kind, text)));
        if !self.metadata_version().has_delegation_tokens() {
            let text = "Delegation tokens need metadata.version 3.6-IV2 or later";
            return reject(ErrorKind::UnsupportedVersion, text);
        }
        let mut names = request.renewers.iter().chain([&request.owner, &request.requester]);
        if request.renewers.len() > RENEWERS_MAX || names.any(|name| name.len() > STRING_LEN_MAX) {
            return reject(
                ErrorKind::InvalidRequest,
                "The token has too many or too long renewers",
            );
        }
        if self.image.tokens().iter().count() >= TOKENS_MAX {
            let text = "There are too many delegation tokens; expire some that are no longer used";
            return reject(ErrorKind::PolicyViolation, text);
        }
        let max_ms = request.now_ms.saturating_add(request.max_ms);
        let expires_ms = request.now_ms.saturating_add(request.hold_ms).min(max_ms);
        let id = turn.random.uuid().to_string();
        let record = DelegationTokenRecord {
            owner: request.owner.clone(),
            requester: request.requester.clone(),
            renewers: request.renewers.clone(),
            issue_timestamp: request.now_ms,
            max_timestamp: max_ms,
            expiration_timestamp: expires_ms,
            token_id: id.clone(),
        };
        self.decide(vec![record.into()], Ok(IssuedToken { id, expires_ms, max_ms }))
    }

    /// Renews or expires a token. Returns its new expiry time in Unix ms.
    pub fn change_token(&mut self, request: &ChangeToken) -> Decision<Result<i64, Rejection>> {
        let reject = |kind| Decision::unchanged(Err(Rejection::plain(kind)));
        let known = self.image.tokens().get(&request.id).cloned();
        let Some(token) = known else { return reject(ErrorKind::DelegationTokenNotFound) };
        if !token.is_of(&request.by) {
            return reject(ErrorKind::DelegationTokenOwnerMismatch);
        }
        let Some(hold_ms) = request.hold_ms else {
            let record = RemoveDelegationTokenRecord { token_id: request.id.clone() };
            return self.decide(vec![record.into()], Ok(request.now_ms));
        };
        if token.expires_ms <= request.now_ms {
            return reject(ErrorKind::DelegationTokenExpired);
        }
        let expires_ms = request.now_ms.saturating_add(hold_ms).min(token.max_ms);
        self.decide(vec![token.record(expires_ms)], Ok(expires_ms))
    }

    /// The records that remove the tokens which these principals own or have requested. A requester has
    /// received the token's password, and could go on as its owner.
    pub(super) fn remove_tokens_of(&self, principals: &SortedSet<String>) -> Vec<MetadataRecord> {
        if principals.is_empty() {
            return Vec::new();
        }
        let tokens = self.image.tokens().iter();
        tokens
            .filter(|it| principals.contains(&*it.owner) || principals.contains(&*it.requester))
            .map(|it| RemoveDelegationTokenRecord { token_id: it.id.to_string() }.into())
            .collect()
    }

    /// Removes up to `most` expired tokens. Returns how many were removed.
    pub fn remove_ended_tokens(&mut self, now_ms: i64, most: usize) -> Decision<usize> {
        let ended = self.image.tokens().iter().filter(|token| token.expires_ms <= now_ms);
        let records: Vec<MetadataRecord> = ended
            .take(most)
            .map(|token| RemoveDelegationTokenRecord { token_id: token.id.to_string() }.into())
            .collect();
        let count = records.len();
        self.decide(records, count)
    }
}

/// The maximum number of renewers. A token's record lists them all, and is written again at each
/// renewal.
const RENEWERS_MAX: usize = 100;
/// The maximum number of tokens. Every node keeps all of them in memory, and scans them to find the
/// one to renew.
const TOKENS_MAX: usize = 100_000;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::tests::World;

    const ALICE: &str = "User:alice";

    fn create(world: &mut World, now_ms: i64) -> IssuedToken {
        let request = CreateToken {
            owner: ALICE.to_owned(),
            requester: "User:boss".to_owned(),
            renewers: vec!["User:carol".to_owned()],
            now_ms,
            hold_ms: 100,
            max_ms: 250,
        };
        let made = world.turn(|controller, turn| controller.create_token(turn, &request));
        made.outcome.expect("made")
    }

    fn change(
        world: &mut World,
        id: &str,
        by: &str,
        now_ms: i64,
        hold_ms: Option<i64>,
    ) -> Result<i64, ErrorKind> {
        let request = ChangeToken { id: id.to_owned(), by: by.to_owned(), now_ms, hold_ms };
        world.controller.change_token(&request).outcome.map_err(|rejection| rejection.kind)
    }

    #[test]
    fn a_token_is_prolonged_up_to_its_end() {
        let mut world = World::new(1);
        let made = create(&mut world, 1000);
        assert_eq!((made.expires_ms, made.max_ms, made.id.len()), (1100, 1250, 22));
        let mut change = |by, now, hold| change(&mut world, &made.id, by, now, hold);
        assert_eq!(change(ALICE, 1050, Some(100)), Ok(1150));
        assert_eq!(change("User:carol", 1140, Some(900)), Ok(1250));
        assert_eq!(change("User:boss", 1150, Some(10)), Ok(1160));
        let mismatch = Err(ErrorKind::DelegationTokenOwnerMismatch);
        assert_eq!(change("User:eve", 1150, Some(10)), mismatch);
        assert_eq!(change(ALICE, 1160, Some(10)), Err(ErrorKind::DelegationTokenExpired));
        assert_eq!(change(ALICE, 1160, None), Ok(1160));
        assert_eq!(change(ALICE, 1160, None), Err(ErrorKind::DelegationTokenNotFound));
    }

    #[test]
    fn what_has_ended_is_removed_in_parts() {
        let mut world = World::new(1);
        (0..5).for_each(|now| drop(create(&mut world, now)));
        let mut sweep = |now, most| world.controller.remove_ended_tokens(now, most).outcome;
        assert_eq!(sweep(99, 10), 0);
        assert_eq!((sweep(102, 2), sweep(102, 2), sweep(102, 2)), (2, 1, 0));
        assert_eq!(world.controller.image().tokens().iter().count(), 2);
    }
}
