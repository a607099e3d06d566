//! Knows which builds have run before this one, so that a snapshot can tell a rollback from an upgrade.
//!
//! A snapshot names its writer and the writer's predecessors, and a node learns them from each snapshot that it loads. That misses
//! a build that was killed before its first snapshot. So a service also lists its builds in the file `earlier-builds`.

use std::fs;
use std::hash::{BuildHasher as _, RandomState};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use raft_core::codec;
use raft_core::internal::cluster::BuildId;

use crate::{executable, small_file};

/// The builds of one type of state. All replicas of a host share them, because a group may be younger than the running build.
#[derive(Debug)]
pub(crate) struct Builds {
    state_type: &'static str,
    /// Without a service, it is made from the executable at its first use.
    known: Mutex<Option<Known>>,
}

#[derive(Debug)]
struct Known {
    own: BuildId,
    /// The builds that have run before this one first did, the newest first.
    earlier: Vec<BuildId>,
    /// The builds that were rolled back to this one.
    later: Vec<BuildId>,
    file: Option<PathBuf>,
}

const NAME: &str = "earlier-builds";
/// The first byte of the file. The builds follow, the newest first.
const FORMAT: u8 = 1;
/// The number of builds by which a rollback can go back.
const EARLIER_MAX: usize = 16;

impl Builds {
    pub(crate) fn new(state_type: &'static str) -> Self {
        Self {
            state_type,
            known: Mutex::default(),
        }
    }

    /// Sets the running build, and reads the file in the data directory if there is one. Blocks.
    pub(crate) fn begin(&self, build: BuildId, directory: Option<&Path>) {
        let mut known = self.known_of(&encoded(build));
        known.file = directory.map(|it| it.join(NAME));

        // An unreadable file only makes a rollback look like an upgrade, which drops nothing.
        let stored = known.file.as_ref().and_then(|path| fs::read(path).ok());
        let listed: Vec<BuildId> = stored
            .and_then(|bytes| codec::decode(NAME, bytes.strip_prefix(&[FORMAT])?).ok())
            .unwrap_or_default();

        let mut parts = listed.rsplitn(2, |build| *build == known.own);
        let earlier = parts.next().unwrap_or_default();
        known.later = Vec::from_iter(parts.flatten().copied().take(EARLIER_MAX));
        known.add_earlier(earlier);

        *self.known.lock().unwrap_or_else(PoisonError::into_inner) = Some(known);
    }

    /// Records in the data directory that this build has run. Blocks.
    pub(crate) fn save(&self) {
        let (file, listed) = self.with(|known| {
            let listed = [&known.later[..], &[known.own], &known.earlier].concat();
            (known.file.clone(), listed)
        });

        if let Some(path) = file {
            let listed = codec::encode(NAME, &listed).expect("a few numbers can be encoded");
            small_file::save(&path, &[&[FORMAT][..], &listed].concat());
        }
    }

    pub(super) fn own(&self) -> BuildId {
        self.with(|known| known.own)
    }

    pub(super) fn earlier(&self) -> Vec<BuildId> {
        self.with(|known| known.earlier.clone())
    }

    /// Notes that the state of `writer` was loaded, which names these predecessors.
    pub(super) fn learn(&self, writer: BuildId, its_earlier: &[BuildId]) {
        self.with(|known| {
            if !its_earlier.contains(&known.own) && !known.later.contains(&writer) {
                known.add_earlier(&[writer]);
                known.add_earlier(its_earlier);
            }
        });
    }

    fn with<T>(&self, read: impl FnOnce(&mut Known) -> T) -> T {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);

        read(
            known.get_or_insert_with(|| match executable::fingerprint() {
                Ok(fingerprint) => self.known_of(fingerprint.as_bytes()),
                // Then no earlier process counts as this build.
                Err(_) => self.known_of(&RandomState::new().hash_one(()).to_le_bytes()),
            }),
        )
    }

    /// A program may choose its type of state at run time, so the type is a part of the build.
    fn known_of(&self, code: &[u8]) -> Known {
        Known {
            own: BuildId::of(&[code, self.state_type.as_bytes()].concat()),
            earlier: Vec::new(),
            later: Vec::new(),
            file: None,
        }
    }
}

impl Known {
    fn add_earlier(&mut self, builds: &[BuildId]) {
        for build in builds {
            let is_known =
                *build == self.own || self.earlier.contains(build) || self.later.contains(build);
            if !is_known && self.earlier.len() < EARLIER_MAX {
                self.earlier.push(*build);
            }
        }
    }
}

pub(super) fn encoded(build: BuildId) -> Vec<u8> {
    codec::encode("build", &build).expect("a number can be encoded")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(directory: &Path, build: u8) -> Builds {
        let builds = Builds::new("State");
        builds.begin(BuildId::of(&[build]), Some(directory));
        builds.save();
        builds
    }

    #[test]
    fn the_file_keeps_the_order_of_the_first_starts_across_a_rollback() {
        let place = tempfile::tempdir().unwrap();
        let old = start(place.path(), 1).own();
        let new = start(place.path(), 2).own();

        let rolled_back = start(place.path(), 1);
        rolled_back.learn(new, &[]);
        assert_eq!(rolled_back.earlier(), []);
        assert_eq!(start(place.path(), 2).earlier(), [old]);

        let pinned = [
            b"\x01\x02\0\0\0\0\0\0\0".to_vec(),
            encoded(new),
            encoded(old),
        ];
        assert_eq!(fs::read(place.path().join(NAME)).unwrap(), pinned.concat());
    }

    #[test]
    fn a_corrupt_file_is_replaced_and_the_newest_builds_are_kept() {
        let place = tempfile::tempdir().unwrap();
        fs::write(place.path().join(NAME), "\x01garbage").unwrap();

        let mut all = Vec::from_iter((0..20).map(|build| start(place.path(), build).own()));
        all.reverse();
        assert_eq!(start(place.path(), 20).earlier(), all[..EARLIER_MAX]);
    }
}
