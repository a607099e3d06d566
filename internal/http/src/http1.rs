//! Serves a connection that speaks HTTP/1.1.

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::header::{CONNECTION, UPGRADE};
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::Response;
use futures_util::FutureExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::body::respond;
use super::capacity::{self, Caller, Capacity, Closing, FIRST_REQUEST_WITHIN, Full, Place};
use super::shared::{Client, Shared};
use super::socket::{Stream, WriteLimit};

/// The request state of one connection.
struct Activity {
    has_asked: Notify,
    last: Mutex<LastRequest>,
}

struct LastRequest {
    asked_at: Instant,
    is_running: bool,
    asks_for_upgrade: bool,
}

impl Activity {
    fn new() -> Self {
        let last = LastRequest {
            asked_at: Instant::now(),
            is_running: false,
            asks_for_upgrade: false,
        };
        Self {
            has_asked: Notify::new(),
            last: Mutex::new(last),
        }
    }

    fn note_request(&self, request: &Request<Incoming>) {
        *self.last.lock() = LastRequest {
            asked_at: Instant::now(),
            is_running: true,
            asks_for_upgrade: request.headers().contains_key(UPGRADE),
        };
        self.has_asked.notify_one();
    }

    fn note_response(&self) {
        let mut last = self.last.lock();
        last.is_running = false;
        last.asks_for_upgrade = false;
    }

    /// Waits until the connection must take no further request, because others need its place.
    async fn must_make_room(&self, capacity: &Capacity) {
        loop {
            // Until then, requests must not pay for this loop.
            capacity.crowded().await;

            let asked_at = self.last.lock().asked_at;
            let can_announce = capacity
                .place_wanted()
                .map(|()| self.last.lock().is_running);
            tokio::select! {
                biased;
                true = can_announce => break,
                () = capacity.needs_room(Instant::now(), Closing::Silent { asked_at }) => break,
                () = self.has_asked.notified() => {}
            }
        }

        // A shutdown would replace `Connection: upgrade` in the response.
        while self.last.lock().asks_for_upgrade {
            sleep(FIRST_REQUEST_WITHIN).await;
        }
    }
}

impl Shared {
    /// Serves the whole connection on the application's runtime, so that its requests need no change of thread.
    pub(crate) async fn serve_http1(
        self: Arc<Self>,
        stream: Box<dyn Stream>,
        client: Client,
        place: Place,
    ) -> io::Result<()> {
        let elsewhere = self.has_port_runtime.then(|| self.application.clone());
        let served = Box::pin(async move {
            tokio::select! {
                biased;
                never = place.move_up() => match never {},
                ended = self.converse(stream, &client, &place) => ended,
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
        stream: Box<dyn Stream>,
        client: &Client,
        place: &Place,
    ) -> io::Result<()> {
        let limits = self.limits.borrow().clone();
        let stream = WriteLimit::new(stream, limits.unread_timeout.0);
        let reusable = reusable_for(limits.idle_timeout.0);

        let activity = Activity::new();
        let service = service_fn(|mut request: Request<Incoming>| {
            activity.note_request(&request);
            self.describe(&mut request, client);

            // If the client has left already, hyper never polls the future.
            let unanswered = place.begin_request();
            let answered = self.answer(request, client, place, limits.idle_timeout.0);
            let reusable = reusable.clone();
            unanswered.answer(answered).map(|mut answer| {
                activity.note_response();
                answer.headers_mut().insert(KEEP_ALIVE, reusable);
                Ok::<_, Infallible>(answer)
            })
        });

        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            // Hyper's own buffers are outside `buffer_bytes_max`, and grow to 400 KiB each by default.
            .max_buf_size(128 << 10)
            .header_read_timeout(limits.idle_timeout.0)
            .serve_connection(TokioIo::new(stream), service)
            .with_upgrades();
        let mut connection = pin!(connection);

        // The first request of a new client may be on its way.
        tokio::select! {
            biased;
            ended = connection.as_mut() => return ended.map_err(io::Error::other),
            () = activity.has_asked.notified() => {}
            () = self.gives_up_on(place) => return Ok(()),
        }

        tokio::select! {
            biased;
            ended = connection.as_mut() => return ended.map_err(io::Error::other),
            () = activity.must_make_room(&self.capacity) => {}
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
        place: &Place,
        idle_timeout: Duration,
    ) -> Response {
        let admitted = if place.is_regular() {
            Ok(())
        } else {
            Box::pin(place.admit(Caller::of(&request))).await
        };
        let router = match admitted {
            Ok(()) if place.sheds(&request) => Router::new().fallback(async || capacity::busy()),
            Ok(()) => self.router.clone(),
            Err(Full) => Router::new().fallback(async || capacity::full()),
        };

        let mut response = respond(router, request, self.budget.buffers(), idle_timeout).await;
        // Without notice, the client's next request could cross the closing of the connection.
        let must_close =
            || !place.is_regular() || self.capacity.reclaims_place() || client.must_reconnect();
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

    use axum::routing::get;
    use raft_transport_stream::CredentialExpiry;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
    use tokio::sync::watch;
    use tokio::time::{advance, timeout};

    use super::*;
    use crate::capacity::ROOM_WITHIN;
    use crate::shared::ServerAddress;
    use crate::{HttpLimits, PeerRoute};

    /// The client of a server's only place, which has just got a response.
    async fn connect() -> (DuplexStream, Arc<Capacity>) {
        let limits = HttpLimits {
            connections_max: 1,
            ..HttpLimits::default()
        };
        let router = Router::new()
            .route("/", get(async || ()))
            .route("/slow", get(|| sleep(ROOM_WITHIN / 2)));
        let limits = watch::channel(limits).1;
        let server = Shared::new(router, PeerRoute::default(), None, limits, false);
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
        advance(FIRST_REQUEST_WITHIN).await;
        assert!(!response_closes(&mut stream, "/").await);
        (stream, capacity)
    }

    /// Adds connections until a place is wanted.
    fn crowd(capacity: &Arc<Capacity>) -> Vec<Place> {
        let mut others = Vec::new();
        while !capacity.is_place_wanted() {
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
    async fn a_busy_client_learns_from_a_response_that_it_loses_its_place() {
        let (mut stream, capacity) = connect().await;
        let _others = crowd(&capacity);

        let closed = timeout(ROOM_WITHIN / 2, stream.read_u8()).await;
        assert!(closed.is_err(), "{closed:?}");
        assert!(response_closes(&mut stream, "/").await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_pauses_loses_its_place_without_a_response() {
        let (mut stream, capacity) = connect().await;
        let answered_at = Instant::now();
        let _others = crowd(&capacity);

        assert_eq!(stream.read(&mut [0]).await.unwrap(), 0);
        assert_eq!(answered_at.elapsed(), ROOM_WITHIN);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_during_which_a_place_was_wanted_is_the_last_of_its_connection() {
        let (mut stream, capacity) = connect().await;
        let mut closes = pin!(response_closes(&mut stream, "/slow"));
        assert!(timeout(ROOM_WITHIN / 10, &mut closes).await.is_err());

        let others = crowd(&capacity);
        assert!(timeout(ROOM_WITHIN / 10, &mut closes).await.is_err());
        drop(others);

        assert!(closes.await);
    }
}
