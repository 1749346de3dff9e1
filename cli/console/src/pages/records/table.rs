//! The table of records, with the start of each.

use maud::{Html, html};

use super::row::Row;
use super::value;
use crate::url::Url;
use crate::view::cell;

pub(super) fn table(topic: &str, rows: &[Row]) -> Html {
    html! {
        .scroll { table.records {
            thead { tr {
                th.number scope="col" { "Partition" }
                th.number scope="col" { "Offset" }
                @for label in ["Time", "Key", "Value"] { th scope="col" { (label) } }
            } }
            // The id keeps a refresh from reusing a row for another record.
            tbody { @for row in rows { tr id={ "record-" (row.partition) "-" (row.offset) } {
                td.number { (row.partition) }
                td.number { a href=(Url::record(topic, row.partition, row.offset)) { (row.offset) } }
                td.nowrap { (cell::time(row.timestamp_ms).html) }
                (content(row))
            } } }
        } }
    }
}

fn content(row: &Row) -> Html {
    html! {
        @if let Some(error) = &row.error {
            td colspan="2" { span.badge.bad { "unreadable" } " " (cell::shown(error)) }
        } @else if row.state.is_control() {
            td colspan="2" {
                (value::state(row.state).html) span.faint { " of producer " (row.producer_id) }
            }
        } @else {
            td.record-key { (value::listed(row.key.as_ref(), row.decoded[0].as_ref())) }
            td.record-value {
                @if row.state.name().is_some() { (value::state(row.state).html) " " }
                (value::listed(row.value.as_ref(), row.decoded[1].as_ref()))
                @if row.header_count > 0 {
                    .record-headers {
                        @for (name, content) in &row.headers {
                            span { (value::brief(Some(name))) ": " (value::brief(content.as_ref())) }
                        }
                        @if row.header_count > row.headers.len() {
                            span { "and " (row.header_count - row.headers.len()) " more" }
                        }
                    }
                }
            }
        }
    }
}
