//! The file name of a downloaded backup: `orders_acme_2026-03-01T02-00-00Z.backup`.

use axum::http::HeaderValue;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::file::{Header, Hosted};
use crate::group_ref::Candidate;

/// Limits each part of the name, because file systems allow 255 bytes and a character may take
/// four.
const PART_CHARS_MAX: usize = 24;

/// Gives the name both in ASCII and in UTF-8 (RFC 6266).
pub(crate) fn content_disposition(header: &Header, hosted: Option<&Hosted>) -> HeaderValue {
    let name = file_name(header, hosted);
    let ascii = name.replace(|char: char| !char.is_ascii(), "-");
    let encoded = utf8_percent_encode(&name, NON_ALPHANUMERIC);

    let value = format!("attachment; filename=\"{ascii}\"; filename*=UTF-8''{encoded}");
    HeaderValue::try_from(value).expect("both names are printable ASCII")
}

fn file_name(header: &Header, hosted: Option<&Hosted>) -> String {
    let backup = &header.backup;
    let mut parts = vec![portable(backup.cluster_name.as_deref().unwrap_or("raft"))];

    if let Some(Hosted { group, label }) = hosted {
        let part = portable(label);
        // Add the id unless the label identifies the group. Several groups may have one label, and
        // two names may differ only in characters that were dropped.
        let is_unique = Candidate::new(*group, label).name() == Some(&part);
        parts.push(part);
        parts.extend((!is_unique).then(|| format!("g{group}")));
    }
    parts.extend(backup.created_at.as_deref().map(portable));

    parts.retain(|part| !part.is_empty());
    format!("{}.backup", parts.join("_"))
}

fn portable(text: &str) -> String {
    let chars = text.chars().take(PART_CHARS_MAX);
    chars
        .map(|char| if char.is_alphanumeric() { char } else { '-' })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::file::tests::header;
    use crate::group_name::ids_of;

    #[test]
    fn a_download_is_named_after_its_group_and_its_time_whatever_the_label() {
        let mut header = header();
        header.backup.cluster_name = Some("orders".into());
        header.backup.created_at = Some("2026-03-01T02:00:00Z".into());
        let hosted = |group, label: &str| Hosted {
            group,
            label: label.into(),
        };

        for (hosted, group) in [
            (None, ""),
            (Some(hosted(*ids_of("Zürich").start(), "Zürich")), "Zürich_"),
            (Some(hosted(7, "")), "g7_"),
            (Some(hosted(7, "../\"ü\"")), "----ü-_g7_"),
        ] {
            let name = format!("orders_{group}2026-03-01T02-00-00Z.backup");
            assert_eq!(file_name(&header, hosted.as_ref()), name);

            let value = content_disposition(&header, hosted.as_ref());
            assert!(value.to_str().unwrap().contains(&name.replace('ü', "-")));
        }
    }
}
