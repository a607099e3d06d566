//! The text of a configuration, and the environment variables that override its keys.

use raft_admin::config_source::{document, variable_prefix};
pub(crate) use raft_admin::config_source::{read_text, variables};
use raft_admin::failure::Failure;
use raft_backends::{TomlDocument, TomlError};
use serde::de::DeserializeOwned;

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
        document(&self.text, &self.variables)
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
