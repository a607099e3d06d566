//! Flips bytes in copies of a store. Each flip must be noticed or harmless: the store never returns
//! other data, fewer entries or an empty log, and never panics.

use std::fs::File;
use std::io::{ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::Path;

use raft_conformance::files::write_files;
use raft_conformance::medium::Files;
use raft_conformance::{directory, entries_after};
use raft_core::store::{StoreError, Stores};

use crate::shared::files::{contents, flip};
use crate::shared::used::{Filled, assert_names};
use crate::store::MAIN;

/// The flips of one store.
pub(crate) struct Flips {
    filled: Filled,
    files: Files,
    open: fn(&Path) -> Result<Stores, StoreError>,
}

impl Flips {
    pub(crate) fn of(filled: Filled, open: fn(&Path) -> Result<Stores, StoreError>) -> Self {
        let mut files = contents(&filled.main());
        files.extend(contents(&filled.watermark()));
        Self {
            filled,
            files,
            open,
        }
    }

    /// The bytes at `offsets` of each file with `part` in its name.
    pub(crate) fn places(
        &self,
        part: &str,
        offsets: impl Iterator<Item = usize> + Clone,
    ) -> Vec<(&str, usize)> {
        let files = self.files.iter().filter(|(name, _)| name.contains(part));
        let places = files.flat_map(move |(name, bytes)| {
            offsets
                .clone()
                .take_while(|at| *at < bytes.len())
                .map(|at| (name.as_str(), at))
        });
        places.collect()
    }

    /// Flips each byte in a closed copy. Returns the number of flips that were noticed.
    pub(crate) fn while_closed(&self, places: &[(&str, usize)]) -> usize {
        let is_noticed = |&&(name, at): &&(&str, usize)| {
            let copy = self.copy();
            flip_in(&copy, name, at);
            self.verify(&copy)
                .inspect_err(|error| assert_names(error, MAIN, at))
                .is_err()
        };
        places.iter().filter(is_noticed).count()
    }

    /// Flips each byte in an open copy, then reads, appends and opens it again. Returns the numbers
    /// of flips that the read and the next opening have noticed.
    pub(crate) fn while_open(&self, places: &[(&str, usize)]) -> (usize, usize) {
        let (mut at_once, mut later) = (0, 0);
        for &(name, at) in places {
            let mut copy = self.copy();
            let mut stores = (self.open)(copy.path()).expect("open");
            flip_in(&copy, name, at);
            let read = copy.verify_open(&stores);
            at_once += usize::from(read.is_err());
            let more = entries_after(stores.log.bounds().expect("the bounds").last, 3, 3);
            stores.log.append(&more).expect("append");
            let synced = stores.log.sync().map(|()| copy.entries.extend(more));
            drop(stores);
            for error in [read, synced].into_iter().filter_map(Result::err) {
                assert!(
                    !error.to_string().contains("panicked"),
                    "{name}, byte {at}: {error}"
                );
            }
            if let Err(error) = self.verify(&copy) {
                assert!(error.is_damage(), "{name}, byte {at}: {error}");
                later += 1;
            }
        }
        (at_once, later)
    }

    fn copy(&self) -> Filled {
        let directory = directory();
        write_files(directory.path(), &self.files).expect("write");
        let (purged, entries) = (self.filled.purged, self.filled.entries.clone());
        Filled {
            directory,
            purged,
            entries,
        }
    }

    fn verify(&self, copy: &Filled) -> Result<(), StoreError> {
        copy.verify_open(&(self.open)(copy.path())?)
    }
}

/// Writes only that byte, because the database may be using the file.
fn flip_in(copy: &Filled, name: &str, at: usize) {
    let mut file = match File::options()
        .read(true)
        .write(true)
        .open(copy.path().join(name))
    {
        // An opening may have removed the file.
        Err(error) if error.kind() == ErrorKind::NotFound => return,
        opened => opened.expect("open"),
    };
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).expect("read");
    flip(&mut bytes, at);
    file.seek(SeekFrom::Start(at as u64)).expect("seek");
    file.write_all(&bytes[at..=at]).expect("write");
}
