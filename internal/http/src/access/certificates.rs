//! Grants permissions by client certificate. TLS has already verified the certificate, so only its
//! names are compared here.

use axum::http::StatusCode;
use raft_base::Problem;
use raft_core::id::ClusterId;

use super::proof::Proof;
use super::right::{NO_CERTIFICATE, Right};

/// The permissions of client certificates (mTLS). Every certificate that a trusted CA has signed
/// may read. A holder of the cluster's secret has every permission.
#[derive(Clone, Debug)]
pub struct Certificates {
    /// The nodes of this cluster have [`Right::Operate`], because they forward requests to each
    /// other.
    pub cluster: ClusterId,
    /// The DNS names in certificates that have [`Right::Write`].
    pub writers: Vec<String>,
    /// The DNS names in certificates that have [`Right::Operate`].
    pub operators: Vec<String>,
}

impl Certificates {
    pub(super) fn check(&self, right: Right, proof: &Proof) -> Result<(), Problem> {
        let Some(shown) = &proof.certificate else {
            let text = if proof.server_takes_secret {
                "prove the cluster's secret, which raftctl takes as --key FILE or RAFT_TLS_SECRET"
            } else {
                "present a client certificate that the cluster's CA has signed"
            };
            return Err(Problem::new(
                StatusCode::UNAUTHORIZED,
                NO_CERTIFICATE,
                &text,
            ));
        };
        let is_node = shown.node.is_some_and(|node| node.is_in(self.cluster));
        let is_among = |names: &[String]| shown.names.iter().any(|name| names.contains(name));
        let granted = match () {
            () if is_node || shown.holds_secret || is_among(&self.operators) => Right::Operate,
            () if is_among(&self.writers) => Right::Write,
            () => Right::Read,
        };
        granted.check("certificate", right)
    }
}
