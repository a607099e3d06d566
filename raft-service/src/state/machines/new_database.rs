//! Tells a database that was newly created for a replica from one with existing data, also after a restart.
//!
//! The initial voters of a group must agree on one database, and a new one is replaced by an imported one. But a new
//! database is not empty: it may have a schema.
//!
//! So the marker file `states/ID.new` is created with the replica's directory, and gets the database's fingerprint
//! after its first opening. The database is new as long as it has that fingerprint. One that an operator has put in its
//! place is not.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use raft_core::snapshot::ContentDigest;
use raft_core::{StateMachine, StateMachineError};

/// The marker file beside a replica's directory.
pub(super) struct NewDatabaseMarker<'a> {
    directory: &'a Path,
    path: PathBuf,
}

/// Computes the size and the checksum of the bytes that are written to it.
#[derive(Default)]
struct Checksummer(ContentDigest);

/// Begins the file, and names its format.
const HEADER: &str = "raft-new-database 1";

impl<'a> NewDatabaseMarker<'a> {
    pub(super) fn of(directory: &'a Path) -> Self {
        let path = directory.with_extension("new");
        Self { directory, path }
    }

    /// Call this before the directory is created. The fsync of their parent makes both durable.
    pub(super) fn create(&self) -> Result<(), StateMachineError> {
        File::create(&self.path).map_err(|error| self.failure("create", &error))?;
        Ok(())
    }

