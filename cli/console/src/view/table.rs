//! Lists that are filtered, sorted and divided into pages on the server.
//!
//! A table with the key `topics` reads the parameters `topics.filter`, `topics.sort` (a column's key,
//! with `-` in front for descending order), `topics.page` and `topics.limit`.

use std::cmp::Ordering;

use maud::{Html, html};
use serde_json::{Value, json};

use super::cell::{Cell, grouped};
use crate::request::Request;

pub(crate) struct Table<'a, T> {
    frame: Frame,
    rows: Vec<T>,
    /// For each column.
    cells: Vec<OfRow<'a, T, Cell>>,
    name: Option<OfRow<'a, T, String>>,
}

type OfRow<'a, T, R> = Box<dyn Fn(&T) -> R + 'a>;

/// A table without its rows. It has no type parameter, so that all tables share its code.
struct Frame {
    key: &'static str,
    title: String,
    columns: Vec<Column>,
    empty: Html,
    limit: usize,
}

struct Column {
    key: &'static str,
    label: &'static str,
    is_number: bool,
}

/// A table's rows by their positions. Cells are made on demand, because few rows are visible.
struct Rows<'r> {
    count: usize,
    /// By row and column.
    cell: &'r dyn Fn(usize, usize) -> Cell,
    name: Option<&'r dyn Fn(usize) -> String>,
}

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
        let rows = rows.into_iter().collect();
        Self { frame: Frame::new(key, title), rows, cells: Vec::new(), name: None }
    }

    /// `key` is the name in JSON. A column with an empty key is only in HTML, and one with an empty
    /// label only in JSON.
    pub(crate) fn column(
        self,
        key: &'static str,
        label: &'static str,
        cell: impl Fn(&T) -> Cell + 'a,
    ) -> Self {
        self.add(Column { key, label, is_number: false }, Box::new(cell))
    }

    /// A column that is aligned to the right, and sorted downwards first.
    pub(crate) fn number(
        self,
        key: &'static str,
        label: &'static str,
        cell: impl Fn(&T) -> Cell + 'a,
    ) -> Self {
        self.add(Column { key, label, is_number: true }, Box::new(cell))
    }

    fn add(mut self, column: Column, cell: OfRow<'a, T, Cell>) -> Self {
        self.frame.columns.push(column);
        self.cells.push(cell);
        self
    }

    /// Offers a filter, which searches this text of each row.
    pub(crate) fn filtered_by(self, name: impl Fn(&T) -> String + 'a) -> Self {
        Self { name: Some(Box::new(name)), ..self }
    }

    /// Says what to do next if there are no rows.
    pub(crate) fn empty(mut self, empty: Html) -> Self {
        self.frame.empty = empty;
        self
    }

    /// The rows of a page, unless the request names a number.
    pub(crate) fn limit(mut self, limit: usize) -> Self {
        self.frame.limit = limit;
        self
    }

    pub(super) fn key(&self) -> &'static str {
        self.frame.key
    }

    pub(super) fn render(&self, request: &Request<'_>) -> (Value, Html) {
        let name = self.name.as_ref().map(|name| move |row: usize| name(&self.rows[row]));
        let rows = Rows {
            count: self.rows.len(),
            cell: &|row, column| self.cells[column](&self.rows[row]),
            name: name.as_ref().map(|name| name as &dyn Fn(usize) -> String),
        };
        self.frame.render(request, &rows)
    }
}

impl Frame {
    fn new(key: &'static str, title: &str) -> Self {
        let (title, empty) = (title.to_owned(), html! { "None." });
        Self { key, title, columns: Vec::new(), empty, limit: LIMIT }
    }

    fn param(&self, name: &str) -> String {
        format!("{}.{name}", self.key)
    }

    fn render(&self, request: &Request<'_>, rows: &Rows<'_>) -> (Value, Html) {
        let text = |name| request.params.get(&self.param(name)).unwrap_or_default();
        let (filter, sort) = (text("filter"), text("sort"));
        let limit = text("limit").parse().unwrap_or(self.limit).clamp(1, LIMIT_MAX);
        let page = text("page").parse().unwrap_or(1_usize).max(1);
        let (all, selection) = (rows.count, Selection { filter, sort, page, limit });
        let selected = self.select(rows, &selection);
        let total = selected.len();
        let visible = selected.into_iter().skip((page - 1).saturating_mul(limit)).take(limit);
        let cells =
            |row| (0..self.columns.len()).map(|at| (rows.cell)(row, at)).collect::<Vec<_>>();
        let visible: Vec<_> = visible.map(cells).collect();
        let html = html! {
            section.card #(self.key) {
                header {
                    h2 { (self.title) " " span.faint { (grouped(total as i64)) } }
                    @if rows.name.is_some() && (all > FEW || !filter.is_empty()) {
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

    /// The positions of the rows that pass the filter, in the requested order.
    fn select(
        &self,
        rows: &Rows<'_>,
        Selection { filter, sort, .. }: &Selection<'_>,
    ) -> Vec<usize> {
        let mut selected: Vec<_> = (0..rows.count).collect();
        if let Some(name) = rows.name.filter(|_| !filter.is_empty()) {
            let filter = filter.to_lowercase();
            selected.retain(|row| name(*row).to_lowercase().contains(&filter));
        }
        let key = sort.trim_start_matches('-');
        let Some(column) = self.columns.iter().position(|it| it.key == key && !key.is_empty())
        else {
            return selected;
        };
        let keyed = selected.into_iter().map(|row| ((rows.cell)(row, column).json, row));
        let mut keyed: Vec<_> = keyed.collect();
        keyed.sort_by(|(a, _), (b, _)| {
            let order = if sort.starts_with('-') { compare(b, a) } else { compare(a, b) };
            a.is_null().cmp(&b.is_null()).then(order)
        });
        keyed.into_iter().map(|(_, row)| row).collect()
    }

    fn filter_form(&self, request: &Request<'_>, filter: &str) -> Html {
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

    fn body(&self, request: &Request<'_>, selection: &Selection<'_>, rows: &[Vec<Cell>]) -> Html {
        let unsorted = request.url_without(&[&self.param("sort"), &self.param("page")]);
        let heading = |column: &Column| {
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
        // A preview has no links in its head, by which a keyboard could scroll it.
        html! {
            .scroll tabindex=[request.is_post.then_some("0")] { table {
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

    fn pager(&self, request: &Request<'_>, selection: &Selection<'_>, total: usize) -> Html {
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
