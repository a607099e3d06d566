//! The previews and the results of an operator's actions.
//!
//! The admin API puts these words into its responses, which the web UI shows. `raftctl` calls the same functions itself, so it
//! needs no new route or field at a node of the previous release.

pub(crate) mod host_stop;
pub(crate) mod offers;
pub(crate) mod restore;
pub(crate) mod results;

use serde::Serialize;

/// A response with its meaning in words.
#[derive(Serialize)]
pub(crate) struct Told<T> {
    #[serde(flatten)]
    pub(crate) result: T,
    /// One sentence on each line, for people.
    pub(crate) message: String,
}
