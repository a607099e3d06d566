//! The size of a machine's session tables, for the node's status.

use std::sync::Arc;

use parking_lot::Mutex;

/// The size of the tables of [`Sessions`](crate::sessions::Sessions) after the last applied
/// command. Entries expire only when a command is applied, so the numbers do not fall while the
/// group is idle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SessionUsage {
    /// The number of open sessions.
    pub sessions: u64,
    /// The number of named requests that are remembered.
    pub named_requests: u64,
    /// The size of these named requests and their responses, in bytes, as
    /// [`NamedLimits::table_bytes_max`](crate::sessions::NamedLimits::table_bytes_max) counts it.
    pub named_bytes: u64,
}

/// Reads the [`SessionUsage`] of a machine that a node owns. Get it from
/// [`Sessions::meter`](crate::sessions::Sessions::meter), and pass it to
/// [`NodeBuilder::session_meter`](crate::node::NodeBuilder::session_meter). Clones read the same
/// machine.
#[derive(Clone, Debug, Default)]
pub struct SessionMeter(Arc<Mutex<MeterReading>>);

/// The facts about the tables after the last applied command.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MeterReading {
    pub(crate) usage: SessionUsage,
    /// Whether some named request was stored without the length and CRC of its command, as those of
    /// the first format are. A reuse of its name for a different command then goes undetected.
    pub(crate) has_uncompared_names: bool,
}

impl SessionMeter {
    /// The size of the tables now.
    pub fn usage(&self) -> SessionUsage {
        self.reading().usage
    }

    pub(crate) fn reading(&self) -> MeterReading {
        *self.0.lock()
    }

    pub(crate) fn set(&self, reading: MeterReading) {
        *self.0.lock() = reading;
    }
}
