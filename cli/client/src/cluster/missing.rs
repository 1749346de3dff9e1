//! The error for a topic that does not exist. Kafka's text for it is about a single broker.

use anyhow::Error;
use wire::error_code::ErrorCode;

use super::Cluster;
use crate::conn::{MissingTopic, Rejection, code_of};

/// The error for a topic that does not exist.
pub fn topic(cluster: &mut Cluster, name: &str) -> Error {
    let rejection = Rejection::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.0, None);
    let nearest = nearest_visible(cluster, name);
    let hint = hint_for(nearest.as_deref());
    Error::new(MissingTopic { name: name.to_owned(), nearest, hint, rejection })
}

/// The missing topic's name and the nearest other name, if `error` comes from [`topic`].
pub fn names(error: &Error) -> Option<(&str, Option<&str>)> {
    error.downcast_ref::<MissingTopic>().map(|it| (it.name.as_str(), it.nearest.as_deref()))
}

/// Rewords the error of a request about a whole topic, if it means that the topic does not exist.
pub fn explain(cluster: &mut Cluster, name: &str, error: Error) -> Error {
    match code_of(&error) {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => topic(cluster, name),
        _ => error,
    }
}

/// Suggests the nearest other name among the topics that this user may describe.
pub fn hint(cluster: &mut Cluster, name: &str) -> String {
    hint_for(nearest_visible(cluster, name).as_deref())
}

fn nearest_visible(cluster: &mut Cluster, name: &str) -> Option<String> {
    let topics = cluster.topics().unwrap_or_default();
    let names: Vec<&str> = topics.iter().map(|it| it.name.as_str()).collect();
    nearest(name, &names).map(str::to_owned)
}

fn hint_for(nearest: Option<&str>) -> String {
    match nearest {
        Some(near) => format!("did you mean {near:?}?"),
        None => "see odradek topic list".to_owned(),
    }
}

fn nearest<'a>(typed: &str, names: &[&'a str]) -> Option<&'a str> {
    let (lower, edits_max) = (typed.to_ascii_lowercase(), (typed.len() / 3).min(EDITS_MAX));
    let others = names.iter().copied().filter(|name| *name != typed);
    others
        .filter(|name| name.len().abs_diff(typed.len()) <= edits_max)
        .take(COMPARED_CELLS_MAX / typed.len().saturating_pow(2).max(1))
        .map(|name| (strsim::osa_distance(&lower, &name.to_ascii_lowercase()), name))
        .filter(|(edits, _)| *edits <= edits_max)
        .min()
        .map(|(_, name)| name)
}

/// A name that differs in more letters is no typo.
const EDITS_MAX: usize = 3;
/// A comparison costs the product of the lengths. This allows 10 000 names of 30 letters.
const COMPARED_CELLS_MAX: usize = 9_000_000;

#[cfg(test)]
mod tests {
    use super::nearest;

    #[test]
    fn only_a_near_name_is_suggested() {
        for (typed, expected) in [
            ("greeting", Some("greetings")),
            ("ORDERS", Some("orders")),
            ("odrers", Some("orders")),
            ("greetings", None),
            ("payments", None),
            ("b", None),
            ("", None),
        ] {
            assert_eq!(
                nearest(typed, &["a", "borders", "greetings", "orders"]),
                expected,
                "{typed}"
            );
        }
    }
}
