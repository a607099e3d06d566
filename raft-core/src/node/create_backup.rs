//! Makes a backup with its full description.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::backup::BackupDescription;
use super::error::SnapshotError;
use super::handle::Node;
use crate::store::SnapshotRead;

impl Node {
    /// Makes a backup as [`Node::backup`], and also records the date and the
    /// [kind](crate::state_machine::StateMachine::backup_kind) of the state machine. [`Node::restore_backup`]
    /// restores it.
    ///
    /// # Errors
    /// As [`Node::backup`].
    pub async fn create_backup(
        &self,
    ) -> Result<(BackupDescription, Box<dyn SnapshotRead>), SnapshotError> {
        let (meta, data) = self.backup().await?;
        let description = BackupDescription {
            kind: Some(self.shared.command_versions.kind().to_owned()),
            created_at: date(),
            ..meta.into()
        };
        Ok((description, data))
    }
}

/// The current date; `None` if the clock is outside the years 1970 to 9999.
#[expect(
    clippy::disallowed_methods,
    reason = "the date of a backup is for people, and nothing depends on it"
)]
fn date() -> Option<String> {
    const YEAR_10000: Duration = Duration::from_secs(253_402_300_800);
    let now = SystemTime::now();
    let is_printable = now.duration_since(UNIX_EPOCH).ok()? < YEAR_10000;
    is_printable.then(|| humantime::format_rfc3339_seconds(now).to_string())
}
