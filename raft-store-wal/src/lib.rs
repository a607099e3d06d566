//! A Raft store on a write-ahead log (WAL), in pure Rust, with one fsync for each commit. It
//! implements raft-core's [`LogStore`](raft_core::store::LogStore) and
//! [`StableStore`](raft_core::store::StableStore).
//!
//! ```no_run
//! let stores = raft_store_wal::open("data/node-1")?;
//! # Ok::<(), raft_core::store::StoreError>(())
//! ```
//!
//! Use [`open`] for a node with one group, or [`open_with`] to pass a [`WalConfig`]. Use
//! [`open_host`] for a [`Host`](raft_core::host::Host), whose groups share one log with group
//! commit. Opening verifies the whole log. If it is corrupt, [`rebuild`] and
//! [`open_host_or_rebuild`] replace it, and the node gets its data back from its peers.
//! [`open_read_only`] and [`open_host_read_only`] are for offline tools.
//!
//! On Linux even a new log takes 33 MiB of disk space, so that it can continue when the disk is
//! full.
//!
//! `docs/internals/wal.md` describes the files and their format, the state
//! after each crash, and the assumptions about the medium.

mod config;
mod directory;
mod format;
mod group;
mod host;
mod open;
mod read_only;
mod reader;
mod separate;
#[doc(hidden)]
pub mod simulated;
mod state;
mod wal;
mod writer;

pub use config::WalConfig;
pub use host::open::{open_host, open_host_or_rebuild};
pub use host::read_only::{open_host_read_only, peek_at_host};
pub use host::store::WalHostStore;
pub use open::{open, open_or_rebuild, open_with, rebuild};
pub use read_only::{open_group_read_only, open_read_only};
pub use separate::separate;
