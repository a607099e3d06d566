//! Gives an in-memory state machine the first state of its group, because the members' programs may
//! start with different ones. `consensus/election/first_state.rs` puts that state into the log.

use bytes::Bytes;

use super::Applier;
use crate::entry::Entry;
use crate::entry::first_state::{BOOTSTRAP, FirstStatePart};
use crate::id::LogId;
use crate::replica::api::error::StopReason;
use crate::replica::workers::jobs::Progress;
use crate::snapshot::SnapshotMeta;
use crate::state_machine::{Fuse, StateMachine};

impl Applier {
    /// Serializes a state machine that has applied nothing. `None` unless the machine wants its
    /// first state stored in the log. May block.
    ///
    /// # Errors
    /// The reason why there is no snapshot. The machine is unchanged, so the node can continue.
    pub(crate) fn own_first_state(&mut self) -> Result<Option<Bytes>, StopReason> {
        let check = self.restore_check()?;
        if !check.is_some_and(|check| check.capabilities.stores_first_state) {
            return Ok(None);
        }

        let mut bytes = Vec::new();
        self.call(|machine| machine.snapshot()?.write(&mut bytes))?;

        Ok(Some(bytes.into()))
    }

    /// Collects the `part` of the first state in `entry`. After the last part, loads that state
    /// into the state machine.
    #[cold]
    pub(super) fn take_first_state(
        &mut self,
        part: &FirstStatePart,
        entry: &Entry,
        progress: &mut Progress,
    ) -> Result<(), StopReason> {
        let mut beginning = self.beginning.take().unwrap_or_default();
        if part.offset == 0 {
            // The first part. A later leader may have started over, so drop any earlier parts.
            beginning.gathered.clear();
        } else if part.offset != beginning.gathered.len() as u64 {
            // The earlier parts are missing: this node has installed a snapshot that ends between
            // two parts, from a member that skips these entries.
            return Ok(());
        }

        beginning.gathered.extend_from_slice(&part.data);
        if !part.is_last() {
            beginning.gathered_through = entry.index();
            self.beginning = Some(beginning);
            return Ok(());
        }

        // The leader loads the state too, so that whatever the snapshot leaves out is missing on
        // all members alike.
        self.restore_first_state(&beginning.gathered)
            .inspect_err(|_| {
                // A replica that now waits for an upgrade has not applied this entry.
                progress.through = Some(LogId::new(entry.term(), entry.index().previous()));
            })
    }

    fn restore_first_state(&mut self, mut snapshot: &[u8]) -> Result<(), StopReason> {
        let Some(header) = self.position.header() else {
            return Ok(()); // No leader appends a state before its membership.
        };
        let meta = SnapshotMeta {
            header,
            size: snapshot.len() as u64,
            checksum: crc32c::crc32c(snapshot),
        };

        let restore = |machine: &mut dyn StateMachine| {
            Fuse::new(&mut snapshot).lend(|from| machine.restore(&meta, from))
        };
        self.call(restore)?;
        self.tell_membership()
    }

    /// Whether the last applied entry is a part of the first state, and more parts follow. A
    /// snapshot taken now would lose the collected parts.
    pub(super) fn is_within_first_state(&self) -> bool {
        self.beginning.as_ref().is_some_and(|beginning| {
            !beginning.gathered.is_empty()
                && beginning.gathered_through == self.position.last.id.index
        })
    }

    /// Frees the collected parts of a first state if the log has continued without the rest.
    #[inline]
    pub(super) fn end_beginning_if_passed(&mut self) {
        let applied = self.position.last.id.index;
        self.beginning
            .take_if(|beginning| applied > beginning.gathered_through.max(BOOTSTRAP));
    }
}
