//! Makes the core's writes durable, in order, with one fsync for each batch (group commit). Runs on
//! the log thread, or on the event loop for stores that never block.

use std::fmt;

use crate::consensus::{Sequence, Write};
use crate::hard_state::former_incarnations::FormerIncarnations;
use crate::hard_state::{HardState, Identity};
use crate::id::RecoveryEpoch;
use crate::store::{LogStore, ProtectiveStop, SpaceUse, StableRecord, StableStore, StoreError};

/// The log store and the stable store, to which the core's [`Write`]s go.
///
/// # After a crash
/// A batch is performed in this order: the *last* hard state in it, then every log operation, then one
/// sync. Nothing is reported before all of it is durable, so no promise depends on a part of it. The core
/// can restart from each of these states:
///
/// | crash | term and vote | log |
/// |---|---|---|
/// | before the hard state is set | old | old |
/// | after it, before the sync ends | old | old |
/// | | new | old, and a prefix of the operations |
/// | after the sync | new | new |
///
/// A term and vote that are ahead of the log are harmless: they only promise not to act in older terms.
/// Entries of a term that the node has forgotten would not be, so the hard state is written first. Only the
/// last hard state of a batch is written. To others this looks like a crash between two writes, because the
/// earlier ones were never reported.
pub struct LogWriter {
    log: Box<dyn LogStore>,
    stable: Box<dyn StableStore>,
}

/// A batch of writes that is durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Persisted {
    /// All writes through this one are durable.
    pub through: Sequence,
    /// The number of syncs of the log: one, or zero if only the hard state changed.
    pub log_syncs: u64,
}

impl LogWriter {
    /// A writer to these stores.
    pub fn new(log: Box<dyn LogStore>, stable: Box<dyn StableStore>) -> Self {
        Self { log, stable }
    }

    /// Makes a batch of writes durable, in order. A failed write or fsync is never retried, because
    /// it is unknown what has reached the disk.
    ///
    /// # Errors
    /// The error of the store. The node must stop.
    pub fn perform(&mut self, batch: &[Write]) -> Result<Persisted, StoreError> {
        let mut persisted = Persisted::default();

        // The stores must be empty when their recovery epoch changes, so split the batch there, and
        // store the epoch between the two parts.
        for part in batch.split_inclusive(|write| write.epoch.is_some()) {
            let written = self.write(part, false)?;
            persisted.through = written.through;
            persisted.log_syncs += written.log_syncs;
            if let Some(epoch) = part.last().and_then(|write| write.epoch) {
                self.store_epoch(epoch)?;
            }
        }
        Ok(persisted)
    }

    /// As [`LogWriter::perform`], but without an fsync. The writes are durable only after the
    /// host's next group commit, which covers all its replicas.
    pub(crate) fn stage(&mut self, batch: &[Write]) -> Result<Persisted, StoreError> {
        self.write(batch, true)
    }

    /// As [`LogStore::reclaim`].
    pub(crate) fn reclaim(&mut self, space: SpaceUse) -> Result<(), StoreError> {
        self.log.reclaim(space)
    }

    fn write(&mut self, batch: &[Write], is_staged: bool) -> Result<Persisted, StoreError> {
        for reason in batch
            .iter()
            .filter_map(|write| write.protective_stop.as_ref())
        {
            ProtectiveStop::new(reason).save(self.stable.as_mut())?;
        }

        let touches_log = is_staged || batch.iter().any(touches_log);
        match last_hard_state(batch) {
            Some(hard_state) if touches_log => hard_state.save_with_log(self.stable.as_mut())?,
            Some(hard_state) => hard_state.save(self.stable.as_mut())?,
            None => {}
        }

        if touches_log {
            for write in batch {
                self.change_log(write)?;
            }
            if is_staged {
                self.log.stage()?;
            } else {
                self.log.sync()?;
            }
        }

        if batch.iter().any(|write| write.repaired) {
            self.note_repair(is_staged)?;
        }

        let through = batch
            .last()
            .map_or(Sequence::default(), |write| write.sequence);
        let log_syncs = u64::from(touches_log);
        Ok(Persisted { through, log_syncs })
    }

