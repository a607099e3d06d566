//! Reads the whole log and the snapshots for `inspect`. It continues past corrupt data, so that one
//! run finds all of it.

use std::io::{self, BufReader};

use indicatif::ProgressBar;
use raft_core::entry::Entry;
use raft_core::id::ChainLink;
use raft_core::internal::cluster::EntryKind;
use raft_core::snapshot::SnapshotMeta;
use raft_core::store::{ReadOnlyStores, StoreError};

use super::report::{Corruption, Counts, Members, SnapshotReport, TermRange};

/// Makes a progress bar with this message and this number of steps.
pub(super) type Bars = fn(&'static str, u64) -> ProgressBar;

/// The contents of the log.
#[derive(Default)]
pub(super) struct Scan {
    pub(super) counts: Counts,
    pub(super) terms: Vec<TermRange>,
    /// The last membership in the log.
    pub(super) membership: Option<Members>,
}

/// Reads every entry, verifies it and the checksum chain, and records any corruption.
pub(super) fn scan(
    stores: &mut ReadOnlyStores,
    progress: Bars,
    corruption: &mut Vec<Corruption>,
) -> Result<Scan, StoreError> {
    let bounds = stores.bounds();
    let mut scan = Scan::default();
    let bar = progress(
        "reading the log",
        bounds.last.id.index.distance_from(bounds.purged.id.index),
    );

    let mut range = bounds.range();
    let mut last = Some(bounds.purged);
    // If a batch fails, its entries are read one by one, to find the corrupt ones.
    let mut alone = false;
    while !range.is_empty() {
        let end = if alone { range.start.next() } else { range.end };
        match stores.read(range.start..end, BATCH_BYTES) {
            Ok(entries) if !entries.is_empty() => {
                for entry in entries {
                    last = Some(scan.see(&entry, last, corruption));
                    range.start = range.start.next();
                    bar.inc(1);
                }
            }
            Err(error) if !is_about_entry(&error) => return Err(error),
            _ if !alone => {
                alone = true;
                continue;
            }
            failed => {
                let what = format!("entry {}", range.start);
                let found = match failed {
                    Err(error @ StoreError::Damaged { .. }) => Corruption::of(&error),
                    Err(error) => Corruption::new(LOG, what, error.to_string()),
                    Ok(_) => Corruption::new(LOG, what, "it is not there".into()),
                };
                // The error of each entry in a gap names the whole gap.
                if corruption.last() != Some(&found) {
                    corruption.push(found);
                }
                // The chain is broken here, so the next entry is verified by itself.
                last = None;
                range.start = range.start.next();
                alone = false;
                bar.inc(1);
            }
        }
    }
    bar.finish_and_clear();

    if last.is_some_and(|last| last != bounds.last) {
        let detail = "a different entry is stored there".into();
        corruption.push(Corruption::new(
            LOG,
            format!("its end, {}", bounds.last),
            detail,
        ));
    }
    Ok(scan)
}

impl Scan {
    fn see(
        &mut self,
        entry: &Entry,
        last: Option<ChainLink>,
        corruption: &mut Vec<Corruption>,
    ) -> ChainLink {
        if let Some(last) = last.filter(|last| !entry.follows(*last)) {
            let detail = format!("it does not follow {last}");
            corruption.push(Corruption::new(
                LOG,
                format!("entry {}", entry.id()),
                detail,
            ));
        }

        let bytes = entry.record_bytes() as u64;
        let counts = &mut self.counts;
        counts.entries += 1;
        counts.bytes += bytes;
        counts.largest_bytes = counts.largest_bytes.max(bytes);
        match EntryKind::of(entry) {
            EntryKind::Command(_) => counts.commands += 1,
            EntryKind::Blank => counts.blanks += 1,
            EntryKind::Verification(_) => counts.verifications += 1,
            EntryKind::Restore(_) => counts.restorations += 1,
            EntryKind::Membership(membership) => {
                counts.memberships += 1;
                self.membership = Some(Members::of(entry.id(), membership));
            }
            // The entry has the first state, or a later version.
            _ => {}
        }

        let term = entry.term().get();
        let index = entry.index().get();
        match self.terms.last_mut() {
            Some(range) if range.term == term => range.last = index,
            Some(_) | None => self.terms.push(TermRange {
                term,
                first: index,
                last: index,
            }),
        }
        entry.link()
    }
}

/// Whether the error concerns one entry, and others may still be readable.
fn is_about_entry(error: &StoreError) -> bool {
    matches!(
        error,
        StoreError::Damaged { .. } | StoreError::Misuse { .. } | StoreError::Purged { .. }
    )
}

/// Moves a corruption error into the list, so that the caller can continue. Returns any other
/// error.
pub(super) fn note_corruption<T>(
    read: Result<Option<T>, StoreError>,
    corruption: &mut Vec<Corruption>,
) -> Result<Option<T>, StoreError> {
    match read {
        Err(error) if error.is_damage() => {
            corruption.push(Corruption::of(&error));
            Ok(None)
        }
        read => read,
    }
}

/// Describes every snapshot. With `verify`, also reads each to its end.
pub(super) fn look_at_snapshots(
    stores: &ReadOnlyStores,
    verify: bool,
    progress: Bars,
    corruption: &mut Vec<Corruption>,
) -> Result<Vec<SnapshotReport>, StoreError> {
    corruption.extend(stores.damaged_snapshots()?.iter().map(Corruption::of));
    let list = stores.snapshots()?;
    if verify {
        let bar = progress("reading snapshots", list.iter().map(|meta| meta.size).sum());
        for meta in &list {
            corruption.extend(read(stores, meta, &bar)?);
        }
        bar.finish_and_clear();
    }
    Ok(list.iter().map(report).collect())
}

fn report(meta: &SnapshotMeta) -> SnapshotReport {
    SnapshotReport {
        last: meta.header.last.into(),
        bytes: meta.size,
        checksum: format!("{:08x}", meta.checksum),
        members: Members::of(meta.header.membership_at, &meta.header.membership),
    }
}

/// Reads a snapshot to its end. The reader verifies the data.
fn read(
    stores: &ReadOnlyStores,
    meta: &SnapshotMeta,
    bar: &ProgressBar,
) -> Result<Option<Corruption>, StoreError> {
    let data = match stores.open_snapshot(meta.id()) {
        Ok((_, data)) => data,
        Err(error) if error.is_damage() => return Ok(Some(Corruption::of(&error))),
        Err(error) => return Err(error),
    };
    let mut data = BufReader::with_capacity(PIECE_BYTES, bar.wrap_read(data));
    match io::copy(&mut data, &mut io::sink()) {
        Ok(_) => Ok(None),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            Ok(Some(match error.downcast::<StoreError>() {
                Ok(named) => Corruption::of(&named),
                Err(error) => Corruption::new("snapshots", meta.to_string(), error.to_string()),
            }))
        }
        Err(error) => Err(StoreError::io("snapshots", "read")(error)),
    }
}

const PIECE_BYTES: usize = 256 << 10;
const LOG: &str = "the log";
const BATCH_BYTES: usize = 1 << 20;
