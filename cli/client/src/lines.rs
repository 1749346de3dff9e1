//! Sends lines of input as records.

use std::io::{self, BufRead, IsTerminal};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use base64::Engine as _;
use engine::batch::NewRecord;
use operations::words::count;
use serde_json::Value;

use crate::producer::Producer;
use crate::times::now_ms;

/// A header's key and value.
pub type Header<'a> = (&'a [u8], Option<&'a [u8]>);

/// A record parsed from a line of input.
pub struct Line<'a> {
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: Vec<Header<'a>>,
}

/// The bytes of a record.
#[derive(Debug, PartialEq, Eq)]
pub struct Content {
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

impl Content {
    /// Parses a line of `produce --json`.
    pub fn from_json(line: &[u8]) -> Result<Self> {
        let json: Value = serde_json::from_slice(line).with_context(|| why_not_json(line))?;
        ensure!(!json.is_array(), "{ARRAY}");
        // Otherwise a decoded string would lose its schema, and a decoded null become a tombstone.
        for (id, option) in [("key_schema_id", "--encode-key"), ("value_schema_id", "--encode")] {
            ensure!(
                json.get(id).is_none(),
                "it has {id}, so it was decoded; produce it with {option}"
            );
        }
        // Otherwise any other JSON would become a tombstone.
        let value =
            find_member(&json, "value")?.context("it is not an object with the member value")?;
        let headers = match member(&json, "headers")? {
            Value::Null => &[][..],
            other => other.as_array().context("headers is not an array")?.as_slice(),
        };
        let header = |it: &Value| -> Result<_> {
            let key = json_bytes(member(it, "key")?)?.context("a header has no key")?;
            Ok((key, json_bytes(member(it, "value")?)?))
        };
        Ok(Self {
            key: json_bytes(member(&json, "key")?).context("key")?,
            value: json_bytes(value).context("value")?,
            headers: headers.iter().map(header).collect::<Result<_>>()?,
        })
    }

    pub fn header_slices(&self) -> Vec<Header<'_>> {
        self.headers.iter().map(|(key, value)| (key.as_slice(), value.as_deref())).collect()
    }

    /// The number of the record's bytes.
    pub fn size(&self) -> usize {
        let headers = self.header_slices().into_iter().flat_map(|(key, value)| [Some(key), value]);
        let fields = headers.chain([self.key.as_deref(), self.value.as_deref()]);
        fields.flatten().map(<[u8]>::len).sum()
    }
}

/// The member of an object with this name in any case, as the serializers of Go and C# write it.
fn find_member<'a>(json: &'a Value, name: &str) -> Result<Option<&'a Value>> {
    let members = json.as_object().into_iter().flatten();
    let mut found = members.filter(|(key, _)| key.trim().eq_ignore_ascii_case(name));
    match (found.next(), found.next()) {
        (Some((one, _)), Some((other, _))) => bail!("it has both {one:?} and {other:?}; keep one"),
        (only, _) => Ok(only.map(|(_, value)| value)),
    }
}

/// Like [`find_member`], with null for a missing member.
fn member<'a>(json: &'a Value, name: &str) -> Result<&'a Value> {
    const NULL: &Value = &Value::Null;
    Ok(find_member(json, name)?.unwrap_or(NULL))
}

/// The JSON of a line; `None` if it is blank. Any line may have a byte order mark, because files get
/// concatenated.
fn json_text(line: &[u8]) -> Option<&[u8]> {
    let text = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
    (!text.trim_ascii().is_empty()).then_some(text)
}

/// Names the way of saving a file that makes this line invalid, and the remedy.
pub(crate) fn why_not_json(line: &[u8]) -> &'static str {
    match line.trim_ascii() {
        text if std::str::from_utf8(text).is_err() || text.contains(&0) => {
            "it is not UTF-8; save the file as UTF-8"
        }
        text if text.contains(&b'\r') => {
            "its lines end with CR alone; save the file with LF or CRLF"
        }
        [b'[', ..] => ARRAY,
        _ => "it is not JSON with one object on each line, as `jq -c .` writes it",
    }
}

fn json_bytes(json: &Value) -> Result<Option<Vec<u8>>> {
    Ok(Some(match (json, member(json, "base64")?.as_str(), member(json, "base16")?.as_str()) {
        (Value::Null, ..) => return Ok(None),
        (Value::String(text), ..) => text.as_bytes().to_vec(),
        (_, Some(digits), None) => base64::engine::general_purpose::STANDARD.decode(digits)?,
        (_, None, Some(digits)) => {
            let digit = |it: &u8| char::from(*it).to_digit(16);
            let byte =
                |pair: &[u8]| Some((digit(pair.first()?)? * 16 + digit(pair.get(1)?)?) as u8);
            let bytes: Option<Vec<u8>> = digits.as_bytes().chunks(2).map(byte).collect();
            bytes.context("base16 needs pairs of hexadecimal digits")?
        }
        _ => bail!("bytes must be null, a string, or an object with base64 or base16"),
    }))
}

