//! The progress of a migration, for its caller.

/// The progress of a migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The current stage.
    pub stage: Stage,
    /// The amount of the stage that is done.
    pub done: u64,
    /// The whole amount of the stage.
    pub total: u64,
}

/// A stage of a migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Copies snapshots. Counted in bytes.
    CopySnapshots,
    /// Copies the log. Counted in entries.
    CopyLog,
    /// Reads snapshots back. Counted in bytes.
    CompareSnapshots,
    /// Reads the log back. Counted in entries.
    CompareLog,
}

/// Is called with the progress of a migration.
pub type ProgressFn<'a> = &'a mut dyn FnMut(Progress);

impl Progress {
    /// Reports the start of a stage to `watch`. `done` is the amount that an earlier attempt has
    /// completed.
    pub(super) fn begin(stage: Stage, done: u64, total: u64, watch: ProgressFn<'_>) -> Self {
        let progress = Self { stage, done, total };
        watch(progress);
        progress
    }
}
