//! Extracts the up section from a script that has both directions in one file, as those of goose,
//! dbmate and sql-migrate do.
//!
//! Running a down section would destroy data, and skipping real statements would lose them. So a
//! comment that may or may not be a marker makes the script fail, unless the rest of the script
//! settles it.

use super::statements::{BYTE_ORDER_MARK, ends_statement, is_each_statement};
use crate::schema::calls;

/// The words that make a heading of a comment in which they stand beside its direction.
const HEADING_WORDS: [&str; 6] = [
    "migrate",
    "migration",
    "migrations",
    "script",
    "section",
    "sql",
];

/// The part of a script that migrates up.
pub(super) struct Up {
    /// Whether each line of the script belongs to it.
    pub(super) has_line: Vec<bool>,
    pub(super) sql: String,
    /// The reason why it must not run.
    pub(super) flaw: Option<String>,
    /// Whether a comment may or may not be a marker, so that `has_line` is only a guess.
    pub(super) is_unclear: bool,
}

/// A comment that has a direction.
#[derive(Clone, Copy)]
struct Marker {
    kind: Kind,
    is_down: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// It begins a section.
    Tool,
    /// It may be a tool's marker with a remark, or a sentence that begins like one. Or its direction
    /// is only a part of a word, as in `-- migrate:downgrade`.
    Unclear,
    /// A mere `-- Up` or `-- Down`.
    Plain,
    /// A different heading with one of those words, such as `-- Down: drop it`, `-- Down script` or
    /// `-- Migration Down`.
    Labelled,
    /// Any other comment whose first word is `up` or `down`.
    Prose,
}

/// The parser's state, which decides what the next marker means.
#[derive(Default)]
struct Reading {
    /// Whether no statement of the script can undo a different one.
    only_adds: bool,
    is_in_down: bool,
    /// Whether the script begins with `-- Up`. Only then is `-- Down` a marker. `None` until the
    /// first marker.
    has_plain_markers: Option<bool>,
    /// The first comment that may have begun an up section, or the last marker of a tool that has.
    up: Option<Kind>,
}

impl Reading {
    /// Processes a marker between the up sections so far (`sql`) and the `rest` of the script.
    /// Returns `false` if it is unclear whether the marker begins a section, because either guess
    /// could lose data.
    fn follow(&mut self, marker: Marker, sql: &str, rest: &str) -> bool {
        match (marker.kind, marker.is_down) {
            (Kind::Tool, is_down) => {
                self.has_plain_markers.get_or_insert(false);
                if !is_down {
                    self.up = Some(marker.kind);
                }
                self.is_in_down = is_down;
            }
            (Kind::Plain, false) => {
                let is_first = compact(sql).trim_matches('-').is_empty();
                let is_marker = is_first || (is_preamble(sql) && !self.only_adds);
                self.has_plain_markers.get_or_insert(is_marker);
                self.up = self.up.or(is_marker.then_some(marker.kind));
            }
            (Kind::Labelled | Kind::Prose, false) => {
                self.up = self.up.or(is_preamble(sql).then_some(marker.kind));
            }
            (Kind::Plain, true) if self.has_plain_markers == Some(true) => self.is_in_down = true,
            (Kind::Plain | Kind::Labelled | Kind::Prose, true) => {
                let may_end_up = match (self.up, marker.kind) {
                    (Some(_), Kind::Plain) => true,
                    // A tool takes only its own markers, and two sentences are not a pair of them.
                    (None | Some(Kind::Tool), _) | (Some(Kind::Prose), Kind::Prose) => false,
                    (Some(_), _) => true,
                };
                // Above the first statement, `-- Down: not supported` is a part of the title.
                let is_title = marker.kind != Kind::Plain && is_preamble(sql);
                let is_before_statement = !is_title && ends_statement(sql) && has_code(rest);
                let is_harmless =
                    || self.only_adds || (marker.kind == Kind::Prose && keeps_additions(sql, rest));
                let may_begin_down = || !is_harmless() && !has_down_marker(rest);
                return self.is_in_down || !(may_end_up && is_before_statement && may_begin_down());
            }
            (Kind::Unclear, is_down) => return is_down == self.is_in_down || !has_code(rest),
        }
        true
    }
}

pub(super) fn up(script: &str) -> Up {
    let mut up = Up {
        has_line: Vec::new(),
        sql: String::new(),
        flaw: None,
        is_unclear: false,
    };
    let mut reading = Reading {
        only_adds: only_adds(script),
        ..Reading::default()
    };
    let mut rest = script;

    for (number, line) in (1..).zip(script.split_inclusive('\n')) {
        rest = &rest[line.len()..];

        if let Some(marker) = marker(line)
            && (reading.is_in_down || ends_between_tokens(&up.sql))
            && !reading.follow(marker, &up.sql, rest)
        {
            up.is_unclear = true;
            up.flaw.get_or_insert_with(|| {
                format!(
                    "its line {number} may or may not begin a section: reword the comment, or if the lines below it undo the \
                     script, write only a marker there, such as `-- migrate:down`"
                )
            });
        }

        up.has_line.push(!reading.is_in_down);
        if reading.is_in_down {
            continue;
        }

        up.sql += line;
        if line.contains('\0') {
            up.flaw.get_or_insert_with(|| {
                format!(
                    "its line {number} has a NUL character, at which SQLite would stop: remove it, and save the file as UTF-8"
                )
            });
        }
    }
    up
}

