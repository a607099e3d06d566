//! Snapshot transfer. Each snapshot has a connection of its own, and is sent in chunks with offset
//! and checksum. Between hosts, small snapshots are one frame each, and follow each other on a
//! connection.

/// Logs at `$level` for a lone node. A host logs the events of single groups at debug level,
/// because they can be many.
macro_rules! log_transfer {
    ($level:ident, $context:expr, $group:expr, $($event:tt)*) => {
        match $context.is_host {
            true => tracing::debug!(group = %$group, $($event)*),
            false => tracing::$level!($($event)*),
        }
    };
}

mod receive;
mod send;

pub(crate) use receive::{receive, receive_whole};
pub(crate) use send::send;
