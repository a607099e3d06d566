//! Assertions that show the value when they fail.

use std::fmt::Display;

/// Asserts that the text of `value` has these words.
#[track_caller]
pub fn assert_says(value: impl Display, words: &str) {
    let text = value.to_string();
    assert!(text.contains(words), "{words:?} is not in: {text}");
}

/// Asserts that a value matches a pattern.
#[macro_export]
macro_rules! assert_matches {
    ($value:expr, $pattern:pat $(if $guard:expr)? $(,)?) => {{
        let value = &$value;
        let pattern = stringify!($pattern $(if $guard)?);
        assert!(matches!(*value, $pattern $(if $guard)?), "{value:?} is not {pattern}");
    }};
}
