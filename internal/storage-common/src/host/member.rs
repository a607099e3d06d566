//! Presents one group's part of a host's database as an [`Engine`], so that the group gets the same
//! log store and stable store as a lone node.

use std::ops::Range;
use std::sync::Arc;

use raft_core::entry::{Entry, LogOutline};
use raft_core::id::{GroupId, LogIndex};
use raft_core::store::records::StableRecords;
use raft_core::store::{LogBounds, StoreError, WriteBuffer};

use super::shared::SharedDatabase;
use crate::database::{KeyedDatabase, load};
use crate::engine::{Engine, StableUpdate};

#[derive(Debug)]
pub(super) struct Member<D> {
    shared: Arc<SharedDatabase<D>>,
    key: GroupId,
}

impl<D: KeyedDatabase> Member<D> {
    pub(super) fn new(shared: &Arc<SharedDatabase<D>>, group: GroupId) -> Self {
        Self {
            shared: Arc::clone(shared),
            key: shared.key(group),
        }
    }
}

impl<D: KeyedDatabase> Engine for Member<D> {
    fn place(&self) -> &str {
        self.shared.database.name()
    }

    fn group(&self) -> GroupId {
        self.key
    }

    fn load(&self) -> Result<(LogBounds, StableRecords), StoreError> {
        if self.shared.settle(self.key)?.is_reset(self.key) {
            return Ok(Default::default());
        }
        let (bounds, stable) = load(&self.shared.database, self.key)?;
        self.shared.database.check_log(self.key, bounds)?;
        Ok((bounds, stable))
    }

    /// The changes of the other groups join this transaction.
    fn commit(
        &self,
        operation: &'static str,
        log: Option<&WriteBuffer>,
        stable: Option<StableUpdate>,
    ) -> Result<(), StoreError> {
        let mut pending = self.shared.pending();
        pending.change(self.key, log.is_some(), stable);
        let log = log.map(|log| (self.key, log));
        self.shared.flush(&mut pending, operation, log)
    }

    fn stage(
        &self,
        log: Option<WriteBuffer>,
        stable: Option<StableUpdate>,
    ) -> Result<(), StoreError> {
        self.shared.pending().stage(self.key, log, stable);
        Ok(())
    }

    fn settle(&self) -> Result<(), StoreError> {
        self.shared.settle(self.key).map(drop)
    }

    fn read(&self, range: Range<LogIndex>, bytes_max: usize) -> Result<Vec<Entry>, StoreError> {
        self.shared.database.read_log(self.key, range, bytes_max)
    }

    fn outline(&self) -> Result<LogOutline, StoreError> {
        self.shared.database.outline_log(self.key)
    }
}
