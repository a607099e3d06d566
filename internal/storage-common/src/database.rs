//! The interface to an ordered key-value database, such as redb or RocksDB.
//!
//! One database holds the data of a lone node (a node that runs a single group), or of all groups
//! of a host. Each group's entries and records are stored under a *key*, which is usually the
//! group's ID. A backend implements [`KeyedDatabase`], and this crate builds both kinds of store on
//! it.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use raft_core::entry::{Entry, LogOutline};
use raft_core::id::{ChainLink, GroupId, LogIndex};
use raft_core::store::records::{self, StableRecords};
use raft_core::store::{LogBounds, StoreError, SyncMark, WriteBuffer};

use crate::engine::{Engine, StableUpdate};

/// The key under which a lone node stores its data, whatever its group ID. Every database has the
/// records of this key.
pub const LONE_KEY: GroupId = GroupId::new(0);

/// Small values with their checksums, by name. See [`records`].
pub type Records = BTreeMap<String, Vec<u8>>;

/// A range that contains the names of all records.
pub const ALL_RECORDS: Range<&str> = "a".."{";

/// Which kind of node a database is laid out for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Layout {
    /// A lone node.
    Lone,
    /// A host. It also opens the database of a lone node.
    Host,
}

impl Layout {
    /// The format version that commits write into [`records::STORE`].
    pub const fn version(self) -> u32 {
        match self {
            Self::Lone => 1,
            Self::Host => 2,
        }
    }

    /// Decodes the value of [`records::STORE`] into the stored layout and the number of commits.
    ///
    /// # Errors
    /// [`StoreError::Damaged`], and [`StoreError::Format`] for a layout that `self` cannot open.
    pub fn decode(self, place: &str, sealed: &[u8]) -> Result<(Self, u64), StoreError> {
        match records::decode_store(place, self.version(), sealed) {
            Err(StoreError::Format { found, .. }) if self == Self::Host && found == "1" => {
                Self::Lone.decode(place, sealed)
            }
            decoded => Ok((self, decoded?)),
        }
    }
}

/// The content of one transaction. The fields take effect in their order.
#[derive(Debug)]
#[non_exhaustive]
pub struct Commit<'a> {
    /// The changes of logs with their new bounds, by key. A key may occur several times.
    pub logs: Vec<(GroupId, &'a WriteBuffer)>,
    /// The keys whose entries are all removed.
    pub cleared: &'a [GroupId],
    /// The records to replace.
    pub records: &'a Records,
}

impl Commit<'_> {
    /// What the watermark must record after this commit. It tracks only the log of [`LONE_KEY`].
    pub fn mark(&self) -> SyncMark {
        let newest = self.logs.iter().rfind(|(key, _)| *key == LONE_KEY);
        SyncMark {
            last: match self.cleared.contains(&LONE_KEY) {
                true => Some(ChainLink::ORIGIN),
                false => newest.map(|(_, log)| log.bounds().last),
            },
            sync_floor: self.logs.iter().any(|(_, log)| log.purges()),
        }
    }
}

/// An open database with entries by key and index, and [`records`] by name. As an [`Engine`] it
/// serves [`LONE_KEY`].
#[expect(
    clippy::missing_errors_doc,
    reason = "the errors are those of `LogStore`"
)]
pub trait KeyedDatabase: fmt::Debug + Send + Sync + 'static {
    /// The database's name in errors.
    fn name(&self) -> &str;

    /// A record with its checksum. A missing record is corruption.
    fn record(&self, name: &str) -> Result<Vec<u8>, StoreError>;

    /// The records whose names are in a range, with their checksums.
    fn records(&self, names: Range<&str>) -> Result<Records, StoreError>;

    /// Checks that the entries of a key begin and end where these bounds say.
    fn check_log(&self, key: GroupId, bounds: LogBounds) -> Result<(), StoreError>;

    /// As [`Engine::read`].
    fn read_log(
        &self,
        key: GroupId,
        range: Range<LogIndex>,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, StoreError>;

    /// As [`Engine::outline`].
    fn outline_log(&self, _key: GroupId) -> Result<LogOutline, StoreError> {
        Ok(LogOutline::default())
    }

    /// Returns the space of removed entries to the file system, because the disk is full.
    /// `free_bytes` is the space left on the disk, and `entry_bytes` the approximate size of all
    /// logs. Returns false if the disk has no room for that work. The default does nothing.
    fn shrink(&self, _entry_bytes: u64, _free_bytes: u64) -> Result<bool, StoreError> {
        Ok(true)
    }

    /// Makes one transaction durable, and raises the watermark. After an error, every later one
    /// fails.
    fn write(&self, operation: &'static str, commit: &Commit<'_>) -> Result<(), StoreError>;
}

/// The bounds of a key's log, and its stable records.
pub(crate) fn load(
    database: &impl KeyedDatabase,
    key: GroupId,
) -> Result<(LogBounds, StableRecords), StoreError> {
    let log = database.record(&records::log_name(key))?;
    let stable = database.record(&records::stable_name(key))?;
    Ok((
        records::decode_log(database.name(), key, &log)?,
        records::decode_stable(database.name(), key, &stable)?,
    ))
}

impl<D: KeyedDatabase> Engine for D {
    fn place(&self) -> &str {
        self.name()
    }

    fn group(&self) -> GroupId {
        LONE_KEY
    }

    fn load(&self) -> Result<(LogBounds, StableRecords), StoreError> {
        load(self, LONE_KEY)
    }

    fn commit(
        &self,
        operation: &'static str,
        log: Option<&WriteBuffer>,
        stable: Option<StableUpdate>,
    ) -> Result<(), StoreError> {
        let stable = stable.map(|(_, sealed)| (records::stable_name(LONE_KEY), sealed));
        let commit = Commit {
            logs: log.map(|log| (LONE_KEY, log)).into_iter().collect(),
            cleared: &[],
            records: &stable.into_iter().collect(),
        };
        self.write(operation, &commit)
    }

    fn read(&self, range: Range<LogIndex>, bytes_max: usize) -> Result<Vec<Entry>, StoreError> {
        self.read_log(LONE_KEY, range, bytes_max)
    }

    fn reclaim(&self, entry_bytes: u64, free_bytes: u64) -> Result<bool, StoreError> {
        self.shrink(entry_bytes, free_bytes)
    }

    fn outline(&self) -> Result<LogOutline, StoreError> {
        self.outline_log(LONE_KEY)
    }
}
