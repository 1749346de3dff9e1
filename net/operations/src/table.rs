//! Tables whose columns fit their contents.

/// The lines of a header and rows, which must all have the same number of columns.
pub fn lines(head: &[&str], rows: Vec<Vec<String>>) -> Vec<String> {
    let mut lines = vec![head.iter().map(|&name| name.to_owned()).collect()];
    lines.extend(rows);
    let width = |column: usize| lines.iter().map(|line: &Vec<String>| line[column].len()).max();
    let widths: Vec<usize> = (0..head.len()).map(|column| width(column).unwrap_or(0)).collect();
    let joined = lines.iter().map(|line| {
        let cells = line.iter().zip(&widths).map(|(cell, &width)| format!("{cell:<width$}"));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    });
    joined.collect()
}
