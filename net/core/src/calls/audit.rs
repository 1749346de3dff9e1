//! A line of the audit log as plain data, and its JSON.
//!
//! All text may come from a client. It is escaped and cut here, and nowhere else.

use std::fmt::{Display, Write as _};
use std::net::IpAddr;

use super::connections::{Identity, Principal};

/// Who did something, as the fields of a line.
#[derive(Clone, Debug)]
pub struct Actor {
    fields: String,
    /// The length of the first field, which is the user.
    user_len: usize,
    pub(crate) address: Option<IpAddr>,
}

/// A change, a login or a denial.
#[derive(Clone, Debug)]
pub struct Line {
    pub actor: Actor,
    /// The name of the API, or `Login`.
    pub request: &'static str,
    pub resources: Vec<Resource>,
    /// The outcome of the resources that have none of their own.
    pub outcome: Outcome,
    /// Whether the request was only to be validated.
    pub is_dry_run: bool,
}

/// One thing that a request acts on.
#[derive(Clone, Debug)]
pub struct Resource {
    fields: String,
    pub outcome: Option<Outcome>,
}

/// How something ended. A text is the name of an error, and never its message, which may quote a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The change is about to be tried. A later line has its outcome, unless the node crashes.
    Begun,
    Ok,
    Denied(&'static str),
    Failed(&'static str),
    /// The change may have been made, as after a timeout.
    Unknown(&'static str),
    /// Some resources were changed, and others were not.
    Partial,
}

impl Actor {
    /// `user` is `None` if a login has failed before the client named one.
    pub fn new(
        user: Option<&Principal>,
        groups: &mut dyn Iterator<Item = &str>,
        address: Option<IpAddr>,
        client_id: &str,
    ) -> Self {
        let mut fields = String::from("\"user\":");
        push_optional(&mut fields, user.map(ToString::to_string));
        let (user_len, address) = (fields.len(), address.map(|it| it.to_canonical()));
        push_list(&mut fields, "groups", groups, GROUPS_BYTES_MAX);
        fields.push_str(",\"address\":");
        push_optional(&mut fields, address.map(|it| it.to_string()));
        if !client_id.is_empty() {
            fields.push_str(",\"client_id\":");
            push_text(&mut fields, client_id);
        }
        Self { fields, user_len, address }
    }

    /// The client of a connection.
    pub fn of(identity: &Identity, client_id: &str) -> Self {
        let groups = &mut identity.groups.names().iter().map(String::as_str);
        Self::new(Some(&identity.principal), groups, Some(identity.peer.ip()), client_id)
    }

    /// A client without groups, such as one that has failed to log in. `user` is empty if it is unknown.
    pub fn stranger(user: &str, address: IpAddr, client_id: &str) -> Self {
        let user = (!user.is_empty()).then(|| Principal::user(user));
        Self::new(user.as_ref(), &mut std::iter::empty(), Some(address), client_id)
    }

    /// The node itself, or clients that were counted together.
    pub fn nobody() -> Self {
        Self::at(None)
    }

    /// All clients at an address.
    pub(crate) fn at(address: Option<IpAddr>) -> Self {
        Self::new(None, &mut std::iter::empty(), address, "")
    }

    /// Names the user and the address.
    pub(crate) fn client(&self) -> String {
        self.without_details().fields
    }

    /// The same user and address, without groups and client id.
    pub(crate) fn without_details(&self) -> Self {
        let mut it = Self::at(self.address);
        it.fields.replace_range(..it.user_len, &self.fields[..self.user_len]);
        Self { user_len: self.user_len, ..it }
    }
}

impl Outcome {
    /// Whether it is certain that nothing was changed.
    pub(crate) fn is_rejection(self) -> bool {
        matches!(self, Self::Denied(_) | Self::Failed(_))
    }
}

impl Resource {
    #[inline(never)]
    pub fn new(kind: &str, name: &str) -> Self {
        let mut fields = String::from("\"type\":");
        push_text(&mut fields, kind);
        Self { fields, outcome: None }.text("name", name)
    }

    /// An ACL or a filter for ACLs, with the protocol's codes.
    pub fn acl(kind: &str, [name, principal, host]: [&str; 3], codes: [i8; 4]) -> Self {
        let [resource_type, pattern, operation, permission] = codes;
        Self::new(kind, name)
            .text("resource_type", named(RESOURCE_TYPES, resource_type))
            .text("pattern", named("UNKNOWN ANY MATCH LITERAL PREFIXED", pattern))
            .text("principal", principal)
            .text("host", host)
            .text("operation", named(OPERATIONS, operation))
            .text("permission", named("UNKNOWN ANY DENY ALLOW", permission))
    }

    /// Adds a field. Never pass a config's value or another secret.
    #[must_use]
    #[inline(never)]
    pub fn text(mut self, key: &'static str, text: &str) -> Self {
        let _ = write!(self.fields, ",\"{key}\":");
        push_text(&mut self.fields, text);
        self
    }

    /// Adds a field whose value is an integer or a `bool`.
    #[must_use]
    #[inline(never)]
    pub fn value(mut self, key: &'static str, value: &dyn Display) -> Self {
        let _ = write!(self.fields, ",\"{key}\":{value}");
        self
    }

    /// Adds a list of texts.
    #[must_use]
    #[inline(never)]
    pub fn list(mut self, key: &'static str, texts: &mut dyn Iterator<Item = &str>) -> Self {
        push_list(&mut self.fields, key, texts, LIST_BYTES_MAX);
        self
    }

    #[must_use]
    pub fn ended(self, outcome: Outcome) -> Self {
        Self { outcome: Some(outcome), ..self }
    }
}

impl Line {
    /// A line whose outcome is not known yet.
    pub fn new(actor: Actor, request: &'static str, resources: Vec<Resource>) -> Self {
        Self { actor, request, resources, outcome: Outcome::Unknown(""), is_dry_run: false }
    }

    /// A login at `listener`, which has succeeded unless there is a reason for its failure.
    pub fn login(actor: Actor, listener: Resource, failure: Option<&str>) -> Self {
        let (listener, outcome) = match failure {
            Some(reason) => (listener.text("reason", reason), Outcome::Denied("")),
            None => (listener, Outcome::Ok),
        };
        Self { outcome, ..Self::new(actor, "Login", vec![listener]) }
    }

    /// The outcome of the whole request.
    pub fn overall(&self) -> Outcome {
        let mut all = self.resources.iter().map(|it| it.outcome.unwrap_or(self.outcome));
        let first = all.next().unwrap_or(self.outcome);
        all.fold(first, |so_far, next| match (so_far, next) {
            (Outcome::Ok, Outcome::Ok) => Outcome::Ok,
            (Outcome::Ok | Outcome::Partial, _) | (_, Outcome::Ok) => Outcome::Partial,
            (Outcome::Unknown(_), _) | (_, Outcome::Denied(_)) => so_far,
            _ => next,
        })
    }

    /// The parts of the line that announces this change. A dry run has none.
    pub(crate) fn announcement(&self) -> Vec<String> {
        match self.is_dry_run {
            true => Vec::new(),
            false => Self { outcome: Outcome::Begun, ..self.clone() }.parts(),
        }
    }

    /// The share of `whole` that falls to the resources which may have been changed.
    pub(crate) fn share_not_rejected(&self, whole: usize) -> usize {
        let all = self.resources.iter().map(|it| it.outcome.unwrap_or(self.outcome));
        let changed = all.filter(|it| !it.is_rejection()).count();
        whole.saturating_mul(changed) / self.resources.len().max(1)
    }

    /// The fields after the time and the node. A long list of resources is divided among several lines. Anybody
    /// can name resources that are rejected, so only the first of those are listed.
    pub(crate) fn parts(&self) -> Vec<String> {
        let (mut rejected_bytes, mut begun_bytes) = (0, 0);
        let is_listed = |it: &&Resource| {
            let (bytes, limit) = match it.outcome.unwrap_or(self.outcome) {
                Outcome::Begun => (&mut begun_bytes, BEGUN_BYTES_MAX),
                outcome if outcome.is_rejection() => (&mut rejected_bytes, REJECTED_BYTES_MAX),
                _ => return true,
            };
            *bytes += it.fields.len();
            *bytes <= limit
        };
        let listed: Vec<_> = self.resources.iter().filter(is_listed).collect();
        let (mut parts, mut rest, overall) = (Vec::new(), listed.iter().copied(), self.overall());
        loop {
            let mut part = self.with_first(&mut rest, PART_BYTES, overall);
            let is_last = rest.len() == 0;
            if is_last {
                push_omitted(&mut part, "resources", self.resources.len() - listed.len());
            }
            if !is_last || !parts.is_empty() {
                let _ = write!(part, ",\"part\":{}", parts.len() + 1);
            }
            parts.push(part);
            if is_last {
                return parts;
            }
        }
    }

    /// Like [`Self::parts`], but one short line, for what has changed nothing.
    pub(crate) fn brief(&self) -> String {
        let mut rest = self.resources.iter();
        let mut fields = self.with_first(&mut rest, BRIEF_BYTES, self.overall());
        push_omitted(&mut fields, "resources", rest.len());
        fields
    }

    /// Takes resources from `rest` until the line has `bytes`.
    fn with_first(
        &self,
        rest: &mut dyn Iterator<Item = &Resource>,
        bytes: usize,
        overall: Outcome,
    ) -> String {
        let mut out =
            format!("{},\"request\":\"{}\",\"resources\":[", self.actor.fields, self.request);
        let start = out.len();
        while out.len() - start < bytes
            && let Some(resource) = rest.next()
        {
            out.push_str(if out.len() == start { "{" } else { ",{" });
            out.push_str(&resource.fields);
            self.push_outcome(&mut out, resource.outcome.unwrap_or(self.outcome));
            out.push('}');
        }
        out.push(']');
        self.push_outcome(&mut out, overall);
        if self.is_dry_run {
            out.push_str(",\"validate_only\":true");
        }
        out
    }

    fn push_outcome(&self, out: &mut String, outcome: Outcome) {
        let (name, error) = match outcome {
            Outcome::Ok if self.is_dry_run => ("validated", ""),
            Outcome::Ok => ("ok", ""),
            Outcome::Begun => ("begun", ""),
            Outcome::Partial => ("partial", ""),
            Outcome::Denied(error) => ("denied", error),
            Outcome::Failed(error) => ("failed", error),
            Outcome::Unknown(error) => ("unknown", error),
        };
        let _ = write!(out, ",\"outcome\":\"{name}\"");
        if !error.is_empty() {
            let _ = write!(out, ",\"error\":\"{error}\"");
        }
    }
}

/// The word at the position `code`.
pub fn named(names: &'static str, code: i8) -> &'static str {
    usize::try_from(code).ok().and_then(|at| names.split(' ').nth(at)).unwrap_or("UNKNOWN")
}

fn push_optional(out: &mut String, text: Option<String>) {
    match text {
        Some(text) => push_text(out, &text),
        None => out.push_str("null"),
    }
}

#[inline(never)]
fn push_list(out: &mut String, key: &str, texts: &mut dyn Iterator<Item = &str>, bytes: usize) {
    let _ = write!(out, ",\"{key}\":[");
    let start = out.len();
    while out.len() - start < bytes
        && let Some(text) = texts.next()
    {
        out.push_str(if out.len() == start { "" } else { "," });
        push_text(out, text);
    }
    out.push(']');
    // Each denial has its user's groups, so thousands of them are not walked.
    let omitted = match texts.size_hint() {
        (least, Some(most)) if least == most => least,
        _ => texts.count(),
    };
    push_omitted(out, key, omitted);
}

fn push_omitted(out: &mut String, key: &str, omitted: usize) {
    if omitted > 0 {
        let _ = write!(out, ",\"{key}_omitted\":{omitted}");
    }
}

/// Also escapes what JSON allows, but a terminal obeys or an editor takes for the end of a line.
#[inline(never)]
fn push_text(out: &mut String, text: &str) {
    out.push('"');
    let start = out.len();
    for letter in text.chars() {
        // The limit is for the escaped text, which may be six times as long.
        if out.len() - start >= TEXT_BYTES_MAX {
            out.push('…');
            break;
        }
        match letter {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\0'..='\x1f'
            | '\x7f'..='\u{9f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2066}'..='\u{2069}' => {
                let _ = write!(out, "\\u{:04x}", u32::from(letter));
            }
            _ => out.push(letter),
        }
    }
    out.push('"');
}

/// A longer text is cut.
pub const TEXT_BYTES_MAX: usize = 512;
const RESOURCE_TYPES: &str =
    "UNKNOWN ANY TOPIC GROUP CLUSTER TRANSACTIONAL_ID DELEGATION_TOKEN USER";
const OPERATIONS: &str = "UNKNOWN ANY ALL READ WRITE CREATE DELETE ALTER DESCRIBE CLUSTER_ACTION \
    DESCRIBE_CONFIGS ALTER_CONFIGS IDEMPOTENT_WRITE CREATE_TOKENS DESCRIBE_TOKENS TWO_PHASE_COMMIT";
const GROUPS_BYTES_MAX: usize = 1 << 10;
/// Enough for all keys of a broker's configuration.
const LIST_BYTES_MAX: usize = 16 << 10;
const PART_BYTES: usize = 64 << 10;
const REJECTED_BYTES_MAX: usize = 16 << 10;
/// One request cannot fill the queue with resources that nothing has checked yet.
const BEGUN_BYTES_MAX: usize = 2 << 20;
const BRIEF_BYTES: usize = 1 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    fn line(resources: Vec<Resource>) -> Line {
        Line { outcome: Outcome::Ok, ..Line::new(Actor::nobody(), "DeleteTopics", resources) }
    }

    #[test]
    fn text_stays_text_of_a_bounded_length() {
        let hostile = Resource::new("topic", "a\"},\\\n\x1b[2J\u{2028}é");
        let expected = r#""type":"topic","name":"a\"},\\\u000a\u001b[2J\u2028é""#;
        assert_eq!(hostile.fields, expected);
        let long = Resource::new("topic", &"é".repeat(9999));
        assert!(long.fields.len() < TEXT_BYTES_MAX + 40 && long.fields.ends_with("é…\""));
        assert!(Resource::new("topic", &"\x01".repeat(500)).fields.len() < TEXT_BYTES_MAX + 40);
        let groups: Vec<_> = (0..1000).map(|it| format!("group-{it:03}")).collect();
        let actor = Actor::new(None, &mut groups.iter().map(String::as_str), None, "");
        assert!(actor.fields.contains(r#""group-085"],"groups_omitted":914"#), "{actor:?}");
    }

    #[test]
    fn no_resource_of_a_large_change_is_left_out() {
        let all = line((0..5000).map(|it| Resource::new("topic", &it.to_string())).collect());
        let parts = all.parts();
        assert_eq!(parts.concat().matches("\"topic\"").count(), 5000);
        assert!(parts.iter().all(|it| it.len() < PART_BYTES + 200));
        assert!(parts[0].ends_with("\"part\":1") && parts[3].ends_with("\"part\":4"));
        assert!(all.brief().len() < 2 * BRIEF_BYTES && all.brief().contains("resources_omitted"));
    }

    #[test]
    fn rejected_resources_are_limited_and_hide_no_change() {
        let mut all = vec![Resource::new("topic", "other").ended(Outcome::Denied("D")); 5000];
        all.push(Resource::new("topic", "mine"));
        let parts = line(all).parts();
        let omitted = 5000 - parts[0].matches("\"other\"").count();
        assert!(parts.len() == 1 && parts[0].contains(r#""mine","outcome":"ok""#));
        assert!(parts[0].ends_with(&format!("\"partial\",\"resources_omitted\":{omitted}")));
    }

    #[test]
    fn the_outcome_of_a_request_sums_up_its_resources() {
        let (denied, failed) = (Outcome::Denied("D"), Outcome::Failed("F"));
        let unknown = Outcome::Unknown("U");
        let of = |all: &[Outcome]| {
            line(all.iter().map(|it| Resource::new("topic", "t").ended(*it)).collect()).overall()
        };
        assert_eq!((of(&[]), of(&[denied, denied])), (Outcome::Ok, denied));
        assert_eq!(of(&[denied, Outcome::Ok, failed]), Outcome::Partial);
        assert_eq!((of(&[denied, failed]), of(&[failed, denied])), (failed, failed));
        assert_eq!(of(&[failed, unknown, denied, failed]), unknown);
    }
}
