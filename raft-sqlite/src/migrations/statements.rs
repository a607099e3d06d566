//! Splits a script into statements, to judge what it does without running it.

use crate::schema::calls;

/// SQLite reads it as a space, and the tokenizer as a part of a word.
pub(super) const BYTE_ORDER_MARK: char = '\u{feff}';

/// Whether `fits` accepts the tokens of every statement, which it gets in lower case. A trigger
/// counts as one statement, of which `fits` gets the part before the first semicolon.
pub(super) fn is_each_statement(sql: &str, fits: impl Fn(&[&str]) -> bool) -> bool {
    let text = normalised(sql);
    let tokens = Vec::from_iter(calls::tokens(&text).map(|(_, token)| token));

    let mut is_in_trigger = false;
    tokens.split(|token| *token == ";").all(|statement| {
        if is_in_trigger {
            is_in_trigger = statement != ["end"];
            return true;
        }
        is_in_trigger = matches!(
            statement,
            ["create", "trigger", ..] | ["create", "temp" | "temporary", "trigger", ..]
        );
        fits(statement)
    })
}

/// Whether the text is empty or ends with a semicolon, apart from comments.
pub(super) fn ends_statement(sql: &str) -> bool {
    let text = normalised(sql);
    let last = calls::tokens(&text).last();
    last.is_none_or(|(_, token)| token == ";")
}

fn normalised(sql: &str) -> String {
    sql.replace(BYTE_ORDER_MARK, "").to_ascii_lowercase()
}
