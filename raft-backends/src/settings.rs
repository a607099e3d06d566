//! Holds the section of a registered backend as untyped values, because only that backend knows its
//! type. Error messages never quote a value, which may be a secret.

use std::fmt;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_path_to_error::{Path, Segment};

/// The keys and values of a section, from a configuration in any format.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Settings(Value);

impl Settings {
    /// Reads the section as the backend's type. The error names the key.
    pub(crate) fn read<T: DeserializeOwned>(&self) -> Result<T, String> {
        let mut section = self.0.clone();
        loop {
            let error = match serde_path_to_error::deserialize(&section) {
                Ok(read) => return Ok(read),
                Err(error) => error,
            };

            // An environment variable is always a string, and only the type knows whether `7` is
            // meant as a number.
            if unquote(&mut section, error.path()).is_none() {
                return Err(describe(&error));
            }
        }
    }
}

/// Replaces the string at `path` by the number, boolean or list that it spells. `None` if there is
/// no such string.
fn unquote(section: &mut Value, path: &Path) -> Option<()> {
    let mut value = section;
    for segment in path {
        let Segment::Map { key } = segment else {
            return None;
        };
        value = value.get_mut(key)?;
    }

    let spelled: Value = value.as_str()?.parse().ok()?;
    (!spelled.is_string()).then(|| *value = spelled)
}

/// Leaves out the rejected value, which may be a secret.
fn describe(error: &serde_path_to_error::Error<serde_json::Error>) -> String {
    let message = without_found(&error.inner().to_string());
    if error.path().iter().next().is_none() || message.starts_with("unknown field") {
        message
    } else {
        format!("{}: {message}", error.path())
    }
}

/// The message without the value that serde quotes in "invalid type: string "x", expected a table".
pub(crate) fn without_found(message: &str) -> String {
    let kind = message.split_once(": ").map(|(kind, _)| kind);
    match (kind, message.rsplit_once(", expected ")) {
        (Some(kind @ ("invalid type" | "invalid value")), Some((_, expected))) => {
            format!("{kind}, expected {expected}")
        }
        _ => message.to_owned(),
    }
}

/// Leaves out the values, which may be secrets.
impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings").finish_non_exhaustive()
    }
}
