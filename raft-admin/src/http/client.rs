//! Sends requests to nodes.
//!
//! The client has its own connection pool, because that of `hyper_util::client::legacy` lacks two things:
//!
//! - It has one idle timeout for all servers, and ignores their `Keep-Alive` headers. A write could meet a connection
//!   that its server is closing, and its outcome would be unknown.
//! - It chooses a connection by scheme and authority alone. One host name may stand for several nodes, and a request
//!   with [`ConnectTo`] must reach one particular address.

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::header::HOST;
use axum::http::uri::{PathAndQuery, Uri};
use axum::http::{HeaderValue, uri::Scheme};
use axum::response::Response;
use futures_util::FutureExt as _;
use hyper::body::Body as _;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use raft_core::id::ClusterId;
use raft_transport_stream::tls::{Credentials, TlsError, https_client};
use raft_transport_stream::{CredentialExpiry, connect_to_any};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;

use super::server::KEEP_ALIVE;
use super::socket;
use super::trusted::WhileTrusted;

/// Sends HTTP requests. Connections stay open for later requests, also of its clones. It needs a Tokio runtime.
#[derive(Clone, Debug, Default)]
pub struct HttpClient {
    trust: Trust,
    idle: Arc<Mutex<Idle>>,
}

/// The open connections to each server. Some may still be receiving an answer.
type Idle = BTreeMap<Origin, Vec<Reusable>>;

/// A connection that was used before.
#[derive(Debug)]
struct Reusable {
    connection: SendRequest<Body>,
    /// Soon after this, the server may close the connection.
    until: Instant,
}

/// The scheme, the host and the port of a server, and the chosen address of the host.
type Origin = (Option<String>, Option<String>, Option<SocketAddr>);

/// An extension of a request: the address to connect to, out of several that the host of the URL has.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConnectTo(pub(crate) SocketAddr);

/// The certificates for HTTPS.
#[derive(Clone, Debug, Default)]
enum Trust {
    /// Only plain HTTP can be used.
    #[default]
    Nothing,
    /// The present certificates of a node.
    Node(Arc<Credentials>, ClusterId),
    Fixed(Arc<ClientConfig>),
}

/// The reason why a request got no response.
#[derive(Debug, thiserror::Error)]
#[error("{url} {what}: {source}")]
pub struct RequestError {
    /// Whether the request was certainly not carried out. If not, it may have been.
    pub is_unsent: bool,
    url: String,
    what: &'static str,
    source: Box<dyn Error + Send + Sync>,
}

#[cfg(feature = "client")]
impl RequestError {
    /// Whether nothing accepts connections at the URL. Otherwise the URL or a certificate may be wrong.
    pub(crate) fn is_unreachable(&self) -> bool {
        use io::ErrorKind::{InvalidData, InvalidInput, UnexpectedEof};
        let error = self.source.downcast_ref::<io::Error>();
        error.is_some_and(|error| {
            !matches!(error.kind(), InvalidInput | InvalidData | UnexpectedEof)
        })
    }
}

/// A request that has got no answer on a connection.
struct Unanswered {
    /// The request, if nothing of it was sent.
    unsent: Option<Request>,
    error: hyper::Error,
}

/// The time for a connection and its TLS handshake. A machine that is off is noticed soon.
const CONNECT_WITHIN: Duration = Duration::from_secs(2);
/// How long a server keeps an idle connection if it does not tell.
const KEPT_BY_DEFAULT: Duration = Duration::from_secs(20);

impl HttpClient {
    /// A client for plain HTTP.
    pub fn new() -> Self {
        Self::default()
    }

    /// A client that also uses HTTPS, for requests of one node of a cluster to another. It authenticates with the
    /// node's certificate.
    pub fn of_node(credentials: Arc<Credentials>, cluster: ClusterId) -> Self {
        Self {
            trust: Trust::Node(credentials, cluster),
            idle: Arc::default(),
        }
    }

    /// A client that also uses HTTPS, for people and programs outside of the cluster. `own` are the files with
    /// its certificate and its key, if it has any. Revocation lists in the file `authorities` apply.
    ///
    /// # Errors
    /// [`TlsError`], which names the file that cannot be used.
    pub fn trusting(authorities: &Path, own: Option<(&Path, &Path)>) -> Result<Self, TlsError> {
        let config = https_client(authorities, own)?;
        Ok(Self {
            trust: Trust::Fixed(Arc::new(config)),
            idle: Arc::default(),
        })
    }

    /// Sends a request with an absolute URL. Returns the response when its headers have arrived; its body
    /// follows.
    ///
    /// A server may close an idle connection at the moment when the next request arrives there. Then nobody knows
    /// whether the request was carried out. To avoid this, a connection is not used again after half the time for
    /// which its server keeps it. Requests that change nothing, such as `GET`, are repeated on another connection.
    ///
    /// # Errors
    /// [`RequestError`] if there is no response.
    pub async fn send(&self, request: Request) -> Result<Response, RequestError> {
        let url = request.uri().clone();
        let chosen = request.extensions().get::<ConnectTo>();
        let chosen = chosen.map(|ConnectTo(address)| *address);
        let origin = origin(&url, chosen);
        let failed = |is_unsent, what, source| RequestError {
            is_unsent,
            url: url.to_string(),
            what,
            source,
        };
        let mut request = relative(request);
        while let Some(open) = self.take_idle(&origin) {
            let repetition = repetition(&request);
            match self.exchange(&origin, open, request).await {
                Ok(answer) => return Ok(answer),
                Err(Unanswered { unsent, error }) => match unsent.or(repetition) {
                    Some(again) => request = again,
                    None => return Err(failed(false, "has not answered", error.into())),
                },
            }
        }
        let connected = timeout(CONNECT_WITHIN, self.connect(&url, chosen)).await;
        let connected = connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        let stream = connected.map_err(|error| failed(true, "cannot be reached", error.into()))?;
        let (open, connection) = http1::handshake(TokioIo::new(stream))
            .await
            .map_err(|error| failed(true, "cannot be reached", error.into()))?;
        // Ends when it is no longer used. The error is that of the request or of the body.
        tokio::spawn(connection.with_upgrades());
        let answer = self.exchange(&origin, open, request).await;
        answer.map_err(|Unanswered { unsent, error }| {
            failed(unsent.is_some(), "has not answered", error.into())
        })
    }

