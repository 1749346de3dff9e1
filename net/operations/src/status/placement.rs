//! Brokers that would treat replicas differently.

use replication::controller::agreement::{LISTENERS, in_words};
use wire::msg::describe_facts::{DifferenceFacts, RegisteredNode};

use super::{Level, Problem};
use crate::survey::Survey;
use crate::words::printable;

pub(super) fn problems(survey: &Survey) -> Vec<Problem> {
    survey.cluster.nodes.iter().filter_map(differing).collect()
}

/// Only a barred broker is a risk. The others differ during a rolling change of a setting, in which an
/// operator waits for the cluster to be well after each restart.
fn differing(node: &RegisteredNode) -> Option<Problem> {
    let (id, all) = (node.id, &node.differences);
    if all.is_empty() {
        return None;
    }
    let each = all.iter().map(|it| in_words(&it.key, &it.value, it.other_broker, &it.other_value));
    let what = printable(&each.collect::<Vec<_>>().join("; and it "));
    let setting = |it: &DifferenceFacts| match it.key.as_str() {
        LISTENERS => format!("a listener {}", it.other_value),
        key => format!("{key}={}", it.other_value),
    };
    let settings: Vec<_> = all.iter().map(setting).collect();
    let mut fix = format!("restart broker {id} with {}", settings.join(" and "));
    let is_dynamic = |it: &DifferenceFacts| {
        config::keys::broker_key(&it.key).is_some_and(|key| !key.read_only())
    };
    if all.iter().all(|it| it.key != LISTENERS && is_dynamic(it)) {
        let sets = settings.join(" --set ");
        fix += &format!("; or for all brokers: odradek config alter --broker-default --set {sets}");
    }
    let fix = printable(&fix);
    Some(match node.is_barred {
        true => {
            let text = format!("broker {id} gets no replicas, because it {what}");
            Level::AtRisk.problem("broker-barred", text, fix)
        }
        false => {
            let fix = format!("finish the change on all brokers, or {fix}");
            Level::Warning.problem("settings-differ", format!("broker {id} {what}"), fix)
        }
    })
}
