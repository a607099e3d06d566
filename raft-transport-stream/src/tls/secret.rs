//! The text of a cluster's secret, and the rules for it.

use std::fmt;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

use super::error::TlsError;
use super::public_text;

/// The secrets as they are written, unchecked. There are several during a rotation.
#[derive(Clone, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub(super) enum SecretText {
    /// One on each line. A line that begins with `#` is a comment, unless it is the only line.
    Lines(String),
    /// A list has no comments, so it can rotate a secret that begins with `#`.
    List(Vec<String>),
}

/// Anybody who reaches a port gets a certificate against which to test guesses. This is 128 bits in hexadecimal digits.
const CHARACTERS_MIN: usize = 32;
/// Room for dozens of secrets. It ends the reading of a device or of a wrong file.
const BYTES_MAX: usize = 4096;
const MAKE_ONE: &str = "Make one with `head -c 32 /dev/urandom | base64`";
const ROTATE_AWAY: &str = "If the cluster runs on that text already, rotate the secret with three rolling restarts: \
     [\"TEXT\", \"NEW\"], then [\"NEW\", \"TEXT\"], then only \"NEW\". In a file, write one on each line";

impl SecretText {
    pub(super) fn read(path: &Path) -> Result<Self, TlsError> {
        let mut bytes = Vec::new();
        File::open(path)
            .and_then(|file| file.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
            .map_err(|error| unreadable(path, &error))?;

        Ok(Self::Lines(String::from_utf8_lossy(&bytes).into_owned()))
    }

    /// The secrets in their order, at least one. `file` is the source of the text, if that is a file.
    pub(super) fn secrets(&self, file: Option<&Path>) -> Result<Vec<&str>, TlsError> {
        let place = file.map(|path| format!(" in {path:?}")).unwrap_or_default();
        let describe = |number: usize, fault: &str| match number {
            1 => format!("the secret{place} {fault}"),
            _ => format!("the secret{place} (line {number}) {fault}"),
        };
        let invalid = |number, fault: &str| TlsError::Secret(describe(number, fault));

        if self.parts().iter().map(String::len).sum::<usize>() > BYTES_MAX {
            let fault = format!("is longer than {BYTES_MAX} bytes. {MAKE_ONE}");
            return Err(invalid(1, &fault));
        }

        let mut secrets = Vec::new();
        let mut public = Vec::new();
        for (number, secret) in self.lines() {
            if let Some(fault) = fault_of(secret) {
                return Err(invalid(number, &fault));
            }
            public.extend(public_text::fault_of(secret).map(|fault| describe(number, fault)));
            secrets.push(secret);
        }

        if secrets.is_empty() {
            let fault = format!("is empty, or has only comments. {MAKE_ONE}");
            return Err(invalid(1, &fault));
        }
        // Beside a real secret, a public text is a step of the rotation away from it.
        if public.len() == secrets.len() {
            let faults = public.join("; ");
            return Err(TlsError::Secret(format!(
                "{faults}. {MAKE_ONE}. {ROTATE_AWAY}"
            )));
        }
        for fault in public {
            tracing::warn!(
                "{fault}. Anybody who knows that text can act as any node: finish the rotation, and remove it"
            );
        }
        Ok(secrets)
    }

    fn parts(&self) -> &[String] {
        match self {
            Self::Lines(text) => std::slice::from_ref(text),
            Self::List(entries) => entries,
        }
    }

    /// The lines that are neither empty nor comments, with their numbers.
    fn lines(&self) -> Vec<(usize, &str)> {
        let all = self.parts().iter().flat_map(|part| part.split('\n'));
        let mut lines: Vec<_> = (1..)
            .zip(all.map(trimmed))
            .filter(|(_, line)| !line.is_empty())
            .collect();

        // A random secret may begin with `#` too.
        if matches!(self, Self::List(_)) || lines.len() == 1 {
            return lines;
        }

        for (line, comment) in lines.extract_if(.., |(_, line)| line.starts_with('#')) {
            if fault_of(comment).is_none() {
                tracing::info!(
                    line,
                    "ignored a comment that may be a secret; to rotate a secret that begins with #, write a list as the key `secret`"
                );
            }
        }
        lines
    }

    /// Equal to the text with the same meaning, if there is one.
    fn of_list(entries: Vec<String>) -> Self {
        let text = entries.join("\n");
        if text.lines().any(|line| trimmed(line).starts_with('#')) {
            Self::List(entries)
        } else {
            Self::Lines(text)
        }
    }
}

fn trimmed(line: &str) -> &str {
    line.trim_start_matches('\u{feff}').trim()
}

fn fault_of(secret: &str) -> Option<String> {
    if secret.starts_with("-----BEGIN") {
        return Some(
            "is a key or a certificate in PEM. A private key needs its certificate too".into(),
        );
    }
    // Otherwise a remark in the file would be a secret that others can guess.
    if !secret.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Some(format!(
            "has a space, or a character that is not ASCII: write one secret on each line, in UTF-8, and a comment on \
             a line of its own that begins with #. {MAKE_ONE}"
        ));
    }

    let length = secret.len();
    (length < CHARACTERS_MIN).then(|| {
        format!("is too short: it has {length} characters, and needs {CHARACTERS_MIN}. {MAKE_ONE}")
    })
}

