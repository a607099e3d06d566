//! The state that all handlers of the HTTP API share.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use axum::http::StatusCode;
use raft_admin::server::Problem;
use raft_core::node::Node;
use raft_service::Replica;

use crate::kv::SharedState;

/// A node, its state, and the session for the changes of its clients. All requests share it.
#[derive(Debug)]
pub struct Service {
    pub(super) replica: Replica,
    pub(super) state: SharedState,
    /// Whether writes with an `Idempotency-Key` are known to no longer need the older form with a
    /// reservation. See [keyed](super::keyed).
    pub(super) has_left_reservations: AtomicBool,
}

impl Service {
    /// A service of `node`, whose machine writes `state`.
    pub fn new(node: Node, state: SharedState) -> Arc<Self> {
        Self::on(Replica::new(node), state)
    }

    pub(super) fn on(replica: Replica, state: SharedState) -> Arc<Self> {
        Arc::new(Self {
            replica,
            state,
            has_left_reservations: AtomicBool::new(false),
        })
    }

    pub(super) fn node(&self) -> &Node {
        self.replica.node()
    }
}

/// The error for a bug in this program, with the status 500.
pub(super) fn failed(error: &dyn std::fmt::Display) -> Problem {
    Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "unknown", error)
}

pub(super) fn bad_request(text: &str) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, "refused", &text)
}

pub(super) fn too_large(text: &str) -> Problem {
    Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "refused", &text)
}
