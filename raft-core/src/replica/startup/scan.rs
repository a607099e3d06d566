//! Reads the stored log once at the start, to verify its checksum chain and to give the core the
//! terms and memberships in it.

use std::ops::Range;

use crate::consensus::{Gathering, Recovery};
use crate::entry::{Entry, LogOutline, Payload};
use crate::id::{LogId, LogIndex};
use crate::replica::api::error::StartError;
use crate::replica::workers::applier::Position;
use crate::restoration::Restoration;
use crate::snapshot::SnapshotMeta;
use crate::store::walk::{SCAN_BYTES, check_last, for_each_entry};
use crate::store::{LogBounds, LogReader, StoreError};

/// The single pass over the stored log.
pub(crate) struct Scan {
    pub(crate) recovery: Recovery,
    /// The position of the state machine, as far as the log was read.
    pub(crate) position: Position,
    /// The backup restore that is in progress at that position, if any.
    pub(crate) gathering: Gathering,
    /// The last command that the state machine has stored itself.
    kept: Option<LogId>,
}

impl Scan {
    /// Begins after the snapshot `base`, with a machine that has stored everything through `kept`.
    pub(crate) fn new(
        recovery: Recovery,
        base: Option<&SnapshotMeta>,
        kept: Option<LogId>,
    ) -> Self {
        Self {
            recovery,
            position: base.map_or_else(Position::default, |base| Position::after(&base.header)),
            gathering: Gathering::default(),
            kept,
        }
    }

    /// Passes every entry to the core. Where the store's summary in `outline` is enough, the
    /// entries are not read.
    pub(crate) fn read_all(
        &mut self,
        reader: &mut dyn LogReader,
        bounds: &LogBounds,
        outline: &LogOutline,
    ) -> Result<(), StartError> {
        if let Some(machine) = self.kept.filter(|id| id.index > bounds.last.id.index) {
            let last = bounds.last.id;
            return Err(StartError::MachineAhead { machine, last });
        }

        // These entries are compared with the snapshot and with the machine, so they are always read.
        let compared = [Some(self.position.last.id), self.kept];
        let Range { mut start, end } = bounds.range();
        while start < end {
            let ahead = compared.iter().flatten().filter(|id| id.index >= start);
            let stop = ahead.map(|id| id.index.next()).fold(end, LogIndex::min);
            let unread = outline.first_skippable(&(start.next()..stop));
            let unread = unread.unwrap_or(stop);
            for_each_entry(reader, start..unread, |entry| {
                self.see(entry, bounds.last.id)
            })?;
            self.recovery.skip(outline.skippable(&(unread..stop)));
            start = self.recovery.last().id.index.next();
        }

        Ok(check_last(bounds, self.recovery.last())?)
    }

    fn see(&mut self, entry: Entry, last: LogId) -> Result<(), StartError> {
        if let Some(machine) = self.kept {
            if entry.index() == machine.index && entry.id() != machine {
                return Err(StartError::MachineAhead { machine, last });
            }
            let at = entry.index();
            if at <= machine.index && at > self.position.last.id.index {
                self.position.advance(&entry);
                // A complete restore is already in the state machine.
                let _ = self.gathering.take(&entry);
            }
        }
        Ok(self.recovery.replay(entry)?)
    }
}

