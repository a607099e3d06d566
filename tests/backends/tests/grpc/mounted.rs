//! The transport in an application's server, and the stop of either.

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::middleware::map_request;
use http_body_util::Limited;
use raft_core::id::NodeId;
use raft_core::transport::Transport;
use raft_core::units::HumanDuration;
use raft_test_support::{soon, succeeds};
use raft_transport_grpc::{RaftService, TransportConfig};
use tokio::runtime::Builder;
use tokio::sync::oneshot;

use crate::authority::any_cluster;
use crate::end::two_at;
use crate::kind::{bind, listener, mount, serve_in_tonic};
use crate::warnings::Warnings;
use crate::{Carrier, End, Setup, TIMEOUT, identity};

fn two_on(service: &RaftService, address: &str) -> End {
    End::over(2, Setup::default(), |_, config, local| {
        Carrier::mounted(service, address, config, any_cluster(local.node))
    })
}

pub(crate) fn serve_in_axum(routes: Router) -> String {
    let (listener, address) = listener();
    tokio::spawn(axum::serve(listener, routes).into_future());
    address
}

#[tokio::test]
async fn an_orderly_stop_of_the_server_does_not_wait_for_a_running_node() {
    let service = RaftService::new();
    let (listener, address) = listener();
    let mut two = two_on(&service, &address);
    let (stop, stopped) = oneshot::channel();
    let server = tokio::spawn(serve_in_tonic(listener, service, async {
        stopped.await.unwrap();
    }));

    let one = End::start(1);
    one.reaches(&mut two, 1).await;
    one.append(&two.peer(), 100);
    two.bulk().await;

    stop.send(()).unwrap();
    succeeds(server).await;
}

#[tokio::test]
async fn a_node_that_stops_tells_its_peers_through_the_server() {
    for open in [bind, mount] {
        let warnings = Warnings::collect();
        let mut one = End::start_with(1, |config| config.answer_timeout = HumanDuration(TIMEOUT));
        let mut two = End::over(2, Setup::default(), open);
        one.reaches(&mut two, 1).await;

        soon(two.stop()).await;
        one.told_unreachable(2).await;
        one.beat(&two_at(serve_in_axum(Router::new())), 2);
        one.counts(|stats| stats.dials_failed > 0).await;
        warnings.none();
    }
}

#[tokio::test]
async fn a_node_tells_its_peers_although_its_inbox_closes_before_its_transport_stops() {
    let warnings = Warnings::collect();
    let mut one = End::start_with(1, |config| config.answer_timeout = HumanDuration(TIMEOUT));
    let mut two = End::start(2);
    one.reaches(&mut two, 1).await;

    two.receiver.control.close();
    one.beat(&two.peer(), 2);
    one.told_unreachable(2).await;
    warnings.none();
}

#[tokio::test]
async fn a_node_tells_its_peers_although_its_runtime_ends_with_it() {
    let warnings = Warnings::collect();
    let (started, address) = oneshot::channel();
    let node = tokio::task::spawn_blocking(|| {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let mut two = End::start(2);
            started.send(two.peer()).unwrap();
            two.bulk().await;
            two.transport.stop();
        });
    });

    let peer = succeeds(address).await;
    let mut one = End::start(1);
    one.append(&peer, 1);
    one.told_unreachable(2).await;
    succeeds(node).await;

    // A peer that has said that it stops is absent without a warning.
    one.beat(&two_at(serve_in_axum(Router::new())), 1);
    one.told_unreachable(2).await;
    warnings.none();
}

#[tokio::test]
async fn a_service_has_one_running_transport_at_a_time() {
    let service = RaftService::new();
    let address = serve_in_axum(Router::new().route_service(RaftService::PATH, service.clone()));
    let mut two = two_on(&service, &address);

    let tls = any_cluster(NodeId::new(3));
    let second = Carrier::mounted(&service, &address, TransportConfig::default(), tls).unwrap();
    let error = second
        .start(identity(3, "test", 0), two.inbox.clone())
        .unwrap_err();
    assert!(error.to_string().contains("stop its node first"), "{error}");
    End::start(1).reaches(&mut two, 1).await;

    two.transport.stop();
    End::start(1)
        .reaches(&mut two_on(&service, &address), 2)
        .await;
}

#[tokio::test]
async fn a_dialer_says_why_a_server_does_not_take_its_call() {
    let idle = Router::new().route_service(RaftService::PATH, RaftService::new());
    for (routes, reason) in [
        (Router::new(), "without TLS: HTTP status 404"),
        (idle, "the node is not running"),
    ] {
        let warnings = Warnings::collect();
        let mut one = End::start(1);
        one.beat(&two_at(serve_in_axum(routes)), 1);
        one.told_unreachable(2).await;
        warnings.only(reason);
    }
}

#[tokio::test]
async fn a_body_limit_of_the_application_causes_one_warning() {
    let warnings = Warnings::collect();
    let service = RaftService::new();
    let limit = async |request: Request| request.map(|body| Body::new(Limited::new(body, 50_000)));
    let routes = Router::new()
        .route_service(RaftService::PATH, service.clone())
        .layer(map_request(limit));
    let two = two_on(&service, &serve_in_axum(routes));

    let one = End::start(1);
    for cuts in 1..=6 {
        one.append(&two.peer(), 100_000);
        one.counts(|stats| stats.dialed > cuts).await;
    }
    warnings.only("keep being cut");
}
