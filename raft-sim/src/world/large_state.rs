//! Stores, receives and opens a replica's snapshots with the code of the product's snapshot thread.
//!
//! A state machine with a large state on disk does not write all of it into each snapshot. It may
//! return a *placeholder*, which records only its position so that the log may be purged; or it may
//! return a *checkpoint*, which refers to files. This file runs those paths, and checks that what
//! is sent or backed up has the right bytes.

use std::io::{self, Cursor, Read};
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use raft_core::id::{LogId, LogIndex, NodeId};
use raft_core::internal;
use raft_core::internal::sim::{NodeSnapshots, SnapshotKeeper};
use raft_core::restoration::Restoration;
use raft_core::snapshot::SnapshotMeta;
use raft_core::store::{SnapshotRead, SnapshotStore};
use raft_core::transport::SnapshotPart;

use super::connections::Stream;
use super::{Cluster, Occasion};
use crate::check::{Broken, CheckResult, broken};
use crate::node::SimNode;
use crate::node::machine::Machine;

/// The newest snapshot of a node that is to send it.
pub(super) enum Newest {
    /// The snapshot, and the reader of its bytes.
    Whole(Box<(SnapshotMeta, Machine)>, Box<dyn SnapshotRead>),
    Placeholder,
    Unreadable,
}

impl Cluster {
    /// Writes the snapshot that the node's state machine has frozen to the snapshot store.
    pub(super) fn store_view(&mut self, id: NodeId) -> CheckResult {
        self.announce(Occasion::Storing(id))?;
        let Some(frozen) = self
            .group
            .nodes
            .get_mut(&id)
            .and_then(|node| node.frozen.take())
        else {
            return Ok(()); // The node has crashed.
        };
        if self.has_no_room(id) {
            return self.snapshot_ended(id, Err("no room".to_owned()));
        }

        let is_placeholder = internal::sim::is_placeholder(&frozen.1);
        if let Some(directories) = self.directories().filter(|_| !is_placeholder) {
            directories.date_new_files(id);
        }

        let mut corruption = None;
        let taken = self.store(id, |node| {
            // Ask before storing, because the new snapshot replaces the corrupt one.
            let is_explained = node.may_be_corrupt();
            let corrupt = |detail| corruption = (!is_explained).then_some(detail);
            node.on_snapshots(|snapshots| keeper(snapshots).take(frozen, corrupt))
        })?;
        corruption.map_or(Ok(()), |detail| self.explain_unreadable(id, &detail))?;

        let Some(taken) = taken else {
            return Ok(());
        };
        let taken = taken.map_err(|error| error.to_string());
        let meta = taken.map_err(|detail| Broken {
            property: "the machine goes on",
            detail: format!("node {id}: its snapshot cannot be written: {detail}"),
        })?;

        if is_placeholder {
            self.count("placeholders");
            if self.is_within_purged_restore(id) {
                self.count("placeholders within a purged restore");
            }
        } else if self.is_checkpoint(id, &meta) {
            self.count("checkpoints taken");
        }
        self.snapshot_ended(id, Ok(meta))
    }

    /// Ends a stream whose bytes have all arrived. Returns its last entry if the receiver has stored the snapshot,
    /// and is still running.
    pub(super) fn store_received(&mut self, stream: &mut Stream) -> Result<Option<LogId>, Broken> {
        let (to, incoming) = (stream.to, stream.incoming.take());
        let completed = self.store(to, |node| {
            let incoming = incoming?;
            let completed = node.on_snapshots(|_| internal::sim::complete(incoming))?;
            // A checkpoint leaves no bytes here, because its files are in the state machine's
            // directory.
            if let Some(bytes) = node.parts.take_finished() {
                let (meta, machine) = Machine::saved(stream.meta.header.clone(), bytes);
                node.disk.keep_snapshot(meta, machine);
            }
            Some(completed)
        })?;
        let Some(Ok(meta)) = completed else {
            return Ok(None);
        };
        let stored = self.read_snapshot(to, meta.id())?.map(|(_, bytes)| bytes);
        if stored != stream.machine.saved {
            let detail = format!("node {to} has received other bytes as {meta}");
            return Err(Broken {
                property: "a received snapshot is the one that was sent",
                detail,
            });
        }
        if self.is_checkpoint(to, &meta) {
            self.count("checkpoints received");
        }
        Ok(Some(meta.id()))
    }