    /// Records that the repair of these stores is over. This comes last, because the log that says so must
    /// be durable first.
    fn note_repair(&mut self, is_staged: bool) -> Result<(), StoreError> {
        let former = FormerIncarnations::load(self.stable.as_ref())?;
        former.map_or(Ok(()), |former| {
            let repaired = FormerIncarnations {
                is_repaired: true,
                ..former
            };
            if !is_staged {
                return repaired.save(self.stable.as_mut());
            }
            repaired.save_with_log(self.stable.as_mut())?;
            self.log.stage()
        })
    }

    fn store_epoch(&mut self, epoch: RecoveryEpoch) -> Result<(), StoreError> {
        let stored = Identity::load(self.stable.as_ref())?;
        stored.map_or(Ok(()), |identity| {
            Identity { epoch, ..identity }.save(self.stable.as_mut())
        })
    }

    /// Applies one write to the log.
    fn change_log(&mut self, write: &Write) -> Result<(), StoreError> {
        if let Some(from) = write.truncate_from {
            self.log.truncate_suffix(from)?;
        }
        if let Some(through) = write.purge_through {
            self.log.purge_prefix(through)?;
        }
        if !write.append.is_empty() {
            self.log.append_shared(&write.append)?;
        }
        Ok(())
    }
}

impl fmt::Debug for LogWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogWriter").finish_non_exhaustive()
    }
}

fn touches_log(write: &Write) -> bool {
    write.truncate_from.is_some() || write.purge_through.is_some() || !write.append.is_empty()
}

fn last_hard_state(batch: &[Write]) -> Option<HardState> {
    batch.iter().rev().find_map(|write| write.hard_state)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::{Entry, Proposal};
    use crate::id::{ChainLink, LogIndex, NodeId, Term};
    use crate::memory::MemoryStores;
    use crate::store::Stores;
    use crate::time::ClusterTime;

    fn writer(memory: &MemoryStores) -> LogWriter {
        let Stores { log, stable, .. } = memory.open();
        LogWriter::new(log, stable)
    }

    fn entry(previous: ChainLink, term: u64) -> Entry {
        let proposal = Proposal::command("x");
        Entry::new(previous, Term::new(term), ClusterTime::ZERO, proposal)
    }

    fn hard_state(term: u64) -> HardState {
        HardState {
            term: Term::new(term),
            vote: Some(NodeId::new(1)),
        }
    }

    #[test]
    fn a_batch_is_one_sync_and_one_cumulative_report() {
        let memory = MemoryStores::new();
        let first = entry(ChainLink::ORIGIN, 1);
        let lost = entry(first.link(), 1);
        let kept = entry(first.link(), 2);
        let batch = [
            Write {
                sequence: Sequence(4),
                hard_state: Some(hard_state(1)),
                append: [first, lost].into(),
                ..Write::default()
            },
            Write {
                sequence: Sequence(5),
                hard_state: Some(hard_state(2)),
                truncate_from: Some(LogIndex::new(2)),
                append: [kept.clone()].into(),
                ..Write::default()
            },
        ];
        let persisted = writer(&memory).perform(&batch).unwrap();
        assert_eq!(persisted.through, Sequence(5));
        assert_eq!(persisted.log_syncs, 1);
        memory.crash();
        let stores = memory.open();
        assert_eq!(stores.log.bounds().unwrap().last, kept.link());
        let stored = HardState::load(stores.stable.as_ref()).unwrap();
        assert_eq!(stored, Some(hard_state(2)));
    }

    #[test]
    fn a_vote_alone_does_not_sync_the_log() {
        let batch = [Write {
            sequence: Sequence(1),
            hard_state: Some(hard_state(3)),
            ..Write::default()
        }];
        let persisted = writer(&MemoryStores::new()).perform(&batch).unwrap();
        assert_eq!(persisted.log_syncs, 0);
    }
}
