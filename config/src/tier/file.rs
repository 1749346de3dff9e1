//! Reads a file with the credentials for S3 or Azure, in the forms in which people have one:
//!
//! ```text
//! odradek.tier.access.key.id=ID        properties, also with the quotes of TOML
//! [default]                            Amazon's own file, of which one profile is used
//! aws_access_key_id = ID
//! export AWS_ACCESS_KEY_ID=ID          variables for a shell
//! ```
//!
//! What is not understood gives a warning and no error, because earlier releases started with such
//! a file. A message names a line, and never shows a value.

use crate::secret::redact;
use crate::{properties, text};

/// One part of the credentials.
pub(super) struct Field {
    /// Its keys. If a file has several of them, the earlier one is used.
    pub(super) names: &'static [&'static str],
    /// Whether any character can be part of it, as in a password that a person has chosen.
    pub(super) is_free_text: bool,
}

/// The lines of one profile.
pub(super) struct Profile {
    lines: Vec<Line>,
    warnings: Vec<(usize, String)>,
}

struct Line {
    number: usize,
    /// The name in the brackets above it, or an empty one.
    section: String,
    key: String,
    value: String,
    /// Whether Java's rules have removed a backslash that does not look like an escape.
    has_lost_backslash: bool,
}

impl Profile {
    /// Reads the `wanted` profile, or else the only one with any of the `fields`, or else `default`.
    pub(super) fn read(
        content: &[u8],
        fields: &[&Field],
        wanted: Option<&str>,
    ) -> Result<Self, String> {
        let mut lines = lines(content)?;
        let mut warnings = drop_keys_of_other_tools(&mut lines, fields, wanted);
        let is_known = |line: &&Line| fields.iter().any(|it| line.rank(it).is_some());
        let mut sections: Vec<&str> =
            lines.iter().filter(is_known).map(|it| &*it.section).collect();
        sections.dedup();
        let is_dotted = lines.iter().filter(is_known).all(|it| it.key.contains('.'));
        let chosen = match (wanted, &sections[..]) {
            (Some(wanted), _) if sections.contains(&wanted) => wanted,
            (Some(_), _) => {
                let others = listed(&sections);
                return Err(format!(
                    "it has no keys in the profile that {PROFILE} names; correct or remove that \
                     setting{others}"
                ));
            }
            (None, _) if sections.contains(&"default") => "default",
            (None, _) if !is_dotted && lines.iter().any(|it| it.section == "default") => "default",
            (None, []) => lines.first().map_or("", |it| &it.section),
            (None, [only]) => only,
            // Earlier releases knew only dotted keys, and used the last value of each.
            (None, [.., last]) if is_dotted => {
                let first = lines.iter().find(|it| it.section == *last).map_or(1, |it| it.number);
                warnings.push((first, "of several sections, only this last one is used".into()));
                last
            }
            (None, _) => {
                return Err(format!(
                    "it has several profiles, and none is [default]; choose one with {PROFILE}{}",
                    listed(&sections)
                ));
            }
        }
        .to_owned();
        let (mut own, has_profiles) = (Vec::new(), !chosen.is_empty());
        for line in lines.drain(..) {
            let is_of_field = fields.iter().any(|it| line.rank(it).is_some());
            if line.section == chosen && is_of_field {
                own.push(line);
            } else if is_of_field && line.section.is_empty() {
                warnings.push((line.number, "it is ignored, because it is in no profile".into()));
            } else if line.section == chosen || line.section.is_empty() || !has_profiles {
                warnings.push((line.number, line.ignored()));
            }
        }
        Ok(Self { lines: own, warnings })
    }

