//! Tracks the outcome of a command for each of many groups, and prints the progress and the
//! summary.
//!
//! Thousands of groups may fail for one reason, so groups with the same message share a line.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use indicatif::ProgressBar;
use serde::Serialize;

use crate::cli::failure::Failure;
use crate::cli::terminal::{complain, progress, say_json, say_text, thousands};
use crate::erased::sort_by_key;
use crate::group_ref::{Candidate, some_of};
use crate::printable;

/// The number of different reasons that are printed. The JSON has all.
const REASONS_SHOWN: usize = 20;

/// The work on one group, if it has not failed.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::cli) enum Outcome {
    Done,
    /// The group needs nothing, or an earlier run has done the work.
    Already,
    /// What a dry run would have done. The text is printed after the group's name.
    Planned(String),
}

/// Shows the progress, and collects the outcomes. The concurrent tasks of one thread may share it.
pub(in crate::cli) struct Tally {
    bar: ProgressBar,
    summary: RefCell<Summary>,
    /// The reasons that were printed during the work.
    shown: RefCell<BTreeSet<String>>,
}

/// The outcomes of all groups.
#[derive(Debug, Default, Serialize)]
pub(in crate::cli) struct Summary {
    /// The heading of the count, such as "groups restored".
    #[serde(skip)]
    title: &'static str,
    /// The names to show instead of ids, for the groups that have one.
    #[serde(skip)]
    names: BTreeMap<u64, String>,
    pub(in crate::cli) total: u64,
    pub(in crate::cli) done: u64,
    pub(in crate::cli) already: u64,
    pub(in crate::cli) planned: BTreeMap<u64, String>,
    pub(in crate::cli) failed: BTreeMap<u64, String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

impl Tally {
    pub(in crate::cli) fn new(title: &'static str, groups: usize) -> Self {
        let summary = Summary {
            title,
            ..Summary::default()
        };
        let tally = Self {
            bar: progress(title, 0),
            summary: RefCell::new(summary),
            shown: RefCell::default(),
        };
        tally.expect_more(groups);
        tally
    }

    /// As [`Self::new`], and shows these groups by their names.
    pub(in crate::cli) fn of<'a>(
        title: &'static str,
        groups: impl IntoIterator<Item = Candidate<'a>>,
    ) -> Self {
        let tally = Self::new(title, 0);
        for group in groups {
            tally.expect(group);
        }
        tally
    }

    pub(in crate::cli) fn expect(&self, group: Candidate<'_>) {
        self.expect_more(1);
        self.summary
            .borrow_mut()
            .names
            .extend(group.title().map(|name| (group.id, name)));
    }

    pub(in crate::cli) fn expect_more(&self, groups: usize) {
        self.summary.borrow_mut().total += groups as u64;
        self.bar.inc_length(groups as u64);
    }

    /// Tells the operator why a group makes no progress.
    #[cfg(feature = "client")]
    pub(in crate::cli) fn waits(&self, group: u64, reason: &str) {
        self.show_once(
            &self.summary.borrow().name(group),
            format!("waits: {reason}"),
        );
    }

    /// Notes a consequence of the work that does not make the command fail.
    #[cfg(feature = "client")]
    pub(in crate::cli) fn warn(&self, warning: &str) {
        self.summary.borrow_mut().warnings.push(warning.to_owned());
    }

    pub(in crate::cli) fn record(&self, group: u64, outcome: Result<Outcome, Failure>) {
        let mut summary = self.summary.borrow_mut();
        match outcome {
            Ok(Outcome::Done) => summary.done += 1,
            Ok(Outcome::Already) => summary.already += 1,
            Ok(Outcome::Planned(work)) => {
                summary.planned.insert(group, work);
            }
            Err(failure) => {
                // Show each new reason at once, so that the operator can interrupt a long run that
                // fails for every group.
                if !self.bar.is_hidden() {
                    self.show_once(&summary.name(group), format!("has failed: {failure}"));
                }
                summary.failed.insert(group, failure.to_string());
            }
        }
        self.bar.inc(1);
    }

    #[cfg(feature = "client")]
    pub(in crate::cli) fn has_failures(&self) -> bool {
        !self.summary.borrow().failed.is_empty()
    }

    pub(in crate::cli) fn finish(self) -> Summary {
        self.bar.finish_and_clear();
        self.summary.into_inner()
    }

