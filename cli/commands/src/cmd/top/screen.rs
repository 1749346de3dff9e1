//! The load as text. A terminal gets what fits into it: the busiest cores and the slowest drives.

use std::cmp::Reverse;

use operations::status::screen::or_dash;
use operations::table;
use operations::words::{micros, printable, size};
use wire::msg::describe_facts::{CoreLoad, DriveLoad, LoadFacts};

use super::{Node, Size};

pub(super) fn lines(nodes: &[Node<'_>], terminal: Option<Size>) -> Vec<String> {
    let known = nodes.iter().filter_map(|it| Some((it.id, *it.load.as_ref().ok()?)));
    let known: Vec<(i32, &LoadFacts)> = known.collect();
    // A line that fills the last column would lose its last letter when the rest of the line is cleared.
    let width = terminal.map_or(usize::MAX, |it| it.width.saturating_sub(1));
    let mut lines = node_table(nodes, width);
    lines.extend(nodes.iter().filter_map(remark));
    // The cursor takes the last line.
    let height = terminal.map_or(usize::MAX, |it| it.height.saturating_sub(1));
    let strips = strips(&known, terminal.map_or(usize::MAX, |it| it.width));
    if lines.len() + strips.len() + 2 * TABLE_LINES_MIN <= height {
        lines.extend(strips);
    }
    let room = height.saturating_sub(lines.len());
    let cores: usize = known.iter().map(|(_, load)| load.cores.len()).sum();
    let drives = drive_table(&known, room.saturating_sub(cores + 2).max(room / 3), width);
    lines.extend(core_table(&known, room.saturating_sub(drives.len()), width));
    lines.extend(drives);
    lines.truncate(height);
    lines.into_iter().map(|line| shortened(line, width)).collect()
}

/// Cuts a line, but not within a rate, because half of one would mislead.
fn shortened(line: String, width: usize) -> String {
    if line.chars().count() <= width {
        return line;
    }
    let kept: String = line.chars().take(width.saturating_sub(1)).collect();
    // A long name is better cut than dropped.
    let is_name = |word: &str| word.chars().count() > UNIT_LETTERS_MAX;
    let words = kept.rsplit_once(' ').filter(|it| !is_name(it.1)).map_or(&*kept, |it| it.0);
    let words = match words.rsplit_once(' ') {
        // A number means nothing without its unit.
        Some((before, last)) if last.parse::<f64>().is_ok() => before,
        _ => words,
    };
    format!("{words}…")
}

/// A table without as many of the [`SPARE`] columns as must go for its last column to fit. Of a list
/// in that column, the first entry must fit.
fn narrowed(head: &[&str], mut rows: Vec<Vec<String>>, width: usize) -> Vec<String> {
    let needed = |line: &String| match line.split_once(", ") {
        Some((first, _)) => first.chars().count() + ", …".chars().count(),
        None => line.chars().count(),
    };
    let mut head = head.to_vec();
    loop {
        let lines = table::lines(&head, rows.clone());
        let spare = SPARE.iter().find_map(|name| head.iter().position(|it| it == name));
        let Some(column) = spare.filter(|_| lines.iter().any(|it| needed(it) > width)) else {
            return lines;
        };
        head.remove(column);
        for row in &mut rows {
            row.remove(column);
        }
    }
}

fn node_table(nodes: &[Node<'_>], width: usize) -> Vec<String> {
    let head = ["NODE", "ADDRESS", "I/O", "MEMORY", "CACHE", "CORES", "MEAN-USE", "MAX-USE"];
    let rows = nodes.iter().map(|node| {
        let mut row = vec![node.id.to_string(), or_dash(Some(printable(node.address)))];
        if let Ok(load) = &node.load {
            let uses = || load.cores.iter().map(|it| it.busy_percent).filter(|it| *it >= 0.0);
            row.extend([
                or_dash(Some(printable(&load.io_backend))),
                bytes(load.resident_bytes),
                bytes(load.cache_bytes),
                load.cores.len().to_string(),
                percent(uses().sum::<f64>() / uses().count() as f64),
                percent(uses().fold(-1.0, f64::max)),
            ]);
        }
        row.resize(head.len(), "-".to_owned());
        row
    });
    narrowed(&head, rows.collect(), width)
}

fn remark(node: &Node<'_>) -> Option<String> {
    match &node.load {
        Err(why) => Some(format!("Node {} {why}.", node.id)),
        Ok(load) => (load.spin_us > 0).then(|| {
            let (id, us) = (node.id, load.spin_us);
            format!("Node {id} has cores.spin.us={us}, so polling for work counts as use.")
        }),
    }
}

/// A bar for each core, so that all of them are seen even if few have a row. Few cores need none.
fn strips(nodes: &[(i32, &LoadFacts)], width: usize) -> Vec<String> {
    if nodes.iter().all(|(_, load)| load.cores.len() <= GROUP) {
        return Vec::new();
    }
    let bar = |core: &CoreLoad| match core.busy_percent {
        percent @ 0.0.. => BARS[((percent / 12.5) as usize).min(BARS.len() - 1)],
        _ => '?',
    };
    let digits = nodes.iter().map(|(id, _)| id.to_string().len()).max().unwrap_or(0).max(4);
    let groups = (width.saturating_sub(digits + 2) / (GROUP + 1)).clamp(1, 8);
    let mut lines =
        vec![String::new(), format!("{:digits$}  USE OF EACH CORE, FROM CORE 0", "NODE")];
    for (id, load) in nodes {
        for (nth, line) in load.cores.chunks(groups * GROUP).enumerate() {
            let bars: Vec<String> =
                line.chunks(GROUP).map(|it| it.iter().map(bar).collect()).collect();
            let label = if nth == 0 { id.to_string() } else { String::new() };
            lines.push(format!("{label:digits$}  {}", bars.join(" ")));
        }
    }
    lines
}

fn core_table(nodes: &[(i32, &LoadFacts)], room: usize, width: usize) -> Vec<String> {
    let head =
        ["NODE", "CORE", "CPU", "USE", "MAX-STEP", "REQ/S", "IN/S", "OUT/S", "BUSIEST-PARTITIONS"];
    let cores = nodes.iter().flat_map(|&(node, load)| {
        load.cores.iter().enumerate().map(move |(id, core)| {
            // A core that does not respond is the busiest.
            let rank = if core.busy_us < 0 { i64::MAX } else { (core.busy_percent * 10.0) as i64 };
            (rank, core_row(node, id, core))
        })
    });
    fitted(&head, cores.collect(), room, width, "busiest cores")
}

fn core_row(node: i32, id: usize, core: &CoreLoad) -> Vec<String> {
    let busiest = core.busiest.iter().take(PARTITIONS_SHOWN).map(|it| {
        let traffic = size(it.bytes_in_per_s.saturating_add(it.bytes_out_per_s));
        format!("{}-{} {traffic}/s", printable(&it.topic), it.partition)
    });
    vec![
        node.to_string(),
        id.to_string(),
        if core.cpu < 0 { "any".to_owned() } else { core.cpu.to_string() },
        percent(core.busy_percent),
        if core.longest_step_us == 0 { "<1 ms".to_owned() } else { time(core.longest_step_us) },
        rate(core.requests_per_s),
        bytes(core.bytes_received_per_s),
        bytes(core.bytes_sent_per_s),
        match core.busy_us {
            ..0 => "(the core does not respond)".to_owned(),
            _ => or_dash(Some(busiest.collect::<Vec<_>>().join(", "))),
        },
    ]
}

fn drive_table(nodes: &[(i32, &LoadFacts)], room: usize, width: usize) -> Vec<String> {
    let row = |node: i32, drive: &DriveLoad| {
        vec![
            node.to_string(),
            bytes(drive.bytes_written_per_s),
            bytes(drive.bytes_read_per_s),
            rate(drive.syncs_per_s),
            time(drive.sync_us),
            printable(&drive.path),
        ]
    };
    let drives =
        nodes.iter().flat_map(|&(node, load)| load.drives.iter().map(move |it| (node, it)));
    let rows = drives.map(|(node, drive)| (drive.sync_us, row(node, drive)));
    let head = ["NODE", "WRITTEN/S", "READ/S", "SYNCS/S", "SYNC-TIME", "DIRECTORY"];
    fitted(&head, rows.collect(), room, width, "slowest drives")
}

/// An empty line and a table, in at most `room` lines. If rows must go, those of the highest rank stay.
fn fitted(
    head: &[&str],
    mut rows: Vec<(i64, Vec<String>)>,
    room: usize,
    width: usize,
    kept: &str,
) -> Vec<String> {
    let (all, mut lines) = (rows.len(), vec![String::new()]);
    if all + 2 > room {
        rows.sort_by_key(|(rank, _)| Reverse(*rank));
        rows.truncate(room.saturating_sub(3));
    }
    let shown = rows.len();
    if shown == 0 {
        return Vec::new();
    }
    lines.extend(narrowed(head, rows.into_iter().map(|(_, row)| row).collect(), width));
    if shown < all {
        lines.push(format!("(the {kept}: {shown} of {all}; odradek top --once lists all)"));
    }
    lines
}

fn bytes(number: i64) -> String {
    or_dash((number >= 0).then(|| size(number)))
}

fn time(us: i64) -> String {
    or_dash((us >= 0).then(|| micros(us)))
}

fn percent(number: f64) -> String {
    or_dash((number >= 0.0).then(|| format!("{number:.0}%")))
}

fn rate(number: f64) -> String {
    let decimals = usize::from(number > 0.0 && number < 10.0);
    or_dash((number >= 0.0).then(|| format!("{number:.decimals$}")))
}

/// The columns that a narrow terminal does without, in the order in which they go.
const SPARE: [&str; 8] = ["I/O", "CACHE", "MEMORY", "ADDRESS", "REQ/S", "CPU", "OUT/S", "IN/S"];
const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
/// The bars between two spaces, by which the cores can be counted.
const GROUP: usize = 8;
/// The longest number or unit of a rate, such as `1023.9`.
const UNIT_LETTERS_MAX: usize = 6;
const PARTITIONS_SHOWN: usize = 3;
/// An empty line, the head, two rows and a remark.
const TABLE_LINES_MIN: usize = 5;
