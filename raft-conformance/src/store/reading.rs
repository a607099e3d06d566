//! Checks a log's readers. A leader reads old entries on a different thread while the log changes,
//! so a reader must keep to its byte limit, tell purged entries from a wrong range, and never
//! return a half-written or replaced entry. `log_conformance!` runs these tests.

#![expect(clippy::indexing_slicing, reason = "a property that fails panics")]

use std::sync::mpsc::{self, Receiver, SyncSender};
use std::{slice, thread};

use raft_core::entry::{Entry, Proposal};
use raft_core::id::{ChainLink, LogIndex};
use raft_core::store::{LogBounds, LogReader, StoreError, Stores};
use rand_core::SeedableRng;
use rand_pcg::Pcg64;

use super::calls::{
    append, assert_log, bounds, commit, filled, last_link, purge, read, reopen, sync, truncate,
};
use super::history::below;
use super::{Backend, command, entries_after, sized};

/// The limit applies to the size of the stored records. One entry is always returned, whatever its size.
pub fn a_read_gives_at_least_one_entry_within_its_bytes(backend: &mut dyn Backend) {
    let mut stores = backend.open();
    let mut entries: Vec<Entry> = Vec::new();
    for bytes in [10, 2_000, 30, 30, 30] {
        entries.push(sized(last_link(&entries), 1, bytes));
    }
    commit(&mut stores, &entries);
    let record = |at: usize| entries[at].record_bytes();
    for (from, bytes_max, count) in [
        (1, 0, 1),
        (2, 0, 1),
        (2, 1, 1),
        (3, record(2) + record(3), 2),
        (3, record(2) + record(3) - 1, 1),
        (1, record(0) + record(1), 2),
        (1, record(0) + record(2), 1),
        (1, usize::MAX, 5),
    ] {
        let expected = &entries[from - 1..from - 1 + count];
        let found = read(&stores, from as u64, 6, bytes_max).expect("entries are there");
        assert_eq!(found, expected, "from {from} within {bytes_max}");
    }
    let found = read(&stores, 2, 4, usize::MAX).expect("entries are there");
    assert_eq!(found, entries[1..3]);
}

/// One read returns thousands of entries, and a limit above 4 GiB is not a small one.
pub fn a_read_has_no_limit_but_its_bytes(backend: &mut dyn Backend) {
    let (stores, entries) = filled(backend, 4_200);
    for bytes_max in [usize::MAX, usize::MAX / 2 + 1] {
        let found = read(&stores, 1, 4_201, bytes_max).expect("entries are there");
        assert!(
            found == entries,
            "{} of 4200 entries within {bytes_max} bytes",
            found.len()
        );
    }
}

/// Reading purged entries returns an error of its own, so that a leader can distinguish a follower that is
/// too far behind from a mistake.
pub fn a_read_of_purged_entries_says_so(backend: &mut dyn Backend) {
    let (mut stores, entries) = filled(backend, 6);
    purge(&mut stores, entries[2].link());
    sync(&mut stores);
    for from in [1, 3] {
        let rejected = read(&stores, from, 5, usize::MAX);
        assert!(
            matches!(rejected, Err(StoreError::Purged { requested, purged })
                if requested.get() == from && purged.get() == 3),
            "{rejected:?}"
        );
    }
}

/// Reading beyond the end is misuse. A store never returns fewer entries without an error.
pub fn a_read_beyond_the_end_is_misuse(backend: &mut dyn Backend) {
    let (mut stores, _) = filled(backend, 4);
    truncate(&mut stores, 4);
    sync(&mut stores);
    for (from, to) in [(4, 5), (2, 6)] {
        let rejected = read(&stores, from, to, usize::MAX);
        assert!(
            matches!(rejected, Err(StoreError::Misuse { .. })),
            "{rejected:?}"
        );
    }
}

/// An [outline](raft_core::store::LogStore::outline) may lack any entry, but must not contradict the log.
pub fn an_outline_has_no_replaced_entry(backend: &mut dyn Backend) {
    let (stores, mut entries) = filled(backend, 9);
    let mut stores = reopen(backend, stores);
    truncate(&mut stores, 4);
    entries.truncate(3);
    entries.extend(entries_after(last_link(&entries), 2, 4));
    commit(&mut stores, &entries[3..]);
    let check = |mut stores: Stores| {
        let outline = stores.log.outline().expect("the outline");
        for link in entries.iter().map(Entry::link) {
            let outlined = outline.checksum(link.id.index).unwrap_or(link.checksum);
            assert_eq!(outlined, link.checksum, "the outline of {link}");
        }
    };
    check(stores);
    check(backend.open());
}

