//! The local token, by which a program proves that it runs on the server's machine, as the server's
//! user or as root.
//!
//! A loopback address cannot prove that, because every client of a local TCP proxy has one. So each
//! process makes a random token, and hands it out through a *channel*: a Unix socket, or elsewhere
//! a private file, named after the address of its HTTP port.
//!
//! A client sends the token only to the address that it was issued for, so nobody can trick it into
//! showing one server's token to a different server. It writes nothing into the channel, so a
//! program that takes the channel's name first learns nothing. The server then uses a spare name
//! with a random suffix.

mod addresses;
#[cfg(not(unix))]
mod private_file;
mod tcp_table;
#[cfg(test)]
mod tests;
#[cfg(unix)]
mod unix_socket;

use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::LazyLock;

use axum::http::Uri;
use futures_util::future::join_all;
use socket2::SockRef;
use tokio::net::TcpListener;
use tokio::task::spawn_blocking;

use self::addresses::{canonical, listeners_for};
use self::channel::Channel;
#[cfg(not(unix))]
use self::private_file as channel;
#[cfg(unix)]
use self::unix_socket as channel;

pub(crate) use self::addresses::loopback_addresses;

/// A request extension for an [`HttpClient`](crate::HttpClient). It makes the client prove that
/// this program runs on the server's machine, as the server's user or as root.
/// [`Access::Loopback`](crate::access::Access::Loopback) then grants the operate permission.
///
/// It has no effect on a request over TLS, or to an address that is not a loopback address. Never
/// add it to a request that you pass on for a client whose permission you have not checked.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct AsLocalOperator;

/// An extension of a received request: its sender has no local token, and is known to be entitled
/// to one.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct KnownLocalOperator;

/// The local token of one server.
#[derive(PartialEq, Eq)]
pub struct LocalToken {
    /// The only address to which it may be sent.
    pub(crate) address: SocketAddr,
    text: String,
}

/// The channels through which this process hands out its token for one HTTP port.
#[derive(Debug, Default)]
pub struct TokenOffer {
    channels: Vec<(SocketAddr, io::Result<Channel>)>,
}

/// `None` if the system has no random numbers.
static OWN_TOKEN: LazyLock<Option<String>> = LazyLock::new(|| {
    let mut halves = [[0; 16]; 2];
    getrandom::fill(halves.as_flattened_mut()).ok()?;

    let [first, second] = halves.map(u128::from_le_bytes);
    Some(format!("{first:032x}{second:032x}"))
});

pub(crate) fn own_token() -> Option<&'static str> {
    OWN_TOKEN.as_deref()
}

impl LocalToken {
    /// Asks the server at this URL. `None` unless it listens there itself, on this machine, and
    /// this is its user or root.
    pub async fn of_url(url: &Uri) -> Option<Self> {
        Self::of_first(&loopback_addresses(url).await).await
    }

    /// Asks the first server that has a token for this user.
    pub(crate) async fn of_first(addresses: &[SocketAddr]) -> Option<Self> {
        for &address in addresses {
            if let Some(text) = ask(address).await {
                return Some(Self { address, text });
            }
        }
        None
    }

    /// The bearer token.
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

impl std::fmt::Debug for LocalToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LocalToken(..)")
    }
}

/// The token of the server that takes the connections to this address.
async fn ask(address: SocketAddr) -> Option<String> {
    let answer = channel::read(address).await?;
    let (listener, token) = answer.split_once(' ')?;

    // Where a channel is a file, a link could lead to that of a different server.
    let is_of_address = listeners_for(address).contains(&listener.parse().ok()?);
    let is_token = !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_hexdigit());
    (is_of_address && is_token).then(|| token.to_owned())
}

impl TokenOffer {
    pub(crate) fn of_listener(listener: &TcpListener) -> Self {
        let Ok(address) = listener.local_addr() else {
            return Self::default();
        };

        let takes_ipv4_too = address.ip() == Ipv6Addr::UNSPECIFIED
            && SockRef::from(listener).only_v6().is_ok_and(|only| !only);
        let of_ipv4 = takes_ipv4_too.then(|| (Ipv4Addr::UNSPECIFIED, address.port()).into());
        Self::at([canonical(address)].into_iter().chain(of_ipv4))
    }

    /// The offer for a server other than [`HttpServer`](crate::HttpServer), which reveals only the
    /// address of a `client`. On Linux the kernel knows which port has accepted this client.
    /// Elsewhere, the server's own `url` is used.
    pub async fn of_other_server(client: SocketAddr, url: Option<Uri>) -> Option<Self> {
        let found = spawn_blocking(move || tcp_table::own_listener_of(canonical(client))).await;
        let listener = match found.ok()? {
            Ok(listener) => listener?,
            Err(_) => *loopback_addresses(&url?).await.first()?,
        };
        Some(Self::at([listener]))
    }

    /// Opens the channels at once, so that a client who finds the port open finds them too.
    fn at(listeners: impl IntoIterator<Item = SocketAddr>) -> Self {
        let channels = listeners
            .into_iter()
            .filter(|listener| listener.ip().is_loopback() || listener.ip().is_unspecified())
            .map(|listener| (listener, Channel::open(listener)))
            .collect();
        Self { channels }
    }

    /// Hands out the token until the future is dropped. Drop it when the port closes, because
    /// anybody may listen there next.
    pub async fn serve(self) -> Infallible {
        if let Some(token) = own_token() {
            let channels = self.channels.into_iter();
            join_all(channels.map(|(listener, channel)| serve(listener, channel, token))).await;
        }
        pending().await
    }
}

async fn serve(listener: SocketAddr, opened: io::Result<Channel>, token: &str) {
    let error = match opened {
        Ok(channel) => channel.serve(&format!("{listener} {token}")).await,
        Err(error) => error,
    };
    tracing::warn!(
        %error,
        "cannot offer the local token of {listener}; raftctl and the other nodes need the cluster's secret, or https = true"
    );
}

/// Whether the connection from `client` to `server` belongs to a process of this user that listens
/// at one of these URLs. Always false outside Linux.
pub(crate) async fn is_from_process_at(
    client: SocketAddr,
    server: Option<SocketAddr>,
    urls: &[Uri],
) -> bool {
    let listeners = join_all(urls.iter().map(loopback_addresses)).await.concat();
    if listeners.is_empty() {
        return false;
    }

    let (client, server) = (canonical(client), server.map(canonical));
    let found = spawn_blocking(move || tcp_table::is_from_process_at(client, server, &listeners));
    matches!(found.await, Ok(Ok(true)))
}
