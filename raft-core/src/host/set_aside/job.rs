//! The blocking work on copies of deleted replicas: saving one, writing it back into stores, and
//! removing it. It runs on a worker thread, one [`Step`] at a time.
//!
//! A copy is *pending* while the group's record in the host's catalog changes. After a crash, that
//! record decides whether a pending copy is kept or removed (see `set_aside/mod.rs`).

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use super::description::{CopyContents, Description, without_advice};
use super::listing::ReplicaCopy;
use super::read;
use super::save::Saver;
use super::storage::{DESCRIPTION, Draft, Name, Phase, Storage, write_failed};
use crate::checkpoint::stub::store_error;
use crate::config::Config;
use crate::host::catalog::{Entry, Origin, Record};
use crate::host::machines::{GroupInfo, StateMachines, guarded};
use crate::id::ChainLink;
use crate::store::walk::SCAN_BYTES;
use crate::store::{StableKey, StoreError, Stores, begin_new_incarnation};
use crate::transport::HostIdentity;

pub(in crate::host) struct CopyJob {
    pub(in crate::host) storage: Arc<Storage>,
    pub(in crate::host) name: Name,
    pub(in crate::host) step: Step,
}

pub(in crate::host) enum Step {
    /// Make a pending copy of a stopped replica.
    Save(Save),
    /// The record of the deletion is durable: make the pending copy permanent.
    Keep,
    /// Write the copy to empty stores, to bring the replica back. Then make the copy pending,
    /// unless it is incomplete.
    Fill(Fill),
    /// The replica's record is durable: remove the copy, if it is pending.
    Retire,
    /// Remove a copy that has expired, or is not wanted.
    Drop,
}

pub(in crate::host) struct Save {
    pub(in crate::host) stores: Result<Stores, StoreError>,
    /// `None` if the catalog record is lost.
    pub(in crate::host) info: Option<GroupInfo>,
    pub(in crate::host) record: Bytes,
    pub(in crate::host) cause: &'static str,
    /// Whether the replica's last start succeeded, which shows that the state machine is not ahead
    /// of the log.
    pub(in crate::host) has_started: bool,
    /// The limit on the size of all copies together.
    pub(in crate::host) bytes_max: u64,
}

pub(in crate::host) struct Fill {
    pub(in crate::host) stores: Result<Stores, StoreError>,
    pub(in crate::host) owner: HostIdentity,
    /// The size of the copy.
    pub(in crate::host) bytes: u64,
}

/// A step in the work on a copy is done.
#[derive(Debug)]
pub struct CopyDone {
    pub(in crate::host) name: Name,
    pub(in crate::host) outcome: CopyOutcome,
}

/// The result of each [`Step`]. The errors are human-readable text.
#[derive(Debug)]
pub(in crate::host) enum CopyOutcome {
    /// `None` if the replica is empty.
    Saved(Result<Option<ReplicaCopy>, String>),
    Kept(Result<(), String>),
    /// With the replica's encoded origin, which is empty if its record was lost.
    Filled(Result<Bytes, String>),
    Retired(Result<(), String>),
    Dropped(Result<(), String>),
}

impl CopyJob {
    /// Does the work, and closes the stores and the machine. Blocks.
    pub(in crate::host) fn perform(
        self,
        machines: &dyn StateMachines,
        config: &Config,
    ) -> CopyDone {
        let Self {
            storage,
            name,
            step,
        } = self;
        let outcome = match step {
            Step::Save(save) => {
                CopyOutcome::Saved(attempt(|| save.perform(&storage, name, machines, config)))
            }
            Step::Keep => CopyOutcome::Kept(attempt(|| {
                storage.advance(name, Phase::Pending, Phase::Kept)
            })),
            Step::Fill(fill) => {
                CopyOutcome::Filled(attempt(|| fill.perform(&storage, name, config)))
            }
            Step::Retire => CopyOutcome::Retired(attempt(|| storage.remove(name, Phase::Pending))),
            Step::Drop => CopyOutcome::Dropped(attempt(|| storage.remove(name, Phase::Kept))),
        };
        CopyDone { name, outcome }
    }
}

fn attempt<T>(work: impl FnOnce() -> Result<T, StoreError>) -> Result<T, String> {
    let done = guarded(work).map_err(|panic| panic.to_string())?;
    done.map_err(|error| without_advice(&error))
}

