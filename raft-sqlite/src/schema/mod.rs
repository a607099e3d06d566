//! Reads facts about the user's schema that the checks of commands, migrations and imports need.
//! SQLite has pragmas for some, and the others are parsed from the schema's SQL.

pub(crate) mod calls;
pub(crate) mod facts;
pub(crate) mod features;
pub(crate) mod stored_dates;
pub(crate) mod tables;
