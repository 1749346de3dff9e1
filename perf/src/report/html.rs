//! The report as a self-contained HTML page without scripts, readable on a phone, in dark and light
//! mode.

use std::fmt::Write as _;

use jiff::Timestamp;

use super::run_page::{self, by_second, over_time, rate_of};
use super::svg::{Axis, Bar, COLOURS, Line, bars, escape, lines};
use super::{table, verdict};
use crate::compare::{ComparedWorkload, Comparison, Spread};
use crate::figure::{Figure, main_load};
use crate::goals::{self, Judgement};
use crate::limit;
use crate::machine::Machine;
use crate::measure::Second;
use crate::result::RunResult;
use crate::units::{digits, nanos};

/// One run of a search for the highest rate.
pub(crate) struct Step {
    pub(crate) records_per_s: f64,
    /// The p50, p99 and p99.9 in nanoseconds.
    pub(crate) latency: [u64; 3],
    /// Why the run does not count.
    pub(crate) miss: Option<String>,
}

/// The page of a comparison, or of a single run as a comparison of one.
pub(crate) fn page(comparison: &Comparison) -> String {
    page_with(comparison, &[])
}

/// Like [`page`], with the steps of the search that has found the run.
pub(crate) fn page_with(comparison: &Comparison, steps: &[Step]) -> String {
    let title = match comparison.brokers.as_slice() {
        [one] => format!("{} under load", first_address(one)),
        several => several.join(" against "),
    };
    let mut out = head(&title);
    if let [only] = &comparison.workloads[..] {
        out += &verdict_box(comparison, only);
    }
    out += &origin(&comparison.machine, comparison.at, &comparison.command);
    out += &faults(
        &comparison.workloads.iter().flat_map(ComparedWorkload::faults).collect::<Vec<_>>(),
    );
    out += &search(steps);
    if let Some(judged) = goals::judge(comparison) {
        out += &goal_table(&judged);
    }
    for compared in &comparison.workloads {
        out += &section(comparison, compared);
    }
    if !comparison.limits.is_empty() {
        let (head, rows) = limit::cells(&comparison.limits);
        let head: Vec<String> = head.iter().map(|cell| (*cell).to_owned()).collect();
        let _ =
            write!(out, "<section><h2>Limits of the machine</h2>{}</section>", cells(&head, &rows));
    }
    out + CLOSE
}

fn search(steps: &[Step]) -> String {
    if steps.is_empty() {
        return String::new();
    }
    let head = ["step", "offered records/s", "p50", "p99", "p99.9", "outcome"].map(str::to_owned);
    let row = |(number, step): (usize, &Step)| -> Vec<String> {
        let [p50, p99, p999] = step.latency.map(nanos);
        let outcome = step.miss.as_ref().map_or("kept".to_owned(), |why| format!("missed: {why}"));
        vec![(number + 1).to_string(), digits(step.records_per_s), p50, p99, p999, outcome]
    };
    let rows: Vec<_> = steps.iter().enumerate().map(row).collect();
    format!(
        "<section class=search><h2>The search</h2><p>The rate doubles until a run misses, and then \
         the search halves the gap. The rest of this page shows the fastest run that kept the \
         bound.</p>{}</section>",
        cells(&head, &rows)
    )
}

/// Shortens a list of addresses, which is too wide for a title. Any other name stays as it is.
fn first_address(broker: &str) -> &str {
    let has_port = |it: &str| it.rsplit_once(':').is_some_and(|it| it.1.parse::<u16>().is_ok());
    match broker.split_once(',') {
        Some((first, _)) if broker.split(',').all(has_port) => first,
        _ => broker,
    }
}

/// The beginning of a page, which says where, when and how it was measured.
pub(super) fn open(title: &str, machine: &Machine, at: u64, command: &str) -> String {
    head(title) + &origin(machine, at, command)
}

fn head(title: &str) -> String {
    format!(
        "<!doctype html><html lang=en><meta charset=utf-8>\
         <meta name=viewport content=\"width=device-width, initial-scale=1\">\
         <title>{0}</title><style>{STYLE}</style><body><main><h1>{0}</h1>",
        escape(title),
    )
}

fn origin(machine: &Machine, at: u64, command: &str) -> String {
    let (machine, date, command) = (escape(&machine.line()), date(at), escape(command));
    format!(
        "<p class=soft>{date}. The load ran on {machine}.</p><pre class=command>{command}</pre>"
    )
}