/// Whether a state machine that has applied `kept` already has the state of the later `snapshot`.
/// That is so if the log holds both entries, and no entry between them changes the state.
pub(crate) fn lacks_nothing(
    reader: &mut dyn LogReader,
    bounds: &LogBounds,
    kept: LogId,
    snapshot: LogId,
) -> Result<bool, StoreError> {
    let mut at = bounds.purged.id;
    if !(at.index..snapshot.index).contains(&kept.index) || snapshot.index > bounds.last.id.index {
        return Ok(false);
    }

    let mut is_in_log = at == kept;
    let mut unread = kept.index.max(at.index.next())..snapshot.index.next();
    while !unread.is_empty() {
        let entries = reader.read(unread.clone(), SCAN_BYTES)?;
        for entry in &entries {
            at = entry.id();
            is_in_log |= at == kept;
            let changes_state = matches!(entry.payload(), Payload::Command(_))
                || matches!(
                    entry.payload().as_restoration(),
                    Some(Restoration::End { .. })
                );
            if !is_in_log || (changes_state && at != kept) {
                return Ok(false);
            }
        }

        if entries.is_empty() {
            return Ok(false); // The scan reports the missing entry.
        }
        unread.start = at.index.next();
    }

    Ok(at == snapshot)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rand_core::{Rng, SeedableRng};
    use rand_pcg::Pcg64;

    use super::*;
    use crate::config::Config;
    use crate::entry::Proposal;
    use crate::hard_state::HardState;
    use crate::id::{ChainLink, Term};
    use crate::membership::Membership;
    use crate::snapshot::SnapshotHeader;
    use crate::time::ClusterTime;

    /// A stored log that counts the entries that are read.
    struct Log {
        entries: Vec<Entry>,
        read: usize,
    }

    impl LogReader for Log {
        fn read(&mut self, range: Range<LogIndex>, _: usize) -> Result<Vec<Entry>, StoreError> {
            self.read += 1;
            let found = self
                .entries
                .iter()
                .find(|entry| entry.index() == range.start);
            Ok(found.cloned().into_iter().collect())
        }
    }

    fn members() -> Membership {
        Membership::of_voters([(1, "a")]).unwrap()
    }

    /// Commands, of which about one in `odds` differs from the one before it in each way that matters to a start.
    fn entries_after(mut last: ChainLink, count: usize, odds: u64, rng: &mut Pcg64) -> Vec<Entry> {
        let mut version = 0;
        let next = |_| {
            let mut happens = || rng.next_u64().is_multiple_of(odds);
            let at = last.id.index.get();
            let payload = match [happens(), happens()] {
                [true, _] => Payload::membership(members()).unwrap(),
                [_, true] => Payload::restoration(&Restoration::Begin {
                    size: at,
                    checksum: 0,
                }),
                _ => Payload::Command(at.to_string().into()),
            };
            version += u16::from(happens());
            let term = Term::new(last.id.term.get().max(1) + u64::from(happens()));
            let time = ClusterTime::from_micros(if happens() { at + 1_000 } else { at });
            let committed = LogIndex::new(if happens() { at } else { at / 4 });
            let proposal = Proposal::new(payload).needing(version);
            let entry = Entry::after_commit(last, term, time, committed, proposal);
            last = entry.link();
            entry
        };
        (0..count).map(next).collect()
    }

    fn plain_entries() -> Vec<Entry> {
        entries_after(
            ChainLink::ORIGIN,
            100,
            u64::MAX,
            &mut Pcg64::seed_from_u64(0),
        )
    }

    fn record(entry: &Entry) -> Vec<u8> {
        let mut record = Vec::new();
        entry.encode_into(&mut record);
        record
    }

    fn outline_of(written: &[Entry]) -> LogOutline {
        let mut outline = LogOutline::default();
        for entry in written {
            outline.add(entry.index(), &record(entry));
        }
        outline
    }

    /// Scans the entries after the first, which is purged. Returns the outcome as a text, and the number of entries read.
    fn scan(
        entries: &[Entry],
        snapshot: ChainLink,
        kept: Option<LogId>,
        outline: &LogOutline,
    ) -> (String, usize) {
        let (purged, last) = (entries[0].link(), entries.last().unwrap().link());
        let header = SnapshotHeader {
            last: snapshot,
            time: ClusterTime::ZERO,
            membership: Arc::new(members()),
            membership_at: purged.id,
            command_version: 0,
        };
        let base = SnapshotMeta {
            header,
            size: 0,
            checksum: 0,
        };

        // The entries that stay in memory may differ, and nothing else.
        let config = Config {
            cached_bytes_max: 1,
            ..Config::default()
        };
        let recovery = Recovery::new(&config, HardState::default(), Some(base.clone()), purged);
        let mut scan = Scan::new(recovery.unwrap(), Some(&base), kept);
        let mut log = Log {
            entries: entries.to_vec(),
            read: 0,
        };

        let scanned = scan.read_all(&mut log, &LogBounds { purged, last }, outline);
        let outcome = scanned.map(|()| (scan.recovery, scan.position, scan.gathering));
        (format!("{outcome:?}"), log.read)
    }

    #[test]
    fn a_node_starts_in_the_same_state_with_and_without_an_outline() {
        let (mut read_with, mut read_without) = (0, 0);
        for seed in 0..500 {
            let rng = &mut Pcg64::seed_from_u64(seed);
            let mut below = |end| rng.next_u32() as usize % end;
            let [purged, cut, more, snapshot, kept] = [20, 40, 30, 100, 100].map(&mut below);
            let mut written = entries_after(ChainLink::ORIGIN, 60, 40, rng);
            let mut log = written[purged..=purged + cut].to_vec();
            let replacing = entries_after(log[cut].link(), more, 40, rng);
            log.extend_from_slice(&replacing);
            written.extend(replacing);
            let mut snapshot = log[snapshot % log.len()].link();
            snapshot.checksum ^= u32::from(seed % 10 == 0);
            let kept = log.get(kept).map(Entry::id);
            let with = scan(&log, snapshot, kept, &outline_of(&written));
            let without = scan(&log, snapshot, kept, &LogOutline::default());
            assert_eq!(with.0, without.0, "seed {seed}");
            read_with += with.1;
            read_without += without.1;
        }
        assert!(
            read_with < read_without / 2,
            "{read_with} of {read_without}"
        );
    }

    #[test]
    fn a_machine_lacks_nothing_if_the_log_leads_from_it_to_the_snapshot_without_a_change() {
        let command = || Payload::Command("x".into());
        let (begin, time) = (LogIndex::FIRST, ClusterTime::ZERO);
        let payloads = [
            command(), // Purged.
            Payload::Blank,
            command(),
            Payload::membership(members()).unwrap(),
            Payload::restoration(&Restoration::Abort { begin }),
            Payload::restoration(&Restoration::End { begin, time }),
            Payload::Blank,
        ];

        let mut last = ChainLink::ORIGIN;
        let entries = payloads.map(|payload| {
            let entry = Entry::new(last, Term::new(1), time, Proposal::new(payload));
            last = entry.link();
            entry
        });
        let purged = entries[0].link();
        let (entries, bounds) = (entries[1..].to_vec(), LogBounds { purged, last });
        let mut log = Log { entries, read: 0 };

        let ids = [1, 2].map(|term| (0..9).map(move |at| (term, at)));
        let ids: Vec<(u64, u64)> = ids.into_iter().flatten().collect();
        let id = |(term, at)| LogId::new(Term::new(term), LogIndex::new(at));
        for kept in ids.clone() {
            for snapshot in ids.clone() {
                let expected = (kept.0, snapshot.0) == (1, 1)
                    && [(1, 2), (3, 4), (3, 5), (4, 5), (6, 7)].contains(&(kept.1, snapshot.1));
                let found = lacks_nothing(&mut log, &bounds, id(kept), id(snapshot));
                assert_eq!(found.unwrap(), expected, "{kept:?}, {snapshot:?}");
            }
        }
    }

    #[test]
    fn only_the_first_and_the_last_of_many_commands_are_read() {
        let log = plain_entries();
        let (outcome, read) = scan(&log, log[0].link(), None, &outline_of(&log));
        assert!(outcome.starts_with("Ok"), "{outcome}");
        assert_eq!(read, 2);
    }

    #[test]
    fn a_broken_chain_is_found_in_the_log_and_between_log_and_outline() {
        let intact = plain_entries();
        let mut stranger = intact[49].link();
        stranger.checksum ^= 1;
        let rest = entries_after(stranger, 50, u64::MAX, &mut Pcg64::seed_from_u64(0));
        let broken = [&intact[..50], &rest].concat();
        for outlined in [&broken, &intact] {
            let (outcome, _) = scan(&broken, broken[0].link(), None, &outline_of(outlined));
            assert!(outcome.contains("BrokenChain"), "{outcome}");
        }
    }

    #[test]
    fn a_record_with_any_altered_byte_is_read() {
        let log = plain_entries();
        for at in 0..log[50].record_bytes() {
            let mut outline = outline_of(&log[..50]);
            let mut records: Vec<u8> = log[50..].iter().flat_map(record).collect();
            records[at] ^= 1;
            outline.add(log[50].index(), &records);
            assert_eq!(scan(&log, log[0].link(), None, &outline).1, 99, "byte {at}");
        }
    }
}
