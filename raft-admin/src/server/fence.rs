//! Keeps a node that a recovery has left out from acknowledging writes.
//!
//! After a recovery from quorum loss, the old nodes may come back and elect a leader among
//! themselves. That split brain would accept writes that the real group never sees.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::api::Problem;

/// Tells a service's own routes whether the group was recovered without this node, in which case
/// writes here would be lost. Pass a clone to [`AdminOptions::fence`](super::AdminOptions::fence),
/// and check it before each write.
///
/// The fence closes within seconds of an announcement by a recovered node, and opens 90 s after the
/// last one. A node that the recovered nodes cannot reach is never fenced, so keep the old nodes
/// switched off in any case.
#[derive(Clone, Debug, Default)]
pub struct Fence(Arc<AtomicBool>);

impl Fence {
    /// Checks that this node may accept a write.
    ///
    /// # Errors
    /// A [`Problem`] with the status 503 if a recovery has left the node out.
    pub fn check(&self) -> Result<(), Problem> {
        match self.0.load(Ordering::Relaxed) {
            false => Ok(()),
            true => Err(Problem::unavailable(
                &"this node was given up by a recovery, so a write here would be lost: ask the recovered nodes",
            )),
        }
    }

    pub(super) fn set(&self, is_closed: bool) {
        self.0.store(is_closed, Ordering::Relaxed);
    }
}
