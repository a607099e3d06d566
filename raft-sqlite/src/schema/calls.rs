//! A small SQL tokenizer that finds the function calls in a schema's definitions. SQLite has no
//! pragma that lists them.

use std::iter;

/// A name that is followed by parentheses.
pub(crate) struct Call<'a> {
    /// In lower case, and without quotes.
    pub(crate) name: String,
    /// From the name to the closing parenthesis.
    pub(crate) text: &'a str,
    /// The number of parentheses around the call.
    pub(crate) depth: usize,
    /// Whether the call is within `AS (..)`, as that of a generated column is.
    pub(crate) is_generated: bool,
    /// Whether the call follows a `WHERE`, as that of a partial index does.
    pub(crate) is_in_condition: bool,
}

/// The calls in a valid statement. A table with a list of columns, and a type with a size, look
/// like calls too.
pub(crate) fn find(statement: &str) -> Vec<Call<'_>> {
    let mut calls = Vec::new();
    // The offset and the text of the token before each open parenthesis.
    let mut open: Vec<(usize, &str)> = Vec::new();
    let mut previous = (0, "");
    let mut before_name = "";
    let mut is_in_condition = false;

    for (offset, token) in tokens(statement) {
        if token == "(" {
            let is_type = before_name.eq_ignore_ascii_case("as");
            open.push(if is_type { (offset, "") } else { previous });
        } else if token == ")"
            && let Some((start, name)) = open.pop()
        {
            calls.push(Call {
                name: name.trim_matches(['"', '`', '[', ']']).to_ascii_lowercase(),
                text: statement.get(start..=offset).unwrap_or_default(),
                depth: open.len(),
                is_generated: open.iter().any(|(_, name)| name.eq_ignore_ascii_case("as")),
                is_in_condition,
            });
        }

        is_in_condition |= token.eq_ignore_ascii_case("where");
        before_name = previous.1;
        previous = (offset, token);
    }
    calls
}

/// The tokens with their offsets, without spaces and comments. A doubled quote ends one token and
/// begins the next.
pub(crate) fn tokens(statement: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut rest = statement;

    iter::from_fn(move || {
        let offset = statement.len() - rest.len();
        let (token, tail) = rest.split_at(token_bytes(rest)?);
        rest = tail;
        Some((offset, token))
    })
    .filter(|(_, token)| {
        !(token.trim_ascii().is_empty() || token.starts_with("--") || token.starts_with("/*"))
    })
}

fn token_bytes(text: &str) -> Option<usize> {
    const DELIMITERS: [(&str, &str); 6] = [
        ("'", "'"),
        ("\"", "\""),
        ("`", "`"),
        ("[", "]"),
        ("--", "\n"),
        ("/*", "*/"),
    ];

    for (start, end) in DELIMITERS {
        if let Some(inside) = text.strip_prefix(start) {
            let tail = inside.split_once(end).map_or("", |(_, tail)| tail);
            return Some(text.len() - tail.len());
        }
    }

    let word_bytes = text
        .bytes()
        .take_while(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..))
        .count();
    (!text.is_empty()).then_some(word_bytes.max(1))
}
