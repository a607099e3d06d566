//! One server as a client sees it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, HeaderValue, Method, Request, StatusCode, Uri};
use bytes::Bytes;
use raft_admin::failure::Failure;
use raft_admin::http::HttpClient;
use raft_admin::online::ClientProof;
use raft_admin::server::{NodeReport, Problem};
use raft_core::config::ENTRY_BYTES_LIMIT;
use raft_core::consensus::RoleName;
use tokio::time::{Instant, timeout_at};

use super::error::CallError;
use crate::api::{EPOCH, ROLE};

/// A server.
#[derive(Debug)]
pub(super) struct Server {
    url: String,
    channel: Channel,
}

/// The parts that all [`Server`]s of a client share: the connections, the proof of the client's rights, and the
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

    /// Records an epoch, and returns the latest one.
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

    /// Asks once. Waits until `deadline`, but not longer than one attempt may take. An answer from a server
    /// of an earlier recovery epoch is an error.
    pub(super) async fn ask(&self, call: Call<'_>, deadline: Instant) -> Result<Answer, CallError> {
        let (status, headers, body) = self.send(call, deadline).await?;
        let header = |name| headers.get(name).and_then(|value| value.to_str().ok());
        let epoch = header(EPOCH).and_then(|epoch| epoch.parse().ok());
        let epoch = epoch.unwrap_or_default();
        let latest = self.channel.latest(epoch);
        if epoch < latest {
            return Err(CallError::Outdated {
                url: self.url.clone(),
                epoch,
                latest,
            });
        }
        let is_leader = header(ROLE) == Some(RoleName::Leader.as_str());
        self.checked(status, body)
            .map(|body| Answer { body, is_leader })
    }

    /// The state of the server, whatever its recovery epoch.
    pub(super) async fn status(&self, deadline: Instant) -> Result<NodeReport, CallError> {
        let call = (Method::GET, "/raft/status", Bytes::new());
        let (status, _, body) = self.send(call, deadline).await?;
        let body = self.checked(status, body)?;
        serde_json::from_slice(&body).map_err(|error| self.no_answer(&error))
    }

    fn checked(&self, status: StatusCode, body: Bytes) -> Result<Bytes, CallError> {
        if status == StatusCode::OK {
            return Ok(body);
        }
        Err(match serde_json::from_slice::<Problem>(&body) {
            Ok(problem) => problem.into(),
            Err(_) => self.no_answer(&Failure::new(format!("unexpected status {status}"))),
        })
    }

    async fn send(
        &self,
        (method, path, body): Call<'_>,
        deadline: Instant,
    ) -> Result<(StatusCode, HeaderMap, Bytes), CallError> {
        let uri = format!("{}{path}", self.url).parse::<Uri>();
        let uri = uri.map_err(|error| CallError::NotSent(format!("{}: {error}", self.url)))?;
        let mut request = Request::new(Body::from(body));
        *request.method_mut() = method;
        *request.uri_mut() = uri;
        if let Some(authorization) = &self.channel.authorization {
            let headers = request.headers_mut();
            headers.insert(AUTHORIZATION, authorization.clone());
        }
        let answer = async {
            let answer = self.channel.http.send(request).await?;
            let (head, body) = answer.into_parts();
            let body = to_bytes(body, ENTRY_BYTES_LIMIT).await;
            let body = body.map_err(|error| self.no_answer(&error))?;
            Ok((head.status, head.headers, body))
        };
        // If the time is over, the connection is closed. After a failure of the network, the system would delay
        // the next requests on it.
        let within = deadline.min(Instant::now() + ATTEMPT_WITHIN);
        timeout_at(within, answer)
            .await
            .unwrap_or_else(|_| Err(self.no_answer(&Failure::new("the request timed out"))))
    }

    fn no_answer(&self, error: &dyn std::error::Error) -> CallError {
        CallError::NoAnswer(format!("{}: {}", self.url, Failure::of(error)))
    }
}

const ATTEMPT_WITHIN: Duration = Duration::from_secs(5);
