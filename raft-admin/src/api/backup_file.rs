//! The format of a backup file: one line of JSON, and after it the bytes that the state machine wrote.
//!
//! The line has the fields of [`BackupDescription`] and the version `format`. A line without a version has
//! format 1. Readers ignore unknown fields, and `kind`, `cluster_name` and `created_at` may be missing.

use std::io::{self, BufRead, Read as _};

use raft_core::node::BackupDescription;
use serde::{Deserialize, Serialize};
use serde_json::Value;

const FORMAT: u64 = 1;
/// More than the description of the largest membership needs.
const LINE_BYTES_MAX: u64 = 8 << 20;

#[derive(Serialize)]
struct FirstLine<'a> {
    format: u64,
    #[serde(flatten)]
    backup: &'a BackupDescription,
}

/// The only field that every format has.
#[derive(Deserialize)]
struct Versioned {
    format: Option<Value>,
}

/// The bytes before those of the state machine.
pub(crate) fn first_line(backup: &BackupDescription) -> io::Result<Vec<u8>> {
    let format = FORMAT;
    let mut line = serde_json::to_vec(&FirstLine { format, backup })?;
    line.push(b'\n');
    match line.len() as u64 <= LINE_BYTES_MAX {
        true => Ok(line),
        false => Err(io::Error::other(format!(
            "the backup's description takes more than {LINE_BYTES_MAX} bytes: shorten the cluster name or the \
             state machine's kind"
        ))),
    }
}

/// Reads the first line. `data` is then at the first byte of the state machine.
pub(crate) fn read_description(data: &mut impl BufRead) -> io::Result<BackupDescription> {
    let invalid = |error| {
        let text = format!("this is not a backup, or its first line is corrupt: {error}");
        io::Error::new(io::ErrorKind::InvalidData, text)
    };
    let mut line = Vec::new();
    data.take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
    let Versioned { format } = serde_json::from_slice(&line).map_err(invalid)?;
    if let Some(found) = format.filter(|found| *found != FORMAT) {
        let text = format!(
            "the backup has format {found}, this build reads {FORMAT}: restore it with the build that \
             wrote it, or a later one; the group is unchanged"
        );
        return Err(io::Error::new(io::ErrorKind::Unsupported, text));
    }
    serde_json::from_slice(&line).map_err(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_format_is_named_before_its_fields_are_judged() {
        let mut later = &b"{\"format\":2,\"snapshot\":7}\ndata"[..];
        let error = read_description(&mut later).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::Unsupported);
        assert!(error.to_string().contains("format 2, this build reads 1"));
    }
}
