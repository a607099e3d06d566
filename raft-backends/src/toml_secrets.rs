//! Finds the parts of a TOML document that no error may quote. Errors end up in logs, and serde's
//! messages quote the offending key or value, which may be a password or a token.

use toml::Spanned;
use toml::de::DeValue;

/// Everything below a key that has one of these words is secret. That includes keys, because a
/// token may be written as one.
const WORDS: [&str; 6] = ["access", "password", "s3", "secret", "tls", "token"];

/// A shorter key is quoted, whatever its characters.
const TOKEN_CHARACTERS_MIN: usize = 12;

/// The keys and values in the secret sections of a document.
#[derive(Default)]
pub(crate) struct Secrets {
    keys: Vec<String>,
    strings: Vec<String>,
    positions: Vec<usize>,
}

impl Secrets {
    pub(crate) fn of(key: &str, value: &Spanned<DeValue<'_>>) -> Self {
        let mut secrets = Self::default();
        secrets.add(value, has_secrets(key));
        secrets
    }

    /// The byte offset of each.
    pub(crate) fn positions(&self) -> impl Iterator<Item = usize> {
        self.positions.iter().copied()
    }

    /// Removes the secrets from an error message. It searches by content, because serde reports an
    /// error in a flattened section at the position of its parent.
    pub(crate) fn remove_from(&self, mut message: String) -> String {
        for key in &self.keys {
            message = message.replace(&format!("unknown field `{key}`"), "unknown field");
        }
        for string in &self.strings {
            for quoted in [format!("{string:?}"), format!("`{string}`")] {
                message = message.replace(&quoted, "\"...\"");
            }
        }
        message
    }

    fn add(&mut self, value: &Spanned<DeValue<'_>>, is_secret: bool) {
        if is_secret {
            self.positions.push(value.span().start);
            self.strings
                .extend(value.get_ref().as_str().map(str::to_owned));
        }

        if let DeValue::Array(items) = value.get_ref() {
            for item in items {
                self.add(item, is_secret);
            }
        }
        if let DeValue::Table(table) = value.get_ref() {
            for (key, inner) in table {
                let is_secret = is_secret || may_be_token(key.get_ref());
                if is_secret {
                    self.keys.push(key.get_ref().to_string());
                }
                self.add(inner, is_secret || has_secrets(key.get_ref()));
            }
        }
    }
}

/// A token may be written as a key outside those sections too. The name of a setting has only words
/// in lower case.
fn may_be_token(key: &str) -> bool {
    let is_of_name = |char: char| char.is_ascii_lowercase() || matches!(char, '_' | '-');
    key.len() >= TOKEN_CHARACTERS_MIN && !key.chars().all(is_of_name)
}

fn has_secrets(key: &str) -> bool {
    let key = key.to_lowercase();
    WORDS.iter().any(|word| key.contains(word))
}
