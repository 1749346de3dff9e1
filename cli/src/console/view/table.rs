//! Lists that are filtered, sorted and divided into pages on the server.
//!
//! A table with the key `topics` reads the parameters `topics.filter`, `topics.sort` (a column's key,
//! with `-` in front for descending order), `topics.page` and `topics.limit`.

use std::cmp::Ordering;

use maud::{Markup, html};
use serde_json::{Value, json};

use super::cell::{Cell, grouped};
use crate::console::request::Request;

pub(crate) struct Table<'a, T> {
    pub(super) key: &'static str,
    title: String,
    rows: Vec<T>,
    columns: Vec<Column<'a, T>>,
    name: Option<OfRow<'a, T, String>>,
    empty: Markup,
    limit: usize,
}

struct Column<'a, T> {
    key: &'static str,
    label: &'static str,
    is_number: bool,
    cell: OfRow<'a, T, Cell>,
}

type OfRow<'a, T, R> = Box<dyn Fn(&T) -> R + 'a>;

/// The rows that the parameters select.
struct Selection<'r> {
    filter: &'r str,
    sort: &'r str,
    page: usize,
    limit: usize,
}

impl<'a, T> Table<'a, T> {
    /// `rows` are in the order that is shown first. Only the visible ones are rendered.
    pub(crate) fn new(key: &'static str, title: &str, rows: impl IntoIterator<Item = T>) -> Self {
        let (title, rows) = (title.to_owned(), rows.into_iter().collect());
        let empty = html! { "None." };
        Self { key, title, rows, columns: Vec::new(), name: None, empty, limit: LIMIT }
    }

    /// `key` is the name in JSON. A column with an empty key is only in HTML, and one with an empty
    /// label only in JSON.
    pub(crate) fn column(
        mut self,
        key: &'static str,
        label: &'static str,
        cell: impl Fn(&T) -> Cell + 'a,
    ) -> Self {
        self.columns.push(Column { key, label, is_number: false, cell: Box::new(cell) });
        self
    }

    /// A column that is aligned to the right, and sorted downwards first.
    pub(crate) fn number(
        mut self,
        key: &'static str,
        label: &'static str,
        cell: impl Fn(&T) -> Cell + 'a,
    ) -> Self {
        self.columns.push(Column { key, label, is_number: true, cell: Box::new(cell) });
        self
    }

    /// Offers a filter, which searches this text of each row.
    pub(crate) fn filtered_by(self, name: impl Fn(&T) -> String + 'a) -> Self {
        Self { name: Some(Box::new(name)), ..self }
    }

    /// Says what to do next if there are no rows.
    pub(crate) fn empty(self, empty: Markup) -> Self {
        Self { empty, ..self }
    }

    /// The rows of a page, unless the request names a number.
    pub(crate) fn limit(self, limit: usize) -> Self {
        Self { limit, ..self }
    }

    fn param(&self, name: &str) -> String {
        format!("{}.{name}", self.key)
    }

