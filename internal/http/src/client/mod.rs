//! The HTTP client with which nodes and `raftctl` send requests to nodes.
//!
//! It reports whether a failed request may have been executed, so that callers know if a retry is
//! safe. Each server has a connection pool of its own: a common pool would have a single idle
//! timeout, and could not tell apart the nodes behind one host name.

#[cfg(feature = "http2")]
mod lease;
mod local_operator;
#[cfg(test)]
mod name_tests;
#[cfg(test)]
mod rotation_tests;
#[cfg(test)]
#[cfg(feature = "http2")]
mod tests;

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::Version;
use axum::http::header::{CONNECTION, HOST};
use axum::http::uri::{PathAndQuery, Scheme, Uri};
use axum::response::Response;
use hyper::body::{Body as _, Incoming};
use hyper_util::client::legacy::{self, Client};
use hyper_util::rt::TokioExecutor;
use parking_lot::Mutex;
use raft_core::id::ClusterId;
use raft_transport_stream::CredentialExpiry;
use raft_transport_stream::tls::{Credentials, TlsError, https_client};
use tokio::time::Instant;

#[cfg(feature = "http2")]
use self::lease::Spares;
use super::connector::{Connector, Trust, host_and_port};
use super::http1::KEEP_ALIVE;
use super::local::AsLocalOperator;

/// An HTTP client. It keeps connections open for later requests, and its clones share them. It
/// needs a Tokio runtime.
#[derive(Clone, Debug, Default)]
pub struct HttpClient {
    trust: Trust,
    /// The servers that have answered their last request.
    pools: Arc<Mutex<BTreeMap<Origin, Pool>>>,
    /// For gRPC calls. Each of these pools has one connection.
    #[cfg(feature = "http2")]
    spares: Spares<Origin, Pool>,
}

/// The open connections to one server.
#[derive(Clone, Debug)]
struct Pool {
    client: Client<Connector, Body>,
    /// The time for which an idle connection is used again.
    reuse: Duration,
    /// See [`Connector::unconfirmed_since`].
    unconfirmed_since: Arc<OnceLock<Instant>>,
    renewals: CredentialExpiry,
}

impl Pool {
    /// Whether further requests may use the pool. Steady requests would keep a connection open
    /// indefinitely, which is wrong in two cases. If it was made to a cached address while DNS was
    /// down, it may lead to a different node. If it uses a replaced certificate, the last step of
    /// the rotation would cut a request.
    fn is_usable(&self) -> bool {
        let since = self.unconfirmed_since.get();
        !self.renewals.is_old() && since.is_none_or(|since| since.elapsed() < REUSE_MAX)
    }

    /// Not `async`, because each crate that awaits such a function compiles its body, and with it
    /// Hyper's client.
    fn send(&self, request: Request) -> legacy::ResponseFuture {
        self.client.request(request)
    }
}

/// A server, and the way to reach it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Origin {
    scheme: Option<String>,
    authority: Option<String>,
    /// One of several addresses of the host.
    chosen: Option<SocketAddr>,
    is_http2: bool,
}

/// An extension of a request: the address to connect to, out of several that the host of the URL
/// has.
#[derive(Clone, Copy, Debug)]
pub struct ConnectTo(pub(crate) SocketAddr);

impl From<SocketAddr> for ConnectTo {
    fn from(address: SocketAddr) -> Self {
        Self(address)
    }
}

/// An extension of a request that is sent on behalf of a client, and so keeps its `Host`.
#[derive(Clone, Copy, Debug)]
pub struct Proxied {
    pub(crate) is_safe: bool,
}

impl Proxied {
    /// `is_safe` is false if the request changes something, whatever its method says.
    pub fn new(is_safe: bool) -> Self {
        Self { is_safe }
    }
}

/// The reason why a request got no response.
#[derive(Debug, thiserror::Error)]
#[error("{url} {what}: {source}")]
pub struct RequestError {
    /// Whether the request was certainly not executed, so that a retry is safe. If false, it may
    /// have been.
    pub is_unsent: bool,
    url: String,
    what: &'static str,
    source: Box<dyn Error + Send + Sync>,
}

impl RequestError {
    fn unreached(url: &Uri, source: Box<dyn Error + Send + Sync>) -> Self {
        Self {
            is_unsent: true,
            url: url.to_string(),
            what: "cannot be reached",
            source,
        }
    }

    fn of(url: &Uri, error: &legacy::Error) -> Self {
        let cause = error.source();
        let text = cause.map_or_else(|| error.to_string(), ToString::to_string);
        if error.is_connect() {
            let io_error = cause.and_then(|cause| cause.downcast_ref::<io::Error>());
            let kind = io_error.map_or(io::ErrorKind::Other, io::Error::kind);
            return Self::unreached(url, io::Error::new(kind, text).into());
        }
        // Hyper cancels only a request of which it has written nothing.
        let http_error = cause.and_then(|cause| cause.downcast_ref::<hyper::Error>());
        let what = match http_error.is_some_and(hyper::Error::is_parse) {
            true => "does not answer in HTTP (use the node's HTTP address, not its Raft address)",
            false => "has not answered",
        };
        let is_unsent = http_error.is_some_and(hyper::Error::is_canceled);
        #[cfg(feature = "http2")]
        let is_unsent = is_unsent || http_error.is_some_and(is_unprocessed);

        Self {
            is_unsent,
            url: url.to_string(),
            what,
            source: text.into(),
        }
    }

