//! Opens the connections of the HTTP client: resolves the host, connects, and makes the TLS
//! handshake with the current certificates.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::http::uri::{Scheme, Uri};
use futures_util::future::{BoxFuture, FutureExt as _};
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::TokioIo;
use raft_core::id::ClusterId;
use raft_transport_stream::CredentialExpiry;
use raft_transport_stream::dns::Resolver;
use raft_transport_stream::tls::Credentials;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;
use tower_service::Service;

use super::socket::{self, Stream};
use super::trusted::WhileTrusted;

/// The timeout for a connection and its TLS handshake. It is short, so that a machine that is off
/// is noticed soon.
const CONNECT_WITHIN: Duration = Duration::from_secs(2);

/// The name of HTTP/2 in a TLS handshake.
pub(crate) const ALPN_HTTP2: &[u8] = b"h2";

#[derive(Clone, Debug)]
pub(crate) struct Connector {
    pub(crate) trust: Trust,
    /// The address to connect to. Without it, all addresses of the host are tried.
    pub(crate) chosen: Option<SocketAddr>,
    pub(crate) is_http2: bool,
    /// When the first connection was made to a cached address, because DNS did not answer. Clones
    /// share it.
    pub(crate) unconfirmed_since: Arc<OnceLock<Instant>>,
}

/// The certificates for HTTPS.
#[derive(Clone, Debug, Default)]
pub(crate) enum Trust {
    /// Only plain HTTP can be used.
    #[default]
    Nothing,
    /// The current certificates of a node of this cluster, or of an operator who has the secret.
    Current(Arc<Credentials>, Option<ClusterId>),
    Fixed(Arc<ClientConfig>),
}

impl Trust {
    /// A client with the cluster's secret uses TLS even for `http://`. Such a port accepts both,
    /// and only TLS proves the secret.
    pub(crate) fn uses_tls_for(&self, url: &Uri) -> bool {
        let has_secret = matches!(self, Self::Current(own, _) if own.has_secret());
        has_secret || url.scheme() == Some(&Scheme::HTTPS)
    }

    /// Tells when the connections that are made from now on have outdated certificates.
    pub(crate) fn renewals(&self) -> CredentialExpiry {
        match self {
            Self::Current(credentials, _) => credentials.renewals(),
            Self::Nothing | Self::Fixed(_) => CredentialExpiry::never(),
        }
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn Stream>>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move {
            let (host, port) = host_and_port(&url)?;
            let address = format!("{host}:{port}");

            let connected = timeout(CONNECT_WITHIN, connector.connect(&url, host, &address)).await;
            let error = match connected {
                Ok(Ok(stream)) => return Ok(TokioIo::new(stream)),
                Ok(Err(error)) => error,
                Err(elapsed) => elapsed.into(),
            };

            let text = Resolver::shared().explain(&address, &error);
            Err(io::Error::new(error.kind(), text))
        })
    }
}

impl Connector {
    async fn connect(&self, url: &Uri, host: &str, address: &str) -> io::Result<Box<dyn Stream>> {
        let config = match &self.trust {
            _ if !self.trust.uses_tls_for(url) => None,
            Trust::Nothing => {
                return Err(invalid(
                    "https needs the cluster's CA certificate (--ca or RAFT_CA), or its secret (--key or RAFT_TLS_SECRET)",
                ));
            }
            Trust::Current(credentials, cluster) => {
                Some(credentials.https_client_of(*cluster).into())
            }
            Trust::Fixed(config) => Some(Arc::clone(config)),
        };

        let stream = match self.chosen {
            Some(chosen) => TcpStream::connect(chosen).await?,
            None => {
                let reached = Resolver::shared()
                    .connect(address, TcpStream::connect)
                    .await?;
                if !reached.is_fresh {
                    self.unconfirmed_since.get_or_init(Instant::now);
                }
                reached.connection
            }
        };
        socket::prepare(&stream, socket::GONE_AFTER)?;
        let Some(mut config) = config else {
            return Ok(Box::new(stream));
        };

        if self.is_http2 {
            Arc::make_mut(&mut config).alpn_protocols = vec![ALPN_HTTP2.to_vec()];
        }
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let stream = match &self.trust {
            Trust::Current(credentials, _) => {
                let check_secret = credentials.check_of_secret(Arc::make_mut(&mut config));
                let connected = TlsConnector::from(config).connect(name, stream).await;
                let stream =
                    connected.map_err(|error| credentials.https_in_terms_of_secret(error))?;
                check_secret()?;
                stream
            }
            Trust::Fixed(_) | Trust::Nothing => {
                TlsConnector::from(config).connect(name, stream).await?
            }
        };

        let chain = stream.get_ref().1.peer_certificates();
        let distrusted = match &self.trust {
            Trust::Current(credentials, _) => {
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

fn invalid(text: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, text.to_owned())
}

/// The host of a URL, without the brackets of an IPv6 address, and the port.
///
/// # Errors
/// If the URL lacks either.
pub fn host_and_port(url: &Uri) -> io::Result<(&str, u16)> {
    let host = url.host();
    let host = host.ok_or_else(|| invalid("write http://HOST:PORT or https://HOST:PORT"))?;
    let standard = match url.scheme() == Some(&Scheme::HTTPS) {
        true => 443,
        false => 80,
    };
    let port = url.port_u16().unwrap_or(standard);
    Ok((host.trim_matches(['[', ']']), port))
}

impl Connection for Box<dyn Stream> {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}