/// A leader serves a lagging follower with one reader, while new entries are written. The reader sees each of them, wherever
/// the one before it ends.
pub fn a_reader_reads_on_while_the_log_grows(backend: &mut dyn Backend) {
    let mut stores = backend.open();
    let mut reader = stores.log.reader().expect("open a reader");
    let mut last = ChainLink::ORIGIN;
    for index in 1..60 {
        let entry = sized(last, 1, index * 37);
        last = entry.link();
        commit(&mut stores, slice::from_ref(&entry));
        let range = entry.index()..entry.index().next();
        let found = reader.read(range, usize::MAX);
        assert_eq!(found.expect("it is there"), [entry]);
    }
}

/// A reader that was opened before a change sees the change, and reports purged entries.
pub fn a_reader_goes_on_during_truncation_and_purge(backend: &mut dyn Backend) {
    let (mut stores, old) = filled(backend, 10);
    let mut reader = stores.log.reader().expect("open a reader");
    let mut read = |from: u64, to: u64| {
        let range = LogIndex::new(from)..LogIndex::new(to);
        reader.read(range, usize::MAX)
    };
    assert_eq!(read(1, 11).expect("all is there"), old);
    truncate(&mut stores, 7);
    let new = entries_after(old[5].link(), 2, 3);
    commit(&mut stores, &new);
    assert_eq!(read(7, 10).expect("the new term"), new);
    assert_eq!(read(5, 7).expect("the old term"), old[4..6]);
    purge(&mut stores, old[4].link());
    sync(&mut stores);
    assert_eq!(read(6, 8).expect("both"), [old[5].clone(), new[0].clone()]);
    assert!(matches!(read(5, 7), Err(StoreError::Purged { .. })));
}

/// A read during writes returns entries of the log as it was at one moment, or reports that they are purged
/// or do not exist. Each round of writes waits for reads at each of its stages.
pub fn readers_see_whole_entries_while_another_thread_writes(backend: &mut dyn Backend) {
    let (mut stores, entries) = filled(backend, 40);
    let readers = [(); 2].map(|()| stores.log.reader().expect("open a reader"));
    let (report, reported) = mpsc::sync_channel(0);
    thread::scope(|scope| {
        for (number, reader) in (0_u64..).zip(readers) {
            let (report, entries) = (report.clone(), &entries);
            scope.spawn(move || read_until_told(reader, number, entries, &report));
        }
        drop(report);
        write_rounds(&mut stores, &entries, &reported);
        drop(reported);
    });
}

const ROUNDS: usize = 25;
/// The first entry that is replaced in each round.
const REPLACED_FROM: usize = 35;
const REPLACED_COUNT: usize = 6;

fn write_rounds(stores: &mut Stores, entries: &[Entry], reported: &Receiver<()>) {
    let wait = || {
        for _ in 0..2 {
            reported.recv().expect("no reader has failed");
        }
    };
    for round in 1..=ROUNDS {
        truncate(stores, REPLACED_FROM as u64);
        wait();
        append(stores, &suffix(entries, round));
        wait();
        if let Some(purged) = entries.get(round / 2) {
            purge(stores, purged.link());
        }
        sync(stores);
        wait();
    }
}

fn suffix(entries: &[Entry], round: usize) -> Vec<Entry> {
    let last = entries[REPLACED_FROM - 2].link();
    entries_after(last, 1 + round as u64, REPLACED_COUNT)
}

/// Reads random ranges until the writer has finished.
fn read_until_told(
    mut reader: Box<dyn LogReader>,
    number: u64,
    entries: &[Entry],
    report: &SyncSender<()>,
) {
    let chance = &mut Pcg64::seed_from_u64(number);
    while report.send(()).is_ok() {
        let from = 1 + below(chance, 40);
        let to = (from + 1 + below(chance, 10)).min(41);
        let bytes_max = if below(chance, 2) == 0 {
            200
        } else {
            usize::MAX
        };

        match reader.read(
            LogIndex::new(from as u64)..LogIndex::new(to as u64),
            bytes_max,
        ) {
            Ok(found) => check_read(&found, from, to, entries),
            Err(StoreError::Purged { purged, .. }) => {
                let purged = usize::try_from(purged.get()).expect("an index");
                let at = format!("{from} was not purged, at most {purged} was");
                assert!(from <= purged && purged <= 1 + ROUNDS / 2, "{at}");
            }
            Err(StoreError::Misuse { .. }) => {
                assert!(to > REPLACED_FROM, "{from} to {to} was there all the time");
            }
            Err(error) => unreachable!("{error}"),
        }
    }
}

