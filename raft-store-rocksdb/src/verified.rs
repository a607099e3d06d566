//! Verifies RocksDB's write-ahead log and manifest before RocksDB reads them, and cuts off torn
//! ends.
//!
//! RocksDB's recovery modes either reject a torn end, or mistake a flipped bit for a torn end and
//! silently drop all later records. This module distinguishes the two. Each commit is one record,
//! which is synced before the next is written, so a crash can tear only the last one. If an intact
//! record follows anywhere after a broken one, the broken one had been acknowledged, and the log is
//! corrupt. Otherwise the broken end is cut off, and RocksDB replays the rest in its strictest
//! mode.
//!
//! The manifest, which lists the tables, has the same format and is treated alike, because RocksDB
//! 11.8 never stops reading some manifests with a flipped bit. The watermark reveals records that
//! are missing at its end.
//!
//! ```text
//!  a file is blocks of 32 KiB, a block is fragments and fewer than 7 bytes of padding
//!
//!  | crc32c, masked (4) | length (2) | kind (1) | length bytes |
//!
//!  kind: 1 a whole record, 2 its beginning, 3 its middle, 4 its end; 0 not written yet
//! ```

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use raft_core::internal::stores::remove_directory;
use raft_core::store::{StoreError, create_directory, publish};

/// Checks the list of tables and the write-ahead logs of the database in `directory`, and cuts off
/// torn ends.
///
/// # Errors
/// [`StoreError::Damaged`] if an intact record follows a broken one, [`StoreError::Io`].
pub(crate) fn verify(directory: &Path) -> Result<(), StoreError> {
    let tables = manifest(directory)?;
    let mut torn = verify_files(tables, "read the manifest")?;
    torn.extend(verify_files(logs(directory)?, "read the write-ahead log")?);
    cut_off(directory, &torn)
}

/// The broken ends of files that were written one after the other.
fn verify_files(
    paths: impl IntoIterator<Item = PathBuf>,
    operation: &'static str,
) -> Result<Vec<Broken>, StoreError> {
    let mut scan = Scan::default();
    for path in paths {
        let place = path.display().to_string();
        scan.file(&path)
            .map_err(|error| match StoreError::reading(&place)(error) {
                StoreError::Io { source, .. } => StoreError::io(&place, operation)(source),
                corrupt => corrupt,
            })?;
    }
    if let (true, Some(first)) = (scan.whole_behind, scan.broken.first()) {
        let place = first.path.display().to_string();
        let what = format!("byte {}", first.at);
        let detail = "the record is corrupt, and intact records follow it";
        return Err(StoreError::damaged(place, what, &detail));
    }
    Ok(scan.broken)
}

/// Cuts off broken ends and keeps them. Only the watermark tells whether such an end was torn or
/// acknowledged, and it is read when the database is open. An operator may then need the ends.
fn cut_off(database: &Path, ends: &[Broken]) -> Result<(), StoreError> {
    if ends.is_empty() {
        return Ok(());
    }
    let kept = database.with_file_name(TORN);
    let aside = database.with_file_name("torn.tmp");
    remove_directory(&aside)?;
    create_directory(&aside)?;
    for torn in ends {
        let place = torn.path.display().to_string();
        keep(torn, &aside).map_err(StoreError::io(place, "save a torn write"))?;
    }
    remove_directory(&kept)?;
    publish(&aside, &kept)?;
    for torn in ends {
        let place = torn.path.display().to_string();
        cut(torn).map_err(StoreError::io(place, "truncate a torn write"))?;
    }
    Ok(())
}

/// The directory beside the database that keeps the ends that were last cut off.
pub(crate) const TORN: &str = "torn";

/// Removes all broken records from the write-ahead logs of a corrupt database, of which this must
/// be a copy. In every mode of replay, RocksDB skips the rest of the block in which it finds a
/// broken record.
///
/// # Errors
/// [`StoreError::Io`].
pub(crate) fn leave_whole_records(directory: &Path) -> Result<(), StoreError> {
    for path in logs(directory)? {
        let place = path.display().to_string();
        let bytes = fs::read(&path).map_err(StoreError::io(&place, "read the write-ahead log"))?;
        fs::write(&path, whole_records(&bytes)).map_err(StoreError::io(&place, "write"))?;
    }
    Ok(())
}

