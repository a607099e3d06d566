//! Tests of the access rules, through their public interface.

use std::net::{Ipv4Addr, SocketAddr};

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{ConnectInfo, Request};
use axum::http::header::{AUTHORIZATION, HOST};
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use axum::routing::any;
use futures_util::FutureExt as _;
use futures_util::StreamExt as _;
use futures_util::stream::{pending, repeat};
use raft_base::Problem;
use raft_core::id::ClusterId;
use raft_transport_stream::tls::NamePattern;
use tower_service::Service as _;

use super::proof::Proof;
use super::right::{NO_CERTIFICATE, NO_TOKEN};
use super::tokens::each_token;
use super::{Access, AccessConfig, Certificates, CurrentAccess, Right, Tokens};
use crate::local::{self, KnownLocalOperator};
use crate::server_state::ServerAddress;
use crate::{ClientCertificate, HttpClient, HttpServer};

const FORBIDDEN: Option<StatusCode> = Some(StatusCode::FORBIDDEN);
const UNAUTHORIZED: Option<StatusCode> = Some(StatusCode::UNAUTHORIZED);

/// The status of the rejection. `None` if the request is granted.
fn code(access: &Access, right: Right, request: &Request) -> Option<StatusCode> {
    let rejection = access.check(right, request).err();
    rejection.map(|problem| problem.status())
}

fn with_token(token: &str) -> Request {
    let request = Request::builder().header(AUTHORIZATION, format!("Bearer {token}"));
    request.body(Body::empty()).unwrap()
}

