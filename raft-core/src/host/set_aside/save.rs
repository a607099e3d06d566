//! Saves the copy of a stopped replica before it is deleted. The replica may be corrupt, so corrupt
//! data is skipped, and the copy records the loss. Any other error fails the copy.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use super::description::{CopyContents, without_advice};
use super::storage::{Draft, FILES, LOG, SNAPSHOT, STATE, failed, write_failed};
use crate::checkpoint::store::NodeSnapshots;
use crate::checkpoint::stub::{Spooled, Stub, store_error};
use crate::consensus::Gathering;
use crate::entry::Entry;
use crate::hard_state::former_incarnations::FormerIncarnations;
use crate::hard_state::{HardState, Identity};
use crate::host::machines::{GroupInfo, StateMachines, guarded};
use crate::id::{ChainLink, LogIndex};
use crate::machine_error::corrupt_paths;
use crate::replica::workers::applier::Position;
use crate::snapshot::{ContentDigest, SnapshotMeta};
use crate::state_machine::{StateMachine, StateMachineError};
use crate::store::support::folders::content_of;
use crate::store::walk::{SCAN_BYTES, for_each_entry};
use crate::store::{
    LogBounds, LogReader, SnapshotStore, StableKey, StableRecord, StoreError, Stores,
};

const MACHINE: &str = "the state machine";

pub(super) struct Saver<'a> {
    draft: Draft<'a>,
    pub(super) contents: CopyContents,
    info: Option<&'a GroupInfo>,
    machines: &'a dyn StateMachines,
    /// The group's state machine. It is opened only if the stores may lack a part of its data.
    machine: Option<Box<dyn StateMachine>>,
    /// Whether the stores were rebuilt after corruption, and have not got their data back yet.
    is_rebuilding: bool,
    /// Whether the copy has the files of a corrupt machine.
    has_corrupt_state: bool,
}

impl<'a> Saver<'a> {
    pub(super) fn new(
        draft: Draft<'a>,
        info: Option<&'a GroupInfo>,
        machines: &'a dyn StateMachines,
    ) -> Self {
        Self {
            draft,
            contents: CopyContents::default(),
            info,
            machines,
            machine: None,
            is_rebuilding: false,
            has_corrupt_state: false,
        }
    }

    /// Drops the machine, which may panic, before the copy is finished.
    pub(super) fn close(self) -> (Draft<'a>, CopyContents) {
        drop(self.machine);
        (self.draft, self.contents)
    }

    /// Whether the replica had no more than an initial membership.
    pub(super) fn is_empty(&self) -> bool {
        let contents = &self.contents;
        contents.last.id.index <= LogIndex::FIRST
            && contents.snapshot.is_none()
            && contents.state.is_none()
            && contents.loss.is_none()
    }

    pub(super) fn copy_stores(&mut self, stores: &Stores) -> Result<(), StoreError> {
        for key in StableKey::ALL {
            let record = self.contents.unless_corrupt(stable_record(stores, key))?;
            if let Some(record) = record.flatten() {
                self.contents.records.insert(key.name().to_owned(), record);
            }
        }
        let former = self
            .contents
            .unless_corrupt(FormerIncarnations::load(stores.stable.as_ref()))?;
        self.is_rebuilding = former
            .flatten()
            .is_some_and(|former| former.is_rebuilding());

        let bounds = self
            .contents
            .unless_corrupt(stores.log.bounds())?
            .unwrap_or_default();
        self.copy_base(stores, bounds)?;
        let base = self
            .contents
            .snapshot
            .as_ref()
            .map_or(bounds.purged, |meta| meta.header.last);
        self.contents.purged = base;
        self.contents.intact = base;
        self.contents.last = base;
        if bounds.last.id.index <= base.id.index {
            return Ok(());
        }

        self.contents.last = bounds.last;
        // Write nothing for an empty replica, so that it can be deleted on a full disk.
        if self.is_empty() {
            self.contents.last = base;
        } else if let Some(mut reader) = self.contents.unless_corrupt(stores.log.reader())? {
            let contents = &mut self.contents;
            self.draft
                .write(LOG, |out| copy_log(reader.as_mut(), contents, out))?;
        }
        Ok(())
    }

    /// Copies the directory of a store that does not open, from which the offline tools can still
    /// read the intact entries.
    pub(super) fn copy_files(&mut self, root: &Path, folder: &Path) -> Result<(), StoreError> {
        for name in content_of(&root.join(folder))? {
            self.copy_path(root, &folder.join(name))?;
        }
        Ok(())
    }

    fn copy_path(&mut self, root: &Path, name: &Path) -> Result<(), StoreError> {
        let path = root.join(name);
        if path.is_dir() {
            self.copy_files(root, name)?;
        } else if path.is_file() {
            self.draft.write(Path::new(FILES).join(name), |out| {
                let copied = File::open(&path).and_then(|mut file| io::copy(&mut file, out));
                copied.map(drop).map_err(failed(&path, "copy"))
            })?;
        }
        Ok(())
    }

