//! The least that a state on disk can do: it appends each transaction to a file. So the cost of a command is the library's.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Read, Write as _};
use std::path::Path;

use raft_core::snapshot::SnapshotMeta;
use raft_core::typed::{Batch, DurableError, DurableStateMachine, Records};
use raft_core::{SnapshotView, StateMachineError};
use raft_service::{Group, OnDisk, Replicated as _};

use super::tally::{Command, Tally};

pub(super) struct Journal {
    file: File,
    tally: Tally,
    records: BTreeMap<u64, Vec<u8>>,
}

/// The new tally, and the changes of the library's records.
type Transaction = (Tally, Vec<(u64, Option<Vec<u8>>)>);

impl Journal {
    pub(super) fn group() -> Group<OnDisk<Self, ()>> {
        Group::on_disk(|opening| Ok((Self::open(&opening.directory()?.join("journal"))?, ())))
    }

    fn open(path: &Path) -> Result<Self, DurableError> {
        let mut journal = Self {
            file: File::options().append(true).create(true).open(path)?,
            tally: Tally::default(),
            records: BTreeMap::new(),
        };

        let mut stored = BufReader::new(File::open(path)?);
        while !stored.fill_buf()?.is_empty() {
            journal.adopt(rmp_serde::from_read(&mut stored).map_err(StateMachineError::new)?);
        }
        Ok(journal)
    }

    fn commit(&mut self, transaction: Transaction) -> Result<(), DurableError> {
        let bytes = rmp_serde::to_vec(&transaction).map_err(StateMachineError::new)?;
        self.file.write_all(&bytes)?;
        self.adopt(transaction);
        Ok(())
    }

    fn adopt(&mut self, (tally, records): Transaction) {
        self.tally = tally;
        for (key, value) in records {
            match value {
                Some(value) => self.records.insert(key, value),
                None => self.records.remove(&key),
            };
        }
    }
}

impl DurableStateMachine for Journal {
    type Command = Command;
    type Response = Tally;

    fn apply(&mut self, batch: Batch<'_, Self>) -> Result<(), DurableError> {
        let mut tally = self.tally;
        let records = batch.run(|entry, command| Ok(tally.apply(entry, command)))?;
        self.commit((tally, Vec::from_iter(records)))
    }

    fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
        Ok(Vec::from_iter(self.records.clone()))
    }

    fn snapshot(&mut self) -> Result<SnapshotView, DurableError> {
        let bytes = rmp_serde::to_vec(&self.tally).map_err(StateMachineError::new)?;
        Ok(SnapshotView::of_bytes(bytes))
    }

    fn restore(
        &mut self,
        _: &SnapshotMeta,
        from: &mut dyn Read,
        records: Records,
    ) -> Result<(), DurableError> {
        let tally = rmp_serde::from_read(from).map_err(StateMachineError::new)?;

        let deletions = self.records.keys().map(|key| (*key, None));
        self.commit((tally, deletions.chain(records).collect()))
    }
}
