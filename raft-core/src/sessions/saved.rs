//! Serializes the session table: into a snapshot, before the machine's own bytes, and into the
//! records of a durable machine.
//!
//! While no session is open, a snapshot holds only the machine's bytes, as without
//! [`super::Sessions`]. So older snapshots can be read, and members with and without sessions read
//! each other's. An empty table is written only if the machine's own bytes begin like a table, or
//! are a checkpoint or a placeholder. The magic is random. Version 1 has the magic `sessions` and
//! the same layout, and is read too.
//!
//! ```text
//!  snapshot: | magic (8) | version (4) | count (4) | count records | crc32c of all (4) | machine ...
//!  record:   | length (4) | session (8) | lifetime (8) | sessions (4) | window (4) | response bytes (4)
//!            | deadline (8) | floor (8) | answers (4) | answers ... |
//!  answer:   | sequence (8) | length (4), or 0xffffffff if too large | response ... |
//! ```
//!
//! All numbers are little-endian, times are in microseconds. A named request is a record with one
//! answer, and its name (16) at the end. It has no lifetime, so that field holds the fingerprint of
//! its command. Every release reads the field and writes it back unchanged.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::time::Duration;

use bytes::{Buf, Bytes};

use super::limits::SessionLimits;
use super::named::{Fingerprint, Named};
use super::reply::Answer;
use super::table::{FrozenTable, Saved, Session, Table};
use super::{Sequence, SessionId, SessionRecord};
use crate::id::LogIndex;
use crate::snapshot::{Digesting, SnapshotMeta};
use crate::state_machine::{Body, SnapshotView, StateMachineError};
use crate::time::ClusterTime;

const MAGIC: &[u8; 8] = &[0xfd, 0x02, 0xa7, 0xe9, 0xa3, 0xc6, 0xdc, 0xc3];
const VERSION: u32 = 2;
/// The magic and the version number of version 1. Both must match, because that magic alone is
/// plain text, with which a machine's own snapshot could begin.
const FIRST_HEAD: &[u8; HEAD_BYTES] = b"sessions\x01\0\0\0";
const HEAD_BYTES: usize = MAGIC.len() + 4;
const TOO_LARGE: u32 = u32::MAX;

/// The bytes after the table in a snapshot: those of the machine.
pub(super) struct MachinePart {
    /// The size of the table before this part. Zero if the snapshot has no table.
    pub(super) table_bytes: u64,
    /// The first bytes of this part, which were consumed while looking for a table.
    first: Vec<u8>,
}

/// The view of a snapshot: the table if there are sessions, and then the machine's bytes.
pub(super) fn with_table(table: FrozenTable, machine: SnapshotView) -> SnapshotView {
    let is_stream = matches!(machine.body(), Body::Stream(_));
    if table.sessions.len() + table.named.len() > 0 || !is_stream {
        return machine.after(move |out| Ok(write_table(&table, out)?));
    }
    SnapshotView::new(move |out| {
        let held_back = Some(Vec::new());
        let mut out = WithoutTable { out, held_back };
        machine.write(&mut out)?;
        Ok(out.release()?)
    })
}

/// Reads the table. It is empty if the snapshot has none.
pub(super) fn read_snapshot(
    from: &mut dyn Read,
) -> Result<(Table, MachinePart), StateMachineError> {
    let (is_table, mut first) = begins_with_table(from)?;
    let (mut table, mut table_bytes) = (Table::default(), 0);
    if is_table {
        (table, table_bytes) = read_table(&mut Read::chain(first.as_slice(), from))?;
        first.clear();
    }
    Ok((table, MachinePart { table_bytes, first }))
}

/// Drops the sessions from a different group's backup, because their IDs are indexes of that
/// group's log. Reads the table at the start of the backup, and returns the bytes that replace what
/// was read: a table with only the named requests, whose names do not depend on the log.
pub(super) fn without_client_sessions(from: &mut dyn Read) -> Result<Vec<u8>, StateMachineError> {
    let (table, mut own) = read_snapshot(from)?;
    if own.table_bytes > 0 {
        let mut table = table.frozen();
        table.sessions.clear();
        write_table(&table, &mut own.first)?;
    }
    Ok(own.first)
}

