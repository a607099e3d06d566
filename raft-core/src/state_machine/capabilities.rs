//! Lets this crate's own wrappers, such as sessions, pass facts and hooks to the node.
//!
//! A new method of the trait would not do, because users' wrappers around a machine would not
//! forward it. They do forward the [`RestoreCheck`](super::RestoreCheck), so the capabilities
//! travel inside that.

use std::fs::File;
use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;

use super::meter::SessionMeter;
use super::ownership::Ownership;
use super::replay::BeginReplay;
use crate::machine_error::StateMachineError;

/// Converts a whole backup. `None` leaves it as it is.
pub(crate) type ConvertBackup = Arc<dyn Fn(&[u8]) -> Option<Vec<u8>> + Send + Sync>;

/// Converts the raw bytes of an import, and returns a file with the result.
pub(crate) type RewriteImport =
    Arc<dyn Fn(&mut dyn Read) -> Result<File, StateMachineError> + Send + Sync>;

/// The facts and hooks of this crate's wrappers. The default describes a machine without any
/// wrapper.
#[derive(Clone)]
pub(crate) struct Capabilities {
    /// Whether the machine is known to keep its state on disk, even while it has applied nothing.
    pub(crate) is_on_disk: bool,
    /// Which replica owns the machine's database. Set if that database may have data from before
    /// its replica was created.
    pub(crate) ownership: Option<Arc<Ownership>>,
    /// Whether the log stores the initial state of the first leader, because the machine computes
    /// its own at each start.
    pub(crate) stores_first_state: bool,
    /// Begins to filter retried commands out of a subscription. Set if the machine has sessions.
    pub(crate) replay: Option<BeginReplay>,
    /// Reads the size of the session tables. Set if the machine has sessions.
    pub(crate) session_meter: Option<SessionMeter>,
    /// Reads the first bytes of a different group's backup, and returns the bytes that replace
    /// them. Sessions use it to drop that group's sessions.
    pub(crate) rewrite_head: fn(&mut dyn Read) -> Result<Vec<u8>, StateMachineError>,
    /// Set if the machine rewrites backups before they are stored.
    pub(crate) convert_backup: Option<ConvertBackup>,
    /// Set if the machine rewrites imports before they are stored.
    pub(crate) rewrite_import: Option<RewriteImport>,
    /// The inner machine's `upgrade_first_format`, for a user's wrapper that was written before
    /// that method existed and so does not forward it.
    pub(crate) upgrade_first_format: fn(Bytes) -> Bytes,
}

impl Default for Capabilities {
    fn default() -> Self {
        Self {
            is_on_disk: false,
            ownership: None,
            stores_first_state: false,
            replay: None,
            session_meter: None,
            rewrite_head: |_| Ok(Vec::new()),
            convert_backup: None,
            rewrite_import: None,
            upgrade_first_format: |command| command,
        }
    }
}
