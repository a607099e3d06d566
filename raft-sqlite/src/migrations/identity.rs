//! Finds a program's scripts in the history of a database.
//!
//! A script is a recorded migration if they share two of number, name and text. If they share only one, running the script might repeat
//! a migration, and omitting it might skip one, so it fails. Only the proposer compares them, so these rules affect no entry's result.

use super::history::{History, Record};
use super::names::title_of;
use super::script::Script;
use crate::error::Rejection;

/// The scripts that a history does not have as they are.
#[derive(Default)]
pub(crate) struct Comparison<'a> {
    /// Those whose number the history lacks, in order.
    pub(crate) unrecorded: Vec<Unrecorded<'a>>,
    /// The first one that was applied with a different text.
    pub(crate) edited: Option<&'a Script>,
}

pub(crate) struct Unrecorded<'a> {
    pub(crate) script: &'a Script,
    /// Whether it was applied under a different number. The history needs the new one too, because commands require a number.
    pub(crate) is_renumbered: bool,
}

struct Sides<'a> {
    scripts: &'a [Script],
    history: &'a History,
}

/// Fails if a script can be neither run nor omitted safely.
pub(crate) fn compare<'a>(
    scripts: &'a [Script],
    history: &History,
) -> Result<Comparison<'a>, Rejection> {
    let sides = Sides { scripts, history };
    let mut comparison = Comparison::default();

    for script in scripts.iter().filter(|script| !sides.is_unchanged(script)) {
        let is_renumbered = sides.is_renumbered(script);

        match history.get(&script.number) {
            Some(_) if is_renumbered => {} // The history has both its effect and its number.
            Some(record) => {
                sides.check_edit(script, record)?;
                comparison.edited.get_or_insert(script);
            }
            None => {
                if !is_renumbered {
                    sides.check_new(script)?;
                }
                comparison.unrecorded.push(Unrecorded {
                    script,
                    is_renumbered,
                });
            }
        }
    }
    Ok(comparison)
}

impl Sides<'_> {
    fn is_unchanged(&self, script: &Script) -> bool {
        let record = self.history.get(&script.number);
        record.is_some_and(|record| record.checksum == script.checksum)
    }

    fn is_renumbered(&self, script: &Script) -> bool {
        let records: Vec<_> = self
            .history
            .values()
            .filter(|record| has_name_and_text(script, record))
            .collect();
        let Some(record) = records.first().filter(|_| !self.is_unchanged(script)) else {
            return false;
        };

        // A program may have the same script twice, as to rebuild an index again. Each copy needs a run of its own.
        let runs = records.iter().filter(|record| record.has_run).count();
        let other_copies = self
            .scripts
            .iter()
            .filter(|other| has_name_and_text(other, record))
            .filter(|other| other.number < script.number || self.is_unchanged(other))
            .count();
        other_copies < runs.max(1)
    }

    /// `record` has the number of `script`, and a different text.
    fn check_edit(&self, script: &Script, record: &Record) -> Result<(), Rejection> {
        let belongs_to_other = self
            .scripts
            .iter()
            .any(|other| has_name_and_text(other, record) && self.is_renumbered(other));
        if script.is_blank() || (has_name(script, record) && !belongs_to_other) {
            return Ok(());
        }

        if script.name.is_empty() {
            return Err(script.failure(&Rejection::new(
                "the database has applied a different script of the list under this number: move a new script to the end, and \
                 leave an empty text in its place",
            )));
        }
        Err(conflict(script, record, "number"))
    }

    /// Fails if `script` is the only trace of a recorded migration in the program.
    fn check_new(&self, script: &Script) -> Result<(), Rejection> {
        if script.name.is_empty() || script.is_blank() || self.history.is_empty() {
            return Ok(());
        }

        let title = title_of(&script.name);
        let others = || self.scripts.iter().filter(|it| it.number != script.number);

        for record in self.history.values() {
            let has_text = record.checksum == script.checksum
                && !others().any(|other| other.checksum == record.checksum);
            let has_title = !title.is_empty()
                && title == title_of(&record.name)
                && !others().any(|other| has_name(other, record));

            if (has_text || has_title) && !others().any(|other| is_version_of(other, record)) {
                let shared = if has_text { "text" } else { "name" };
                return Err(conflict(script, record, shared));
            }
        }
        Ok(())
    }
}

/// A script from a list has no name, which fits any.
fn has_name(script: &Script, record: &Record) -> bool {
    script.name.is_empty()
        || record.name.is_empty()
        || title_of(&script.name) == title_of(&record.name)
}

fn has_name_and_text(script: &Script, record: &Record) -> bool {
    script.checksum == record.checksum && has_name(script, record)
}

fn is_version_of(script: &Script, record: &Record) -> bool {
    if script.number == record.number {
        script.checksum == record.checksum || has_name(script, record)
    } else {
        has_name_and_text(script, record)
    }
}

/// `shared` is the only property that they have in common.
fn conflict(script: &Script, record: &Record, shared: &str) -> Rejection {
    let recorded = if record.name.is_empty() {
        "a different script"
    } else {
        &record.name
    };

    script.failure(&Rejection::new(format!(
        "the database has applied {recorded}, which has the same {shared}: if the script is new, give it a new {shared}, and \
         otherwise restore its former name and text"
    )))
}
