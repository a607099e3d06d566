//! Makes one attempt to forward a request to a host, and decides after a failure whether another
//! host may be tried.
//!
//! That is safe only if the request has certainly not arrived, or changes nothing.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::header::EXPECT;
use axum::http::request::Parts;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use futures_util::FutureExt as _;
use raft_http::access::Right;
use tokio_util::sync::CancellationToken;

use super::lent_body::Loan;
use crate::api::Problem;
use crate::http::{AsLocalOperator, Proxied, UNHANDLED};
use crate::server::endpoint::UNSENT;
use crate::server::host_state::HostAdminState;

/// A request on its way to a replica.
pub(super) struct Outgoing {
    head: Parts,
    body: Loan,
    base: Base,
    /// Whether the request changes nothing, so that it may be carried out twice.
    is_safe: bool,
}

/// What a request's path is relative to on the other host.
#[derive(Clone, Copy)]
pub(super) enum Base {
    Server,
    AdminApi,
}

/// The reason why an attempt has no response.
pub(super) enum AttemptError {
    /// The host has failed, and another one may be tried.
    TryNext(String),
    /// The host has failed, and may have carried the request out.
    Unknown(Problem),
    /// The request's body could not be read, or cannot be sent again.
    Body(Problem),
}

/// How long a host whose link is down has to answer a health check, when giving up on it would fail
/// the request.
const CONFIRM_WITHIN: Duration = Duration::from_millis(500);

/// Whether a request changes nothing. An `Idempotency-Key` proves nothing, because the handler may ignore it.
pub(super) fn is_safe(request: &Request) -> bool {
    request.method().is_safe() && request.extensions().get::<Right>() <= Some(&Right::Read)
}

impl Outgoing {
    pub(super) fn new(request: Request, base: Base) -> Self {
        let is_safe = is_safe(&request);
        let (mut head, body) = request.into_parts();
        let as_operator = head.extensions.remove::<AsLocalOperator>();
        head.extensions.clear();
        if let Some(as_operator) = as_operator {
            head.extensions.insert(as_operator);
        }
        head.extensions.insert(Proxied::new(is_safe));

        Self {
            head,
            body: Loan::new(body),
            base,
            is_safe,
        }
    }

    pub(super) async fn send_to(
        &self,
        api: &HostAdminState,
        host: u64,
        has_alternative: bool,
    ) -> Result<Response, AttemptError> {
        let url = api.url_of_host(host).unwrap_or_default();
        let wants_body = CancellationToken::new();
        let request = self.request(&url, &wants_body)?;
        let release_body = Arc::new(wants_body.drop_guard());

        let confirm_within = if self.is_safe && has_alternative {
            Duration::ZERO
        } else {
            CONFIRM_WITHIN
        };
        let silence = api.silence_of_host(host, &url, confirm_within);

        match api.relay(&url, request, silence).await {
            Ok(response) if response.headers().contains_key(UNHANDLED) => {
                Err(AttemptError::TryNext(format!(
                    "host {host} is stopping, or has reached connections_max"
                )))
            }
            Ok(mut response) => {
                // The handler may still read the body, but the client must get this response instead of `100 Continue`.
                response.extensions_mut().insert(release_body);
                Ok(response)
            }
            Err(_) if self.body.has_failed() => {
                let text = "the request body was interrupted";
                let problem = Problem::new(StatusCode::BAD_REQUEST, "unknown", &text);
                Err(AttemptError::Body(problem))
            }
            Err(problem) if self.is_safe || problem.code == UNSENT => {
                Err(AttemptError::TryNext(problem.message))
            }
            Err(problem) => Err(AttemptError::Unknown(problem)),
        }
    }

    /// The request for the host whose admin API is at `url`. If the client expects `100 Continue`, the body waits for
    /// `wants_body`, so that the handler decides whether it is sent.
    fn request(&self, url: &str, wants_body: &CancellationToken) -> Result<Request, AttemptError> {
        let mut request = Request::from_parts(self.head.clone(), Body::empty());
        *request.uri_mut() = self.base.resolve(url, &self.head.uri).ok_or_else(|| {
            AttemptError::TryNext(format!("{url:?} is not the URL of an admin API"))
        })?;

        let expectation = self.head.headers.get_all(EXPECT).iter().next_back();
        let mut start = None;
        if expectation.is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"100-continue")) {
            start = Some(wants_body.clone().cancelled_owned().boxed());
            let wants_body = wants_body.clone();
            hyper::ext::on_informational(&mut request, move |_| wants_body.cancel());
        }

        *request.body_mut() = self.body.lend(start).ok_or_else(|| {
            let text = "the host of the group has not taken the request, whose body cannot be sent twice: try again";
            AttemptError::Body(Problem::unavailable(&text))
        })?;
        Ok(request)
    }
}

impl Base {
    /// The URL of `path` on the host whose admin API is at `url`.
    fn resolve(self, url: &str, path: &Uri) -> Option<Uri> {
        let path = path.path_and_query()?;
        match self {
            Self::AdminApi => format!("{url}{path}").parse().ok(),
            Self::Server => {
                let mut parts = url.parse::<Uri>().ok()?.into_parts();
                parts.path_and_query = Some(path.clone());
                Uri::from_parts(parts).ok()
            }
        }
    }
}
