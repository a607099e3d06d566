//! Parses and checks a cluster's secret. Anybody who can guess it can act as any node, so short
//! secrets, placeholders and file paths are rejected. No error or `Debug` output contains the
//! secret.

use std::fmt;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use raft_core::internal::text::decode_text;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

use super::error::{TlsError, shown_path};
use super::secret_lines;

/// The secrets as they are written, unchecked. There are several during a rotation.
#[derive(Clone, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub(super) struct SecretText(pub(super) String);

/// The minimum length of a secret: 128 bits in hexadecimal digits. Anybody who reaches a port gets
/// a certificate against which to test guesses offline.
pub(super) const CHARACTERS_MIN: usize = 32;
/// Room for dozens of secrets. It ends the reading of a device or of a wrong file.
const BYTES_MAX: usize = 4096;
const MAKE_ONE: &str = "Make one with `head -c 32 /dev/urandom | base64`";
const GIVE_A_PATH: &str = "Give a path as `secret_file`, or to raftctl as --key";

impl SecretText {
    pub(super) fn read(path: &Path) -> Result<Self, TlsError> {
        let mut bytes = Vec::new();
        File::open(path)
            .and_then(|file| file.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
            .map_err(|error| {
                let path = shown_path(path, CHARACTERS_MIN);
                TlsError::Secret(format!("cannot read the secret from {path:?}: {error}"))
            })?;

        let text = decode_text(&bytes).map_err(|error| {
            TlsError::Secret(format!(
                "cannot read the secret from {path:?}: {error}. {MAKE_ONE}"
            ))
        })?;
        Ok(Self(text.to_owned()))
    }

    /// The secrets in their order, at least one. `file` is the source of the text, if that is a
    /// file.
    pub(super) fn secrets(&self, file: Option<&Path>) -> Result<Vec<&str>, TlsError> {
        let place = file.map(|path| format!(" in {path:?}")).unwrap_or_default();
        let describe = |number: usize, fault: &str| match number {
            1 => format!("the secret{place} {fault}"),
            _ => format!("the secret{place} (line {number}) {fault}"),
        };
        let invalid = |number, fault: &str| TlsError::Secret(describe(number, fault));

        if self.0.len() > BYTES_MAX {
            let fault = format!("is longer than {BYTES_MAX} bytes. {MAKE_ONE}");
            return Err(invalid(1, &fault));
        }

        let mut secrets = Vec::new();
        let mut public = Vec::new();
        for line in secret_lines::read(&self.0) {
            if let Some(fault) = line.fault() {
                public.push(describe(line.number, fault));
            } else if let Some(fault) = fault_of(line.text) {
                return Err(invalid(line.number, &fault));
            } else {
                secrets.push(line.text);
            }
        }

        if secrets.is_empty() && public.is_empty() {
            let fault = format!("is empty, or has only comments. {MAKE_ONE}");
            return Err(invalid(1, &fault));
        }
        if secrets.is_empty() {
            let faults = public.join("; ");
            return Err(TlsError::Secret(format!(
                "{faults}. {GIVE_A_PATH}. {MAKE_ONE}"
            )));
        }
        for fault in public {
            tracing::warn!("{fault}. That line grants nothing");
        }
        Ok(secrets)
    }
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
            Ok(Written::One(text)) if !is_written_as_list(&text) => Ok(Self(text)),
            Ok(Written::Several(secrets)) => Ok(Self(secret_lines::of_list(&secrets))),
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
        let error = SecretText(text.into()).secrets(None).unwrap_err();
        error.to_string()
    }

    #[test]
    fn line_ends_white_space_and_a_byte_order_mark_make_no_difference() {
        for (before, after) in [("", "\n"), ("\u{feff}", "\r\n"), ("\n\t", " \n\n")] {
            let text = SecretText(format!("{before}{SECRET}{after}"));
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
    fn a_list_rotates_a_secret_that_begins_with_a_hash() {
        let both = [format!("#{SECRET}"), SECRET.to_owned()];
        let written = serde_json::json!(both);

        let list = SecretText::deserialize(&written).unwrap();

        assert_eq!(list.secrets(None).unwrap(), both);
        let again = SecretText::deserialize(&serde_json::json!(list));
        assert_eq!(again.unwrap(), list);
    }

    #[test]
    fn a_public_text_is_rejected_alone_and_grants_nothing_beside_a_secret() {
        let place = tempfile::tempdir().unwrap();
        let file = place.path().join("the-secret-of-the-cluster-orders");
        std::fs::write(&file, SECRET).unwrap();

        for (public, expected) in [
            (file.to_str().unwrap(), "secret_file"),
            ("${THE_SECRET_OF_THE_CLUSTER_ORDERS}", "placeholder"),
            ("$THE_SECRET_OF_THE_CLUSTER_OF_ORDERS", "placeholder"),
            ("%THE_SECRET_OF_THE_CLUSTER_ORDERS%", "placeholder"),
            ("----------------------------------------", "placeholder"),
        ] {
            for text in [public.to_owned(), format!("{public}\n{public}")] {
                let error = fault(&text);
                assert!(error.contains(expected), "{error}");
            }

            for step in [[public, SECRET], [SECRET, public]] {
                let text = SecretText(step.join("\n"));
                assert_eq!(text.secrets(None).unwrap(), [SECRET]);
            }
        }
    }

    #[test]
    fn a_file_in_a_different_encoding_is_rejected_with_its_line() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, [SECRET.as_bytes(), b"\n# K\xf6ln\n"].concat()).unwrap();

        let error = SecretText::read(file.path()).unwrap_err().to_string();

        assert!(
            error.contains("line 2 is in UTF-16 or a different encoding"),
            "{error}"
        );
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
