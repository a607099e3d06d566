//! The response to a dismissal of healings.

use raft_core::node::Healed;
use serde::{Deserialize, Serialize};

/// The response to `POST /dismiss-healings`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Dismissed {
    /// The healings that were reported until the request. Their copies stay.
    pub(crate) healed: Vec<Healed>,
}