    pub(super) fn remove(&self) -> Result<(), StateMachineError> {
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(self.failure("remove", &error))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Whether the database of `machine`, which has none of the library's records yet, is new. Stores the fingerprint
    /// at the first call. `unchanged_since_creation` says that nobody can have replaced the database since the marker
    /// was created. Blocks.
    pub(super) fn is_new(
        &self,
        machine: &mut dyn StateMachine,
        unchanged_since_creation: bool,
    ) -> Result<bool, StateMachineError> {
        let stored = match fs::read(&self.path) {
            Ok(stored) => stored,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
            Err(error) => return Err(self.failure("read", &error)),
        };
        if stored.is_empty() && !unchanged_since_creation {
            return Ok(false);
        }

        let line = format!("{HEADER} {}\n", self.fingerprint(machine)?);
        if stored.is_empty() {
            fs::write(&self.path, line).map_err(|error| self.failure("write", &error))?;
            return Ok(true);
        }
        Ok(stored == line.as_bytes())
    }

    /// Makes the fingerprint durable.
    pub(super) fn fsync(&self) -> Result<(), StateMachineError> {
        let file = File::options().write(true).open(&self.path);
        file.and_then(|file| file.sync_all())
            .map_err(|error| self.failure("fsync", &error))
    }

    /// Identifies the database's contents. The digest is best, because two snapshots of one state may differ. A machine
    /// with neither leaves only its files, which may change whenever it is opened.
    fn fingerprint(&self, machine: &mut dyn StateMachine) -> Result<String, StateMachineError> {
        // The node reports a faulty digest, and does not stop for it.
        let digest = AssertUnwindSafe(|| machine.digest_view().ok()??.compute().ok());
        if let Ok(Some(sum)) = catch_unwind(digest) {
            return Ok(format!("digest {sum:032x}"));
        }

        let mut snapshot = Checksummer::default();
        if machine.snapshot()?.write(&mut snapshot).is_ok() {
            return Ok(snapshot.describe("snapshot"));
        }

        let mut files = Checksummer::default();
        write_files(self.directory, &mut files).map_err(|error| {
            let directory = self.directory.display();
            StateMachineError::new(format!("cannot read the files in {directory}: {error}"))
        })?;
        Ok(files.describe("files"))
    }

    fn failure(&self, action: &str, error: &io::Error) -> StateMachineError {
        StateMachineError::new(format!("cannot {action} {}: {error}", self.path.display()))
    }
}

impl Checksummer {
    fn describe(&self, source: &str) -> String {
        format!("{source} {} {:08x}", self.0.size, self.0.checksum)
    }
}

impl Write for Checksummer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.add(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes the name, size and modification time of each file. Opens none, because closing it would release the
/// database's locks on it.
fn write_files(directory: &Path, out: &mut Checksummer) -> io::Result<()> {
    let paths = fs::read_dir(directory)?.map(|item| Ok(item?.path()));
    let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
    paths.sort_unstable();

    for path in paths {
        let found = path.symlink_metadata()?;
        if found.is_dir() {
            write_files(&path, out)?;
        } else {
            let name = path.file_name().unwrap_or_default();
            let changed_at = found.modified()?.duration_since(UNIX_EPOCH);
            let nanos = changed_at.unwrap_or_default().as_nanos();
            writeln!(out, "{} {} {nanos}", name.display(), found.len())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use bytes::Bytes;
    use raft_core::SnapshotView;
    use raft_core::snapshot::SnapshotMeta;
    use raft_core::state_machine::{Committed, DigestView};

    use super::*;

    /// A database in one file, which shows its rows only in this way.
    struct Rows(PathBuf, Shows);

    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Shows {
        Digest,
        Snapshot,
        Nothing,
    }

    impl StateMachine for Rows {
        fn apply(&mut self, _: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
            unreachable!("it has no group")
        }

        fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
            Ok(match self.1 {
                Shows::Snapshot => SnapshotView::of_bytes(fs::read(&self.0)?),
                Shows::Digest | Shows::Nothing => SnapshotView::declined("not now"),
            })
        }

        fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
            let rows = fs::read(&self.0)?;
            let view = DigestView::new(move |hasher| hasher.add(&[&rows]));
            Ok((self.1 == Shows::Digest).then_some(view))
        }

        fn restore(&mut self, _: &SnapshotMeta, _: &mut dyn Read) -> Result<(), StateMachineError> {
            unreachable!("it has no group")
        }
    }

    fn put_rows(directory: &Path, rows: &str, second: u64) {
        fs::create_dir_all(directory).unwrap();
        let mut file = File::create(directory.join("rows")).unwrap();
        file.write_all(rows.as_bytes()).unwrap();
        let changed_at = UNIX_EPOCH + std::time::Duration::from_secs(second);
        file.set_modified(changed_at).unwrap();
    }

    #[test]
    fn a_database_stays_new_after_a_restart_until_a_different_one_takes_its_place() {
        for shows in [Shows::Digest, Shows::Snapshot, Shows::Nothing] {
            let place = tempfile::tempdir().unwrap();
            let directory = place.path().join("7");
            let mark = NewDatabaseMarker::of(&directory);
            let mut machine = Rows(directory.join("rows"), shows);
            let mut is_new = || mark.is_new(&mut machine, true).unwrap();

            mark.create().unwrap();
            put_rows(&directory, "seed", 1);
            assert!(is_new() && is_new(), "{shows:?}");

            put_rows(&directory, "real", 2);
            assert!(!is_new() && !is_new(), "{shows:?}");
        }
    }

    #[test]
    fn a_database_that_is_found_beside_no_mark_or_an_empty_one_is_not_new() {
        let place = tempfile::tempdir().unwrap();
        let directory = place.path().join("7");
        let mark = NewDatabaseMarker::of(&directory);
        let mut machine = Rows(directory.join("rows"), Shows::Snapshot);
        put_rows(&directory, "", 1);
        assert!(!mark.is_new(&mut machine, true).unwrap());

        // The first opening has failed, and the operator has then moved the database there.
        mark.create().unwrap();
        assert!(!mark.is_new(&mut machine, false).unwrap());

        assert!(mark.is_new(&mut machine, true).unwrap());
        let stored = fs::read_to_string(place.path().join("7.new")).unwrap();
        assert_eq!(stored, "raft-new-database 1 snapshot 0 00000000\n");
    }
}
