//! SQL functions that have the same results on every member.

pub(crate) mod dates;
pub(crate) mod impure;
pub(crate) mod maths;
pub(crate) mod moment;
pub(crate) mod random;

use rusqlite::functions::FunctionFlags;

/// For a function that may be used in an index.
const PURE: FunctionFlags = VARYING.union(FunctionFlags::SQLITE_DETERMINISTIC);
/// For a function that may be used in a default or a trigger.
const VARYING: FunctionFlags = FunctionFlags::SQLITE_UTF8.union(FunctionFlags::SQLITE_INNOCUOUS);

/// Fails the statement that has called a function.
fn rejection(reason: impl Into<String>) -> rusqlite::Error {
    rusqlite::Error::UserFunctionError(reason.into().into())
}
