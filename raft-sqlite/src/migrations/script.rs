//! One migration script: its number, name, checksum and SQL. The log stores it whole, so that a
//! member with an older program can apply it too.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::checksum::Checksum;
use super::names::number_of;
use super::statements::is_each_statement;
use super::{misreading, sections};
use crate::error::{Error, Rejection};

/// A script, as the log stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Script {
    pub(crate) number: i64,
    /// It begins with the number. Empty in a stored entry whose program had a list of scripts
    /// without names.
    pub(super) name: String,
    pub(super) checksum: Checksum,
    pub(crate) is_baseline: bool,
    /// Without the down sections. So the result of an entry does not depend on how a member would
    /// find those.
    pub(crate) sql: String,
    /// The reason why it must not be proposed.
    #[serde(skip)]
    pub(super) flaw: Option<String>,
    /// What a run that has [misread](misreading) it did. `None` if both readings agree.
    #[serde(skip)]
    pub(super) misreading: Option<String>,
}

impl Script {
    pub(crate) fn new(number: i64, name: &str, sql: &str) -> Self {
        let up = sections::up(sql);
        let misreading = misreading::describe(sql, &up);

        Self {
            number,
            name: name.to_owned(),
            checksum: Checksum::of(sql, misreading.is_some()),
            is_baseline: false,
            sql: up.sql,
            flaw: up.flaw,
            misreading,
        }
    }

    pub(super) fn named(name: &str, sql: &str) -> Result<Self, Error> {
        let number = number_of(name).ok_or_else(|| {
            Error::rejected("the name of a migration must begin with a number of up to 18 digits")
        })?;
        Ok(Self::new(number, name, sql))
    }

    /// Whether both run the same statements under the same number.
    pub(crate) fn is_same_as(&self, other: &Self) -> bool {
        self.number == other.number
            && self.checksum == other.checksum
            && self.checksum.is_corrected() == other.checksum.is_corrected()
    }

    /// Whether it is empty, and only reserves its number.
    pub(super) fn is_blank(&self) -> bool {
        self.sql.trim().is_empty()
    }

    /// Whether it only adds to the schema, and replaces views, indexes and triggers. A second run
    /// then harms no row.
    pub(crate) fn keeps_rows(&self) -> bool {
        is_each_statement(&self.sql, |statement| {
            matches!(
                statement,
                [] | ["end"]
                    | ["create" | "begin" | "commit", ..]
                    | ["drop", "view" | "index" | "trigger", ..]
                    | ["alter", "table", _, "add", ..]
            )
        })
    }

    /// The part that the history records.
    pub(crate) fn without_sql(&self) -> Self {
        Self {
            sql: String::new(),
            ..self.clone()
        }
    }

    /// An upper bound of its size in an entry.
    pub(crate) fn bytes_max(&self) -> usize {
        const OF_OTHER_FIELDS: usize = 128;

        self.name.len() + self.sql.len() + OF_OTHER_FIELDS
    }

    pub(crate) fn failure(&self, reason: &Rejection) -> Rejection {
        Rejection::new(format!(
            "{self} has failed, and has changed nothing: {:.500}",
            reason.to_string()
        ))
    }
}

impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.name.is_empty() {
            write!(f, "migration {}", self.number)
        } else {
            write!(f, "migration {}", self.name)
        }
    }
}
