//! Keeps entries from a state machine that does not know their commands.

use super::applier::Applier;
use super::error::StopReason;
use crate::id::LogId;
use crate::state_machine::CommandVersions;

impl Applier {
    /// Asks the machine for its kind, and which commands it knows. From then on it gets no entry that needs
    /// a later version.
    pub(super) fn learn_versions(&mut self) -> Result<CommandVersions, StopReason> {
        let versions =
            self.call(|machine| Ok(machine.command_versions().of_kind(machine.backup_kind())))?;
        self.command_version = versions.latest();
        Ok(versions)
    }

    /// Stops the node at such an entry. If the machine skipped it, its state would differ from that of the
    /// others.
    pub(super) fn must_know(&self, needed: u16, entry: LogId) -> Result<(), StopReason> {
        let known = self.command_version;
        match needed > known {
            true => Err(StopReason::ProgramTooOld {
                entry,
                needed,
                known,
            }),
            false => Ok(()),
        }
    }
}