fn unreadable(path: &Path, error: &io::Error) -> TlsError {
    // The secret itself may have been given in place of its file. Only a part that exists, or is too short, cannot be one.
    let existing = path.ancestors().find(|part| part.exists());
    let existing = existing.unwrap_or(Path::new(""));
    let missing = path.as_os_str().len() - existing.as_os_str().len();

    TlsError::Secret(if missing < CHARACTERS_MIN {
        format!("cannot read the secret from {path:?}: {error}")
    } else {
        format!(
            "cannot read the secret from {:?}: {error}. The rest of its path is not shown, because it may be a secret: give the \
             path of a file",
            existing.join("...")
        )
    })
}

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

/// Reads a string, or a list of them. The usual error for a value of the wrong type would quote it.
impl<'de> Deserialize<'de> for SecretText {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Written {
            One(String),
            Several(Vec<String>),
        }

        match Written::deserialize(from) {
            // An environment variable is read as a list only after it has failed as a string.
            Ok(Written::One(text)) if !is_written_as_list(&text) => Ok(Self::Lines(text)),
            Ok(Written::Several(secrets)) => Ok(Self::of_list(secrets)),
            Ok(Written::One(_)) | Err(_) => Err(D::Error::custom(
                "the secret must be a string, or a list of strings: put each in quotes",
            )),
        }
    }
}

fn is_written_as_list(text: &str) -> bool {
    let text = text.trim();
    text.starts_with('[') && text.ends_with(']')
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "0123456789abcdef0123456789abcdef";

    fn fault(text: &str) -> String {
        let error = SecretText::Lines(text.into()).secrets(None).unwrap_err();
        error.to_string()
    }

    #[test]
    fn line_ends_white_space_and_a_byte_order_mark_make_no_difference() {
        for (before, after) in [("", "\n"), ("\u{feff}", "\r\n"), ("\n\t", " \n\n")] {
            let text = SecretText::Lines(format!("{before}{SECRET}{after}"));
            assert_eq!(text.secrets(None).unwrap(), [SECRET]);
        }
    }

    #[test]
    fn an_unfit_secret_is_rejected_with_the_command_that_makes_one_and_is_not_shown() {
        let short = SECRET.strip_suffix('f').unwrap();
        for (text, expected) in [
            (short.to_owned(), "has 31 characters, and needs 32"),
            (format!("{SECRET}\n{short}"), "(line 2) is too short"),
            (" \n".to_owned(), "is empty"),
            (
                format!("The secret of the cluster in production\n{SECRET}"),
                "a line of its own that begins with #",
            ),
            (format!("{SECRET} # production"), "a line of its own"),
            (format!("# production\n#{SECRET}"), "has only comments"),
            (SECRET.replace("", "\0"), "in UTF-8"),
            (SECRET.repeat(200), "longer than 4096 bytes"),
        ] {
            let error = fault(&text);
            assert!(error.contains(expected), "{error}");
            assert!(error.contains("/dev/urandom"), "{error}");
            assert!(!error.contains("0123"), "{error}");
        }
    }

    #[test]
    fn a_line_that_begins_with_a_hash_is_a_comment_unless_it_is_the_only_one() {
        let hashed = format!("#{SECRET}");
        for (text, expected) in [
            (format!("{SECRET}\n{hashed}\n"), SECRET),
            (format!("\u{feff}{hashed}\r\n{SECRET}\r\n"), SECRET),
            (format!("# Für Produktion\n{SECRET}\n  {hashed}"), SECRET),
            (format!("\n{hashed}\n\n"), &hashed),
        ] {
            assert_eq!(SecretText::Lines(text).secrets(None).unwrap(), [expected]);
        }
    }

    #[test]
    fn a_list_rotates_a_secret_that_begins_with_a_hash() {
        let both = [format!("#{SECRET}"), SECRET.to_owned()];
        let written = serde_json::json!(both);

        let list = SecretText::deserialize(&written).unwrap();

        assert_eq!(list.secrets(None).unwrap(), both);
        assert_eq!(serde_json::json!(list), written);
    }

    #[test]
    fn a_public_text_is_rejected_unless_a_rotation_leads_away_from_it() {
        let place = tempfile::tempdir().unwrap();
        let file = place.path().join("the-secret-of-the-cluster-orders");
        std::fs::write(&file, SECRET).unwrap();

        for (public, expected) in [
            (file.to_str().unwrap(), "secret_file"),
            ("${THE_SECRET_OF_THE_CLUSTER_ORDERS}", "placeholder"),
        ] {
            for text in [public.to_owned(), format!("{public}\n{public}")] {
                let error = fault(&text);
                assert!(error.contains(expected), "{error}");
                assert!(error.contains("rolling restarts"), "{error}");
            }

            for step in [[public, SECRET], [SECRET, public]] {
                let text = SecretText::Lines(step.join("\n"));
                assert_eq!(text.secrets(None).unwrap(), step);
            }
        }
    }

    #[test]
    fn a_private_key_is_not_taken_for_a_secret() {
        let error = fault(&format!("-----BEGIN PRIVATE KEY-----\n{SECRET}"));
        assert!(error.contains("needs its certificate"), "{error}");
    }

    #[test]
    fn a_missing_file_is_named_unless_its_path_looks_like_a_secret() {
        let place = tempfile::tempdir().unwrap();
        let error = |name| {
            SecretText::read(&place.path().join(name))
                .unwrap_err()
                .to_string()
        };

        assert!(error("run/secrets/orders").contains("run/secrets/orders"));
        for secret in [
            SECRET,
            "0123456789abcdef01234/6789abcdef0123456789a=",
            "[\"0123456789abcdef0123456789abcdef\", \"\"]",
            "0123456789abcdef!0123456789abcdef\n# a comment",
        ] {
            assert!(!error(secret).contains("0123"), "{secret}");
        }
    }
}
