use wire::record::metadata::FeatureLevelRecord;

use super::*;
use crate::controller::tests::World;

fn set(user: &str, mechanism: i8, iterations: i32) -> CredentialChange {
    let credential = ScramCredential {
        salt: b"salt".to_vec(),
        stored_key: vec![1; 32],
        server_key: vec![2; 32],
        iterations,
    };
    CredentialChange { user: user.to_owned(), mechanism, credential: Some(credential) }
}

fn remove(user: &str, mechanism: i8) -> CredentialChange {
    CredentialChange { user: user.to_owned(), mechanism, credential: None }
}

fn alter(world: &mut World, changes: Vec<CredentialChange>) -> Vec<(String, Option<ErrorKind>)> {
    let decision = world.controller.alter_credentials(&AlterCredentials(changes));
    let outcomes = decision.outcome.into_iter();
    outcomes.map(|it| (it.user, it.result.err().map(|rejection| rejection.kind))).collect()
}

#[test]
fn users_get_credentials_and_lose_them() {
    let mut world = World::new(1);
    let both = vec![set("carol", 1, 4096), set("carol", 2, 16_384)];
    assert_eq!(alter(&mut world, both), [("carol".to_owned(), None)]);
    assert_eq!(world.controller.image().scram().iter().count(), 2);
    assert_eq!(alter(&mut world, vec![remove("carol", 1)]), [("carol".to_owned(), None)]);
    assert!(world.controller.image().scram().get(1, "carol").is_none());
    assert!(world.controller.image().scram().get(2, "carol").is_some());
}

#[test]
fn what_is_wrong_with_one_user_does_not_hold_up_others() {
    let mut world = World::new(1);
    let mut empty = set("empty", 1, 4096);
    empty.credential.as_mut().expect("set").stored_key.clear();
    let changes = vec![
        set("good", 1, 4096),
        set("few", 1, 4095),
        set("many", 1, 16_385),
        set("other", 3, 4096),
        set("twice", 1, 4096),
        set("twice", 1, 4096),
        remove("nobody", 1),
        set("", 1, 4096),
        empty,
    ];
    let expected = [
        ("", Some(ErrorKind::UnacceptableCredential)),
        ("empty", Some(ErrorKind::UnacceptableCredential)),
        ("few", Some(ErrorKind::UnacceptableCredential)),
        ("good", None),
        ("many", Some(ErrorKind::UnacceptableCredential)),
        ("nobody", Some(ErrorKind::ResourceNotFound)),
        ("other", Some(ErrorKind::UnsupportedSaslMechanism)),
        ("twice", Some(ErrorKind::DuplicateResource)),
    ];
    assert_eq!(alter(&mut world, changes), expected.map(|(user, kind)| (user.to_owned(), kind)));
    let image = world.controller.image();
    let users: Vec<_> = image.scram().iter().map(|(_, user, _)| user.to_string()).collect();
    assert_eq!(users, ["good"]);
}

#[test]
fn the_empty_user_cannot_be_deleted() {
    let outcomes = alter(&mut World::new(1), vec![remove("", 1)]);
    assert_eq!(outcomes, [(String::new(), Some(ErrorKind::UnacceptableCredential))]);
}

#[test]
fn credentials_need_their_metadata_version() {
    for (feature_level, error) in [(10, Some(ErrorKind::UnsupportedVersion)), (11, None)] {
        let mut world = World::new(1);
        let level = FeatureLevelRecord { name: "metadata.version".to_owned(), feature_level };
        let _ = world.controller.decide(vec![MetadataRecord::from(level)], ());
        assert_eq!(alter(&mut world, vec![set("carol", 1, 4096)]), [("carol".to_owned(), error)]);
    }
}

#[test]
fn delegation_tokens_go_with_the_last_credential_of_their_owner_or_requester() {
    let mut world = World::new(1);
    alter(&mut world, vec![set("bob", 1, 4096), set("bob", 2, 4096)]);
    for (owner, requester) in [("bob", "boss"), ("anna", "bob"), ("anna", "anna")] {
        let [owner, requester] = [owner, requester].map(|it| format!("User:{it}"));
        let renewers = vec!["User:bob".to_owned()];
        let request = crate::controller::tokens::CreateToken {
            owner,
            requester,
            renewers,
            now_ms: 0,
            hold_ms: 9,
            max_ms: 9,
        };
        assert!(world.turn(|it, turn| it.create_token(turn, &request)).outcome.is_ok());
    }
    let mut tokens_after = |changes| {
        alter(&mut world, changes);
        world.controller.image().tokens().iter().count()
    };
    assert_eq!(tokens_after(vec![remove("bob", 1)]), 3);
    assert_eq!(tokens_after(vec![remove("bob", 2), set("bob", 1, 4096)]), 3);
    assert_eq!(tokens_after(vec![remove("bob", 1), remove("bob", 2)]), 3, "it is rejected");
    assert_eq!(tokens_after(vec![remove("bob", 1)]), 1);
}
