//! Replaces a corrupt store on files by a new, empty one, so that the node can get its data from
//! the other members again. The corrupt files are moved aside.
//!
//! ```text
//! data/node-1/
//!   beginning-anew   the marker: a rebuild is in progress, and the record that it leaves
//!   damaged-1/       the corrupt data: database, watermark, and the snapshots that are not kept
//! ```
//!
//! The node has lost votes and entries, so it must never be taken for a new one. Therefore the new
//! database records from the start that the node's former incarnations have ended
//! ([`FormerIncarnations`]). A crash may come between any two steps, so a marker file lets the next
//! opening resume:
//!
//! | step | what a crash after it leaves | what the next opening does |
//! |---|---|---|
//! | 1. the marker is published | the marker, and the corrupt data in its place | continues with 2 |
//! | 2. database, watermark, and snapshots are moved, one after the other | some of them moved | moves the others |
//! | 3. the marker says that all is moved | no database | continues with 4 |
//! | 4. the new database is published | a database with its record, and the marker | continues with 5 |
//! | 5. the marker is removed | all is done | nothing |
//!
//! A folder that is on a separate disk stays where it is. Its content is set aside on that disk,
//! and `damaged-1` gets a link to it.
//!
//! Nothing is deleted. A disk that has corrupted three databases will probably corrupt a fourth, so
//! a fourth rebuild is rejected.

use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::{Deserialize, Serialize};

use super::file_snapshot::{FileSnapshotStore, ReadOnlySnapshots};
use super::support::directory::{create_directory, publish, sync_directory};
use super::support::folders::holds_data;
use super::support::folders::moves::{move_folder, set_file_aside};
use super::support::lock::DirectoryLock;
use super::support::names::REBUILD_MARKER as MARKER;
use super::support::other_store::reject_other_store;
use super::support::records::StableRecords;
use super::support::reserve::{WriteSize, with_reserve};
use super::{MigrationMarker, SnapshotStore, StableKey, StableRecord, StoreError};
use crate::codec;
use crate::hard_state::former_incarnations::FormerIncarnations;
use crate::old_formats::rebuild_marker;
use crate::remedy::without_remedy;
use crate::snapshot::SnapshotMeta;
use crate::store::support::paths::exists;

/// Replaces the corrupt store in one directory by an empty one, and keeps the corrupt files. For
/// authors of stores on files. Everybody else calls the `rebuild` function of a store crate.
///
/// Calls block. The caller holds the directory's lock from before [`Rebuild::new`] until the end.
#[derive(Debug)]
pub struct Rebuild<'a> {
    directory: &'a Path,
    database: &'a str,
    others: &'a [&'a str],
    _lock: &'a DirectoryLock,
}

/// The content of the marker.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Marker {
    /// The record with which the new database begins.
    former: FormerIncarnations,
    /// The directory for the corrupt data.
    aside: String,
    /// Whether all corrupt files have been moved to `aside`.
    is_moved: bool,
}

/// The number of times that stores in one directory may be rebuilt.
const TIMES_MAX: usize = 3;
/// The directory of snapshots, in every store on files.
const SNAPSHOTS: &str = "snapshots";
/// The first bytes of the marker's file. The last character is the version.
const MAGIC: &[u8] = b"raft begins anew 1";

