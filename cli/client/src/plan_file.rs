//! An offset reset plan as a CSV file, as `group reset --export` prints it or a spreadsheet saves
//! it.
//!
//! ```text
//! topic,partition,offset              of any group
//! group,topic,partition,offset        of one group
//! ```
//!
//! All rows of a file have the same one of these two forms. An optional header row may reorder the
//! columns and add others. Semicolons and tabs also separate fields. An ambiguous row is rejected
//! with its line number, because a wrong reset loses the group's position.

use std::path::Path;

use anyhow::{Context, Result, bail};
use csv::{ReaderBuilder, StringRecord, Trim};
use lean::SortedMap;

use crate::partitions::TopicPartition;
use crate::reset::Offsets;

/// The offsets in a file, by group. The key `None` applies to any group.
#[derive(Debug, Default)]
pub struct Plans(SortedMap<Option<String>, Offsets>);

impl Plans {
    /// The offsets that the file has for a group, if any.
    pub fn of(&self, group: &str) -> Option<&Offsets> {
        self.0.get(&Some(group.to_owned())).or_else(|| self.0.get(&None))
    }

    /// The groups in the file that are not in `names`.
    pub fn others(&self, names: &[String]) -> Vec<&str> {
        let named = self.0.keys().flatten();
        named.filter(|group| !names.contains(group)).map(String::as_str).collect()
    }
}

/// Reads a plan file, which must have at least one row.
pub fn read(path: &Path) -> Result<Plans> {
    let bytes = config::input::read(path, config::input::PLAN_BYTES_MAX)
        .with_context(|| format!("can't read {}", path.display()))?;
    let at = |line: u64| format!("{}, line {line}", path.display());
    let text = config::text::decode(&bytes).map_err(|error| {
        let line = error.line as u64;
        anyhow::Error::from(error).context(at(line))
    })?;
    let (mut plans, mut title) = (Plans::default(), None);
    let mut rows = reader(separator(&text)).from_reader(text.as_bytes());
    for row in rows.records() {
        let row = row.with_context(|| format!("{} is not CSV", path.display()))?;
        // Spreadsheets add rows of nothing but separators.
        if row.iter().all(str::is_empty) {
            continue;
        }
        if title.is_none() && plans.0.is_empty() {
            title = Columns::of_title(&row);
            if title.is_some() {
                continue;
            }
        }
        let line = row.position().map_or(0, csv::Position::line);
        let added = match &title {
            Some(columns) => add(&mut plans, &row, columns),
            None => Columns::of_fields(row.len()).and_then(|it| add(&mut plans, &row, &it)),
        };
        added.with_context(|| at(line))?;
    }
    if plans.0.is_empty() {
        bail!("{} has no rows; {FORMS}", path.display());
    }
    Ok(plans)
}

/// Formats plans in the form that [`read`] parses.
pub fn write<'a>(plans: impl IntoIterator<Item = (Option<&'a str>, &'a Offsets)>) -> String {
    let mut lines = String::new();
    for (group, offsets) in plans {
        let group = group.map(|group| format!("{},", quoted(group))).unwrap_or_default();
        for (at, offset) in offsets {
            lines += &format!("{group}{},{},{offset}\n", at.topic, at.partition);
        }
    }
    lines
}

/// Quotes a group id if needed. Unlike a topic name, it may contain any character.
fn quoted(group: &str) -> String {
    match group.contains([',', '"', '\n', '\r']) || group.trim() != group {
        true => format!("\"{}\"", group.replace('"', "\"\"")),
        false => group.to_owned(),
    }
}

fn reader(separator: u8) -> ReaderBuilder {
    let mut reader = ReaderBuilder::new();
    reader.has_headers(false).flexible(true).trim(Trim::All).delimiter(separator);
    reader
}