fn verdict_box(comparison: &Comparison, compared: &ComparedWorkload) -> String {
    let Some([outcome, reason]) = verdict::compared(&comparison.brokers, compared) else {
        return String::new();
    };
    let class = if compared.faults().is_empty() { "verdict" } else { "verdict bad" };
    format!("<div class=\"{class}\"><p>{}</p><p>{}</p></div>", escape(&outcome), escape(&reason))
}

/// The end of a page.
pub(super) const CLOSE: &str = "</main></body></html>\n";

/// The section of faults; empty if there are none.
pub(super) fn faults(faults: &[String]) -> String {
    if faults.is_empty() {
        return String::new();
    }
    let items: String = faults.iter().map(|f| format!("<li>{}</li>", escape(f))).collect();
    format!("<section class=faults><h2>Faults</h2><ul>{items}</ul></section>")
}

/// A chart with the key to its lines below it.
pub(super) fn keyed(svg: &str, drawn: &[Line]) -> String {
    let entry = |(number, (name, _)): (usize, &Line)| {
        format!("<span><span class=\"key c{}\"></span>{}</span> ", number % COLOURS, escape(name))
    };
    let entries: String = drawn.iter().enumerate().map(entry).collect();
    if svg.is_empty() {
        String::new()
    } else {
        figure_box(&format!("{svg}<figcaption>{entries}</figcaption>"))
    }
}

/// The table of goals. It comes first, because a phone's screen has room for nothing else.
fn goal_table(judged: &Judgement<'_>) -> String {
    let mut out = format!(
        "<section><h2>Goals</h2><p>{0} of {1} met{4}. Ratios are the median over rounds, with the \
         smallest and the largest.</p><div class=scroll><table class=goals><tr><th>load<th>figure\
         <th>ratio<th>goal<th><th>{2}<th>{3}<th>limit<th>{2} / limit</tr>",
        judged.met(),
        judged.verdicts.len(),
        escape(judged.ours),
        escape(judged.theirs),
        judged.not_judged(),
    );
    let mut last = "";
    for v in &judged.verdicts {
        let figure = v.goal.figure;
        let load = if v.goal.workload == last { "" } else { v.goal.workload };
        last = v.goal.workload;
        let _ = write!(
            out,
            "<tr><td>{load}<td>{}<td>{}<td>{}<td class={}>{}{}<td>{}<td>{}<td>{}<td>{}</tr>",
            v.name(),
            table::goal_ratio(v),
            v.goal.bound(),
            if v.outcome.is_met() { "yes" } else { "no" },
            v.outcome.name(),
            v.disk_mark(),
            figure.show(v.ours.median),
            v.theirs().map_or(String::new(), |theirs| figure.show(theirs)),
            v.limit.map_or(String::new(), |limit| figure.show(limit)),
            table::goal_share(v),
        );
    }
    out + "</table></div></section>"
}

fn section(comparison: &Comparison, compared: &ComparedWorkload) -> String {
    let mut out = format!("<section><h2>{}</h2>", escape(&compared.workload));
    if comparison.workloads.len() > 1 {
        out += &verdict_box(comparison, compared);
    }
    let _ = write!(out, "<p>{}</p>", escape(&compared.about));
    let last: Vec<&RunResult> = compared.rounds.last().into_iter().flatten().collect();
    if let ([run], 1) = (&last[..], compared.rounds.len()) {
        out += &run_page::alone(run);
        out += "<h3>All figures</h3>";
        return out + &figure_table(comparison, compared) + &ceiling(compared) + "</section>";
    }
    out += "<div class=charts>";
    for figure in charted(compared) {
        out += &figure_bars(comparison, compared, figure);
    }
    out += "</div><div class=charts>";
    let (title, rate) = rate_of(last.first().map_or(&[], |run| &run.loads));
    out += &series_chart(&last, &Axis { title, log: false, name: &digits }, &rate);
    let latency = Axis { title: "p99", log: true, name: &|ns| nanos(ns as u64) };
    out += &series_chart(&last, &latency, &|second| {
        (second.latency.count > 0).then_some(second.latency.p99 as f64)
    });
    out += &percentile_chart(&last);
    out += "</div>";
    if compared.rounds.len() > 1 {
        out += "<p class=soft>Bars and tables show the median of the rounds, and whiskers their \
                range. Curves show only the last round.</p>";
    }
    out += &figure_table(comparison, compared);
    out += &ceiling(compared);
    for note in compared.rounds.iter().flatten().filter_map(RunResult::shortfall) {
        let _ = write!(out, "<p class=note>{}</p>", escape(&note));
    }
    if let Some(disk) = table::disk(compared) {
        let _ = write!(out, "<p class=soft>disk in each round: {disk}</p>");
        if compared.is_throttled() {
            let _ = write!(out, "<p class=note>{}</p>", escape(table::THROTTLED_MEANS));
        }
    }
    if let Some((head, rows)) = table::loads(comparison, compared) {
        out += &cells(&head, &rows);
    }
    for run in last {
        out += &run_page::brokers(run, &format!("{} in the last round", run.broker));
    }
    out + "</section>"
}

