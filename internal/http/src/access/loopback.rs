//! The rule for a server without authentication: only clients on the same machine get in.
//!
//! A loopback address alone is not enough, because a local proxy or a web page in a local browser
//! has one too. So the request must have no forwarding header and a local `Host`. To operate, it
//! also needs the [local token](crate::local).

use axum::http::StatusCode;
use raft_base::Problem;

use super::proof::Proof;
use super::right::{NO_TOKEN, Right};

pub(super) fn check_loopback(right: Right, proof: &Proof) -> Result<(), Problem> {
    // A browser on this machine may have a page open whose site gives this machine's address as its
    // own.
    let text = match (proof.is_over_loopback(), proof.has_local_name) {
        (true, _) if proof.is_proxied => "a request through a proxy needs a token or a certificate",
        (true, true) if right < Right::Operate || proof.is_local_operator => return Ok(()),
        (true, true) => {
            return Err(Problem::new(
                StatusCode::UNAUTHORIZED,
                NO_TOKEN,
                &NEEDS_LOCAL_TOKEN,
            ));
        }
        (true, false) => "without a token or a certificate, use the address 127.0.0.1 in the URL",
        (false, _) if proof.from.is_none() => {
            "the HTTP server does not pass on the client's address: serve the routes with Embedded::http_server, or \
             with axum's into_make_service_with_connect_info::<SocketAddr>()"
        }
        (false, _) => {
            "without authentication, this API accepts only requests from its own machine to 127.0.0.1"
        }
    };
    Err(Problem::new(StatusCode::FORBIDDEN, "not_local", &text))
}

const NEEDS_LOCAL_TOKEN: &str = "the operate permission needs this node's current token, which `raftctl token --nodes URL` prints on \
     its machine, for its user and for root: send it as Authorization: Bearer TOKEN, or with --token. Nodes of different users, or with \
     a proxy between them, need the cluster's secret, or https = true";
