//! Reads a node's configuration file and the variables that override it, in the same way for the node and for the offline commands.
//! Only for the crates of this workspace.

use std::ffi::OsString;
use std::path::Path;

use raft_backends::{TomlDocument, TomlError};
use raft_core::internal::text;

use super::failure::{Failure, OrFail as _};

/// Parses a text, and overrides its keys by these [`variables`].
pub fn document<'a>(
    text: &'a str,
    variables: &'a [(String, String)],
) -> Result<TomlDocument<'a>, TomlError> {
    let mut file = TomlDocument::parse(text)?;
    for (name, value) in variables {
        let path = name.split("__").skip(1).map(str::to_ascii_lowercase);
        file.set(name, path, value);
    }
    Ok(file)
}

/// The text of a file, which must be UTF-8.
pub fn read_text(path: &Path) -> Result<String, Failure> {
    text::read_text(path).or_fail(|| format!("cannot read {}", path.display()))
}

/// The prefix of a service's variables. It has two underscores, because Kubernetes sets `NAME_PORT` and others.
pub fn variable_prefix(service: &str) -> String {
    service
        .replace(|char: char| !char.is_ascii_alphanumeric(), "_")
        .to_ascii_uppercase()
        + "__"
}

/// The variables of a service.
pub fn variables(
    service: &str,
    environment: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<Vec<(String, String)>, Failure> {
    let prefix = variable_prefix(service);
    let mut variables = Vec::new();
    for (name, value) in environment {
        let name = name.to_string_lossy().into_owned();
        if name.starts_with(&prefix) {
            let not_text =
                |_| Failure::new(format!("the environment variable {name} is not UTF-8"));
            let value = value.into_string().map_err(not_text)?;
            variables.push((name, value));
        }
    }
    variables.sort();
    Ok(variables)
}
