//! The input is the segments of a log, one after another, without the zeros between commits.
//!
//! ```text
//! | position (2) | bits (1) | segment | segment ... |
//! ```
//!
//! All checksums are repaired. Then the bits are flipped at the position, as a crash or a disk
//! would do.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use raft_core::entry::{Entry, Proposal};
use raft_core::id::GroupId;
use raft_core::store::{
    DirectoryLock, HostStore as _, LogBounds, StableKey, StoreError, Stores, Watermark, records,
};
use raft_core::time::ClusterTime;
use raft_core::units::ByteSize;
use raft_store_wal::{WalConfig, open_host, open_read_only, open_with};
use tempfile::TempDir;

use super::harness::{fit_length, number, put_checksum, repair_entries};

/// The size of the header of a segment, and of a frame.
const HEADER_BYTES: usize = 40;
const MAGIC: &[u8] = b"raftwal";

/// The contents of one group. `entries` is `None` if reading them has found corruption.
#[derive(Debug, PartialEq)]
pub(crate) struct Contents {
    bounds: LogBounds,
    pub(crate) entries: Option<Vec<Entry>>,
    stable: Vec<Option<Vec<u8>>>,
}

/// The checksums that later frames and records repeat.
#[derive(Default)]
struct Chains {
    frame: u32,
    /// By group and index.
    entries: BTreeMap<(u64, u64), [u8; 4]>,
}

/// Returns whether the log could be opened, read and continued.
pub(crate) fn run(input: &[u8]) -> bool {
    check(directory_of(input).path())
}

/// A directory with the log that `input` stands for.
pub(crate) fn directory_of(input: &[u8]) -> TempDir {
    let place = TempDir::new().unwrap();
    let directory = place.path();
    let log = directory.join("raft.wal");
    fs::create_dir(&log).unwrap();
    for (name, bytes) in files(input) {
        fs::write(log.join(name), bytes).unwrap();
    }
    let lock = DirectoryLock::acquire(directory).unwrap();
    Watermark::create(&directory.join("floor"), &lock).unwrap();
    drop(lock);
    place
}

pub(crate) fn config() -> WalConfig {
    WalConfig {
        segment: ByteSize(16 << 10),
        ..WalConfig::default()
    }
}

fn check(directory: &Path) -> bool {
    let looked = open_read_only(directory).map(|stores| stores.bounds());
    let mut stores = match open_with(directory, &config()) {
        Ok(stores) => stores,
        Err(StoreError::Misuse { .. }) => return check_shared(directory, looked.unwrap()),
        Err(error) => {
            let is_named = error.is_damage() || matches!(error, StoreError::Format { .. });
            assert!(is_named && looked.is_err(), "{error}");
            return false;
        }
    };

    let mut expected = contents(&stores);
    assert_eq!(expected.bounds, looked.unwrap());
    if let Err(error) = write_more(&mut stores, &mut expected) {
        assert!(error.is_damage(), "{error}");
        return false;
    }
    drop(stores);

    let stores = open_with(directory, &config()).unwrap();
    assert_eq!(contents(&stores), expected);
    expected.entries.is_some()
}

/// Only a host continues a log that several groups share. `first` are the bounds of its group zero.
fn check_shared(directory: &Path, first: LogBounds) -> bool {
    let mut host = match open_host(directory, &config()) {
        Ok(host) => host,
        Err(error) => {
            // The adoption reads every entry and every identity, so it can reject more than a
            // reader does.
            assert!(!matches!(error, StoreError::Io { .. }), "{error}");
            return false;
        }
    };

    let mut expected = Vec::new();
    let mut has_first = first == LogBounds::default();
    for (group, _) in host.catalog().unwrap() {
        let mut stores = host.open(group).unwrap();
        let mut found = contents(&stores);
        has_first |= found.bounds == first;
        if let Err(error) = write_more(&mut stores, &mut found) {
            assert!(error.is_damage(), "{error}");
            return false;
        }
        expected.push((group, found));
    }
    assert!(has_first);
    drop(host);

    let mut host = open_host(directory, &config()).unwrap();
    for (group, expected) in &expected {
        assert_eq!(&contents(&host.open(*group).unwrap()), expected);
    }
    expected.iter().all(|(_, found)| found.entries.is_some())
}

pub(crate) fn contents(stores: &Stores) -> Contents {
    let bounds = stores.log.bounds().unwrap();
    let read = stores
        .log
        .reader()
        .unwrap()
        .read(bounds.range(), usize::MAX);
    match &read {
        Ok(entries) if !entries.is_empty() => {
            assert!(entries[0].follows(bounds.purged));
            assert_eq!(entries[entries.len() - 1].link(), bounds.last);
        }
        Ok(_) => assert!(bounds.is_empty()),
        // An intact record that this build does not know may be a later build's.
        Err(StoreError::Format { .. }) => {}
        Err(error) => assert!(error.is_damage(), "{error}"),
    }
    let stable = StableKey::ALL.map(|key| stores.stable.get(key).unwrap());
    Contents {
        bounds,
        entries: read.ok(),
        stable: stable.into(),
    }
}

