//! Reads the B-trees of a corrupt database from its pages, in redb's file format 3.
//!
//! redb either rejects such a file, or opens it without verifying it. But each page's checksum is
//! in its parent, up to the commit slot. So a page whose whole path matches is part of that commit,
//! whatever has happened to the other pages.
//!
//! ```text
//! file    magic 9 | flags 1 | 6 bytes | header pages of a region 4 | data pages of a region 4 | ... | two slots, at 64
//! slot    version 1 | has a root 1 | 6 bytes | root of the tables | ... | transaction 8, at 104 | checksum 16
//! table   kind 1 | length 8 | has a root 1 | root
//! root    page 8 | checksum 16
//! leaf    1 | 0 | pairs 2 | ends of the keys, unless their size is fixed | ends of the values | keys | values
//! branch  2 | 0 | keys 2 | 4 bytes | checksums of the children | their pages | ends of the keys, as above | keys
//! ```

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;

use parking_lot::Mutex;
use raft_core::internal::stores::unless_corrupt;
use raft_core::store::StoreError;
use xxhash_rust::xxh3::xxh3_128;

/// A database file that is only read.
pub(crate) struct Pages {
    place: String,
    file: Mutex<File>,
    length: u64,
    header: Vec<u8>,
}

/// A reference to a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pointer {
    page: u64,
    checksum: u128,
    /// Whether all pages above it are intact.
    is_verified: bool,
    /// The size of the keys in its tree, if that is fixed.
    key_bytes: Option<usize>,
}

/// A key with its value.
pub(crate) struct Pair<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) value: &'a [u8],
    /// Whether the pair is certainly that of the newest commit.
    pub(crate) is_verified: bool,
    pub(crate) leaf: Pointer,
}

const PAGE_BYTES: u64 = 4096;
const VERSION: u8 = 3;
const SLOTS_AT: usize = 64;
const SLOT_BYTES: usize = 128;
const LEAF: u8 = 1;
const BRANCH: u8 = 2;

impl Pages {
    pub(crate) fn open(path: &Path) -> Result<Self, StoreError> {
        let place = path.display().to_string();
        let file = File::open(path).map_err(StoreError::reading(&place))?;
        let length = file.metadata().map_err(StoreError::reading(&place))?.len();
        let mut pages = Self {
            place,
            file: Mutex::new(file),
            length,
            header: Vec::new(),
        };
        pages.header = pages.read(0, PAGE_BYTES)?;
        Ok(pages)
    }

    /// Whether redb has closed the file. If not, its next opening may undo the last commit.
    pub(crate) fn was_closed(&self) -> bool {
        const RECOVERY_REQUIRED: u8 = 2;
        self.header
            .get(9)
            .is_some_and(|flags| flags & RECOVERY_REQUIRED == 0)
    }

    /// The root of a table in the newest commit. `None` if the table is empty or cannot be found.
    pub(crate) fn table(
        &self,
        name: &str,
        key_bytes: Option<usize>,
    ) -> Result<Option<Pointer>, StoreError> {
        self.table_in(self.tables(0), name, key_bytes)
    }

    /// As [`Self::table`], in the commit before the newest, for keys of any size. Its pages may
    /// have been used again.
    pub(crate) fn table_before(&self, name: &str) -> Result<Option<Pointer>, StoreError> {
        self.table_in(self.tables(1), name, None)
    }

    fn table_in(
        &self,
        tables: Option<Pointer>,
        name: &str,
        key_bytes: Option<usize>,
    ) -> Result<Option<Pointer>, StoreError> {
        let mut root = None;
        self.walk(tables, |pair| {
            if pair.key == name.as_bytes() && pair.value.get(9) == Some(&1) {
                root = root_at(pair.value, 10).map(|root| Pointer {
                    is_verified: pair.is_verified,
                    key_bytes,
                    ..root
                });
            }
        })?;
        Ok(root)
    }

