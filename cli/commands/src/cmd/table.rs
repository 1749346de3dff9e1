//! Prints tables.

use operations::table::lines;

/// Prints a header and rows, which must all have the same number of columns.
pub(crate) fn print(head: &[&str], rows: Vec<Vec<String>>) {
    lines(head, rows).iter().for_each(|line| println!("{line}"));
}
