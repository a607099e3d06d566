//! Checks whether a database really has the effect of some scripts, before they are recorded
//! without running. It runs them on an empty database, and compares the two schemas.

use std::collections::BTreeSet;
use std::path::Path;

use rusqlite::Connection;

use super::scratch::Scratch;
use crate::connection;
use crate::error::Error;
use crate::migrations::Script;
use crate::migrations::schemas::{Difference, Schemas, parts_of};
use crate::options::Options;

/// A fact which shows that the database does not have exactly the scripts with these `numbers`,
/// such as "lacks the table t".
pub(super) fn contradiction(
    sql: &Connection,
    options: &Options,
    numbers: &BTreeSet<i64>,
) -> Result<Option<String>, Error> {
    // The order in which the database would have them in the end.
    let mut scripts: Vec<_> = options.migrations.scripts().iter().collect();
    scripts.sort_by_key(|script| !numbers.contains(&script.number));

    let schemas = if scripts.is_sorted_by_key(|script| script.number) {
        schemas_in_order(options)?
    } else {
        &schemas_after(scripts.iter().copied(), options)?
    };

    let differences = schemas.differences(&parts_of(sql)?, numbers.len());
    if differences.is_empty() {
        return Ok(None);
    }

    let pending = scripts.get(numbers.len()..).unwrap_or_default();
    let harmless_through = numbers.len() + count_repeatable(sql, options, pending)?;
    Ok(differences
        .iter()
        .find(|difference| !matches!(difference, Difference::HasEarly(_, at) if *at <= harmless_through))
        .map(Difference::to_string))
}

/// Each count of leading scripts that results in the database's schema.
pub(super) fn matching_counts(sql: &Connection, options: &Options) -> Result<Vec<usize>, Error> {
    Ok(schemas_in_order(options)?.matches(&parts_of(sql)?))
}

/// The schema after each script. Computed once for all databases of the program.
fn schemas_in_order(options: &Options) -> Result<&Schemas, Error> {
    if let Some(schemas) = options.migrations.schemas.get() {
        return Ok(schemas);
    }

    let schemas = schemas_after(options.migrations.scripts().iter(), options)?;
    Ok(options.migrations.schemas.get_or_init(|| schemas))
}

fn schemas_after<'a>(
    scripts: impl Iterator<Item = &'a Script>,
    options: &Options,
) -> Result<Schemas, Error> {
    let mut scratch = Scratch::empty(options)?;
    let mut schemas = Schemas::default();

    for script in scripts {
        if !scratch.run(script)? {
            break;
        }
        schemas.add(scratch.sql())?;
    }
    Ok(schemas)
}

/// The number of leading scripts that may run again, as `CREATE TABLE IF NOT EXISTS` may. They
/// succeed on a read-only connection.
fn count_repeatable(
    sql: &Connection,
    options: &Options,
    scripts: &[&Script],
) -> Result<usize, Error> {
    let Some(file) = sql.path() else {
        return Ok(0);
    };

    let read_only = connection::for_reads(Path::new(file), options)?;
    Ok(scripts
        .iter()
        .take_while(|script| read_only.execute_batch(&script.sql).is_ok())
        .count())
}
