//! Lets a subscription filter out retried commands, without depending on the session layer.
//! `sessions/replay.rs` implements it.

use std::fmt;
use std::io::Read;

use bytes::Bytes;

use crate::entry::Entry;
use crate::id::LogIndex;

/// Repeats the decisions of the session layer, without a state machine.
pub(crate) trait Replay: fmt::Debug + Send + Sync {
    /// Takes the next entry of the log. Returns its command if the machine has applied it.
    fn take(&mut self, entry: &Entry) -> Result<Option<Bytes>, String>;

    /// Unwraps the machine's command from an entry that is known to have been applied.
    fn command_in(&self, entry: &Entry) -> Option<Bytes>;
}

/// Begins a replay after the snapshot with this last index and these bytes. May block.
pub(crate) type BeginReplay = fn(LogIndex, &mut dyn Read) -> Result<Box<dyn Replay>, String>;