impl Save {
    fn perform(
        self,
        storage: &Storage,
        name: Name,
        machines: &dyn StateMachines,
        config: &Config,
    ) -> Result<Option<ReplicaCopy>, StoreError> {
        let draft = Draft::new(storage, name, self.bytes_max, config.disk_reserve);
        let mut saver = Saver::new(draft, self.info.as_ref(), machines);
        match self.stores {
            Ok(stores) => saver.copy_stores(&stores)?,
            Err(error) => {
                // The store is too corrupt to open. Copy its raw files, or its intact entries would
                // be lost.
                let Some(directory) = storage
                    .directory_of(name.group)
                    .filter(|_| error.is_damage())
                else {
                    return Err(error);
                };
                saver.contents.note_loss(&error);
                saver.copy_files(&directory, Path::new(""))?;
            }
        }

        if let Err(error) = saver.copy_later_state(self.has_started) {
            saver.copy_corrupt_state(error)?;
        }
        if saver.is_empty() {
            return Ok(None);
        }

        let (mut draft, contents) = saver.close();
        let description = Description {
            group: name.group,
            record: self.record,
            cause: self.cause.to_owned(),
            made_at: storage.date(),
            contents,
        };
        let encoded = description.encode()?;
        draft.write(DESCRIPTION, |out| {
            out.write_all(&encoded).map_err(write_failed)
        })?;

        let bytes = draft.finish()?;
        let directory = storage.path(name, Phase::Kept);
        Ok(Some(ReplicaCopy::of(
            &description,
            name.number,
            bytes,
            directory,
        )))
    }
}

impl Fill {
    fn perform(self, storage: &Storage, name: Name, config: &Config) -> Result<Bytes, StoreError> {
        let source = storage.source(name);
        let place = source.place(DESCRIPTION);
        let Description {
            record, contents, ..
        } = read::description(&source)?;
        let origin = origin_in(&Record::decode(name.group, &record)?, self.owner);
        let origin = origin.map_err(|reason| StoreError::misuse(&place, &reason))?;
        check_usable(&contents).map_err(|reason| StoreError::misuse(&place, &reason))?;
        storage
            .check_disk(self.bytes, config.disk_reserve)
            .map_err(fill_failed)?;

        let mut stores = self.stores?;
        let mut copy = read::stores(source, &contents);
        if let Some(meta) = &contents.snapshot {
            let (_, mut data) = copy.open_snapshot(meta.id())?;
            let mut sink = stores.snapshots.create(&meta.header)?;
            io::copy(&mut data, &mut sink).map_err(|error| store_error(meta, "copy", error))?;
            sink.finish()?;
        }

        for (key, record) in contents.stable_records() {
            stores.stable.set(key, &record)?;
        }

        if contents.purged != ChainLink::ORIGIN {
            stores.log.purge_prefix(contents.purged)?;
            stores.log.sync()?;
        }
        let mut last = contents.purged;
        while last.id.index < contents.intact.id.index {
            storage.check_open().map_err(fill_failed)?;
            let entries = copy.read(
                last.id.index.next()..contents.intact.id.index.next(),
                SCAN_BYTES,
            )?;
            stores.log.append(&entries)?;
            // Fsync each batch, because a store keeps entries in memory until then.
            stores.log.sync()?;
            last = stores.log.bounds()?.last;
        }

        // Some systems do not rename a directory with open files.
        drop(copy);
        if let Some(loss) = contents.loss {
            // An incomplete copy may lack votes or entries that the replica has acknowledged, so
            // the replica must come back as a new incarnation.
            begin_new_incarnation(stores.stable.as_mut(), loss)?;
        } else {
            storage.advance(name, Phase::Kept, Phase::Pending)?;
        }
        Ok(origin)
    }
}

fn origin_in(record: &Record, owner: HostIdentity) -> Result<Bytes, String> {
    if HostIdentity::new(record.cluster, record.node) != owner {
        return Err(format!(
            "the copy belongs to host {} of cluster {}",
            record.node, record.cluster
        ));
    }
    let origin = match &record.entry {
        Entry::Replica(origin) if origin.is_empty() => return Ok(Bytes::new()),
        Entry::Replica(origin) => Origin::decode(origin),
        Entry::Deleting { .. } | Entry::Deleted(_) => None,
    };
    let origin = Origin {
        is_revived: true,
        may_bootstrap_alone: false,
        ..origin.ok_or("its catalog record is not that of a replica")?
    };
    origin.encode().map_err(|error| error.to_string())
}

fn check_usable(contents: &CopyContents) -> Result<(), String> {
    let has = |key: StableKey| contents.records.contains_key(key.name());
    let is_usable = contents.has_base() && has(StableKey::Identity) && has(StableKey::HardState);
    match &contents.loss {
        Some(loss) if !is_usable => Err(format!("too little of the replica was intact: {loss}")),
        Some(_) | None => Ok(()),
    }
}

fn fill_failed(error: io::Error) -> StoreError {
    StoreError::io("the replica's stores", "write")(error)
}
