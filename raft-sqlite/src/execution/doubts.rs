//! Decides from the schema whether a script must run, when the history is ambiguous.
//!
//! A script that resembles a recorded migration under a different number may be that one
//! renumbered, or a new one. So it is tried on an empty copy of the schema, to see whether its
//! effect is already there.

use rusqlite::Connection;

use super::scratch::{self, Scratch};
use crate::error::Error;
use crate::migrations::Script;
use crate::migrations::identity::{Doubt, Verdict};
use crate::options::Options;
use crate::schema::facts::{self, Kind};

/// Tries the script on a copy of the schema. `None` if that does not tell either, as for a script
/// that changes only rows.
pub(super) fn resolve(
    sql: &Connection,
    options: &Options,
    doubt: &Doubt<'_>,
) -> Result<Option<Verdict>, Error> {
    let mut scratch = match Scratch::with_schema_of(sql, options) {
        Err(Error::Rejected(_)) => return Ok(None),
        copied => copied?,
    };
    for earlier in &doubt.runs_after {
        if !scratch.run(earlier)? {
            return Ok(None);
        }
    }

    if !scratch.run(doubt.script)? {
        let is_applied = doubt.has_same_text && has_effect(scratch.sql(), options, doubt.script)?;
        return Ok(is_applied.then_some(Verdict::Skip));
    }
    if !doubt.is_latest {
        return Ok(None); // A later migration may have replaced its effect.
    }

    // A script that cannot run twice in a row has just shown that its former run was undone.
    let was_undone = doubt.has_same_text && !scratch.run(doubt.script)?;
    Ok((was_undone || doubt.script.keeps_rows()).then_some(Verdict::Run))
}

/// Whether the script creates or drops any object or column, and the schema shows all of that.
fn has_effect(sql: &Connection, options: &Options, script: &Script) -> Result<bool, Error> {
    let timeline = scratch::timeline(options)?;
    let found = facts::read(sql)?;

    let mut is_shown = false;
    for fact in timeline.facts() {
        if !matches!(fact.kind, Kind::Object | Kind::Column) {
            continue;
        }

        let is_set_to = |is_true| {
            let mut numbers = timeline.scripts_that_set(fact, is_true);
            numbers.any(|number| number == script.number)
        };
        let holds = found.contains(fact);
        if is_set_to(!holds) {
            return Ok(false);
        }
        is_shown |= is_set_to(holds);
    }
    Ok(is_shown)
}
