//! The status's problems: one entry for each cause, with links, and commands that can be copied.

use maud::{Html, html};
use operations::status::LAST_RESORT;
use serde_json::Value;

use super::{items, sentence, text, tone};
use crate::request::Request;
use crate::url::Url;
use crate::view::cell::shown;
use crate::view::command_line;

/// A piece of a fix.
#[derive(Debug, PartialEq, Eq)]
enum Part<'a> {
    Text(&'a str),
    /// What follows `odradek`.
    Command(&'a str),
    /// A command that cannot be undone, and is right only if the node never returns.
    LastResort(&'a str),
}

pub(crate) fn card(request: &Request<'_>, status: &Value) -> Html {
    listed(request, status, &by_cause(items(&status["problems"])))
}

/// The problems that come from one node's absence.
pub(crate) fn of_node(request: &Request<'_>, status: &Value, id: i32) -> Html {
    let mut entries = by_cause(items(&status["problems"]));
    entries.retain(|related| related[0]["absent_node"] == id);
    listed(request, status, &entries)
}

fn listed(request: &Request<'_>, status: &Value, entries: &[Vec<&Value>]) -> Html {
    let problems = items(&status["problems"]);
    html! {
        section.card #problems hidden[entries.is_empty()] {
            header { h2 { "Problems" } }
            .body { ul.problems { @for related in entries.iter().take(ENTRIES_SHOWN) {
                (entry(request, status, related))
            } } }
            @if entries.len() > ENTRIES_SHOWN {
                p.empty { code { "odradek status" } " lists all " (problems.len()) "." }
            }
        }
    }
}

/// Joins the problems that one absent node causes. The worst stay first, also within an entry.
fn by_cause(problems: &[Value]) -> Vec<Vec<&Value>> {
    let mut entries: Vec<Vec<&Value>> = Vec::new();
    for problem in problems {
        let node = &problem["absent_node"];
        match entries.iter_mut().find(|it| !node.is_null() && it[0]["absent_node"] == *node) {
            Some(related) => related.push(problem),
            None => entries.push(vec![problem]),
        }
    }
    entries
}

fn entry(request: &Request<'_>, status: &Value, related: &[&Value]) -> Html {
    let (level, mut effects) = (&related[0]["level"], related.to_vec());
    // The node's own problem is the one without topics.
    let own = related.iter().position(|it| items(&it["topics"]).is_empty());
    let cause = effects.remove(own.unwrap_or(0));
    // Only these may have another remedy than the node's return.
    let has_own_fix = |it: &Value| it["kind"] == "offline" && text(&it["fix"]).contains(PROGRAM);
    html! {
        li {
            span.badge.(tone(level).class()) { (text(level)) }
            .problem {
                p { (linked(status, cause)) }
                (fix(request, cause))
                @for effect in effects {
                    .problem {
                        p { (linked(status, effect)) }
                        @if has_own_fix(effect) { (fix(request, effect)) }
                    }
                }
            }
        }
    }
}

/// The words by which a problem can name something that has a page.
fn targets(status: &Value, problem: &Value) -> Vec<(String, Url)> {
    let topics = items(&problem["topics"]).iter().map(text);
    let mut targets: Vec<_> = topics.map(|it| (it.to_owned(), Url::topic(it))).collect();
    let group = problem["group"].as_str();
    targets.extend(group.map(|it| (format!("group {}", shown(it)), Url::group(it))));
    let nodes = items(&status["nodes"]).iter();
    for id in nodes.filter_map(|it| i32::try_from(it["id"].as_i64()?).ok()) {
        let nouns = ["node", "Node", "broker", "Broker", "voter", "Voter"];
        targets.extend(nouns.map(|noun| (format!("{noun} {id}"), Url::node(id))));
    }
    targets
}

/// A problem's sentence, with a link for each of its [`targets`].
fn linked(status: &Value, problem: &Value) -> Html {
    let (whole, targets) = (sentence(text(&problem["text"])), targets(status, problem));
    let (mut rest, mut parts) = (whole.as_str(), Vec::new());
    while !rest.is_empty() {
        let named = targets.iter().filter(|(name, _)| {
            let after = rest.strip_prefix(name.as_str());
            after.is_some_and(|it| !it.starts_with(char::is_alphanumeric))
        });
        if let Some((name, url)) = named.max_by_key(|it| it.0.len()) {
            parts.push(html! { a href=(url) { (name) } });
            rest = &rest[name.len()..];
        }
        let (word, after) = rest.split_at(rest.find(' ').map_or(rest.len(), |at| at + 1));
        parts.push(html! { (word) });
        rest = after;
    }
    html! { @for part in parts { (part) } }
}

/// The first remedy is the mildest, and stands out. Each command stays below the words that lead to it, and a
/// last resort gets no button.
fn fix(request: &Request<'_>, problem: &Value) -> Html {
    let (whole, group) = (format!("Fix: {}", text(&problem["fix"])), problem["group"].as_str());
    // A group's name ends its fix. Any client can choose it, so it is never parsed.
    let own = whole.split_once(" -- ").filter(|_| group.is_some()).map_or(&*whole, |it| it.0);
    let command = |line: &str| {
        let words: Vec<_> = line.split(' ').map(|it| it.trim_matches('\'')).collect();
        match group {
            Some(group) => request.command_on(&words, group, &[]),
            None => request.command(words),
        }
    };
    html! {
        @for (nth, part) in parts(own).into_iter().enumerate() {
            @match part {
                Part::Text(words) if nth == 0 => {
                    @let (first, others) = words.split_at(words.find("; ").unwrap_or(words.len()));
                    p.faint { b.remedy { (shown(first)) } (shown(others)) }
                }
                Part::Text(words) => { p.faint { (shown(words)) } }
                Part::LastResort(line) => { p.faint { code { (command(line)) } } }
                Part::Command(line) => { (command_line(&command(line))) }
            }
        }
    }
}

fn parts(fix: &str) -> Vec<Part<'_>> {
    let (mut parts, mut done) = (Vec::new(), 0);
    for (at, _) in fix.match_indices(PROGRAM) {
        let rest = &fix[at + PROGRAM.len()..];
        let line = &rest
            [..COMMAND_ENDS.iter().filter_map(|it| rest.find(*it)).min().unwrap_or(rest.len())];
        // In a condition, a command is only mentioned. Its help needs no cluster.
        if at < done || fix[..at].ends_with(" if ") || line.ends_with("--help") {
            continue;
        }
        parts.push(Part::Text(fix[done..at].trim_matches(SEPARATORS)));
        let is_last_resort = fix[..at].ends_with(LAST_RESORT);
        parts.push(if is_last_resort { Part::LastResort(line) } else { Part::Command(line) });
        done = at + PROGRAM.len() + line.len();
    }
    parts.push(Part::Text(fix[done..].trim_matches(SEPARATORS)));
    parts.retain(|it| *it != Part::Text(""));
    parts
}

