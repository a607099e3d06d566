//! Recognizes SQLite's schema errors, such as "no such table", in the result of a command. They
//! have no error codes, so this matches their text.

use std::fmt::Display;

use raft_core::codec;
use serde::Serialize;

use crate::schema::facts::{Fact, Kind};

/// One schema error.
pub(super) struct Complaint<'a> {
    pattern: &'static Pattern,
    /// The text that contains it.
    pub(super) line: &'a str,
    /// The part of that after the pattern, which begins with a name.
    rest: &'a str,
}

struct Pattern {
    text: &'static str,
    kind: Kind,
    /// Whether the SQL expects that the fact holds. Otherwise it expects that a column does not
    /// exist.
    expects: bool,
    names_table: bool,
}

const PATTERNS: [Pattern; 16] = [
    Pattern::missing("no such table: ", Kind::Object),
    Pattern::missing("no such view: ", Kind::Object),
    Pattern::missing("no such index: ", Kind::Object),
    Pattern::missing("no such trigger: ", Kind::Object),
    Pattern::missing("no such column: ", Kind::Column),
    Pattern::missing("Invalid column name: ", Kind::Column),
    Pattern::missing("cannot join using column ", Kind::Column),
    Pattern::missing(" has no column named ", Kind::Column).with_table(),
    Pattern::missing("cannot modify ", Kind::Writable),
    Pattern::missing("cannot INSERT into generated column ", Kind::Writable),
    Pattern::missing("cannot UPDATE generated column ", Kind::Writable),
    Pattern::missing("Invalid column index: ", Kind::Position),
    Pattern::missing(" columns but ", Kind::Width).with_table(),
    Pattern::missing("ON CONFLICT clause does not match ", Kind::UniqueKey),
    Pattern::surplus("ambiguous column name: "),
    Pattern::surplus(NOT_NULL).with_table(),
];

const NOT_NULL: &str = "NOT NULL constraint failed: ";

/// All text of a result that may contain an error. A command may put one into its response, whose
/// encoding contains strings verbatim.
pub(super) fn text_of(result: &Result<impl Serialize, impl Display>, last_error: &str) -> String {
    let text = match result {
        Ok(response) => {
            let bytes = codec::encode("response", response).unwrap_or_default();
            String::from_utf8_lossy(&bytes).into_owned()
        }
        Err(error) => error.to_string(),
    };

    if text.contains(last_error) {
        return text;
    }
    format!("{text}\n{last_error}")
}

pub(super) fn find(text: &str) -> Vec<Complaint<'_>> {
    let mut complaints = Vec::new();

    for pattern in PATTERNS
        .iter()
        .filter(|pattern| text.contains(pattern.text))
    {
        for line in text.split(char::is_control) {
            let found = line.split(pattern.text).skip(1);
            complaints.extend(found.map(|rest| Complaint {
                pattern,
                line,
                rest,
            }));
        }
    }
    complaints
}

impl Pattern {
    const fn missing(text: &'static str, kind: Kind) -> Self {
        Self {
            text,
            kind,
            expects: true,
            names_table: false,
        }
    }

    const fn surplus(text: &'static str) -> Self {
        Self {
            expects: false,
            ..Self::missing(text, Kind::Column)
        }
    }

    const fn with_table(self) -> Self {
        Self {
            names_table: true,
            ..self
        }
    }
}

impl Complaint<'_> {
    /// Whether the SQL expects that the fact holds, or that it does not.
    pub(super) fn expects(&self) -> bool {
        self.pattern.expects
    }

    /// A command also gets this error if it stores a null on purpose.
    pub(super) fn is_of_null(&self) -> bool {
        self.pattern.text == NOT_NULL
    }

    /// Whether the error fits the fact. Some errors do not name their table or their key, so
    /// several facts may fit.
    pub(super) fn may_concern(&self, fact: &Fact) -> bool {
        let has_table = || {
            let line = self.line.to_ascii_lowercase();
            let mut places = line.match_indices(&fact.table);
            places.any(|(at, _)| is_whole_word(line.as_bytes(), at, fact.table.len()))
        };

        fact.kind == self.pattern.kind
            && (fact.kind == Kind::UniqueKey || self.names(&fact.name))
            && (!self.pattern.names_table || has_table())
    }

    /// Whether it is about this name, which may follow quotes and qualifiers.
    pub(super) fn names(&self, name: &str) -> bool {
        let mut rest = self.rest.trim_start_matches('"');

        loop {
            let start = rest.get(..name.len()).unwrap_or_default();
            if start.eq_ignore_ascii_case(name) && is_whole_word(rest.as_bytes(), 0, name.len()) {
                // In `orders.item`, the table is not the subject.
                let next = rest.as_bytes().get(name.len()..).unwrap_or_default();
                if !matches!(next, [b'.', byte, ..] if is_in_word(*byte)) {
                    return true;
                }
            }

            match rest.split_once('.') {
                Some((qualifier, tail)) if !qualifier.contains(' ') => rest = tail,
                _ => return false,
            }
        }
    }

    /// A word that the text of the failed statement must contain.
    pub(super) fn word_of_statement<'a>(&self, fact: &'a Fact) -> &'a str {
        match fact.kind {
            Kind::UniqueKey => "conflict",
            Kind::Position => "select",
            Kind::Width => &fact.table,
            Kind::Column if self.is_of_null() => &fact.table,
            Kind::Object | Kind::Column | Kind::Writable => &fact.name,
        }
    }
}

/// Whether `length` bytes from `at` are not just a part of a name.
pub(super) fn is_whole_word(text: &[u8], at: usize, length: usize) -> bool {
    let before = at.checked_sub(1).and_then(|at| text.get(at));
    let after = text.get(at + length);
    !before.into_iter().chain(after).copied().any(is_in_word)
}

fn is_in_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}
