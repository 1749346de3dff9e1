//! A registry with its log in memory, which the tests call as a client would.

mod access;
mod fuzz;
mod limits;
mod log;
mod routes;
mod sameness;

use std::collections::BTreeMap;

use registry_formats::json::Json;

use crate::object::quoted;
use crate::{
    MAX_BATCH_BYTES, Operation, Permissions, Record, Request, Resource, Response, Step, Table,
};

/// Without a list, everything is allowed.
#[derive(Default)]
struct Acls(Option<Vec<(Operation, Resource<'static>)>>);

impl Permissions for Acls {
    fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.0.as_ref().is_none_or(|acls| acls.contains(&(operation, resource)))
    }
}

#[derive(Default)]
struct Registry {
    table: Table,
    /// By offset. Compaction leaves gaps.
    log: Vec<Option<Record>>,
    acls: Acls,
    accepts_unknown: bool,
}

impl Registry {
    fn append(&mut self, record: Record) {
        self.table.apply(self.log.len() as i64, Some(&record.key), record.value.as_deref());
        self.log.push(Some(record));
    }

    /// Appends as another registry would. An empty value is a null.
    fn write(&mut self, key: &str, value: &str) {
        self.append(Record { key: key.into(), value: (!value.is_empty()).then(|| value.into()) });
    }

    fn store(&mut self, subject: &str, version: i32, id: i32, body: &str) {
        self.write(&key(subject, version), &with_id(body, id));
    }

    fn send(&mut self, request: &Request) -> Response {
        let early = self.table.handle(request, &self.acls, false);
        let step = self.table.handle(request, &self.acls, true);
        assert!(early == Step::CatchUp || early == step && matches!(step, Step::Respond(_)));
        match step {
            Step::Respond(response) => response,
            Step::CatchUp => panic!("the table is current"),
            Step::Append { records, response } => {
                assert!(request.may_write());
                assert!(records.iter().map(Record::bytes).sum::<usize>() <= MAX_BATCH_BYTES);
                records.into_iter().for_each(|record| self.append(record));
                response
            }
        }
    }

    /// `line` is the method, the target and the body, with spaces between them.
    fn call(&mut self, line: &str) -> Response {
        self.send(&Request { accepts_unknown: self.accepts_unknown, ..request(line) })
    }

    /// Each line is a request, ` => `, and the response's body. For an error it is `!`, the code, and
    /// perhaps a part of the message. `<int>` is a body with that Avro type.
    #[track_caller]
    fn run(&mut self, script: &str) {
        for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let (call, expected) = line.rsplit_once(" => ").unwrap();
            let response = self.call(call);
            let shown = format!("{line:.500}\n{:.1000}", response.body);
            let Some(error) = expected.strip_prefix('!') else {
                assert!(response.status == 200 && response.body == expected, "{shown}");
                continue;
            };
            let (code, part) = error.split_once(' ').unwrap_or((error, ""));
            assert_eq!(response.status.to_string(), code[..3], "{shown}");
            assert_eq!(get(&response, "error_code").to_string(), code, "{shown}");
            assert!(get(&response, "message").as_str().unwrap().contains(part), "{shown}");
        }
    }

    /// Returns the id, or the error code.
    fn register(&mut self, subject: &str, body: &str) -> i64 {
        self.post(&format!("/subjects/{subject}/versions"), body)
    }

    fn post(&mut self, target: &str, body: &str) -> i64 {
        let response = self.call(&format!("POST {target} {body}"));
        get(&response, if response.status == 200 { "id" } else { "error_code" }).as_i64().unwrap()
    }

    /// A new registry that read this log, after compaction up to `end`.
    fn compacted_to(&self, end: usize, keeps_nulls: bool) -> Self {
        let cleaned = self.log[..end].iter().enumerate();
        let newest: BTreeMap<_, _> =
            cleaned.filter_map(|(at, it)| Some((&it.as_ref()?.key, at))).collect();
        let mut new = Self::default();
        for (at, record) in self.log.iter().enumerate() {
            let stays = |it: &Record| newest[&it.key] == at && (keeps_nulls || it.value.is_some());
            match record {
                Some(record) if at >= end || stays(record) => new.append(record.clone()),
                _ => new.log.push(None),
            }
        }
        new
    }

    fn compacted(&self) -> Self {
        self.compacted_to(self.log.len(), false)
    }
}

fn request(line: &str) -> Request {
    let mut parts = line.splitn(3, ' ').map(str::to_owned);
    let (method, target) = (parts.next().unwrap(), parts.next().unwrap());
    let mut body = parts.next().unwrap_or_default();
    if let Some(name) = body.strip_circumfix('<', '>') {
        body = primitive(name);
    }
    Request { method, target, body: body.into(), ..Request::default() }
}

fn get(response: &Response, name: &str) -> Json {
    Json::parse(&response.body).unwrap().get(name).cloned().unwrap_or_default()
}

fn key(subject: &str, version: i32) -> String {
    format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":{version},"magic":1}}"#)
}

fn avro(text: &str) -> String {
    format!(r#"{{"schema":{}}}"#, quoted(text))
}

fn typed(format: &str, text: &str) -> String {
    with(&avro(text), &format!(r#""schemaType":"{format}""#))
}

fn primitive(name: &str) -> String {
    avro(&quoted(name))
}

/// An Avro record with one field, whose type is JSON.
fn record_text(name: &str, field: &str) -> String {
    format!(r#"{{"type":"record","name":"{name}","fields":[{{"name":"f","type":{field}}}]}}"#)
}

fn record(name: &str, field: &str) -> String {
    avro(&record_text(name, &quoted(field)))
}

/// A record whose field has the type `target`, from a version of `subject`.
fn referrer(name: &str, target: &str, subject: &str, version: i32) -> String {
    with_references(&record(name, target), &[(target, subject, version)])
}

fn with(body: &str, fields: &str) -> String {
    format!("{{{fields},{}", &body[1..])
}

fn with_id(body: &str, id: i32) -> String {
    with(body, &format!(r#""id":{id}"#))
}

fn with_references(body: &str, references: &[(&str, &str, i32)]) -> String {
    let references = references.iter().map(|(name, subject, version)| {
        format!(r#"{{"name":"{name}","subject":"{subject}","version":{version}}}"#)
    });
    with(body, &format!(r#""references":[{}]"#, references.collect::<Vec<_>>().join(",")))
}
