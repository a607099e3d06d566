//! Serves an HTTP/1.1 connection with hyper. Each request passes admission control, and the
//! connection closes when it is idle and its slot is needed, or when the server stops.

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::header::CONNECTION;
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::Response;
use futures_util::FutureExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::task::JoinSet;

use super::activity::Activity;
use super::body::respond;
use super::caller::Caller;
use super::capacity::{ConnectionSlot, Full};
use super::server_state::{Client, ServerState};
use super::socket::{Socket, WriteLimit};
use super::unhandled;

impl ServerState {
    /// Serves the whole connection on the application's runtime, so that its requests need no
    /// change of thread.
    pub(crate) async fn serve_http1(
        self: Arc<Self>,
        stream: Box<dyn Socket>,
        client: Client,
        slot: ConnectionSlot,
    ) -> io::Result<()> {
        let elsewhere = self.has_port_runtime.then(|| self.application.clone());
        let served = Box::pin(async move {
            tokio::select! {
                biased;
                never = slot.maintain() => match never {},
                ended = self.converse(stream, &client, &slot) => ended,
            }
        });

        match elsewhere {
            Some(application) => {
                // Unlike a handle, it aborts the task when it is dropped.
                let mut task = JoinSet::new();
                task.spawn_on(served, &application);
                task.join_next().await.unwrap_or(Ok(Ok(())))?
            }
            None => served.await,
        }
    }

    /// Serves the requests of a connection, one after the other.
    pub(crate) async fn converse(
        self: &Arc<Self>,
        stream: Box<dyn Socket>,
        client: &Client,
        slot: &ConnectionSlot,
    ) -> io::Result<()> {
        let limits = self.limits.borrow().clone();
        let stream = WriteLimit::new(stream, limits.unread_timeout.0);
        let reusable = reusable_for(limits.idle_timeout.0);

        let activity = Arc::new(Activity::default());
        let service = service_fn(|mut request: Request<Incoming>| {
            let running = activity.begin_request();
            self.describe(&mut request, client);

            // If the client has left already, hyper never polls the future.
            let unanswered = slot.begin_request();
            let answered = self.answer(request, client, slot, limits.idle_timeout.0);
            let reusable = reusable.clone();
            unanswered.answer(answered).map(|mut answer| {
                answer.headers_mut().insert(KEEP_ALIVE, reusable);
                Ok::<_, Infallible>(answer.map(|body| running.until_end_of(body)))
            })
        });

        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            // Hyper's own buffers are outside `buffer_bytes_max`, and grow to 400 KiB each by
            // default.
            .max_buf_size(128 << 10)
            .header_read_timeout(limits.idle_timeout.0)
            .serve_connection(TokioIo::new(stream), service)
            .with_upgrades();
        let mut connection = pin!(connection);

        // The first request of a new client may be on its way.
        tokio::select! {
            biased;
            ended = connection.as_mut() => return ended.map_err(io::Error::other),
            () = activity.first_request() => {}
            () = self.gives_up_on(slot) => return Ok(()),
        }

        tokio::select! {
            biased;
            ended = connection.as_mut() => return ended.map_err(io::Error::other),
            () = activity.must_make_room(slot) => {}
            () = self.stops() => {}
        }

        // Ends now if there is no request, otherwise after the answer.
        connection.as_mut().graceful_shutdown();
        let ended = self.overdue.run_until_cancelled(connection).await;
        ended.unwrap_or(Ok(())).map_err(io::Error::other)
    }

    async fn answer(
        &self,
        request: Request<Incoming>,
        client: &Client,
        slot: &ConnectionSlot,
        idle_timeout: Duration,
    ) -> Response {
        let admitted = if slot.is_regular() {
            Ok(())
        } else {
            Box::pin(slot.admit(Caller::of(&request))).await
        };
        let router = match admitted {
            Ok(()) if slot.sheds(&request) => Router::new().fallback(async || unhandled::busy()),
            Ok(()) => self.router.clone(),
            Err(Full) => Router::new().fallback(async || unhandled::full()),
        };

        let mut response = respond(router, request, self.budget.buffers(), idle_timeout).await;
        // Announce the close in the response. Otherwise the client's next request could race with
        // it.
        let must_close =
            || !slot.is_regular() || self.capacity.is_slot_wanted() || client.must_reconnect();
        if response.status() != StatusCode::SWITCHING_PROTOCOLS && must_close() {
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert(CONNECTION, close);
        }
        response
    }
}

