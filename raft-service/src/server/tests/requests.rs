//! Retries with an idempotency key, and the errors of handlers.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{Html, IntoResponse, Response};
use axum::routing::post;
use axum::{Json, Router};
use raft_core::TypedAdapter;
use raft_core::sessions::{NamedLimits, Sessions};
use raft_http::{ClientCertificate, HttpClient};
use raft_test_support::{Cluster as Fixture, cluster_test, known_leader};
use tokio::time::interval;
use tower_service::Service as _;

use super::application::Counter;
use super::{Cluster, DEADLINE, until};
use crate::{Group, Groups, IdempotencyKey, InMemory, Problem, Replica, Service};

type Shared = State<Group<Counter>>;

const KEY: (&str, &str) = ("idempotency-key", "order-17");

#[cluster_test(start_paused = true)]
async fn only_the_same_request_gets_the_first_response_to_a_command_that_varies() {
    let add = async |group: Shared, key: IdempotencyKey, _body: String| {
        group.execute_keyed(key, unique_amount()).await.map(Json)
    };
    let (_members, routes) = guarded(Router::new().fallback(add)).await;
    let first = call(&routes, request("/a", &[KEY], "tea")).await;
    assert_eq!(first.0, 200);

    let proxied = [("host", "b"), ("x-request-id", "2"), KEY];
    assert_eq!(call(&routes, request("/a", &proxied, "tea")).await, first);

    for different in [
        request("/b", &[KEY], "tea"),
        request("/a?twice", &[KEY], "tea"),
        request("/a", &[KEY], "coffee"),
        request("/a", &[KEY, ("x-user", "bob")], "tea"),
    ] {
        assert_eq!(code(call(&routes, different).await), "422 refused");
    }
    for empty in ["", "\"\""] {
        let answer = call(&routes, request("/a", &[(KEY.0, empty)], "tea")).await;
        assert_eq!(code(answer), "400 refused");
    }
}

#[cluster_test(start_paused = true)]
async fn the_site_and_the_certificate_belong_to_a_request() {
    let add = async |group: Shared, key: IdempotencyKey| {
        group.execute_keyed(key, unique_amount()).await.map(Json)
    };
    let (_members, routes) = guarded(Router::new().fallback(add)).await;
    let order = async |key: &str, site: &str, client: Option<&str>| {
        let mut request = request("/", &[(KEY.0, key), ("host", site)], "");
        if let Some(client) = client {
            let mut certificate = ClientCertificate::default();
            certificate.names = vec![client.to_owned()];
            request.extensions_mut().insert(certificate);
        }
        call(&routes, request).await
    };

    let first = order("1", "acme.example", None).await;
    assert_eq!(first.0, 200);
    assert_eq!(order("1", "acme.example", None).await, first);
    let other_site = order("1", "globex.example", None).await;
    assert_eq!(code(other_site), "422 refused");

    let first = order("2", "10.0.0.1:8001", Some("ann")).await;
    assert_eq!(first.0, 200);
    assert_eq!(order("2", "10.0.0.2:8002", Some("ann")).await, first);
    let other_client = order("2", "10.0.0.1:8001", Some("bob")).await;
    assert_eq!(code(other_client), "422 refused");

    // A node's own address is not a site, so this stores the anonymous hash.
    let first = order("3", "10.0.0.1:8001", None).await;
    assert_eq!(first.0, 200);
    assert_eq!(order("3", "acme.example", None).await, first);
}

#[tokio::test]
async fn a_forwarded_retry_is_the_same_request() {
    let add = async |groups: State<Groups<Counter>>, key: IdempotencyKey, _body: String| {
        let group = groups.get_or_create("orders").await?;
        group.execute_keyed(key, unique_amount()).await.map(Json)
    };
    let cluster = Cluster::with_elections(2, "placement.replicas = 1");
    let mut applications = Vec::new();
    for id in 1..=2 {
        let groups = Groups::in_memory(|_| Counter(0)).with_timeout(DEADLINE);
        let routes = Router::new()
            .route("/{name}", post(add))
            .with_state(groups.clone());
        let service = Service::many_groups("test-counters", groups, routes).route_by_path("name");
        applications.push(cluster.embed(id, service).await);
    }

    let mut answers = Vec::new();
    for id in [1, 2, 1] {
        let [_, http] = cluster.addresses(id);
        until(async || {
            let request = request(&format!("http://{http}/orders"), &[KEY], "tea");
            let answer = read(HttpClient::new().send(request).await.unwrap()).await;
            let is_settled = answer.0 < 500;
            answers.extend(is_settled.then_some(answer));
            is_settled
        })
        .await;
    }
    assert_eq!(answers, vec![(200, answers[0].1.clone()); 3]);
}

