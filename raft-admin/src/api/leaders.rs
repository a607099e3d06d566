//! The responses to the requests that move a host's leaderships.

use serde::{Deserialize, Serialize};

/// The response to `POST /drain` and `POST /resume`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Drained {
    pub(crate) node: u64,
    /// The number of groups that the host leads now.
    pub(crate) leading: usize,
}

/// The response to `POST /rebalance`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Rebalanced {
    pub(crate) node: u64,
    pub(crate) transfers: usize,
}
