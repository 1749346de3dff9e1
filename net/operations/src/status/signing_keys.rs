//! Listeners that cannot load the keys with which they verify OAuth tokens.

use wire::msg::describe_facts::SigningKeyFailure;

use super::{Level, Problem};
use crate::survey::Survey;
use crate::words::span;

pub(super) fn problems(survey: &Survey) -> Vec<Problem> {
    let mut problems = Vec::new();
    for facts in survey.nodes.values().flatten() {
        let failures = facts.node.signing_key_failures.iter();
        problems.extend(failures.map(|it| problem(facts.node_id, it)));
    }
    problems
}

fn problem(id: i32, failure: &SigningKeyFailure) -> Problem {
    let SigningKeyFailure { listener, error, lasted_ms, left_ms } = failure;
    let (level, effect) = match *left_ms {
        ..0 => (Level::Failing, "rejects all tokens".to_owned()),
        left_ms => (
            if left_ms <= *lasted_ms { Level::AtRisk } else { Level::Warning },
            format!("will reject all tokens in {}", span(left_ms)),
        ),
    };
    let text = format!(
        "the listener {listener} of node {id} {effect}, because it has been unable to load the \
         OAuth signing keys for {}: {error}",
        span(*lasted_ms)
    );
    let fix = "check the identity provider and sasl.oauthbearer.jwks.endpoint.url; the node tries \
               again every 10 s, and a restart drops the keys that it still has";
    level.problem("signing-keys", text, fix)
}
