//! The keys and values, and their snapshot format.
//!
//! A snapshot must not stop writes while it is written. So the map is persistent, and a clone takes
//! constant time. Each key also has the index of the entry that last changed it, which is its
//! version for conditional writes.

use std::io::{self, Read, Write};
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use immutable_chunkmap::map::Map;
use raft_core::id::LogId;
use raft_core::state_machine::{StateHasher, StateMachineError};
use xxhash_rust::xxh3::Xxh3;

use super::command::{Command, Condition, Effect};
use super::transaction::{Transaction, without_guards};

/// The state of a replica after some entry. A clone takes constant time, because it shares all that
/// does not change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KvState {
    entries: Map<Arc<str>, Stored, CHUNK_KEYS>,
    applied: LogId,
}

/// The value of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The value.
    pub value: Bytes,
    /// The index of the entry that was the last to change the key; 1 if a command or a snapshot in
    /// the first format has set it.
    pub changed_by: u64,
}

impl KvState {
    /// Applies a command. Bytes that are not a valid command only advance the last applied entry.
    pub fn apply(&mut self, id: LogId, command: &[u8]) -> Effect {
        self.applied = id;
        let Ok(transaction) = Transaction::decode(command) else {
            return Effect::NotUnderstood;
        };
        let (Command(changes), guards) = (transaction.command, transaction.guards);

        let version = |key: &str| self.get(key).map(|stored| stored.changed_by);
        let conditions = changes.iter().map(|change| {
            if change.condition == Condition::Always {
                return (true, None);
            }
            let changed_by = version(&change.key);
            (change.condition.is_met(changed_by), changed_by)
        });
        let guards = guards.iter().map(|guard| {
            let changed_by = version(&guard.key);
            (guard.test.is_met(changed_by), changed_by)
        });
        for (change, (is_met, changed_by)) in (0..).zip(conditions.chain(guards)) {
            if !is_met {
                return Effect::ConditionFailed { change, changed_by };
            }
        }

        let changed_by = match Command::is_known(without_guards(command)) {
            true => id.index.get(),
            false => CHANGED_IN_FIRST_FORMAT,
        };
        let mut existed = false;
        for change in changes {
            let before = match change.value {
                Some(value) => {
                    let stored = Stored { value, changed_by };
                    self.entries.insert_cow(change.key.into(), stored)
                }
                None => self.entries.remove_cow(change.key.as_str()),
            };
            existed |= before.is_some();
        }
        Effect::Changed { existed }
    }

    /// The value of a key.
    pub fn get(&self, key: &str) -> Option<&Stored> {
        self.entries.get(key)
    }