    /// If `error` says that the machine's state is corrupt, copies its files as they are. Returns
    /// any other error.
    pub(super) fn copy_corrupt_state(&mut self, error: StoreError) -> Result<(), StoreError> {
        let Some(paths) = corrupt_paths(&error) else {
            return Err(error);
        };
        self.contents.note_loss(&error);
        self.machine = None;
        if std::mem::replace(&mut self.has_corrupt_state, true) {
            return Ok(());
        }
        for path in paths {
            if let Some((root, name)) = path.parent().zip(path.file_name()) {
                self.copy_path(root, Path::new(name))?;
            }
        }
        Ok(())
    }

    /// Adds a snapshot of the state machine to the copy, if the machine has applied commands that
    /// the stores have lost.
    pub(super) fn copy_later_state(&mut self, has_started: bool) -> Result<(), StoreError> {
        let has_lost = self.contents.loss.is_some() || self.is_rebuilding;
        // With intact stores, the machine can be ahead only if the replica's last start failed,
        // because a start checks that. If the machine does not open either, go on without it.
        if !has_lost && (has_started || self.machine().is_err()) {
            return Ok(());
        }
        let covered = match self.contents.has_base() {
            true => self.contents.intact.id.index,
            false => LogIndex::ZERO,
        };
        if let Some(applied) = self
            .machine()?
            .last_applied()
            .filter(|applied| applied.index > covered)
        {
            self.contents.state = Some((applied, self.write_state(STATE)?));
            let loss = format!(
                "the log lacks commands that the state machine has applied, through entry {applied}"
            );
            self.contents.loss.get_or_insert(loss);
        }
        Ok(())
    }

    /// Copies the newest intact snapshot that the log continues, as a start would choose it.
    fn copy_base(&mut self, stores: &Stores, bounds: LogBounds) -> Result<(), StoreError> {
        let list = self.contents.unless_corrupt(stores.snapshots.list())?;
        let mut corruption = None;
        for meta in list
            .iter()
            .flatten()
            .filter(|meta| meta.id().index >= bounds.purged.id.index)
        {
            match self.copy_snapshot(stores, meta) {
                Ok(whole) => {
                    self.contents.snapshot = Some(whole);
                    return Ok(());
                }
                Err(error) if !error.is_damage() => self.copy_corrupt_state(error)?,
                Err(error) if meta.id().index > bounds.last.id.index => {
                    self.contents.note_loss(&error);
                }
                // An earlier snapshot and the log may have the same state.
                Err(error) => corruption = corruption.or(Some(error)),
            }
        }

        if bounds.purged != ChainLink::ORIGIN {
            let what = format!("entry {}", bounds.purged.id);
            let missing = StoreError::damaged("snapshots", what, &"no intact snapshot reaches it");
            self.contents.note_loss(&corruption.unwrap_or(missing));
        }
        Ok(())
    }

    fn copy_snapshot(
        &mut self,
        stores: &Stores,
        meta: &SnapshotMeta,
    ) -> Result<SnapshotMeta, StoreError> {
        let directory = match Stub::of(stores.snapshots.as_ref(), meta)? {
            Some(Stub::Placeholder(spooled)) => return self.take_snapshot(stores, meta, spooled),
            Some(Stub::Checkpoint(_)) => self.machine()?.state_directory(),
            None => None,
        };
        let snapshots = NodeSnapshots::new(Arc::clone(&stores.snapshots), directory);
        let (whole, mut data) = snapshots.open(meta.id())?;

        let digest = self.draft.write(SNAPSHOT, |out| {
            let copied = io::copy(&mut data, out);
            copied
                .map(drop)
                .map_err(|error| store_error(meta, "copy", error))
        })?;

        match digest.is_all_of(&whole) {
            true => Ok(whole),
            false => Err(StoreError::damaged(
                "snapshots",
                meta.to_string(),
                &"its checksum fails",
            )),
        }
    }

