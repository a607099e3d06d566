//! Replaces the state by a backup that is in the log.
//!
//! When the end of a restore is applied, its chunks are read from this node's own log, and become a
//! snapshot at that entry. The state machine is restored from it as from any other snapshot. So the
//! backup is collected only in the log, a crash finds either the log or the snapshot, and the
//! chunks can be purged at once. Only one piece of the log is in memory at a time. A checkpoint
//! takes a shorter way (`spooling.rs`).

use std::io::Write;
use std::ops::Range;

use crate::consensus::Backup;
use crate::entry::Entry;
use crate::id::LogIndex;
use crate::snapshot::{ContentDigest, SnapshotHeader, SnapshotMeta};
use crate::store::{LogReader, SnapshotStore, StoreError};

/// The log is read in pieces of this size, or one entry at a time if that is larger.
const READ_BYTES: usize = 1 << 20;

/// Makes a snapshot of the pieces of `backup`, which are in `log` before the entry `end`.
///
/// # Errors
/// [`StoreError::Purged`] if a snapshot from a leader has replaced them in the log.
pub(super) fn make_snapshot(
    log: &mut dyn LogReader,
    snapshots: &dyn SnapshotStore,
    header: &SnapshotHeader,
    backup: &Backup,
    end: LogIndex,
) -> Result<SnapshotMeta, StoreError> {
    let place = || format!("snapshot {}", header.last.id);
    let mut sink = snapshots.create(header)?;
    let mut copied = ContentDigest::NOTHING;
    for_each_chunk(log, backup, backup.begin.index.next()..end, |_, data| {
        copied.add(data);
        let written = sink.write_all(data);
        written.map_err(StoreError::io(place(), "write a backup"))
    })?;
    if copied != backup.all {
        let what = format!("restore {}", backup.begin);
        let detail = format!("the log holds {copied:?}, but {:?} was applied", backup.all);
        return Err(StoreError::damaged("log", what, &detail));
    }
    sink.finish()
}

