//! Fuzzes the snapshot formats. The input is a snapshot file, a backup, a checkpoint, or the files
//! of a partly received snapshot. Its first byte says which. After any other first byte comes a
//! snapshot file whose checksums are not repaired.

use std::fs::{self, File};
use std::io::{BufRead, Read, Write};
use std::path::Path;
use std::sync::Arc;

use raft_core::checkpoint::StateDirectory;
use raft_core::id::{ChainLink, LogId, LogIndex, Term};
use raft_core::internal::sim::MARK_BYTES;
use raft_core::membership::Membership;
use raft_core::node::BackupMeta;
use raft_core::snapshot::{ContentDigest, SnapshotHeader, SnapshotMeta};
use raft_core::store::{FileSnapshotStore, ReadOnlySnapshots, SnapshotStore, StoreError};
use raft_core::time::ClusterTime;

use super::harness::{fit_length, number, put_checksum};

/// A snapshot file follows.
pub(crate) const FILE: u8 = 0;
/// A line of JSON follows, and the data.
pub(crate) const BACKUP: u8 = 2;
/// The number of bytes of [`DATA`] that have arrived follows, and the marks.
pub(crate) const PARTIAL: u8 = 3;
/// The stream of a checkpoint follows.
pub(crate) const CHECKPOINT: u8 = 4;

pub(crate) const DATA: &[u8] = b"the state of a machine";

/// Returns whether the input was valid and needed no repair.
pub(crate) fn run(input: &[u8]) -> bool {
    let Some((kind, bytes)) = input.split_first() else {
        return false;
    };
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    match kind % 5 {
        FILE => {
            let mut repaired = bytes.to_vec();
            repair(&mut repaired);
            check_file(directory, &repaired) && repaired == bytes
        }
        BACKUP => check_backup(directory, bytes),
        CHECKPOINT => check_checkpoint(directory, bytes),
        PARTIAL => check_partial(directory, bytes),
        _ => check_file(directory, bytes),
    }
}

fn check_file(directory: &Path, bytes: &[u8]) -> bool {
    let field = |at: usize| bytes.get(at..at + 8).map_or(0, number);
    let id = LogId::new(Term::new(field(16)), LogIndex::new(field(24)));
    let path = directory.join(file_name(id, "snap"));
    fs::write(&path, bytes).unwrap();
    let store = match FileSnapshotStore::open(directory) {
        Ok(store) => store,
        Err(error) => return refused(&error),
    };
    let found = read(&store, id);
    let is_described = SnapshotStore::open(&store, id).is_ok();
    assert_eq!(store.list().is_ok_and(|all| all.len() == 1), is_described);
    drop(store);
    assert_eq!(
        read(&ReadOnlySnapshots::open(directory).unwrap(), id),
        found
    );
    let Some((meta, data)) = found else {
        assert_eq!(fs::read(&path).unwrap(), bytes, "a refused file changed");
        return false;
    };
    assert!(check_received(&directory.join("copy"), &meta, &data));
    true
}

fn check_backup(directory: &Path, mut bytes: &[u8]) -> bool {
    let mut line = Vec::new();
    bytes.read_until(b'\n', &mut line).unwrap();
    let Ok(backup) = serde_json::from_slice::<BackupMeta>(&line) else {
        return false;
    };
    let again: BackupMeta = serde_json::from_slice(&serde_json::to_vec(&backup).unwrap()).unwrap();
    assert_eq!(again, backup, "{backup}");
    let mut meta = backup.snapshot.clone();
    meta.checksum = crc32c::crc32c(bytes);
    check_received(directory, &meta, bytes) && meta == backup.snapshot
}

/// A checkpoint that is restored has its files in the new directory, and no byte that the stream
/// lacks.
fn check_checkpoint(directory: &Path, bytes: &[u8]) -> bool {
    let mut repaired = bytes.to_vec();
    // The prefix, and the checksum after the list.
    if let Some(left) = bytes.len().checked_sub(24 + 4) {
        let list_end = 24 + fit_length(&mut repaired, 20, left);
        put_checksum(&mut repaired, list_end, 0..list_end);
    }
    let home = StateDirectory::open(directory.join("state"), |_| true).unwrap();
    let restored = home.restore(&mut repaired.as_slice());
    assert_eq!(fs::read_dir(directory).unwrap().count(), 1);
    restored.is_ok_and(|new| {
        let mut files = fs::read_dir(new.path()).unwrap();
        let is_in_stream =
            |data: Vec<u8>| (0..=bytes.len()).any(|end| bytes[..end].ends_with(&data));
        assert!(files.all(|file| is_in_stream(fs::read(file.unwrap().path()).unwrap())));
        repaired == bytes
    })
}

