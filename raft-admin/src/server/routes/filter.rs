//! The filters for a list of groups that the admin API applies itself, because the host's own query
//! does not support them.

use axum::http::Uri;
use unicode_normalization::UnicodeNormalization as _;

use super::parameters::value;
use crate::api::{GroupReport, Problem};

pub(super) const TEXT: &str = "text";
pub(super) const BEHIND_ON: &str = "behind_on";

pub(super) struct Filter {
    /// A part of the label, after [`folded`].
    text: String,
    /// A member that the leader must report as behind.
    behind_on: Option<u64>,
}

impl Filter {
    pub(super) fn of(uri: &Uri) -> Result<Self, Problem> {
        let text = value::<String>(uri, TEXT, "a text")?.unwrap_or_default();
        Ok(Self {
            text: folded(&text),
            behind_on: value(uri, BEHIND_ON, "the id of a host")?,
        })
    }

    pub(super) fn admits_all(&self) -> bool {
        self.text.is_empty() && self.behind_on.is_none()
    }

    pub(super) fn admits(&self, group: &GroupReport) -> bool {
        self.behind_on.is_none_or(|id| group.behind.contains(&id))
            && (self.text.is_empty() || folded(&group.label).contains(&self.text))
    }
}

/// Rewrites a path to the closest query that a host of 0.1.8 understands.
pub(super) fn for_previous_release(path: &str) -> String {
    path.replace(&format!("&{TEXT}="), "&label=")
        .replace(&format!("&{BEHIND_ON}="), "&behind=true&member=")
}

/// The text in lower case, and without accents.
fn folded(text: &str) -> String {
    let mut folded = String::with_capacity(text.len());
    for char in text.nfkd().flat_map(char::to_lowercase) {
        match char {
            // Drop only Latin accents. In other scripts, combining marks may be vowels.
            '\u{300}'..='\u{36f}' => {}
            // Unicode does not decompose these.
            'đ' => folded.push('d'),
            'ħ' => folded.push('h'),
            'ı' => folded.push('i'),
            'ł' => folded.push('l'),
            'ø' => folded.push('o'),
            'ς' => folded.push('σ'),
            'ß' => folded.push_str("ss"),
            other => folded.push(other),
        }
    }
    folded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn case_and_accents_are_ignored() {
        for (label, typed) in [
            ("Acme-Europe", "acme-europe"),
            ("ZÜRICH", "zu\u{308}rich"),
            ("Łódź", "lodz"),
            ("Straße", "STRASSE"),
            ("İzmir", "izmir"),
            ("ΟΔΌΣ", "οδος"),
        ] {
            assert_eq!(folded(label), folded(typed));
        }
        assert_ne!(folded("कुल"), folded("कल"));
    }

    #[test]
    fn the_previous_release_gets_only_parameters_that_it_knows() {
        assert_eq!(
            for_previous_release("/groups?limit=9&text=a%26text%3D&behind_on=3"),
            "/groups?limit=9&label=a%26text%3D&behind=true&member=3"
        );
    }
}
