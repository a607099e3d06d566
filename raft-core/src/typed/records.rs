//! The records that a durable machine stores for the library. Tests pin the format.
//!
//! ```text
//!  key 0:     | format (1) | term (8) | index (8) | number of other records (8) | crc32c (4) |
//!  other key: the record of the session or named request with this id (`sessions/saved.rs`)
//! ```
//!
//! All numbers are little-endian. No entry has the index zero, so no session has that id.

use std::collections::BTreeSet;

use crate::codec;
use crate::id::{LogId, LogIndex, Term};
use crate::sessions::{SessionId, SessionRecord};
use crate::state_machine::StateMachineError;

/// Changes of the library's records, for a [`DurableStateMachine`](super::DurableStateMachine) to write.
///
/// Each item is a key, which is below 2^63, and its new value. `None` deletes the record. No key occurs twice.
#[derive(Debug)]
#[must_use = "write the records in the same transaction as the state"]
pub struct Records(Vec<(u64, Option<Vec<u8>>)>);

/// The keys of the stored sessions. The position holds their number, so that a start notices if a machine has
/// not written or not deleted one. Otherwise that replica would answer retries differently from the others.
#[derive(Debug, Default)]
pub(super) struct StoredKeys(BTreeSet<u64>);

const POSITION: u64 = 0;
const FORMAT: u8 = 1;

impl IntoIterator for Records {
    type Item = (u64, Option<Vec<u8>>);
    type IntoIter = std::vec::IntoIter<Self::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl StoredKeys {
    /// The records of a transaction that applies the log `through` an entry, and changes these sessions.
    pub(super) fn change(&mut self, through: LogId, sessions: Vec<SessionRecord>) -> Records {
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
        let numbers = [through.term.get(), through.index.get(), self.0.len() as u64];
        let mut position = [&[FORMAT], numbers.map(u64::to_le_bytes).as_flattened()].concat();
        position.extend(crc32c::crc32c(&position).to_le_bytes());
        records.push((POSITION, Some(position)));
        Records(records)
    }

    /// Splits all stored records into their keys, the position and the sessions.
    pub(super) fn read(
        records: Vec<(u64, Vec<u8>)>,
    ) -> Result<(Self, Option<LogId>, Vec<SessionRecord>), StateMachineError> {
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
        Ok((Self(keys), position.map(|(id, _)| id), sessions))
    }
}

const REBUILD: &str = "Keep the database, which may be the only copy of the state. If you move it aside, the node \
                       rebuilds it from a whole snapshot; with placeholders or checkpoints it needs a different member \
                       or a backup";

fn decode_position(record: &[u8]) -> Result<(LogId, u64), StateMachineError> {
    let corrupt = || StateMachineError::new(format!("record {POSITION} is corrupt. {REBUILD}"));
    let (bytes, sum) = record.split_last_chunk().ok_or_else(corrupt)?;
    match bytes.split_first() {
        _ if crc32c::crc32c(bytes) != u32::from_le_bytes(*sum) => Err(corrupt()),
        Some((&FORMAT, numbers)) => {
            let (term, index, count) = codec::decode("position", numbers).map_err(|_| corrupt())?;
            Ok((LogId::new(Term::new(term), LogIndex::new(index)), count))
        }
        Some((later, _)) => Err(StateMachineError::new(format!(
            "the state machine's records have format {later}, and this build reads {FORMAT}: upgrade \
             before you start it on this data"
        ))),
        None => Err(corrupt()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const THROUGH: LogId = LogId::new(Term::new(2), LogIndex::new(9));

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
        let later = [&[2][..], &crc32c::crc32c(&[2]).to_le_bytes()].concat();
        assert!(error(vec![(0, later)]).contains("format 2"));
    }
}
