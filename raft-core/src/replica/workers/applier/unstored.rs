//! Lets a leader whose disk has no room for a snapshot still send its state to a member.

use super::Applier;
use crate::replica::api::error::StopReason;
use crate::replica::workers::jobs::{Delivery, Progress, UnstoredState};
use crate::state_machine::StateMachine;

impl Applier {
    /// Freezes the state twice, because a transfer begins with the size and the CRC, and a view can
    /// be written only once.
    #[cold]
    pub(super) fn freeze_for_member(
        &mut self,
        delivery: Delivery,
        progress: &mut Progress,
    ) -> Result<(), StopReason> {
        self.flush(progress)?;

        let mut views = None;
        if !self.holds_snapshots_up()
            && let Some(header) = self.prepare_snapshot()?
        {
            let measured = self.call(StateMachine::snapshot)?;
            let sent = self.call(StateMachine::snapshot)?;
            views = Some(((header, measured), sent));
        }

        progress.unstored.push(UnstoredState { delivery, views });
        Ok(())
    }
}
