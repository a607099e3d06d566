//! Clients that write and read all the time, and the check of their results.

pub(crate) mod history;
pub(crate) mod load;
// The linearizability checker of `kv demo machines`.
#[path = "../../../../../raft-kv/src/demo/machines/registers.rs"]
mod registers;
