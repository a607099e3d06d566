//! The jobs of an applier whose machine has a database, and no state of its group yet. `replica/first_state.rs` has the protocol.

use super::applier::{Applier, failed};
use super::jobs::Progress;
use crate::id::{FoundingId, LogIndex};
use crate::node::error::StopReason;
use crate::state_machine::StateMachine;

/// The entry of a group's first leader, if the log is whole. It records the bootstrap, and no command precedes it.
pub(crate) const BOOTSTRAP: LogIndex = LogIndex::new(2);

impl Applier {
    /// Reports the size and the CRC of the database's snapshot. May block.
    #[cold]
    pub(super) fn measure(
        &mut self,
        founding: Option<FoundingId>,
        progress: &mut Progress,
    ) -> Result<(), StopReason> {
        if let Some(ownership) = self.ownership.as_ref().filter(|it| it.is_left_over()) {
            ownership.check(founding).map_err(failed)?;
            let reason = "it has the records of an earlier replica".to_owned();
            progress.measured = Some(Box::new(Err(reason)));
            return Ok(());
        }

        let view = self.call(StateMachine::snapshot)?;
        let measured = self.call(|_| Ok(view.measure()))?;
        progress.measured = Some(Box::new(measured.map_err(|error| error.to_string())));
        Ok(())
    }

    /// Takes the database for the state before the first command. It becomes a snapshot at [`BOOTSTRAP`], before a restore could
    /// hold snapshots up.
    #[cold]
    pub(super) fn adopt(&mut self) -> Result<(), StopReason> {
        if let Some(ownership) = &self.ownership {
            ownership.check_adoption().map_err(failed)?;
        }

        self.is_delayed = true;
        self.is_for_purge = false;
        self.first_snapshot = BOOTSTRAP;
        Ok(())
    }
}
