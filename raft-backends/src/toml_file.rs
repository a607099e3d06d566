//! Reads a TOML configuration, with overrides such as environment variables. Errors name the line
//! and suggest the key or value that was probably meant. They quote nothing from a section with
//! secrets.

use std::fmt;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use raft_core::internal::text::{read_text, without_byte_order_mark};
use serde::de::DeserializeOwned;
use toml::Spanned;
use toml::de::{DeString, DeTable, DeValue, ValueDeserializer};

use crate::settings::without_found;
use crate::toml_secrets::Secrets;

/// The reason why a configuration was not read.
#[derive(Debug)]
pub struct TomlError {
    path: Option<PathBuf>,
    problem: Problem,
}

#[derive(Debug)]
enum Problem {
    Io(io::Error),
    /// The line's number and key, if the problem is in one line.
    Text {
        line: Option<(usize, String)>,
        message: String,
    },
    /// The problem is in a value that overrides the text.
    Override {
        source: String,
        message: String,
    },
}

/// A configuration that is read in parts, or whose keys are overridden from elsewhere.
/// [`from_toml`] does neither.
#[derive(Clone)]
pub struct TomlDocument<'a> {
    text: &'a str,
    root: DeTable<'a>,
    /// The source and the value of each override. Their spans follow the end of the text, one
    /// position for each.
    overrides: Vec<(&'a str, &'a str)>,
    /// The sections that were taken.
    sections: Vec<&'a str>,
}

