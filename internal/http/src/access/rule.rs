//! [`Access`], the rule that judges a request. It combines the checks of local clients, tokens and
//! certificates, and can be replaced while a server runs.

use std::sync::Arc;

use axum::extract::Request;
use raft_base::Problem;
use tokio::sync::watch;

use super::certificates::Certificates;
use super::cross_site::check_site;
use super::loopback::check_loopback;
use super::proof::Proof;
use super::right::{NO_CERTIFICATE, NO_RIGHT, NO_TOKEN, Right};
use super::tokens::{Tokens, each_token};

/// Decides who may use the admin API, and the other routes of a service that it
/// [guards](Access::guard).
#[derive(Clone, Debug)]
pub enum Access {
    /// Local clients may read and write: both ends of their connection have loopback addresses. A
    /// request with a forwarding header (`Forwarded`, `X-Forwarded-*`, `X-Real-IP` or `Via`) has
    /// come through a reverse proxy, and is not local. A proxy that adds none of them, and connects
    /// to a loopback address, makes every client local.
    ///
    /// So [`Right::Operate`] also needs the server's local token, which it gives only to its own
    /// user and to root, through a Unix socket. `raftctl` and the other nodes fetch it by
    /// themselves, and so does a request with [`AsLocalOperator`](crate::AsLocalOperator).
    /// `raftctl token` prints it.
    ///
    /// Only an [`HttpServer`](crate::HttpServer) tells its own end. With a different server, every
    /// loopback address of a client counts, except 127.0.0.6, which Istio's sidecar uses. Outside
    /// Linux, such a server offers the local token only if the options of the admin API have its
    /// URL.
    Loopback,
    /// Every client with a token may use it, from anywhere. Use this only on a server with TLS,
    /// because anybody on the way can read a token that is sent in plain text. Nodes send each
    /// other the operate token.
    Tokens(Tokens),
    /// Every client with a certificate may use it, from anywhere. This needs an
    /// [`HttpServer`](crate::HttpServer) with TLS.
    Certificates(Certificates),
    /// A client may use it if one of these rules grants it.
    Any(Vec<Access>),
    /// The current rule decides. It may change while the server runs.
    Current(CurrentAccess),
}

/// A rule that can be replaced while servers use it. A clone is a handle to the same rule.
#[derive(Clone, Debug)]
pub struct CurrentAccess(Arc<watch::Sender<Access>>);

impl Access {
    /// Checks whether a request has the permission now. [`Access::guard`] and [`Access::admit`]
    /// also end streams.
    ///
    /// # Errors
    /// The [`Problem`] says how to authenticate. Send it as the response.
    pub fn check(&self, right: Right, request: &Request) -> Result<(), Problem> {
        check_site(right, request)?;
        self.grant(right, &Proof::of(request))
    }

    pub(super) fn grant(&self, right: Right, proof: &Proof) -> Result<(), Problem> {
        match self {
            Self::Loopback => check_loopback(right, proof),
            Self::Tokens(tokens) => tokens.check(right, proof),
            Self::Certificates(certificates) => certificates.check(right, proof),
            Self::Current(current) => current.0.borrow().grant(right, proof),
            Self::Any(rules) => {
                let mut rejections = Vec::new();
                for rule in rules {
                    match rule.grant(right, proof) {
                        Ok(()) => return Ok(()),
                        Err(rejection) => rejections.push(rejection),
                    }
                }

                // A client that has sent a token needs no advice on the other proofs.
                let is_of_token = |rejection: &Problem| rejection.code == NO_TOKEN;
                if proof.authorization.is_some() && rejections.iter().any(is_of_token) {
                    rejections
                        .retain(|rejection| is_of_token(rejection) || rejection.code == NO_RIGHT);
                }

                // The last rejection gives the code, by which the web UI knows whether to ask for a
                // token.
                if rejections
                    .last()
                    .is_some_and(|last| last.code == NO_CERTIFICATE)
                    && let Some(position) = rejections.iter().position(is_of_token)
                {
                    let of_token = rejections.remove(position);
                    rejections.push(of_token);
                }
                Err(Problem::of_all(&rejections))
            }
        }
    }

    /// Subscribes to every part of the rule that can be replaced.
    pub(super) fn subscribe(&self) -> Vec<watch::Receiver<Self>> {
        match self {
            Self::Loopback | Self::Tokens(_) | Self::Certificates(_) => Vec::new(),
            Self::Any(rules) => rules.iter().flat_map(Self::subscribe).collect(),
            Self::Current(current) => {
                let outer = current.0.subscribe();
                let mut parts = outer.borrow().subscribe();
                parts.push(outer);
                parts
            }
        }
    }

    /// Whether every program on this machine may read and write.
    #[doc(hidden)]
    pub fn trusts_local_clients(&self) -> bool {
        match self {
            Self::Loopback => true,
            Self::Tokens(_) | Self::Certificates(_) => false,
            Self::Any(rules) => rules.iter().any(Self::trusts_local_clients),
            Self::Current(current) => current.0.borrow().trusts_local_clients(),
        }
    }

    /// The token with which a node passes requests on.
    #[doc(hidden)]
    pub fn own_token(&self) -> Option<String> {
        match self {
            Self::Loopback | Self::Certificates(_) => None,
            Self::Tokens(tokens) => each_token(&tokens.operate).next().map(str::to_owned),
            Self::Any(rules) => rules.iter().find_map(Self::own_token),
            Self::Current(current) => current.0.borrow().own_token(),
        }
    }
}

impl CurrentAccess {
    /// Starts with this rule.
    pub fn new(access: Access) -> Self {
        Self(Arc::new(watch::Sender::new(access)))
    }

    /// Replaces the rule. The new one judges the next request, and the streams that are open behind
    /// an [`Access::guard`].
    pub fn set(&self, access: Access) {
        self.0.send_replace(access);
    }
}
