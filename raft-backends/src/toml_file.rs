//! Reads TOML. Errors name the line and the word that was probably meant.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;

/// The reason why a configuration was not read.
#[derive(Debug)]
pub struct TomlError {
    path: Option<PathBuf>,
    problem: Problem,
}

#[derive(Debug)]
enum Problem {
    Io(io::Error),
    /// The line's number and text, if the problem is in one line.
    Text {
        line: Option<(usize, String)>,
        message: String,
    },
}

/// Reads a program's configuration from a file.
///
/// # Errors
/// [`TomlError`] names the file, the line, and the key or value that was probably meant.
pub fn read_toml<T: DeserializeOwned>(path: impl AsRef<Path>) -> Result<T, TomlError> {
    let path = path.as_ref();
    let read = match std::fs::read_to_string(path) {
        Ok(text) => from_toml(&text),
        Err(error) => Err(TomlError {
            path: None,
            problem: Problem::Io(error),
        }),
    };
    read.map_err(|error| TomlError {
        path: Some(path.to_owned()),
        ..error
    })
}

/// Reads a program's configuration from a text.
///
/// # Errors
/// As [`read_toml`], without a file.
pub fn from_toml<T: DeserializeOwned>(text: &str) -> Result<T, TomlError> {
    toml::from_str(text).map_err(|error| explain(text, &error))
}

fn explain(text: &str, error: &toml::de::Error) -> TomlError {
    let mut message = error.message().to_owned();
    if let Some(name) = meant(&message) {
        message = format!("{message}; did you mean `{name}`?");
    }
    let line = error.span().map(|span| {
        let before = text.get(..span.start).unwrap_or(text);
        let number = before.matches('\n').count() + 1;
        let line = text.lines().nth(number - 1).unwrap_or_default();
        match line.split_once('=') {
            // The value of a misspelt key may be a secret.
            Some((key, _)) if message.starts_with("unknown field") => {
                (number, format!("{} = ...", key.trim()))
            }
            Some(_) | None => (number, line.trim().to_owned()),
        }
    });
    TomlError {
        path: None,
        problem: Problem::Text { line, message },
    }
}

/// The known name that is most similar to an unknown one, if any is similar.
///
/// Messages about unknown names have the form "unknown field `X`, expected one of `A`, `B`".
fn meant(message: &str) -> Option<&str> {
    if !message.contains("unknown ") {
        return None;
    }
    let mut quoted = message.split('`').skip(1).step_by(2);
    let unknown = quoted.next()?;
    let distance = |known: &str| strsim::damerau_levenshtein(unknown, known);
    let nearest = quoted.min_by_key(|known| distance(known))?;
    (distance(nearest) <= unknown.len().max(4) / 2).then_some(nearest)
}

impl fmt::Display for TomlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.as_ref().map(|path| path.display());
        match (&self.problem, path) {
            (Problem::Io(error), Some(path)) => write!(f, "cannot read {path}: {error}"),
            (Problem::Io(error), None) => write!(f, "cannot read the configuration: {error}"),
            (Problem::Text { line, message }, path) => {
                if let Some(path) = path {
                    write!(f, "{path}: ")?;
                }
                match line {
                    Some((number, text)) => {
                        write!(f, "line {number}: {message}\n  {number} | {text}")
                    }
                    None => f.write_str(message),
                }
            }
        }
    }
}

impl std::error::Error for TomlError {}
