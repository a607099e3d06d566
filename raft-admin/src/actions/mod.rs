//! The texts that preview an operator's action, and that report its result.
//!
//! The web UI and `raftctl` should say the same. The admin API puts these texts into its responses
//! for the web UI. `raftctl` calls the same functions itself, so that it also works with a node of
//! the previous release.

pub(crate) mod host_stop;
pub(crate) mod offers;
pub(crate) mod restore;
pub(crate) mod results;

use serde::Serialize;

/// A response, together with a human-readable message about it.
#[derive(Serialize)]
pub(crate) struct WithMessage<T> {
    #[serde(flatten)]
    pub(crate) result: T,
    /// One sentence per line.
    pub(crate) message: String,
}
