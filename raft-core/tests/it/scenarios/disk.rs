//! The disk of one node: its durable data, and the writes that wait for the next sync.

use std::collections::VecDeque;

use raft_core::consensus::{Sequence, Write};
use raft_core::entry::Entry;
use raft_core::id::{ChainLink, LogIndex};
use raft_core::memory::MemoryStores;
use raft_core::{FormerIncarnations, HardState, Identity};

use super::machine::Snapshot;

/// The disk of one node. It survives the node's crashes.
#[derive(Debug, Default)]
pub(crate) struct Disk {
    /// The data that a restart finds.
    pub(crate) durable: Image,
    /// Requested writes that are not durable, the oldest first.
    pub(crate) queue: VecDeque<Write>,
    /// Complete snapshots, the newest last.
    pub(crate) snapshots: Vec<Snapshot>,
    /// Receives snapshots that arrive in parts.
    pub(crate) arriving: MemoryStores,
}

/// A copy of a disk, with the identity that its node had then.
#[derive(Clone, Debug)]
pub(crate) struct DiskCopy {
    pub(crate) durable: Image,
    pub(crate) snapshots: Vec<Snapshot>,
    pub(crate) wipes: u64,
    pub(crate) identity: Identity,
}

/// Term, vote and log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Image {
    /// Term and vote.
    pub(crate) hard_state: HardState,
    /// The last purged entry.
    pub(crate) purged: ChainLink,
    /// The entries after it.
    pub(crate) log: Vec<Entry>,
    /// The former incarnations, if the stores were rebuilt.
    pub(crate) former: Option<FormerIncarnations>,
}

impl Disk {
    /// The contents if every queued write became durable. This is the log as its node sees it.
    pub(crate) fn with_queue(&self) -> Image {
        let mut image = self.durable.clone();
        for write in &self.queue {
            image.apply(write);
        }
        image
    }

    /// Makes the oldest `count` writes durable. Returns the number of the last one, if there was a write.
    pub(crate) fn sync(&mut self, count: usize) -> Option<Sequence> {
        let mut last = None;
        for _ in 0..count {
            let write = self.queue.pop_front()?;
            self.durable.apply(&write);
            last = Some(write.sequence);
            if self.queue.is_empty() {
                break;
            }
        }
        last
    }

    /// Power is lost. The oldest `kept` writes had reached the disk, and perhaps the hard state of the next
    /// one. Returns the lost writes.
    pub(crate) fn crash(&mut self, kept: usize, torn: bool) -> Vec<Write> {
        if kept > 0 {
            self.sync(kept);
        }
        if torn
            && let Some(write) = self.queue.front_mut()
            && let Some(hard_state) = write.hard_state.take()
        {
            self.durable.hard_state = hard_state;
        }
        self.queue.drain(..).collect()
    }

    /// Stores a snapshot. Replaces a snapshot of the same entry.
    pub(crate) fn keep_snapshot(&mut self, snapshot: Snapshot) {
        let id = snapshot.meta.id();
        self.snapshots.retain(|kept| kept.meta.id() != id);
        self.snapshots.push(snapshot);
    }

    /// Damages the newest snapshot.
    pub(crate) fn spoil_snapshot(&mut self) {
        let newest = self
            .snapshots
            .iter_mut()
            .max_by_key(|found| found.meta.id().index);
        newest.expect("there is a snapshot").is_spoilt = true;
    }

    /// The newest snapshot.
    pub(crate) fn newest_snapshot(&self) -> Option<&Snapshot> {
        self.snapshots
            .iter()
            .max_by_key(|found| found.meta.id().index)
    }
}

impl Image {
    /// The last entry, or the one before the log if the log is empty.
    pub(crate) fn last(&self) -> ChainLink {
        self.log.last().map_or(self.purged, Entry::link)
    }

    /// The entry at `index`.
    pub(crate) fn entry(&self, index: LogIndex) -> Option<&Entry> {
        self.log.iter().find(|entry| entry.index() == index)
    }

    /// Whether the image has the entry, or has purged its index.
    pub(crate) fn holds(&self, link: ChainLink) -> bool {
        let index = link.id.index;
        index <= self.purged.id.index || self.entry(index).is_some_and(|it| it.link() == link)
    }

    /// Executes one write as the contract of the stores requires.
    pub(crate) fn apply(&mut self, write: &Write) {
        if let Some(hard_state) = write.hard_state {
            self.hard_state = hard_state;
        }
        if let Some(from) = write.truncate_from {
            assert!(
                from > self.purged.id.index,
                "truncation from {from} reaches into the purged part, which ends with {}",
                self.purged
            );
            self.log.retain(|entry| entry.index() < from);
        }
        if let Some(through) = write.purge_through {
            self.purge(through);
        }
        for entry in &write.append {
            let last = self.last();
            assert!(entry.follows(last), "{entry:?} does not follow {last}");
            self.log.push(entry.clone());
        }
        if let Some(former) = self.former.as_mut().filter(|_| write.repaired) {
            former.is_repaired = true;
        }
    }

    /// Purges through `through`. If the log does not have exactly this entry, the whole log is removed.
    pub(crate) fn purge(&mut self, through: ChainLink) {
        if through.id.index <= self.purged.id.index {
            return;
        }
        let holds_it = self
            .entry(through.id.index)
            .is_some_and(|entry| entry.link() == through);
        match holds_it {
            true => self.log.retain(|entry| entry.index() > through.id.index),
            false => self.log.clear(),
        }
        self.purged = through;
    }
}
