//! The cases in which the [local token](raft_http::internal::LocalToken) needs the help of the admin API.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};

use axum::extract::{ConnectInfo, Request};
use axum::http::Uri;
use axum::http::header::AUTHORIZATION;
use raft_http::access::is_local;
use tokio::sync::OnceCell;
use tokio::task::JoinSet;

use super::urls::Urls;
use crate::erased::boxed;
use crate::http::{
    ClientCertificate, KnownLocalOperator, ServerAddress, TokenOffer, is_from_process_at,
};

#[derive(Default)]
pub(super) struct LocalOperators {
    /// The tasks that offer the token for a server that is not an `HttpServer`.
    offer_for_ipv4: OnceCell<JoinSet<Infallible>>,
    offer_for_ipv6: OnceCell<JoinSet<Infallible>>,
    /// The nodes whose last announcement was that of a release up to 0.1.8.
    tokenless_peers: Mutex<BTreeSet<u64>>,
}

impl LocalOperators {
    pub(super) fn note_peer(&self, node: u64, sends_local_token: bool) {
        let mut peers = self.tokenless_peers();
        if sends_local_token {
            peers.remove(&node);
        } else {
            peers.insert(node);
        }
    }

    /// Runs before the permission of a request to node `own` is checked.
    pub(super) async fn prepare(&self, mut request: Request, own: u64, urls: &Urls) -> Request {
        let client = request.extensions().get::<ConnectInfo<SocketAddr>>();
        let Some(&ConnectInfo(client)) = client.filter(|_| is_local(&request)) else {
            return request;
        };
        let server = request.extensions().get::<ServerAddress>();
        let server = server.copied().map(SocketAddr::from);
        let url_of = |node: u64| urls.url(node)?.parse::<Uri>().ok();

        if server.is_none() {
            self.offer_token(client, url_of(own)).await;
        }

        // During a rolling upgrade, an older node proves nothing. But the system knows which process has opened a connection.
        let has_credentials = request.headers().contains_key(AUTHORIZATION)
            || request.extensions().get::<ClientCertificate>().is_some();
        let peers = self.tokenless_peers().clone();
        let peers: Vec<Uri> = peers.into_iter().filter_map(url_of).collect();
        if !has_credentials && is_from_process_at(client, server, &peers).await {
            request.extensions_mut().insert(KnownLocalOperator);
        }
        request
    }

    /// Only a connection shows where such a server listens. `raftctl` reads before it changes anything, and nodes retry.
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

    fn tokenless_peers(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        let peers = self.tokenless_peers.lock();
        peers.unwrap_or_else(PoisonError::into_inner)
    }
}
