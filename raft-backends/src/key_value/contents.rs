//! Maps logs and records to the keys and values of an engine, and verifies them.
//!
//! | key | value |
//! |---|---|
//! | `e`, group, index | the entry's record |
//! | `r`, name | one of the small [`records`], with its checksum |
//! | `n`, number | the name of a record, counted from zero, because an engine cannot list its keys |
//! | `head` | the version of this layout, the number of records, and the sum of their checksums, with a checksum |
//!
//! Numbers have 8 bytes. They are big-endian in keys, and little-endian in values. Records are
//! never removed.
//!
//! An outdated record passes its own checksum, but does not match the head's sum. So an engine
//! cannot silently fall back to an older vote, or keep only a part of a commit.

use std::io::{self, ErrorKind};
use std::ops::Range;

use raft_core::id::{GroupId, LogIndex};
use raft_core::internal::stores::{seal_record, unseal_record};
use raft_core::store::{LogBounds, StoreError, records};
use raft_storage_common::{Commit, Records};

use super::engine::{Changes, KeyValueEngine};
use super::entries::{LogChange, entry_key};

const HEAD: &str = "head";
const VERSION: u64 = 1;

/// An open engine, and a copy of all its records.
pub(super) struct Contents<E> {
    engine: E,
    place: String,
    records: Records,
    /// The sum of the records' checksums.
    sum: u64,
    /// Whether a commit has failed. The engine may then not match `records`, which would look like
    /// corruption.
    has_failed: bool,
}

impl<E: KeyValueEngine> Contents<E> {
    /// Writes the first records into an empty engine.
    pub(super) fn create(engine: E, place: String, records: Records) -> Result<(), StoreError> {
        Self::empty(engine, place).commit("create", Changes::default(), records)
    }

    /// Reads and verifies all records.
    pub(super) fn load(engine: E, place: String) -> Result<Self, StoreError> {
        let mut contents = Self::empty(engine, place);
        let (count, sum) = contents.head()?;

        for number in 0..count {
            let name = contents.required(&name_key(number))?;
            let name = String::from_utf8_lossy(&name).into_owned();
            let sealed = contents.required(&record_key(&name))?;
            unseal_record(&contents.place, &name, &sealed)?;

            contents.sum = contents.sum.wrapping_add(checksum(&sealed));
            contents.records.insert(name, sealed);
        }

        if contents.sum != sum {
            return Err(contents.partial_commit());
        }
        Ok(contents)
    }

    fn empty(engine: E, place: String) -> Self {
        Self {
            engine,
            place,
            records: Records::new(),
            sum: 0,
            has_failed: false,
        }
    }

    /// The number of records, and the sum of their checksums.
    fn head(&self) -> Result<(u64, u64), StoreError> {
        let sealed = self.get(HEAD.as_bytes(), || HEAD.to_owned())?;
        let sealed = records::present(&self.place, HEAD, sealed)?;
        let (numbers, _) = unseal_record(&self.place, HEAD, &sealed)?.as_chunks();
        let numbers: Vec<u64> = numbers.iter().copied().map(u64::from_le_bytes).collect();

        match *numbers.as_slice() {
            [VERSION, count, sum] => Ok((count, sum)),
            _ => Err(StoreError::Format {
                place: self.place.clone(),
                found: numbers.first().copied().unwrap_or_default().to_string(),
                known: VERSION.to_string(),
            }),
        }
    }

    /// A value that the head has counted.
    fn required(&self, key: &[u8]) -> Result<Vec<u8>, StoreError> {
        self.get(key, || format!("the key {}", key.escape_ascii()))?
            .ok_or_else(|| self.partial_commit())
    }

    fn partial_commit(&self) -> StoreError {
        let detail = "the engine has kept only a part of a commit, so its files are corrupt or its `commit` is not atomic";
        StoreError::damaged(&self.place, "the records", &detail)
    }

    pub(super) fn records(&self) -> &Records {
        &self.records
    }

    /// A record with its checksum.
    pub(super) fn record(&self, name: &str) -> Result<&Vec<u8>, StoreError> {
        records::present(&self.place, name, self.records.get(name))
    }

    pub(super) fn bounds(&self, group: GroupId) -> Result<LogBounds, StoreError> {
        let sealed = self.record(&records::log_name(group))?;
        records::decode_log(&self.place, group, sealed)
    }