/// A write-ahead log with the intact records of `log`.
fn whole_records(log: &[u8]) -> Vec<u8> {
    let mut kept = Vec::with_capacity(log.len());
    let mut begun: Option<Vec<u8>> = None;
    for block in log.chunks(BLOCK) {
        for (_, fragment) in (Fragments { block, at: 0 }) {
            let (kind, data) = fragment.map_or((NOT_WRITTEN, &[][..]), |fragment| {
                (fragment.kind, fragment.data)
            });
            match (kind, begun.take()) {
                (WHOLE, _) => put_record(&mut kept, data),
                (BEGINNING, _) => begun = Some(data.to_vec()),
                (MIDDLE, Some(before)) => begun = Some([&before, data].concat()),
                (END, Some(before)) => put_record(&mut kept, &[&before, data].concat()),
                (NOT_WRITTEN | MIDDLE | END, _) => {}
                // RocksDB's notes about the file.
                (_, before) => begun = before,
            }
        }
    }
    kept
}

/// Appends a record to `log`.
fn put_record(log: &mut Vec<u8>, record: &[u8]) {
    let mut rest = record;
    let mut is_first = true;
    loop {
        let room = BLOCK - log.len() % BLOCK;
        let Some(room) = room.checked_sub(HEADER) else {
            log.resize(log.len() + room, 0);
            continue;
        };
        let (data, later) = rest.split_at(rest.len().min(room));
        let kind = match (is_first, later.is_empty()) {
            (true, true) => WHOLE,
            (true, false) => BEGINNING,
            (false, false) => MIDDLE,
            (false, true) => END,
        };
        log.extend(checksum(kind, data).to_le_bytes());
        // The other bytes are zero, because the length is less than a block.
        let [low, high, ..] = data.len().to_le_bytes();
        log.extend([low, high, kind]);
        log.extend(data);
        if later.is_empty() {
            break;
        }
        (rest, is_first) = (later, false);
    }
}

fn keep(torn: &Broken, directory: &Path) -> io::Result<()> {
    let mut file = File::open(&torn.path)?;
    file.seek(SeekFrom::Start(torn.at))?;
    let name = torn.path.file_name().unwrap_or_default();
    io::copy(&mut file, &mut File::create(directory.join(name))?)?;
    Ok(())
}

fn cut(torn: &Broken) -> io::Result<()> {
    let file = File::options().write(true).open(&torn.path)?;
    file.set_len(torn.at)?;
    file.sync_all()
}

/// The current list of tables. If there is none, RocksDB reports it.
fn manifest(directory: &Path) -> Result<Option<PathBuf>, StoreError> {
    let current = directory.join("CURRENT");
    let name = match fs::read(&current) {
        Ok(name) => name,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(StoreError::reading(current.display().to_string())(error)),
    };

    let path = directory.join(String::from_utf8_lossy(&name).trim_end());
    let is_here = path.parent() == Some(directory) && path.is_file();
    Ok(is_here.then_some(path))
}

/// The write-ahead logs, in the order in which they were written. RocksDB notices a missing one.
fn logs(directory: &Path) -> Result<Vec<PathBuf>, StoreError> {
    let place = directory.display().to_string();
    let listed = match fs::read_dir(directory) {
        Ok(listed) => listed,
        Err(error) => return Err(StoreError::io(place, "list")(error)),
    };
    let mut logs = Vec::new();
    for item in listed {
        let path = item.map_err(StoreError::io(&place, "list"))?.path();
        let number = path.file_stem().and_then(OsStr::to_str);
        let number = number.and_then(|stem| stem.parse::<u64>().ok());
        if let (Some(number), Some("log")) = (number, path.extension().and_then(OsStr::to_str)) {
            logs.push((number, path));
        }
    }
    logs.sort();
    Ok(logs.into_iter().map(|(_, path)| path).collect())
}

/// The state of reading the logs.
#[derive(Default)]
struct Scan {
    /// The first broken record of each file that has one.
    broken: Vec<Broken>,
    /// Whether an intact record follows a broken one.
    whole_behind: bool,
    /// The position of a record that has begun and not ended yet.
    begun: Option<u64>,
}

/// A record that is not intact.
struct Broken {
    path: PathBuf,
    at: u64,
}

