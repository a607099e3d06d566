//! Decides whether the log holds the whole backup of a restore, which arrives in chunks. It uses
//! only the log, so that every member decides the same.
//!
//! A backup replaces the state when the end of its restore is applied, provided that the log holds
//! all of it:
//!
//! ```text
//! | begin 7 | command | chunk 0.. | chunk 512.. | command | end |      all of one term
//!      ^          ^ the old state                    ^       ^
//!      |                                                     the backup is the state from here on
//!      no snapshot may end from here on until before the end
//! ```
//!
//! If a snapshot ended between begin and end, the first chunks could be purged. A member that
//! starts from that snapshot could then not restore the backup. The exception is a placeholder, a
//! snapshot that records only a durable state machine's position: its node keeps the chunks outside
//! the log (`replica/workers/spooling.rs`).

use bytes::Bytes;

use crate::entry::Entry;
use crate::entry::kind::EntryKind;
use crate::id::{LogId, LogIndex};
use crate::restoration::{Restoration, Unfinished};
use crate::snapshot::ContentDigest;

/// Tracks the restore in progress. It must be given every applied entry, beginning with the first
/// one after a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Gathering {
    pub(crate) open: Option<Unfinished>,
}

/// What an applied entry means for a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Gathered {
    /// The entry belongs to no restore.
    Other,
    /// The entry belongs to a restore, which continues, or is cancelled by it.
    Part,
    /// The entry ends a restore, and the log holds the whole backup.
    Whole(Backup),
    /// The entry belongs to a restore that is over, or shows that the backup is incomplete. Has the
    /// reason.
    Incomplete(&'static str),
}

/// A backup in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup {
    /// The entry that began its restore. The chunks follow it.
    pub begin: LogId,
    /// Size and checksum of all the chunks.
    pub all: ContentDigest,
}

impl Gathering {
    /// Whether a snapshot of the state must wait, because it would end within a restore.
    pub fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// Processes the next applied entry, and returns what it means for the restore.
    pub fn take(&mut self, entry: &Entry) -> Gathered {
        // An entry of a different term ends a restore. Its leader has lost the leadership, and has
        // already told the caller that the restore has failed.
        self.open.take_if(|open| open.begin.term != entry.term());

        let EntryKind::Restore(part) = EntryKind::of(entry) else {
            return Gathered::Other;
        };
        match part {
            Restoration::Begin { size, checksum } => {
                self.open = Some(Unfinished {
                    begin: entry.id(),
                    expected: ContentDigest {
                        size: *size,
                        checksum: *checksum,
                    },
                    gathered: ContentDigest::NOTHING,
                });
                Gathered::Part
            }
            Restoration::Chunk {
                begin,
                offset,
                data,
            } => self.gather(*begin, *offset, data),
            Restoration::End { begin, .. } | Restoration::Jump { begin, .. } => self.end(*begin),
            Restoration::Abort { begin } => {
                self.open.take_if(|open| open.begin.index == *begin);
                Gathered::Part
            }
        }
    }

    fn gather(&mut self, begin: LogIndex, offset: u64, data: &[u8]) -> Gathered {
        let Some(open) = self.open.as_mut().filter(|open| open.begin.index == begin) else {
            return Gathered::Incomplete(OVER);
        };
        if open.gathered.size != offset {
            self.open = None;
            return Gathered::Incomplete("a chunk of the backup is missing before this one");
        }
        open.gathered.add(data);
        Gathered::Part
    }

    fn end(&mut self, begin: LogIndex) -> Gathered {
        let Some(open) = self.open.take_if(|open| open.begin.index == begin) else {
            return Gathered::Incomplete(OVER);
        };
        if open.gathered != open.expected {
            return Gathered::Incomplete(
                "the chunks do not match the size and checksum of the backup",
            );
        }
        Gathered::Whole(Backup {
            begin: open.begin,
            all: open.gathered,
        })
    }
}

impl Backup {
    /// The chunk of this backup in an entry between begin and end, if it has one.
    pub fn piece<'a>(&self, entry: &'a Entry) -> Option<&'a Bytes> {
        match entry.payload().as_restoration()? {
            Restoration::Chunk { begin, data, .. } if *begin == self.begin.index => Some(data),
            _ => None,
        }
    }
}

const OVER: &str = "the restore is over: it was aborted, or a different leader was elected";

#[cfg(test)]
mod tests {
    use super::*;