    /// The record of an entry, not yet verified.
    pub(super) fn entry(
        &self,
        group: GroupId,
        index: LogIndex,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        self.get(&entry_key(group, index), || format!("entry {index}"))
    }

    /// `what` names the value if it is corrupt.
    fn get(
        &self,
        key: &[u8],
        what: impl FnOnce() -> String,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        if self.has_failed {
            let source = io::Error::other("an earlier commit failed, open the store again");
            return Err(StoreError::io(&self.place, "read")(source));
        }

        self.engine.get(key).map_err(|error| {
            if error.kind() == ErrorKind::InvalidData {
                return StoreError::damaged(&self.place, what(), &error);
            }
            StoreError::reading(&self.place)(error)
        })
    }

    /// Makes `commit` durable, with `store` as the value of [`records::STORE`].
    pub(super) fn write(
        &mut self,
        operation: &'static str,
        commit: &Commit<'_>,
        store: Vec<u8>,
    ) -> Result<(), StoreError> {
        let mut changes = Changes::default();
        let mut changed = Records::new();
        let mut removed = Vec::new();

        for (group, log) in LogChange::all_of(commit) {
            let name = records::log_name(group);
            // The log of a new group has no record yet.
            if self.records.contains_key(&name) {
                let removals = log.removals(self.bounds(group)?);
                removed.extend(removals.map(|range| (group, range)));
            }
            changes.puts.extend(log.puts(group));
            changed.insert(name, records::encode_log(group, log.bounds));
        }

        changed.extend(commit.records.clone());
        changed.insert(records::STORE.to_owned(), store);
        changes.deletions = removed
            .iter()
            .map(|(group, range)| entry_key(*group, range.start)..entry_key(*group, range.end))
            .collect();

        self.commit(operation, changes, changed)?;
        removed
            .iter()
            .try_for_each(|(group, range)| self.check_removed(*group, range))
    }

    /// Commits the changes of entries together with these records.
    fn commit(
        &mut self,
        operation: &'static str,
        mut changes: Changes,
        changed: Records,
    ) -> Result<(), StoreError> {
        let mut count = self.records.len() as u64;
        let mut sum = self.sum;

        for (name, sealed) in &changed {
            if let Some(old) = self.records.get(name) {
                sum = sum.wrapping_sub(checksum(old));
            } else {
                changes.puts.push((name_key(count), name.clone().into()));
                count += 1;
            }
            sum = sum.wrapping_add(checksum(sealed));
            changes.puts.push((record_key(name), sealed.clone()));
        }

        // The head is the first put and the count of commits the last, so the sum exposes an engine
        // that stops between them.
        let head = [VERSION, count, sum].map(u64::to_le_bytes).concat();
        let head = seal_record(HEAD, head);
        changes.puts.insert(0, (HEAD.into(), head));

        self.has_failed = true;
        self.engine
            .commit(changes)
            .map_err(engine_error(&self.place, operation))?;
        self.has_failed = false;

        self.records.extend(changed);
        self.sum = sum;
        Ok(())
    }

    /// Checks that the engine has deleted a range. The log's bounds hide removed entries, so an
    /// engine that keeps them would go unnoticed until the disk is full.
    fn check_removed(&self, group: GroupId, range: &Range<LogIndex>) -> Result<(), StoreError> {
        for index in [range.start, range.end.previous()] {
            if self.entry(group, index)?.is_some() {
                return Err(StoreError::Misuse {
                    place: self.place.clone(),
                    detail: format!(
                        "the engine has ignored a range deletion, and still has entry {index}: make its `commit` delete every \
                         key in `Changes::deletions`"
                    ),
                });
            }
        }
        Ok(())
    }
}

/// For `map_err`: the engine has failed to open or to commit.
pub(super) fn engine_error(
    place: &str,
    operation: &'static str,
) -> impl FnOnce(io::Error) -> StoreError {
    move |error| {
        if error.kind() == ErrorKind::InvalidData {
            return StoreError::damaged(place, "the engine's files", &error);
        }
        StoreError::io(place, operation)(error)
    }
}

fn record_key(name: &str) -> Vec<u8> {
    [b"r".as_slice(), name.as_bytes()].concat()
}

fn name_key(number: u64) -> Vec<u8> {
    [b"n".as_slice(), &number.to_be_bytes()].concat()
}

/// The checksum at the end of a record.
fn checksum(sealed: &[u8]) -> u64 {
    let bytes = sealed.last_chunk().copied().unwrap_or_default();
    u32::from_le_bytes(bytes).into()
}
