//! Texts by which a schema is found that Confluent's registry has stored in a changed form.
//!
//! That registry joins the repeated keys of an option, reads some escapes differently, and drops most
//! options of a descriptor. We store what was sent, because every node must find it again.
//! These texts are therefore only compared, and never stored.

use std::mem::take;

use super::limits::Budget;
use super::load::{Loaded, from_base64};
use super::pool::Pool;
use super::tokens::with_confluents_escapes;
use super::tree::{Field, File, Import, Message, Setting, Value};
use super::{normalize, parse, print};

/// Standard options that Confluent's registry does not read from a descriptor.
const DROPPED: [&str; 4] = ["lazy", "unverified_lazy", "weak", "message_set_wire_format"];

/// A text in which the order of imports, options and their keys does not count.
pub(super) fn text(file: &File, pool: &Pool, is_normalized: bool) -> String {
    let mut file = if is_normalized { normalize::file(file, pool) } else { file.clone() };
    // Confluent's release 7 takes a descriptor's weak import for a plain one.
    for import in file.imports.iter_mut().filter(|import| import.0 == Import::Weak) {
        import.0 = Import::Plain;
    }
    file.imports.sort();
    visit_file(&mut file, &mut |options| {
        for option in options.iter_mut() {
            join_keys(&mut option.value);
        }
        options.sort_by(|a, b| a.name.cmp(&b.name));
    });
    print::file(&file)
}

/// The files that Confluent's registry may have made of `sent`, the most similar one first. There are
/// none if it reads `sent` as we do.
pub(super) fn readings(loaded: &Loaded, sent: &str) -> Vec<File> {
    let mut file = loaded.file.clone();
    let mut differs = false;
    if from_base64(sent).is_some() {
        visit_file(&mut file, &mut |options| {
            let count = options.len();
            options.retain(survives);
            differs |= options.len() < count;
        });
        return [loaded.file.clone()].into_iter().chain(differs.then_some(file)).collect();
    }
    let reread = with_confluents_escapes(sent);
    if reread != sent
        && let Ok(other) = parse::file(&reread, &mut Budget::tokens())
    {
        return vec![other];
    }
    visit_file(&mut file, &mut |options| {
        for option in options {
            differs |= join_keys(&mut option.value);
        }
    });
    differs.then_some(file).into_iter().collect()
}

/// Whether Confluent's registry keeps this option of a descriptor.
fn survives(option: &Setting) -> bool {
    if option.name.starts_with("(confluent.") {
        return !matches!(&option.value, Value::Message(members) if members.is_empty());
    }
    !option.name.starts_with('(') && !DROPPED.contains(&option.name.as_str())
}

/// Sorts the keys, and makes a list of the values of a repeated one. Returns whether there was one.
fn join_keys(value: &mut Value) -> bool {
    let mut has_repeated = false;
    match value {
        Value::Message(members) => {
            members.sort_by(|a, b| a.0.cmp(&b.0));
            let mut lists: Vec<(String, Vec<Value>)> = Vec::new();
            for (key, mut value) in take(members) {
                has_repeated |= join_keys(&mut value);
                let mut items = if let Value::List(items) = value { items } else { vec![value] };
                match lists.last_mut().filter(|last| last.0 == key) {
                    Some(last) => {
                        has_repeated = true;
                        last.1.append(&mut items);
                    }
                    None => lists.push((key, items)),
                }
            }
            for (key, mut items) in lists {
                let value = if items.len() == 1 { items.remove(0) } else { Value::List(items) };
                members.push((key, value));
            }
        }
        Value::List(items) => items.iter_mut().for_each(|item| has_repeated |= join_keys(item)),
        Value::Word(_) | Value::Text(_) => {}
    }
    has_repeated
}

/// Gets the options of each declaration.
type Visitor<'a> = dyn FnMut(&mut Vec<Setting>) + 'a;

fn visit_file(file: &mut File, visit: &mut Visitor<'_>) {
    visit_message(&mut file.top, visit);
    for service in &mut file.services {
        visit(&mut service.options);
        service.methods.iter_mut().for_each(|method| visit(&mut method.options));
    }
}

fn visit_message(message: &mut Message, visit: &mut Visitor<'_>) {
    visit(&mut message.options);
    visit_fields(&mut message.fields, visit);
    message.extensions.iter_mut().for_each(|ranges| visit(&mut ranges.options));
    for block in message.oneofs.iter_mut().chain(&mut message.extends) {
        visit(&mut block.options);
        visit_fields(&mut block.fields, visit);
    }
    for declared in &mut message.enums {
        visit(&mut declared.options);
        visit_fields(&mut declared.values, visit);
    }
    message.messages.iter_mut().for_each(|nested| visit_message(nested, visit));
}

fn visit_fields(fields: &mut [Field], visit: &mut Visitor<'_>) {
    for field in fields {
        visit(&mut field.options);
        if let Some(body) = &mut field.body {
            visit_message(body, visit);
        }
    }
}