    /// The keys that begin with `prefix` and come after `after`, in order.
    pub fn list<'a>(
        &'a self,
        prefix: &'a str,
        after: &str,
    ) -> impl Iterator<Item = (&'a str, &'a Stored)> {
        // The iterator keeps its bound, so the bound must own its key instead of borrowing `after`.
        let first: Bound<Arc<str>> = if after < prefix {
            Bound::Included(prefix.into())
        } else {
            Bound::Excluded(after.into())
        };

        self.entries
            .range::<Arc<str>, _>((first, Bound::Unbounded))
            .map(|(key, stored)| (&**key, stored))
            .take_while(move |(key, _)| key.starts_with(prefix))
    }

    /// The number of keys.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there is no key.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The last command applied.
    pub fn applied(&self) -> LogId {
        self.applied
    }

    /// XXH3 (128 bits) over every key and value in order, including their lengths. States with
    /// equal content have equal digests, however they were reached.
    pub fn digest(&self) -> u128 {
        let mut hash = Xxh3::new();
        for (key, Stored { value, .. }) in &self.entries {
            hash.update(&(key.len() as u64).to_le_bytes());
            hash.update(key.as_bytes());
            hash.update(&(value.len() as u64).to_le_bytes());
            hash.update(value);
        }
        hash.digest128()
    }

    pub(super) fn add_to(&self, hasher: &mut StateHasher<'_>) -> Result<(), StateMachineError> {
        for (key, Stored { value, changed_by }) in &self.entries {
            hasher.add(&[key.as_bytes(), value, &changed_by.to_le_bytes()])?;
        }
        Ok(())
    }

    /// Writes the content: magic, number of keys (8 bytes), then for each key the index of its last
    /// change (8), and the key and its value, each after its length (4). Numbers are little-endian.
    ///
    /// # Errors
    /// Those of the writer.
    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        out.write_all(SNAPSHOT_MAGIC)?;
        out.write_all(&(self.entries.len() as u64).to_le_bytes())?;
        for (key, Stored { value, changed_by }) in &self.entries {
            out.write_all(&changed_by.to_le_bytes())?;
            for part in [key.as_bytes(), value.as_ref()] {
                let length = u32::try_from(part.len()).map_err(io::Error::other)?;
                out.write_all(&length.to_le_bytes())?;
                out.write_all(part)?;
            }
        }
        Ok(())
    }

    /// Reads the result of [`KvState::write`], as the state after the entry `applied`.
    ///
    /// # Errors
    /// `InvalidData` for anything else, and those of the reader.
    pub fn read(applied: LogId, from: &mut dyn Read) -> io::Result<Self> {
        let mut magic = [0; SNAPSHOT_MAGIC.len()];
        from.read_exact(&mut magic)?;
        let version = match magic {
            [b'R', b'A', b'F', b'T', b'K', b'V', high, low] => u16::from_be_bytes([high, low]),
            _ => return Err(invalid("this is not a snapshot of the key-value store")),
        };
        if !(1..=2).contains(&version) {
            return Err(invalid(&format!(
                "the keys have format {version}, this build reads 1 and 2: start the build that wrote \
                 them, or a later one"
            )));
        }

        let mut entries = Map::new();
        for _ in 0..read_number(from)? {
            let changed_by = match version {
                1 => CHANGED_IN_FIRST_FORMAT,
                _ => read_number(from)?,
            };
            let key = String::from_utf8(read_part(from)?)
                .map_err(|_| invalid("a key is not valid UTF-8"))?;
            let value = read_part(from)?.into();
            entries.insert_cow(key.into(), Stored { value, changed_by });
        }

        match from.read(&mut [0])? {
            0 => Ok(Self { entries, applied }),
            _ => Err(invalid(
                "the snapshot has trailing bytes after its last key",
            )),
        }
    }
}

/// The keys in one node of the map. A write after a clone copies a whole node, so nodes are small.
const CHUNK_KEYS: usize = 16;

pub(super) const SNAPSHOT_MAGIC: &[u8; 8] = b"RAFTKV\x00\x02";

/// The version of every key that a command or a snapshot in the first format has set. Those
/// snapshots do not say which entry changed a key. So those commands must use the same fixed
/// version, or replicas with different snapshots would evaluate conditions differently. Entry 1 is
/// never a command, so no real version collides with it.
const CHANGED_IN_FIRST_FORMAT: u64 = 1;

fn read_number(from: &mut dyn Read) -> io::Result<u64> {
    let mut number = [0; 8];
    from.read_exact(&mut number)?;
    Ok(u64::from_le_bytes(number))
}

/// Reads a length and as many bytes. Memory is allocated only for data that exist, whatever the
/// length says.
fn read_part(from: &mut dyn Read) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    from.read_exact(&mut length)?;
    let length = u64::from(u32::from_le_bytes(length));
    let mut part = Vec::new();
    let read = from.take(length).read_to_end(&mut part)?;
    if read as u64 == length {
        Ok(part)
    } else {
        Err(invalid("the snapshot is truncated"))
    }
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

#[cfg(test)]
mod tests {
    use raft_core::id::{LogIndex, Term};

    use super::*;
    use crate::kv::{Change, Condition};

    fn at(index: u64) -> LogId {
        LogId::new(Term::new(1), LogIndex::new(index))
    }

    fn encoded(change: Change) -> Bytes {
        Command(vec![change]).encode().unwrap()
    }

    fn put(key: &str, value: &'static [u8]) -> Bytes {
        encoded(Change::put(key, value))
    }

    fn delete(key: &str) -> Bytes {
        encoded(Change::delete(key))
    }

