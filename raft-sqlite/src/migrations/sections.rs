//! Reads the scripts that keep both directions in one file, as those of goose, dbmate and sql-migrate do.

use crate::schema::calls;

const BYTE_ORDER_MARK: char = '\u{feff}';

/// The part of a script that migrates up.
pub(super) struct Up {
    /// Whether each line of the script belongs to it.
    pub(super) has_line: Vec<bool>,
    pub(super) sql: String,
    /// The reason why it must not run.
    pub(super) flaw: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Marker {
    /// It begins a section.
    Tool { is_down: bool },
    /// It may be a marker with a remark, or a sentence that begins like one. Either guess could lose data.
    Unclear { is_down: bool },
    /// A mere `-- Up` or `-- Down`.
    Plain { is_down: bool },
}

pub(super) fn up(script: &str) -> Up {
    let mut up = Up {
        has_line: Vec::new(),
        sql: String::new(),
        flaw: None,
    };
    let mut is_in_down = false;
    // Whether the script begins with `-- Up`. Only then is `-- Down` a marker. `None` until the first marker.
    let mut has_plain_markers = None;

    for (number, line) in (1..).zip(script.split_inclusive('\n')) {
        match marker(line).filter(|_| is_in_down || ends_between_tokens(&up.sql)) {
            Some(Marker::Tool { is_down }) => {
                has_plain_markers.get_or_insert(false);
                is_in_down = is_down;
            }
            Some(Marker::Plain { is_down: false }) => {
                has_plain_markers.get_or_insert_with(|| is_preamble(&up.sql));
            }
            Some(Marker::Plain { is_down: true }) => is_in_down |= has_plain_markers == Some(true),
            Some(Marker::Unclear { is_down }) if is_down != is_in_down => {
                up.flaw.get_or_insert_with(|| {
                    format!(
                        "its line {number} may or may not begin a section: write only the marker there, such as `-- migrate:down`, \
                         or reword the comment"
                    )
                });
            }
            Some(Marker::Unclear { .. }) | None => {} // It stays in the current section.
        }

        up.has_line.push(!is_in_down);
        if is_in_down {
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
        return match words(&comment).as_slice() {
            ["up"] | ["up", "migration"] => Some(Marker::Plain { is_down: false }),
            ["down"] | ["down", "migration"] => Some(Marker::Plain { is_down: true }),
            _ => None,
        };
    };

    let direction = *words(rest).first()?;
    let remark = rest.trim_start().strip_prefix(direction)?;
    let is_down = match direction {
        "up" => false,
        "down" => true,
        "upgrade" => return Some(Marker::Unclear { is_down: false }),
        "downgrade" => return Some(Marker::Unclear { is_down: true }),
        _ => return None,
    };

    // No sentence begins with a plus, or as dbmate spells its markers. Its options look like `transaction:false`.
    let is_dbmate = line.contains(&format!("migrate:{direction} "));
    let has_only_options = remark
        .split_whitespace()
        .all(|part| part.trim_end_matches(':').contains(':') || words(part).is_empty());
    Some(match of_tool.is_some() || is_dbmate || has_only_options {
        true => Marker::Tool { is_down },
        false => Marker::Unclear { is_down },
    })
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

/// Whether the text has only comments, such as a title, and statements that prepare for the script.
fn is_preamble(sql: &str) -> bool {
    let text = sql.replace(BYTE_ORDER_MARK, "").to_ascii_lowercase();
    let tokens = Vec::from_iter(calls::tokens(&text).map(|(_, token)| token));

    let mut statements = tokens.split(|token| *token == ";");
    statements.all(|statement| matches!(statement, [] | ["pragma" | "begin", ..]))
}

fn is_space(character: char) -> bool {
    character.is_whitespace() || character == BYTE_ORDER_MARK
}