/// Reads a program's configuration from a file.
///
/// # Errors
/// [`TomlError`] names the file, the line, and the key or value that was probably meant.
pub fn read_toml<T: DeserializeOwned>(path: impl AsRef<Path>) -> Result<T, TomlError> {
    let path = path.as_ref();
    let read = match read_text(path) {
        Ok(text) => from_toml(&text),
        Err(error) => Err(Problem::Io(error).into()),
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
    TomlDocument::parse(text)?.finish()
}

impl<'a> TomlDocument<'a> {
    /// Checks the syntax.
    ///
    /// # Errors
    /// [`TomlError`] names the line.
    pub fn parse(text: &'a str) -> Result<Self, TomlError> {
        let root = DeTable::parse(text).map_err(|error| {
            // Any part of such a line may be a secret, even what looks like its key.
            let message = match error.span().map(|span| line_at(text, span.start)) {
                Some((number, line)) => {
                    format!("line {number}: {}{}", error.message(), syntax_hint(line))
                }
                None => error.message().to_owned(),
            };
            TomlError::from(Problem::Text {
                line: None,
                message,
            })
        })?;
        Ok(Self {
            text,
            root: root.into_inner(),
            overrides: Vec::new(),
            sections: Vec::new(),
        })
    }

    /// Whether there is a top-level key or section of this name.
    pub fn contains(&self, key: &str) -> bool {
        self.root.contains_key(key)
    }

    /// Overrides or adds the key at `path`, such as `["raft", "listen"]`. `value` is a string
    /// without quotes if the key takes one, and otherwise a TOML value. Errors name `source`, such
    /// as an environment variable, instead of a line.
    pub fn set(&mut self, source: &'a str, path: impl IntoIterator<Item = String>, value: &'a str) {
        let at = self.text.len() + 1 + self.overrides.len();
        self.overrides.push((source, value));
        let mut path = path.into_iter().peekable();
        let mut table = &mut self.root;
        while let Some(key) = path.next() {
            let empty = || Spanned::new(at..at, DeValue::Table(DeTable::new()));
            let slot = table
                .entry(Spanned::new(at..at, key.into()))
                .or_insert_with(empty);
            if path.peek().is_none() {
                *slot = Spanned::new(at..at + 1, DeValue::String(value.into()));
            } else if !slot.get_ref().is_table() {
                *slot = empty();
            }
            let DeValue::Table(inner) = slot.get_mut() else {
                return;
            };
            table = inner;
        }
    }

    /// Gives the key at `path` the value at `source`, if its table exists and lacks it.
    #[doc(hidden)]
    pub fn default_to(&mut self, path: &[&str], source: &[&str]) {
        if let Some((key, parents)) = path.split_last()
            && let Some((source_key, source_parents)) = source.split_last()
            && let Some(value) = self
                .table_at(source_parents)
                .and_then(|table| table.get(*source_key).cloned())
            && let Some(table) = self.table_at(parents)
        {
            let key = Spanned::new(value.span(), (*key).to_owned().into());
            table.entry(key).or_insert(value);
        }
    }

    fn table_at(&mut self, path: &[&str]) -> Option<&mut DeTable<'a>> {
        path.iter().try_fold(&mut self.root, |table, key| {
            match table.get_mut(*key)?.get_mut() {
                DeValue::Table(inner) => Some(inner),
                _ => None,
            }
        })
    }

    /// Removes a top-level key and reads it. `None` if it is missing.
    ///
    /// # Errors
    /// As [`from_toml`].
    pub fn take<T: DeserializeOwned>(&mut self, key: &str) -> Result<Option<T>, TomlError> {
        let value = self.root.remove(key);
        value.map(|value| self.read(key, value)).transpose()
    }

    /// Removes a section and reads it. A missing section counts as an empty one. Errors of
    /// [`TomlDocument::finish`] list its name among the known keys.
    ///
    /// # Errors
    /// As [`from_toml`].
    pub fn take_section<T: DeserializeOwned>(&mut self, name: &'a str) -> Result<T, TomlError> {
        self.sections.push(name);
        if let Some(section) = self.take(name)? {
            return Ok(section);
        }
        let empty = Spanned::new(0..0, DeValue::Table(DeTable::new()));
        T::deserialize(ValueDeserializer::from(empty)).map_err(|error| {
            let message = format!("add the section [{name}]: {}", error.message());
            TomlError::from(Problem::Text {
                line: None,
                message,
            })
        })
    }

    /// Reads everything that was not taken.
    ///
    /// # Errors
    /// As [`from_toml`].
    pub fn finish<T: DeserializeOwned>(self) -> Result<T, TomlError> {
        self.read("", Spanned::new(0..0, DeValue::Table(self.root.clone())))
    }

    /// Reads the `value` of a top-level `key`, or with an empty key the whole document.
    fn read<T: DeserializeOwned>(
        &self,
        key: &str,
        mut value: Spanned<DeValue<'a>>,
    ) -> Result<T, TomlError> {
        loop {
            let error = match T::deserialize(ValueDeserializer::from(value.clone())) {
                Ok(read) => return Ok(read),
                Err(error) => error,
            };
            // Only the target type knows whether `7` is a string or a number, so an override is
            // tried as a string first.
            let span = error.span().unwrap_or_default();
            let typed = self.override_at(span.start).filter(|_| !span.is_empty());
            let typed = typed.and_then(|(_, text)| DeValue::parse(text.trim()).ok());
            let typed = typed.filter(|typed| !typed.get_ref().is_str());
            match typed.zip(string_at(&mut value, &span)) {
                // The span is empty now, so each override is tried only once.
                Some((typed, slot)) => *slot = moved(typed, span.start),
                None => return Err(self.explain(&error, &Secrets::of(key, &value)).into()),
            }
        }
    }

    fn override_at(&self, position: usize) -> Option<(&'a str, &'a str)> {
        let number = position.checked_sub(self.text.len() + 1)?;
        self.overrides.get(number).copied()
    }

    fn explain(&self, error: &toml::de::Error, secrets: &Secrets) -> Problem {
        let mut message = error.message().to_owned();
        let is_it = |key: &Spanned<DeString<'_>>| {
            Some(key.span()) == error.span()
                && message.starts_with(&format!("unknown field `{}`", key.get_ref()))
        };
        if self.root.keys().any(is_it) {
            message.extend(self.sections.iter().map(|name| format!(", `{name}`")));
        }
        if let Some(name) = meant(&message) {
            message = format!("{message}; did you mean `{name}`?");
        }
        if message.starts_with("invalid type: string")
            && UNQUOTED.iter().any(|end| message.ends_with(end))
        {
            message += "; leave out the quotes";
        }
        let message = secrets.remove_from(without_found(&message));

        // The document as a whole has an empty span at its start.
        let Some(span) = error.span().filter(|span| span.end > 0) else {
            return Problem::Text {
                line: None,
                message,
            };
        };
        if let Some((source, _)) = self.override_at(span.start) {
            let source = source.to_owned();
            return Problem::Override { source, message };
        }

        let (number, line) = line_at(self.text, span.start);
        let is_secret = secrets
            .positions()
            .any(|position| position < self.text.len() && line_at(self.text, position).0 == number);
        let shown = if is_secret {
            "...".to_owned()
        } else {
            without_value(line)
        };
        let line = Some((number, shown));
        Problem::Text { line, message }
    }
}