impl MachinePart {
    /// The snapshot's metadata, with the size of the machine's own bytes.
    pub(super) fn meta(&self, whole: &SnapshotMeta) -> SnapshotMeta {
        SnapshotMeta {
            size: whole.size.saturating_sub(self.table_bytes),
            ..whole.clone()
        }
    }

    /// The machine's own bytes. `rest` has those that were not read yet.
    pub(super) fn bytes<'a>(&'a self, rest: &'a mut dyn Read) -> impl Read + 'a {
        Read::chain(self.first.as_slice(), rest)
    }
}

/// The machine's own bytes in a snapshot.
pub(crate) fn skip_sessions(from: &mut dyn Read) -> Result<impl Read, StateMachineError> {
    let (_, own) = read_snapshot(from)?;
    Ok(Read::chain(io::Cursor::new(own.first), from))
}

/// For a machine without [`super::Sessions`]: returns its snapshot, or an error if the snapshot
/// contains sessions.
pub(crate) fn reject_sessions(from: &mut dyn Read) -> Result<impl Read, StateMachineError> {
    match begins_with_table(from)? {
        (false, first) => Ok(Read::chain(io::Cursor::new(first), from)),
        (true, _) => Err(StateMachineError::new(
            "the snapshot holds sessions: wrap the state machine in Sessions, and start again",
        )),
    }
}

/// Whether a snapshot begins with a table, and the bytes that were read to find out.
fn begins_with_table(from: &mut dyn Read) -> io::Result<(bool, Vec<u8>)> {
    let mut first = Vec::new();
    from.take(HEAD_BYTES as u64).read_to_end(&mut first)?;
    Ok((is_table_head(&first), first))
}

fn is_table_head(first: &[u8]) -> bool {
    first.starts_with(MAGIC) || first == FIRST_HEAD
}

/// Passes on the bytes of a machine without sessions, and writes an empty table before them if they
/// would be taken for a table.
struct WithoutTable<'a> {
    out: &'a mut dyn Write,
    /// The first bytes, as long as they may turn out to be the head of a table.
    held_back: Option<Vec<u8>>,
}

impl WithoutTable<'_> {
    fn release(&mut self) -> io::Result<()> {
        let Some(first) = self.held_back.take() else {
            return Ok(());
        };
        if is_table_head(&first) {
            write_table(&FrozenTable::default(), self.out)?;
        }
        self.out.write_all(&first)
    }
}

