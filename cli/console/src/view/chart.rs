//! Line charts of the last hour, as SVG.

use std::fmt::Write;

use client::times::now_ms;
use maud::{Markup, html};
use serde_json::{Map, Value, json};

use super::cell::{self, Cell, utc};

pub(crate) struct Chart {
    pub(super) key: &'static str,
    title: &'static str,
    /// Writes a value with its unit.
    unit: fn(i64) -> Cell,
    series: Vec<Series>,
    now_ms: i64,
}

struct Series {
    key: &'static str,
    label: &'static str,
    points: Vec<(i64, i64)>,
}

impl Chart {
    pub(crate) fn new(key: &'static str, title: &'static str, unit: fn(i64) -> Cell) -> Self {
        Self { key, title, unit, series: Vec::new(), now_ms: now_ms() }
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

    pub(super) fn json(&self) -> Value {
        let series = self.series.iter().map(|it| (it.key.to_owned(), json!(it.points)));
        Value::Object(series.collect::<Map<_, _>>())
    }

    fn points(&self) -> impl Iterator<Item = (i64, i64)> {
        self.series.iter().flat_map(|it| it.points.iter().copied())
    }

    pub(super) fn html(&self) -> Markup {
        // A node that has just started would fill only the chart's edge.
        let covered = self.now_ms - self.points().map(|it| it.0).min().unwrap_or(self.now_ms);
        let minutes = [5, 15, 30].into_iter().find(|it| covered <= it * 60_000).unwrap_or(60);
        let highest = self.points().map(|it| it.1).max().unwrap_or_default();
        let top = highest.saturating_add(highest / 8).max(2);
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
                            b { (cell::maybe(series.points.last(), |it| (self.unit)(it.1)).html) }
                        }
                    }
                }
                @if self.points().next().is_none() { p.empty { "No samples in the last hour." } }
                @else {
                    .plot {
                        .y { @for value in [top, top / 2, 0] { span { ((self.unit)(value).html) } } }
                        (self.svg(&place))
                        .x { span { (minutes) " min ago" } span { "now" } }
                    }
                }
            }
        }
    }

    fn svg(&self, place: &dyn Fn((i64, i64)) -> (f64, f64)) -> Markup {
        html! {
            svg viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } preserveAspectRatio="none" role="img"
                aria-label=(self.title) {
                path.grid d={ "M0 0H" (WIDTH) "M0 " (HEIGHT / 2.0) "H" (WIDTH) "M0 " (HEIGHT) "H" (WIDTH) } {}
                @for (nth, series) in self.series.iter().enumerate() {
                    g.{ "line" (nth) } {
                        @for run in series.points.chunk_by(|a, b| b.0 - a.0 <= GAP_MS) {
                            @let line = run.iter().fold(String::new(), |mut line, point| {
                                let (x, y) = place(*point);
                                let _ = write!(line, "{x:.1} {y:.1} ");
                                line
                            });
                            @let ends = (place(run[0]).0, place(run[run.len() - 1]).0);
                            path.area d=(format!("M{line}L{:.1} {HEIGHT}H{:.1}Z", ends.1, ends.0)) {}
                            path.stroke d={ "M" (line) "h0" } {}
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

    fn tooltip(&self, time: i64) -> Markup {
        html! {
            (utc(time))
            @for series in &self.series {
                @if let Ok(at) = series.points.binary_search_by_key(&time, |it| it.0) {
                    "\n" (series.label) ": " ((self.unit)(series.points[at].1).html)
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
