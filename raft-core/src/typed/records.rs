//! The records that a durable machine stores for the library. Tests pin the format.
//!
//! ```text
//!  key 0:     | format (1) | term (8) | index (8) | number of other records (8) | owner, only in format 2 | crc32c (4) |
//!  owner:     | cluster (16) | group (8) | node (8) | incarnation (8) | 0, or 1 and the bootstrap id (8) |
//!  other key: the record of the session or named request with this id (`sessions/saved.rs`)
//! ```
//!
//! All numbers are little-endian. No entry has the index zero, so no session has that id.

use std::collections::BTreeSet;

use crate::codec;
use crate::id::{LogId, LogIndex, Term};
use crate::sessions::{SessionId, SessionRecord};
use crate::state_machine::StateMachineError;
use crate::state_machine::ownership::Owner;

/// Changes to the library's records, which a [`DurableStateMachine`](super::DurableStateMachine)
/// must write in the same transaction as its state. Iterate over it to get them.
///
/// Each item is a key, which is below 2^63, and its new value. `None` deletes the record. No key
/// occurs twice.
#[derive(Debug)]
#[must_use = "write the records in the same transaction as the state"]
pub struct Records(Vec<(u64, Option<Vec<u8>>)>);

/// The keys of the stored sessions. Record 0 holds their count, so that the node notices at startup
/// if a machine has failed to write or delete one. Otherwise that replica would answer retries
/// differently from the others.
#[derive(Debug, Default)]
pub(super) struct StoredKeys(BTreeSet<u64>);

/// The content of the record [`POSITION`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    /// The last applied entry.
    pub(super) through: LogId,
    pub(super) owner: Option<Owner>,
}

const POSITION: u64 = 0;
const WITHOUT_OWNER: u8 = 1;
const WITH_OWNER: u8 = 2;

