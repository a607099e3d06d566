//! A light client of HTTP/1.1, because the clients share the cores with the servers.

use std::net::SocketAddr;

use axum::body::{Body, to_bytes};
use bytes::Bytes;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{HOST, HeaderValue};
use hyper::http::request::Builder;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use raft_admin::failure::{Failure, OrFail};
use tokio::net::TcpStream;

use super::servers::in_time;

/// A connection, which carries one request at a time.
pub(crate) struct Connection(SendRequest<Body>);

const RESPONSE_BYTES_MAX: usize = 16 << 20;

impl Connection {
    pub(crate) async fn open(address: SocketAddr) -> Result<Self, Failure> {
        let opened = handshake(TokioIo::new(connect(address).await?)).await;
        let (sender, connection) =
            opened.or_fail(|| format!("cannot speak HTTP with {address}"))?;
        tokio::spawn(connection);
        Ok(Self(sender))
    }

    /// Whether the server has closed the connection.
    pub(crate) fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    /// Sends a request, and reads the whole response.
    pub(crate) async fn send(
        &mut self,
        method: &str,
        path: &str,
        body: String,
    ) -> Result<Response<Bytes>, Failure> {
        let failed = || format!("{method} {path} failed");
        let request = Request::builder().method(method).uri(path);
        self.exchange(request, body, failed).await
    }

    /// As [`Connection::send`], for a request with headers. `failed` begins the message of an error.
    pub(crate) async fn exchange(
        &mut self,
        request: Builder,
        body: String,
        failed: impl Fn() -> String + Copy,
    ) -> Result<Response<Bytes>, Failure> {
        let request = request.header(HOST, HeaderValue::from_static("127.0.0.1"));
        let request = request.body(Body::from(body)).or_fail(failed)?;
        let exchange = async {
            self.0.ready().await.or_fail(failed)?;
            let response = self.0.send_request(request).await.or_fail(failed)?;
            let (head, body) = response.into_parts();
            let body = to_bytes(Body::new(body), RESPONSE_BYTES_MAX).await;
            Ok(Response::from_parts(head, body.or_fail(failed)?))
        };
        in_time(exchange).await
    }
}

pub(crate) async fn connect(address: SocketAddr) -> Result<TcpStream, Failure> {
    let cannot = || format!("cannot connect to {address}");
    let stream = TcpStream::connect(address).await.or_fail(cannot)?;
    stream.set_nodelay(true).or_fail(cannot)?;
    Ok(stream)
}

/// Makes one request on a connection of its own.
pub(crate) async fn get(address: SocketAddr, path: &str) -> Result<Response<Bytes>, Failure> {
    let mut connection = Connection::open(address).await?;
    connection.send("GET", path, String::new()).await
}

/// The value of a whole-numbered metric on a page for Prometheus.
pub(crate) fn metric(page: &[u8], name: &str) -> Result<u64, Failure> {
    let page = String::from_utf8_lossy(page);
    let line = page
        .lines()
        .find(|line| line.split(['{', ' ']).next() == Some(name));
    let value = line.and_then(|line| line.rsplit(' ').next()?.parse().ok());
    value.ok_or_else(|| Failure::new(format!("the server does not report the metric {name}")))
}