#[tokio::test]
async fn a_retry_through_a_second_traefik_is_recognised() {
    let add = async |groups: State<Groups<Counter>>, key: IdempotencyKey, _body: String| {
        let group = groups.get_or_create("orders").await?;
        group.execute_keyed(key, unique_amount()).await.map(Json)
    };
    // One of the hosts has no replica, and sends its commands to the other.
    let cluster = Cluster::with_elections(2, "placement.replicas = 1\nopen = true");
    let mut applications = Vec::new();
    for id in 1..=2 {
        let groups = Groups::in_memory(|_| Counter(0)).with_timeout(DEADLINE);
        let routes = Router::new()
            .route("/", post(add))
            .with_state(groups.clone());
        let service = Service::many_groups("test-counters", groups, routes);
        applications.push(cluster.embed(id, service).await);
    }

    let order = async |id, key: &str, traefik: &str| {
        let url = format!("http://{}/", cluster.addresses(id)[1]);
        let headers = [
            (KEY.0, key),
            ("x-forwarded-host", "acme.example"),
            ("x-forwarded-server", traefik),
        ];
        let mut answer = (0, String::new());
        until(async || {
            let sent = HttpClient::new().send(request(&url, &headers, "tea")).await;
            answer = read(sent.unwrap()).await;
            answer.0 < 500
        })
        .await;
        answer
    };

    let first = order(1, "1", "edge-1").await;
    assert_eq!(first.0, 200);
    assert_eq!(order(2, "1", "edge-2").await, first);
}

#[cluster_test(start_paused = true)]
async fn an_error_with_its_own_content_type_passes_unchanged() {
    for status in [StatusCode::BAD_GATEWAY, StatusCode::PAYLOAD_TOO_LARGE] {
        let answer = fail_after_a_command((status, Html("<p>No mail"))).await;
        assert_eq!(answer, (status.as_u16(), "<p>No mail".into()));
    }

    let own = Problem::unavailable(&"the queue is full");
    assert_eq!(code(fail_after_a_command(own).await), "503 unavailable");
}

#[cluster_test(start_paused = true)]
async fn no_error_denies_a_command_that_the_request_has_applied() {
    let plain = fail_after_a_command((StatusCode::CONFLICT, "no mail")).await;
    assert_eq!(code(plain), "409 unknown");

    let twice = async |group: Shared, key: IdempotencyKey| {
        group.execute_keyed(key, 1).await?;
        group.execute_keyed(key, 2).await.map(Json)
    };
    let stop = async |group: Shared| {
        group.execute(1).await?;
        group.node().await?.shutdown().await.unwrap();
        group.read(|_| ()).await
    };
    let routes = Router::new()
        .route("/json", post(async |_: Json<u64>| ()))
        .route("/twice", post(twice))
        .route("/stop", post(stop));
    let (_members, routes) = guarded(routes).await;

    for (path, expected) in [
        ("/json", "415 refused"),
        ("/twice", "422 unknown"),
        ("/stop", "503 unknown"),
        ("/stop", "503 stopped"),
    ] {
        assert_eq!(
            code(call(&routes, request(path, &[KEY], "")).await),
            expected
        );
    }
}

#[cluster_test(start_paused = true)]
async fn a_key_takes_one_entry_at_any_member_of_an_idle_group_and_lasts_for_its_lifetime() {
    let limits = lifetime_of(10);
    let (_cluster, groups) = members().await;
    for (number, group) in (1..).zip(&groups) {
        let group = group.with_named_limits(limits);
        let node = group.node().await.unwrap();
        let last_index = async || {
            group.read(|_| ()).await.unwrap();
            node.status().await.unwrap().raft.last.index
        };
        let key = IdempotencyKey::new(format!("order-{number}"));

        pass(15).await;
        // A comparison may have followed the last command. A read would tell the member the group's time.
        let before = node.status().await.unwrap().raft.last.index;
        assert_eq!(group.execute_keyed(key, 1).await.unwrap(), number);
        assert_eq!(last_index().await, before.next());

        pass(9).await;
        assert_eq!(group.execute_keyed(key, 1).await.unwrap(), number);
    }
}