    pub(super) fn render(mut self, request: &Request<'_>) -> (Value, Markup) {
        let text = |name| request.params.get(&self.param(name)).unwrap_or_default();
        let (filter, sort) = (text("filter"), text("sort"));
        let limit = text("limit").parse().unwrap_or(self.limit).clamp(1, LIMIT_MAX);
        let page = text("page").parse().unwrap_or(1_usize).max(1);
        let (all, selection) = (self.rows.len(), Selection { filter, sort, page, limit });
        let rows = self.select(&selection);
        let total = rows.len();
        let visible = rows.iter().skip((page - 1).saturating_mul(limit)).take(limit);
        let cells = |row| self.columns.iter().map(|it| (it.cell)(row)).collect::<Vec<_>>();
        let visible: Vec<_> = visible.map(cells).collect();
        let html = html! {
            section.card #(self.key) {
                header {
                    h2 { (self.title) " " span.faint { (grouped(total as i64)) } }
                    @if self.name.is_some() && (all > FEW || !filter.is_empty()) {
                        (self.filter_form(request, filter))
                    }
                }
                @if all == 0 && request.has_gaps() {
                    p.empty { "None were found, but this page is stale or incomplete." }
                }
                @else if all == 0 { p.empty { (self.empty) } }
                @else if total == 0 { p.empty { "Nothing matches the filter." } }
                @else { (self.body(request, &selection, &visible)) }
                (self.pager(request, &selection, total))
            }
        };
        let object = |cells: Vec<Cell>| {
            let named = self.columns.iter().zip(cells).filter(|(column, _)| !column.key.is_empty());
            Value::Object(named.map(|(column, cell)| (column.key.to_owned(), cell.json)).collect())
        };
        let rows: Value = visible.into_iter().map(object).collect();
        (json!({"total": total, "page": page, "limit": limit, "rows": rows}), html)
    }

    fn select(&mut self, Selection { filter, sort, .. }: &Selection<'_>) -> Vec<T> {
        let mut rows = std::mem::take(&mut self.rows);
        if let Some(name) = self.name.as_ref().filter(|_| !filter.is_empty()) {
            let filter = filter.to_lowercase();
            rows.retain(|row| name(row).to_lowercase().contains(&filter));
        }
        let key = sort.trim_start_matches('-');
        let Some(column) = self.columns.iter().find(|it| it.key == key && !key.is_empty()) else {
            return rows;
        };
        let mut keyed: Vec<_> = rows.into_iter().map(|it| ((column.cell)(&it).json, it)).collect();
        keyed.sort_by(|(a, _), (b, _)| {
            let order = if sort.starts_with('-') { compare(b, a) } else { compare(a, b) };
            a.is_null().cmp(&b.is_null()).then(order)
        });
        keyed.into_iter().map(|(_, row)| row).collect()
    }

    fn filter_form(&self, request: &Request<'_>, filter: &str) -> Markup {
        let own = [self.param("filter"), self.param("page"), "done".to_owned()];
        html! {
            form.filter role="search" action=(request.path_url()) {
                @for (key, value) in request.params.iter() {
                    @if !own.iter().any(|it| it == key) {
                        input type="hidden" name=(key) value=(value);
                    }
                }
                input type="search" name=(own[0]) value=(filter) placeholder="Filter"
                    aria-label={ "Filter " (self.title) };
            }
        }
    }

    fn body(&self, request: &Request<'_>, selection: &Selection<'_>, rows: &[Vec<Cell>]) -> Markup {
        let unsorted = request.url_without(&[&self.param("sort"), &self.param("page")]);
        let heading = |column: &Column<'_, T>| {
            let is_down = selection.sort.strip_prefix('-') == Some(column.key);
            let is_up = selection.sort == column.key;
            let sign = if is_up || !is_down && column.is_number { "-" } else { "" };
            let url = unsorted.clone().with(&self.param("sort"), format!("{sign}{}", column.key));
            let order = is_down.then_some("descending").or(is_up.then_some("ascending"));
            html! {
                @if column.key.is_empty() || request.is_post {
                    th.number[column.is_number] scope="col" { (column.label) }
                } @else {
                    th.number[column.is_number] scope="col" aria-sort=[order] {
                        a href=(url) { (column.label) }
                    }
                }
            }
        };
        html! {
            .scroll { table {
                thead { tr {
                    @for column in &self.columns {
                        @if !column.label.is_empty() { (heading(column)) }
                    }
                } }
                tbody { @for row in rows { tr {
                    @for (column, cell) in self.columns.iter().zip(row) {
                        @if !column.label.is_empty() {
                            td.number[column.is_number] data-label=(column.label) { (cell.html) }
                        }
                    }
                } } }
            } }
        }
    }

    fn pager(&self, request: &Request<'_>, selection: &Selection<'_>, total: usize) -> Markup {
        let (page, pages) = (selection.page, total.div_ceil(selection.limit).max(1));
        let key = self.param("page");
        // The page of a POST is a preview, which a link must request.
        let url = request.url_without(&[&key]);
        let url = if request.is_post { url.with("preview", true) } else { url };
        let url = |page: usize| url.clone().with(&key, page);
        html! {
            @if pages > 1 || page > 1 {
                nav.pager aria-label={ "Pages of " (self.title) } {
                    span.faint { "Page " (page) " of " (pages) }
                    @if page > 1 { a.button href=(url(pages.min(page - 1))) { "Previous" } }
                    @if page < pages { a.button href=(url(page + 1)) { "Next" } }
                }
            }
        }
    }
}

fn compare(a: &Value, b: &Value) -> Ordering {
    let rank = |value: &Value| match value {
        Value::Number(number) => (0, number.as_f64().unwrap_or_default(), number.as_i64()),
        Value::Bool(flag) => (1, f64::from(u8::from(*flag)), None),
        Value::Array(items) => (2, items.len() as f64, None),
        _ => (3, 0.0, None),
    };
    let (x, y) = (rank(a), rank(b));
    x.0.cmp(&y.0).then(x.1.total_cmp(&y.1)).then(x.2.cmp(&y.2)).then(a.as_str().cmp(&b.as_str()))
}

const LIMIT: usize = 50;
const LIMIT_MAX: usize = 1_000;
/// So many rows need no filter.
const FEW: usize = 8;