    use crate::entry::{Payload, Proposal};
    use crate::id::{ChainLink, Term};
    use crate::time::ClusterTime;

    /// A growing log, and the [`Gathering`] that follows it.
    #[derive(Default)]
    struct Log {
        last: ChainLink,
        gathering: Gathering,
    }

    impl Log {
        fn put(&mut self, term: u64, payload: Payload) -> Gathered {
            let proposal = Proposal::new(payload);
            let entry = Entry::new(self.last, Term::new(term), ClusterTime::ZERO, proposal);
            self.last = entry.link();
            self.gathering.take(&entry)
        }

        fn part(&mut self, term: u64, part: &Restoration) -> Gathered {
            self.put(term, Payload::restoration(part))
        }

        /// Begins to restore `text` in term one.
        fn begin(&mut self, text: &str) -> LogIndex {
            let begun = self.part(
                1,
                &Restoration::Begin {
                    size: text.len() as u64,
                    checksum: crc32c::crc32c(text.as_bytes()),
                },
            );
            assert_eq!(begun, Gathered::Part);
            self.last.id.index
        }

        fn chunk(&mut self, begin: LogIndex, offset: u64, data: &'static str) -> Gathered {
            let data = Bytes::from_static(data.as_bytes());
            self.part(
                1,
                &Restoration::Chunk {
                    begin,
                    offset,
                    data,
                },
            )
        }

        fn end(&mut self, term: u64, begin: LogIndex) -> Gathered {
            let time = ClusterTime::ZERO;
            self.part(term, &Restoration::End { begin, time })
        }
    }

    fn is_void(gathered: &Gathered) -> bool {
        matches!(gathered, Gathered::Incomplete(_))
    }

    #[test]
    fn all_pieces_in_order_are_a_backup_whatever_stands_between() {
        let mut log = Log::default();
        let begin = log.begin("all of it");
        assert_eq!(log.chunk(begin, 0, "all "), Gathered::Part);
        let command = Payload::Command(Bytes::from_static(b"x"));
        assert_eq!(log.put(1, command), Gathered::Other);
        assert_eq!(log.chunk(begin, 4, "of it"), Gathered::Part);
        assert!(log.gathering.is_open());
        let Gathered::Whole(backup) = log.end(1, begin) else {
            panic!("it is whole");
        };
        assert_eq!((backup.begin.index, backup.all.size), (begin, 9));
        assert!(!log.gathering.is_open());
        assert!(is_void(&log.end(1, begin)), "it counts once");
    }

    #[test]
    fn a_missing_piece_a_short_end_and_other_bytes_are_void() {
        for pieces in [
            vec![(4, "of it")],
            vec![(0, "all ")],
            vec![(0, "all 0f it")],
        ] {
            let mut log = Log::default();
            let begin = log.begin("all of it");
            for (offset, data) in pieces {
                let _ = log.chunk(begin, offset, data);
            }
            assert!(is_void(&log.end(1, begin)));
            assert!(!log.gathering.is_open());
        }
    }

    #[test]
    fn another_term_ends_it_whichever_entry_begins_that() {
        for payload in [Payload::Blank, Payload::Command(Bytes::new())] {
            let mut log = Log::default();
            let begin = log.begin("all");
            assert_eq!(log.chunk(begin, 0, "all"), Gathered::Part);
            assert_eq!(log.put(2, payload), Gathered::Other);
            assert!(!log.gathering.is_open());
            assert!(is_void(&log.end(2, begin)));
        }
        let mut log = Log::default();
        let begin = log.begin("all");
        let _ = log.chunk(begin, 0, "all");
        assert!(is_void(&log.end(2, begin)), "not even the end may be");
    }

    #[test]
    fn a_later_begin_and_an_abort_give_it_up() {
        let mut log = Log::default();
        let first = log.begin("one");
        let second = log.begin("two");
        assert!(is_void(&log.chunk(first, 0, "one")));
        assert_eq!(log.chunk(second, 0, "two"), Gathered::Part);
        assert_eq!(
            log.part(1, &Restoration::Abort { begin: first }),
            Gathered::Part
        );
        assert!(log.gathering.is_open(), "that was over already");
        assert_eq!(
            log.part(1, &Restoration::Abort { begin: second }),
            Gathered::Part
        );
        assert!(!log.gathering.is_open());
        assert!(is_void(&log.end(1, second)));
    }
}