    /// Whether nothing accepts connections at the URL. Otherwise the URL or a certificate may be
    /// wrong.
    #[doc(hidden)]
    pub fn is_unreachable(&self) -> bool {
        use io::ErrorKind::{InvalidData, InvalidInput, UnexpectedEof};
        let error = self.source.downcast_ref::<io::Error>();
        error.is_some_and(|error| {
            !matches!(error.kind(), InvalidInput | InvalidData | UnexpectedEof)
        })
    }
}

/// The longest idle time after which a connection is reused, whether or not its server announces a
/// timeout.
const REUSE_MAX: Duration = Duration::from_secs(10);
/// The headers or trailers of a gRPC response, which hold its error message. The caller of a
/// forwarded call has its own limit.
#[cfg(feature = "http2")]
const RESPONSE_HEADER_BYTES_MAX: u32 = 16 << 20;

impl HttpClient {
    /// A client for plain HTTP.
    pub fn new() -> Self {
        Self::default()
    }

    /// A client that also uses HTTPS, for requests of one node of a cluster to another. It
    /// authenticates with the node's certificate. If the credentials have a secret, it uses TLS for
    /// `http://` too.
    pub fn of_node(credentials: Arc<Credentials>, cluster: ClusterId) -> Self {
        Self {
            trust: Trust::Current(credentials, Some(cluster)),
            ..Self::default()
        }
    }

    /// A client for operators and programs that have the cluster's
    /// [secret](super::TlsConfig::from_secret_file). It has every permission, and uses TLS for
    /// `http://` too.
    pub fn of_secret_holder(credentials: Arc<Credentials>) -> Self {
        Self {
            trust: Trust::Current(credentials, None),
            ..Self::default()
        }
    }

    /// A client that also uses HTTPS, for people and programs outside the cluster. `authorities` is
    /// the file with the trusted CAs, and revocation lists in it apply. `own` is the client's
    /// certificate file and key file, if it has any.
    ///
    /// # Errors
    /// [`TlsError`], which names the file that cannot be used.
    pub fn trusting(authorities: &Path, own: Option<(&Path, &Path)>) -> Result<Self, TlsError> {
        let config = https_client(authorities, own)?;
        Ok(Self {
            trust: Trust::Fixed(Arc::new(config)),
            ..Self::default()
        })
    }

    /// Sends a request with an absolute URL. Returns the response when its headers have arrived;
    /// its body follows.
    ///
    /// A server may close an idle connection just as the next request arrives, which leaves the
    /// request's outcome unknown. To avoid this, a connection is not reused once it has been idle
    /// for half the server's idle timeout, or for 10 s. A request that changes nothing, such as
    /// `GET`, is retried once on a new connection.
    ///
    /// # Errors
    /// [`RequestError`] if there is no response.
    pub async fn send(&self, mut request: Request) -> Result<Response, RequestError> {
        if let Some(AsLocalOperator) = request.extensions_mut().remove() {
            return self.send_as_local_operator(request).await;
        }

        let url = request.uri().clone();
        let absolute = absolute(&url).map_err(|error| RequestError::unreached(&url, error.into()));
        *request.uri_mut() = absolute?;

        // A forwarded request still has the host and the protocol version with which it arrived.
        // Only gRPC needs HTTP/2.
        #[cfg(feature = "http2")]
        let is_http2 = super::grpc::is_call(&request);
        #[cfg(not(feature = "http2"))]
        let is_http2 = false;
        if is_http2 {
            request.headers_mut().remove(CONNECTION);
        } else {
            *request.version_mut() = Version::HTTP_11;
        }
        if request.extensions().get::<Proxied>().is_none() {
            request.headers_mut().remove(HOST);
        }

        let chosen = request.extensions().get::<ConnectTo>();
        let origin = Origin {
            scheme: url.scheme_str().map(str::to_owned),
            authority: url.authority().map(ToString::to_string),
            chosen: chosen.map(|ConnectTo(address)| *address),
            is_http2,
        };
        #[cfg(feature = "http2")]
        if is_http2 {
            let answer = self.call(origin, request).await;
            return answer.map_err(|error| RequestError::of(&url, &error));
        }

        let known = self.usable_pool(&origin);
        let repetition = known.as_ref().and_then(|_| repetition(&request));
        let answer = match (self.exchange(&origin, known, request).await, repetition) {
            (Err(error), Some(again)) if !error.is_connect() => {
                self.exchange(&origin, None, again).await
            }
            (answer, _) => answer,
        };
        answer.map_err(|error| RequestError::of(&url, &error))
    }

