//! Deterministic date functions. They replace `'now'` by the date in the command's stamp, and
//! delegate the rest to SQLite's own functions on a separate connection.

use std::cell::RefCell;

use rusqlite::functions::Context;
use rusqlite::types::{FromSql, Value, ValueRef};
use rusqlite::{Connection, Params, params_from_iter};

use super::{PURE, VARYING, moment, rejection};

/// The functions that accept `'now'`, and may still be used in an index.
pub(crate) const NAMES: [&str; 7] = [
    "date",
    "datetime",
    "julianday",
    "strftime",
    "time",
    "timediff",
    "unixepoch",
];

pub(crate) const TIME_ZONE: &str =
    "'localtime' and 'utc' depend on the node's time zone: store UTC, and convert it in reads";

const KEYWORDS: [(&str, &str); 3] = [
    ("current_date", "%F"),
    ("current_time", "%T"),
    ("current_timestamp", "%F %T"),
];
const NOW: ValueRef<'static> = ValueRef::Text(b"now");
const SUBSEC: ValueRef<'static> = ValueRef::Text(b"subsec");

thread_local! {
    /// An empty database in memory, which all databases of the thread share.
    static PLAIN: RefCell<Option<Connection>> = const { RefCell::new(None) };
}

pub(crate) fn register(sql: &Connection) -> rusqlite::Result<()> {
    for name in NAMES {
        let arguments = if name == "timediff" { 2 } else { -1 };
        sql.create_scalar_function(name, arguments, PURE, move |call| evaluate(name, call))?;
    }

    for (name, format) in KEYWORDS {
        sql.create_scalar_function(name, 0, VARYING, move |_| format_now(format))?;
    }
    Ok(())
}

fn evaluate(name: &str, call: &Context<'_>) -> rusqlite::Result<Value> {
    // The positions of the time values. A format precedes them, and modifiers follow.
    let times = match name {
        "strftime" => 1..2,
        "timediff" => 0..2,
        _ => 0..1,
    };
    let mut given: Vec<_> = (0..call.len())
        .map(|position| call.get_raw(position))
        .collect();
    if given.len() == times.start {
        given.push(NOW);
    }

    let has_now = given
        .iter()
        .take(times.end)
        .skip(times.start)
        .copied()
        .any(is_now);
    let now = if has_now {
        moment::note_replaced_now()?;
        format_now("%F %H:%M:%fZ")?
    } else {
        String::new()
    };

    let mut arguments = Vec::with_capacity(given.len());
    for (position, value) in given.into_iter().enumerate() {
        // Directly after 'now', SQLite knows that the time is UTC already.
        let is_utc_already = has_now && position == times.end;
        if position >= times.end
            && (is_word(value, "localtime") || (is_word(value, "utc") && !is_utc_already))
        {
            return Err(rejection(TIME_ZONE));
        }

        if times.contains(&position) && is_now(value) {
            arguments.push(ValueRef::Text(now.as_bytes()));
            if name != "timediff" && !is_word(value, "now") {
                arguments.push(SUBSEC);
            }
        } else {
            arguments.push(value);
        }
    }

    let placeholders = vec!["?"; arguments.len()].join(", ");
    ask_sqlite(
        &format!("SELECT {name}({placeholders})"),
        params_from_iter(arguments),
    )
}

fn format_now(format: &str) -> rusqlite::Result<String> {
    ask_sqlite(
        "SELECT strftime(?, ? / 1000.0, 'unixepoch')",
        (format, moment::unix_millis()?),
    )
}

fn is_now(value: ValueRef<'_>) -> bool {
    ["now", "subsec", "subsecond"]
        .into_iter()
        .any(|word| is_word(value, word))
}

/// Compares as SQLite does, which reads a blob as text, and stops at a zero byte.
fn is_word(value: ValueRef<'_>, word: &str) -> bool {
    let (ValueRef::Text(bytes) | ValueRef::Blob(bytes)) = value else {
        return false;
    };
    bytes
        .split(|byte| *byte == 0)
        .next()
        .is_some_and(|text| text.eq_ignore_ascii_case(word.as_bytes()))
}

fn ask_sqlite<T: FromSql>(query: &str, parameters: impl Params) -> rusqlite::Result<T> {
    PLAIN.with_borrow_mut(|plain| {
        let plain = match plain {
            Some(plain) => plain,
            None => plain.insert(Connection::open_in_memory()?),
        };
        plain
            .prepare_cached(query)?
            .query_one(parameters, |row| row.get(0))
    })
}
