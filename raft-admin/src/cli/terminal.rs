//! Output for command-line programs: text, tables and progress bars.
//!
//! Unlike `println!`, these functions do not panic if the output is closed.

use std::fmt;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use indicatif::{HumanCount, ProgressBar, ProgressStyle};

use super::failure::{Failure, OrFail as _};
use crate::printable;

/// Columns of text under their headings, each as wide as its widest cell. Control characters in cells are escaped.
#[derive(Clone, Debug)]
pub struct Table {
    rows: Vec<Vec<String>>,
}

/// Writes a line to standard output. Does nothing if the output is closed.
pub fn say(words: fmt::Arguments<'_>) {
    let mut out = std::io::stdout().lock();
    let _ = writeln!(out, "{words}").and_then(|()| out.flush());
}

/// As [`say`], with control characters other than line feeds escaped.
pub(crate) fn say_text(text: &dyn fmt::Display) {
    say(format_args!("{}", printable::lines(&text.to_string())));
}

/// As [`say`], for a value as indented JSON.
pub(crate) fn say_json(value: &impl serde::Serialize) -> Result<(), Failure> {
    let json = serde_json::to_string_pretty(value).or_fail(|| "cannot write JSON".into())?;
    say(format_args!("{json}"));
    Ok(())
}

/// Writes a line to standard error, escaping all control characters except line feeds.
pub fn complain(words: fmt::Arguments<'_>) {
    let words = printable::lines(&words.to_string());
    let _ = writeln!(std::io::stderr().lock(), "{words}");
}

/// Escapes the control characters in `text`, including line feeds and bidirectional overrides.
#[doc(hidden)]
pub fn escaped(text: &str) -> String {
    printable::line(text)
}

/// The name by which this program was started, for use in the commands that it suggests.
pub fn program() -> String {
    let called = std::env::args_os().next().map(PathBuf::from);
    let name = called.as_deref().and_then(Path::file_name);
    name.map_or("raftctl".into(), |name| name.to_string_lossy().into_owned())
}

/// A progress bar for `total` steps. It is drawn on standard error, and only if that is a terminal.
pub fn progress(what: &'static str, total: u64) -> ProgressBar {
    let bar = ProgressBar::new(total).with_message(what);
    bar.with_style(style(STEPS))
}

/// As [`progress`], for `total` bytes, with their speed.
#[doc(hidden)]
pub fn progress_of_bytes(what: &'static str, total: u64) -> ProgressBar {
    progress(what, total).with_style(style(BYTES))
}

/// A text on the standard output that each message replaces. It is hidden unless that is a terminal.
#[cfg(feature = "client")]
pub(crate) fn redrawn_text() -> ProgressBar {
    let screen = indicatif::ProgressDrawTarget::stdout();
    ProgressBar::with_draw_target(None, screen).with_style(style("{msg}"))
}

/// Replaces the bar with a text and the elapsed time, for work of unknown length.
#[doc(hidden)]
pub fn show_text(bar: &ProgressBar, text: String) {
    bar.set_style(style(TEXT));
    bar.set_message(text);
}

/// Parses a template. A test checks them all, so the fallback to the default style is never used.
fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar())
}

/// A number with separators: `50,000`.
pub fn thousands(number: u64) -> String {
    HumanCount(number).to_string()
}

impl Table {
    /// A table with these headings.
    pub fn new<S: Into<String>>(headings: impl IntoIterator<Item = S>) -> Self {
        let mut table = Self::plain();
        table.row(headings);
        table
    }

    /// A table without headings.
    pub fn plain() -> Self {
        Self { rows: Vec::new() }
    }

    /// Adds a row.
    pub fn row<S: Into<String>>(&mut self, cells: impl IntoIterator<Item = S>) {
        let mut row = Vec::new();
        for cell in cells {
            row.push(printable::line(&cell.into()));
        }
        self.rows.push(row);
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let columns = self.rows.iter().map(Vec::len).max().unwrap_or(0);
        let width_of = |column: usize| {
            let cells = self.rows.iter().filter_map(|row| row.get(column));
            cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
        };
        let widths: Vec<usize> = (0..columns).map(width_of).collect();
        for (at, row) in self.rows.iter().enumerate() {
            let cells = row.iter().zip(&widths);
            // `format!` panics for a width above 65,535.
            let padded =
                cells.map(|(cell, width)| cell.clone() + &" ".repeat(width - cell.chars().count()));
            let line = padded.collect::<Vec<_>>().join("  ");
            if at > 0 {
                writeln!(f)?;
            }
            f.write_str(line.trim_end())?;
        }
        Ok(())
    }
}

const STEPS: &str = "{msg:<24} [{bar:32}] {human_pos}/{human_len}, {eta} left";
const BYTES: &str =
    "{msg:<24} [{bar:32}] {binary_bytes}/{binary_total_bytes}, {binary_bytes_per_sec}, {eta} left";
const TEXT: &str = "{msg}, {elapsed}";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_as_wide_as_its_widest_cells() {
        let mut table = Table::new(["id", "role"]);
        table.row(["1", "leader"]);
        table.row(["22", "follower"]);
        assert_eq!(table.to_string(), "id  role\n1   leader\n22  follower");
        table.row(["x".repeat(70_000)]);
        assert_eq!(table.to_string().find("role"), Some(70_002));
    }

    #[test]
    fn a_cell_cannot_control_the_terminal_or_add_a_row() {
        let table = Table::new(["\u{1b}[2J\n\u{9b}\u{202e}é"]);
        assert_eq!(table.to_string(), r"\u{1b}[2J\n\u{9b}\u{202e}é");
    }

    #[test]
    fn the_templates_of_progress_bars_are_understood() {
        for template in [STEPS, BYTES, TEXT] {
            assert!(ProgressStyle::with_template(template).is_ok(), "{template}");
        }
    }
}