impl<'a> Rebuild<'a> {
    /// Describes the store in `directory`. `database` is the name of its database, a file or a
    /// directory, and `others` are the names of the files that belong to it.
    pub fn new(
        directory: &'a Path,
        lock: &'a DirectoryLock,
        database: &'a str,
        others: &'a [&'a str],
    ) -> Self {
        Self {
            directory,
            database,
            others,
            _lock: lock,
        }
    }

    /// Begins a rebuild for `reason`, or continues one that was interrupted. From here on, every
    /// opening [finishes](Self::finish) the rebuild before it does anything else.
    ///
    /// `records` reads the stable records from the corrupt database, without changing it. They tell
    /// the owner of the stores. If they are corrupt too, or there is no database, the owner is
    /// unknown.
    ///
    /// # Errors
    /// [`StoreError::Misuse`] if the directory holds a [different store](reject_other_store),
    /// [`StoreError::KeepsFailing`] if this directory was rebuilt too often, [`StoreError::Moved`]
    /// or [`StoreError::Unfinished`] if its node runs on other stores, [`StoreError::Format`] for a
    /// snapshot of a later build, and any other error of `records`, because its cause may be fixed.
    /// Nothing has changed then.
    pub fn begin(
        &self,
        reason: &str,
        records: impl FnOnce() -> Result<StableRecords, StoreError>,
    ) -> Result<(), StoreError> {
        reject_other_store(self.directory, self.database)?;

        let reason = without_remedy(reason);
        // A snapshot of an unknown format must stop the rebuild before it has moved anything.
        ReadOnlySnapshots::open(self.path(SNAPSHOTS))?.list()?;
        match self.is_under_way() {
            Ok(true) => Ok(()),
            Ok(false) if holds_data(&self.path(self.database))? => {
                self.announce(former_incarnations(records(), reason)?)
            }
            Ok(false) => self.announce(FormerIncarnations::new(None, None, reason)),
            // The marker itself is corrupt, so the former incarnations in it are unknown.
            Err(error) if error.is_damage() => {
                self.announce(FormerIncarnations::new(None, None, reason))
            }
            Err(error) => Err(error),
        }
    }

    fn is_under_way(&self) -> Result<bool, StoreError> {
        Ok(self.marker()?.is_some())
    }

    /// Publishes the marker, which begins the rebuild.
    fn announce(&self, former: FormerIncarnations) -> Result<(), StoreError> {
        let aside = name_for_damaged(self.directory)?;
        self.publish_marker(&Marker {
            former,
            aside,
            is_moved: false,
        })
    }

    /// Completes a rebuild, if one is in progress. `create` publishes a new database that holds the
    /// given stable records and nothing else.
    ///
    /// # Errors
    /// [`StoreError`]; the next opening continues from the step that failed.
    pub fn finish(
        &self,
        create: impl Fn(&StableRecords) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        while self.step(&create)? {}
        Ok(())
    }

    /// Does the next step, durably. Returns whether there was one.
    fn step(
        &self,
        create: impl Fn(&StableRecords) -> Result<(), StoreError>,
    ) -> Result<bool, StoreError> {
        let Some(marker) = self.marker()? else {
            return Ok(false);
        };

        if !marker.is_moved {
            if !self.move_something(&marker)? {
                self.publish_marker(&Marker {
                    is_moved: true,
                    ..marker
                })?;
            }
        } else if !holds_data(&self.path(self.database))? {
            let name = StableKey::FormerIncarnations.name().to_owned();
            create(&StableRecords::from([(name, marker.former.to_record()?)]))?;
        } else {
            let path = self.path(MARKER);
            let place = path.display().to_string();
            fs::remove_file(&path).map_err(StoreError::io(place, "remove"))?;
            sync_directory(self.directory)?;
        }
        Ok(true)
    }

    /// Moves the next corrupt file aside. Returns whether there was one.
    fn move_something(&self, marker: &Marker) -> Result<bool, StoreError> {
        let aside = self.path(&marker.aside);
        create_directory(&aside)?;
        for name in [self.database].iter().chain(self.others) {
            let path = self.path(name);
            if holds_data(&path)? {
                move_folder(&path, &aside.join(name))?;
                return Ok(true);
            }
        }
        let path = self.path(SNAPSHOTS);
        if !exists(&path)? {
            return Ok(false);
        }
        move_unsound_snapshots(&FileSnapshotStore::open(&path)?, &marker.former, &aside)
    }

    fn marker(&self) -> Result<Option<Marker>, StoreError> {
        let path = self.path(MARKER);
        let place = path.display().to_string();
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(StoreError::reading(&place))?,
        };
        let corrupt =
            |detail: &dyn ToString| StoreError::damaged(&place, "the marker", &detail.to_string());
        let Some((checked, expected)) = bytes.split_last_chunk() else {
            return Err(corrupt(&"it is truncated"));
        };
        let (found, expected) = (crc32c::crc32c(checked), u32::from_le_bytes(*expected));
        let Some(encoded) = checked.strip_prefix(MAGIC).filter(|_| found == expected) else {
            return Err(corrupt(&format!(
                "checksum {found:08x}, expected {expected:08x}"
            )));
        };
        let marker = codec::decode("marker", encoded).or_else(|_| {
            rebuild_marker::decode(encoded).map(|(former, aside, is_moved)| Marker {
                former,
                aside,
                is_moved,
            })
        });
        Ok(Some(marker.map_err(|error| corrupt(&error))?))
    }

    fn publish_marker(&self, marker: &Marker) -> Result<(), StoreError> {
        let path = self.path(MARKER);
        let aside = path.with_extension("tmp");
        let place = aside.display().to_string();
        let encoded = codec::encode("marker", marker);
        let encoded = encoded.map_err(|error| StoreError::misuse(&place, &error))?;
        let mut bytes = [MAGIC, &encoded].concat();
        bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
        with_reserve(self.directory, WriteSize::Small, || {
            fs::write(&aside, &bytes).map_err(StoreError::io(&place, "write"))?;
            publish(&aside, &path)
        })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }
}