    /// Passes the readable pairs below `root` to `see`, in order.
    pub(crate) fn walk(
        &self,
        root: Option<Pointer>,
        mut see: impl FnMut(Pair<'_>),
    ) -> Result<(), StoreError> {
        let mut waiting = Vec::from_iter(root);
        // A corrupt page may point at its own ancestor. Verified pages form a tree.
        let mut doubted = BTreeSet::new();
        while let Some(pointer) = waiting.pop() {
            if !pointer.is_verified && !doubted.insert(pointer.page) {
                continue;
            }

            let Some((offset, length)) = self.locate(pointer.page) else {
                continue;
            };
            let bytes = self.read(offset, length)?;
            let count = field(&bytes, 2).map_or(0, u16::from_le_bytes).into();
            let page = Page {
                bytes,
                count,
                pointer,
            };

            match page.bytes.first() {
                Some(&LEAF) => page.pairs().for_each(&mut see),
                Some(&BRANCH) => waiting.extend(page.children().rev()),
                Some(_) | None => {}
            }
        }
        Ok(())
    }

    /// The root of the tree of tables, `age` commits before the newest. If a slot is corrupt, the
    /// other one may not be the newest.
    fn tables(&self, age: usize) -> Option<Pointer> {
        let slots = self
            .header
            .get(SLOTS_AT..)?
            .chunks_exact(SLOT_BYTES)
            .take(2);
        let is_intact = |slot: &&[u8]| {
            let parts = slot.split_last_chunk();
            parts.is_some_and(|(checked, sum)| xxh3_128(checked) == u128::from_le_bytes(*sum))
        };
        let mut intact: Vec<&[u8]> = slots.filter(is_intact).collect();
        intact.sort_by_key(|slot| field(slot, 104).map(u64::from_le_bytes));

        let slot = intact.iter().nth_back(age)?;
        let root = root_at(slot, 8).filter(|_| slot.starts_with(&[VERSION, 1]))?;
        Some(Pointer {
            is_verified: intact.len() == 2,
            ..root
        })
    }

    /// The offset and the size of a page. Its number has 20 bits of index, 20 of region, and the
    /// order in the top 5.
    fn locate(&self, page: u64) -> Option<(u64, u64)> {
        const MASK: u64 = (1 << 20) - 1;
        let header_pages = u64::from(u32::from_le_bytes(field(&self.header, 16)?));
        let data_pages = u64::from(u32::from_le_bytes(field(&self.header, 20)?));
        let order = page >> 59;
        let region = (page >> 20) & MASK;
        let index = page & (MASK >> order);
        let first = 1 + region * (header_pages + data_pages) + header_pages + (index << order);
        Some((first.checked_mul(PAGE_BYTES)?, PAGE_BYTES << order))
    }

    /// No bytes if they are beyond the end of the file, or if the disk cannot read them.
    fn read(&self, offset: u64, length: u64) -> Result<Vec<u8>, StoreError> {
        if offset.saturating_add(length) > self.length {
            return Ok(Vec::new());
        }
        let mut bytes = vec![0; usize::try_from(length).unwrap_or_default()];
        let mut file = self.file.lock();
        let read = file
            .seek(SeekFrom::Start(offset))
            .and_then(|_| file.read_exact(&mut bytes));
        let read = read
            .map(|()| bytes)
            .map_err(StoreError::reading(&self.place));
        Ok(unless_corrupt(read)?.unwrap_or_default())
    }
}

struct Page {
    bytes: Vec<u8>,
    /// The number of keys.
    count: usize,
    pointer: Pointer,
}

impl Page {
    fn pairs(&self) -> impl Iterator<Item = Pair<'_>> {
        let value_ends_at = 4 + self.key_ends_bytes();
        let keys_at = value_ends_at + 4 * self.count;
        let key_start = move |number| self.key_start(4, keys_at, number);
        let value_start = move |number: usize| match number.checked_sub(1) {
            Some(previous) => self.offset_at(value_ends_at + 4 * previous),
            None => key_start(self.count),
        };
        let is_verified = self.is_verified(value_start(self.count));
        (0..self.count).filter_map(move |number| {
            Some(Pair {
                key: self.bytes.get(key_start(number)?..key_start(number + 1)?)?,
                value: self
                    .bytes
                    .get(value_start(number)?..value_start(number + 1)?)?,
                is_verified,
                leaf: self.pointer,
            })
        })
    }

    fn children(&self) -> impl DoubleEndedIterator<Item = Pointer> {
        let pages_at = 8 + 16 * (self.count + 1);
        let key_ends_at = pages_at + 8 * (self.count + 1);
        let keys_at = key_ends_at + self.key_ends_bytes();
        let is_verified = self.is_verified(self.key_start(key_ends_at, keys_at, self.count));
        (0..=self.count).filter_map(move |number| {
            Some(Pointer {
                page: u64::from_le_bytes(field(&self.bytes, pages_at + 8 * number)?),
                checksum: u128::from_le_bytes(field(&self.bytes, 8 + 16 * number)?),
                is_verified,
                key_bytes: self.pointer.key_bytes,
            })
        })
    }

    /// The checksum covers the page up to the `end` of its content.
    fn is_verified(&self, end: Option<usize>) -> bool {
        let content = end.and_then(|end| self.bytes.get(..end));
        self.pointer.is_verified && content.map(xxh3_128) == Some(self.pointer.checksum)
    }

    fn key_ends_bytes(&self) -> usize {
        match self.pointer.key_bytes {
            Some(_) => 0,
            None => 4 * self.count,
        }
    }

    fn key_start(&self, ends_at: usize, keys_at: usize, number: usize) -> Option<usize> {
        match (self.pointer.key_bytes, number.checked_sub(1)) {
            (_, None) => Some(keys_at),
            (Some(bytes), Some(_)) => Some(keys_at + bytes * number),
            (None, Some(previous)) => self.offset_at(ends_at + 4 * previous),
        }
    }

    fn offset_at(&self, at: usize) -> Option<usize> {
        usize::try_from(u32::from_le_bytes(field(&self.bytes, at)?)).ok()
    }
}

fn root_at(bytes: &[u8], at: usize) -> Option<Pointer> {
    Some(Pointer {
        page: u64::from_le_bytes(field(bytes, at)?),
        checksum: u128::from_le_bytes(field(bytes, at + 8)?),
        is_verified: false,
        key_bytes: None,
    })
}

fn field<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}