/// The header by which a client learns how long it can use an idle connection again.
pub(crate) const KEEP_ALIVE: HeaderName = HeaderName::from_static("keep-alive");

fn reusable_for(idle_timeout: Duration) -> HeaderValue {
    let value = HeaderValue::try_from(format!("timeout={}", idle_timeout.as_secs()));
    value.unwrap_or(HeaderValue::from_static("timeout=0"))
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use axum::body::Body;
    use axum::routing::get;
    use futures_util::stream::once;
    use raft_transport_stream::CredentialExpiry;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
    use tokio::sync::watch;
    use tokio::time::{Instant, advance, sleep, timeout};

    use super::*;
    use crate::capacity::{Capacity, IDLE_MIN};
    use crate::server_state::ServerAddress;
    use crate::{HttpLimits, PeerRoute};

    /// The client of a server's only slot, which has just got a response.
    async fn connect() -> (DuplexStream, Arc<Capacity>) {
        let limits = HttpLimits {
            connections_max: 1,
            ..HttpLimits::default()
        };
        let slow_body = async || {
            let last = sleep(10 * IDLE_MIN).map(|()| Ok::<_, Infallible>("last"));
            Body::from_stream(once(last))
        };
        let router = Router::new()
            .route("/", get(async || ()))
            .route("/slow-body", get(slow_body));
        let limits = watch::channel(limits).1;
        let server = ServerState::new(router, PeerRoute::default(), None, limits, false);
        let capacity = Arc::clone(&server.capacity);

        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let client = Client {
            address,
            connected_to: ServerAddress(address),
            certificate: None,
            renewals: CredentialExpiry::never(),
        };
        let (mut stream, accepted) = duplex(4096);
        tokio::spawn(server.serve_http1(Box::new(accepted), client, capacity.enter()));

        // Only the time of the last request counts, and not the age of the connection.
        assert!(!response_closes(&mut stream, "/").await);
        advance(2 * IDLE_MIN).await;
        assert!(!response_closes(&mut stream, "/").await);
        (stream, capacity)
    }

    /// Adds connections until a slot is wanted.
    fn crowd(capacity: &Arc<Capacity>) -> Vec<ConnectionSlot> {
        let mut others = Vec::new();
        while !capacity.is_slot_wanted() {
            others.push(capacity.enter());
        }
        others
    }

    /// Sends a request, which must succeed.
    async fn response_closes(stream: &mut DuplexStream, path: &str) -> bool {
        let request = format!("GET {path} HTTP/1.1\r\nhost: test\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();

        let mut response = String::new();
        while !response.ends_with("\r\n\r\n") {
            response.push(stream.read_u8().await.unwrap().into());
        }
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        response.contains("connection: close")
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_client_learns_from_a_response_that_it_loses_its_slot() {
        let (mut stream, capacity) = connect().await;
        let _others = crowd(&capacity);

        let closed = timeout(IDLE_MIN / 2, stream.read_u8()).await;
        assert!(closed.is_err(), "{closed:?}");
        assert!(response_closes(&mut stream, "/").await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_pauses_loses_its_slot_without_a_response() {
        let (mut stream, capacity) = connect().await;
        let answered_at = Instant::now();
        let _others = crowd(&capacity);

        assert_eq!(stream.read(&mut [0]).await.unwrap(), 0);
        assert_eq!(answered_at.elapsed(), IDLE_MIN);
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_is_idle_only_from_the_end_of_its_response() {
        let (mut stream, capacity) = connect().await;
        let asked_at = Instant::now();
        assert!(!response_closes(&mut stream, "/slow-body").await);
        let _others = crowd(&capacity);

        let mut body = String::new();
        stream.read_to_string(&mut body).await.unwrap();
        assert!(body.contains("last"), "{body}");
        assert_eq!(asked_at.elapsed(), 11 * IDLE_MIN);
    }
}