/// Detects the field separator from the first row. Spreadsheets use a semicolon or a tab in locales
/// with a decimal comma.
fn separator(text: &str) -> u8 {
    let first = text.trim_start().lines().next().unwrap_or_default();
    let fields = |separator| {
        let row = reader(separator).from_reader(first.as_bytes()).into_records().next();
        row.and_then(Result::ok).map_or(0, |row| row.len())
    };
    b",;\t".iter().copied().find(|it| fields(*it) >= 3).unwrap_or(b',')
}

/// The column index of each field.
struct Columns {
    group: Option<usize>,
    topic: usize,
    partition: usize,
    offset: usize,
    /// The columns without a header. They must be empty: a value there means that the row's fields have
    /// shifted.
    untitled: Vec<usize>,
    count: usize,
}

impl Columns {
    fn of_fields(count: usize) -> Result<Self> {
        let (group, topic) = match count {
            3 => (None, 0),
            4 => (Some(0), 1),
            _ => bail!("{}; {FORMS}", lean::count(count, "field", "fields")),
        };
        let (partition, offset) = (topic + 1, topic + 2);
        Ok(Self { group, topic, partition, offset, untitled: Vec::new(), count })
    }

    fn of_title(row: &StringRecord) -> Option<Self> {
        let named = |name: &str| row.iter().position(|title| title.eq_ignore_ascii_case(name));
        Some(Self {
            group: named("group"),
            topic: named("topic")?,
            partition: named("partition")?,
            offset: named("new-offset").or_else(|| named("offset"))?,
            untitled: (0..row.len()).filter(|at| row[*at].is_empty()).collect(),
            count: row.len(),
        })
    }
}

fn add(plans: &mut Plans, row: &StringRecord, columns: &Columns) -> Result<()> {
    let field = |at: usize| row.get(at).unwrap_or_default();
    let mut outside = columns.untitled.iter().copied().chain(columns.count..row.len());
    if let Some(at) = outside.find(|at| !field(*at).is_empty()) {
        bail!("{:?} has no title above it; {FORMS}", field(at));
    }
    let group = columns.group.map(|at| field(at).to_owned());
    let [topic, partition, offset] = [columns.topic, columns.partition, columns.offset].map(field);
    // Strip leftover quotes: CSV keeps quotes that follow a space as part of the field, but no topic name or
    // number contains any.
    let [topic, partition, offset] =
        [topic, partition, offset].map(|field| field.trim_matches('"').trim());
    let partition = partition
        .parse::<i32>()
        .ok()
        .filter(|partition| *partition >= 0)
        .with_context(|| format!("{partition:?} is not the number of a partition; {FORMS}"))?;
    let offset = whole(offset).with_context(|| {
        format!("{offset:?} is not an offset, which is a whole number as 1500; {FORMS}")
    })?;
    if topic.is_empty() || group.as_deref() == Some("") {
        bail!("the topic or the group is missing; {FORMS}");
    }
    // Reject a mix of rows with and without a group. An unquoted thousands separator, as in `orders,0,1,500`,
    // would otherwise be misread as a row with a group.
    if plans.0.keys().next().is_some_and(|known| known.is_some() != group.is_some()) {
        let fields: Vec<_> = row.iter().collect();
        bail!("some rows begin with a group and others do not: {:?}", fields.join(","));
    }
    let at = TopicPartition::new(topic, partition);
    let offsets = plans.0.entry(group).or_default();
    if let Some(other) = offsets.get(&at) {
        bail!("{at} has a row already, with offset {other}");
    }
    offsets.insert(at, offset);
    Ok(())
}

/// Parses an integer, also with thousands separators: `1500` or `1,500`.
fn whole(text: &str) -> Option<i64> {
    let mut groups = text.split(',');
    let first = groups.next()?;
    let digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let is_grouped = text.contains(',');
    if is_grouped && !((1..=3).contains(&first.len()) && digits(first)) {
        return None;
    }
    if !groups.all(|group| group.len() == 3 && digits(group)) {
        return None;
    }
    text.replace(',', "").parse().ok()
}

const FORMS: &str = "a row is topic,partition,offset or group,topic,partition,offset";

#[cfg(test)]
mod tests {
    use super::*;

