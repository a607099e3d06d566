//! What the running program knows when it loads or writes a state, and what it has learnt from earlier snapshots.
//!
//! Loading needs the program's build and the losses that the operator has accepted. Writing needs the *spellings*: the
//! places in the state where a plain MessagePack nil would be read back as a different value, such as `Some(None)` as
//! `None`. They are learnt by a trial load, and cached here.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};

use parking_lot::Mutex;
use raft_core::codec;
use raft_core::id::GroupId;
use raft_core::internal::cluster::{BuildId, fingerprint};
use raft_core::internal::states::{Nil, Outline, Spellings};

use super::state_type::ErrorPaths;

/// The context of one state type. All replicas of a host share it.
#[derive(Debug)]
pub(crate) struct LoadContext {
    state_type: &'static str,
    known: Mutex<LoadFacts>,
}

#[derive(Debug, Default)]
struct LoadFacts {
    /// Without a service, it is made from the executable at its first use.
    build: Option<BuildId>,
    accepted: Option<Vec<String>>,
    outdated: BTreeSet<GroupId>,
    has_rejected: bool,
    paths: ErrorPaths,
    spellings: Spellings,
    /// The nils whose spellings are known from a trial load.
    tried: BTreeSet<Nil>,
}

/// The limit of `tried`, which a recursive type would grow without end. Forgetting them costs only a further trial.
const TRIED_MAX: usize = 1 << 16;

impl LoadContext {
    pub(crate) fn new(state_type: &'static str) -> Self {
        Self {
            state_type,
            known: Mutex::default(),
        }
    }

    /// `accepted` is the key `accept_loss`, or `None` if the program reads no configuration.
    pub(crate) fn begin(&self, build: BuildId, accepted: Option<Vec<String>>) {
        *self.known.lock() = LoadFacts {
            build: Some(self.build_of(&encoded(build))),
            accepted,
            ..LoadFacts::default()
        };
    }

    /// The groups that have loaded a snapshot with a field or a retirement that this program lacks. A later program could not tell those
    /// from its own edits, so they need a new snapshot, even if they are idle.
    pub(crate) fn outdated_groups(&self) -> BTreeSet<GroupId> {
        self.known.lock().outdated.clone()
    }

    /// Whether the program has failed to load the state of a group. The former program is then likely to return, and might reject
    /// the snapshots of this one in turn. So no snapshot is taken without need.
    pub(crate) fn has_rejected(&self) -> bool {
        self.known.lock().has_rejected
    }

    pub(super) fn note_rejection(&self) {
        self.known.lock().has_rejected = true;
    }

    /// Whether the check of a snapshot tracks paths, which it does once one check has failed.
    pub(super) fn paths(&self) -> ErrorPaths {
        self.known.lock().paths
    }

    pub(super) fn note_unloadable(&self) {
        self.known.lock().paths = ErrorPaths::Tracked;
    }

    /// The spellings for a state with this outline. `None` if it needs a trial first.
    pub(super) fn spellings_for(&self, outline: &Outline) -> Option<Spellings> {
        let known = self.known.lock();
        outline
            .doubts()
            .is_subset(&known.tried)
            .then(|| known.spellings.clone())
    }

    /// Learns from the outlines of a state before and after a trial, and returns all spellings.
    pub(super) fn learn(&self, written: &Outline, read: Option<&Outline>) -> Spellings {
        let mut known = self.known.lock();
        if known.tried.len() > TRIED_MAX {
            known.tried.clear();
        }

        known.tried.extend(written.doubts());
        if let Some(read) = read {
            known.spellings.learn(written, read);
        }
        known.spellings.clone()
    }

    /// Records that a state was loaded as a different one than was saved, so that the next snapshot learns its
    /// spellings again.
    pub(super) fn note_misreading(&self) {
        self.known.lock().tried.clear();
    }

    pub(super) fn note_snapshot(&self, group: GroupId) {
        self.known.lock().outdated.remove(&group);
    }

    pub(super) fn note_outdated(&self, group: GroupId) {
        self.known.lock().outdated.insert(group);
    }

    pub(super) fn accepted(&self) -> Option<Vec<String>> {
        self.known.lock().accepted.clone()
    }

    pub(super) fn build(&self) -> BuildId {
        let of_executable = || match fingerprint() {
            Ok(fingerprint) => self.build_of(fingerprint.as_bytes()),
            // Then no earlier process counts as this build.
            Err(_) => self.build_of(&RandomState::new().hash_one(()).to_le_bytes()),
        };

        *self.known.lock().build.get_or_insert_with(of_executable)
    }

    /// A program may choose its type of state at run time, so the type is a part of the build.
    fn build_of(&self, code: &[u8]) -> BuildId {
        BuildId::of(&[code, self.state_type.as_bytes()].concat())
    }
}

pub(super) fn encoded(build: BuildId) -> Vec<u8> {
    codec::encode("build", &build).expect("a number can be encoded")
}