    fn show_once(&self, group: &str, news: String) {
        let mut shown = self.shown.borrow_mut();
        if shown.len() < REASONS_SHOWN && !shown.contains(&news) {
            let line = printable::line(&news);
            self.bar
                .suspend(|| complain(format_args!("group {group} {line}")));
            shown.insert(news);
        }
    }
}

impl Summary {
    /// The JSON of this summary, with a further field.
    pub(in crate::cli) fn with(&self, name: &str, value: serde_json::Value) -> serde_json::Value {
        let mut json = serde_json::json!(self);
        if let Some(fields) = json.as_object_mut() {
            fields.insert(name.to_owned(), value);
        }
        json
    }

    /// Prints the summary, and then [checks](Self::check) it.
    pub(in crate::cli) fn conclude(&self, as_json: bool) -> Result<(), Failure> {
        if as_json {
            say_json(self)?;
        } else {
            say_text(self);
        }
        self.check()
    }

    /// Fails with the reasons, unless every group is done or planned.
    pub(in crate::cli) fn check(&self) -> Result<(), Failure> {
        let left = self.total - self.done - self.already - self.planned.len() as u64;
        if left == 0 {
            return Ok(());
        }
        Err(Failure::new(format!(
            "not done for {} of {} groups. Fix the causes, and repeat the command:\n{}",
            thousands(left),
            thousands(self.total),
            self.by_text(&self.failed).join("\n")
        )))
    }

    /// One line for the groups that have the same text, in the order of their first ids.
    fn by_text(&self, texts: &BTreeMap<u64, String>) -> Vec<String> {
        let mut groups = BTreeMap::<&str, Vec<u64>>::new();
        for (group, text) in texts {
            groups.entry(text).or_default().push(*group);
        }
        let mut groups = Vec::from_iter(groups);
        sort_by_key(&mut groups, |(_, ids)| ids.first().copied());
        let mut lines = Vec::new();
        for (text, ids) in groups.iter().take(REASONS_SHOWN) {
            let noun = if ids.len() == 1 { "group" } else { "groups" };
            lines.push(format!(
                "{noun} {}: {}",
                self.some_of(ids),
                printable::line(text)
            ));
        }
        let hidden = groups.iter().skip(REASONS_SHOWN);
        let hidden: usize = hidden.map(|(_, ids)| ids.len()).sum();
        if hidden > 0 {
            lines.push(format!("and {hidden} more groups: --json lists all"));
        }
        lines
    }

    /// The names or ids of the first few of these groups, and the number of the others.
    pub(in crate::cli) fn some_of(&self, groups: &[u64]) -> String {
        some_of(&Vec::from_iter(groups.iter().map(|id| self.name(*id))))
    }

    fn name(&self, group: u64) -> String {
        self.names
            .get(&group)
            .cloned()
            .unwrap_or_else(|| group.to_string())
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in self.by_text(&self.planned) {
            writeln!(f, "{line}")?;
        }
        for warning in &self.warnings {
            writeln!(f, "warning: {}", printable::line(warning))?;
        }
        let total = thousands(self.total);
        match self.planned.len() as u64 {
            0 => write!(f, "{}: {} of {total}", self.title, thousands(self.done))?,
            planned => write!(
                f,
                "dry run, so nothing was changed: {} of {total} groups have work",
                thousands(planned)
            )?,
        }
        if self.already > 0 {
            write!(f, "; {} needed nothing", thousands(self.already))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reasons_of_any_number_of_groups_fit_on_a_screen() {
        let tally = Tally::new("groups moved", 1_000);
        for group in 0..1_000 {
            let reason = format!("reason\n{}", group % 100);
            tally.record(group, Err(Failure::new(reason)));
        }
        let summary = tally.finish();
        let text = summary.check().unwrap_err().to_string();
        assert_eq!(text.lines().count(), REASONS_SHOWN + 2, "{text}");
        assert!(text.contains("\ngroups 0, 100, 200") && text.contains("and 800 more groups"));
        assert_eq!(summary.failed.len(), 1_000);
    }

    #[test]
    fn a_group_without_an_outcome_is_not_done() {
        let tally = Tally::new("groups moved", 2);
        tally.record(1, Ok(Outcome::Done));
        assert!(tally.finish().check().is_err());
    }
}
