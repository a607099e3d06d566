//! Freezes a state that is sent to a member without being stored.

use super::Applier;
use crate::replica::api::error::StopReason;
use crate::replica::workers::jobs::{Delivery, Progress, UnstoredState};
use crate::state_machine::StateMachine;

impl Applier {
    /// A transfer begins with the size and the CRC, and a view can be written only once. So this takes two.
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
