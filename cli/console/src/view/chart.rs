//! Line charts of the last hour, as SVG.

use std::fmt::Write;

use client::times::now_ms;
use maud::{Html, html};
use operations::words::some;
use serde_json::{Map, Value, json};

use super::Unit;
use super::cell::{self, utc};

pub(crate) struct Chart {
    pub(super) key: &'static str,
    title: &'static str,
    unit: Unit,
    series: Vec<Series>,
    /// The nodes that the points leave out, each with the time up to which they do.
    lacking: Vec<(i32, i64)>,
    now_ms: i64,
}

struct Series {
    key: &'static str,
    label: &'static str,
    points: Vec<(i64, i64)>,
}

impl Chart {
    pub(crate) fn new(key: &'static str, title: &'static str, unit: Unit) -> Self {
        Self { key, title, unit, series: Vec::new(), lacking: Vec::new(), now_ms: now_ms() }
    }

    /// `points` are Unix milliseconds with values, the oldest first. A negative value is not known.
    pub(crate) fn line(
        mut self,
        key: &'static str,
        label: &'static str,
        points: impl IntoIterator<Item = (i64, i64)>,
    ) -> Self {
        let since = self.now_ms - HOUR_MS;
        let points = points.into_iter().filter(|it| it.0 >= since && it.1 >= 0).collect();
        self.series.push(Series { key, label, points });
        self
    }

    /// Sets the points that leave out some nodes apart, so that no step in a line comes from that.
    pub(crate) fn lacking(self, nodes_until_ms: &[(i32, i64)]) -> Self {
        Self { lacking: nodes_until_ms.to_vec(), ..self }
    }

    fn lacking_at(&self, time_ms: i64) -> usize {
        self.lacking.iter().filter(|it| time_ms <= it.1).count()
    }

    fn joins(&self, earlier_ms: i64, later_ms: i64) -> bool {
        later_ms - earlier_ms <= GAP_MS && self.lacking_at(earlier_ms) == self.lacking_at(later_ms)
    }

    pub(super) fn json(&self) -> Value {
        let series = self.series.iter().map(|it| (it.key.to_owned(), json!(it.points)));
        Value::Object(series.collect::<Map<_, _>>())
    }

    fn points(&self) -> impl Iterator<Item = (i64, i64)> {
        self.series.iter().flat_map(|it| it.points.iter().copied())
    }

    pub(super) fn html(&self) -> Html {
        // A node that has just started would fill only the chart's edge.
        let covered = self.now_ms - self.points().map(|it| it.0).min().unwrap_or(self.now_ms);
        let minutes = [5, 15, 30].into_iter().find(|it| covered <= it * 60_000).unwrap_or(60);
        let highest = self.points().map(|it| it.1).max().unwrap_or_default();
        let top = self.unit.top(highest);
        let place = |(time, value): (i64, i64)| {
            let age = (self.now_ms - time).max(0) as f64 / (minutes * 60_000) as f64;
            (WIDTH * (1.0 - age), HEIGHT * (1.0 - value as f64 / top as f64))
        };
        html! {
            figure.card.chart {
                figcaption {
                    h2 { (self.title) }
                    @for (nth, series) in self.series.iter().enumerate() {
                        span.legend.{ "line" (nth) } {
                            (series.label) " "
                            b { (cell::maybe(series.points.last(), |it| self.unit.cell(it.1)).html) }
                        }
                    }
                }
                @if self.points().next().is_none() { p.empty { "There are no measurements from the last hour." } }
                @else {
                    .plot {
                        .y { @for value in [top, top / 2, 0] { span { (self.unit.cell(value).html) } } }
                        (self.svg(&place))
                        .x { span { (minutes) " min ago" } span { "now" } }
                    }
                    @if self.points().any(|it| self.lacking_at(it.0) > 0) {
                        p.faint { "The dashed part lacks the measurements of node " (some(self.lacking.iter().map(|it| it.0))) "." }
                    }
                }
            }
        }
    }

    fn svg(&self, place: &dyn Fn((i64, i64)) -> (f64, f64)) -> Html {
        html! {
            svg viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } preserveAspectRatio="none" role="img"
                aria-label=(self.title) {
                path.grid d={ "M0 0H" (WIDTH) "M0 " (HEIGHT / 2.0) "H" (WIDTH) "M0 " (HEIGHT) "H" (WIDTH) } {}
                @for (nth, series) in self.series.iter().enumerate() {
                    g.{ "line" (nth) } {
                        @for run in series.points.chunk_by(|a, b| self.joins(a.0, b.0)) {
                            @let line = run.iter().fold(String::new(), |mut line, point| {
                                let (x, y) = place(*point);
                                let _ = write!(line, "{x:.1} {y:.1} ");
                                line
                            });
                            @let ends = (place(run[0]).0, place(run[run.len() - 1]).0);
                            path.area d=(format!("M{line}L{:.1} {HEIGHT}H{:.1}Z", ends.1, ends.0)) {}
                            @let dashes = (self.lacking_at(run[0].0) > 0).then_some("3 5");
                            path.stroke d={ "M" (line) "h0" } stroke-dasharray=[dashes] {}
                        }
                    }
                }
                @for point in self.series.first().into_iter().flat_map(|it| &it.points) {
                    rect x=(format!("{:.1}", place(*point).0 - 5.0)) width="10" height=(HEIGHT) {
                        title { (self.tooltip(point.0)) }
                    }
                }
            }
        }
    }

    fn tooltip(&self, time: i64) -> Html {
        html! {
            (utc(time))
            @for series in &self.series {
                @if let Ok(at) = series.points.binary_search_by_key(&time, |it| it.0) {
                    "\n" (series.label) ": " (self.unit.cell(series.points[at].1).html)
                }
            }
        }
    }
}

const WIDTH: f64 = 600.0;
const HEIGHT: f64 = 120.0;
const HOUR_MS: i64 = 3_600_000;
/// No line joins samples that are further apart.
const GAP_MS: i64 = 150_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn points_that_lack_a_node_are_a_dashed_line_of_their_own() {
        let now = now_ms();
        let points = [(now - 45_000, 1), (now - 30_000, 1), (now - 15_000, 9), (now, 9)];
        let chart = Chart::new("lag", "Lag", Unit::Count).line("records", "records", points);
        let html = chart.lacking(&[(3, now - 20_000)]).html().into_string();
        let counts =
            ["class=\"stroke\"", "stroke-dasharray", "node 3"].map(|it| html.matches(it).count());
        assert_eq!(counts, [2, 1, 1]);
    }
}
