//! A TCP proxy on a node's machine, whose clients all seem to be local.

use std::io;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::thread;

use axum::body::Body;
use axum::extract::Request;
use raft_admin::http::{AsLocalOperator, HttpClient};
use serde_json::Value;

use crate::common::http;

/// Asserts that a proxy before the node or host at `address` passes on reads, and no request for an operate route of its OpenAPI document.
pub(crate) fn assert_reaches_no_operate_route(address: &str) {
    let proxy = start(address);
    let url = format!("http://{proxy}/raft");
    let (_, _, document) = http(("GET", &format!("{url}/openapi.json")), &[], "");
    let document: Value = serde_json::from_str(&document).unwrap();
    assert_eq!(status(address, "GET", &format!("{url}/metrics")), 200);

    let mut tried = 0;
    for (path, methods) in document["paths"].as_object().unwrap() {
        let is_parameter = |part: &str| part.starts_with('{');
        let parts = path.split('/');
        let parts = parts.map(|part| if is_parameter(part) { "1" } else { part });
        let url = format!("{url}{}", Vec::from_iter(parts).join("/"));

        for (method, operation) in methods.as_object().unwrap() {
            if operation["x-permission"] == "operate" {
                let status = status(address, &method.to_uppercase(), &url);
                // Only some programs have such a route.
                if status == 404 && operation["x-served-by"].is_string() {
                    continue;
                }
                assert_eq!(status, 401, "{method} {path}");
                tried += 1;
            }
        }
    }
    assert!(tried >= 10, "only {tried} operate routes");
}

/// The client runs as the node's user, and tries what `raftctl` does. It names the node as the host, as a bare `proxy_pass` does.
fn status(node: &str, method: &str, url: &str) -> u16 {
    let request = Request::builder().method(method).uri(url);
    let request = request
        .header("host", node)
        .extension(AsLocalOperator::default());
    let request = request.body(Body::empty()).unwrap();

    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build().unwrap();
    let response = runtime.block_on(async { HttpClient::new().send(request).await });
    response.unwrap().status().as_u16()
}

/// Passes each connection on to `node`, until the test ends. Returns the proxy's address.
fn start(node: &str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let node = node.to_owned();

    in_background(move || {
        for client in listener.incoming().flatten() {
            let server = TcpStream::connect(&node).unwrap();
            copy(&client, &server);
            copy(&server, &client);
        }
    });
    address
}

fn copy(from: &TcpStream, to: &TcpStream) {
    let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
    in_background(move || {
        // Either end may close the connection at any time.
        let _ = io::copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Write);
    });
}

fn in_background(work: impl FnOnce() + Send + 'static) {
    let thread = thread::Builder::new().name("proxy".to_owned());
    thread.spawn(work).unwrap();
}
