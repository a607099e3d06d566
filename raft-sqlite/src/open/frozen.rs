//! Streams a consistent state of the database as a database file, for a snapshot or a backup,
//! without a temporary copy.
//!
//! Like any reader of SQLite, it takes a page from the latest frame of the WAL that has not been
//! checkpointed, and otherwise from the main file. Its read transaction keeps SQLite from
//! overwriting either. The layout is that of section 4 of SQLite's "Database File Format":
//!
//! ```text
//! WAL:    | header (32) | frame | frame | ..
//! frame:  | page number (4, big-endian, from 1) | rest of the header (20) | page |
//! ```

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use raft_core::StateMachineError;
use rusqlite::Connection;

use super::set::Lease;

pub(super) const WAL_HEADER_BYTES: u64 = 32;
pub(super) const FRAME_HEADER_BYTES: u64 = 24;

/// The main file. Closing any descriptor of it releases SQLite's POSIX locks, so this one outlives
/// the connections.
pub(crate) type MainFile = Arc<Mutex<File>>;

pub(crate) struct Frozen {
    /// In a read transaction.
    pub(crate) sql: Connection,
    pub(crate) main: MainFile,
    pub(crate) wal: File,
    /// The committed frames that the main file may lack, counted from zero.
    pub(crate) frames: Range<u64>,
    /// Last, so that it outlives the files.
    pub(super) _lease: Option<Lease>,
}

impl Frozen {
    pub(crate) fn write(mut self, out: &mut dyn Write) -> Result<(), StateMachineError> {
        let page_bytes = u64::from(self.pragma("page_size")?);
        let pages = self.pragma("page_count")?;
        let in_wal = self.find_pages_in_wal(page_bytes)?;
        let mut page = Vec::new();
        for number in 1..=pages {
            page.clear();
            if let Some(offset) = in_wal.get(&number) {
                read_page(&mut self.wal, *offset, page_bytes, &mut page)?;
            } else {
                let mut main = self.main.lock();
                read_page(
                    &mut main,
                    u64::from(number - 1) * page_bytes,
                    page_bytes,
                    &mut page,
                )?;
            }
            out.write_all(&page)?;
        }
        Ok(())
    }

    fn pragma(&self, name: &str) -> Result<u32, StateMachineError> {
        let value = self.sql.pragma_query_value(None, name, |row| row.get(0));
        value.map_err(StateMachineError::new)
    }

    /// The offset of the latest version of each page.
    fn find_pages_in_wal(&mut self, page_bytes: u64) -> io::Result<BTreeMap<u32, u64>> {
        let mut offsets = BTreeMap::new();
        for frame in self.frames.clone() {
            let start = WAL_HEADER_BYTES + frame * (FRAME_HEADER_BYTES + page_bytes);
            let mut number = [0; 4];
            self.wal.seek(SeekFrom::Start(start))?;
            self.wal.read_exact(&mut number)?;
            offsets.insert(u32::from_be_bytes(number), start + FRAME_HEADER_BYTES);
        }
        Ok(offsets)
    }
}

/// An unused page may never have been written, and then consists of zeros.
fn read_page(file: &mut File, offset: u64, bytes: u64, page: &mut Vec<u8>) -> io::Result<()> {
    file.seek(SeekFrom::Start(offset))?;
    file.chain(io::repeat(0)).take(bytes).read_to_end(page)?;
    Ok(())
}