fn ceiling(compared: &ComparedWorkload) -> String {
    let text = compared.ceiling.as_ref().map(ToString::to_string).unwrap_or_default();
    let lines = text.lines().chain(compared.ceiling.as_ref().map(|_| table::LIMIT_MEANS));
    lines.map(|line| format!("<p class=soft>{}</p>", escape(line))).collect()
}

/// The figures that get a bar chart.
fn charted(compared: &ComparedWorkload) -> impl Iterator<Item = Figure> {
    let first = compared.rounds.first().and_then(|round| round.first());
    let mut figures = match first.map(Figure::leading) {
        Some(Figure::P99) => vec![Figure::P50, Figure::P99, Figure::CpuPerRecord],
        Some(Figure::RecordsPerS) => vec![Figure::RecordsPerS, Figure::P99, Figure::CpuPerRecord],
        _ => vec![Figure::RequestsPerS, Figure::P99, Figure::CpuPerRequest],
    };
    figures.extend([Figure::StartS, Figure::CrashRestartS]);
    figures.into_iter().filter(|figure| compared.figure(0, |run| figure.of(run)).is_some())
}

fn figure_bars(comparison: &Comparison, compared: &ComparedWorkload, figure: Figure) -> String {
    let bar = |(number, name): (usize, &String)| {
        let Spread { median, min, max } = compared.figure(number, |run| figure.of(run))?;
        let (name, text) = (bar_label(name), figure.show(median));
        Some(Bar { name, colour: number, value: median, min, max, text })
    };
    let drawn: Vec<Bar> = comparison.brokers.iter().enumerate().filter_map(bar).collect();
    let better = if figure.higher_is_better() { "more is better" } else { "less is better" };
    figure_box(&bars(&format!("{} ({better})", figure.name()), &drawn, None))
}

/// Shortens a name to the room beside a bar. Its end stays, because ports and settings differ there.
fn bar_label(name: &str) -> String {
    match name.chars().count().saturating_sub(LABEL_LETTERS) {
        0 => name.to_owned(),
        excess => std::iter::once('…').chain(name.chars().skip(excess + 1)).collect(),
    }
}

pub(super) fn percentile_chart(runs: &[&RunResult]) -> String {
    let curve = |run: &&RunResult| -> Option<Line> {
        let load = main_load(run).filter(|load| load.curve.len() > 1)?;
        let nines = |percent: f64| -(1.0 - percent / 100.0).max(1e-9).log10();
        let points = load.curve.iter().map(|(percent, ns)| (nines(*percent), *ns as f64));
        Some((run.broker.clone(), points.collect()))
    };
    let percent = |nines: f64| match nines.round() as usize {
        0 => "0".to_owned(),
        1 => "90".to_owned(),
        2 => "99".to_owned(),
        nines => format!("99.{}", "9".repeat(nines - 2)),
    };
    let x = Axis { title: "percentile", log: false, name: &percent };
    let y = Axis { title: "latency by percentile", log: true, name: &|ns| nanos(ns as u64) };
    let drawn: Vec<Line> = runs.iter().filter_map(curve).collect();
    keyed(&lines(&x, &y, &drawn), &drawn)
}

fn series_chart(
    runs: &[&RunResult],
    y: &Axis<'_>,
    pick: &dyn Fn(&Second) -> Option<f64>,
) -> String {
    let line = |run: &&RunResult| Some(by_second(&run.broker, main_load(run)?, pick));
    over_time(y, &runs.iter().filter_map(line).collect::<Vec<_>>())
}

fn figure_table(comparison: &Comparison, compared: &ComparedWorkload) -> String {
    let (head, rows) = table::figures(comparison, compared);
    cells(&head, &rows)
}