impl Write for WithoutTable<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(first) = &mut self.held_back else {
            return self.out.write(bytes);
        };
        let missing = HEAD_BYTES - first.len();
        let taken = bytes.get(..missing).unwrap_or(bytes);
        first.extend_from_slice(taken);
        if is_table_head(first) || !(MAGIC.starts_with(first) || FIRST_HEAD.starts_with(first)) {
            self.release()?;
        }
        Ok(taken.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

pub(super) fn write_table(table: &FrozenTable, out: &mut dyn Write) -> io::Result<()> {
    let mut out = Digesting::new(out);
    let count = table.sessions.len() + table.named.len();
    out.write_all(MAGIC)?;
    out.write_all(&VERSION.to_le_bytes())?;
    out.write_all(&length(count)?.to_le_bytes())?;
    for (_, record) in encode_all(table) {
        let record = record?;
        out.write_all(&length(record.len())?.to_le_bytes())?;
        out.write_all(&record)?;
    }
    let sum = out.digest.checksum;
    out.inner.write_all(&sum.to_le_bytes())
}

/// The records of both tables, in the order of the log.
fn encode_all(table: &FrozenTable) -> impl Iterator<Item = (SessionId, io::Result<Vec<u8>>)> {
    let mut sessions = table.sessions.iter().peekable();
    let mut named = table.named.iter().peekable();
    std::iter::from_fn(move || {
        let next_session = sessions.peek().map(|(id, _)| **id);
        match named.next_if(|named| next_session.is_none_or(|id| named.id < id)) {
            Some(named) => Some((named.id, encode_named(named))),
            None => sessions
                .next()
                .map(|(id, session)| (*id, encode(*id, session))),
        }
    })
}

/// Reads the table, and returns it with the number of its bytes.
fn read_table(from: &mut dyn Read) -> Result<(Table, u64), StateMachineError> {
    let mut from = Digesting::new(from);
    let head: [u8; HEAD_BYTES] = array(&mut from)?;
    let [.., a, b, c, d] = head;
    let version = u32::from_le_bytes([a, b, c, d]);
    if version != VERSION && head != *FIRST_HEAD {
        return Err(StateMachineError::new(format!(
            "the session table has format {version}, and this build reads {VERSION}: upgrade before you \
             start it on this data"
        )));
    }

    let count = u32::from_le_bytes(array(&mut from)?);
    let mut table = Table::default();
    for _ in 0..count {
        let length = u32::from_le_bytes(array(&mut from)?);
        let mut record = Vec::new();
        // Allocate only as bytes arrive, because a corrupt length could be huge.
        let read = (&mut from)
            .take(u64::from(length))
            .read_to_end(&mut record)?;
        if read as u64 != u64::from(length) {
            return Err(corrupt("the session table is truncated"));
        }

        let decoded = decode(&record.into());
        let (id, session) = decoded.ok_or_else(|| corrupt("the session table is corrupt"))?;
        if !table.insert_saved(id, session) {
            let text = format!("the session table has session {id}, or its token, twice");
            return Err(corrupt(&text));
        }
    }

    let (sum, bytes) = (from.digest.checksum, from.digest.size);
    let mut expected = [0; 4];
    from.inner.read_exact(&mut expected)?;
    if sum != u32::from_le_bytes(expected) {
        return Err(corrupt("the session table does not match its checksum"));
    }
    Ok((table, bytes + 4))
}

/// The record of one session, for a durable machine.
pub(super) fn record(table: &Table, id: SessionId) -> Result<SessionRecord, StateMachineError> {
    let session = table.get(id).map(|session| encode(id, session));
    let bytes = session.or_else(|| table.named(id).map(encode_named));
    let state = bytes.transpose()?.map(with_checksum);
    Ok(SessionRecord { session: id, state })
}

/// Every record, for a durable machine.
pub(super) fn records(table: &Table) -> Result<Vec<SessionRecord>, StateMachineError> {
    let record = |(session, bytes): (SessionId, io::Result<Vec<u8>>)| {
        let state = Some(with_checksum(bytes?));
        Ok(SessionRecord { session, state })
    };
    encode_all(&table.frozen()).map(record).collect()
}

fn with_checksum(mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
    bytes
}

/// Restores the table of a durable machine from its records.
pub(super) fn from_records(records: Vec<SessionRecord>) -> Result<Table, StateMachineError> {
    let mut table = Table::default();
    for SessionRecord { session, state } in records {
        let Some(state) = state else { continue };
        let bad = || corrupt(&format!("the record of session {session} is corrupt"));
        let (bytes, sum) = state.split_last_chunk::<4>().ok_or_else(bad)?;
        if crc32c::crc32c(bytes) != u32::from_le_bytes(*sum) {
            return Err(bad());
        }
        let (id, decoded) = decode(&Bytes::copy_from_slice(bytes)).ok_or_else(bad)?;
        if id != session || !table.insert_saved(id, decoded) {
            return Err(bad());
        }
    }
    Ok(table)
}

fn encode(id: SessionId, session: &Session) -> io::Result<Vec<u8>> {
    let mut out = id.index().get().to_le_bytes().to_vec();
    session.limits.encode_into(&mut out);
    out.extend_from_slice(&session.deadline.as_micros().to_le_bytes());
    out.extend_from_slice(&session.acknowledged_below.0.to_le_bytes());
    out.extend_from_slice(&length(session.answers.len())?.to_le_bytes());
    for (sequence, answer) in session.answers.iter() {
        out.extend_from_slice(&sequence.0.to_le_bytes());
        match answer {
            Answer::Response(response) => {
                out.extend_from_slice(&length(response.len())?.to_le_bytes());
                out.extend_from_slice(response);
            }
            Answer::TooLarge => out.extend_from_slice(&TOO_LARGE.to_le_bytes()),
        }
    }
    Ok(out)
}

fn encode_named(named: &Named) -> io::Result<Vec<u8>> {
    let answers = named.answer.clone().map(|answer| (Sequence(1), answer));
    let session = Session {
        limits: SessionLimits {
            lifetime: Duration::from_micros(named.fingerprint.0),
            sessions_max: named.sessions_max,
            window_max: 1,
            response_bytes_max: named.response_bytes_max,
        },
        deadline: named.deadline,
        acknowledged_below: Sequence(1),
        answers: answers.into_iter().collect(),
    };
    let mut out = encode(named.id, &session)?;
    out.extend_from_slice(&named.name.to_le_bytes());
    Ok(out)
}

fn decode(record: &Bytes) -> Option<(SessionId, Saved)> {
    let mut fields = record.as_ref();
    let id = SessionId::new(LogIndex::new(fields.try_get_u64_le().ok()?));
    let limits = SessionLimits::take(&mut fields)?;
    let deadline = ClusterTime::from_micros(fields.try_get_u64_le().ok()?);
    let acknowledged_below = Sequence(fields.try_get_u64_le().ok()?);

    let mut answers = BTreeMap::new();
    for _ in 0..fields.try_get_u32_le().ok()? {
        let sequence = Sequence(fields.try_get_u64_le().ok()?);
        let answer = match fields.try_get_u32_le().ok()? {
            TOO_LARGE => Answer::TooLarge,
            length => {
                let response = fields.split_off(..usize::try_from(length).ok()?)?;
                // Copied, because otherwise one answer would hold the memory of the whole record.
                Answer::Response(Bytes::copy_from_slice(response))
            }
        };
        answers.insert(sequence, answer);
    }

    if fields.is_empty() {
        let session = Session {
            limits,
            deadline,
            acknowledged_below,
            answers: answers.into_iter().collect(),
        };
        return Some((id, Saved::Session(session)));
    }

    let named = Named {
        id,
        name: fields.try_get_u128_le().ok()?,
        fingerprint: Fingerprint(limits.lifetime_micros()),
        deadline,
        sessions_max: limits.sessions_max,
        response_bytes_max: limits.response_bytes_max,
        answer: answers.remove(&Sequence(1)),
    };
    // A named request has one command, and no client that could acknowledge it.
    (acknowledged_below == Sequence(1) && fields.is_empty()).then_some((id, Saved::Named(named)))
}

fn array<const N: usize>(from: &mut dyn Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    from.read_exact(&mut bytes)?;
    Ok(bytes)
}

fn length(length: usize) -> io::Result<u32> {
    u32::try_from(length).map_err(io::Error::other)
}

fn corrupt(text: &str) -> StateMachineError {
    io::Error::new(io::ErrorKind::InvalidData, text).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machines_bytes_that_begin_like_a_table_of_version_1_stay_its_own() {
        for (own, is_escaped) in [
            (&b"sessions\x01\0\0\0x"[..], true),
            (b"sessions = 3", false),
        ] {
            let mut snapshot = Vec::new();
            let view = with_table(FrozenTable::default(), SnapshotView::of_bytes(own));
            view.write(&mut snapshot).unwrap();
            assert_eq!(snapshot != own, is_escaped);
            let (mut rest, mut read) = (snapshot.as_slice(), Vec::new());
            let (_, part) = read_snapshot(&mut rest).unwrap();
            part.bytes(&mut rest).read_to_end(&mut read).unwrap();
            assert_eq!(read, own);
        }
    }
}