    const EXISTED: Effect = Effect::Changed { existed: true };
    const WAS_ABSENT: Effect = Effect::Changed { existed: false };

    #[test]
    fn equal_content_has_an_equal_digest_whatever_the_path() {
        let (mut direct, mut detour) = (KvState::default(), KvState::default());
        direct.apply(at(1), &put("a", b"1"));
        assert_eq!(detour.apply(at(4), &put("b", b"2")), WAS_ABSENT);
        assert_eq!(detour.apply(at(5), &put("a", b"0")), WAS_ABSENT);
        assert_eq!(detour.apply(at(6), &put("a", b"1")), EXISTED);
        assert_ne!(direct.digest(), detour.digest());
        assert_eq!(detour.apply(at(7), &delete("b")), EXISTED);
        assert_eq!(direct.digest(), detour.digest());
        assert_ne!(direct.applied(), detour.applied());
    }

    #[test]
    fn a_clone_shares_the_unchanged_keys_and_sees_no_later_command() {
        let mut state = KvState::default();
        for key in 100..400 {
            state.apply(at(1), &put(&key.to_string(), b"old"));
        }
        let digest = state.digest();

        let frozen = state.clone();
        state.apply(at(2), &put("100", b"new"));
        state.apply(at(3), &delete("101"));

        assert_eq!(frozen.digest(), digest);
        assert!(std::ptr::eq(
            frozen.get("399").unwrap(),
            state.get("399").unwrap()
        ));
    }

    #[test]
    fn a_digest_tells_where_a_key_ends() {
        let (mut one, mut other) = (KvState::default(), KvState::default());
        one.apply(at(1), &put("ab", b"c"));
        other.apply(at(1), &put("a", b"bc"));
        assert_ne!(one.digest(), other.digest());
    }

    #[test]
    fn a_snapshot_restores_the_state() {
        let mut state = KvState::default();
        state.apply(at(1), &put("köln", b"1"));
        state.apply(at(2), &put("empty", b""));
        let mut bytes = Vec::new();
        state.write(&mut bytes).unwrap();
        assert_eq!(KvState::read(at(2), &mut bytes.as_slice()).unwrap(), state);
    }

    #[test]
    fn a_snapshot_that_is_cut_longer_or_foreign_is_rejected() {
        let mut state = KvState::default();
        state.apply(at(1), &put("a", b"value"));
        let mut bytes = Vec::new();
        state.write(&mut bytes).unwrap();
        for end in 0..bytes.len() {
            assert!(
                KvState::read(at(1), &mut &bytes[..end]).is_err(),
                "cut at {end}"
            );
        }
        bytes.push(0);
        assert!(KvState::read(at(1), &mut bytes.as_slice()).is_err());
        bytes[0] ^= 1;
        assert!(KvState::read(at(1), &mut bytes.as_slice()).is_err());
    }

    #[test]
    fn changes_are_made_together_or_not_at_all() {
        let mut state = KvState::default();
        state.apply(at(1), &put("a", b"1"));
        let mut compared = Change::put("a", "2");
        compared.condition = Condition::ChangedBy(1);
        let both = Command(vec![Change::put("b", "2"), compared]);
        let both = both.encode().unwrap();
        assert_eq!(state.apply(at(2), &both), EXISTED);
        let failed = Effect::ConditionFailed {
            change: 1,
            changed_by: Some(2),
        };
        assert_eq!(state.apply(at(3), &both), failed);
        assert_eq!(state.get("b").map(|stored| stored.changed_by), Some(2));
    }

    #[test]
    fn keys_are_listed_by_prefix_and_from_a_key_on() {
        let mut state = KvState::default();
        for key in ["a", "b/1", "b/2", "b/3", "c"] {
            state.apply(at(1), &put(key, b""));
        }
        let listed = |prefix, after| {
            let keys = state.list(prefix, after).map(|(key, _)| key);
            keys.collect::<Vec<_>>().join(" ")
        };
        assert_eq!(listed("b/", ""), "b/1 b/2 b/3");
        assert_eq!(listed("b/", "b/1"), "b/2 b/3");
        assert_eq!(listed("", "b/2"), "b/3 c");
        assert_eq!(listed("b/", "c"), "");
    }
}