    /// Takes a full snapshot of the state machine, in place of `placeholder`: a stored snapshot
    /// that records only a position. The machine has the data as of that position or a later one.
    fn take_snapshot(
        &mut self,
        stores: &Stores,
        placeholder: &SnapshotMeta,
        spooled: Option<Spooled>,
    ) -> Result<SnapshotMeta, StoreError> {
        let mismatch = || {
            let detail = "the log does not lead from there to the machine's last applied entry";
            StoreError::damaged(MACHINE, placeholder.to_string(), &detail)
        };

        let end = stores
            .log
            .bounds()?
            .last
            .id
            .index
            .max(placeholder.id().index);
        let machine = self.machine()?;
        let applied = machine
            .last_applied()
            .filter(|applied| applied.index <= end)
            .ok_or_else(mismatch)?;

        let mut position = Position::after(&placeholder.header);
        let mut gathering = Gathering {
            open: spooled.map(|spooled| spooled.restore),
        };
        let since = placeholder.id().index.next()..applied.index.next();
        for_each_entry(stores.log.reader()?.as_mut(), since, |entry| {
            position.advance(&entry);
            // Only track whether a backup's restore is unfinished. A complete one is in the state
            // machine already.
            let _ = gathering.take(&entry);
            Ok::<_, StoreError>(())
        })?;

        let header = position
            .header()
            .filter(|header| header.last.id == applied)
            .ok_or_else(mismatch)?;
        if gathering.is_open() {
            let detail = "it has stopped within a restore, where it cannot take a snapshot";
            return Err(StoreError::misuse(MACHINE, detail));
        }

        machine.membership_changed(header.membership_at, &header.membership);
        let ContentDigest { size, checksum } = self.write_state(SNAPSHOT)?;
        Ok(SnapshotMeta {
            header,
            size,
            checksum,
        })
    }

    fn write_state(&mut self, part: &str) -> Result<ContentDigest, StoreError> {
        let machine = self.machine()?;
        if let Some(applied) = machine.last_applied() {
            machine
                .advance_to(applied)
                .map_err(machine_failed("snapshot"))?;
        }
        let view = machine.snapshot().map_err(machine_failed("snapshot"))?;
        self.draft.write(part, |out| {
            view.write(out).map_err(machine_failed("snapshot"))
        })
    }

    fn machine(&mut self) -> Result<&mut dyn StateMachine, StoreError> {
        let info = self.info.ok_or_else(|| {
            StoreError::misuse(
                MACHINE,
                "it cannot be opened, because the label of its group is lost",
            )
        })?;
        let machine = match self.machine.take() {
            Some(machine) => machine,
            None => guarded(|| self.machines.open(info))
                .flatten()
                .map_err(machine_failed("open"))?,
        };
        Ok(self.machine.insert(machine).as_mut())
    }
}

impl CopyContents {
    /// `None` for corrupt data, which is noted as lost.
    fn unless_corrupt<T>(&mut self, read: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
        match read {
            Err(error) if error.is_damage() => {
                self.note_loss(&error);
                Ok(None)
            }
            read => read.map(Some),
        }
    }

    pub(super) fn note_loss(&mut self, error: &StoreError) {
        self.loss.get_or_insert_with(|| without_advice(error));
    }
}

/// A stable record as it is stored. Those on which a vote depends are verified.
fn stable_record(stores: &Stores, key: StableKey) -> Result<Option<Vec<u8>>, StoreError> {
    let Some(record) = stores.stable.get(key)? else {
        return Ok(None);
    };
    match key {
        StableKey::HardState => HardState::from_record(&record).map(drop)?,
        StableKey::Identity => Identity::from_record(&record).map(drop)?,
        StableKey::FormerIncarnations => FormerIncarnations::from_record(&record).map(drop)?,
        _ => {}
    }
    Ok(Some(record))
}

/// Writes every intact entry after `contents.purged`, also those after a corrupt one.
fn copy_log(
    reader: &mut dyn LogReader,
    contents: &mut CopyContents,
    out: &mut dyn Write,
) -> Result<(), StoreError> {
    let first = contents.purged.id.index.next();
    let end = contents.last.id.index.next();
    let mut next = first;
    // A failed read does not tell which of its entries are intact.
    let mut reads_singly = false;

    while next < end {
        let range = next..if reads_singly { next.next() } else { end };
        let entries = match reader.read(range, SCAN_BYTES) {
            Err(error) if error.is_damage() && !reads_singly => {
                reads_singly = true;
                continue;
            }
            read => contents.unless_corrupt(read)?.unwrap_or_default(),
        };

        for entry in &entries {
            if entry.follows(contents.intact) {
                contents.intact = entry.link();
            } else if entry.index() == first && contents.snapshot.is_some() {
                // The log does not continue the snapshot, so it is obsolete: a leader's snapshot
                // has replaced it, and the replica has stopped before the purge.
                contents.last = contents.purged;
                return Ok(());
            }
            out.write_all(&entry.header()).map_err(write_failed)?;
            out.write_all(entry.payload().bytes())
                .map_err(write_failed)?;
        }
        next = entries.last().map_or(next, Entry::index).max(next).next();
    }

    if contents.intact != contents.last {
        let what = format!("entry {}", contents.intact.id.index.next());
        contents.note_loss(&StoreError::damaged(
            LOG,
            what,
            &"it does not continue the log",
        ));
    }
    Ok(())
}

fn machine_failed(operation: &'static str) -> impl FnOnce(StateMachineError) -> StoreError {
    move |error| StoreError::io(MACHINE, operation)(io::Error::other(error))
}
