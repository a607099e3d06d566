//! A tonic service among the routes, on a host with the replica and on one without.

use std::convert::Infallible;
use std::future::ready;
use std::process::Command;
use std::task::{Context, Poll};

use axum::Router;
use axum::extract::{Path, State};
use axum::http::{self, StatusCode};
use axum::response::IntoResponse;
use axum::routing::post;
use futures_util::StreamExt as _;
use futures_util::stream::poll_fn;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tonic::body::Body;
use tonic::codegen::BoxFuture;
use tonic::server::NamedService;
use tonic::service::Routes;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

use super::application::Application;
use super::{Cluster, DEADLINE, Tickets, until};
use crate::{Group, Groups, IdempotencyKey, Problem, Right, Service};

const HEALTH_CHECK: &str = "/grpc.health.v1.Health/Check";
/// More than Hyper's client takes by default.
const LONG_ERROR_BYTES: usize = 100_000;

/// A method, as the generated code of tonic wraps it.
struct Method<F>(F);

impl<F: FnMut(R) -> W, R, W: Future<Output = Result<T, Status>>, T> tower_service::Service<R>
    for Method<F>
{
    type Response = T;
    type Error = Status;
    type Future = W;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: R) -> W {
        self.0(request)
    }
}

/// Has the name of gRPC's health service, and responds with the client's address.
#[derive(Clone)]
struct Health;

impl NamedService for Health {
    const NAME: &str = "grpc.health.v1.Health";
}

impl tower_service::Service<http::Request<Body>> for Health {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let check = |request: Request<String>| {
            ready(Ok(Response::new(format!("{:?}", request.remote_addr()))))
        };
        let mut server = tonic::server::Grpc::new(ProstCodec::<String, String>::default());
        Box::pin(async move { Ok(server.unary(Method(check), request).await) })
    }
}

async fn dispatch(
    State(queues): State<Groups<Tickets>>,
    Path(method): Path<String>,
    request: axum::extract::Request,
) -> impl IntoResponse {
    // Only a host with a replica can read.
    queues.get("acme").await?.read(|_| ()).await?;

    let mut server = tonic::server::Grpc::new(ProstCodec::<String, String>::default());
    Ok::<_, Problem>(if method == "Echo" {
        server.streaming(Method(echo), request).await
    } else {
        server
            .unary(Method(|request| draw(queues.clone(), request)), request)
            .await
    })
}

async fn draw(
    queues: Groups<Tickets>,
    request: Request<String>,
) -> Result<Response<String>, Status> {
    let queue = queues.get("acme").await?;
    let mut key = IdempotencyKey::from(&request);

    match request.get_ref().as_str() {
        "" => {}
        "address" => return Ok(Response::new(format!("{:?}", request.remote_addr()))),
        "long error" => return Err(Status::invalid_argument("x".repeat(LONG_ERROR_BYTES))),
        "twice" => {
            queue.execute(()).await?;
            key = IdempotencyKey::new("");
        }
        code => Err(Problem::new(
            StatusCode::SERVICE_UNAVAILABLE,
            code,
            &"größer",
        ))?,
    }
    Ok(Response::new(
        queue.execute_keyed(key, ()).await?.to_string(),
    ))
}

/// Sends each message back, and fails at an empty one.
async fn echo(
    request: Request<Streaming<String>>,
) -> Result<Response<tonic::codegen::BoxStream<String>>, Status> {
    let replies = request.into_inner().map(|message| match message? {
        text if text.is_empty() => Err(Status::out_of_range("empty")),
        text => Ok(text),
    });
    Ok(Response::new(replies.boxed()))
}

async fn start(keys: &str) -> (Cluster, Vec<Application>) {
    let cluster = Cluster::with_certificates(2);
    let hosts = [(); 2].map(|()| Groups::in_memory(|_| Tickets(0)).with_timeout(DEADLINE));

    let mut applications = Vec::new();
    for (id, queues) in (1..).zip(&hosts) {
        cluster.configure(id, 2, "grpc", &format!("placement.replicas = 1\n{keys}"));
        // A host that seems silent is given up, with the calls to it.
        cluster.edit(
            id,
            "raft.tuning = { election_timeout = '1s', disk_stall_timeout = '60s' }",
            super::TIMEOUTS,
        );

        let routes = Router::new()
            .route("/test.Queue/{method}", post(dispatch))
            .with_state(queues.clone());
        let service = Service::many_groups("test-calls", queues.clone(), routes)
            .route_by(|request| Some(request.headers().get("queue")?.to_str().ok()?.to_owned()));
        applications.push(cluster.embed(id, service).await);
    }

    for queues in &hosts {
        until(async || queues.get_or_create("acme").await.is_ok()).await;
        queues.get("acme").await.unwrap().execute(()).await.unwrap();
    }
    (cluster, applications)
}

