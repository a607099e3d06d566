//! Matches a program's scripts with the history of a database, although people edit, rename and
//! renumber scripts. Running one twice or skipping one could lose data.
//!
//! A script with a recorded number is that migration if it also has its name or its text. With a
//! new number, it may be a renumbered migration or a new one. It is then skipped or run only if
//! there is evidence, and fails otherwise. Only the proposer does this matching, so these rules
//! affect no entry's result.

use super::history::{History, Record};
use super::names::title_of;
use super::script::Script;
use crate::error::{Error, Rejection};

/// How a program's scripts differ from a history.
#[derive(Default)]
pub(crate) struct Comparison<'a> {
    /// Those whose number the history lacks, in order.
    pub(crate) unrecorded: Vec<Unrecorded<'a>>,
    /// The first one that was applied with a different text.
    edited: Option<&'a Script>,
    /// Those of which an older release has run the wrong lines, with what it did.
    misread: Vec<(&'a Script, &'a str)>,
}

pub(crate) struct Unrecorded<'a> {
    pub(crate) script: &'a Script,
    /// Whether it was applied under a different number. The history needs the new one too, because
    /// commands require a number.
    pub(crate) is_renumbered: bool,
}

/// A script that has the name or the text of a recorded migration, but not its number.
pub(crate) struct Doubt<'a> {
    pub(crate) script: &'a Script,
    pub(crate) former_number: i64,
    pub(crate) has_same_text: bool,
    /// Whether the script's number is above all recorded ones.
    pub(crate) is_latest: bool,
    /// The scripts that the database gets before it.
    pub(crate) runs_after: Vec<&'a Script>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Run,
    Skip,
}

/// Decides a doubt. Returns `None` if there is no evidence either way.
type Resolve<'a> = &'a dyn Fn(&Doubt<'_>) -> Result<Option<Verdict>, Error>;

struct Sides<'a> {
    scripts: &'a [Script],
    history: &'a History,
    resolve: Resolve<'a>,
}

impl Comparison<'_> {
    /// Names the scripts whose effect on the database is not that of their current text.
    /// `was edited` follows it in a warning.
    pub(crate) fn edits(&self) -> Option<String> {
        let Some((last, _)) = self.misread.last() else {
            return self.edited.map(Script::to_string);
        };

        let facts = self.misread.iter();
        let facts =
            facts.map(|(script, misreading)| format!("has misread {script} (it {misreading})"));
        let facts = Vec::from_iter(facts).join(", and ");
        Some(match self.edited {
            Some(edited) => format!("an earlier release {facts}. Also, {edited}"),
            None => format!("an earlier release {facts}. So in effect, {last}"),
        })
    }
}

/// Rejects a script that can be neither run nor omitted safely.
pub(crate) fn compare<'a>(
    scripts: &'a [Script],
    history: &History,
    resolve: Resolve<'_>,
) -> Result<Comparison<'a>, Error> {
    let sides = Sides {
        scripts,
        history,
        resolve,
    };
    let mut comparison = Comparison {
        misread: misread(scripts, history),
        ..Comparison::default()
    };

    for script in scripts.iter().filter(|script| !sides.is_unchanged(script)) {
        let twin = sides.twin_of(script);
        let is_applied_as = |former: Option<&Record>| match former {
            Some(former) => sides.is_applied_as(script, former, &comparison.unrecorded),
            None => Ok(false),
        };

        let Some(record) = history.get(&script.number) else {
            let is_renumbered = is_applied_as(twin.or_else(|| sides.relative_of(script)))?;
            if let Some(flaw) = script.flaw.as_ref().filter(|_| !is_renumbered) {
                return Err(script.failure(&Rejection::new(flaw.clone())).into());
            }

            comparison.unrecorded.push(Unrecorded {
                script,
                is_renumbered,
            });
            continue;
        };

        match sides.check_edit(script, record) {
            Ok(()) if twin.is_none() => {
                comparison.edited.get_or_insert(script);
            }
            Err(conflict) if !is_applied_as(twin)? => return Err(conflict.into()),
            Ok(()) | Err(_) => {} // The history has both its effect and its number.
        }
    }
    Ok(comparison)
}