/// The names under which rebuilds keep corrupt files.
pub fn names_for_damaged() -> impl Iterator<Item = String> {
    (1..=TIMES_MAX).map(|number| format!("damaged-{number}"))
}

/// The first name `damaged-N` that is free in `directory`.
///
/// # Errors
/// [`StoreError::KeepsFailing`] if the directory was rebuilt too often, [`StoreError::Io`].
pub fn name_for_damaged(directory: &Path) -> Result<String, StoreError> {
    for name in names_for_damaged() {
        if !exists(&directory.join(&name))? {
            return Ok(name);
        }
    }
    Err(StoreError::KeepsFailing {
        place: directory.display().to_string(),
        times: TIMES_MAX,
    })
}

/// Makes the record of the former incarnations from the stable records of the corrupt stores.
///
/// # Errors
/// The errors of `records` that are not corruption, and those of a [`MigrationMarker`] in them.
pub fn former_incarnations(
    records: Result<StableRecords, StoreError>,
    reason: &str,
) -> Result<FormerIncarnations, StoreError> {
    // Only corruption is a reason to continue without the records. Any other error may be fixable.
    let records = match records {
        Err(error) if error.is_damage() => {
            tracing::warn!(%error, "failed to read the identity in the corrupt stores");
            StableRecords::new()
        }
        read => read?,
    };
    let record = |key: StableKey| records.get(key.name());

    // Do not rebuild stores that a migration has retired or not yet completed. The node runs on
    // other stores, so no incarnation has ended.
    let relocation = record(StableKey::MigrationMarker);
    if let Some(Ok(relocation)) = relocation.map(|bytes| MigrationMarker::from_record(bytes)) {
        relocation.permit()?;
    }

    let identity = record(StableKey::Identity);
    let identity = identity.and_then(|bytes| StableRecord::from_record(bytes).ok());
    let before =
        record(StableKey::FormerIncarnations).map(|bytes| StableRecord::from_record(bytes));
    Ok(match before {
        Some(Err(_)) => FormerIncarnations::new(None, None, reason),
        None => FormerIncarnations::new(identity, None, reason),
        Some(Ok(before)) => FormerIncarnations::new(identity, Some(before), reason),
    })
}

