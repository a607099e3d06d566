//! A host without a replica is indistinguishable from one with it, for the handler and for the client.

use std::net::SocketAddr;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{ConnectInfo, OriginalUri, Request, State};
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{AppendHeaders, IntoResponse, Redirect, Response};
use axum::routing::any;
use futures_util::stream::iter;
use hyper_util::rt::TokioIo;
use raft_http::ClientCertificate;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use super::application::Application;
use super::{Cluster, DEADLINE, Tickets, until};
use crate::{Groups, IdempotencyKey, Problem, Service};

const HOST: &str = "host: acme.example.test\r\n";

/// The name in the client's certificate, or else the subdomain.
fn customer(request: &Request) -> Option<String> {
    if let Some(certificate) = request.extensions().get::<ClientCertificate>() {
        return certificate.names.first().cloned();
    }
    let header = || request.headers().get("host")?.to_str().ok();
    let host = request.uri().host().or_else(header)?;
    host.split('.').next().map(str::to_owned)
}

fn service(groups: &Groups<Tickets>) -> Service {
    let cookies = AppendHeaders([("set-cookie", "a=1"), ("set-cookie", "b=2")]);
    let stream = async || Body::from_stream(iter([Ok::<_, Problem>("event")]));
    let draw = async |groups: State<Groups<Tickets>>, key: IdempotencyKey| {
        let ticket = groups.get("acme").await?.execute_keyed(key, ()).await?;
        Ok::<_, Problem>(ticket.to_string())
    };

    let routes = Router::new()
        .nest("/echo", Router::new().fallback(echo))
        .route("/redirect", any((cookies, Redirect::to("/echo"))))
        .route("/nothing", any(StatusCode::NO_CONTENT))
        .route("/error", any((StatusCode::SERVICE_UNAVAILABLE, "closed")))
        .route("/stream", any(stream))
        .route("/socket", any(socket))
        .route("/draw", any(draw))
        .layer(from_fn_with_state(groups.clone(), require_replica))
        .with_state(groups.clone());
    Service::many_groups("test-customers", groups.clone(), routes).route_by(customer)
}

/// Fails a request that was not forwarded to the replica of its customer.
async fn require_replica(
    groups: State<Groups<Tickets>>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let name = customer(&request).unwrap_or_default();
    groups.get(&name).await?.read(|_| ()).await?;
    Ok(next.run(request).await)
}

/// Describes everything that a handler can see.
async fn echo(
    OriginalUri(original): OriginalUri,
    ConnectInfo(address): ConnectInfo<SocketAddr>,
    request: Request,
) -> impl IntoResponse {
    let (head, body) = request.into_parts();
    let body = to_bytes(body, usize::MAX).await.unwrap();
    let certificate = head.extensions.get::<ClientCertificate>();

    let mut headers = Vec::from_iter(&head.headers);
    headers.sort_by_key(|(name, _)| name.as_str());
    let seen = format!(
        "{} {original} {} {:?} {certificate:?} {headers:?} {:x}",
        head.method,
        head.uri,
        head.version,
        crc32c::crc32c(&body),
    );
    ([("x-client", address.to_string())], seen)
}

/// Upgrades the connection, and sends back what arrives on it.
async fn socket(mut headers: HeaderMap, request: Request) -> impl IntoResponse {
    tokio::spawn(async {
        let socket = TokioIo::new(hyper::upgrade::on(request).await.unwrap());
        let (mut input, mut output) = tokio::io::split(socket);
        tokio::io::copy(&mut input, &mut output).await.unwrap();
    });

    headers.remove("host");
    (StatusCode::SWITCHING_PROTOCOLS, headers)
}

/// Starts two hosts, of which one has the replica of `acme`.
async fn start(cluster: &Cluster) -> [Application; 2] {
    let hosts = [(); 2].map(|()| Groups::in_memory(|_| Tickets(0)).with_timeout(DEADLINE));
    let applications = [
        cluster.embed(1, service(&hosts[0])).await,
        cluster.embed(2, service(&hosts[1])).await,
    ];

    for host in &hosts {
        until(async || host.get_or_create("acme").await.is_ok()).await;
        host.get("acme").await.unwrap().execute(()).await.unwrap();
    }
    applications
}

/// Reads the head of a response, without its date, and with its lines in alphabetical order.
async fn read_head(stream: &mut BufReader<TcpStream>) -> String {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert_ne!(stream.read_line(&mut head).await.unwrap(), 0, "{head}");
    }

    let own_address = stream.get_ref().local_addr().unwrap().to_string();
    let mut lines: Vec<&str> = head
        .trim()
        .lines()
        .filter(|line| !line.starts_with("date:"))
        .collect();
    lines.sort_unstable();
    lines.join("\n").replace(&own_address, "the client") + "\n\n"
}

/// Sends `request`, and `sequel` after an informational response. Returns all that the host sends.
async fn exchange(cluster: &Cluster, id: usize, request: &str, sequel: &str) -> String {
    let stream = TcpStream::connect(cluster.addresses(id)[1].to_string()).await;
    let mut stream = BufReader::new(stream.unwrap());
    stream.write_all(request.as_bytes()).await.unwrap();

    let mut received = read_head(&mut stream).await;
    if received.starts_with("HTTP/1.1 100") {
        stream.write_all(sequel.as_bytes()).await.unwrap();
        received += &read_head(&mut stream).await;
    } else if received.starts_with("HTTP/1.1 101") {
        stream.write_all(sequel.as_bytes()).await.unwrap();
        stream.shutdown().await.unwrap();
    }

    stream.read_to_string(&mut received).await.unwrap();
    received
}