    /// The value of a field, without the quotes and the comment that it may have.
    pub(super) fn value(&mut self, field: &Field) -> Result<Option<String>, String> {
        let mut found = Vec::new();
        for line in &self.lines {
            if let Some(rank) = line.rank(field) {
                found.push((rank, line, line.plain(field)));
            }
        }
        for (_, line, _) in found.extract_if(.., |it| matches!(it.2, Ok(("", _)))) {
            self.warnings
                .push((line.number, "it is ignored, because its value is empty".to_owned()));
        }
        let best = found.iter().min_by_key(|(rank, line, _)| (*rank, usize::MAX - line.number));
        let Some((_, used, plain)) = best else { return Ok(None) };
        let (value, doubt) = plain.map_err(|why| format!("line {}: {why}", used.number))?;
        self.warnings.extend(doubt.map(|why| (used.number, why.to_owned())));
        for (_, other, plain) in &found {
            if plain.map(|it| it.0) != Ok(value) {
                let why = format!("it is ignored, because line {} sets the same", used.number);
                self.warnings.push((other.number, why));
            }
        }
        Ok(Some(value.to_owned()))
    }

    /// The first few warnings, in the order of their lines.
    pub(super) fn warnings(&self) -> Vec<String> {
        let by_line: lean::SortedMap<_, _> = self.warnings.iter().cloned().collect();
        let shown = by_line.iter().take(WARNINGS_MAX);
        let mut shown: Vec<_> = shown.map(|(line, why)| format!("line {line}: {why}")).collect();
        if by_line.len() > WARNINGS_MAX {
            shown.push(format!("{} more lines have such faults", by_line.len() - WARNINGS_MAX));
        }
        shown
    }
}

impl Line {
    /// The position of this line's key among the names of the field.
    fn rank(&self, field: &Field) -> Option<usize> {
        let in_table = format!("{}.{}", self.section, self.key);
        field.names.iter().position(|name| {
            // As in Aiven's plug-in, this prefix is optional.
            let short = name.trim_start_matches("rsm.config.storage.");
            [*name, short].iter().any(|it| it.eq_ignore_ascii_case(&self.key) || *it == in_table)
        })
    }

    /// The value as it was meant, and a warning if it could have been meant otherwise.
    fn plain(&self, field: &Field) -> Result<(&str, Option<&'static str>), &'static str> {
        let (value, doubt) = match unquoted(&self.value) {
            Some(inner) => (inner, None),
            None if self.value.starts_with(QUOTES) || self.value.ends_with(QUOTES) => {
                (&*self.value, Some(LONE_QUOTE))
            }
            None => match comment_at(&self.value) {
                Some(at) => (self.value[..at].trim_end(), field.is_free_text.then_some(COMMENT)),
                None => (&*self.value, None),
            },
        };
        let is_plain = value.bytes().all(|it| it.is_ascii_graphic());
        let doubt = doubt.or((!is_plain).then_some(ODD_CHARACTER));
        match doubt {
            Some(why) if !field.is_free_text => Err(why),
            _ => Ok((value, doubt.or(self.has_lost_backslash.then_some(BACKSLASH)))),
        }
    }

    /// A line without a key may be a part of a secret, so only what looks like a key is shown.
    fn ignored(&self) -> String {
        let key = self.key.to_ascii_lowercase();
        if INDIRECT_KEYS.contains(&&*key) {
            return format!(
                "{key} is ignored, because the broker uses only keys that are in the file; name a \
                 profile that has them in {PROFILE}"
            );
        }
        if self.value.contains("ID,Secret access key") {
            return "it is the header of a CSV file from Amazon's console; write the two values \
                    as KEY=VALUE lines instead"
                .to_owned();
        }
        let is_key = !self.value.is_empty()
            && key.len() <= 64
            && key.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it))
            && (PREFIXES.iter().any(|it| key.starts_with(it))
                || ["region", "output", "endpoint_url", "addressing_style"].contains(&&*key));
        match is_key {
            true => {
                format!("{} is ignored, because it is no key for credentials", redact(&self.key))
            }
            false => "it is ignored, because it has no known key (it is not shown, as it may hold \
                      a secret)"
                .to_owned(),
        }
    }
}

/// The end of a message, which names the first few profiles that have keys.
fn listed(sections: &[&str]) -> String {
    let is_name = |name: &&&str| {
        (1..=64).contains(&name.len())
            && name.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it))
    };
    let names: Vec<&str> = sections.iter().filter(is_name).take(PROFILES_MAX).copied().collect();
    match names[..] {
        [] => String::new(),
        _ => format!(". There are keys in [{}]", names.join("], [")),
    }
}

