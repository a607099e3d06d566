//! `inspect --entries`: prints single log entries, with the service's description of each command.

use std::str::FromStr;

use bytes::Bytes;
use raft_core::entry::Entry;
use raft_core::id::LogIndex;
use raft_core::internal::cluster::EntryKind;
use raft_core::internal::stamps::Envelope;
use raft_core::sessions::machine_command;
use raft_core::store::ReadOnlyStores;
use serde::Serialize;

use crate::cli::failure::{Failure, OrFail};
use crate::cli::terminal::{Table, say, say_json};

/// Describes a command of a service in a few words, for `inspect --entries`. `None` if the bytes are not a command
/// of the service.
pub type DescribeCommand = fn(&[u8]) -> Option<String>;

/// Entries from `from` to before `to`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Range {
    from: u64,
    to: u64,
}

impl FromStr for Range {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number = |text: &str| text.parse::<u64>().ok();
        let range = match text.split_once("..") {
            Some((from, to)) => number(from).zip(number(to)),
            None => number(text).and_then(|at| Some((at, at.checked_add(1)?))),
        };
        match range {
            Some((from, to)) if from < to => Ok(Self { from, to }),
            _ => Err("write FROM..TO, for example 100..120, or one index".into()),
        }
    }
}

#[derive(Serialize)]
struct EntryRow {
    index: u64,
    term: u64,
    /// The group's time in microseconds.
    time: u64,
    checksum: String,
    bytes: u64,
    kind: &'static str,
    what: String,
}

/// Prints the entries of `range` that exist.
pub(super) fn say_entries(
    stores: &mut ReadOnlyStores,
    range: &Range,
    describe: DescribeCommand,
    json: bool,
) -> Result<(), Failure> {
    let there = stores.bounds().range();
    let mut next = LogIndex::new(range.from).max(there.start);
    let end = LogIndex::new(range.to).min(there.end);
    if next >= end {
        return Err(Failure::new(format!(
            "the log has no such entries: it has those from {} to before {}",
            there.start, there.end
        )));
    }

    let mut lines = Vec::new();
    while next < end {
        let entries = stores.read(next..end, BATCH_BYTES);
        let entries = entries.or_fail(|| format!("cannot read entry {next}"))?;
        next = next.plus(entries.len() as u64);
        lines.extend(entries.iter().map(|entry| line(entry, describe)));
        if entries.is_empty() {
            return Err(Failure::new(format!("entry {next} is not there")));
        }
    }

    if json {
        return say_json(&lines);
    }

    let mut table = Table::new([
        "index", "term", "time us", "checksum", "bytes", "kind", "what",
    ]);
    for line in lines {
        table.row([
            line.index.to_string(),
            line.term.to_string(),
            line.time.to_string(),
            line.checksum,
            line.bytes.to_string(),
            line.kind.to_owned(),
            line.what,
        ]);
    }
    say(format_args!("{table}"));
    Ok(())
}

fn line(entry: &Entry, describe: DescribeCommand) -> EntryRow {
    let (kind, what) = match EntryKind::of(entry) {
        EntryKind::Blank => ("blank", String::new()),
        EntryKind::Membership(membership) => ("membership", membership.to_string()),
        EntryKind::Command(bytes) => ("command", describe_migration(bytes, describe)),
        EntryKind::Verification(_) => ("verification", "a comparison of the states".to_owned()),
        EntryKind::Restore(_) => ("restoration", "a part of a backup".to_owned()),
        EntryKind::FirstState(_) => (
            "first_state",
            "the state before the first command".to_owned(),
        ),
        _ => ("unknown", "of a later version".to_owned()),
    };
    EntryRow {
        index: entry.index().get(),
        term: entry.term().get(),
        time: entry.time().as_micros(),
        checksum: format!("{:08x}", entry.link().checksum),
        bytes: entry.record_bytes() as u64,
        kind,
        what,
    }
}

fn describe_migration(payload: &Bytes, describe: DescribeCommand) -> String {
    let migration_header = Envelope::Preparation(&[]).encode();
    if payload.starts_with(&migration_header) {
        return "a migration of the database".to_owned();
    }

    match machine_command(payload) {
        Ok(Some(command)) => describe(&command).unwrap_or_else(|| preview(&command)),
        Ok(None) => "opens, renews or closes a session".to_owned(),
        Err(unknown) => unknown.to_string(),
    }
}

/// The first bytes of a command that has no description: as text if they are printable, and
/// otherwise in hexadecimal.
fn preview(command: &[u8]) -> String {
    let shown = command.get(..PREVIEW_BYTES).unwrap_or(command);
    let is_text = shown.iter().all(|byte| matches!(byte, b' '..=b'~'));
    let mut text = if is_text {
        String::from_utf8_lossy(shown).into_owned()
    } else {
        format!("0x{:x}", Bytes::copy_from_slice(shown))
    };
    text.extend((shown.len() < command.len()).then_some("..."));
    text
}

const PREVIEW_BYTES: usize = 24;
const BATCH_BYTES: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_migration_is_not_described_as_a_session() {
        let payload = Envelope::Preparation(b"script").encode();
        assert_eq!(
            describe_migration(&payload, |_| None),
            "a migration of the database"
        );
    }

    #[test]
    fn a_command_that_nobody_describes_is_shown_as_far_as_it_fits() {
        assert_eq!(preview(b"{\"lock\":\"a\"}"), "{\"lock\":\"a\"}");
        assert_eq!(preview(&[0, 255]), "0x00ff");
        assert_eq!(preview(&[b'x'; 100]), format!("{}...", "x".repeat(24)));
    }

    #[test]
    fn a_range_has_two_ends_or_is_one_entry() {
        let range = |from, to| Ok(Range { from, to });
        assert_eq!("3..9".parse(), range(3, 9));
        assert_eq!("7".parse(), range(7, 8));
        for bad in ["", "9..3", "3..3", "a..b", "3-9", "18446744073709551615"] {
            let error = bad.parse::<Range>().unwrap_err();
            assert!(error.contains("FROM..TO"), "{bad}");
        }
    }
}
