//! The three permissions, and the error codes of a request that lacks one.

use axum::http::StatusCode;
use raft_base::Problem;

/// The permission that a request needs. Each permission includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[doc(alias = "Permission")]
pub enum Right {
    /// To read the state of the node and its group, and the data of the service.
    Read,
    /// To change the data of the service. The admin API has no such request; it is for the
    /// service's own routes.
    Write,
    /// To change the group, or to copy all its data.
    Operate,
}

impl Right {
    /// Checks whether this right, which the client has by its `proof`, is enough.
    pub(super) fn check(self, proof: &str, needed: Self) -> Result<(), Problem> {
        let may = match self {
            _ if self >= needed => return Ok(()),
            Self::Read => "read",
            Self::Write | Self::Operate => "read and write data",
        };
        let text = format!("permission denied: this {proof} may only {may}");
        Err(Problem::new(StatusCode::FORBIDDEN, NO_RIGHT, &text))
    }
}

pub(super) const NO_TOKEN: &str = "no_token";
pub(super) const NO_CERTIFICATE: &str = "no_certificate";
pub(super) const NO_RIGHT: &str = "no_right";