    /// Runs `work`, which stores a snapshot, and then lets a fault crash the node if its machine is
    /// on disk. `None` if the node has crashed.
    fn store<T>(
        &mut self,
        id: NodeId,
        work: impl FnOnce(&mut SimNode) -> Option<T>,
    ) -> Result<Option<T>, Broken> {
        let Some(node) = self.group.nodes.get_mut(&id) else {
            return Ok(None);
        };
        if !node.has_directory {
            return Ok(work(node));
        }
        let before = node.disk.durable().clone();
        let done = work(node);
        self.announce(Occasion::Stored(id, &before))?;
        Ok(done.filter(|_| !self.is_down(id)))
    }

    /// Opens the node's newest snapshot for sending, if it contains the entry at `reaches`.
    pub(super) fn open_newest(&mut self, id: NodeId, reaches: LogIndex) -> Result<Newest, Broken> {
        let Some(node) = self.group.nodes.get_mut(&id) else {
            return Ok(Newest::Unreadable);
        };
        let (snapshot, data) = match node.on_snapshots(|all| keeper(all).newest(reaches)) {
            None => {
                let snapshot = node.disk.snapshot_to_send(reaches);
                let bytes = snapshot
                    .as_ref()
                    .and_then(|(_, machine)| machine.saved.clone());
                let data: Box<dyn SnapshotRead> = Box::new(Cursor::new(bytes.unwrap_or_default()));
                (snapshot, data)
            }
            Some(Ok(Some((meta, data)))) => {
                let read = self.read_snapshot(id, meta.id())?;
                let whole = |(meta, bytes): (SnapshotMeta, _)| Machine::saved(meta.header, bytes);
                (read.map(whole), data)
            }
            Some(Ok(None)) => return Ok(Newest::Placeholder),
            Some(Err(detail)) => {
                self.explain_unreadable(id, &detail)?;
                return Ok(Newest::Unreadable);
            }
        };
        Ok(snapshot.map_or(Newest::Unreadable, |snapshot| {
            Newest::Whole(Box::new(snapshot), data)
        }))
    }

    /// Lets the receiver skip the checkpoint files that it has already. The sender follows only
    /// half of the time, because a real one may send more parts before it learns of the skip.
    pub(super) fn skip_held(&mut self, stream: &mut Stream, part: &SnapshotPart) -> io::Result<()> {
        let (Some(incoming), Some(parts)) = (&mut stream.incoming, &mut stream.parts) else {
            return Ok(());
        };
        incoming.skip_held()?;
        let held = incoming.kept().size;
        if held > part.offset + part.data.len() as u64 && self.streams.chance.coin() {
            parts.skip_to(held)?;
            if parts.offset() == held {
                self.count("skips of files that a receiver has");
            }
        }
        Ok(())
    }

    /// Reads and checks a requested snapshot as a backup, if the state machine is on disk. The
    /// snapshot ends with `last`. If a newer one has replaced it already, this reads the newer one,
    /// as `Node::create_backup` does.
    pub(super) fn back_up(&mut self, id: NodeId, mut last: LogId) -> CheckResult {
        if self.directories().is_none() {
            return Ok(());
        }
        let is_gone = |node: &&mut SimNode| {
            let mut stored = node.disk.durable().snapshots().iter();
            stored.all(|(meta, _)| meta.id() != last)
        };
        if let Some(node) = self.group.nodes.get_mut(&id).filter(is_gone) {
            match node.on_snapshots(|all| keeper(all).newest(last.index)) {
                Some(Ok(Some((newer, _)))) => last = newer.id(),
                Some(Ok(None)) => return Ok(()), // It is a placeholder, so this backup fails.
                Some(Err(_)) | None => {}
            }
        }
        let (Some((meta, bytes)), Some(user_machines)) =
            (self.read_snapshot(id, last)?, &mut self.group.user_machines)
        else {
            return Ok(());
        };
        user_machines.judge_backup(id, &Machine::saved(meta.header, bytes.clone()).1)?;
        self.count("backups taken");
        self.announce(Occasion::BackupTaken(&bytes))
    }

