//! The choice of a host for a forwarded request, and the failures of that host.

use std::future::pending;
use std::io;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use futures_util::future::join_all;
use raft_admin::http::{HttpClient, HttpLimits, HttpServer};
use raft_admin::server::{Access, AdminOptions, HostAdmin, Right};
use raft_core::id::GroupId;
use raft_test_support::cluster_test;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::common::{PATIENCE, fetch, listen, text_of, until};
use crate::site::Site;

const GROUP: GroupId = GroupId::new(7);

/// Three hosts with a replica of [`GROUP`], and a fourth one that gets all requests.
struct Front {
    site: Site,
    /// The URL of the fourth host.
    url: String,
    faults: watch::Sender<Faults>,
    _servers: JoinSet<()>,
}

#[derive(Default)]
struct Faults {
    /// This host answers nothing.
    frozen: Option<usize>,
    /// The number of forwarded requests that it has taken.
    swallowed: usize,
    /// This host reads each forwarded request, and rejects it as a server at its limit does.
    full: Option<usize>,
}

impl Front {
    async fn start(limits_of_front: HttpLimits) -> Self {
        let site = Site::steady(4).await;
        site.create([7], 3).await;
        // Gives the fourth host its links.
        site.create([8], 4).await;

        let listening = join_all((0..4).map(|_| listen("http", "/raft"))).await;
        let (listeners, urls): (Vec<_>, Vec<String>) = listening.into_iter().unzip();
        let faults = watch::Sender::default();
        let mut servers = JoinSet::new();
        for (id, listener) in (1..).zip(listeners) {
            let options = AdminOptions::new(Access::Loopback).url(&urls[id - 1]);
            let admin = HostAdmin::new(site.host(id as u64).clone(), options.others(&urls));
            let routes = routes(id, &admin).layer(from_fn_with_state((id, faults.clone()), inject));

            let mut server = HttpServer::new(listener);
            if id == 4 {
                server = server.limits(limits_of_front.clone());
            }
            servers.spawn(server.serve(routes, pending()));
        }

        let report = async || {
            fetch(&HttpClient::new(), &format!("{}/hosts", urls[3]))
                .await
                .1
        };
        until(report, |report| report.contains("healthy: 4 of 4")).await;

        let front = Self {
            site,
            url: urls[3].replace("/raft", ""),
            faults,
            _servers: servers,
        };
        front.await_handler(1).await;
        front
    }

    async fn send(&self, method: &str, path: &str) -> Response {
        let request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.url))
            .body(Body::from("body"));
        HttpClient::new().send(request.unwrap()).await.unwrap()
    }

    async fn text(&self, method: &str, path: &str) -> String {
        text_of(self.send(method, path).await).await
    }

    async fn await_handler(&self, id: usize) {
        let expected = format!("body at {id}");
        until(
            async || self.text("GET", "/").await,
            |text| *text == expected,
        )
        .await;
    }
}

fn routes(id: usize, admin: &HostAdmin) -> Router {
    let forward = async |State(admin): State<HostAdmin>, mut request: Request, next: Next| {
        if request.uri() == "/draw" {
            request.extensions_mut().insert(Right::Write);
        }
        admin.forward(GROUP, request, next).await
    };
    let feed =
        async |_: String| Body::from_stream(futures_util::stream::pending::<io::Result<String>>());

    Router::new()
        .route("/feed", get(feed))
        .fallback(move |body: String| async move { format!("{body} at {id}") })
        .layer(from_fn_with_state(admin.clone(), forward))
        .nest("/raft", admin.router())
}

async fn inject(
    State((id, faults)): State<(usize, watch::Sender<Faults>)>,
    request: Request,
    next: Next,
) -> Response {
    let is_forwarded = request.headers().contains_key("raft-hops");
    if faults.borrow().frozen == Some(id) {
        faults.send_modify(|faults| faults.swallowed += usize::from(is_forwarded));
        return pending().await;
    }
    if is_forwarded && faults.borrow().full == Some(id) {
        to_bytes(request.into_body(), usize::MAX).await.unwrap();
        return [("raft-unhandled", "true")].into_response();
    }
    next.run(request).await
}

#[cluster_test(host = "only a host has many groups")]
async fn requests_follow_the_leader() {
    let front = Front::start(HttpLimits::default()).await;
    for leader in [2, 3] {
        let to = format!(r#"{{"to": {leader}}}"#);
        let transfer = async || front.site.post(1, "/groups/7/transfer", &to).await;
        until(transfer, |(status, _)| *status == 200).await;
        front.await_handler(leader).await;
    }
}

#[cluster_test(host = "only a host has many groups")]
async fn when_a_host_falls_silent_only_reads_are_repeated_and_nothing_keeps_waiting() {
    let front = Front::start(HttpLimits::default()).await;
    let stream = front.send("GET", "/feed").await;
    front.faults.send_modify(|faults| faults.frozen = Some(1));

    let end_link = async {
        let mut faults = front.faults.subscribe();
        faults
            .wait_for(|faults| faults.swallowed == 4)
            .await
            .unwrap();
        front.site.host(1).shutdown().await.unwrap();
    };
    let (read, write, draw, report, ()) = tokio::join!(
        front.text("GET", "/"),
        front.text("PUT", "/"),
        front.text("GET", "/draw"),
        front.text("GET", "/raft/host?node=1"),
        end_link,
    );

    assert!(read == "body at 2" || read == "body at 3", "{read}");
    for problem in [write, draw, report] {
        assert!(problem.contains(r#""code":"unknown""#), "{problem}");
        assert!(problem.contains("has fallen silent"), "{problem}");
    }
    let rest = timeout(PATIENCE, to_bytes(stream.into_body(), usize::MAX)).await;
    rest.unwrap().unwrap_err();

    assert_eq!(front.send("PUT", "/").await.status(), 200);
    assert_eq!(front.faults.borrow().swallowed, 4);
}

#[cluster_test(host = "only a host has many groups")]
async fn a_write_that_a_full_host_has_rejected_goes_to_the_next_one() {
    let front = Front::start(HttpLimits::default()).await;
    front.faults.send_modify(|faults| faults.full = Some(1));

    let write = front.text("PUT", "/").await;
    assert!(write == "body at 2" || write == "body at 3", "{write}");
}

#[cluster_test(host = "only a host has many groups")]
async fn forwarded_streams_leave_connections_for_other_requests() {
    let mut limits = HttpLimits::default();
    limits.connections_max = 8;
    let front = Front::start(limits).await;

    let mut streams = join_all((0..6).map(|_| front.send("GET", "/feed"))).await;
    assert!(streams.iter().all(|stream| stream.status() == 200));
    assert_eq!(front.send("GET", "/feed").await.status(), 503);
    assert_eq!(front.text("GET", "/").await, "body at 1");

    streams.pop();
    until(
        async || front.send("GET", "/feed").await.status(),
        |status| *status == 200,
    )
    .await;
}
