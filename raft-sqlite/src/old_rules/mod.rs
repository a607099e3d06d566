//! The rules of entries in old formats. A replayed entry must have the result that it had on the
//! other members, so these rules never change. Their messages are part of stored responses, and do
//! not change either.
//!
//! | entry | rules | selected by |
//! |---|---|---|
//! | a command without a stamp | [`unstamped`] | `Origin::UnstampedCommand`, and `Dialect::Unstamped` for its functions |
//! | a migration of stamp format 1 | [`first_format`] | `apply_first_format`, which also ignores `PRAGMA foreign_keys` |

pub(crate) mod first_format;
pub(crate) mod unstamped;