impl IntoIterator for Records {
    type Item = (u64, Option<Vec<u8>>);
    type IntoIter = std::vec::IntoIter<Self::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl StoredKeys {
    /// The records of a transaction that reaches this position, and changes these sessions.
    pub(super) fn change(&mut self, position: Position, sessions: Vec<SessionRecord>) -> Records {
        let mut records = Vec::with_capacity(sessions.len() + 1);
        for SessionRecord { session, state } in sessions {
            let key = session.index().get();
            if state.is_some() {
                self.0.insert(key);
            } else if !self.0.remove(&key) {
                continue; // The session has begun and ended in this transaction.
            }
            records.push((key, state));
        }

        let position = encode_position(position, self.0.len() as u64);
        records.push((POSITION, Some(position)));
        Records(records)
    }

    /// The records of a transaction that deletes all of them.
    pub(super) fn clear(&mut self) -> Records {
        let keys = std::mem::take(&mut self.0).into_iter().chain([POSITION]);
        Records(keys.map(|key| (key, None)).collect())
    }

    /// Splits all stored records into their keys, the position and the sessions.
    pub(super) fn read(
        records: Vec<(u64, Vec<u8>)>,
    ) -> Result<(Self, Option<Position>, Vec<SessionRecord>), StateMachineError> {
        let (mut keys, mut position, mut sessions) = (BTreeSet::new(), None, Vec::new());
        for (key, value) in records {
            if key == POSITION {
                position = Some(decode_position(&value)?);
                continue;
            }
            keys.insert(key);
            sessions.push(SessionRecord {
                session: SessionId::new(LogIndex::new(key)),
                state: Some(value),
            });
        }

        let (found, expected) = (keys.len(), position.map_or(0, |(_, count)| count));
        if found as u64 != expected {
            return Err(StateMachineError::new(format!(
                "the state machine has {found} records of sessions, and its last transaction left \
                 {expected}: apply must write and delete every record that it is given, and restore must \
                 delete all others. {REBUILD}"
            )));
        }
        Ok((Self(keys), position.map(|(position, _)| position), sessions))
    }
}

/// The owner that the stored records name.
pub(super) fn owner_in(records: &[(u64, Vec<u8>)]) -> Result<Option<Owner>, StateMachineError> {
    match records.iter().find(|(key, _)| *key == POSITION) {
        Some((_, record)) => Ok(decode_position(record)?.0.owner),
        None => Ok(None),
    }
}

const REBUILD: &str = "Keep the database, which may be the only copy of the state. If you move it aside, the node \
                       rebuilds it from a whole snapshot; with placeholders or checkpoints it needs a different member \
                       or a backup";

/// `count` is the number of other records.
fn encode_position(Position { through, owner }: Position, count: u64) -> Vec<u8> {
    let format = owner.map_or(WITHOUT_OWNER, |_| WITH_OWNER);
    let numbers = [through.term.get(), through.index.get(), count];
    let mut record = [&[format], numbers.map(u64::to_le_bytes).as_flattened()].concat();

    if let Some(owner) = owner {
        record.extend(codec::encode("owner", &owner).expect("it has only numbers"));
    }
    record.extend(crc32c::crc32c(&record).to_le_bytes());
    record
}

fn decode_position(record: &[u8]) -> Result<(Position, u64), StateMachineError> {
    let corrupt = || StateMachineError::new(format!("record {POSITION} is corrupt. {REBUILD}"));
    let (bytes, sum) = record.split_last_chunk().ok_or_else(corrupt)?;
    if crc32c::crc32c(bytes) != u32::from_le_bytes(*sum) {
        return Err(corrupt());
    }

    let decoded = match bytes.split_first().ok_or_else(corrupt)? {
        (&WITHOUT_OWNER, rest) => codec::decode("position", rest).map(|numbers| (numbers, None)),
        (&WITH_OWNER, rest) => {
            codec::decode("position", rest).map(|(numbers, owner)| (numbers, Some(owner)))
        }
        (later, _) => {
            return Err(StateMachineError::new(format!(
                "the state machine's records have format {later}, and this build reads {WITHOUT_OWNER} and {WITH_OWNER}: \
                 upgrade before you start it on this data"
            )));
        }
    };

    let ((term, index, count), owner) = decoded.map_err(|_| corrupt())?;
    let through = LogId::new(Term::new(term), LogIndex::new(index));
    Ok((Position { through, owner }, count))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{ClusterId, FoundingId, GroupId, Incarnation, NodeId};

    const THROUGH: Position = Position {
        through: LogId::new(Term::new(2), LogIndex::new(9)),
        owner: None,
    };

    fn session(index: u64, state: Option<&str>) -> SessionRecord {
        SessionRecord {
            session: SessionId::new(LogIndex::new(index)),
            state: state.map(Vec::from),
        }
    }

    fn stored() -> Vec<(u64, Vec<u8>)> {
        let changes = vec![session(7, Some("open")), session(8, None)];
        let records = StoredKeys::default().change(THROUGH, changes).into_iter();
        records.map(|(key, value)| (key, value.unwrap())).collect()
    }

    fn error(records: Vec<(u64, Vec<u8>)>) -> String {
        StoredKeys::read(records).unwrap_err().to_string()
    }

    #[test]
    fn the_format_is_pinned() {
        let position = b"\x01\x02\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0";
        let position = [&position[..], &crc32c::crc32c(position).to_le_bytes()].concat();
        assert_eq!(stored(), [(7, b"open".to_vec()), (0, position)]);
        let (mut keys, applied, sessions) = StoredKeys::read(stored()).unwrap();
        assert_eq!(applied, Some(THROUGH));
        assert_eq!(sessions, [session(7, Some("open"))]);
        assert_eq!(keys.change(THROUGH, vec![session(7, None)]).0[0], (7, None));
    }

    #[test]
    fn the_format_with_an_owner_is_pinned() {
        let owner = Some(Owner {
            cluster: ClusterId::new(3),
            group: GroupId::new(4),
            node: NodeId::new(5),
            incarnation: Incarnation::new(6),
            founding: Some(FoundingId::new(7)),
        });
        let position = Position { owner, ..THROUGH };
        let numbers = [2, 9, 0, 3, 0, 4, 5, 6].map(u64::to_le_bytes);
        let bytes = [&[2], numbers.as_flattened(), &[1], &7_u64.to_le_bytes()].concat();
        let record = [&bytes[..], &crc32c::crc32c(&bytes).to_le_bytes()].concat();

        let written = StoredKeys::default().change(position, Vec::new());
        assert_eq!(written.0, [(0, Some(record.clone()))]);
        let (_, read, _) = StoredKeys::read(vec![(0, record)]).unwrap();
        assert_eq!(read, Some(position));
    }

    #[test]
    fn a_missing_and_a_surplus_record_are_noticed() {
        let surplus = [stored(), vec![(5, b"closed".to_vec())]].concat();
        for records in [stored()[..1].to_vec(), stored()[1..].to_vec(), surplus] {
            let error = error(records);
            assert!(error.contains("its last transaction left"), "{error}");
        }
    }

    #[test]
    fn a_corrupt_position_is_told_from_one_of_a_later_format() {
        let position = stored().remove(1).1;
        for at in 0..position.len() {
            let mut altered = position.clone();
            altered[at] ^= 1;
            assert!(error(vec![(0, altered)]).contains("corrupt"));
            assert!(error(vec![(0, position[..at].to_vec())]).contains("corrupt"));
        }
        let later = [&[3][..], &crc32c::crc32c(&[3]).to_le_bytes()].concat();
        assert!(error(vec![(0, later)]).contains("format 3"));
    }
}
