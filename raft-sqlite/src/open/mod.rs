//! Opens and closes the files of databases.
//!
//! A lone database is always open. A database of a host is closed when a different one needs the
//! room, or after `idle_timeout`. It keeps a short WAL, so that closing and opening need no fsync.
//!
//! | module | job |
//! |---|---|
//! | `slot` | one database, open or closed |
//! | `writer`, `pool`, `frozen` | the connections of an open database: for commands, for reads, and for snapshots and digests |
//! | `closed` | the position and the records of a closed one |
//! | `files` | names its files |
//! | `host` | the parts that the databases of a host share |
//! | `set`, `gate` | bound their open files |
//! | `cache`, `file_stamp` | let a start skip the databases whose files are unchanged |

mod cache;
mod closed;
mod file_stamp;
pub(crate) mod files;
mod frozen;
mod gate;
pub(crate) mod host;
pub(crate) mod pool;
pub(crate) mod set;
pub(crate) mod slot;
mod writer;