    /// Counts, for the coverage report, a start at which no whole snapshot covers the purged log,
    /// so that the node depends on its state machine's own files.
    pub(super) fn observe_base(&mut self, id: NodeId) {
        let Some(node) = self
            .group
            .nodes
            .get_mut(&id)
            .filter(|node| node.has_directory)
        else {
            return;
        };
        let purged = node.disk.durable().purged().id;
        let newest = node.on_snapshots(|snapshots| keeper(snapshots).newest(purged.index));
        if purged != LogId::ORIGIN && matches!(newest, Some(Ok(None))) {
            self.count("starts from a placeholder");
        }
        if self.is_within_purged_restore(id) {
            self.count("starts within a purged restore");
        }
    }

    /// Whether the node is collecting the chunks of a backup from its log, and the entry that began
    /// that restore has been purged.
    fn is_within_purged_restore(&self, id: NodeId) -> bool {
        self.group.nodes.get(&id).is_some_and(|node| {
            let queued = node.disk.unsynced().iter().flat_map(|write| &write.append);
            let entries = node.disk.durable().entries.iter().chain(queued);
            let mut parts = entries.filter_map(|entry| entry.payload().as_restoration());
            node.has_directory
                && node.is_gathering()
                && !parts.any(|part| matches!(part, Restoration::Begin { .. }))
        })
    }

    /// Reads all bytes of the snapshot that ends with `last`. `None` in a scenario test, or if a
    /// fault has corrupted the snapshot.
    fn read_snapshot(
        &mut self,
        id: NodeId,
        last: LogId,
    ) -> Result<Option<(SnapshotMeta, Bytes)>, Broken> {
        let read = |snapshots: &NodeSnapshots| {
            let (meta, mut data) = snapshots.open(last).map_err(io::Error::other)?;
            let mut bytes = Vec::new();
            data.read_to_end(&mut bytes).map(|_| (meta, bytes.into()))
        };
        match self
            .group
            .nodes
            .get_mut(&id)
            .and_then(|node| node.on_snapshots(read))
        {
            Some(Err(error)) => self
                .explain_unreadable(id, &error.to_string())
                .map(|()| None),
            read => Ok(read.and_then(Result::ok)),
        }
    }

    /// Reports an unreadable snapshot as a violation, unless a fault may have corrupted the disk. A
    /// state machine that modifies a checkpoint's files causes this violation.
    fn explain_unreadable(&self, id: NodeId, detail: &str) -> CheckResult {
        match self
            .group
            .nodes
            .get(&id)
            .is_some_and(SimNode::may_be_corrupt)
        {
            true => Ok(()),
            false => broken(
                "what was stored can be read",
                format!("node {id}: {detail}"),
            ),
        }
    }

    /// Whether the snapshot is a checkpoint: the store has only a stub, whose size differs from
    /// that of the `whole` stream.
    fn is_checkpoint(&self, id: NodeId, whole: &SnapshotMeta) -> bool {
        let stored = self
            .group
            .nodes
            .get(&id)
            .map(|node| node.disk.durable().snapshots());
        let mut stored = stored.into_iter().flatten();
        stored.any(|(meta, _)| meta.id() == whole.id() && meta.size != whole.size)
    }
}

fn keeper(snapshots: &NodeSnapshots) -> SnapshotKeeper<'_> {
    static STOPPING: AtomicBool = AtomicBool::new(false);
    SnapshotKeeper::new(snapshots, &STOPPING)
}