/// Whether goose would replace the names of environment variables in the script.
pub(super) fn uses_environment(script: &str) -> bool {
    script
        .lines()
        .any(|line| compact(line) == "--+gooseenvsubon")
}

/// The line in lower case, and without spaces.
pub(super) fn compact(line: &str) -> String {
    line.chars()
        .filter(|character| !is_space(*character))
        .map(|character| character.to_ascii_lowercase())
        .collect()
}

fn marker(line: &str) -> Option<Marker> {
    let comment = line.trim_matches(is_space).strip_prefix("--")?;
    let comment = comment.to_ascii_lowercase();

    let after = |first, second| {
        let rest = comment.trim_start().strip_prefix(first)?;
        rest.trim_start().strip_prefix(second)
    };
    let of_tool = after("+", "goose").or_else(|| after("+", "migrate"));
    let Some(rest) = of_tool.or_else(|| after("migrate", ":")) else {
        let words = words(&comment);
        let (kind, direction) = match words.as_slice() {
            [direction] | [direction, "migration"] => (Kind::Plain, *direction),
            [direction @ ("up" | "down"), word, ..] | [word, direction, ..]
                if HEADING_WORDS.contains(word) =>
            {
                (Kind::Labelled, *direction)
            }
            [direction, ..] if is_label(&comment, direction) => (Kind::Labelled, *direction),
            words => (Kind::Prose, *words.first()?),
        };
        let is_down = direction == "down";
        return (is_down || direction == "up").then_some(Marker { kind, is_down });
    };

    let direction = *words(rest).first()?;
    let remark = rest.trim_start().strip_prefix(direction)?.trim();
    let is_down = match direction.split('_').next()? {
        "up" | "upgrade" => false,
        "down" | "downgrade" => true,
        _ => return None,
    };

    // No sentence begins with a plus, or as dbmate spells its markers. Its options look like
    // `transaction:false`.
    let is_dbmate = of_tool.is_none();
    let is_exact = !is_dbmate || line.contains(&format!("migrate:{direction} "));
    let is_aside = remark.starts_with('(') && remark.ends_with(')');
    let has_only_options = remark
        .split_whitespace()
        .all(|part| part.trim_end_matches(':').contains(':') || words(part).is_empty());

    let is_whole_word = matches!(direction, "up" | "down");
    let kind = if is_whole_word && (is_exact || is_aside || has_only_options) {
        Kind::Tool
    } else {
        Kind::Unclear
    };
    Some(Marker { kind, is_down })
}

/// Whether punctuation separates the direction from a remark.
fn is_label(comment: &str, direction: &str) -> bool {
    let Some((_, remark)) = comment.split_once(direction) else {
        return false;
    };
    let is_joined = remark.starts_with('-');
    let remark = remark.trim_start();

    match remark.strip_prefix('-') {
        // `Down-sample` has a hyphen, and `Down -1` a minus sign.
        Some(rest) if is_joined => !rest.starts_with(char::is_alphanumeric),
        Some(rest) => !rest.starts_with(char::is_numeric),
        None => remark.starts_with([':', '(', '–', '—']),
    }
}

fn has_down_marker(text: &str) -> bool {
    let mut markers = text.lines().filter_map(marker);
    markers.any(|marker| marker.is_down && !matches!(marker.kind, Kind::Labelled | Kind::Prose))
}

fn words(text: &str) -> Vec<&str> {
    text.split(|character: char| !character.is_alphanumeric() && character != '_')
        .filter(|word| !word.is_empty())
        .collect()
}

/// Whether the next line is neither in a literal nor in a block comment.
fn ends_between_tokens(sql: &str) -> bool {
    let continued = format!("{sql};");
    calls::tokens(&continued).last() == Some((sql.len(), ";"))
}

fn has_code(sql: &str) -> bool {
    !is_each_statement(sql, |statement| statement.is_empty())
}

/// Whether the text has only comments, such as a title, and statements that prepare for the script.
fn is_preamble(sql: &str) -> bool {
    is_each_statement(sql, |statement| {
        matches!(statement, [] | ["pragma" | "begin", ..])
    })
}

/// Whether the first part of a script only adds, and the `rest` drops and deletes nothing.
fn keeps_additions(first: &str, rest: &str) -> bool {
    let removes_nothing = is_each_statement(rest, |statement| match statement {
        // A foreign key or a trigger may have these words.
        ["create", ..] | ["alter", "table", _, "add", ..] => true,
        _ => !statement.contains(&"drop") && !statement.contains(&"delete"),
    });
    only_adds(first) && removes_nothing
}

fn only_adds(sql: &str) -> bool {
    is_each_statement(sql, |statement| match statement {
        []
        | [
            "create" | "select" | "pragma" | "begin" | "commit" | "end",
            ..,
        ]
        | ["alter", "table", _, "add", ..] => true,
        ["insert", "into", rest @ ..] | ["insert", "or", "ignore", rest @ ..] => {
            !rest.contains(&"update")
        }
        _ => false,
    })
}

fn is_space(character: char) -> bool {
    character.is_whitespace() || character == BYTE_ORDER_MARK
}
