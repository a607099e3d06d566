//! Disables SQLite's functions whose result depends on the node, by replacing them with functions
//! that fail. An authorizer would miss their calls in column defaults.

use std::sync::OnceLock;

use rusqlite::Connection;
use rusqlite::functions::FunctionFlags;

use super::rejection;

struct Function {
    name: String,
    arguments: i32,
    flags: FunctionFlags,
}

/// Disables all but the `kept` ones. SQLite cannot bring a function back.
pub(crate) fn disable(sql: &Connection, kept: &[&str]) -> rusqlite::Result<()> {
    for Function {
        name,
        arguments,
        flags,
    } in list()?
    {
        if kept.contains(&name.as_str()) {
            continue;
        }

        // With laxer rules than the original's, `sql` would accept a schema that no other
        // connection can load.
        let flags = FunctionFlags::SQLITE_UTF8 | (*flags & FunctionFlags::SQLITE_DIRECTONLY);
        sql.create_scalar_function(name.as_str(), *arguments, flags, move |_| {
            Err::<bool, _>(rejection(format!(
                "{name}() differs between nodes: pass its value as a parameter"
            )))
        })?;
    }
    Ok(())
}

fn list() -> rusqlite::Result<&'static [Function]> {
    // The date functions count as deterministic, although they accept 'now' and 'localtime'.
    const IMPURE: &str =
        "SELECT name, max(narg, -1), flags FROM pragma_function_list WHERE type = 's'
        AND (flags & ? = 0 OR name GLOB '*time*' OR name IN ('date', 'julianday', 'unixepoch'))";
    static LIST: OnceLock<Vec<Function>> = OnceLock::new();

    if let Some(list) = LIST.get() {
        return Ok(list);
    }

    let empty = Connection::open_in_memory()?;
    let list = empty
        .prepare(IMPURE)?
        .query_map([FunctionFlags::SQLITE_DETERMINISTIC.bits()], |row| {
            Ok(Function {
                name: row.get(0)?,
                arguments: row.get(1)?,
                flags: FunctionFlags::from_bits_truncate(row.get(2)?),
            })
        })?
        .collect::<Result<_, _>>()?;
    Ok(LIST.get_or_init(|| list))
}
