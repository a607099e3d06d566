//! The response to a dismissal of healings.

use raft_core::node::Healed;
use serde::{Deserialize, Serialize};

/// The response to `POST /dismiss-healings`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Dismissed {
    /// The healings that are no longer reported. Their copies stay on disk.
    pub(crate) healed: Vec<Healed>,
}
