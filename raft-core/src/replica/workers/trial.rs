//! Checks that a backup could become this member's state, without touching the current state. A
//! backup that fails only at the switch would stop every member.
//!
//! A backup is *staged* when all of it is in the member's log or spool (`spooling.rs`). This check,
//! its *trial*, verifies the disk space for switching to the backup, reads the backup back, and
//! passes it to the state machine's check. It runs beside the applier, so commands are applied
//! meanwhile. It stores nothing, and a restart does not repeat it.

use std::collections::VecDeque;
use std::fmt;
use std::io::{self, Read};
use std::ops::Range;
use std::sync::{Arc, Weak};

use bytes::{Buf, Bytes};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::checking::{PIECE_BYTES, next_piece, take_all};
use crate::consensus::Backup;
use crate::entry::Entry;
use crate::id::{LogId, LogIndex};
use crate::restoration::Unfinished;
use crate::snapshot::{ContentDigest, SnapshotMeta};
use crate::state_machine::RestoreCheck;
use crate::store::{LogReader, SnapshotStore, StoreError};

/// A reason is cut to this many characters, because it travels among the heartbeats.
const REASON_CHARS_MAX: usize = 800;

/// Asks the applier for a [`Trial`].
#[derive(Debug)]
pub struct TrialRequest {
    /// The entry that began the restore.
    pub(crate) begin: LogId,
    pub(crate) backup: SnapshotMeta,
    pub(crate) disk_reserve: u64,
    /// The replica holds the strong reference while it wants the result. Dropping that cancels the
    /// trial.
    pub(crate) interest: Weak<()>,
}

/// A trial that is ready to run.
pub struct Trial {
    pub(super) request: TrialRequest,
    pub(super) staged: Result<Staged, StoreError>,
    pub(super) check: Option<RestoreCheck>,
    pub(super) snapshots: Arc<dyn SnapshotStore>,
}

/// A whole backup on this member's disk.
pub(super) struct Staged {
    pub(super) data: Box<dyn Read + Send>,
    /// The disk space that the switch to it takes, in bytes.
    pub(super) switch_bytes: u64,
}

/// The result of a [`Trial`].
#[derive(Debug)]
pub struct Tried {
    pub(crate) begin: LogId,
    pub(crate) result: Result<(), Objection>,
}

/// The reason why a member must not switch to a backup. Members send it, so the order of the variants is fixed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum Objection {
    /// The state machine's check has rejected the backup.
    #[error("{0}")]
    Unreadable(String),
    #[error("{free} of {needed} bytes are free")]
    NoSpace { free: u64, needed: u64 },
    /// The member's copy of the backup cannot be completed or read.
    #[error("{0}")]
    NotStaged(String),
}

impl Trial {
    /// Tries the backup. Blocks.
    pub fn run(self) -> Tried {
        Tried {
            begin: self.request.begin,
            result: self.load(),
        }
    }

    fn load(self) -> Result<(), Objection> {
        let request = self.request;
        let not_staged = |reason: &str| Objection::NotStaged(shortened(reason));
        let mut staged = self
            .staged
            .map_err(|error| not_staged(&error.to_string()))?;
        let needed = staged.switch_bytes.saturating_add(request.disk_reserve);
        if let Ok(Some(free)) = self.snapshots.free_bytes()
            && free < needed
        {
            return Err(Objection::NoSpace { free, needed });
        }
        let mut read = ContentDigest::NOTHING;
        let next = || {
            if request.interest.strong_count() == 0 {
                return Err(not_staged("the restore has ended"));
            }
            let piece = next_piece(&mut staged.data, &request.backup, &mut read, PIECE_BYTES);
            piece.map_err(|reason| not_staged(&reason))
        };
        let unreadable = |reason: String| Objection::Unreadable(shortened(&reason));
        take_all(&request.backup, self.check.as_ref(), next, unreadable)
    }
}

impl fmt::Debug for Trial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Trial")
            .field("begin", &self.request.begin)
            .finish_non_exhaustive()
    }
}

fn shortened(reason: &str) -> String {
    reason.chars().take(REASON_CHARS_MAX).collect()
}

/// The applier's reader of the log, which it shares with its trials.
#[derive(Clone)]
pub(super) struct SharedLog(Arc<Mutex<Box<dyn LogReader>>>);

impl SharedLog {
    pub(super) fn new(log: Box<dyn LogReader>) -> Self {
        Self(Arc::new(Mutex::new(log)))
    }

    /// The backup of `restore`, whose chunks are all in the log through `last`.
    pub(super) fn chunks(&self, restore: Unfinished, last: LogIndex) -> Box<dyn Read + Send> {
        let backup = Backup {
            begin: restore.begin,
            all: restore.expected,
        };
        Box::new(Chunks {
            log: self.clone(),
            unread: backup.begin.index.next()..last.next(),
            backup,
            pieces: VecDeque::new(),
        })
    }
}

impl LogReader for SharedLog {
    fn read(&mut self, range: Range<LogIndex>, bytes_max: usize) -> Result<Vec<Entry>, StoreError> {
        let mut log = self.0.lock();
        log.read(range, bytes_max)
    }
}

struct Chunks {
    log: SharedLog,
    backup: Backup,
    unread: Range<LogIndex>,
    /// The unread data of the last entries from the log. No piece is empty.
    pieces: VecDeque<Bytes>,
}

impl Read for Chunks {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.pieces.is_empty() && !self.unread.is_empty() {
            let entries = self.log.read(self.unread.clone(), PIECE_BYTES);
            let entries = entries.map_err(io::Error::other)?;
            let pieces = entries.iter().filter_map(|entry| self.backup.piece(entry));
            self.pieces = pieces.filter(|piece| !piece.is_empty()).cloned().collect();
            let last = entries.last().map_or(self.unread.start, Entry::index);
            self.unread.start = last.next();
        }
        let Some(piece) = self.pieces.front_mut() else {
            return Ok(0);
        };
        let count = piece.reader().read(out)?;
        if piece.is_empty() {
            self.pieces.pop_front();
        }
        Ok(count)
    }
}