/// Earlier releases read only dotted keys, so those still count in a file that also has credentials
/// for other tools. All of these are dropped, because their session token fits no other key.
fn drop_keys_of_other_tools(
    lines: &mut Vec<Line>,
    fields: &[&Field],
    wanted: Option<&str>,
) -> Vec<(usize, String)> {
    let is_of = |line: &Line, fields: &[&Field], is_dotted: bool| {
        line.key.contains('.') == is_dotted
            && wanted.is_none_or(|it| it == line.section)
            && fields.iter().any(|it| line.rank(it).is_some())
    };
    // A session token, which is the third field, is no identity by itself.
    let first = |is_dotted| {
        let has_identity = |it: &&Line| !it.value.is_empty() && is_of(it, &fields[..2], is_dotted);
        lines.iter().find(has_identity).map(|it| it.number)
    };
    let (Some(own), Some(_)) = (first(true), first(false)) else { return Vec::new() };
    let why = format!("it is ignored, because the dotted keys from line {own} take precedence");
    lines.extract_if(.., |it| is_of(it, fields, false)).map(|it| (it.number, why.clone())).collect()
}

fn lines(content: &[u8]) -> Result<Vec<Line>, String> {
    let text = text::decode_java(content).replace("\r\n", "\n").replace('\r', "\n");
    text::reject(&text, '\0').map_err(|it| format!("line {}: {it}", it.line))?;
    if text.trim_start().starts_with('{') {
        return Err("it is JSON; write one KEY=VALUE on each line".to_owned());
    }
    let written: Vec<&str> = text.split('\n').map(str::trim).collect();
    // Only in properties is a backslash an escape.
    let is_literal = |line: &str| line.starts_with(';') || variable(line).is_some();
    let of_java: Vec<_> = written.iter().map(|it| if is_literal(it) { "-" } else { it }).collect();
    let parsed = properties::parse(of_java.join("\n").as_bytes());
    let (mut lines, mut section) = (Vec::new(), String::new());
    for property in parsed.map_err(|wrong| format!("line {}: {wrong}", wrong.line))? {
        let (number, raw) = (property.line, written[property.line - 1]);
        if let Some((name, _)) = raw.strip_prefix('[').and_then(|it| it.split_once(']')) {
            let name = name.trim();
            name.strip_prefix("profile ").unwrap_or(name).trim().clone_into(&mut section);
        } else if !raw.starts_with(';') {
            let escapes = raw.replace("\\\\", "");
            let mut escapes = escapes.split('\\').skip(1);
            let has_lost_backslash = !is_literal(raw)
                && escapes.any(|it| !it.is_empty() && !it.starts_with(['=', ':', '#', '!', ' ']));
            let (key, value) = variable(raw).unwrap_or((&property.key, &property.value));
            let key = key.trim().trim_matches(QUOTES).to_owned();
            let (section, value) = (section.clone(), value.trim().to_owned());
            lines.push(Line { number, section, key, value, has_lost_backslash });
        }
    }
    Ok(lines)
}

/// The key and the value of a line in Amazon's file or for a shell.
fn variable(line: &str) -> Option<(&str, &str)> {
    let (key, value) = line.strip_prefix("export ").unwrap_or(line).split_once(['=', ':'])?;
    let name = key.trim().to_ascii_lowercase();
    let is_variable = name.starts_with("aws_") || name.starts_with("azure_");
    (is_variable && !name.contains(' ')).then_some((key, value))
}

/// The text between two quotes, if nothing but a comment follows them.
fn unquoted(value: &str) -> Option<&str> {
    let mut letters = value.chars();
    let closing = match letters.next()? {
        quote @ ('"' | '\'') => quote,
        '\u{201c}' => '\u{201d}',
        '\u{2018}' => '\u{2019}',
        _ => return None,
    };
    let rest = letters.as_str();
    rest.match_indices(closing).find_map(|(at, quote)| {
        let after = rest[at + quote.len()..].trim_start();
        (after.is_empty() || after.starts_with(['#', ';'])).then(|| &rest[..at])
    })
}

fn comment_at(value: &str) -> Option<usize> {
    let mut marks = value.match_indices(['#', ';']).map(|(at, _)| at);
    marks.find(|at| value[..*at].ends_with(char::is_whitespace))
}