    fn read_text(text: impl AsRef<[u8]>) -> Result<Vec<(Option<String>, String, i64)>, String> {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), text).expect("writable");
        let name = file.path().display().to_string();
        let plans = read(file.path()).map_err(|error| format!("{error:#}").replace(&name, "p"))?;
        let rows = plans.0.into_iter().flat_map(|(group, offsets)| {
            offsets.into_iter().map(move |(at, offset)| (group.clone(), at.to_string(), offset))
        });
        Ok(rows.collect())
    }

    fn row(group: Option<&str>, at: &str, offset: i64) -> (Option<String>, String, i64) {
        (group.map(str::to_owned), at.to_owned(), offset)
    }

    #[test]
    fn plans_come_back_from_their_file() {
        let offsets: Offsets =
            [(TopicPartition::new("t", 0), 3), (TopicPartition::new("u", 1), 4)].into();
        assert_eq!(write([(None, &offsets)]), "t,0,3\nu,1,4\n");
        let text = write([(Some("g"), &offsets), (Some("a, \"b\""), &offsets)]);
        let (odd, plain) = (Some("a, \"b\""), Some("g"));
        let expected =
            [row(odd, "t-0", 3), row(odd, "u-1", 4), row(plain, "t-0", 3), row(plain, "u-1", 4)];
        assert_eq!(read_text(text), Ok(expected.to_vec()));
    }

    #[test]
    fn spreadsheets_are_understood() {
        let expected = Ok(vec![row(None, "orders-0", 1500), row(None, "orders-1", 20)]);
        for text in [
            "orders,0,1500\norders,1,20\n",
            "orders,0,\"1,500\"\norders,1,20\n",
            "\u{feff}topic,partition,offset\r\norders,0,1500\r\n\r\norders,1,20",
            "\"orders\" , \"0\", \"1500\"\n\"orders\",\"1\",\"20\"\n",
            "Topic,Partition,New-Offset\norders,0,1500\n  \norders,1,20\n",
            "orders;0;1,500\norders;1;20\n;;\n",
            "orders\t0\t1500\norders\t1\t20\n",
            "offset,lag,topic,partition,\n1500,7,orders,0,\n20,,orders,1\n",
        ] {
            assert_eq!(read_text(text), expected, "{text}");
        }
        let utf16: Vec<u8> = "\u{feff}orders,0,1500\norders,1,20\n"
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        assert_eq!(read_text(utf16), expected);
    }

    #[test]
    fn what_is_not_clear_is_rejected_by_its_line() {
        for (text, said) in [
            ("orders,1,20\norders,0,1,500\n", "p, line 2: some rows begin with a group"),
            ("t,0,1.500\n", "p, line 1: \"1.500\" is not an offset"),
            ("t,0,\"1,50\"\n", "p, line 1: \"1,50\" is not an offset"),
            ("t,0,1e3\n", "p, line 1: \"1e3\" is not an offset"),
            ("t|0|1\n", "p, line 1: 1 field; a row is"),
            ("t,0,1,\n", "p, line 1: \"\" is not an offset"),
            ("topic,partition,offset\nt,0,1,500\n", "p, line 2: \"500\" has no title above it"),
            ("topic,partition,offset,\nt,0,1,500\n", "p, line 2: \"500\" has no title above it"),
            (",t,0,1\n", "p, line 1: the topic or the group is missing"),
            ("t,0,1\nt,0,2\n", "p, line 2: t-0 has a row already, with offset 1"),
            ("t,x,1\n", "p, line 1: \"x\" is not the number of a partition"),
            ("topic,partition,offset\n", "p has no rows"),
            ("", "p has no rows"),
        ] {
            let error = read_text(text).expect_err(text);
            assert!(error.starts_with(said), "{error}");
        }
        let error = read_text(b"t,0,1\nf\xfcr,0,1\n").expect_err("Latin-1");
        assert!(error.starts_with("p, line 2: this is not UTF-8"), "{error}");
    }
}