#[cluster_test(start_paused = true)]
async fn the_lifetime_of_a_key_counts_from_its_entry_and_then_ends() {
    let (cluster, groups) = members().await;
    let node = groups[0].node().await.unwrap();
    let leader = known_leader(&node).await.get();
    let (follower, group) = (1..).zip(&groups).find(|(id, _)| *id != leader).unwrap();
    let group = group.with_named_limits(lifetime_of(10));
    let key = IdempotencyKey::new("order-17");

    cluster.network.isolate(follower);
    let heal = async {
        pass(6).await;
        cluster.network.heal();
    };
    let (first, ()) = tokio::join!(group.execute_keyed(key, 1), heal);
    assert_eq!(first.unwrap(), 1);

    pass(9).await;
    assert_eq!(group.execute_keyed(key, 1).await.unwrap(), 1);
    pass(10).await;
    assert_eq!(group.execute_keyed(key, 1).await.unwrap(), 2);
}

#[cluster_test(start_paused = true)]
async fn a_request_whose_time_was_too_early_gets_a_new_deadline() {
    let (_cluster, groups) = members().await;
    let replica = Replica::new(groups[0].node().await.unwrap()).with_timeout(DEADLINE);
    let requests = replica.named_requests(lifetime_of(1)).await.unwrap();

    pass(3).await;
    let command = crate::call::replica::encode(&5_u64).unwrap();
    requests.execute(7, command).await.unwrap();
    assert_eq!(groups[0].read(|counter| counter.0).await.unwrap(), 5);
}

/// Three members, which have all executed a first command.
async fn members() -> (Fixture, Vec<Group<Counter>>) {
    let cluster = Fixture::stopped(3).await;
    let mut groups = Vec::new();
    for id in 1..=3 {
        let state = InMemory::new(Counter(0));
        let node = cluster
            .start_machine(id, Sessions::new(TypedAdapter(state.share())))
            .await;
        groups.push(Group::of_node(node, &state).with_timeout(DEADLINE));
    }

    for group in &groups {
        group.execute(0).await.unwrap();
    }
    (cluster, groups)
}

/// The routes at one of three members, which run until the first value is dropped.
async fn guarded(routes: Router<Group<Counter>>) -> (impl Sized, Router) {
    let (cluster, groups) = members().await;
    let replica = Replica::new(groups[0].node().await.unwrap());
    let routes = replica.guard(routes.with_state(groups[0].clone()), None);
    ((groups, cluster), routes)
}

async fn fail_after_a_command(
    error: impl IntoResponse + Clone + Send + Sync + 'static,
) -> (u16, String) {
    let handler = move |group: Shared| async move { group.execute(1).await.map(|_| error) };
    let (_members, routes) = guarded(Router::new().fallback(handler)).await;
    call(&routes, request("/", &[], "")).await
}

/// Differs in each call, as the time or a random ID does.
fn unique_amount() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

fn lifetime_of(seconds: u64) -> NamedLimits {
    let mut limits = NamedLimits::default();
    limits.lifetime = Duration::from_secs(seconds);
    limits
}

/// Lets simulated time pass.
pub(super) async fn pass(seconds: u64) {
    let mut ticks = interval(Duration::from_secs(1));
    for _ in 0..=seconds {
        ticks.tick().await;
    }
}

fn request(uri: &str, headers: &[(&str, &str)], body: &'static str) -> Request {
    let mut request = Request::post(uri);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    request.body(Body::from(body)).unwrap()
}

async fn call(routes: &Router, request: Request) -> (u16, String) {
    read(routes.clone().call(request).await.unwrap()).await
}

async fn read(answer: Response) -> (u16, String) {
    let status = answer.status().as_u16();
    let body = to_bytes(answer.into_body(), 1 << 20).await.unwrap();
    (status, String::from_utf8(body.into()).unwrap())
}

/// The status and the code of a [`Problem`].
fn code((status, body): (u16, String)) -> String {
    let problem: Problem = serde_json::from_str(&body).expect(&body);
    format!("{status} {}", problem.code)
}