fn misread<'a>(scripts: &'a [Script], history: &History) -> Vec<(&'a Script, &'a str)> {
    let with_misreading = |script: &'a Script| {
        let misreading = script.misreading.as_deref()?;
        let mut runs = history.values().filter(|record| record.has_run);
        runs.any(|run| run.checksum == script.checksum && !run.checksum.is_corrected())
            .then_some((script, misreading))
    };
    scripts.iter().filter_map(with_misreading).collect()
}

impl Sides<'_> {
    fn is_unchanged(&self, script: &Script) -> bool {
        let record = self.history.get(&script.number);
        record.is_some_and(|record| record.checksum == script.checksum)
    }

    /// The latest record with the name and the text of `script` and a different number, unless a
    /// different script stands for that.
    fn twin_of(&self, script: &Script) -> Option<&Record> {
        let records: Vec<_> = self
            .history
            .values()
            .filter(|record| has_name_and_text(script, record))
            .collect();
        let record = *records.last().filter(|_| !self.is_unchanged(script))?;

        // A program may have the same script twice, as to rebuild an index again. Each copy needs a
        // run of its own.
        let runs = records.iter().filter(|record| record.has_run).count();
        let other_copies = self
            .scripts
            .iter()
            .filter(|other| has_name_and_text(other, record))
            .filter(|other| other.number < script.number || self.is_unchanged(other))
            .count();
        (other_copies < runs.max(1)).then_some(record)
    }

    /// The latest record with only the name or only the text of `script`, if the program has no
    /// other trace of that migration.
    fn relative_of(&self, script: &Script) -> Option<&Record> {
        if script.is_blank() {
            return None;
        }

        let title = title_of(&script.name);
        let others = || {
            self.scripts
                .iter()
                .filter(|other| other.number != script.number)
        };

        self.history.values().rfind(|record| {
            let has_text = record.checksum == script.checksum
                && !others().any(|other| other.checksum == record.checksum);
            let has_title = !title.is_empty()
                && title == title_of(&record.name)
                && !others().any(|other| has_name(other, record));

            (has_text || has_title) && !others().any(|other| is_version_of(other, record))
        })
    }

    /// Whether the database has the effect of `script` from the migration `former`. It gets the
    /// `earlier` scripts first.
    fn is_applied_as(
        &self,
        script: &Script,
        former: &Record,
        earlier: &[Unrecorded<'_>],
    ) -> Result<bool, Error> {
        let is_twin = has_name_and_text(script, former);
        if is_twin && (script.is_blank() || !self.may_be_undone(script, former)) {
            return Ok(true);
        }

        let to_run = earlier
            .iter()
            .filter(|unrecorded| !unrecorded.is_renumbered);
        let doubt = Doubt {
            script,
            former_number: former.number,
            has_same_text: script.checksum == former.checksum,
            is_latest: self.history.range(script.number..).next().is_none(),
            runs_after: to_run.map(|unrecorded| unrecorded.script).collect(),
        };
        match (self.resolve)(&doubt)? {
            Some(verdict) => Ok(verdict == Verdict::Skip),
            None => Err(undecided(script, former).into()),
        }
    }

    /// Whether a different script lies between the `former` position of `script` and its current
    /// one, and so may have undone it.
    fn may_be_undone(&self, script: &Script, former: &Record) -> bool {
        let scripts = || self.scripts.iter().filter(|script| !script.is_blank());
        let is_withdrawn = |record: &Record| !scripts().any(|script| is_version_of(script, record));

        let has_passed_script = scripts()
            .filter(|other| other.number < script.number && other.checksum != script.checksum)
            .any(|other| self.place_of(other) >= former.number);
        let has_passed_record = self
            .history
            .values()
            .filter(|record| former.number < record.number && record.number < script.number)
            .any(is_withdrawn);
        has_passed_script || has_passed_record
    }

    /// The number under which the database has got the script, or will get it.
    fn place_of(&self, script: &Script) -> i64 {
        let twins = || {
            self.history
                .values()
                .filter(|record| has_name_and_text(script, record))
        };
        if twins().any(|twin| twin.number == script.number && twin.has_run) {
            return script.number;
        }

        twins().next().map_or(script.number, |twin| twin.number)
    }

    /// `record` has the number of `script`, and a different text.
    fn check_edit(&self, script: &Script, record: &Record) -> Result<(), Rejection> {
        let belongs_to_other = self
            .scripts
            .iter()
            .any(|other| has_name_and_text(other, record) && self.twin_of(other).is_some());
        if script.is_blank() || (has_name(script, record) && !belongs_to_other) {
            return Ok(());
        }

        Err(script.failure(&Rejection::new(format!(
            "the database has applied {}, which has the same number: if the script is new, give it a new number, and otherwise \
             restore its former name and text",
            name_of(record)
        ))))
    }
}