/// Moves the snapshots that rebuilt stores must not contain into the directory `aside`. Returns
/// whether there were any.
///
/// # Errors
/// [`StoreError::Io`], and [`StoreError::Format`] for a snapshot of a later build.
pub fn move_unsound_snapshots(
    store: &FileSnapshotStore,
    former: &FormerIncarnations,
    aside: &Path,
) -> Result<bool, StoreError> {
    // If the owner is unknown, the snapshots might belong to another group.
    let unsound = store.unsound(former.identity.is_some())?;
    for file in &unsound {
        create_directory(aside)?;
        set_file_aside(file, &aside.join(file.file_name().unwrap_or_default()))?;
    }
    Ok(!unsound.is_empty())
}

impl FileSnapshotStore {
    /// The snapshots that the new stores must not contain: corrupt ones, those whose membership
    /// records no incarnations, and all of them unless the stores' owner `is_known`.
    fn unsound(&self, is_known: bool) -> Result<Vec<PathBuf>, StoreError> {
        let mut unsound = self.corrupt_files()?;
        for meta in self.list()? {
            let is_founding = meta.header.membership.is_founding();
            if !is_known || is_founding || !self.is_intact(&meta)? {
                unsound.push(self.file_of(&meta));
            }
        }
        Ok(unsound)
    }

