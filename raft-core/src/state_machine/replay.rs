//! The way in which a subscription learns which commands a machine with sessions has applied.

use std::fmt;
use std::io::Read;

use bytes::Bytes;

use crate::entry::Entry;
use crate::id::LogIndex;

/// Repeats the decisions of the session layer, without a state machine.
pub(crate) trait Replay: fmt::Debug + Send + Sync {
    /// Takes the next entry of the log. Returns the command that the machine has got for it, if any.
    fn take(&mut self, entry: &Entry) -> Result<Option<Bytes>, String>;

    /// The command that the machine has got for an entry which is known to be applied.
    fn command_in(&self, entry: &Entry) -> Option<Bytes>;
}

/// Begins a replay after the snapshot with this last index and these bytes. May block.
pub(crate) type BeginReplay = fn(LogIndex, &mut dyn Read) -> Result<Box<dyn Replay>, String>;
