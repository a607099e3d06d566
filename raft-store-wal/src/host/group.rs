//! The log store and the stable store of one group of a host. They keep nothing in memory while the
//! group is idle.

use std::ops::Range;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use raft_core::entry::{Entries, Entry};
use raft_core::id::{ChainLink, GroupId, LogIndex};
use raft_core::internal::stores::stable_value;
use raft_core::store::records::{self, StableRecords};
use raft_core::store::{
    LogBounds, LogReader, LogStore, SnapshotStore, StableKey, StableStore, StoreError, Stores,
    WriteBuffer,
};
use raft_storage_common::upgrade;

use super::log::Log;
use crate::format::frame::Kind;

#[derive(Debug)]
struct Group {
    log: Arc<Log>,
    id: GroupId,
    unstaged: Mutex<Option<Box<Unstaged>>>,
}

/// The writes since the last `stage`. They are staged together, which keeps their order.
#[derive(Debug)]
struct Unstaged {
    log: WriteBuffer,
    /// The encoded stable records, if they change.
    stable: Option<Arc<[u8]>>,
}

/// The log store or the stable store of a group.
struct Handle(Arc<Group>);

struct Reader {
    log: Weak<Log>,
    group: GroupId,
}

pub(super) fn stores(log: Arc<Log>, id: GroupId, snapshots: Arc<dyn SnapshotStore>) -> Stores {
    let unstaged = Mutex::default();
    let group = Arc::new(Group { log, id, unstaged });
    Stores {
        log: Box::new(Handle(Arc::clone(&group))),
        stable: Box::new(Handle(group)),
        snapshots,
    }
}

/// Decodes the stable records of a group, which are empty if there are none.
pub(super) fn decode_stable(
    place: &str,
    group: GroupId,
    encoded: &[u8],
) -> Result<StableRecords, StoreError> {
    match encoded.is_empty() {
        true => Ok(StableRecords::new()),
        false => records::decode_stable(place, group, encoded),
    }
}

impl Group {
    fn place(&self) -> &str {
        &self.log.files.place
    }

    fn change<T>(&self, change: impl FnOnce(&mut Unstaged) -> T) -> T {
        change(self.unstaged.lock().get_or_insert_with(|| {
            let log = WriteBuffer::new(self.log.bounds(self.id));
            Box::new(Unstaged { log, stable: None })
        }))
    }

    /// The encoded stable records; empty if there are none.
    fn stable(&self) -> Arc<[u8]> {
        let unstaged = self
            .unstaged
            .lock()
            .as_ref()
            .and_then(|unstaged| unstaged.stable.clone());
        unstaged.unwrap_or_else(|| self.log.stable(self.id))
    }

    /// The link of a staged or durable entry.
    fn link(&self, index: LogIndex) -> Result<ChainLink, StoreError> {
        // Only durable entries can be read. A host stages each group once for a commit, so it
        // seldom has to wait here.
        let files = &self.log.files;
        let staged = self.log.bounds(self.id);
        if files.look(self.id, |state| state.bounds) != staged {
            self.log.commit_group(self.id)?;
        }
        let read = files.entries(self.id, index..index.next(), 1)?;
        read.first()
            .map(Entry::link)
            .ok_or_else(|| staged.missing(index, self.place()))
    }

    fn stage(&self) -> Result<(), StoreError> {
        let mut unstaged = self.unstaged.lock();
        let Some(changes) = unstaged
            .take()
            .filter(|unstaged| unstaged.stable.is_some() || !unstaged.log.is_empty())
        else {
            return Ok(());
        };
        self.log.stage(self.id, |frames, view| {
            if let Some(stable) = changes.stable {
                frames.record(self.id, Kind::Stable, &stable)?;
                view.stable = Some(stable);
            }
            if !changes.log.is_empty() {
                let bounds = changes.log.bounds();
                view.bounds = Some(bounds);
                frames.log(self.id, bounds, changes.log.entries())?;
            }
            Ok(())
        })
    }

    fn sync(&self) -> Result<(), StoreError> {
        self.stage()?;
        self.log.commit_group(self.id)
    }
}

impl LogStore for Handle {
    fn bounds(&self) -> Result<LogBounds, StoreError> {
        let unstaged = self
            .0
            .unstaged
            .lock()
            .as_ref()
            .map(|unstaged| unstaged.log.bounds());
        Ok(unstaged.unwrap_or_else(|| self.0.log.bounds(self.0.id)))
    }

    fn append(&mut self, entries: &[Entry]) -> Result<(), StoreError> {
        self.0
            .change(|unstaged| unstaged.log.append(entries, self.0.place()))
    }

    fn append_shared(&mut self, entries: &Entries) -> Result<(), StoreError> {
        self.0
            .change(|unstaged| unstaged.log.append_shared(entries, self.0.place()))
    }

    fn truncate_suffix(&mut self, from: LogIndex) -> Result<(), StoreError> {
        self.0
            .change(|unstaged| unstaged.log.truncate(from, |index| self.0.link(index)))
    }

    fn purge_prefix(&mut self, through: ChainLink) -> Result<(), StoreError> {
        self.0
            .change(|unstaged| unstaged.log.purge(through, |index| self.0.link(index)))
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.0.sync()
    }

    fn stage(&mut self) -> Result<(), StoreError> {
        self.0.stage()
    }

    fn reader(&self) -> Result<Box<dyn LogReader>, StoreError> {
        let (log, group) = (Arc::downgrade(&self.0.log), self.0.id);
        Ok(Box::new(Reader { log, group }))
    }
}

impl StableStore for Handle {
    fn get(&self, key: StableKey) -> Result<Option<Vec<u8>>, StoreError> {
        let encoded = self.0.stable();
        if encoded.is_empty() {
            return Ok(None);
        }
        let value = stable_value(self.0.place(), self.0.id, &encoded, key)?;
        Ok(value.map(<[u8]>::to_vec))
    }

    fn set(&mut self, key: StableKey, value: &[u8]) -> Result<(), StoreError> {
        self.set_with_log(key, value)?;
        self.0.sync()
    }

    fn set_with_log(&mut self, key: StableKey, value: &[u8]) -> Result<(), StoreError> {
        let mut stable = decode_stable(self.0.place(), self.0.id, &self.0.stable())?;
        stable.insert(key.name().to_owned(), value.to_vec());
        let encoded = records::encode_stable(self.0.place(), self.0.id, &stable)?;
        self.0
            .change(|unstaged| unstaged.stable = Some(encoded.into()));
        Ok(())
    }
}

impl LogReader for Reader {
    fn read(&mut self, range: Range<LogIndex>, bytes_max: usize) -> Result<Vec<Entry>, StoreError> {
        upgrade(&self.log)?
            .files
            .entries(self.group, range, bytes_max)
    }
}