/// The options for sending lines as records.
#[derive(Debug, Clone, Copy)]
pub struct Pace<'a> {
    /// How long a record waits for others to fill a batch; zero sends each record at once.
    pub linger: Duration,
    /// A fixed partition for all records, instead of one by key or round-robin.
    pub partition: Option<i32>,
    /// Headers added to every record, before the record's own.
    pub headers: &'a [Header<'a>],
    /// Whether to show progress on standard error.
    pub progress: bool,
}

/// Sends lines as they arrive, and flushes whenever the input pauses. `parse` receives line numbers
/// that start at 1.
pub fn send_lines(
    input: Box<dyn BufRead + Send>,
    producer: &mut Producer,
    pace: Pace<'_>,
    parse: &mut dyn for<'l> FnMut(u64, &'l [u8]) -> Result<Line<'l>>,
) -> Result<()> {
    push_lines(input, producer, pace, &mut |producer, number, line| {
        push(producer, pace, parse(number, line)?)
    })
}

/// Sends lines that are a value, or a key and a value with `separator` between them. `null` is the
/// text that stands for null.
pub fn send_text(
    input: Box<dyn BufRead + Send>,
    producer: &mut Producer,
    pace: Pace<'_>,
    separator: Option<&[u8]>,
    null: Option<&[u8]>,
) -> Result<()> {
    send_lines(input, producer, pace, &mut |_, line| {
        let (key, value) = split(line, separator);
        let (key, value) = (unless_null(key, null), unless_null(Some(value), null));
        Ok(Line { key, value, headers: Vec::new() })
    })
}

/// Sends lines that [`Content::from_json`] reads, and skips blank ones.
pub fn send_json(
    input: Box<dyn BufRead + Send>,
    producer: &mut Producer,
    pace: Pace<'_>,
) -> Result<()> {
    send_parsed(input, producer, pace, &Content::from_json)
}

/// Sends the records that `parse` makes of lines. Skips blank lines, and stops at an invalid one.
pub(crate) fn send_parsed(
    input: Box<dyn BufRead + Send>,
    producer: &mut Producer,
    pace: Pace<'_>,
    parse: &dyn Fn(&[u8]) -> Result<Content>,
) -> Result<()> {
    push_lines(input, producer, pace, &mut |producer, number, line| {
        let Some(line) = json_text(line) else { return Ok(()) };
        let content = match parse(line) {
            Ok(content) => content,
            Err(error) => return stop_at(producer, number, error),
        };
        let (key, value) = (content.key.as_deref(), content.value.as_deref());
        push(producer, pace, Line { key, value, headers: content.header_slices() })
    })
}

/// Sends the lines before an invalid one, and fails.
fn stop_at(producer: &mut Producer, number: u64, error: anyhow::Error) -> Result<()> {
    producer.flush()?;
    let sent = if number == 1 { "nothing was" } else { "only the lines before it were" };
    Err(error.context(format!("line {number} is invalid, and {sent} sent")))
}

fn push(producer: &mut Producer, pace: Pace<'_>, line: Line<'_>) -> Result<()> {
    let Line { key, value, headers } = line;
    let headers: Vec<_> = pace.headers.iter().copied().chain(headers).collect();
    let record = NewRecord { timestamp: now_ms(), key, value, headers: &headers };
    producer.push(pace.partition, &record)
}

type PushLine<'a> = dyn FnMut(&mut Producer, u64, &[u8]) -> Result<()> + 'a;

fn push_lines(
    input: Box<dyn BufRead + Send>,
    producer: &mut Producer,
    pace: Pace<'_>,
    push_line: &mut PushLine<'_>,
) -> Result<()> {
    let bytes_ahead = Arc::new(AtomicUsize::new(0));
    let (lines, reader) = lines(input, Arc::clone(&bytes_ahead));
    let mut shown = Instant::now();
    for number in 1.. {
        let line = match lines.recv_timeout(pace.linger) {
            Ok(line) => line,
            Err(RecvTimeoutError::Timeout) => {
                producer.flush()?;
                match lines.recv() {
                    Ok(line) => line,
                    Err(_) => break,
                }
            }
            Err(RecvTimeoutError::Disconnected) => break,
        };
        let line = match line {
            Err(error) if error.kind() == io::ErrorKind::FileTooLarge => {
                return stop_at(producer, number, error.into());
            }
            line => line.context("can't read the input")?,
        };
        if bytes_ahead.fetch_sub(line.len(), Ordering::SeqCst) > BYTES_AHEAD {
            reader.unpark();
        }
        push_line(producer, number, &line)?;
        if pace.linger.is_zero() {
            producer.flush()?;
        }
        if pace.progress && shown.elapsed() > PROGRESS_EVERY && io::stderr().is_terminal() {
            eprint!("\r{} sent", count(producer.records_sent() as usize, "record", "records"));
            shown = Instant::now();
        }
    }
    producer.flush()
}

