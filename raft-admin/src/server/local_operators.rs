//! The two cases in which the [local token](raft_http::internal::LocalToken) needs help from the
//! admin API.
//!
//! Without access rules, a local client proves with that token that it runs as the node's user.
//! `HttpServer` offers the token by itself, but in a program's own server this module must. It also
//! admits local nodes of 0.1.8, which send no token.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::OnceLock;

use axum::extract::{ConnectInfo, Request};
use axum::http::Uri;
use axum::http::header::AUTHORIZATION;
use raft_http::access::is_local;
use tokio::sync::OnceCell;
use tokio::task::JoinSet;

use super::urls::Urls;
use crate::erased::boxed;
use crate::http::{
    ClientCertificate, HttpClient, KnownLocalOperator, ServerAddress, TokenOffer,
    is_from_older_node,
};

#[derive(Default)]
pub(super) struct LocalOperators {
    /// The tasks that offer the token for a server that is not an `HttpServer`.
    offer_for_ipv4: OnceCell<JoinSet<Infallible>>,
    offer_for_ipv6: OnceCell<JoinSet<Infallible>>,
    /// A client without credentials, unlike that of the endpoint.
    plain_client: OnceLock<HttpClient>,
}

impl LocalOperators {
    /// Runs before the permission of a request to node `own` is checked.
    pub(super) async fn prepare(&self, request: Request, own: u64, urls: &Urls) -> Request {
        if let Some(client) = local_client(&request)
            && request.extensions().get::<ServerAddress>().is_none()
        {
            let own_url = urls.url(own).and_then(|url| url.parse().ok());
            self.offer_token(client, own_url).await;
        }
        request
    }

    /// Admits a request from a local node of 0.1.8 during the rolling upgrade. Such a node sends no
    /// token, but the operating system knows which process has opened a connection.
    ///
    /// This is slow, so use it only for a request that would otherwise be rejected.
    pub(super) async fn admit_older_node(
        &self,
        mut request: Request,
        own: u64,
        urls: &Urls,
    ) -> Request {
        let has_credentials = request.headers().contains_key(AUTHORIZATION)
            || request.extensions().get::<ClientCertificate>().is_some();
        let Some(client) = local_client(&request).filter(|_| !has_credentials) else {
            return request;
        };
        let server = request.extensions().get::<ServerAddress>();
        let server = server.copied().map(SocketAddr::from);

        let peers = urls.nodes().into_iter().filter(|node| *node != own);
        let mut peers: Vec<String> = peers.filter_map(|node| urls.url(node)).collect();
        peers.extend_from_slice(&urls.others);
        peers.sort_unstable();
        peers.dedup();

        let plain = self.plain_client.get_or_init(HttpClient::new);
        if is_from_older_node(plain, client, server, &peers).await {
            request
                .extensions_mut()
                .insert(KnownLocalOperator::default());
        }
        request
    }

    /// Starts offering the token. That must wait for a request, because only a connection shows
    /// where the server listens. The delay is harmless: `raftctl` reads before it changes anything,
    /// and nodes retry.
    async fn offer_token(&self, client: SocketAddr, own_url: Option<Uri>) {
        let offer = match client.ip().to_canonical().is_ipv4() {
            true => &self.offer_for_ipv4,
            false => &self.offer_for_ipv6,
        };
        let start = || async move {
            let found = TokenOffer::of_other_server(client, own_url).await;
            let mut task = JoinSet::new();
            task.spawn(boxed(found.ok_or(())?.serve()));
            Ok::<_, ()>(task)
        };

        // After a failure, the next request tries again.
        let _ = offer.get_or_try_init(start).await;
    }
}

fn local_client(request: &Request) -> Option<SocketAddr> {
    let &ConnectInfo(client) = request.extensions().get::<ConnectInfo<SocketAddr>>()?;
    is_local(request).then_some(client)
}
