//! The text of a configuration, and the environment variables that override its keys.

use std::ffi::OsString;
use std::path::Path;

use raft_admin::failure::{Failure, OrFail};
use raft_backends::{TomlDocument, TomlError};
use serde::de::DeserializeOwned;

use super::first_release;

/// A configuration before it is parsed.
pub(crate) struct Source {
    pub(super) text: String,
    /// The names and values of the variables.
    pub(super) variables: Vec<(String, String)>,
}

/// Checks the section `[app]`, whose type only the program knows, and takes it out of the file.
pub(crate) type TakeApp = fn(&mut TomlDocument<'_>) -> Result<(), TomlError>;

impl Source {
    /// A text without variables.
    pub(crate) fn new(text: String) -> Self {
        Self {
            text,
            variables: Vec::new(),
        }
    }

    /// A text with the variables of the service `name`.
    pub(crate) fn with_environment(text: String, name: &str) -> Result<Self, Failure> {
        Ok(Self {
            text,
            variables: variables(name, std::env::vars_os())?,
        })
    }

    /// The text of the command `dev`. Only the variables for `[app]` count, because the others may lead to the addresses, the
    /// data or the backups of a real cluster.
    pub(crate) fn for_dev(text: String, name: &str) -> Result<Self, Failure> {
        let prefix = app_prefix(name);
        let mut source = Self::with_environment(text, name)?;
        source
            .variables
            .retain(|(variable, _)| variable.starts_with(&prefix));
        Ok(source)
    }

    /// The section `[app]`.
    pub(crate) fn app<A: DeserializeOwned>(&self) -> Result<A, Failure> {
        self.document()
            .and_then(|mut file| file.take_section("app"))
            .map_err(|error| Failure::of(&error))
    }

    pub(super) fn document(&self) -> Result<TomlDocument<'_>, TomlError> {
        let mut file = TomlDocument::parse(&self.text)?;
        for (name, value) in &self.variables {
            let path = name.split("__").skip(1).map(str::to_ascii_lowercase);
            file.set(name, path, value);
        }
        Ok(file)
    }

    pub(super) fn is_for_first_release(&self) -> bool {
        TomlDocument::parse(&self.text).is_ok_and(|file| first_release::is_written_for_it(&file))
    }
}

/// The [`TakeApp`] of a section with the type `A`.
pub(crate) fn take_app<A: DeserializeOwned>(file: &mut TomlDocument<'_>) -> Result<(), TomlError> {
    file.take_section::<A>("app").map(drop)
}

/// The prefix of the variables for the section `[app]`.
pub(crate) fn app_prefix(service: &str) -> String {
    variable_prefix(service) + "APP__"
}

pub(crate) fn read_text(path: &Path) -> Result<String, Failure> {
    let name = path.display();
    let bytes = std::fs::read(path).or_fail(|| format!("cannot read {name}"))?;
    let text = String::from_utf8(bytes)
        .ok()
        .filter(|text| !text.contains('\0'));
    text.ok_or_else(|| {
        Failure::new(format!(
            "{name} is in UTF-16 or a different encoding, or is not text: save it as UTF-8"
        ))
    })
}

/// The prefix of a service's variables. It has two underscores, because Kubernetes sets `NAME_PORT` and others.
fn variable_prefix(service: &str) -> String {
    service
        .replace(|char: char| !char.is_ascii_alphanumeric(), "_")
        .to_ascii_uppercase()
        + "__"
}

/// The variables of a service.
pub(super) fn variables(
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