pub(super) fn cells(head: &[String], rows: &[Vec<String>]) -> String {
    let cell = |tag: &str, text: &String| {
        let class = if text.chars().count() > CELL_LETTERS { " class=long" } else { "" };
        format!("<{tag}{class}>{}", escape(text))
    };
    let head: String = head.iter().map(|text| cell("th", text)).collect();
    let row = |row: &Vec<String>| {
        format!("<tr>{}</tr>", row.iter().map(|text| cell("td", text)).collect::<String>())
    };
    let rows: String = rows.iter().map(row).collect();
    format!("<div class=scroll><table><tr>{head}</tr>{rows}</table></div>")
}

pub(super) fn figure_box(svg: &str) -> String {
    if svg.is_empty() { String::new() } else { format!("<figure>{svg}</figure>") }
}

/// Formats a Unix time as a date and minute in UTC.
pub(super) fn date(unix: u64) -> String {
    match i64::try_from(unix).map(Timestamp::from_second) {
        Ok(Ok(at)) => at.strftime("%Y-%m-%d %H:%M UTC").to_string(),
        _ => format!("Unix time {unix}"),
    }
}

const LABEL_LETTERS: usize = 16;
/// A longer cell may wrap, so that its table fits the page.
const CELL_LETTERS: usize = 30;
const STYLE: &str = "\
:root{color-scheme:light dark;--bg:#fff;--fg:#1a1c1e;--soft:#62686e;--grid:#e2e5e8;--card:#f6f7f8;\
--c0:#0b6bcb;--c1:#d9680d;--c2:#2c8f47;--c3:#8a4bd1;--yes:#1f7a3a;--no:#b3261e}\
@media(prefers-color-scheme:dark){:root{--bg:#15171a;--fg:#e6e8ea;--soft:#9aa1a8;--grid:#2d3136;\
--card:#1d2024;--c0:#5aa9ff;--c1:#ffa04d;--c2:#5fd07f;--c3:#c39bff;--yes:#6fd48b;--no:#ff8a80}}\
*{box-sizing:border-box}body{margin:0;background:var(--bg);color:var(--fg);\
font:16px/1.5 system-ui,sans-serif}main{max-width:1100px;margin:0 auto;padding:16px}\
h1{font-size:1.6rem;line-height:1.2;overflow-wrap:anywhere}h2{font-size:1.2rem;margin:2rem 0 .3rem}p{margin:.3rem 0}\
.command{background:var(--card);padding:8px 12px;border-radius:6px;font-size:.85rem;\
white-space:pre-wrap;overflow-wrap:anywhere}\
.charts{display:grid;grid-template-columns:repeat(auto-fill,minmax(min(100%,340px),1fr));gap:12px;margin-top:12px}\
figure{margin:0;background:var(--card);border-radius:8px;padding:10px}svg{display:block;width:100%;\
height:auto}svg text{fill:var(--fg);font:13px system-ui,sans-serif}svg .tick{fill:var(--soft);\
font-size:12px}svg .title{font-weight:600;font-size:14px}.grid{stroke:var(--grid)}\
.line{fill:none;stroke-width:2.5;stroke-linejoin:round}.whisker{stroke:var(--fg);stroke-width:1.5}\
.line.c0{stroke:var(--c0)}.line.c1{stroke:var(--c1)}.line.c2{stroke:var(--c2)}.line.c3{stroke:var(--c3)}\
.bar.c0{fill:var(--c0)}.bar.c1{fill:var(--c1)}.bar.c2{fill:var(--c2)}.bar.c3{fill:var(--c3)}\
.curve{color:var(--c0)}.curve.faint{color:var(--soft)}.curve .line{stroke:currentColor}\
.curve circle{fill:currentColor}.ideal{fill:none;stroke:var(--c1);stroke-width:1.5;stroke-dasharray:5 4}\
svg .point{paint-order:stroke;stroke:var(--card);stroke-width:4}\
.note{border-left:3px solid var(--c1);padding-left:8px;font-size:.9rem;margin:.5rem 0}\
.key{display:inline-block;width:.8em;height:.8em;border-radius:2px;margin:0 .4em 0 .8em}\
.key.c0{background:var(--c0)}.key.c1{background:var(--c1)}.key.c2{background:var(--c2)}\
.key.c3{background:var(--c3)}figcaption{font-size:.8rem;color:var(--soft);overflow-wrap:anywhere}\
.verdict{border-left:4px solid var(--yes);background:var(--card);padding:8px 14px;margin:12px 0;\
font-size:1.1rem}.verdict.bad{border-color:var(--no)}h3{font-size:1.05rem;margin:1.6rem 0 0}\
.tiles{display:grid;grid-template-columns:repeat(auto-fit,minmax(130px,1fr));gap:12px;margin-top:12px}\
.tiles div{background:var(--card);border-radius:8px;padding:8px 12px;color:var(--soft)}\
.tiles b{display:block;font-size:1.4rem;color:var(--fg)}.track{fill:var(--grid)}\
details{margin-top:14px}summary{cursor:pointer}.settings :is(th,td),.search :is(th,td):last-child{text-align:left}\
.scroll{overflow-x:auto;margin-top:10px}table{border-collapse:collapse;font-size:.9rem;\
font-variant-numeric:tabular-nums}th,td{padding:3px 10px;text-align:right;white-space:nowrap;\
border-bottom:1px solid var(--grid)}th{color:var(--soft);font-weight:600;white-space:normal;\
vertical-align:bottom}.long{white-space:normal;overflow-wrap:anywhere;min-width:9em}\
th:first-child,td:first-child{text-align:left;padding-left:0}\
.goals :nth-child(2){text-align:left}@media(max-width:500px){table{font-size:.8rem}th,td{padding:3px 4px}}.soft{color:var(--soft);font-size:.9rem}.yes{color:var(--yes)}\
.no,.faults{color:var(--no)}";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::measure::Percentiles;
    use crate::observed::{CoreUse, NodeUse};
    use crate::result::{Direction, LoadResult, Verdict};
    use crate::verify::Tally;

    #[test]
    fn dates_are_those_of_the_calendar() {
        assert_eq!(date(0), "1970-01-01 00:00 UTC");
        assert_eq!(date(1_709_210_096), "2024-02-29 12:34 UTC");
        assert_eq!(date(1_798_761_599), "2026-12-31 23:59 UTC");
    }

    #[test]
    fn a_search_shows_each_step_and_why_it_missed() {
        let step = |records_per_s, miss| Step { records_per_s, latency: [1, 2, 3], miss };
        let steps = [step(100.0, None), step(200.0, Some("a <core> was busy.".to_owned()))];
        let found = comparison(&[("odradek", 5)]);
        let text = page_with(&found, &steps);
        for part in ["<td>1<td>100<td>", "<td>kept", "<td>2<td>200<td>", "missed: a &lt;core&gt;"] {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(!page(&found).contains("The search"));
    }

    #[test]
    fn a_person_is_told_what_limit_and_throttled_mean() {
        let mut comparison = comparison(&[("odradek", 5), ("kafka", 1)]);
        let load = &mut comparison.workloads[0];
        (load.ceiling, load.first_disk_mb_s) = (Some(limit::Ceiling::default()), Some(900.0));
        load.rounds[0][0].disk_mb_s = Some([900.0, 100.0]);
        let text = table::compared(&comparison, &comparison.workloads[0]);
        for meaning in [table::LIMIT_MEANS, table::THROTTLED_MEANS] {
            assert!(page(&comparison).contains(&escape(meaning)));
            assert!(text.contains(meaning));
        }
    }

    #[test]
    fn a_page_holds_all_it_needs() {
        let page = page(&comparison(&[("odradek", 5), ("kafka", 1)]));
        assert!(
            page.contains("perf compare &lt;x&gt;") && page.contains("≥ 0.9 × the limit"),
            "{page}"
        );
        assert_eq!(page.matches("<polyline").count(), 6);
        assert_eq!(page.matches("<svg").count(), page.matches("</svg>").count());
        for foreign in ["http://", "https://", "<script", "src=", "href="] {
            assert!(!page.contains(foreign), "the page needs {foreign}");
        }
    }

    #[test]
    fn a_page_of_one_broker_judges_no_goals() {
        let page = page(&comparison(&[("odradek", 5)]));
        assert!(page.contains("odradek under load") && !page.contains("Goals"), "{page}");
        // Throughput, three lines of latency, and the percentiles.
        assert_eq!(page.matches("<polyline").count(), 5);
        assert!(!page.contains("<rect"), "one broker gives no bars to compare: {page}");
    }

    #[test]
    fn a_title_has_only_the_first_of_several_addresses() {
        let settings = "odradek:cores.cpus=2,3";
        for (broker, shown) in [("a:9093,b:9093,c:9093", "a:9093"), (settings, settings)] {
            let page = page(&comparison(&[(broker, 5)]));
            assert!(page.contains(&format!("<h1>{shown} under load</h1>")), "{page}");
        }
    }

    #[test]
    fn a_page_begins_with_its_verdict_and_shows_the_brokers() {
        let mut comparison = comparison(&[("odradek", 5)]);
        let run = &mut comparison.workloads[0].rounds[0][0];
        run.observed.nodes.push(NodeUse {
            version: "9.8.7".to_owned(),
            settings: [("cores.cpus".to_owned(), "2-3".to_owned())].into(),
            cores: vec![CoreUse { busy: 0.95, ..CoreUse::default() }; 2],
            ..NodeUse::default()
        });
        (run.truth, run.verdict) = (Some(Tally::default()), Some(Verdict::of(run)));
        let page = page(&comparison);
        assert!(page.contains("</h1><div class=\"verdict\"><p>The cluster accepted 25 "), "{page}");
        for part in ["A core bounded", "9.8.7", "cores.cpus", "use of each core", "0 lost"] {
            assert!(page.contains(part), "{part} in {page}");
        }
    }

    #[test]
    fn a_fixed_rate_is_compared_by_latency_and_not_by_fetches() {
        let mut comparison = comparison(&[("a", 5), ("b", 1)]);
        for run in &mut comparison.workloads[0].rounds[0] {
            let load = &mut run.loads[0];
            (load.direction, load.end_to_end) = (Direction::Consume, true);
            load.latency = Percentiles { count: 1, p99: 5000, ..Percentiles::default() };
            (run.offered_per_s, run.verdict) = (Some(5.0), Some(Verdict::of(run)));
        }
        let text = table::compared(&comparison, &comparison.workloads[0]);
        assert!(text.starts_with("The p99 latency was 5us on a and 5us on b"), "{text}");
        assert!(text.contains("(1 round)") && !(text + &page(&comparison)).contains("requests/s"));
    }

    #[test]
    fn a_page_of_several_rounds_says_which_one_its_curves_show() {
        let mut comparison = comparison(&[("odradek", 5)]);
        assert!(!page(&comparison).contains("last round"));
        comparison.workloads[0].rounds.extend_from_within(..);
        assert!(page(&comparison).contains("only the last round"));
    }

    #[test]
    fn a_long_name_keeps_its_end_beside_a_bar() {
        assert_eq!(
            ["tuned.properties", "odradek:cores.cpus=0,1"].map(bar_label),
            ["tuned.properties", "…:cores.cpus=0,1"]
        );
    }

    #[test]
    fn every_load_of_a_workload_has_its_figures() {
        let mut comparison = comparison(&[("odradek", 5), ("kafka", 1)]);
        let one = table::compared(&comparison, &comparison.workloads[0]);
        assert!(!one.contains("broker"), "one load is told by the figures: {one}");
        for run in &mut comparison.workloads[0].rounds[0] {
            let latency = Percentiles { count: 1, p99: 7_654_321, ..Percentiles::default() };
            let name = "behind".to_owned();
            run.loads.push(LoadResult { name, requests: 8642, latency, ..LoadResult::default() });
        }
        let text = table::compared(&comparison, &comparison.workloads[0]);
        for report in [page(&comparison), text] {
            for (part, count) in [("behind", 1), ("4 321", 2), ("7.65ms", 2)] {
                assert_eq!(report.matches(part).count(), count, "{part} in {report}");
            }
        }
    }

    /// A comparison of these brokers, each with its relative speed.
    fn comparison(brokers: &[(&str, u64)]) -> Comparison {
        let latency = Percentiles { count: 1, p99: 5000, ..Percentiles::default() };
        let run = |&(broker, scale): &(&str, u64)| RunResult {
            workload: "produce-1m".to_owned(),
            broker: broker.to_owned(),
            seconds: 2.0,
            loads: vec![LoadResult {
                requests: 10 * scale,
                records: 10 * scale,
                bytes: 1000 * scale,
                curve: vec![(0.0, 100), (90.0, 1000 / scale), (99.0, 5000)],
                series: vec![
                    Second { second: 0, requests: 5, latency, ..Second::default() },
                    Second { second: 1, requests: 7, latency, ..Second::default() },
                ],
                ..LoadResult::default()
            }],
            ..RunResult::default()
        };
        let names: Vec<_> = brokers.iter().map(|(name, _)| (*name).to_owned()).collect();
        Comparison {
            command: "perf compare <x>".to_owned(),
            software: names.clone(),
            brokers: names,
            workloads: vec![ComparedWorkload {
                workload: "produce-1m".to_owned(),
                rounds: vec![brokers.iter().map(run).collect()],
                ..ComparedWorkload::default()
            }],
            ..Comparison::default()
        }
    }
}