/// A store takes exactly the data that `meta` describes, and returns both unchanged.
fn check_received(directory: &Path, meta: &SnapshotMeta, data: &[u8]) -> bool {
    let store = FileSnapshotStore::open(directory).unwrap();
    let mut sink = store.receive(meta).unwrap();
    let kept = usize::try_from(sink.kept().size).unwrap();
    assert_eq!(sink.kept(), digest(&data[..kept]));
    sink.write_all(&data[kept..]).unwrap();
    let is_taken = sink.finish().is_ok();
    assert_eq!(is_taken, digest(data).is_all_of(meta));
    if is_taken {
        assert_eq!(read(&store, meta.id()), Some((meta.clone(), data.to_vec())));
    }
    is_taken
}

/// Whatever the marks say, a transfer that continues after them ends with the whole snapshot.
fn check_partial(directory: &Path, bytes: &[u8]) -> bool {
    let Some((arrived, marks)) = bytes.split_first() else {
        return false;
    };
    let arrived = &DATA[..usize::from(*arrived).min(DATA.len())];

    let mut repaired = marks.to_vec();
    for mark in repaired.chunks_exact_mut(MARK_BYTES) {
        let size = usize::try_from(number(&mark[..8])).ok();
        // Half of the marks keep a checksum of the data that may be wrong.
        if let Some(data) = size
            .filter(|size| size % 2 == 0)
            .and_then(|size| DATA.get(..size))
        {
            mark[8..12].copy_from_slice(&crc32c::crc32c(data).to_le_bytes());
        }
        put_checksum(mark, 12, 0..12);
    }

    let meta = meta();
    let begin = || FileSnapshotStore::open(directory)?.receive(&meta);
    drop(begin().unwrap());
    for (suffix, bytes) in [("part", arrived), ("marks", &repaired)] {
        let path = directory.join(file_name(meta.id(), suffix));
        let mut file = File::options().append(true).open(path).unwrap();
        file.write_all(bytes).unwrap();
    }

    let kept = begin().unwrap().kept().size;
    assert!(kept <= arrived.len() as u64);
    assert!(check_received(directory, &meta, DATA));
    kept > 0 && repaired == marks
}

/// The snapshot, if the store returns all of it.
fn read(store: &dyn SnapshotStore, id: LogId) -> Option<(SnapshotMeta, Vec<u8>)> {
    let (meta, mut reader) = store.open(id).map_err(|error| refused(&error)).ok()?;
    let mut data = Vec::new();
    reader.read_to_end(&mut data).ok()?;
    assert!(digest(&data).is_all_of(&meta), "{meta}");
    Some((meta, data))
}

/// Invalid bytes are not a failure of the disk, and no mistake of the caller.
fn refused(error: &StoreError) -> bool {
    let is_named = error.is_damage() || matches!(error, StoreError::Format { .. });
    assert!(is_named, "{error}");
    false
}

pub(crate) fn file_name(id: LogId, suffix: &str) -> String {
    format!("{:020}-{:020}.{suffix}", id.index.get(), id.term.get())
}

pub(crate) fn digest(data: &[u8]) -> ContentDigest {
    let mut digest = ContentDigest::NOTHING;
    digest.add(data);
    digest
}

/// The description of [`DATA`].
pub(crate) fn meta() -> SnapshotMeta {
    let id = LogId::new(Term::new(2), LogIndex::new(9));
    let header = SnapshotHeader {
        last: ChainLink { id, checksum: 5 },
        time: ClusterTime::from_micros(3_000),
        membership: Arc::new(Membership::new([(1, "a:1")], [(2, "b:1")]).unwrap()),
        membership_at: id,
        command_version: 1,
    };
    let ContentDigest { size, checksum } = digest(DATA);
    SnapshotMeta {
        header,
        size,
        checksum,
    }
}

fn repair(file: &mut [u8]) {
    // The prefix, the checksum of the header and the trailer.
    let Some(left) = file.len().checked_sub(16 + 4 + 16) else {
        return;
    };
    let header_end = 16 + fit_length(file, 12, left);
    let head = put_checksum(file, header_end, 0..header_end);
    let (data_at, trailer_at) = (header_end + 4, file.len() - 16);
    // An even size or checksum may stay wrong, an odd one is corrected.
    if file[trailer_at] % 2 == 1 {
        let size = (trailer_at - data_at) as u64;
        file[trailer_at..trailer_at + 8].copy_from_slice(&size.to_le_bytes());
    }
    if file[trailer_at + 8] % 2 == 1 {
        put_checksum(file, trailer_at + 8, data_at..trailer_at);
    }
    let (trailer, check) = file[trailer_at..].split_at_mut(12);
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&head.to_le_bytes()), trailer);
    check.copy_from_slice(&checksum.to_le_bytes());
}
