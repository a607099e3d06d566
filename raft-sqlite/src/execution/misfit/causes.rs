//! Traces a schema error, such as "no such column", to a migration that only the program has, or
//! only the database. If there is none, the error does not come from a difference between releases.

use rusqlite::Connection;

use super::complaints::Complaint;
use crate::error::Error;
use crate::execution::scratch;
use crate::migrations::Script;
use crate::migrations::gap::Gap;
use crate::options::Options;
use crate::schema::calls;
use crate::schema::facts::{self, Fact};

/// A fact in which the two schemas differ.
pub(super) struct Cause {
    pub(super) fact: Fact,
    /// The end of a sentence that begins with "the database".
    pub(super) description: String,
}

/// The schema differences that may have caused the complaint. A typo has none, because it does not
/// fit the program's schema either. Scripts that the proposer `had` too are ignored.
pub(super) fn find(
    gap: &Gap,
    sql: &Connection,
    options: &Options,
    complaint: &Complaint<'_>,
    had: &dyn Fn(&Script) -> bool,
) -> Result<Vec<Cause>, Error> {
    let timeline = scratch::timeline(options)?;
    let found = facts::read(sql)?;
    let expects = complaint.expects();

    let scripts = options.migrations.scripts().iter();
    let ahead: Vec<_> = scripts
        .filter(|script| gap.pending.contains(&script.number) && !had(script))
        .collect();

    let candidates: Vec<&Fact> = if expects {
        timeline
            .facts()
            .filter(|fact| !found.contains(fact))
            .collect()
    } else {
        found.iter().collect()
    };

    let mut causes = Vec::new();
    for fact in candidates
        .into_iter()
        .filter(|fact| complaint.may_concern(fact))
    {
        // Without its table on both sides, the error would be about that.
        let table = Fact::object(&fact.table);
        let has_table = if expects {
            found.contains(&table)
        } else {
            timeline.holds_in_the_end(&table) == Some(true)
        };
        if !has_table && !fact.table.is_empty() {
            continue;
        }

        let missing = timeline
            .scripts_that_set(fact, expects)
            .find_map(|number| ahead.iter().find(|script| script.number == number));
        let is_own = timeline.holds_in_the_end(fact) == Some(expects);
        let description = match (missing, gap.foreign) {
            (Some(script), _) => format!("does not have {script} yet"),
            (None, Some(number)) if is_own => {
                format!("has migration {number} of a different release")
            }
            (None, _) => continue,
        };
        causes.push(Cause {
            fact: fact.clone(),
            description,
        });
    }

    let is_unknown = |script: &&Script| {
        timeline
            .unknown_from
            .is_some_and(|first_unknown| script.number >= first_unknown)
    };
    let unknown = ahead.into_iter().filter(is_unknown);
    causes.extend(unknown.filter_map(|script| Cause::in_text_of(script, complaint)));
    Ok(causes)
}

impl Cause {
    /// The fallback if the script's effect is unknown, because it or an earlier one fails on an
    /// empty database. It is assumed to create any name that it contains.
    fn in_text_of(script: &Script, complaint: &Complaint<'_>) -> Option<Self> {
        let names =
            calls::tokens(&script.sql).map(|(_, token)| token.trim_matches(['"', '`', '[', ']']));
        let name = names
            .filter(|name| !name.is_empty())
            .find(|name| complaint.expects() && complaint.names(name))?;

        Some(Self {
            fact: Fact::object(name),
            description: format!("does not have {script} yet"),
        })
    }
}