impl Scan {
    fn file(&mut self, path: &Path) -> io::Result<()> {
        let mut file = File::open(path)?;
        let mut block = Vec::with_capacity(BLOCK);
        let mut at = 0;
        loop {
            block.clear();
            file.by_ref().take(BLOCK as u64).read_to_end(&mut block)?;
            self.block(path, at, &block);
            at += block.len() as u64;
            if block.len() < BLOCK {
                break;
            }
        }
        if self.begun.is_some() {
            self.broke(path, at);
        }
        Ok(())
    }

    /// Reads one block, which begins at byte `at`.
    fn block(&mut self, path: &Path, at: u64, block: &[u8]) {
        for (offset, fragment) in (Fragments { block, at: 0 }) {
            let at = at + offset as u64;
            match fragment {
                Some(fragment) => self.take(path, at, &fragment),
                None => self.broke(path, at),
            }
        }
    }

    /// Adds the intact fragment at byte `at`.
    fn take(&mut self, path: &Path, at: u64, fragment: &Fragment<'_>) {
        let begins = matches!(fragment.kind, WHOLE | BEGINNING);
        let goes_on = matches!(fragment.kind, MIDDLE | END);
        if begins && self.begun.is_some() || goes_on && self.begun.is_none() {
            self.broke(path, at);
        }
        let completes = match fragment.kind {
            BEGINNING => {
                self.begun = Some(at);
                false
            }
            END => self.begun.take().is_some(),
            // The others are middle fragments, and RocksDB's notes about the file.
            kind => kind == WHOLE,
        };
        let commits = completes && !fragment.is_empty_batch();
        self.whole_behind |= commits && !self.broken.is_empty();
    }

    /// Notes that the record at byte `at` is broken, or the earlier one that continues there.
    fn broke(&mut self, path: &Path, at: u64) {
        let at = self.begun.take().unwrap_or(at);
        if self.broken.last().is_none_or(|last| last.path != path) {
            let path = path.to_path_buf();
            self.broken.push(Broken { path, at });
        }
    }
}

/// The fragments of a block with their positions. A broken fragment is `None`.
struct Fragments<'a> {
    block: &'a [u8],
    at: usize,
}

impl<'a> Iterator for Fragments<'a> {
    type Item = (usize, Option<Fragment<'a>>);

    fn next(&mut self) -> Option<Self::Item> {
        let at = self.at;
        let rest = self.block.get(at..)?;
        if rest.len() < HEADER {
            self.at = self.block.len();
            // If the file ends within a header, it was torn there. In a full block the rest is
            // padding.
            let is_torn = self.block.len() < BLOCK && !rest.is_empty();
            return is_torn.then_some((at, None));
        }
        let fragment = Fragment::parse(rest);
        // The length itself may be broken, so the next fragment may begin at any byte.
        self.at += fragment
            .as_ref()
            .map_or(1, |fragment| HEADER + fragment.data.len());
        Some((at, fragment))
    }
}

/// An intact part of a record.
struct Fragment<'a> {
    kind: u8,
    data: &'a [u8],
}

impl<'a> Fragment<'a> {
    /// The fragment at the front of `bytes`, if there is one.
    fn parse(bytes: &'a [u8]) -> Option<Self> {
        let (expected, rest) = bytes.split_first_chunk::<4>()?;
        let ([low, high, kind], _) = rest.split_first_chunk::<3>()?;
        let length = usize::from(u16::from_le_bytes([*low, *high]));
        let data = bytes.get(HEADER..HEADER + length)?;
        if *kind == NOT_WRITTEN {
            return None;
        }
        let is_intact = checksum(*kind, data) == u32::from_le_bytes(*expected);
        is_intact.then_some(Self { kind: *kind, data })
    }

    /// Whether this is the empty record that RocksDB writes into each new log. It has a number of
    /// eight bytes, and a count of zero changes.
    fn is_empty_batch(&self) -> bool {
        self.kind == WHOLE && self.data.len() == 12 && self.data.ends_with(&[0; 4])
    }
}

/// The checksum of a fragment as it is stored. RocksDB masks it, so that a checksum over data with
/// checksums works.
fn checksum(kind: u8, data: &[u8]) -> u32 {
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&[kind]), data);
    checksum.rotate_right(15).wrapping_add(0xa282_ead8)
}

const BLOCK: usize = 32 << 10;
const HEADER: usize = 7;

const NOT_WRITTEN: u8 = 0;
const WHOLE: u8 = 1;
const BEGINNING: u8 = 2;
const MIDDLE: u8 = 3;
const END: u8 = 4;
