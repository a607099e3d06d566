//! Lets a host start without opening thousands of idle databases. One file caches the applied index
//! and the sessions of each.
//!
//! An entry is valid only while the metadata of the database, its WAL and its directory match the
//! entry's [`FileStamp`]s. So the cache need not be durable or current: after a crash, a rollback
//! of the program or the loss of this file, a start only opens more databases. But metadata can
//! survive a power failure without the file's content, so a database must be durable before it gets
//! an entry.
//!
//! ```text
//! file:   | "raft-sqlite cache 2\n" | frame | frame | ..
//! frame:  | length of the body (4) | crc32c of the body (4) | body |
//! body:   | group (8) | entry, in the codec of raft-core |
//! ```
//!
//! Numbers are little-endian. The last frame of a group counts. An entry of format 1 lacks the last
//! field, because such a database had no WAL. Those entries stay when the file gets format 2.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::path::PathBuf;

use raft_core::codec;
use raft_core::id::GroupId;
use serde::{Deserialize, Serialize};

use super::file_stamp::FileStamp;
use super::files::{Files, ignore_missing, with_suffix};
use crate::records;

pub(super) struct Cache {
    path: PathBuf,
    file: File,
    frames: BTreeMap<GroupId, Range<u64>>,
    /// The end of the last intact frame.
    end: u64,
    /// The size of the frames that counted when the file was opened or compacted.
    live_bytes: u64,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CacheEntry {
    /// It changes when a restored state or a scratch file appears.
    directory: FileStamp,
    main: FileStamp,
    pub(super) records: records::All,
    pub(super) wal: Option<FileStamp>,
}

const HEADER: &[u8] = b"raft-sqlite cache 2\n";
const HEADER_OF_FORMAT_1: &[u8] = b"raft-sqlite cache 1\n";
const FRAME_HEADER_BYTES: u64 = 8;
/// The codec writes at most half of this.
const BODY_BYTES_MAX: u32 = 2 << 20;
/// The file may exceed twice its live bytes by this much.
const SLACK_BYTES: u64 = 1 << 20;

impl CacheEntry {
    pub(super) fn of(files: &Files, records: records::All) -> io::Result<Self> {
        Ok(Self {
            directory: FileStamp::of(&files.directory)?,
            main: FileStamp::of(&files.main)?,
            records,
            wal: FileStamp::if_exists(&files.wal())?,
        })
    }

    /// Whether a start may use this entry.
    pub(super) fn is_current(&self, files: &Files) -> bool {
        FileStamp::of(&files.directory).is_ok_and(|found| found == self.directory)
            && self.matches_database(files)
    }

    /// As [`CacheEntry::is_current`], whatever else the directory contains.
    pub(super) fn matches_database(&self, files: &Files) -> bool {
        FileStamp::of(&files.main).is_ok_and(|found| found == self.main)
            && FileStamp::if_exists(&files.wal()).is_ok_and(|found| found == self.wal)
    }

    /// Makes an entry that matches the database current, until the next change of any file.
    pub(super) fn seal(self, files: &Files) -> io::Result<Self> {
        Ok(Self {
            directory: FileStamp::of(&files.directory)?.seal(&files.directory)?,
            main: self.main.seal(&files.main)?,
            records: self.records,
            wal: self.wal.map(|wal| wal.seal(&files.wal())).transpose()?,
        })
    }
}

impl Cache {
    /// Drops everything from the first byte that it cannot read, and so the whole of an unknown
    /// format.
    pub(super) fn open(path: PathBuf) -> io::Result<Self> {
        let mut file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)?;

        let mut frames = BTreeMap::new();
        let mut end = HEADER.len() as u64;
        let mut from = BufReader::new(&file);
        let header = read_array::<{ HEADER.len() }>(&mut from).unwrap_or_default();
        if header == HEADER || header == HEADER_OF_FORMAT_1 {
            while let Some((group, body)) = read_frame(&mut from) {
                let start = end;
                end += FRAME_HEADER_BYTES + body.len() as u64;
                frames.insert(group, start..end);
            }
        }

        file.set_len(end)?;
        if header != HEADER {
            file.rewind()?;
            file.write_all(HEADER)?;
        }

        Ok(Self {
            live_bytes: frames.values().map(|frame| frame.end - frame.start).sum(),
            path,
            file,
            frames,
            end,
        })
    }

    /// `None` also if the entry cannot be read.
    pub(super) fn get(&mut self, group: GroupId) -> Option<CacheEntry> {
        let body = self.body(group)?;
        codec::decode_grown("cache entry", body.get(size_of::<u64>()..)?).ok()
    }

    /// Fails if the entry exceeds 1 MiB.
    pub(super) fn insert(&mut self, group: GroupId, entry: &CacheEntry) -> io::Result<()> {
        let mut body = group.get().to_le_bytes().to_vec();
        body.extend(codec::encode("cache entry", entry).map_err(io::Error::other)?);
        self.append(group, &body)
    }

    /// If the file has grown enough, rewrites it with the last entry of each group that `exists`.
    pub(super) fn compact(&mut self, exists: impl Fn(GroupId) -> bool) -> io::Result<()> {
        if self.end <= 2 * self.live_bytes + SLACK_BYTES {
            return Ok(());
        }

        let aside = with_suffix(&self.path, "-new");
        ignore_missing(fs::remove_file(&aside))?;
        let mut compacted = Self::open(aside)?;

        let groups: Vec<GroupId> = self
            .frames
            .keys()
            .copied()
            .filter(|group| exists(*group))
            .collect();
        for group in groups {
            if let Some(body) = self.body(group) {
                compacted.append(group, &body)?;
            }
        }

        fs::rename(&compacted.path, &self.path)?;
        *self = Self {
            path: self.path.clone(),
            live_bytes: compacted.end,
            ..compacted
        };
        Ok(())
    }

