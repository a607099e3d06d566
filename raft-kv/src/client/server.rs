//! Sends single HTTP requests to one server, without retries.
//!
//! After a recovery, servers of the old cluster may still be running and acknowledge writes that
//! count for nothing. So a response from an earlier recovery epoch than the latest one seen is an
//! error.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Uri};
use bytes::Bytes;
use raft_admin::failure::Failure;
use raft_admin::http::HttpClient;
use raft_admin::online::ClientProof;
use raft_admin::server::{NodeReport, Problem};
use raft_core::config::ENTRY_BYTES_LIMIT;
use raft_core::node::RoleName;
use tokio::time::{Instant, timeout_at};

use super::error::CallError;
use crate::api::{EPOCH, ROLE};

/// A server.
#[derive(Debug)]
pub(super) struct Server {
    url: String,
    channel: Channel,
}

/// What all [`Server`]s of a client share: the connections, the client's credentials, and the
/// latest recovery epoch that any server has reported.
#[derive(Clone, Debug, Default)]
pub(super) struct Channel {
    http: HttpClient,
    authorization: Option<HeaderValue>,
    epoch: Arc<AtomicU64>,
}

/// A request of the API: the method, the path with the query, and the body.
pub(super) type Call<'a> = (Method, &'a str, Bytes);

/// An answer with the status 200.
pub(super) struct Answer {
    pub(super) body: Bytes,
    /// Whether the server leads.
    pub(super) is_leader: bool,
}

impl Channel {
    pub(super) fn new(proof: &ClientProof) -> Result<Self, Failure> {
        Ok(Self {
            http: proof.http()?,
            authorization: proof.authorization()?,
            epoch: Arc::default(),
        })
    }

    /// Records a server's recovery epoch, and returns the latest one seen so far.
    pub(super) fn latest(&self, epoch: u64) -> u64 {
        self.epoch.fetch_max(epoch, Ordering::Relaxed).max(epoch)
    }
}

impl Server {
    /// The server at an URL, or at `HOST:PORT`.
    pub(super) fn new(address: &str, channel: Channel) -> Self {
        let url = match address.contains("://") {
            true => address.trim_end_matches('/').to_owned(),
            false => format!("http://{address}"),
        };
        Self { url, channel }
    }

    pub(super) fn url(&self) -> &str {
        &self.url
    }

    /// Asks once. Waits until `deadline`, but not longer than one attempt may take. An answer from
    /// a server of an earlier recovery epoch is an error.
    pub(super) async fn ask(&self, call: Call<'_>, deadline: Instant) -> Result<Answer, CallError> {
        let (status, headers, body) = self.send(call, deadline).await?;
        self.current_epoch(&headers)?;
        let is_leader = headers
            .get(ROLE)
            .is_some_and(|role| role == RoleName::Leader.as_str());
        self.checked(status, body)
            .map(|body| Answer { body, is_leader })
    }

    /// Opens a streaming response, such as a watch, and returns its body with the server's recovery
    /// epoch.
    pub(super) async fn stream(&self, path: &str) -> Result<(Body, u64), CallError> {
        let opened = async {
            let answer = self.open((Method::GET, path, Bytes::new())).await?;
            let epoch = self.current_epoch(answer.headers())?;
            match answer.status() {
                StatusCode::OK => Ok((answer.into_body(), epoch)),
                status => Err(self.problem(status, &self.collect(answer.into_body()).await?)),
            }
        };
        self.attempt(Instant::now() + ATTEMPT_WITHIN, opened).await
    }

    /// The recovery epoch of an answer. Fails if a later one is known.
    fn current_epoch(&self, headers: &HeaderMap) -> Result<u64, CallError> {
        let epoch = headers
            .get(EPOCH)
            .and_then(|epoch| epoch.to_str().ok()?.parse().ok());
        let epoch = epoch.unwrap_or_default();
        let latest = self.channel.latest(epoch);
        if epoch < latest {
            return Err(CallError::Outdated {
                url: self.url.clone(),
                epoch,
                latest,
            });
        }
        Ok(epoch)
    }

    /// The state of the server, whatever its recovery epoch.
    pub(super) async fn status(&self, deadline: Instant) -> Result<NodeReport, CallError> {
        let call = (Method::GET, "/raft/status", Bytes::new());
        let (status, _, body) = self.send(call, deadline).await?;
        let body = self.checked(status, body)?;
        serde_json::from_slice(&body).map_err(|error| self.no_answer(&error))
    }

    fn checked(&self, status: StatusCode, body: Bytes) -> Result<Bytes, CallError> {
        match status {
            StatusCode::OK => Ok(body),
            _ => Err(self.problem(status, &body)),
        }
    }

    fn problem(&self, status: StatusCode, body: &[u8]) -> CallError {
        match serde_json::from_slice::<Problem>(body) {
            Ok(problem) => problem.into(),
            Err(_) => self.no_answer(&Failure::new(format!("unexpected status {status}"))),
        }
    }

    async fn send(
        &self,
        call: Call<'_>,
        deadline: Instant,
    ) -> Result<(StatusCode, HeaderMap, Bytes), CallError> {
        let answer = async {
            let (head, body) = self.open(call).await?.into_parts();
            Ok((head.status, head.headers, self.collect(body).await?))
        };
        self.attempt(deadline, Box::pin(answer)).await
    }

    /// Sends a request, and waits for the head of the answer.
    async fn open(&self, (method, path, body): Call<'_>) -> Result<Response<Body>, CallError> {
        let uri = format!("{}{path}", self.url).parse::<Uri>();
        let uri = uri.map_err(|error| CallError::NotSent(format!("{}: {error}", self.url)))?;
        let mut request = Request::new(Body::from(body));
        *request.method_mut() = method;
        *request.uri_mut() = uri;
        if let Some(authorization) = &self.channel.authorization {
            let headers = request.headers_mut();
            headers.insert(AUTHORIZATION, authorization.clone());
        }
        // Tell the server not to wait for a leader. It may be cut off, and this client would rather
        // ask a different one.
        let no_wait = HeaderValue::from_static("wait=0");
        request.headers_mut().insert("prefer", no_wait);
        Ok(self.channel.http.send(request).await?)
    }

    async fn collect(&self, body: Body) -> Result<Bytes, CallError> {
        let body = to_bytes(body, ENTRY_BYTES_LIMIT).await;
        body.map_err(|error| self.no_answer(&error))
    }

    async fn attempt<T>(
        &self,
        deadline: Instant,
        answer: impl Future<Output = Result<T, CallError>>,
    ) -> Result<T, CallError> {
        // A timeout drops the request, which closes its connection. That is intended: after a
        // network failure, the operating system would delay further requests on it.
        let within = deadline.min(Instant::now() + ATTEMPT_WITHIN);
        timeout_at(within, answer)
            .await
            .unwrap_or_else(|_| Err(self.no_answer(&Failure::new("the request timed out"))))
    }

    pub(super) fn no_answer(&self, error: &dyn std::error::Error) -> CallError {
        CallError::NoAnswer(format!("{}: {}", self.url, Failure::of(error)))
    }
}

const ATTEMPT_WITHIN: Duration = Duration::from_secs(5);
