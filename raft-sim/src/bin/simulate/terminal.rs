//! Terminal output for `simulate`: lines, tables, progress bars and the final error.

use std::fmt;
use std::io::Write as _;

use indicatif::{HumanCount, ProgressBar, ProgressStyle};

/// Why the program ends with an error.
#[derive(Debug)]
pub(super) struct Failure(String);

/// Rows of a name and a text, each column as wide as its widest cell.
#[derive(Debug, Default)]
pub(super) struct Table {
    rows: Vec<[String; 2]>,
}

/// Writes a line to the standard output. A closed output is no reason to stop.
pub(super) fn say(words: fmt::Arguments<'_>) {
    let mut out = std::io::stdout().lock();
    let _ = writeln!(out, "{words}").and_then(|()| out.flush());
}

/// Writes a line to the standard error.
pub(super) fn complain(words: fmt::Arguments<'_>) {
    let _ = writeln!(std::io::stderr().lock(), "{words}");
}

/// A progress bar for so many steps. It is drawn on the standard error, and only at a terminal.
pub(super) fn progress(what: &'static str, total: u64) -> ProgressBar {
    let bar = ProgressBar::new(total).with_message(what);
    let style =
        ProgressStyle::with_template("{msg} [{bar:32}] {human_pos}/{human_len}, {eta} left");
    bar.with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
}

/// Formats a number with thousands separators: `50,000`.
pub(super) fn thousands(number: u64) -> String {
    HumanCount(number).to_string()
}

impl Failure {
    /// A failure in these words.
    pub(super) fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// A failure with the attempt and its error.
    pub(super) fn because(attempt: &str, error: impl fmt::Display) -> Self {
        Self(format!("{attempt}: {error}"))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Table {
    /// Adds a row.
    pub(super) fn row(&mut self, cells: [String; 2]) {
        self.rows.push(cells);
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let widths = self.rows.iter().map(|[name, _]| name.chars().count());
        let width = widths.max().unwrap_or(0);
        for (at, [name, text]) in self.rows.iter().enumerate() {
            let end = if at > 0 { "\n" } else { "" };
            write!(f, "{end}{name:<width$}  {text}")?;
        }
        Ok(())
    }
}

#[test]
fn a_table_is_as_wide_as_its_widest_name() {
    let mut table = Table::default();
    table.row(["a".to_owned(), "1".to_owned()]);
    table.row(["bcd".to_owned(), "2".to_owned()]);
    assert_eq!(table.to_string(), "a    1\nbcd  2");
}