/// A record without a name fits any.
fn has_name(script: &Script, record: &Record) -> bool {
    record.name.is_empty() || title_of(&script.name) == title_of(&record.name)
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

fn undecided(script: &Script, former: &Record) -> Rejection {
    let shared = match (has_name(script, former), script.checksum == former.checksum) {
        (true, true) => "name and text",
        (true, false) => "name",
        (false, _) => "text",
    };
    let numbers = format!("{}, {}", former.number, script.number);

    script.failure(&Rejection::new(format!(
        "the database has applied {}, which has the same {shared}: if the script must run nevertheless, add `.reapplied({numbers})` \
         to the migrations, and otherwise `.renumbered({numbers})`",
        name_of(former)
    )))
}

fn name_of(record: &Record) -> String {
    if record.name.is_empty() {
        format!("script {} of a list", record.number)
    } else {
        record.name.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::super::checksum::Checksum;
    use super::*;

    fn edits_after(text: &str, is_by_0_1_8: bool, has_run: bool) -> Option<String> {
        let script = Script::new(1, "1_a", text);
        let record = Record {
            number: 1,
            name: script.name.clone(),
            checksum: match is_by_0_1_8 {
                true => Checksum::of(text, false),
                false => script.checksum.clone(),
            },
            has_run,
        };

        let scripts = [script];
        let history = History::from([(1, record)]);
        let comparison = compare(&scripts, &history, &|_| Ok(None)).unwrap();
        assert!(comparison.unrecorded.is_empty());
        comparison.edits()
    }

    #[test]
    fn only_a_database_that_has_run_a_misread_script_names_its_lines() {
        for (text, words) in [
            (
                "A;\n-- Migrate: downloads\nB;\n\nC;\n",
                "it skipped its lines 3 to 5)",
            ),
            ("A;\nB;\0C;", "it skipped its line 2)"),
            ("A;\0\nB;", "it skipped its line 2)"),
            (
                "-- Title\n-- Up\nA;\n-- Down\nB;",
                "it ran its down section in line 5)",
            ),
        ] {
            let edits = edits_after(text, true, true).unwrap();
            assert!(edits.contains(words), "{edits}");

            assert_eq!(edits_after(text, false, true), None, "{text:?}");
            assert_eq!(edits_after(text, true, false), None, "{text:?}");
        }

        for text in [
            "A;\n-- migrate:down\nB;",
            "A;\n-- Migrate: downloads",
            "A;\0",
            "A;\n-- Migrate: down script\nB;",
            "-- Migrate: Up\nA;\n-- Migrate: Down (rollback)\nB;",
        ] {
            assert_eq!(edits_after(text, true, true), None, "{text:?}");
        }
    }
}