fn from(address: &str, headers: &[(&'static str, &str)]) -> Request {
    let address: SocketAddr = address.parse().unwrap();
    let request = Request::builder().extension(ConnectInfo(address));
    let mut request = request.body(Body::empty()).unwrap();
    for (name, value) in [("host", "localhost:9001")].iter().chain(headers) {
        request.headers_mut().insert(*name, value.parse().unwrap());
    }
    request
}

fn local(headers: &[(&'static str, &str)]) -> Request {
    from("127.0.0.1:9", headers)
}

fn tokens(read: &str, write: &str, operate: &str) -> Access {
    Access::Tokens(Tokens {
        read: read.into(),
        write: write.into(),
        operate: operate.into(),
    })
}

#[test]
fn without_tokens_only_the_own_machine_is_served() {
    let code = |request| code(&Access::Loopback, Right::Write, &request);
    assert_eq!(code(local(&[])), None);
    assert_eq!(code(from("10.0.0.1:9", &[])), FORBIDDEN);
    assert_eq!(code(Request::default()), FORBIDDEN);
}

#[test]
fn a_local_client_operates_only_with_the_local_token_and_that_serves_nobody_else() {
    let own = format!("Bearer {}", local::own_token().unwrap());
    let own = [("authorization", own.as_str())];
    let operate = |access, request| code(&access, Right::Operate, &request);

    assert_eq!(operate(Access::Loopback, local(&own)), None);
    assert_eq!(operate(Access::Loopback, local(&[])), UNAUTHORIZED);
    let guess = local(&[("authorization", "Bearer guess")]);
    assert_eq!(operate(Access::Loopback, guess), UNAUTHORIZED);
    assert_eq!(
        operate(Access::Loopback, from("10.0.0.1:9", &own)),
        FORBIDDEN
    );
    assert_eq!(operate(tokens("", "", "change"), local(&own)), UNAUTHORIZED);

    let rejection = tokens("", "", "change").check(Right::Operate, &local(&own));
    assert!(rejection.unwrap_err().message.contains("operate_token"));
}

#[test]
fn a_placeholder_or_a_comment_is_no_token() {
    for public in [
        "${OPERATE_TOKEN}",
        "$TOKEN",
        "%TOKEN%",
        "--------",
        "# Operators",
    ] {
        for field in [public.to_owned(), format!("{public}\nreal")] {
            let access = tokens("", "", &field);
            let code = code(&access, Right::Read, &with_token(public));
            assert_eq!(code, UNAUTHORIZED, "{field}");
            assert_ne!(access.own_token().as_deref(), Some(public));
        }
    }
}

#[test]
fn a_configuration_rejects_a_public_text_as_its_only_token_and_drops_one_beside_a_real_token() {
    let read =
        |token| serde_json::from_value::<AccessConfig>(serde_json::json!({ "read_token": token }));
    let file = tempfile::NamedTempFile::new().unwrap();

    for (public, expected) in [
        ("${TOKEN}", "placeholder"),
        (file.path().to_str().unwrap(), "path"),
    ] {
        let error = read(vec![public]).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");

        let field = read(vec![public, "#real", "new"]).unwrap().read_token;
        assert_eq!(Vec::from_iter(each_token(&field)), ["#real", "new"]);
    }
}

#[test]
fn a_client_is_local_only_if_both_ends_are_loopback() {
    for (client, server, expected) in [
        ("127.0.0.1:9", Some("127.0.0.1:1"), None),
        ("127.0.0.6:9", Some("127.0.0.6:1"), None),
        ("[::ffff:127.0.0.1]:9", Some("[::ffff:127.0.0.1]:1"), None),
        ("127.0.0.6:9", Some("10.0.0.1:1"), FORBIDDEN),
        ("127.0.0.1:9", Some("10.0.0.1:1"), FORBIDDEN),
        ("10.0.0.1:9", Some("127.0.0.1:1"), FORBIDDEN),
        ("127.0.0.2:9", None, None),
        ("127.0.0.6:9", None, FORBIDDEN),
    ] {
        let mut request = from(client, &[]);
        if let Some(server) = server {
            let server = ServerAddress(server.parse().unwrap());
            request.extensions_mut().insert(server);
        }

        let code = code(&Access::Loopback, Right::Write, &request);
        assert_eq!(code, expected, "{client} to {server:?}");
    }
}

#[tokio::test]
async fn the_server_tells_the_address_to_which_a_client_has_connected() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let echo = async |request: Request| Proof::of(&request).to.unwrap().to_string();
    let routes = Router::new().fallback(echo);
    tokio::spawn(HttpServer::new(listener).serve(routes, std::future::pending()));

    let request = Request::get(format!("http://{address}/")).body(Body::empty());
    let response = HttpClient::new().send(request.unwrap()).await.unwrap();

    let told = axum::body::to_bytes(response.into_body(), usize::MAX).await;
    assert_eq!(told.unwrap(), address.to_string());
}

#[test]
fn a_replaced_token_gives_no_right_any_more() {
    let current = CurrentAccess::new(tokens("", "", "old"));
    let access = Access::Any(vec![Access::Current(current.clone())]);
    let code = |token| code(&access, Right::Operate, &with_token(token));
    assert_eq!(code("old"), None);
    current.set(tokens("", "", "new"));
    assert_eq!(code("old"), UNAUTHORIZED);
    assert_eq!(code("new"), None);
    assert_eq!(access.own_token().as_deref(), Some("new"));
}

#[test]
fn both_tokens_of_a_rotation_give_their_right_and_no_more() {
    let config = serde_json::json!({
        "read_token": ["r1", "r2"],
        "write_token": ["w1", "", " w2\n"],
        "operate_token": ["o1", "o2"],
    });
    let config: AccessConfig = serde_json::from_value(config).unwrap();
    let access = config.rule(ClusterId::from_name("orders"), true).unwrap();
    let highest = |token| {
        [Right::Operate, Right::Write, Right::Read]
            .into_iter()
            .find(|right| access.check(*right, &with_token(token)).is_ok())
    };

    assert_eq!(["r1", "r2"].map(highest), [Some(Right::Read); 2]);
    assert_eq!(["w1", "w2"].map(highest), [Some(Right::Write); 2]);
    assert_eq!(["o1", "o2"].map(highest), [Some(Right::Operate); 2]);
    assert_eq!(["", "o1 o2"].map(highest), [None; 2]);
    assert_eq!(access.own_token().as_deref(), Some("o1"));
}

async fn send(routes: &Router, token: &str, body: Body) -> Response {
    let request = with_token(token).map(|_| body);
    routes.clone().call(request).await.unwrap()
}

#[tokio::test]
async fn a_stream_ends_when_its_token_does_whether_it_is_busy_or_idle() {
    type Part = Result<&'static str, Problem>;
    let streams: [fn() -> Body; 2] = [
        || Body::from_stream(repeat(Part::Ok("line"))),
        || Body::from_stream(pending::<Part>()),
    ];
    for stream in streams {
        let inner = CurrentAccess::new(tokens("look", "old", ""));
        let outer = CurrentAccess::new(Access::Any(vec![Access::Current(inner.clone())]));
        let routes = Router::new().route("/", any(move || async move { stream() }));
        let routes = Access::Current(outer).guard(routes, Right::Read);
        let open = async |token| {
            let response = send(&routes, token, Body::empty()).await;
            response.into_body().into_data_stream()
        };
        let mut revoked = open("old").await;
        let mut kept = open("look").await;
        let fails = |parts: &mut axum::body::BodyDataStream| {
            matches!(parts.next().now_or_never(), Some(Some(Err(_))))
        };
        assert!(!fails(&mut revoked) && !fails(&mut kept));
        inner.set(tokens("look", "new", ""));
        assert!(fails(&mut revoked) && !fails(&mut kept));
    }
}

#[tokio::test]
async fn an_upload_ends_when_its_token_does() {
    let current = CurrentAccess::new(tokens("look", "old", ""));
    let routes = Router::new().route("/", any(async |_: String| ()));
    let routes = Access::Current(current.clone()).guard(routes, Right::Write);
    let endless = Body::from_stream(pending::<Result<String, Problem>>());
    let mut upload = Box::pin(send(&routes, "old", endless));
    assert!((&mut upload).now_or_never().is_none());
    current.set(tokens("look", "new", ""));
    assert!(upload.now_or_never().unwrap().status().is_client_error());
}

#[test]
fn a_page_of_another_site_cannot_use_the_browser_of_an_operator() {
    let code = |right, host: &str, site: &str| {
        let mut request = local(&[("host", host), ("origin", site)]);
        request.extensions_mut().insert(KnownLocalOperator);
        code(&Access::Loopback, right, &request)
    };
    let own = ("localhost:9001", "http://localhost:9001");
    assert_eq!(code(Right::Operate, own.0, own.1), None);
    let evil = "http://evil.example";
    assert_eq!(code(Right::Operate, own.0, evil), FORBIDDEN);
    assert_eq!(code(Right::Operate, own.0, "null"), FORBIDDEN);
    // The site's name has this machine's address.
    assert_eq!(code(Right::Read, "evil.example", evil), FORBIDDEN);
    assert_eq!(code(Right::Read, "[::1]:9001", "http://[::1]:9001"), None);
}

#[test]
fn a_request_through_a_local_proxy_needs_credentials() {
    let either = Access::Any(vec![Access::Loopback, tokens("look", "", "")]);
    for name in [
        "forwarded",
        "via",
        "x-real-ip",
        "x-forwarded-for",
        "x-forwarded-proto",
    ] {
        let anonymous = code(&Access::Loopback, Right::Read, &local(&[(name, "x")]));
        assert_eq!(anonymous, FORBIDDEN, "{name}");
        let known = local(&[(name, "x"), ("authorization", "Bearer look")]);
        assert_eq!(code(&either, Right::Read, &known), None, "{name}");
    }
}

#[test]
fn a_link_or_an_image_of_a_different_site_starts_no_backup() {
    for (header, expected) in [
        (("sec-fetch-site", "cross-site"), FORBIDDEN),
        (("sec-fetch-site", "same-site"), FORBIDDEN), // A different port.
        (("referer", "http://other.example/page"), FORBIDDEN),
        (("sec-fetch-site", "same-origin"), None),
        (("sec-fetch-site", "none"), None), // A typed URL.
        (("referer", "http://localhost:9001/raft/page"), None),
    ] {
        let mut request = local(&[header]);
        request.extensions_mut().insert(KnownLocalOperator);
        let code = code(&Access::Loopback, Right::Operate, &request);
        assert_eq!(code, expected, "{header:?}");
    }
}

#[test]
fn a_token_from_a_file_matches_under_any_spelling_of_the_scheme() {
    let access = tokens("", "", "secret\n");
    let request = local(&[("authorization", "bearer secret")]);
    assert_eq!(code(&access, Right::Operate, &request), None);
    assert_eq!(access.own_token().as_deref(), Some("secret"));
}

#[test]
fn an_error_in_the_configuration_does_not_quote_a_token() {
    let read = serde_json::from_str::<AccessConfig>(r#"{"read_token": 987654}"#);
    let error = read.unwrap_err().to_string();
    assert!(
        error.contains("in quotes") && !error.contains("987654"),
        "{error}"
    );
}

#[test]
fn certificates_read_and_those_of_operators_and_nodes_operate() {
    let cluster = ClusterId::from_name("orders");
    let rule = Access::Certificates(Certificates {
        cluster,
        writers: vec!["carol".into()],
        operators: vec!["alice".into()],
    });
    let rule = Access::Any(vec![Access::Loopback, rule]);
    let mut node = ClientCertificate::default();
    node.node = NamePattern::default().parse(&NamePattern::default().name(7.into(), cluster));
    assert!(node.node.is_some());
    let code_of = |right, certificate| {
        let request = Request::builder().extension(certificate);
        code(&rule, right, &request.body(Body::empty()).unwrap())
    };
    for (right, name, expected) in [
        (Right::Operate, "alice", None),
        (Right::Read, "bob", None),
        (Right::Write, "carol", None),
        (Right::Operate, "carol", FORBIDDEN),
        (Right::Operate, "bob", FORBIDDEN),
    ] {
        let mut person = ClientCertificate::default();
        person.names = vec![name.into()];
        assert_eq!(code_of(right, person), expected, "{right:?}, {name}");
    }
    assert_eq!(code(&rule, Right::Read, &Request::default()), UNAUTHORIZED);
    assert_eq!(code_of(Right::Operate, node), None);
}

#[test]
fn a_wrong_token_gets_no_advice_on_certificates() {
    let config = AccessConfig {
        read_token: "look".into(),
        ..AccessConfig::default()
    };
    let access = config.rule(ClusterId::from_name("orders"), true).unwrap();
    let advice = |request| access.check(Right::Write, &request).unwrap_err().message;

    let wrong = advice(with_token("wrong"));
    assert_eq!(
        wrong,
        "the token is not valid: send a token that this node accepts"
    );
    assert!(advice(with_token("look")).contains("may only read"));
    assert!(advice(Request::default()).contains("certificate"));
}

#[test]
fn a_rejection_asks_for_a_token_only_if_the_node_has_one() {
    let code_of = |access: &Access| {
        access
            .check(Right::Read, &Request::default())
            .unwrap_err()
            .code
    };
    let config = AccessConfig {
        operators: vec!["ann".into()],
        ..AccessConfig::default()
    };
    let without = config.rule(ClusterId::from_name("orders"), true).unwrap();
    assert_eq!(code_of(&without), NO_CERTIFICATE);

    let mut rules = vec![without, tokens("look", "", "")];
    assert_eq!(code_of(&Access::Any(rules.clone())), NO_TOKEN);
    rules.reverse();
    assert_eq!(code_of(&Access::Any(rules)), NO_TOKEN);
}

#[test]
fn a_token_gives_its_right_and_no_more() {
    let access = tokens("look", "write", "change");
    let code_of = |right, token: &str| code(&access, right, &with_token(token));
    assert_eq!(code_of(Right::Read, "look"), None);
    assert_eq!(code_of(Right::Operate, "change"), None);
    assert_eq!(code_of(Right::Read, "change"), None);
    assert_eq!(code_of(Right::Write, "write"), None);
    assert_eq!(code_of(Right::Write, "look"), FORBIDDEN);
    assert_eq!(code_of(Right::Operate, "look"), FORBIDDEN);
    assert_eq!(code_of(Right::Operate, "write"), FORBIDDEN);
    for wrong in ["", "lool", "looks"] {
        assert_eq!(code_of(Right::Read, wrong), UNAUTHORIZED);
    }
    let empty = Access::Tokens(Tokens::default());
    assert_eq!(code(&empty, Right::Read, &with_token("")), UNAUTHORIZED);
}

#[test]
fn an_admission_does_not_keep_the_buffer_of_the_headers() {
    let buffer = Bytes::from(b"127.0.0.1:9001Bearer token".to_vec());
    let shared = |part| HeaderValue::from_maybe_shared(buffer.slice(part)).unwrap();
    let mut request = Request::get("/")
        .header(HOST, shared(0..14))
        .header(AUTHORIZATION, shared(14..26))
        .extension(ConnectInfo(SocketAddr::from((Ipv4Addr::LOCALHOST, 1))))
        .body(Body::empty())
        .unwrap();

    let access = Access::Loopback;
    let _admission = access.admission(Right::Read, &mut request).unwrap();
    drop(request);
    assert!(buffer.is_unique());
}