const PROGRAM: &str = "odradek ";
/// Where the sentence of a fix goes on after a command.
const COMMAND_ENDS: [&str; 5] = [", ", "; ", " (", " shows the ", " shows all"];
const SEPARATORS: [char; 3] = [' ', ',', ';'];
const ENTRIES_SHOWN: usize = 8;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::Part::{Command, LastResort, Text};
    use super::*;

    #[test]
    fn one_absent_node_has_one_entry() {
        let nodes = [Some(3), None, Some(3), Some(2), None, Some(3)];
        let problems = nodes.map(|node| json!({"absent_node": node}));
        assert_eq!(by_cause(&problems).iter().map(Vec::len).collect::<Vec<_>>(), [3, 1, 1, 1]);
    }

    #[test]
    fn topics_groups_and_nodes_are_links_and_stay_text() {
        let status = json!({"nodes": [{"id": 1}, {"id": 12}]});
        let problem = json!({
            "text": "node 12 has a, a.b-0 and group <b> c", "topics": ["a", "a.b"], "group": "<b> c",
        });
        assert_eq!(
            linked(&status, &problem).into_string(),
            "<a href=\"/nodes/12\">Node 12</a> has <a href=\"/topics/a\">a</a>, \
             <a href=\"/topics/a.b\">a.b</a>-0 and \
             <a href=\"/groups/%3Cb%3E%20c\">group &lt;b&gt; c</a>."
        );
    }

    #[test]
    fn a_removal_is_only_the_last_resort_for_a_node_that_could_be_restarted() {
        let lead = "restart it; to do without it for good:";
        let fix = format!("{lead} odradek node remove 1");
        assert_eq!(parts(&fix), [Text(lead), LastResort("node remove 1")]);
        assert_eq!(parts("odradek node remove 1"), [Command("node remove 1")]);
    }

    #[test]
    fn commands_are_cut_out_of_a_fix() {
        assert_eq!(
            parts("wait; odradek move list shows the moves. To keep it: odradek node undrain 2"),
            [
                Text("wait"),
                Command("move list"),
                Text("shows the moves. To keep it:"),
                Command("node undrain 2")
            ]
        );
        assert_eq!(
            parts("odradek config alter --set a=b,c, or odradek scrub (slow)"),
            [Command("config alter --set a=b,c"), Text("or"), Command("scrub"), Text("(slow)")]
        );
        for plain in ["Fix: if odradek tier undelete has ended", "see odradek acl --help"] {
            assert_eq!(parts(plain), [Text(plain)]);
        }
    }
}