/// Commits an entry and a stable record, and adds them to `contents`.
pub(crate) fn write_more(stores: &mut Stores, contents: &mut Contents) -> Result<(), StoreError> {
    let (last, time) = (contents.bounds.last, ClusterTime::from_micros(0));
    // The greatest index is no valid end of a log.
    if last.id.index.get() < u64::MAX - 1 {
        let entry = Entry::new(last, last.id.term, time, Proposal::command("more"));
        stores.log.append(std::slice::from_ref(&entry))?;
        contents.bounds.last = entry.link();
        if let Some(entries) = &mut contents.entries {
            entries.push(entry);
        }
    }
    stores.stable.set_with_log(StableKey::ALL[0], b"more")?;
    contents.stable[0] = Some(b"more".to_vec());
    stores.log.sync()
}

/// The names and the bytes of the segments that `input` stands for.
pub(crate) fn files(input: &[u8]) -> Vec<(String, Vec<u8>)> {
    let Some(([low, high, bits], rest)) = input.split_first_chunk() else {
        return Vec::new();
    };
    let mut rest = rest.to_vec();
    let (mut files, mut chains) = (Vec::new(), Chains::default());
    while rest.len() >= HEADER_BYTES {
        let mut after_header = rest[HEADER_BYTES..].windows(MAGIC.len());
        let next = after_header.position(|bytes| bytes == MAGIC);
        let later = rest.split_off(next.map_or(rest.len(), |at| HEADER_BYTES + at));
        let name = format!("{:016x}.segment", number(&rest[16..24]));
        files.push((name, chains.segment(&mut rest)));
        rest = later;
    }
    let mut bytes = files.iter_mut().flat_map(|(_, bytes)| bytes);
    if let Some(byte) = bytes.nth(u16::from_le_bytes([*low, *high]).into()) {
        *byte ^= bits;
    }
    files
}

impl Chains {
    fn segment(&mut self, bytes: &mut [u8]) -> Vec<u8> {
        put_checksum(bytes, 32, 0..32);
        let (head, mut frames) = bytes.split_at_mut(HEADER_BYTES);
        let commit_alignment = match head[7] {
            b'1' => 8,
            b'2' => 512,
            _ => 4096,
        };
        let mut file = head.to_vec();
        while let Some(left) = frames.len().checked_sub(HEADER_BYTES) {
            let end = HEADER_BYTES + fit_length(frames, 4, left);
            self.records(&mut frames[HEADER_BYTES..end]);
            frames[16..24].copy_from_slice(&head[24..32]);
            frames[28..32].copy_from_slice(&self.frame.to_le_bytes());
            put_checksum(frames, 32, HEADER_BYTES..end);
            self.frame = put_checksum(frames, 36, 0..36);
            file.extend_from_slice(&frames[..end]);
            let is_last = number(&frames[24..28]) != 0;
            let alignment = if is_last { commit_alignment } else { 8 };
            file.resize(file.len().next_multiple_of(alignment), 0);
            frames = &mut frames[end..];
        }
        file.extend_from_slice(frames);
        file
    }

    fn records(&mut self, mut body: &mut [u8]) {
        let mut sealed = Vec::new();
        while let Some(left) = body.len().checked_sub(16) {
            let length = fit_length(body, 4, left);
            let (kind, group) = (number(&body[..4]), number(&body[8..16]));
            let (bytes, rest) = body[16..].split_at_mut(length);
            body = rest;
            match kind {
                2 if length >= 8 => repair_entries(&mut bytes[8..], |header| {
                    let index = number(&header[8..16]);
                    self.put_link(group, index.wrapping_sub(1), &mut header[40..44]);
                    let checksum = crc32c::crc32c(&header[..48]).to_le_bytes();
                    self.entries.insert((group, index), checksum);
                }),
                1 | 3 if length >= 4 => sealed.push((kind == 1, group, bytes)),
                _ => {}
            }
        }
        // The bounds of a log may name the entries that follow them in the frame.
        for (is_log, group, bytes) in sealed {
            let (value, check) = bytes.split_at_mut(bytes.len() - 4);
            let mut name = records::stable_name(GroupId::new(group));
            if is_log {
                name = records::log_name(GroupId::new(group));
                for link in value.chunks_exact_mut(20) {
                    self.put_link(group, number(&link[..8]), &mut link[16..]);
                }
            }
            let checksum = crc32c::crc32c_append(crc32c::crc32c(name.as_bytes()), value);
            check.copy_from_slice(&checksum.to_le_bytes());
        }
    }

    fn put_link(&self, group: u64, index: u64, field: &mut [u8]) {
        if let Some(checksum) = self.entries.get(&(group, index)) {
            field.copy_from_slice(checksum);
        }
    }
}
