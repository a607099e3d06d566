//! A node or host that answers at a known URL, but belongs to a different cluster.

use serde::{Deserialize, Serialize};

/// A node or host that is not a member, and runs a different cluster of the same name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Stranger {
    /// Its node id.
    pub id: u64,
    /// The URL of its admin API.
    pub url: String,
}
