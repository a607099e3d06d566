//! Tests whether an admin API grants the operate permission, without changing anything.
//!
//! It also recognizes nodes of releases up to 0.1.8, which grant that permission to every local
//! client, and send no local token when they forward a request.

use std::net::SocketAddr;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderValue, Method, StatusCode, Uri};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use raft_base::Problem;
use tokio::time::timeout;

use crate::client::HttpClient;
use crate::local::{AsLocalOperator, is_from_process_at, loopback_addresses};

/// The answer of an admin API to a request that needs the operate permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Probed {
    /// The client has the permission.
    Granted,
    /// The server does not accept the client's credentials.
    Unauthorized,
    /// Any other answer, also from a proxy or a different program.
    Other,
    /// No answer has come in time.
    Silent,
}

const ANSWER_WITHIN: Duration = Duration::from_secs(2);
const ANSWER_BYTES_MAX: usize = 4 << 10;

impl Probed {
    /// Probes with `token` as the `Authorization` header, and with the local token if this user can
    /// get it.
    pub async fn as_operator(client: &HttpClient, api: &str, token: Option<&HeaderValue>) -> Self {
        let mut request = Request::new(Body::empty());
        request.extensions_mut().insert(AsLocalOperator);
        let token = token.map(|token| (AUTHORIZATION, token.clone()));
        request.headers_mut().extend(token);
        Self::of(client, api, request).await
    }

    /// Probes without credentials, which only a release up to 0.1.8 accepts. `client` must have no
    /// certificate.
    pub async fn as_anybody(client: &HttpClient, api: &str) -> Self {
        let mut request = Request::new(Body::empty());
        // With a token, the server does not take this for an older node, and so does not probe in
        // return.
        let invalid = HeaderValue::from_static("Bearer -");
        request.headers_mut().insert(AUTHORIZATION, invalid);
        Self::of(client, api, request).await
    }

    /// Every release checks the permission for `POST /nodes`, and then rejects a request without
    /// JSON.
    async fn of(client: &HttpClient, api: &str, mut request: Request) -> Self {
        let Ok(url) = format!("{}/nodes", api.trim_end_matches('/')).parse() else {
            return Self::Silent;
        };
        *request.uri_mut() = url;
        *request.method_mut() = Method::POST;

        let exchange = async {
            let response = client.send(request).await.ok()?;
            let status = response.status();
            let body = to_bytes(response.into_body(), ANSWER_BYTES_MAX).await;
            let is_problem =
                body.is_ok_and(|body| serde_json::from_slice::<Problem>(&body).is_ok());
            Some(match status {
                StatusCode::UNSUPPORTED_MEDIA_TYPE if is_problem => Self::Granted,
                StatusCode::UNAUTHORIZED => Self::Unauthorized,
                _ => Self::Other,
            })
        };
        let answer = timeout(ANSWER_WITHIN, exchange).await;
        answer.ok().flatten().unwrap_or(Self::Silent)
    }
}

/// Whether the connection from `client` to `server` comes from a node of a release up to 0.1.8,
/// whose admin API has one of these URLs.
///
/// The process that listens at a node's URL may be a proxy. So it counts only if that URL grants
/// the operate permission to anybody.
pub async fn is_from_older_node(
    plain: &HttpClient,
    client: SocketAddr,
    server: Option<SocketAddr>,
    apis: &[String],
) -> bool {
    let if_older = |api: String| async move {
        let url: Uri = api.parse().ok()?;
        let is_local = !loopback_addresses(&url).await.is_empty();
        (is_local && Probed::as_anybody(plain, &api).await == Probed::Granted).then_some(url)
    };

    // A frozen node delays no other, and one search of the processes serves all that have answered.
    let probes: FuturesUnordered<_> = apis.iter().cloned().map(if_older).collect();
    let mut answers = probes.ready_chunks(apis.len().max(1));
    while let Some(answered) = answers.next().await {
        let older: Vec<Uri> = answered.into_iter().flatten().collect();
        if is_from_process_at(client, server, &older).await {
            return true;
        }
    }
    false
}