#[tokio::test]
async fn a_handler_and_its_client_see_the_same_at_a_host_with_a_replica_and_at_one_without() {
    let cluster = Cluster::with_elections(2, "placement.replicas = 1\nopen = true");
    let _applications = start(&cluster).await;

    let request =
        |line: &str, rest: &str| format!("{line} HTTP/1.1\r\n{HOST}connection: close\r\n{rest}");
    let browser = "origin: http://acme.example.test\r\nreferer: http://acme.example.test/\r\n\
                   cookie: a=1\r\ncookie: b=ü\r\nauthorization: Bearer mine\r\n\r\n";
    let hop_by_hop = "connection: x-hop, te\r\nx-hop: 1\r\nte: trailers\r\nupgrade: h2c\r\n\r\n";
    let chunked = "transfer-encoding: chunked\r\n\r\n2\r\nab\r\n1\r\nc\r\n0\r\n\r\n";
    let large = format!("content-length: 300000\r\n\r\n{}", "x".repeat(300_000));
    let expects = "expect: 100-continue\r\ncontent-length: 6\r\n\r\n";
    let upgrade = "connection: Upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n\r\n";

    for (request, expected) in [
        (
            request("GET /echo/a%2Fb//../c?d=%20&d", "\r\n"),
            "acme.example.test",
        ),
        (request("POST /echo", browser), "referer"),
        (request("GET /echo", hop_by_hop), "x-hop"),
        (request("PATCH /echo", chunked), "x-client: the client"),
        (request("GET /echo", chunked), "200 OK"),
        (request("PUT /echo", &large), "200 OK"),
        (request("PUT /echo", "content-length: 0\r\n\r\n"), "200 OK"),
        (request("PUT /echo", expects), "100 Continue"),
        (request("PUT /error", expects), "closed"),
        (request("OPTIONS /echo", "\r\n"), "OPTIONS"),
        (request("HEAD /echo", "\r\n"), "content-length"),
        (request("GET /redirect", "\r\n"), "set-cookie: b=2"),
        (request("DELETE /nothing", "\r\n"), "204 No Content"),
        (request("GET /missing", "\r\n"), "404 Not Found"),
        (request("GET /stream", "\r\n"), "5\r\nevent"),
        (request("HEAD /stream", "\r\n"), "200 OK"),
        (request("POST /draw", "idempotency-key: a\r\n\r\n"), "\n\n3"),
        (format!("GET /stream HTTP/1.0\r\n{HOST}\r\n"), "\n\nevent"),
        (
            "GET http://acme.example.test/echo/a HTTP/1.0\r\n\r\n".into(),
            "200 OK",
        ),
        (
            format!("GET /socket HTTP/1.1\r\n{HOST}{upgrade}"),
            "\n\nsequel",
        ),
    ] {
        let first = exchange(&cluster, 1, &request, "sequel").await;
        let second = exchange(&cluster, 2, &request, "sequel").await;
        assert_eq!(first, second, "{request:.200}");
        assert!(first.contains(expected), "{request:.200}: {first}");
    }
}

#[tokio::test]
async fn a_request_is_not_forwarded_beyond_max_forwards() {
    let cluster = Cluster::with_elections(2, "placement.replicas = 1\nopen = true");
    let _applications = start(&cluster).await;

    for (max, at_one_host) in [(0, "503 Service"), (5, r#""max-forwards", "4""#)] {
        let request = format!(
            "OPTIONS /echo HTTP/1.0\r\n{HOST}max-forwards: {max}\r\nprefer: wait=0\r\n\r\n"
        );
        let both =
            exchange(&cluster, 1, &request, "").await + &exchange(&cluster, 2, &request, "").await;
        assert_eq!(both.matches(at_one_host).count(), 1, "{both}");
    }
}

#[tokio::test]
#[cfg(feature = "tls")]
async fn routing_and_handlers_see_the_certificate_of_the_client_at_every_host() {
    use clap::{Args as _, FromArgMatches as _};
    use raft_admin::certs::CertsOptions;

    let cluster = Cluster::with_elections(2, "placement.replicas = 1\nhttps = true");
    let place = cluster.place.path();
    let words = "certs --cluster orders --node 1,2 --operator acme --directory".split(' ');
    let command = CertsOptions::augment_args(clap::Command::new("certs"));
    let arguments = command.get_matches_from(words.chain(place.to_str()));
    raft_admin::certs::run(&CertsOptions::from_arg_matches(&arguments).unwrap()).unwrap();

    for id in 1..=2 {
        let keys = format!(
            "https = true\nraft.tls = {{ certificate = 'node-{id}.pem', key = 'node-{id}.key', authorities = 'authority.pem' }}"
        );
        cluster.edit(id, "https = true", &keys);
        cluster.edit(id, "'tcp'", "'tls'");
    }
    let _applications = start(&cluster).await;

    let [authority, certificate, key] =
        ["authority.pem", "acme.pem", "acme.key"].map(|name| place.join(name));
    let client = raft_http::HttpClient::trusting(&authority, Some((&certificate, &key))).unwrap();
    for id in 1..=2 {
        let request = Request::get(format!("https://{}/echo", cluster.addresses(id)[1]));
        let response = client.send(request.body(Body::empty()).unwrap()).await;
        let seen = to_bytes(response.unwrap().into_body(), usize::MAX)
            .await
            .unwrap();
        let seen = String::from_utf8_lossy(&seen);
        assert!(seen.contains(r#"names: ["acme"], node: None"#), "{seen}");
    }
}