    /// Makes a gRPC call on a connection of its own, so that a misbehaving call cannot break other
    /// clients' calls.
    #[cfg(feature = "http2")]
    async fn call(&self, origin: Origin, request: Request) -> Result<Response, legacy::Error> {
        let spare = self.spares.take(&origin).filter(Pool::is_usable);
        let pool = spare.unwrap_or_else(|| self.new_pool(&origin, REUSE_MAX));
        let lease = self.spares.lease(origin, pool.clone());

        let request = request.map(|body| lease.hold_during(body));
        let response = pool.send(request).await?;
        Ok(response.map(|body| lease.hold_during(Body::new(body))))
    }

    /// The pool of a server. One that is no longer usable is forgotten.
    fn usable_pool(&self, origin: &Origin) -> Option<Pool> {
        let mut pools = self.pools.lock();
        let usable = pools.get(origin).filter(|pool| pool.is_usable()).cloned();
        if usable.is_none() {
            pools.remove(origin);
        }
        usable
    }

    /// Sends the request through this pool, or a new one.
    async fn exchange(
        &self,
        origin: &Origin,
        pool: Option<Pool>,
        request: Request,
    ) -> Result<Response, legacy::Error> {
        let pool = pool.unwrap_or_else(|| self.new_pool(origin, REUSE_MAX));
        let answer = pool.send(request).await;
        self.update_pool(origin, pool, answer)
    }

    /// Keeps the pool for later requests if there is an answer, and forgets it otherwise.
    fn update_pool(
        &self,
        origin: &Origin,
        pool: Pool,
        answer: Result<Response<Incoming>, legacy::Error>,
    ) -> Result<Response, legacy::Error> {
        let answer = answer.inspect_err(|_| drop(self.pools.lock().remove(origin)))?;
        let reuse = kept_by_server(&answer).map_or(REUSE_MAX, |kept| REUSE_MAX.min(kept / 2));
        let mut pools = self.pools.lock();
        let kept = pools.entry(origin.clone()).or_insert(pool);
        if kept.reuse != reuse {
            *kept = self.new_pool(origin, reuse);
        }
        Ok(answer.map(Body::new))
    }

    fn new_pool(&self, origin: &Origin, reuse: Duration) -> Pool {
        let mut builder = Client::builder(TokioExecutor::new());
        builder.pool_idle_timeout(reuse);
        if reuse.is_zero() {
            builder.pool_max_idle_per_host(0);
        }
        // `h2` derives from the connection's window how many small frames may be unread. The
        // stream's window bounds the bytes.
        #[cfg(feature = "http2")]
        builder
            .http2_only(origin.is_http2)
            .http2_max_header_list_size(RESPONSE_HEADER_BYTES_MAX)
            .http2_initial_stream_window_size(256 << 10)
            .http2_initial_connection_window_size(u32::MAX / 2);

        let unconfirmed_since = Arc::default();
        let client = builder.build(Connector {
            trust: self.trust.clone(),
            chosen: origin.chosen,
            is_http2: origin.is_http2,
            unconfirmed_since: Arc::clone(&unconfirmed_since),
        });
        Pool {
            client,
            reuse,
            unconfirmed_since,
            renewals: self.trust.renewals(),
        }
    }
}

/// The URL as the pool needs it. `HOST:PORT` stands for plain HTTP.
fn absolute(url: &Uri) -> io::Result<Uri> {
    host_and_port(url)?;
    let mut parts = url.clone().into_parts();
    parts.scheme.get_or_insert(Scheme::HTTP);
    parts
        .path_and_query
        .get_or_insert(PathAndQuery::from_static("/"));
    Uri::from_parts(parts).map_err(io::Error::other)
}

/// Whether an HTTP/2 server has declined a stream unseen (RFC 9113, section 8.7).
#[cfg(feature = "http2")]
fn is_unprocessed(error: &hyper::Error) -> bool {
    let cause = error
        .source()
        .and_then(|cause| cause.downcast_ref::<h2::Error>());
    cause.is_some_and(|cause| {
        let is_after_end = cause.is_go_away() && cause.reason() == Some(h2::Reason::NO_ERROR);
        cause.is_remote() && (is_after_end || cause.reason() == Some(h2::Reason::REFUSED_STREAM))
    })
}

/// The server's idle timeout, from the `Keep-Alive` header of this response.
fn kept_by_server<B>(answer: &axum::http::Response<B>) -> Option<Duration> {
    let told = answer.headers().get(KEEP_ALIVE);
    let told = told.and_then(|value| value.to_str().ok());
    let mut parameters = told.into_iter().flat_map(|told| told.split(','));
    let seconds = parameters.find_map(|one| one.trim().strip_prefix("timeout=")?.parse().ok());
    seconds.map(Duration::from_secs)
}

/// A copy of the request for a retry. `None` unless it changes nothing and has no body.
fn repetition(request: &Request) -> Option<Request> {
    let proxied = request.extensions().get::<Proxied>();
    let is_safe = proxied.map_or(request.method().is_safe(), |proxied| proxied.is_safe);
    if !is_safe || !request.body().is_end_stream() {
        return None;
    }
    let mut again = Request::new(Body::empty());
    *again.method_mut() = request.method().clone();
    *again.uri_mut() = request.uri().clone();
    *again.headers_mut() = request.headers().clone();
    Some(again)
}
