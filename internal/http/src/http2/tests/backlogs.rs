//! A connection that waits for its turn to be read. It has no socket, so the paused clock advances
//! only when all is quiet.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use futures_util::FutureExt as _;
use hyper::client::conn::http2::handshake;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::sleep;

use super::{Client, HOUR, frames};
use crate::capacity::ConnectionSlot;
use crate::server_state::ServerState;
use crate::{HttpLimits, PeerRoute};

const LONG_WAIT: Duration = Duration::from_secs(30);

struct Behind {
    client: Client,
    server: Arc<ServerState>,
    /// Stands for the turn of a different connection.
    turn: Option<OwnedSemaphorePermit>,
    /// The connections that wait for the only slot.
    crowd: Vec<ConnectionSlot>,
}

impl Behind {
    /// The connection has had a rejection, and has no request in progress.
    async fn start() -> Self {
        let limits = HttpLimits {
            connections_max: 1,
            idle_timeout: HOUR,
            ..HttpLimits::default()
        };
        let routes = Router::new().fallback(async || sleep(Duration::from_millis(10)).await);
        let limits = watch::channel(limits).1;
        let server = ServerState::new(routes, PeerRoute::default(), None, limits, false);

        let mut behind = Self {
            client: connect(&server).await,
            crowd: (0..16).map(|_| server.capacity.enter()).collect(),
            turn: None,
            server,
        };
        behind.take_turn().await;

        let served = behind.client.send("/", "text/plain");
        let rejected = behind.client.send("/", "text/plain");
        assert_eq!(served.await.status(), 200);
        assert_eq!(rejected.await.status(), 503);
        behind
    }

    /// The permit is fair, so a connection that waits for it has one turn first.
    async fn take_turn(&mut self) {
        self.turn = None;
        let permits = Arc::clone(&self.server.backlog_permits);
        self.turn = Some(permits.acquire_owned().await.unwrap());
    }
}

async fn connect(server: &Arc<ServerState>) -> Client {
    let (near, _served) = frames::connect(server, 1 << 20);
    let (requests, connection) = handshake(TokioExecutor::new(), TokioIo::new(near))
        .await
        .unwrap();
    Client {
        requests,
        connection: tokio::spawn(connection),
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_with_unread_requests_is_not_closed_as_idle() {
    let mut behind = Behind::start().await;
    let unread = behind.client.send("/healthz", "text/plain");

    sleep(LONG_WAIT).await;
    assert!(!behind.client.connection.is_finished());

    behind.turn = None;
    assert_eq!(unread.await.status(), 200);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_is_far_behind_gets_no_rejection_to_answer_until_it_has_caught_up() {
    let mut behind = Behind::start().await;
    let path = format!("/{}", "a".repeat(2_000));
    let mut send = |number| Box::pin(behind.client.send(&format!("{path}{number}"), "text/plain"));
    let mut backlog = Vec::from_iter((0..90).map(&mut send));
    sleep(LONG_WAIT).await;
    behind.crowd.clear();

    behind.take_turn().await;
    sleep(LONG_WAIT).await;
    assert!(backlog[0].as_mut().now_or_never().is_none());

    behind.turn = None;
    for response in backlog {
        assert_eq!(response.await.status(), 503);
    }
    assert_eq!(behind.client.get("/").await.status(), 200);
}