/// Checks that the entries before [`REPLACED_FROM`] are unchanged, and that the others belong to one round.
fn check_read(found: &[Entry], from: usize, to: usize, entries: &[Entry]) {
    let end = from + found.len();
    assert!(from < end && end <= to, "{from} to {to}: {found:?}");
    for (index, entry) in (from..).zip(found) {
        let round = usize::try_from(entry.term().get() - 1).expect("a round");
        let expected = match index < REPLACED_FROM || round == 0 {
            true => entries[index - 1].clone(),
            false => suffix(entries, round)[index - REPLACED_FROM].clone(),
        };
        assert_eq!(*entry, expected, "entry {index}");
    }
    for pair in found.windows(2) {
        let what = "entries of two rounds in one read";
        assert!(pair[1].follows(pair[0].link()), "{what}: {found:?}");
    }
}

/// Has the sizes of a node with default settings: one sync covers 65,536 entries or 64 MiB, and one purge removes most of the log.
/// [`Backend::long_log_entries`] and [`Backend::long_log_bytes`] give its length.
pub fn a_long_log_is_kept_and_found(backend: &mut dyn Backend) {
    const BATCH: usize = 65_536;
    let count = backend.long_log_entries();

    let mut links = vec![ChainLink::ORIGIN];
    let mut stores = backend.open();
    while links.len() <= count {
        let wanted = BATCH.min(count + 1 - links.len());
        let entries = entries_after(links[links.len() - 1], 1, wanted);
        commit(&mut stores, &entries);
        links.extend(entries.iter().map(Entry::link));
    }

    let mut stores = reopen(backend, stores);
    let (purged, last) = (ChainLink::ORIGIN, links[count]);
    assert_eq!(bounds(&stores), LogBounds { purged, last });
    check_some(&stores, &links, 0);

    let purged_count = count * 10 / 11;
    let cut = count - count / 20;
    truncate(&mut stores, cut as u64 + 1);
    links.truncate(cut + 1);
    let more = entries_after(links[cut], 2, 10);
    append(&mut stores, &more);
    purge(&mut stores, links[purged_count]);
    sync(&mut stores);

    let stores = reopen(backend, stores);
    let last = last_link(&more);
    let purged = links[purged_count];
    assert_eq!(bounds(&stores), LogBounds { purged, last });
    let found = read(&stores, cut as u64 + 1, cut as u64 + 11, usize::MAX);
    assert_eq!(found.expect("the new suffix"), more);
    check_some(&stores, &links, purged_count);

    grow_by_large_entries(backend, stores);
}

fn grow_by_large_entries(backend: &mut dyn Backend, mut stores: Stores) {
    const ENTRY_BYTES: usize = 1 << 20;
    // The entries share one payload, so the test itself needs little memory.
    let template = sized(ChainLink::ORIGIN, 2, ENTRY_BYTES);
    let mut last = bounds(&stores).last;
    let mut entries = Vec::new();
    for _ in 0..backend.long_log_bytes().div_ceil(ENTRY_BYTES) {
        let proposal = Proposal::new(template.payload().clone());
        let entry = Entry::new(last, template.term(), template.time(), proposal);
        last = entry.link();
        entries.push(entry);
    }

    for batch in entries.chunks(64) {
        commit(&mut stores, batch);
    }

    let mut stores = reopen(backend, stores);
    for entry in &entries {
        let index = entry.index().get();
        let found = read(&stores, index, index + 1, usize::MAX).expect("the entry is there");
        assert!(found == slice::from_ref(entry), "entry {index} has changed");
    }

    purge(&mut stores, last);
    sync(&mut stores);
    assert_log(&reopen(backend, stores), last, &[]);
}

/// Reads the first entries after the purged ones, the last entries, and some in between.
fn check_some(stores: &Stores, links: &[ChainLink], purged: usize) {
    let chance = &mut Pcg64::seed_from_u64(links.len() as u64);
    let count = links.len() - 1 - purged;
    let mut reader = stores.log.reader().expect("open a reader");
    let ends = [purged + 1, links.len() - 1];
    let between = (0..200).map(|_| purged + 1 + below(chance, count));
    for from in ends.into_iter().chain(between) {
        let to = (from + 9).min(links.len());
        let range = LogIndex::new(from as u64)..LogIndex::new(to as u64);
        let found = reader.read(range, usize::MAX).expect("entries are there");
        let expected = (from..to).map(|index| command(links[index - 1], 1));
        assert_eq!(found, expected.collect::<Vec<_>>(), "from {from}");
    }
}