async fn client(cluster: &Cluster, id: usize) -> tonic::client::Grpc<Channel> {
    let endpoint = Channel::from_shared(format!("http://{}", cluster.addresses(id)[1])).unwrap();
    let endpoint = endpoint.http2_max_header_list_size(1 << 20);
    let mut client = tonic::client::Grpc::new(endpoint.connect().await.unwrap());
    client.ready().await.unwrap();
    client
}

fn request<T>(message: T, metadata: &[(&'static str, &str)]) -> Request<T> {
    let mut request = Request::new(message);
    for (name, value) in metadata.iter().chain(&[("queue", "acme")]) {
        request.metadata_mut().insert(*name, value.parse().unwrap());
    }
    request
}

async fn call(cluster: &Cluster, id: usize, path: &str, text: &str) -> Result<String, Status> {
    let request = request(text.to_owned(), &[]);
    let mut client = client(cluster, id).await;
    let response = client.unary(request, path.parse().unwrap(), ProstCodec::default());
    response.await.map(Response::into_inner)
}

#[tokio::test]
async fn a_call_to_any_host_is_applied_once_and_its_status_tells_the_outcome() {
    let (cluster, _applications) = start("").await;
    for id in [1, 2] {
        let call = async |path: &str, text: &str, metadata| {
            let mut client = client(&cluster, id).await;
            let request = request(text.to_owned(), &[metadata]);
            client
                .unary::<_, String, _>(request, path.parse().unwrap(), ProstCodec::default())
                .await
        };

        let key = ("idempotency-key", "first");
        let ticket = call("/test.Queue/Draw", "", key).await;
        assert_eq!(ticket.unwrap().into_inner(), "3");
        let missing = call("/test.Other/Draw", "", key).await;
        assert_eq!(missing.unwrap_err().code(), Code::Unimplemented);

        for (text, metadata, code, raft_code) in [
            ("unavailable", key, Code::Unavailable, "unavailable"),
            ("unknown", key, Code::Unknown, "unknown"),
            (
                "",
                ("idempotency-key", ""),
                Code::InvalidArgument,
                "refused",
            ),
            ("twice", key, Code::Unknown, "unknown"),
            ("", ("via", "2 proxy"), Code::PermissionDenied, "not_local"),
        ] {
            let status = call("/test.Queue/Draw", text, metadata).await.unwrap_err();
            assert_eq!(status.code(), code, "{status:?}");
            assert_eq!(status.metadata().get("raft-code").unwrap(), raft_code);
        }
    }
}

#[tokio::test]
async fn a_stream_to_any_host_runs_in_both_directions_beyond_the_body_limit_and_ends_with_its_status()
 {
    let (cluster, _applications) = start("").await;
    for id in [1, 2] {
        let (messages, mut sent) = mpsc::unbounded_channel();
        let request = request(poll_fn(move |context| sent.poll_recv(context)), &[]);
        let path = "/test.Queue/Echo".parse().unwrap();
        let mut client = client(&cluster, id).await;
        let response = client
            .streaming(request, path, ProstCodec::<String, String>::default())
            .await;
        let mut replies = response.unwrap().into_inner();

        for length in [1, 1 << 20, 3 << 20] {
            messages.send("x".repeat(length)).unwrap();
            assert_eq!(replies.message().await.unwrap().unwrap().len(), length);
        }
        messages.send(String::new()).unwrap();
        assert_eq!(
            replies.message().await.unwrap_err().code(),
            Code::OutOfRange
        );
    }
}

#[tokio::test]
async fn a_long_error_reaches_its_client_and_ends_no_stream_of_a_different_one() {
    let (cluster, _applications) = start("").await;
    for id in [1, 2] {
        let (messages, mut sent) = mpsc::unbounded_channel();
        let request = request(poll_fn(move |context| sent.poll_recv(context)), &[]);
        let path = "/test.Queue/Echo".parse().unwrap();
        let mut bystander = client(&cluster, id).await;
        let response = bystander.streaming(request, path, ProstCodec::<String, String>::default());
        let mut replies = response.await.unwrap().into_inner();

        let failed = call(&cluster, id, "/test.Queue/Draw", "long error").await;
        assert_eq!(failed.unwrap_err().message().len(), LONG_ERROR_BYTES);

        messages.send("still here".to_owned()).unwrap();
        assert_eq!(replies.message().await.unwrap().unwrap(), "still here");
    }
}

/// Makes a call whose response is the client's address.
async fn check_address(cluster: &Cluster, id: usize, path: &str) {
    let http = &cluster.addresses(id)[1];
    let socket = TcpStream::connect(http).await.unwrap();
    let own = socket.local_addr().ok();

    let mut socket = Some(TokioIo::new(socket));
    let connector = Method(move |_| ready(socket.take().ok_or(Status::unavailable("closed"))));
    let endpoint = Channel::from_shared(format!("http://{http}")).unwrap();
    let channel = endpoint.connect_with_connector(connector).await.unwrap();
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await.unwrap();

    let request = request("address".to_owned(), &[]);
    let seen = client.unary::<_, String, _>(request, path.parse().unwrap(), ProstCodec::default());
    assert_eq!(seen.await.unwrap().into_inner(), format!("{own:?}"));
}

#[tokio::test]
async fn a_handler_sees_the_address_of_the_client_at_any_host() {
    let (cluster, _applications) = start("").await;
    for id in [1, 2] {
        check_address(&cluster, id, "/test.Queue/Draw").await;
    }
}

#[tokio::test]
async fn a_handler_sees_the_address_of_the_client_in_a_service_that_is_not_embedded() {
    let cluster = Cluster::with_certificates(1);
    cluster.configure(1, 1, "grpc", "");
    let group = Group::in_memory(Tickets::default);
    let service = Service::one_group("test-calls", group, Routes::new(Health).into_axum_router());

    let file = cluster.file(1);
    let checked = async {
        until(async || TcpStream::connect(&cluster.addresses(1)[1]).await.is_ok()).await;
        check_address(&cluster, 1, HEALTH_CHECK).await;
    };
    service.serve(&file, checked).await.unwrap();
}

/// Evaluates an expression, which must be on this page of the guide.
macro_rules! from_guide {
    ($page:literal, $($code:tt)+) => {{
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/build/", $page);
        let page = String::from_iter(std::fs::read_to_string(path).unwrap().split_whitespace());
        let code = String::from_iter(stringify!($($code)+).split_whitespace());
        assert!(page.contains(&code), "{path} lacks {code}");
        $($code)+
    }};
}

#[tokio::test]
async fn the_routes_of_the_guide_reject_unknown_paths_and_leave_the_health_check_open() {
    use axum::extract::Request;

    let server = Health;
    let routes = from_guide!(
        "embedding.md",
        Routes::new(server).into_axum_router().reset_fallback()
    );
    let service = Service::one_group("test-calls", Group::in_memory(Tickets::default), routes);
    let service = from_guide!(
        "handle.md",
        service.permission(|request: &Request| {
            if request.uri().path().starts_with("/grpc.health.v1.Health/") {
                None
            } else if request.method().is_safe() {
                Some(Right::Read)
            } else {
                Some(Right::Write)
            }
        })
    );

    let cluster = Cluster::with_certificates(1);
    cluster.configure(1, 1, "grpc", "");
    let _application = cluster.embed(1, service).await;
    assert_eq!(cluster.send(1, "GET", "/healthz").await.0, 404);
    let unknown = call(&cluster, 1, "/test.Other/Draw", "").await;
    assert_eq!(unknown.unwrap_err().code(), Code::Unimplemented);

    // A client behind a proxy has no permission.
    for (path, error) in [
        (HEALTH_CHECK, None),
        ("/test.Other/Draw", Some(Code::PermissionDenied)),
    ] {
        let request = request(String::new(), &[("via", "2 proxy")]);
        let mut client = client(&cluster, 1).await;
        let response =
            client.unary::<_, String, _>(request, path.parse().unwrap(), ProstCodec::default());
        assert_eq!(response.await.err().map(|status| status.code()), error);
    }
}

#[tokio::test]
#[ignore = "needs Python with grpcio: run `scripts/long.sh grpcio`"]
async fn grpcio_calls_a_service_on_the_only_port_of_a_node() {
    for (scheme, keys) in [
        ("http", ""),
        ("https", "https = true\naccess.write_token = 'secret'"),
    ] {
        let (cluster, _applications) = start(keys).await;

        let mut python = Command::new(std::env::var_os("PYTHON").unwrap_or("python3".into()));
        python
            .args(["-c", include_str!("grpc_client.py"), scheme])
            .args([1, 2].map(|id| cluster.addresses(id)[1].clone()))
            .current_dir(cluster.place.path());
        let status = tokio::task::spawn_blocking(move || python.status()).await;
        assert!(status.unwrap().unwrap().success(), "{scheme}");
    }
}
