//! The checksum of a script's text, by which an edit or a renumbering is recognized.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

/// A suffix for a script that older releases have [misread](super::misreading). It shows that this
/// run has read the script correctly.
const CORRECTED: char = '+';

/// A checksum as the log and the history store it. Two are equal if their texts are, whichever
/// release has read those.
#[derive(Clone, Debug, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Checksum(pub(super) String);

impl Checksum {
    pub(super) fn of(text: &str, is_corrected: bool) -> Self {
        // Git may change the line ends of a checkout, which is not an edit.
        let hash = xxh3_128(text.replace("\r\n", "\n").as_bytes());

        let mut stored = format!("{hash:032x}");
        stored.extend(is_corrected.then_some(CORRECTED));
        Self(stored)
    }

    pub(super) fn digits(&self) -> &str {
        self.0.trim_end_matches(CORRECTED)
    }

    pub(super) fn is_corrected(&self) -> bool {
        self.0.ends_with(CORRECTED)
    }
}

impl PartialEq for Checksum {
    fn eq(&self, other: &Self) -> bool {
        self.digits() == other.digits()
    }
}

#[cfg(test)]
mod tests {
    use super::super::Script;
    use super::*;

    #[test]
    fn the_stored_form_has_a_sign_only_if_the_script_was_misread() {
        for (text, sign) in [
            ("A;\n-- migrate:down\nB;", ""),
            ("A;\n-- Migrate: downloads\nB;", "+"),
        ] {
            let expected = format!("{:032x}{sign}", xxh3_128(text.as_bytes()));
            assert_eq!(Script::new(1, "1_a", text).checksum.0, expected);
        }
    }
}