const PROFILE: &str = "odradek.tier.credentials.profile";
const PREFIXES: [&str; 7] = ["odradek.", "rsm.", "aws.", "aws_", "azure.", "azure_", "s3."];
const QUOTES: [char; 6] = ['"', '\'', '\u{201c}', '\u{201d}', '\u{2018}', '\u{2019}'];
/// With these, Amazon's tools get their keys from somewhere else.
const INDIRECT_KEYS: [&str; 4] = ["role_arn", "credential_process", "sso_session", "sso_start_url"];
const WARNINGS_MAX: usize = 8;
const PROFILES_MAX: usize = 8;
const LONE_QUOTE: &str =
    "the value has a quote that does not enclose it; remove the quote, or quote the whole value";
const COMMENT: &str = "the end of the line is ignored as a comment; put the secret in quotes to \
    show where it ends";
const ODD_CHARACTER: &str =
    "the value has a space or a character outside ASCII; check that it was copied correctly";
const BACKSLASH: &str = "a backslash in the value is read as an escape; write \\\\ for a backslash";

#[cfg(test)]
mod tests {
    use crate::tier::{Credentials, S3Config, Service};

    /// The parts of the credentials, and the warnings.
    fn read(service: &Service, text: &str) -> Result<(String, String), String> {
        let (credentials, warnings) = service.credentials_in(text.as_bytes())?;
        let parts = match &credentials {
            Credentials::Keys { id, secret, token } => {
                [id, secret].into_iter().chain(token).map(|it| it.reveal()).collect()
            }
            Credentials::AccountKey(it) | Credentials::SasToken(it) => vec![it.reveal()],
            other => panic!("{other:?}"),
        };
        Ok((parts.join("|"), warnings.join("\n")))
    }

    fn s3(profile: Option<&str>) -> Service {
        Service::S3(S3Config {
            region: "r".to_owned(),
            is_path_style: true,
            storage_class: None,
            sends_checksums: false,
            profile: profile.map(str::to_owned),
        })
    }

    const ID: &str = "odradek.tier.access.key.id";
    const KEY: &str = "odradek.tier.secret.access.key";

    #[test]
    fn each_form_of_a_file_gives_the_same_credentials() {
        for text in [
            format!("{ID}=A\n{KEY}=hush\\=\naws.session.token=T\n"),
            format!("{ID} = \"A\" # new\r\n{KEY} = 'hush='\r\nodradek.tier.session.token=T # new"),
            format!("\u{feff}\"{ID}\"\u{a0}= \u{201c}A\u{201d}\n{KEY}: hush=\naws_session_token=T"),
            "[odradek.tier]\naccess.key.id='A'\nsecret.access.key='hush='\nsession.token='T'".into(),
            "; C:\\users\n[default]\naws_access_key_id = A\naws_secret_access_key = hush=\n\
             aws_session_token = T\naws_security_token = T\n"
                .into(),
            "export AWS_ACCESS_KEY_ID=A\nexport AWS_SECRET_ACCESS_KEY=\"hush=\"\nAWS_SESSION_TOKEN=T"
                .into(),
        ] {
            assert_eq!(read(&s3(None), &text), Ok(("A|hush=|T".into(), String::new())), "{text}");
        }
        let azure = Service::Azure { account: "a".to_owned() };
        for text in ["odradek.tier.sas.token = \"sig=a;b\"", "AZURE_STORAGE_SAS_TOKEN=sig=a;b"] {
            assert_eq!(read(&azure, text), Ok(("sig=a;b".into(), String::new())), "{text}");
        }
    }