    /// Sends the request on this connection, and keeps the connection for later requests if there is an answer.
    async fn exchange(
        &self,
        origin: &Origin,
        mut open: SendRequest<Body>,
        request: Request,
    ) -> Result<Response, Unanswered> {
        match open.try_send_request(request).await {
            Ok(answer) => {
                self.keep(origin, open, kept_by_server(&answer) / 2);
                Ok(answer.map(Body::new))
            }
            Err(mut error) => Err(Unanswered {
                unsent: error.take_message(),
                error: error.into_error(),
            }),
        }
    }

    /// An open connection that is not in use.
    fn take_idle(&self, origin: &Origin) -> Option<SendRequest<Body>> {
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let open = idle.get_mut(origin)?;
        let now = Instant::now();
        open.retain(|idle| !idle.connection.is_closed() && now < idle.until);
        let ready = open.iter().position(|idle| idle.connection.is_ready())?;
        Some(open.swap_remove(ready).connection)
    }

    /// Keeps a connection for later requests.
    fn keep(&self, origin: &Origin, connection: SendRequest<Body>, time: Duration) {
        let until = Instant::now() + time;
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let open = idle.entry(origin.clone()).or_default();
        open.push(Reusable { connection, until });
    }

    async fn connect(&self, url: &Uri, chosen: Option<SocketAddr>) -> io::Result<Box<dyn Stream>> {
        let (host, port) = host_and_port(url)?;
        let is_secure = url.scheme() == Some(&Scheme::HTTPS);
        let config = match &self.trust {
            _ if !is_secure => None,
            Trust::Nothing => {
                return Err(invalid(
                    "https needs the cluster's CA certificate (--ca or RAFT_CA)",
                ));
            }
            Trust::Node(credentials, cluster) => Some(credentials.https_client(*cluster).into()),
            Trust::Fixed(config) => Some(Arc::clone(config)),
        };
        let stream = match chosen {
            Some(address) => TcpStream::connect(address).await?,
            None => connect_to_any(lookup_host((host, port)).await?, TcpStream::connect).await?,
        };
        socket::prepare(&stream)?;
        let Some(config) = config else {
            return Ok(Box::new(stream));
        };
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let stream = TlsConnector::from(config).connect(name, stream).await?;
        let chain = stream.get_ref().1.peer_certificates();
        let distrusted = match &self.trust {
            Trust::Node(credentials, _) => {
                let chain = chain.unwrap_or_default().to_vec();
                Arc::clone(credentials).server_distrusted(chain).boxed()
            }
            Trust::Fixed(_) | Trust::Nothing => CredentialExpiry::never()
                .until_expiry_of(chain)
                .due()
                .boxed(),
        };
        Ok(Box::new(WhileTrusted::new(stream, distrusted)))
    }
}

fn origin(url: &Uri, chosen: Option<SocketAddr>) -> Origin {
    let authority = url.authority().map(ToString::to_string);
    (url.scheme_str().map(str::to_owned), authority, chosen)
}

fn invalid(text: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, text.to_owned())
}

/// The host of a URL, without the brackets of an IPv6 address, and the port.
pub(crate) fn host_and_port(url: &Uri) -> io::Result<(&str, u16)> {
    let host = url.host();
    let host = host.ok_or_else(|| invalid("write http://HOST:PORT or https://HOST:PORT"))?;
    let standard = match url.scheme() == Some(&Scheme::HTTPS) {
        true => 443,
        false => 80,
    };
    let port = url.port_u16().unwrap_or(standard);
    Ok((host.trim_matches(['[', ']']), port))
}

/// How long the server keeps the connection of this answer when it is idle.
fn kept_by_server<B>(answer: &axum::http::Response<B>) -> Duration {
    let told = answer.headers().get(KEEP_ALIVE);
    let told = told.and_then(|value| value.to_str().ok());
    let mut parameters = told.into_iter().flat_map(|told| told.split(','));
    let seconds = parameters.find_map(|one| one.trim().strip_prefix("timeout=")?.parse().ok());
    seconds.map_or(KEPT_BY_DEFAULT, |seconds: u32| {
        Duration::from_secs(seconds.into())
    })
}

/// The same request, if it may be carried out twice and has no body.
fn repetition(request: &Request) -> Option<Request> {
    if !request.method().is_safe() || !request.body().is_end_stream() {
        return None;
    }
    let mut again = Request::new(Body::empty());
    *again.method_mut() = request.method().clone();
    *again.uri_mut() = request.uri().clone();
    *again.headers_mut() = request.headers().clone();
    Some(again)
}

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// The request as HTTP/1.1 sends it: the path in the first line, and the host in a header.
fn relative(mut request: Request) -> Request {
    let url = request.uri().clone();
    let host = url
        .authority()
        .map(|authority| HeaderValue::from_str(authority.as_str()));
    if let Some(Ok(host)) = host {
        request.headers_mut().insert(HOST, host);
    }
    let path = url.path_and_query().cloned();
    *request.uri_mut() = path.unwrap_or(PathAndQuery::from_static("/")).into();
    request
}
