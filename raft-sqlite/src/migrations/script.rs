//! One migration.

use std::fmt;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use super::sections;
use crate::error::Rejection;

/// A script, as the log stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Script {
    pub(crate) number: i64,
    /// That of its file or folder. Empty for a script from a list.
    pub(super) name: String,
    pub(crate) checksum: String,
    pub(crate) is_baseline: bool,
    pub(crate) sql: String,
}

impl Script {
    pub(super) fn new(number: i64, name: &str, sql: &str) -> Self {
        // Git may change the line ends of a checkout, which is not an edit.
        let checksum = xxh3_128(sql.replace("\r\n", "\n").as_bytes());
        Self {
            number,
            name: name.to_owned(),
            checksum: format!("{checksum:032x}"),
            is_baseline: false,
            sql: sections::up(sql),
        }
    }

    pub(crate) fn is_same_as(&self, other: &Self) -> bool {
        self.number == other.number && self.checksum == other.checksum
    }

    /// Whether it only keeps its number in use.
    pub(super) fn is_blank(&self) -> bool {
        self.sql.trim().is_empty()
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