    #[test]
    fn profiles_are_never_mixed() {
        let profile = |name: &str, id: &str| {
            format!("[{name}]\naws_access_key_id={id}\naws_secret_access_key=\\{id}\n")
        };
        let text = profile("default", "A") + &profile("profile b", "B") + "aws_session_token=T\n";
        let found = |wanted, text: &str| read(&s3(wanted), text).map(|it| it.0);
        assert_eq!(found(None, &text).as_deref(), Ok("A|\\A"));
        assert_eq!(found(Some("b"), &text).as_deref(), Ok("B|\\B|T"));
        assert_eq!(found(None, &profile("only", "C")).as_deref(), Ok("C|\\C"));
        for (wanted, text, why) in [
            (Some("c"), text.clone(), "no keys in the profile"),
            (Some("B"), text.clone(), "that setting. There are keys in [default], [b]"),
            (None, text.replace("default", "a"), "several profiles"),
            (None, text.replace("default", "a"), "There are keys in [a], [b]"),
            (None, text.replacen("aws_secret", "#", 1), "it needs both"),
        ] {
            assert!(found(wanted, &text).expect_err(why).contains(why), "{text}");
        }
    }

    #[test]
    fn dotted_keys_beside_those_of_other_tools_count_as_in_earlier_releases() {
        let own = format!("{ID}=A\n{KEY}=S\n");
        let [default, other] = ["default", "other"].map(|name| {
            format!(
                "[{name}]\naws_access_key_id=B\naws_secret_access_key=hush\naws_session_token=T\n"
            )
        });
        for text in [
            format!("{own}{other}"),
            format!("{own}{default}region=r\n"),
            format!("{default}{own}"),
            format!("{default}{other}{own}"),
        ] {
            let (found, warnings) = read(&s3(None), &text).expect(&text);
            assert_eq!(found, "A|S", "{text}");
            assert!(warnings.contains("take precedence"), "{warnings}");
        }
        assert_eq!(
            read(&s3(Some("other")), &format!("{own}{other}")).expect("named").0,
            "B|hush|T"
        );
        let azure = Service::Azure { account: "a".to_owned() };
        let text = "odradek.tier.sas.token=sig=a\nAZURE_STORAGE_KEY=aHVzaA==";
        assert_eq!(read(&azure, text).expect("one counts").0, "sig=a");
    }

    #[test]
    fn a_doubtful_line_is_named_and_does_not_stop_the_start() {
        for (line, secret, why) in [
            ("odradek.tier.sesion.token=hush", "S", "line 3: odradek.tier.sesion.token is ignored"),
            ("hush.hush=hush", "S", "line 3: it is ignored"),
            ("aws.secret.access.key=hush", "S", "line 3: it is ignored, because line 2 sets"),
            (&format!("{KEY}=hush"), "hush", "line 2: it is ignored, because line 3 sets"),
            (&format!("{KEY}=S # hush"), "S", "line 3: the end of the line is ignored"),
            (&format!("{KEY}=\"hush"), "\"hush", "line 3: the value has a quote"),
            (&format!("{KEY}=hu\\sh"), "hush", "line 3: a backslash"),
            (&format!("{KEY}=hush\u{200b}"), "hush\u{200b}", "line 3: the value has a space or"),
        ] {
            let (found, warnings) =
                read(&s3(None), &format!("{ID}=A\n{KEY}=S\n{line}")).expect(why);
            assert_eq!(found, format!("A|{secret}"));
            assert!(warnings.contains(why) && !warnings.contains("hush"), "{warnings}");
        }
    }

    #[test]
    fn an_unusable_file_is_rejected_by_line_and_cause() {
        for (text, why) in [
            (format!("{ID}=\"hush\n{KEY}=hush"), "line 1: the value has a quote"),
            (format!("{KEY}=hush\n{ID}=hush hush"), "line 2: the value has a space"),
            (format!("{ID}=A\nodradek.tier.secret=hush"), "line 2: odradek.tier.secret is ignored"),
            (format!("{ID}=\n{KEY}=hush"), "line 1: it is ignored, because its value is empty"),
            (format!("{ID}=A\n{KEY}=\\uhush"), "line 2: \\u is not followed"),
            (r#"{"AccessKeyId":"hush"}"#.to_owned(), "it is JSON"),
            (
                "Access key ID,Secret access key\r\nA,hush".into(),
                "line 1: it is the header of a CSV",
            ),
            (
                "[default]\nrole_arn = hush".into(),
                "line 2: role_arn is ignored, because the broker",
            ),
        ] {
            let error = read(&s3(None), &text).expect_err(why);
            assert!(error.contains(why) && !error.contains("hush"), "{error}");
        }
    }
}
