//! The log store.

use std::ops::Bound;
use std::sync::Arc;

use raft_core::entry::{Entries, Entry, LogOutline};
use raft_core::id::{ChainLink, LogIndex};
use raft_core::store::{
    LogBounds, LogReader, LogStore, StoreError, SyncMark, WriteBuffer, records,
};
use redb::WriteTransaction;

use crate::database::{self, Change, Database};
use crate::error::Failure;
use crate::layout::{self, ENTRIES, GROUP, RecordsTable};
use crate::reader::{RedbReader, outline, read_entry};

/// Keeps calls in memory until the sync, which is one commit.
#[derive(Debug)]
pub(crate) struct RedbLog {
    database: Arc<Database>,
    unsynced: WriteBuffer,
}

impl RedbLog {
    pub(crate) fn new(database: Arc<Database>) -> Result<Self, StoreError> {
        let bounds = database.read("read the bounds", database::bounds)?;
        Ok(Self {
            database,
            unsynced: WriteBuffer::new(bounds),
        })
    }
}

impl LogStore for RedbLog {
    fn bounds(&self) -> Result<LogBounds, StoreError> {
        Ok(self.unsynced.bounds())
    }

    fn append(&mut self, entries: &[Entry]) -> Result<(), StoreError> {
        self.unsynced.append(entries, self.database.place())
    }

    fn append_shared(&mut self, entries: &Entries) -> Result<(), StoreError> {
        self.unsynced.append_shared(entries, self.database.place())
    }

    fn truncate_suffix(&mut self, from: LogIndex) -> Result<(), StoreError> {
        let durable_link = |index| durable_link(&self.database, index);
        self.unsynced.truncate(from, durable_link)
    }

    fn purge_prefix(&mut self, through: ChainLink) -> Result<(), StoreError> {
        let durable_link = |index| durable_link(&self.database, index);
        self.unsynced.purge(through, durable_link)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        if self.unsynced.is_empty() {
            return self.database.commit_with_log("sync the log");
        }
        let change = Change {
            apply: &|transaction, records| apply(transaction, records, &self.unsynced),
            mark: SyncMark {
                last: Some(self.unsynced.bounds().last),
                sync_floor: self.unsynced.purges(),
            },
        };
        self.database.commit("sync the log", &change)?;
        self.unsynced.committed();
        Ok(())
    }

    fn outline(&mut self) -> Result<LogOutline, StoreError> {
        self.database.read("read entries", outline)
    }

    fn reader(&self) -> Result<Box<dyn LogReader>, StoreError> {
        Ok(Box::new(RedbReader::new(&self.database)))
    }
}

fn durable_link(database: &Database, index: LogIndex) -> Result<ChainLink, StoreError> {
    let entry = database.read("read an entry", |transaction, place| {
        read_entry(&transaction.open_table(ENTRIES)?, place, index)
    })?;
    Ok(entry.link())
}

fn apply(
    transaction: &WriteTransaction,
    table: &mut RecordsTable<'_>,
    unsynced: &WriteBuffer,
) -> Result<(), Failure> {
    let mut entries = transaction.open_table(ENTRIES)?;
    for removed in unsynced.removals() {
        if removed.is_empty() {
            continue;
        }
        let from = layout::entry_key(removed.start);
        let to = layout::entry_key(removed.end);
        entries.retain_in(from..to, |_, _| false)?;
    }
    // All are after the last entry. The cursor fills pages one after the other, without a search for each entry.
    let mut end = entries.upper_bound_mut(Bound::<(u64, u64)>::Unbounded)?;
    let mut record = Vec::new();
    for entry in unsynced.entries() {
        record.clear();
        entry.encode_into(&mut record);
        end.insert_before(layout::entry_key(entry.index()), record.as_slice())?;
    }
    end.close()?;
    let log = records::encode_log(GROUP, unsynced.bounds());
    table.insert(records::log_name(GROUP).as_str(), log.as_slice())?;
    Ok(())
}