/// Passes each chunk in `entries` that belongs to `backup` to `take`, with the index of its entry.
pub(super) fn for_each_chunk(
    log: &mut dyn LogReader,
    backup: &Backup,
    mut entries: Range<LogIndex>,
    mut take: impl FnMut(LogIndex, &[u8]) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    while !entries.is_empty() {
        let read = log.read(entries.clone(), READ_BYTES)?;
        for entry in &read {
            if let Some(data) = backup.piece(entry) {
                take(entry.index(), data)?;
            }
        }
        entries.start = read.last().map_or(entries.start, Entry::index).next();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;
    use std::sync::Arc;

    use bytes::Bytes;
    use parking_lot::Mutex;

    use crate::consensus::Gathering;
    use crate::entry::{Payload, Proposal};
    use crate::id::{ChainLink, Term};
    use crate::membership::Membership;
    use crate::memory::MemoryStores;
    use crate::replica::workers::applier::{Applier, Position};
    use crate::replica::workers::jobs::Job;
    use crate::restoration::Restoration;
    use crate::state_machine::{Committed, SnapshotView, StateMachine, StateMachineError};
    use crate::store::Stores;
    use crate::time::ClusterTime;

    /// A text to which commands are appended.
    #[derive(Clone, Default)]
    struct Text(Arc<Mutex<String>>);

    impl StateMachine for Text {
        fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
            let mut text = self.0.lock();
            for committed in batch {
                text.push_str(std::str::from_utf8(&committed.command).unwrap());
            }
            Ok(vec![Bytes::from_static(b"added"); batch.len()])
        }

        fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
            Ok(SnapshotView::of_bytes(self.0.lock().clone()))
        }

        fn restore(
            &mut self,
            _: &SnapshotMeta,
            from: &mut dyn Read,
        ) -> Result<(), StateMachineError> {
            let mut text = String::new();
            from.read_to_string(&mut text)?;
            *self.0.lock() = text;
            Ok(())
        }
    }

    /// A member whose log restores `backup` between other commands: `a`, `b`, the end, `c`.
    struct Member {
        stores: Stores,
        log: Vec<Entry>,
        applier: Applier,
        text: Text,
    }

    fn member() -> Member {
        let begin = LogIndex::new(3);
        let command = |text: &'static str| Payload::Command(Bytes::from_static(text.as_bytes()));
        let chunk = |offset, data: &'static str| {
            Payload::restoration(&Restoration::Chunk {
                begin,
                offset,
                data: Bytes::from_static(data.as_bytes()),
            })
        };
        let payloads = [
            Payload::membership(Membership::of_voters([(1, "a")]).unwrap()).unwrap(),
            command("a"),
            Payload::restoration(&Restoration::Begin {
                size: 6,
                checksum: crc32c::crc32c(b"backup"),
            }),
            chunk(0, "back"),
            command("b"),
            chunk(4, "up"),
            Payload::restoration(&Restoration::End {
                begin,
                time: ClusterTime::ZERO,
            }),
            command("c"),
        ];

        let mut last = ChainLink::ORIGIN;
        let log = payloads.into_iter().map(|payload| {
            let proposal = Proposal::new(payload);
            let entry = Entry::new(last, Term::new(1), ClusterTime::ZERO, proposal);
            last = entry.link();
            entry
        });
        let log: Vec<Entry> = log.collect();

        let mut stores = MemoryStores::new().open();
        stores.log.append(&log).unwrap();
        let text = Text::default();
        let applier = Applier::new(
            Box::new(text.clone()),
            (Position::default(), Gathering::default()),
            Arc::clone(&stores.snapshots),
            stores.log.reader().unwrap(),
        );
        Member {
            stores,
            log,
            applier,
            text,
        }
    }

    const END: usize = 6;

    #[test]
    fn the_backup_is_the_state_from_its_end_on_and_a_snapshot() {
        let mut member = member();
        let progress = member
            .applier
            .perform([Job::Apply(member.log.clone().into())]);
        let progress = progress.unwrap();
        assert_eq!(*member.text.0.lock(), "backupc");
        let ids: Vec<u64> = progress
            .responses
            .iter()
            .map(|(id, _)| id.index.get())
            .collect();
        assert_eq!(ids, [2, 3, 4, 5, 6, 7, 8]);
        assert_eq!(progress.replaced.len(), 1);
        let listed = member.stores.snapshots.list().unwrap();
        assert_eq!(listed[0], progress.replaced[0].meta);
        assert_eq!(listed[0].header.last, member.log[END].link());
    }

    #[test]
    fn a_snapshot_that_is_wanted_in_the_middle_is_the_backup() {
        let mut member = member();
        let (before, after) = member.log.split_at(4);
        let jobs = [
            Job::Apply(before.to_vec().into()),
            Job::TakeSnapshot,
            Job::Apply(after.to_vec().into()),
        ];
        let progress = member.applier.perform(jobs).unwrap();
        assert!(progress.frozen.is_empty());
        assert!(progress.replaced[0].ends_delay);
    }

    /// A leader's snapshot has replaced the log, and is not restored yet.
    #[test]
    fn a_backup_that_the_log_has_lost_is_waited_for() {
        let mut member = member();
        let last = member.log[END + 1].link();
        let mut position = Position::default();
        for entry in &member.log {
            position.advance(entry);
        }
        let mut sink = member.stores.snapshots.create(&position.header().unwrap());
        sink.as_mut().unwrap().write_all(b"later").unwrap();
        let later = sink.unwrap().finish().unwrap();
        member.stores.log.purge_prefix(last).unwrap();
        let (before, after) = member.log.split_at(END);
        let (end, after) = after.split_first().unwrap();
        let jobs = [
            Job::Apply(before.to_vec().into()),
            Job::End(end.clone()),
            Job::Apply(after.to_vec().into()),
            Job::TakeSnapshot,
        ];
        let progress = member.applier.perform(jobs).unwrap();
        assert_eq!(*member.text.0.lock(), "ab");
        assert_eq!(progress.through, Some(before[END - 1].id()));
        assert!(progress.frozen.is_empty() && progress.replaced.is_empty());
        let progress = member.applier.perform([Job::Restore(later)]).unwrap();
        assert_eq!(*member.text.0.lock(), "later");
        let (header, _) = progress.frozen[0].as_ref().unwrap();
        assert_eq!(header.last, last);
    }
}