/// Reads lines on a separate thread, so that the sender can detect a pause in the input. The thread is
/// parked while the lines that wait have more than [`BYTES_AHEAD`].
fn lines(
    mut input: Box<dyn BufRead + Send>,
    bytes_ahead: Arc<AtomicUsize>,
) -> (Receiver<io::Result<Vec<u8>>>, Thread) {
    let (sender, receiver) = mpsc::sync_channel(LINES_AHEAD);
    let reader = thread::spawn(move || {
        while let Some(line) = config::input::read_line(&mut input, LINE_BYTES_MAX).transpose() {
            let is_last = line.is_err();
            bytes_ahead.fetch_add(line.as_ref().map_or(0, Vec::len), Ordering::SeqCst);
            // The receiver may already have stopped because of its own error.
            if sender.send(line).is_err() || is_last {
                return;
            }
            while bytes_ahead.load(Ordering::SeqCst) > BYTES_AHEAD {
                thread::park();
            }
        }
    });
    (receiver, reader.thread().clone())
}

/// Returns `None` if the text equals the null marker.
pub fn unless_null<'l>(text: Option<&'l [u8]>, marker: Option<&[u8]>) -> Option<&'l [u8]> {
    text.filter(|text| marker != Some(*text))
}

/// Splits a line into key and value. A line without the separator has no key.
pub(crate) fn split<'a>(line: &'a [u8], separator: Option<&[u8]>) -> (Option<&'a [u8]>, &'a [u8]) {
    let Some(separator) = separator else { return (None, line) };
    match line.windows(separator.len()).position(|w| w == separator) {
        Some(at) => (Some(&line[..at]), &line[at + separator.len()..]),
        None => (None, line),
    }
}

const ARRAY: &str = "it is an array; write one object on each line, as `jq -c '.[]'` does";

const PROGRESS_EVERY: Duration = Duration::from_millis(200);

/// How many lines are read ahead: enough to fill batches while one is in flight.
const LINES_AHEAD: usize = 16 * 1024;
const BYTES_AHEAD: usize = 64 << 20;

/// This is more than a broker takes in one request by default.
const LINE_BYTES_MAX: u64 = 128 << 20;

#[cfg(test)]
mod tests {
    use std::io::{self, BufReader, Read};
    use std::sync::Arc;

    use super::{Content, json_text, lines, split};

    #[test]
    fn an_endless_line_ends_the_input() {
        let input = BufReader::new(Read::chain(&b"first\n"[..], io::repeat(b'x')));
        let read: Vec<_> = lines(Box::new(input), Arc::default()).0.into_iter().collect();
        let [Ok(first), Err(error)] = &read[..] else { panic!("{} results", read.len()) };
        assert_eq!(first, b"first");
        assert!(error.to_string().contains("the limit of 134217728 bytes"), "{error}");
    }

    #[test]
    fn json_lines_keep_their_bytes() {
        let line = br#"{"key":{"base16":"ff00"},"value":null,"headers":[{"key":"a","value":""}]}"#;
        let headers = vec![(b"a".to_vec(), Some(Vec::new()))];
        let expected = Content { key: Some(vec![255, 0]), value: None, headers };
        assert_eq!(Content::from_json(line).expect("valid"), expected);
        for wrong in ["", "[]", r#"{"id":1}"#, r#"{"value":1}"#, r#"{"value":{"base16":"f"}}"#] {
            assert!(Content::from_json(wrong.as_bytes()).is_err(), "{wrong}");
        }
    }

    #[test]
    fn the_first_separator_splits() {
        assert_eq!(split(b"a:b:c", Some(b":")), (Some(&b"a"[..]), &b"b:c"[..]));
        assert_eq!(split(b"a=>b", Some(b"=>")), (Some(&b"a"[..]), &b"b"[..]));
        assert_eq!(split(b"plain", Some(b":")), (None, &b"plain"[..]));
        assert_eq!(split(b"a:b", None), (None, &b"a:b"[..]));
    }

    #[test]
    fn json_lines_are_read_as_people_save_them() {
        let read =
            |line: &str| json_text(line.as_bytes()).map(|it| Content::from_json(it).expect(line));
        let plain = r#"{"key":"a","value":"1","headers":[{"key":"h","value":"2"}]}"#;
        let cased = r#"{"Key":"a","VALUE":{"Base16":"31"},"Headers":[{"Key":"h","Value":"2"}]}"#;
        assert!(read(plain).is_some());
        assert_eq!(read(cased), read(plain));
        assert_eq!(read(&format!("\u{feff}{plain} ")), read(plain));
        for blank in ["", " \t", "\u{feff}"] {
            assert_eq!(read(blank), None);
        }
    }

    #[test]
    fn other_forms_of_json_are_named() {
        let cases: [(&[u8], &str); 8] = [
            (b"\xff\xfe{\0}\0", "not UTF-8"),
            (b"{\0}\0", "not UTF-8"),
            (b"{\"value\":\"f\xfcr\"}", "not UTF-8"),
            (b"{}\r{}", "CR alone"),
            (b"[", "an array"),
            (b"[{}]", "an array"),
            (b"{", "one object on each line"),
            (br#"{"key":"a","Key":"b","value":""}"#, "\"Key\""),
        ];
        for (line, why) in cases {
            let error = Content::from_json(line).expect_err(why).to_string();
            assert!(error.contains(why), "{error}");
        }
    }
}