    fn body(&mut self, group: GroupId) -> Option<Vec<u8>> {
        let place = self.frames.get(&group)?;
        let mut frame = vec![0; usize::try_from(place.end - place.start).ok()?];
        self.file.seek(SeekFrom::Start(place.start)).ok()?;
        self.file.read_exact(&mut frame).ok()?;

        read_frame(&mut frame.as_slice()).map(|(_, body)| body)
    }

    fn append(&mut self, group: GroupId, body: &[u8]) -> io::Result<()> {
        let length = u32::try_from(body.len()).map_err(io::Error::other)?;
        let checksum = crc32c::crc32c(body);
        let frame = [&length.to_le_bytes(), &checksum.to_le_bytes(), body].concat();

        let start = self.end;
        self.file.seek(SeekFrom::Start(start))?;
        self.file.write_all(&frame)?;

        self.end += frame.len() as u64;
        self.frames.insert(group, start..self.end);
        Ok(())
    }
}

/// Returns the group and the body of an intact frame.
fn read_frame(from: &mut impl Read) -> Option<(GroupId, Vec<u8>)> {
    let length = u32::from_le_bytes(read_array(from)?);
    let checksum = u32::from_le_bytes(read_array(from)?);
    if length > BODY_BYTES_MAX {
        return None;
    }

    let mut body = vec![0; length as usize];
    from.read_exact(&mut body).ok()?;
    let group = GroupId::new(u64::from_le_bytes(*body.first_chunk()?));
    (crc32c::crc32c(&body) == checksum).then_some((group, body))
}

fn read_array<const BYTES: usize>(from: &mut impl Read) -> Option<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    from.read_exact(&mut bytes).ok()?;
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    const ONE: GroupId = GroupId::new(1);
    const TWO: GroupId = GroupId::new(2);

    fn entry(bytes: usize) -> CacheEntry {
        let stamp = FileStamp {
            inode: 1,
            bytes: 2,
            modified: SystemTime::UNIX_EPOCH,
        };
        CacheEntry {
            directory: stamp,
            main: stamp,
            records: vec![(0, vec![7; bytes])],
            wal: Some(stamp),
        }
    }

    #[test]
    fn both_formats_are_pinned() {
        let place = raft_conformance::directory();
        let path = place.path().join("cache");
        let numbers =
            |numbers: &[u64]| Vec::from_iter(numbers.iter().flat_map(|n| n.to_le_bytes()));
        let frame = |body: &[u8]| {
            let length = u32::try_from(body.len()).unwrap();
            [
                &length.to_le_bytes(),
                &crc32c::crc32c(body).to_le_bytes(),
                body,
            ]
            .concat()
        };

        let stamp = [numbers(&[1, 2]), vec![0; 12]].concat();
        let without_wal = [&stamp[..], &stamp, &numbers(&[1, 0, 1]), &[7]].concat();
        let former = frame(&[&numbers(&[1])[..], &without_wal].concat());
        let current = frame(&[&numbers(&[2])[..], &without_wal, &[1], &stamp].concat());
        fs::write(&path, [&b"raft-sqlite cache 1\n"[..], &former].concat()).unwrap();

        let mut cache = Cache::open(path.clone()).unwrap();
        cache.insert(TWO, &entry(1)).unwrap();
        let expected = [&b"raft-sqlite cache 2\n"[..], &former, &current].concat();
        assert_eq!(fs::read(&path).unwrap(), expected);

        let mut cache = Cache::open(path).unwrap();
        let of_format_1 = CacheEntry {
            wal: None,
            ..entry(1)
        };
        assert_eq!(cache.get(ONE), Some(of_format_1));
        assert_eq!(cache.get(TWO), Some(entry(1)));
    }

    #[test]
    fn a_torn_or_altered_file_loses_its_entry_and_takes_new_ones() {
        let place = raft_conformance::directory();
        let path = place.path().join("cache");
        let open = || Cache::open(path.clone()).unwrap();
        open().insert(ONE, &entry(3)).unwrap();
        let intact = fs::read(&path).unwrap();

        for at in 0..intact.len() {
            let mut altered = intact.clone();
            altered[at] ^= 1;

            for content in [&altered[..], &intact[..at]] {
                fs::write(&path, content).unwrap();
                open().insert(TWO, &entry(4)).unwrap();
                assert_eq!(open().get(ONE), None);
                assert_eq!(open().get(TWO), Some(entry(4)));
            }
        }
    }

    #[test]
    fn compaction_keeps_the_last_entry_of_each_existing_group() {
        let place = raft_conformance::directory();
        let path = place.path().join("cache");
        let mut cache = Cache::open(path.clone()).unwrap();
        for (group, bytes) in [(ONE, 600_000), (TWO, 600_000), (ONE, 5)] {
            cache.insert(group, &entry(bytes)).unwrap();
        }

        cache.compact(|group| group == ONE).unwrap();
        assert!(path.metadata().unwrap().len() < 200);
        assert_eq!(cache.get(ONE), Some(entry(5)));
        assert_eq!(Cache::open(path).unwrap().get(ONE), Some(entry(5)));
    }
}