    /// Verifies the snapshot by reading it to its end.
    fn is_intact(&self, meta: &SnapshotMeta) -> Result<bool, StoreError> {
        let (_, mut data) = match self.open(meta.id()) {
            Err(error) if error.is_damage() => return Ok(false),
            opened => opened?,
        };
        match io::copy(&mut data, &mut io::sink()) {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(false),
            Err(error) => {
                let place = self.file_of(meta).display().to_string();
                Err(StoreError::io(place, "read")(error))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::sync::Arc;

    use crate::memory::fixtures::{header, identity, link};
    use tempfile::TempDir;

    fn former(is_readable: bool) -> FormerIncarnations {
        FormerIncarnations::new(is_readable.then(|| identity(3)), None, "rot")
    }

    fn keep_snapshot(directory: &Path, index: u64, is_founding: bool) -> PathBuf {
        let store = FileSnapshotStore::open(directory.join(SNAPSHOTS)).unwrap();
        let mut header = header(link(1, index, 0));
        if !is_founding {
            header.membership = Arc::new(header.membership.with_incarnations([(1, 1)]));
        }
        let mut sink = store.create(&header).unwrap();
        sink.write_all(b"state").unwrap();
        store.file_of(&sink.finish().unwrap())
    }

    /// A corrupt directory, with a sound snapshot at 10, a corrupt one at 20, and one of the
    /// bootstrap.
    fn corrupt() -> TempDir {
        let directory = TempDir::new().unwrap();
        for name in ["db", "floor"] {
            fs::write(directory.path().join(name), "old").unwrap();
        }
        keep_snapshot(directory.path(), 10, false);
        keep_snapshot(directory.path(), 5, true);
        let file = keep_snapshot(directory.path(), 20, false);
        let mut bytes = fs::read(&file).unwrap();
        let at = bytes.len() - 17;
        bytes[at] ^= 1;
        fs::write(&file, bytes).unwrap();
        directory
    }

    fn create(directory: &Path, records: &StableRecords) -> Result<(), StoreError> {
        let former =
            FormerIncarnations::from_record(&records[StableKey::FormerIncarnations.name()])?;
        fs::write(directory.join("db"), &former.reason).map_err(StoreError::io("db", "write"))
    }

    fn snapshots(directory: &Path) -> Vec<u64> {
        let store = FileSnapshotStore::open(directory.join(SNAPSHOTS)).unwrap();
        let list = store.list().unwrap().into_iter();
        list.map(|meta| meta.id().index.get()).collect()
    }

    /// Takes `steps` steps, like a process that is killed after them.
    fn begin(directory: &Path, steps: usize) -> bool {
        let lock = DirectoryLock::acquire(directory).unwrap();
        let beginning = Rebuild::new(directory, &lock, "db", &["floor"]);
        beginning.announce(former(true)).unwrap();
        let create = |records: &StableRecords| create(directory, records);
        (0..steps).all(|_| beginning.step(create).unwrap())
    }

    fn finish(directory: &Path) {
        let lock = DirectoryLock::acquire(directory).unwrap();
        let beginning = Rebuild::new(directory, &lock, "db", &["floor"]);
        assert!(beginning.is_under_way().unwrap());
        let finished = beginning.finish(|records| create(directory, records));
        finished.unwrap();
        assert!(!beginning.is_under_way().unwrap());
    }

    #[test]
    fn a_crash_after_any_step_is_gone_on_from() {
        let mut steps = 0;
        loop {
            let directory = corrupt();
            let path = directory.path();
            let left_something = begin(path, steps);
            if !left_something {
                break;
            }
            if path.join(MARKER).exists() {
                finish(path);
            }
            assert_eq!(fs::read(path.join("db")).unwrap(), b"rot", "{steps}");
            assert!(!path.join("floor").exists());
            assert_eq!(snapshots(path), [10], "{steps}");
            let aside = path.join("damaged-1");
            for name in ["db", "floor"] {
                assert_eq!(fs::read(aside.join(name)).unwrap(), b"old", "{steps}");
            }
            assert_eq!(fs::read_dir(aside).unwrap().count(), 4, "{steps}");
            steps += 1;
        }
        assert!(steps > 5, "{steps}");
    }

    #[test]
    fn snapshots_of_nobody_knows_whom_are_set_aside() {
        let directory = corrupt();
        let path = directory.path();
        let lock = DirectoryLock::acquire(path).unwrap();
        let beginning = Rebuild::new(path, &lock, "db", &["floor"]);
        beginning.announce(former(false)).unwrap();
        let finished = beginning.finish(|records| create(path, records));
        finished.unwrap();
        assert!(snapshots(path).is_empty());
    }

    #[test]
    fn a_disk_that_fails_a_fourth_time_is_given_up() {
        let directory = corrupt();
        let path = directory.path();
        for number in 1..=TIMES_MAX {
            begin(path, 0);
            finish(path);
            assert!(path.join(format!("damaged-{number}")).exists());
        }
        let lock = DirectoryLock::acquire(path).unwrap();
        let beginning = Rebuild::new(path, &lock, "db", &["floor"]);
        let refused = beginning.announce(former(true)).unwrap_err();
        assert!(refused.to_string().contains("replace"), "{refused}");
        assert!(!refused.is_damage() && !beginning.is_under_way().unwrap());
    }

    #[test]
    fn the_directory_of_a_different_store_is_not_rebuilt() {
        let directory = corrupt();
        let path = directory.path();
        fs::rename(path.join("db"), path.join("raft.redb")).unwrap();
        let lock = DirectoryLock::acquire(path).unwrap();
        let rebuild = Rebuild::new(path, &lock, "db", &["floor"]);

        let begun = rebuild.begin("it is missing", || Ok(StableRecords::new()));

        assert!(begun.unwrap_err().to_string().contains("migrate"));
        assert!(!rebuild.is_under_way().unwrap());
    }

    #[test]
    fn a_marker_that_rots_is_corrupt_and_not_absent() {
        let directory = corrupt();
        let path = directory.path();
        begin(path, 0);
        let marker = path.join(MARKER);
        let intact = fs::read(&marker).unwrap();
        let lock = DirectoryLock::acquire(path).unwrap();
        let beginning = Rebuild::new(path, &lock, "db", &["floor"]);
        for bit in 0..intact.len() * 8 {
            let mut spoilt = intact.clone();
            spoilt[bit / 8] ^= 1 << (bit % 8);
            fs::write(&marker, spoilt).unwrap();
            assert!(beginning.is_under_way().unwrap_err().is_damage());
        }
    }
}
