//! Two ways to get a stopped node running again without a new membership: `--resume` and
//! `--undo-restore`.

use raft_core::id::LogIndex;
use raft_core::recover::undo_restore;
use raft_core::store::{ProtectiveStop, Stores};

use super::options::RecoverOptions;
use super::steps::{name, say_unless_json};
use crate::cli::failure::{Failure, OrFail};

/// `--resume`: allows a node that has stopped to protect its data to start again.
pub(super) fn resume(
    options: &RecoverOptions,
    open: impl FnOnce() -> Result<Stores, Failure>,
) -> Result<(), Failure> {
    if !options.yes {
        let words = "the node would start again as it is: repeat with --yes to allow it";
        return say_unless_json(false, words);
    }
    let mut stores = open()?;
    let own = name(&stores);
    let settled = ProtectiveStop::settle(stores.stable.as_mut());
    let words = match settled.or_fail(|| format!("{own} may not start yet"))? {
        Some(reason) => format!(
            "done: {own} may start again, though it had stopped because {reason}. Next: start it"
        ),
        None => format!("{own} had not stopped to protect its data: nothing was changed"),
    };
    say_unless_json(false, &words)
}

/// `--undo-restore`: takes a member back to the state before the restore that ended with the entry
/// `end`.
pub(super) fn undo(
    options: &RecoverOptions,
    end: u64,
    open: impl FnOnce() -> Result<Stores, Failure>,
) -> Result<(), Failure> {
    if !options.yes {
        let words = format!(
            "entry {end} and all later ones would be removed, if it ends a restore. That is safe only if no member has \
             loaded the backup. Nothing was changed: repeat with --yes to do it"
        );
        return say_unless_json(false, &words);
    }
    let mut stores = open()?;
    let own = name(&stores);
    let removed = undo_restore(&mut stores, LogIndex::new(end));
    let removed = removed.or_fail(|| format!("cannot take {own} back"))?;
    let words = format!(
        "done: the log of {own} ends before entry {end} (entries removed: {removed}). Next: do the same on every other \
         member. Only then run this command on each with --resume in place of --undo-restore, and start them"
    );
    say_unless_json(false, &words)
}