impl fmt::Debug for TomlDocument<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TomlDocument").finish_non_exhaustive()
    }
}

/// The string with this span, in `value` or below it.
fn string_at<'v, 'a>(
    value: &'v mut Spanned<DeValue<'a>>,
    span: &Range<usize>,
) -> Option<&'v mut Spanned<DeValue<'a>>> {
    if value.span() == *span && value.get_ref().is_str() {
        return Some(value);
    }
    let DeValue::Table(table) = value.get_mut() else {
        return None;
    };
    table
        .iter_mut()
        .find_map(|(_, inner)| string_at(inner, span))
}

/// The value with all its spans at one position.
fn moved(value: Spanned<DeValue<'_>>, at: usize) -> Spanned<DeValue<'_>> {
    let value = match value.into_inner() {
        DeValue::Array(items) => {
            DeValue::Array(items.into_iter().map(|item| moved(item, at)).collect())
        }
        DeValue::Table(table) => {
            let entries = table.into_iter();
            let entries = entries
                .map(|(key, inner)| (Spanned::new(at..at, key.into_inner()), moved(inner, at)));
            DeValue::Table(entries.collect())
        }
        other => other,
    };
    Spanned::new(at..at, value)
}

/// The number and the text of the line at a position.
fn line_at(text: &str, position: usize) -> (usize, &str) {
    let number = text.get(..position).unwrap_or(text).matches('\n').count() + 1;
    let line = text.lines().nth(number - 1).unwrap_or_default();
    (number, without_byte_order_mark(line).trim())
}

/// The key of a line with valid syntax, or its section header.
fn without_value(line: &str) -> String {
    match line.split_once('=') {
        Some((key, _)) if !key.contains(['"', '\'']) => {
            format!("{} = ...", key.trim())
        }
        None if line.starts_with('[') && !line.contains(['"', '\'', '#']) => line.to_owned(),
        Some(_) | None => "...".to_owned(),
    }
}

/// Names a cause that is hard to see in a line with a syntax error.
fn syntax_hint(line: &str) -> &'static str {
    if line.contains(['\u{201c}', '\u{201d}', '\u{2018}', '\u{2019}']) {
        "; replace the typographic quotes by \""
    } else if line.contains(['\u{a0}', '\u{200b}', '\u{feff}']) {
        "; remove the invisible character, such as a no-break space or a byte-order mark"
    } else if line.starts_with("```") {
        "; remove the Markdown fence"
    } else if line.contains('\\') {
        "; write a Windows path in single quotes"
    } else {
        ""
    }
}

/// The ends of serde's messages that ask for a number or a boolean.
const UNQUOTED: [&str; 4] = ["u32", "u64", "usize", "boolean"];

/// The known name that is most similar to an unknown one, if any is similar.
///
/// Messages about unknown names have the form "unknown field `X`, expected one of `A`, `B`".
fn meant(message: &str) -> Option<&str> {
    if !message.contains("unknown ") {
        return None;
    }
    let mut quoted = message.split('`').skip(1).step_by(2);
    let unknown = quoted.next()?.to_lowercase();
    let distance = |known: &str| strsim::damerau_levenshtein(&unknown, known);
    let nearest = quoted.min_by_key(|known| distance(known))?;
    (distance(nearest) <= unknown.len().max(4) / 2).then_some(nearest)
}

impl fmt::Display for TomlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.as_ref().map(|path| path.display());
        match (&self.problem, path) {
            (Problem::Io(error), Some(path)) => write!(f, "cannot read {path}: {error}"),
            (Problem::Io(error), None) => write!(f, "cannot read the configuration: {error}"),
            (Problem::Override { source, message }, _) => write!(f, "{source}: {message}"),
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

impl From<Problem> for TomlError {
    fn from(problem: Problem) -> Self {
        Self {
            path: None,
            problem,
        }
    }
}

impl std::error::Error for TomlError {}
