//! The verdict on OAuth signing keys that cannot be loaded.

use wire::msg::describe_facts::SigningKeyFailure;

use super::{facts_of, healthy, judge, kinds};
use crate::status::Level;

#[test]
fn the_verdict_worsens_as_the_signing_keys_age() {
    for (left_ms, level, effect) in [
        (90_000, Level::Warning, "will reject all tokens in 90 s"),
        (30_000, Level::AtRisk, "will reject all tokens in 30 s"),
        (-1, Level::Failing, "node 2 rejects all tokens"),
    ] {
        let (mut survey, listener, error) = (healthy(), "OUT".to_owned(), "refused".to_owned());
        let failure = SigningKeyFailure { listener, error, lasted_ms: 60_000, left_ms };
        facts_of(&mut survey, 2).node.signing_key_failures.push(failure);
        let status = judge(&survey);
        assert_eq!((kinds(&status), status.problems[0].level), (vec!["signing-keys"], level));
        assert!(status.problems[0].text.contains(effect), "{:?}", status.problems);
    }
}
