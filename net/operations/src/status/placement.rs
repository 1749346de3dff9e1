//! Where replicas and votes are: brokers that would treat replicas differently, racks with too many votes,
//! and topics with too few replicas.

use lean::SortedSet;
use replication::controller::agreement::{LISTENERS, LOST_LISTENER, in_words, keeps_more};
use replication::controller::names::is_internal;
use wire::msg::describe_facts::{DifferenceFacts, RegisteredNode};

use super::advice::with_brokers;
use super::nodes::unless_joining;
use super::{Level, Problem};
use crate::survey::{Survey, accepts_replicas};
use crate::vote::{candidates, check_removal, rack, successor};
use crate::words::{printable, some};

pub(super) fn problems(survey: &Survey) -> Vec<Problem> {
    let differing = survey.cluster.nodes.iter().filter_map(differing);
    differing.chain(crowded_rack(survey)).chain(two_replicas(survey)).collect()
}

/// Topics that lack the defaults of a cluster with three brokers, as those created with a factor of two. A topic
/// with its own `min.insync.replicas` is as an operator wants it. A cluster that nodes join repairs its
/// internal topics itself, and in any other only those get fewer replicas unasked.
fn two_replicas(survey: &Survey) -> Option<Problem> {
    let brokers = survey.cluster.nodes.iter().filter(|it| accepts_replicas(it)).count();
    let topics = survey.cluster.topics.iter().filter(|it| {
        it.has_default_min_isr
            && it.min_isr == 1
            && is_internal(&it.name) != survey.cluster.is_joinable
            && it.partitions.iter().any(|it| it.replicas.len() == 2 && it.adding.is_empty())
    });
    let names: Vec<_> = topics.map(|it| &it.name).collect();
    if brokers < 3 || names.is_empty() {
        return None;
    }
    let text = format!(
        "after one failure, writes to {} would be acknowledged with a single copy: there are two \
         replicas among {brokers} brokers",
        some(&names)
    );
    let fix = "odradek topic alter TOPIC --replication-factor 3 --config min.insync.replicas=2; or, if \
               that is intended, set min.insync.replicas=1 on the topic";
    let fix = with_brokers(survey, 3, fix.to_owned());
    Some(Level::Warning.problem("two-replicas", text, fix).of_topics(names))
}

/// A rack without which the quorum has no majority. With fewer than three racks, some rack always is one.
fn crowded_rack(survey: &Survey) -> Option<Problem> {
    let racks = |ids: &mut dyn Iterator<Item = i32>| {
        ids.filter_map(|id| rack(survey, id)).collect::<SortedSet<_>>()
    };
    let voters = || survey.quorum.voters.iter().map(|it| it.id);
    let all = voters().count();
    if all < 3 || racks(&mut survey.cluster.nodes.iter().map(|it| it.id)).len() < 3 {
        return None;
    }
    let in_rack = |name| voters().filter(move |id| rack(survey, *id) == Some(name));
    let name = racks(&mut voters()).into_iter().find(|it| 2 * in_rack(it).count() >= all)?;
    let old = in_rack(name).max_by_key(|id| (*id != survey.quorum.leader, *id))?;
    let text = format!(
        "rack {} has {} of {all} voters, so its loss would stop the quorum",
        printable(name),
        in_rack(name).count()
    );
    if racks(&mut voters().chain(candidates(survey))).len() < 3 {
        let fix =
            "run a controller in each of three racks, and give it a vote: odradek quorum add ID";
        return Some(Level::Warning.problem("voters-in-one-rack", text, fix));
    }
    let remove = format!("odradek quorum remove {old}");
    let fix = match successor(survey, old).filter(|new| rack(survey, *new) != Some(name)) {
        Some(new) if all % 2 == 1 => {
            unless_joining(survey, format!("odradek quorum add {new}, and then {remove}"))
        }
        _ if check_removal(survey, old).is_err() => {
            format!("start the voters that are down, and then: {remove}")
        }
        _ => remove,
    };
    Some(Level::AtRisk.problem("voters-in-one-rack", text, fix))
}

/// Only a barred broker or a lost listener is a risk. Brokers also differ during a rolling change of a setting,
/// in which an operator waits for the cluster to be well after each restart.
fn differing(node: &RegisteredNode) -> Option<Problem> {
    let (id, all) = (node.id, &node.differences);
    if all.is_empty() {
        return None;
    }
    let each = all.iter().map(|it| in_words(&it.key, &it.value, it.other_broker, &it.other_value));
    let what = printable(&each.collect::<Vec<_>>().join("; and it "));
    let fix = printable(&remedy(node));
    if node.is_barred {
        let text = format!("broker {id} gets no replicas, because it {what}");
        return Some(Level::AtRisk.problem("broker-barred", text, fix));
    }
    let fix = format!("finish the change on all brokers, or {fix}");
    Some(match all.iter().any(|it| it.key == LOST_LISTENER) {
        true => {
            let text = format!("some clients cannot reach broker {id}, because it {what}");
            Level::AtRisk.problem("listener-lost", text, fix)
        }
        false => Level::Warning.problem("settings-differ", format!("broker {id} {what}"), fix),
    })
}

/// How to make a broker agree with the other brokers. If it keeps more records, those brokers may be the ones
/// that were started without their settings, so the advice is never to shorten its retention.
fn remedy(node: &RegisteredNode) -> String {
    let is_listener = |it: &DifferenceFacts| [LISTENERS, LOST_LISTENER].contains(&it.key.as_str());
    // Of `compact` and `delete`, each removes records that the other keeps.
    let is_safer = |it: &DifferenceFacts| {
        keeps_more(&it.key, &it.value, &it.other_value)
            && !keeps_more(&it.key, &it.other_value, &it.value)
    };
    let (mut own, mut others) = (Vec::new(), Vec::new());
    for it in &node.differences {
        if is_listener(it) {
            own.push(format!("a listener {}", it.other_value));
        } else if !node.is_barred && is_safer(it) {
            others.push(format!("{}={}", it.key, it.value));
        } else {
            own.push(format!("{}={}", it.key, it.other_value));
        }
    }
    let restarts =
        [(format!("broker {}", node.id), &own), ("the other brokers".to_owned(), &others)];
    let restarts = restarts.iter().filter(|(_, settings)| !settings.is_empty());
    let restarts = restarts.map(|(who, settings)| format!("{who} with {}", settings.join(" and ")));
    let mut fix = format!("restart {}", restarts.collect::<Vec<_>>().join(", and "));
    let is_dynamic = |it: &DifferenceFacts| {
        config::keys::broker_key(&it.key).is_some_and(|key| !key.read_only())
    };
    if node.differences.iter().all(|it| !is_listener(it) && is_dynamic(it)) {
        let sets = [own, others].concat().join(" --set ");
        fix += &format!("; or for all brokers: odradek config alter --broker-default --set {sets}");
    }
    let deletes = |it: &&DifferenceFacts| keeps_more(&it.key, &it.value, &it.other_value);
    if let Some(it) = node.differences.iter().find(deletes).filter(|_| !node.is_barred) {
        fix = format!("{fix} ({}={} deletes records that are kept now)", it.key, it.other_value);
    }
    fix
}
