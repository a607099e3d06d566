//! Replicates the initial state (*first state*) of an in-memory state machine. Each member computes
//! that state itself, and the results may differ. So the leader appends a snapshot of its own
//! state, split into parts, right after the bootstrap entry (rule 444).
//!
//! ```text
//! | 1: initial membership | 2: bootstrap | 3 and on: parts of the first state | commands ...
//! ```
//!
//! These entries share their messages and their fsync with the bootstrap entry, and every replay
//! applies them before the first command. A leader appends all parts at once. So a log lacks the
//! state only if it ends with the bootstrap entry, or with a part that is not the last. The next
//! leader then appends its own state. If the log continues with anything else, the group does not
//! store its initial state.

use bytes::Bytes;

use crate::consensus::effect::Effects;
use crate::consensus::state::NodeState;
use crate::consensus::state::role::Leader;
use crate::entry::Entry;
use crate::entry::first_state::{BOOTSTRAP, FirstStatePart};
use crate::entry::kind::EntryKind;
use crate::id::{ChainLink, LogIndex};

impl NodeState {
    /// Remembers the latest of these appended entries that is a non-final part of a first state. If
    /// the log still ends there when this node is elected, it has to append its own first state.
    #[cold]
    pub(crate) fn note_first_state_parts(&mut self, entries: &[Entry]) {
        let is_unfinished = |entry: &&Entry| matches!(EntryKind::of(entry), EntryKind::FirstState(part) if !part.is_last());
        if let Some(own) = &mut self.first_state
            && let Some(part) = entries.iter().rfind(is_unfinished)
        {
            own.unfinished = part.id();
        }
    }

    /// Frees this node's own first state once the applied entries show that it will never have to
    /// be appended.
    #[inline]
    pub(crate) fn release_first_state(&mut self, applied: LogIndex) {
        self.first_state
            .take_if(|own| applied > own.unfinished.index.max(BOOTSTRAP));
    }

    /// This node's own first state, if a leader has to append it next because the log lacks a
    /// complete one.
    fn missing_first_state(&self) -> Option<Bytes> {
        let own = self.first_state.as_ref()?;
        let last = self.log.last().id;
        let is_missing = last.index == BOOTSTRAP || last == own.unfinished;
        // A group that began with a backup has a snapshot before its bootstrap entry, and needs no
        // first state.
        let is_whole = self.log.base() == ChainLink::ORIGIN;
        (is_missing && is_whole).then(|| own.snapshot.clone())
    }
}

impl Leader {
    /// Appends the entries with which this leader's term begins. It serves no read before the last
    /// of them is committed.
    pub(crate) fn append_first_entries(&mut self, state: &mut NodeState, out: &mut Effects) {
        // A blank entry would hide from the next leader that the state is missing.
        if state.is_founding() || state.missing_first_state().is_none() {
            let first = self.first_payload(state);
            self.append_own(state, first, out);
        }

        if let Some(snapshot) = state.missing_first_state() {
            let config = &state.config;
            let bytes_max = config.entry_bytes_max.min(config.append_bytes_max);
            for part in FirstStatePart::split(&snapshot, bytes_max) {
                self.append_own(state, part.payload(), out);
            }
            self.first = state.log.last().id.index;
        }
    }
}
