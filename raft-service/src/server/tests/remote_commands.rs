//! Tests the commands of a host without a replica, over a connection that loses, delays and rejects its requests.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse as _, Response};
use futures_util::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use raft_core::sessions::NamedLimits;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::application::Counter;
use super::{Cluster, DEADLINE, until};
use crate::{Embedded, Group, Groups, IdempotencyKey, Outcome, Problem, Service};

/// The treatment of the next requests to `/raft/commands`.
#[derive(Clone, Copy, Default)]
enum Fault {
    #[default]
    None,
    LoseOneAnswer,
    /// The requests fail, and arrive when the test says so.
    Delay,
    /// The host knows only single commands.
    PreviousRelease,
    /// Such a host loses its answer to one command, and is then upgraded.
    LoseAnswerAndUpgrade,
}

#[derive(Default)]
struct Way {
    fault: Fault,
    requests: usize,
    delayed: Vec<BoxFuture<'static, Response>>,
}

/// Two hosts, of which one has the replica.
struct Hosts {
    member: Group<Counter>,
    outsider: Group<Counter>,
    way: Arc<Mutex<Way>>,
    _running: (Vec<Embedded>, JoinSet<()>, Cluster),
}

impl Hosts {
    async fn start() -> Self {
        let cluster = Cluster::with_elections(2, "placement.replicas = 1");
        let hosts = [(); 2].map(|()| Groups::in_memory(|_| Counter(0)).with_timeout(DEADLINE));
        let way = Arc::<Mutex<Way>>::default();

        let (mut services, mut servers) = (Vec::new(), JoinSet::new());
        for (id, groups) in (1..).zip(&hosts) {
            let service = Service::many_groups("test-counters", groups.clone(), Router::new());
            let service = service.start(cluster.file(id)).await.unwrap();
            let listener = TcpListener::bind(service.config().http.as_str()).await;

            let way = Arc::clone(&way);
            let pass = move |request, next| pass(Arc::clone(&way), request, next);
            let routes = service.router().layer(from_fn(pass));
            let server = service.http_server(listener.unwrap());
            servers.spawn(server.serve(routes, std::future::pending()));
            services.push(service);
        }

        let id = hosts[0].get_or_create("counter").await.unwrap().id();
        let [mut member, mut outsider] = hosts.each_ref().map(|host| host.by_id(id));
        if hosts[0].host().await.unwrap().node(id).is_none() {
            std::mem::swap(&mut member, &mut outsider);
        }
        member.execute(0).await.unwrap();
        outsider.execute(0).await.unwrap();

        Self {
            member,
            outsider,
            way,
            _running: (services, servers, cluster),
        }
    }

    fn cause(&self, fault: Fault) {
        self.way.lock().fault = fault;
    }
}

async fn pass(way: Arc<Mutex<Way>>, request: Request, next: Next) -> Response {
    if request.uri() != "/raft/commands" {
        return next.run(request).await;
    }
    let (head, body) = request.into_parts();
    let request = Request::from_parts(head, Body::from(to_bytes(body, usize::MAX).await.unwrap()));

    let is_single = request.headers().contains_key("raft-command");
    way.lock().requests += 1;
    let fault = way.lock().fault;
    match fault {
        Fault::PreviousRelease | Fault::LoseAnswerAndUpgrade if !is_single => {
            return Problem::new(StatusCode::BAD_REQUEST, "refused", &"no header").into_response();
        }
        Fault::LoseOneAnswer | Fault::LoseAnswerAndUpgrade => {
            way.lock().fault = Fault::None;
            next.run(request).await;
        }
        Fault::Delay => way.lock().delayed.push(Box::pin(next.run(request))),
        Fault::None | Fault::PreviousRelease => return next.run(request).await,
    }
    StatusCode::BAD_GATEWAY.into_response()
}

#[tokio::test]
async fn commands_whose_answer_is_lost_between_two_hosts_are_applied_once_and_in_order() {
    let hosts = Hosts::start().await;

    // The first round uses names, and the last one a session.
    for before in [0, 40, 80] {
        hosts.cause(Fault::LoseOneAnswer);
        let sums = join_all((0..40).map(|_| hosts.outsider.execute(1))).await;
        assert_eq!(sums, Vec::from_iter((1..=40).map(|sum| Ok(before + sum))));
    }
}

#[tokio::test]
async fn a_late_request_is_not_applied_after_the_next_call_of_its_task() {
    let hosts = Hosts::start().await;

    hosts.cause(Fault::Delay);
    let hurried = hosts.outsider.with_timeout(Duration::from_millis(500));
    let outcome = hurried
        .execute(1)
        .await
        .map_err(|problem| problem.outcome());
    assert_eq!(outcome, Err(Outcome::Unknown));

    hosts.cause(Fault::None);
    let sum = hosts.outsider.execute(10).await.unwrap();
    let delayed = std::mem::take(&mut hosts.way.lock().delayed);
    join_all(delayed).await;
    assert_eq!(hosts.member.execute(0).await, Ok(sum));
}

#[tokio::test]
async fn the_concurrent_calls_of_different_tasks_share_a_request() {
    let hosts = Hosts::start().await;
    hosts.way.lock().requests = 0;

    let call = |_| {
        let group = hosts.outsider.clone();
        async move { group.execute(1).await.unwrap() }
    };
    let sums = (0..64).map(call).collect::<JoinSet<_>>().join_all().await;

    assert_eq!(sums.into_iter().max(), Some(64));
    let requests = hosts.way.lock().requests;
    assert!(requests <= 8, "{requests}");
}

#[tokio::test]
async fn a_host_of_the_previous_release_gets_each_command_by_itself() {
    let hosts = Hosts::start().await;
    hosts.cause(Fault::PreviousRelease);

    let sums = join_all((0..40).map(|_| hosts.outsider.execute(1))).await;
    assert!(sums.iter().all(Result::is_ok), "{sums:?}");

    let key = IdempotencyKey::new("once");
    for group in [&hosts.outsider, &hosts.member, &hosts.outsider] {
        assert_eq!(group.execute_keyed(key, 2).await, Ok(42));
        assert_eq!(group.execute_keyed(key, 3).await.unwrap_err().status(), 422);
    }
}

#[tokio::test]
async fn a_command_in_doubt_at_the_previous_release_is_not_repeated_after_its_name_has_expired() {
    let hosts = Hosts::start().await;
    let mut limits = NamedLimits::default();
    limits.lifetime = Duration::from_millis(20);
    let forgetful = hosts.outsider.with_named_limits(limits);

    hosts.cause(Fault::LoseAnswerAndUpgrade);
    drop(forgetful.execute(1).await);
    until(async || {
        let usage = hosts
            .member
            .node()
            .await
            .unwrap()
            .status()
            .await
            .unwrap()
            .sessions;
        // Only the first commands of the two hosts, and the keyed one, are left.
        let key = IdempotencyKey::new("the time goes on");
        hosts.member.execute_keyed(key, 0).await.unwrap();
        usage.unwrap().named_requests <= 3
    })
    .await;

    assert_eq!(forgetful.execute(10).await, Ok(11));
}
