//! The writes to a cluster in each protocol, and the meaning of their responses.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use hyper::header::HeaderValue;
use hyper::{Request, StatusCode, Uri};
use raft_admin::failure::{Failure, OrFail};

use super::pools::{Http1Pool, Http2Pool};
use super::schedule::DEADLINE;
use super::timeline::Outcome;
use crate::service::etcd;
use crate::service::servers::in_time;

/// Sends its writes to the servers and the keys in rotation. It never retries one.
pub(super) struct Client {
    protocol: Protocol,
    sent: AtomicUsize,
}

enum Protocol {
    Http1 {
        servers: Vec<Http1Pool>,
        uris: Vec<Uri>,
        value: String,
    },
    Http2 {
        servers: Vec<Http2Pool>,
        uris: Vec<Uri>,
        value: Bytes,
    },
    Etcd {
        leader: Http2Pool,
        method: Uri,
        timeout: HeaderValue,
        puts: Vec<Bytes>,
    },
}

/// Bounds the memory of the clients and of the servers.
const STREAMS_MAX: usize = 200_000;
/// Well below the number of local ports, many of which closed connections still hold.
const CONNECTIONS_MAX: usize = 12_000;
/// The open files that the connections leave to the rest of this process.
const OTHER_FILES: usize = 128;

impl Client {
    /// A client that puts `value` at `paths`. It speaks HTTP/2 if the servers do, unless `is_http1`.
    pub(super) async fn of_http(
        servers: &[SocketAddr],
        paths: impl IntoIterator<Item = String>,
        value: &str,
        is_http1: bool,
    ) -> Result<Self, Failure> {
        let uris = paths
            .into_iter()
            .map(|path| format!("http://127.0.0.1{path}").parse())
            .collect::<Result<Vec<Uri>, _>>()
            .or_fail(|| "cannot make the URL of a write".into())?;

        if !is_http1 {
            let client = Self::new(Protocol::Http2 {
                servers: servers.iter().copied().map(Http2Pool::new).collect(),
                uris: uris.clone(),
                value: value.to_owned().into(),
            });
            if in_time(async { Ok(client.write().await) }).await? != Outcome::Failed {
                return Ok(client);
            }
        }

        Ok(Self::new(Protocol::Http1 {
            servers: servers.iter().copied().map(Http1Pool::new).collect(),
            uris,
            value: value.to_owned(),
        }))
    }

    /// A client that sends these messages to `KV.Put`. It tells etcd its deadline, as gRPC clients do.
    pub(super) fn of_etcd(leader: SocketAddr, puts: impl Iterator<Item = Bytes>) -> Self {
        let timeout = HeaderValue::try_from(format!("{}m", DEADLINE.as_millis()));

        Self::new(Protocol::Etcd {
            leader: Http2Pool::new(leader),
            method: Uri::from_static(etcd::PUT),
            timeout: timeout.expect("digits and a letter are a valid header"),
            puts: puts.collect(),
        })
    }

    fn new(protocol: Protocol) -> Self {
        Self {
            protocol,
            sent: AtomicUsize::new(0),
        }
    }

    pub(super) fn protocol(&self) -> &'static str {
        match self.protocol {
            Protocol::Http1 { .. } => "HTTP/1.1",
            Protocol::Http2 { .. } => "HTTP/2",
            Protocol::Etcd { .. } => "gRPC",
        }
    }

    /// The number of writes that can wait for their responses. Raises the limit of open files for them.
    pub(super) fn waiting_max(&self) -> usize {
        let files = raise_open_files().unwrap_or(usize::MAX);
        match self.protocol {
            Protocol::Http1 { .. } => files.saturating_sub(OTHER_FILES).min(CONNECTIONS_MAX),
            Protocol::Http2 { .. } | Protocol::Etcd { .. } => STREAMS_MAX,
        }
    }

    /// Makes the next write. Dropping the future gives it up, in a way that the server sees.
    pub(super) async fn write(&self) -> Outcome {
        let number = self.sent.fetch_add(1, Ordering::Relaxed);
        match &self.protocol {
            Protocol::Http1 {
                servers,
                uris,
                value,
            } => {
                let path = in_turn(uris, number).path();
                // Boxed, because the far more numerous writes of HTTP/2 would carry this large future.
                let status = Box::pin(in_turn(servers, number).put(path, value)).await;
                status.map_or(Outcome::Failed, of_http_status)
            }
            Protocol::Http2 {
                servers,
                uris,
                value,
            } => {
                let request = Request::put(in_turn(uris, number).clone()).body(());
                let request = request.expect("the URL is parsed already");
                match in_turn(servers, number).send(request, value.clone()).await {
                    Ok(reply) => of_http_status(reply.status),
                    Err(outcome) => outcome,
                }
            }
            Protocol::Etcd {
                leader,
                method,
                timeout,
                puts,
            } => {
                let request = etcd::request(method.clone())
                    .header("grpc-timeout", timeout.clone())
                    .body(());
                let request = request.expect("the URL and the headers are parsed already");
                match leader.send(request, in_turn(puts, number).clone()).await {
                    Ok(reply) => of_grpc_status(reply.last_headers.get("grpc-status")),
                    Err(outcome) => outcome,
                }
            }
        }
    }
}

fn in_turn<T>(items: &[T], number: usize) -> &T {
    items
        .get(number % items.len())
        .expect("a remainder is below the length")
}

fn of_http_status(status: StatusCode) -> Outcome {
    match status {
        StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => Outcome::Rejected,
        _ if status.is_success() => Outcome::InTime,
        _ => Outcome::Failed,
    }
}

fn of_grpc_status(status: Option<&HeaderValue>) -> Outcome {
    const OK: &[u8] = b"0";
    const DEADLINE_EXCEEDED: &[u8] = b"4";
    const RESOURCE_EXHAUSTED: &[u8] = b"8";
    const UNAVAILABLE: &[u8] = b"14";

    match status.map(HeaderValue::as_bytes) {
        Some(OK) => Outcome::InTime,
        Some(DEADLINE_EXCEEDED) => Outcome::TimedOut,
        Some(RESOURCE_EXHAUSTED | UNAVAILABLE) => Outcome::Rejected,
        _ => Outcome::Failed,
    }
}

/// Returns the new limit of this process, if it has one.
fn raise_open_files() -> Option<usize> {
    #[cfg(unix)]
    {
        use rustix::process::{Resource, getrlimit, setrlimit};

        let mut limit = getrlimit(Resource::Nofile);
        limit.current = limit.maximum;
        // After a failure the former limit holds, which is read again.
        let _ = setrlimit(Resource::Nofile, limit);
        getrlimit(Resource::Nofile).current?.try_into().ok()
    }
    #[cfg(not(unix))]
    None
}
