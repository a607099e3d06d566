//! Opens and closes the files of databases.
//!
//! A lone database is always open. A database of a host is in one of three states:
//!
//! | state | has | is left |
//! |---|---|---|
//! | open | connections, and a WAL | when a different database needs the room, or after `idle_timeout` |
//! | closed | a short WAL, so that closing and opening need no fsync | at its next use, or after `idle_timeout` |
//! | idle | only its main file, and an entry in the host's cache of records | at its next use |
//!
//! | module | job |
//! |---|---|
//! | `slot` | one database in any of these states |
//! | `writer`, `pool`, `frozen` | the connections of an open database: for commands, for reads, and for snapshots and digests |
//! | `files`, `stamp`, `closed` | name its files, and tell whether they have changed |
//! | `host` | the parts that the databases of a host share |
//! | `set`, `gate` | bound their open files |
//! | `cache` | lets a start skip the idle ones |

mod cache;
mod closed;
pub(crate) mod files;
mod frozen;
mod gate;
pub(crate) mod host;
pub(crate) mod pool;
mod set;
pub(crate) mod slot;
mod stamp;
mod writer;
