//! Handles [`AsLocalOperator`](crate::AsLocalOperator): fetches the server's [local
//! token](crate::local), and adds it to the request.

use std::net::SocketAddr;

use axum::extract::Request;
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use futures_util::future::BoxFuture;
use tokio::net::TcpStream;

use super::{ConnectTo, HttpClient, RequestError};
use crate::connector::host_and_port;
use crate::local::{LocalToken, loopback_addresses};

impl HttpClient {
    /// The token is fetched for each request, so that none outlasts its server. Boxed, because this
    /// calls [`Self::send`] again.
    pub(super) fn send_as_local_operator(
        &self,
        mut request: Request,
    ) -> BoxFuture<'_, Result<Response, RequestError>> {
        Box::pin(async move {
            let url = request.uri().clone();
            if self.trust.uses_tls_for(&url) {
                return self.send(request).await;
            }

            let mut addresses = loopback_addresses(&url).await;
            if let Some(ConnectTo(chosen)) = request.extensions().get() {
                addresses.retain(|address| address == chosen);
            }
            let token = LocalToken::of_first(&addresses).await;
            if let Some(token) = &token {
                add(token, &mut request);
            }

            let response = self.send(request).await?;
            if response.status() == StatusCode::UNAUTHORIZED
                && has_started_or_stopped(&addresses, token.as_ref()).await
            {
                let cause = "the server has just started or stopped: try again";
                return Err(RequestError::unreached(&url, cause.into()));
            }
            Ok(response)
        })
    }
}

fn add(token: &LocalToken, request: &mut Request) {
    let Ok(mut value) = HeaderValue::try_from(format!("Bearer {}", token.as_str())) else {
        return;
    };
    value.set_sensitive(true);
    // The server's rule decides which of two tokens counts.
    request.headers_mut().append(AUTHORIZATION, value);

    // Connect only to the address that the token belongs to. Anybody may listen at a different
    // address of the same name.
    let host = host_and_port(request.uri()).map(|(host, _)| host.parse());
    if !host.is_ok_and(|ip| ip == Ok(token.address.ip())) {
        request.extensions_mut().insert(ConnectTo(token.address));
    }
}

/// Whether the server has started or stopped since the token was fetched. A rejection then says
/// nothing about this client's permission.
async fn has_started_or_stopped(addresses: &[SocketAddr], sent: Option<&LocalToken>) -> bool {
    if addresses.is_empty() {
        return false;
    }
    match LocalToken::of_first(addresses).await {
        Some(current) => Some(&current) != sent,
        None => TcpStream::connect(addresses).await.is_err(),
    }
}
