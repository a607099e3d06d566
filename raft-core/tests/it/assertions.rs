//! Assertions that show the value when they fail.

use std::fmt::Display;

/// Asserts that the text of `value` has these words.
#[track_caller]
pub(crate) fn assert_says(value: impl Display, words: &str) {
    let text = value.to_string();
    assert!(text.contains(words), "{words:?} is not in: {text}");
}
