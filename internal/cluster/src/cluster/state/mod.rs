//! The replicated state of the directory. It uses no clock and no I/O.
//!
//! Every command is idempotent, so a host repeats one whose outcome is unknown.

mod command;
mod format;
mod groups;
mod hosts;
mod machine;
mod records;
mod restores;
#[cfg(test)]
mod tests;

pub(super) use command::{Command, GroupChange, HostChange};
pub(super) use hosts::{WEIGHT_DEFAULT, check_zone_and_weight, was_removed};
pub(super) use machine::{Backlog, Copies, LocalCopy};
pub(super) use records::{DirectoryData, GroupEntry, HostEntry, Members, Note, Phase, Profile};
pub(super) use restores::{
    Lineage, ReservationChange, ReservationStage, RestoreChange, RestoreEntry,
};
