//! The OpenAPI document of a host has every route and no other, with its permission and the fields of its response.

use std::collections::BTreeSet;
use std::future::pending;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use raft_admin::http::{HttpClient, HttpServer};
use raft_admin::server::{Access, Tokens, host_router};
use raft_core::host::{GroupInfo, Host};
use raft_core::id::GroupId;
use raft_core::memory::MemoryHostStores;
use raft_core::{Config, Membership, Network};
use raft_kv::kv::KvMachine;
use serde_json::Value;
use tokio::net::TcpListener;

use super::openapi::{Operation, assert_is_well_formed, check, operations};
use super::routes::served;
use crate::common::PATIENCE;

/// Two hosts, and the URL of the first. Both are members of group 7.
async fn start() -> (Vec<Host>, String) {
    let (network, mut hosts) = (Network::new(), Vec::new());
    for id in [1, 2] {
        let machines = |_: &GroupInfo| Ok(KvMachine::new().0);
        let builder = Host::builder(
            id,
            MemoryHostStores::new().open(),
            network.transport(id),
            machines,
        );
        let mut config = Config::default();
        config.election_timeout = config.disk_stall_timeout;
        hosts.push(builder.config(config).start().await.unwrap());
    }

    let members = Membership::of_voters([(1, "a"), (2, "b")]).unwrap();
    let created = hosts[0].create(GroupId::new(7), members).within(PATIENCE);
    created.await.unwrap();

    let [read, write, operate] = ["read", "write", "operate"].map(String::from);
    let api = host_router(
        hosts[0].clone(),
        Access::Tokens(Tokens {
            read,
            write,
            operate,
        }),
    );
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(HttpServer::new(listener).serve(Router::new().nest("/raft", api), pending()));
    (hosts, url)
}

async fn ask(url: &str, (method, path): (&str, &str), body: &str) -> Value {
    let request = Request::builder()
        .method(method)
        .uri(format!("{url}/raft{path}"));
    let request = request.header("authorization", "Bearer operate");
    let request = request.header("content-type", "application/json");
    let request = request.body(Body::from(body.to_owned())).unwrap();
    let (head, body) = HttpClient::new().send(request).await.unwrap().into_parts();
    let body = to_bytes(body, 1 << 20).await.unwrap();
    assert_eq!(head.status, 200, "{method} {path}: {body:?}");
    serde_json::from_slice(&body).unwrap()
}

#[tokio::test]
async fn the_document_has_the_routes_and_permissions_of_a_host() {
    let (_hosts, url) = start().await;
    let document = ask(&url, ("GET", "/openapi.json"), "").await;
    assert_is_well_formed(&document, &document);

    let mut operations = operations(&document, "/raft");
    let ids = operations.iter().map(|it| it.facts["operationId"].as_str());
    assert_eq!(BTreeSet::from_iter(ids).len(), operations.len());
    for Operation { path, facts, .. } in &operations {
        let names_group = facts["parameters"].to_string().contains("parameters/group");
        assert_eq!(names_group, path.contains("{group}"), "{path}");
    }

    // A test of `raft-service` asks for the routes that it adds.
    operations.retain(|it| it.facts.get("x-served-by").is_none());
    let mut described = BTreeSet::from_iter(operations.iter().map(Operation::route));
    // No path of the document can name the mount point.
    described.insert(("GET", "/raft", "none"));

    let url_of = |path: &str| {
        // The other routes need a running replica.
        let stops = ["restart", "discard", "destroy"].map(|last| path.ends_with(last));
        let group = if stops.contains(&true) { "9" } else { "7" };
        url.clone() + &path.replace("{group}", group).replace("{file}", "api.js")
    };
    let served = served(&HttpClient::new(), url_of, &described).await;
    let differences = Vec::from_iter(served.symmetric_difference(&described));
    assert!(
        differences.is_empty(),
        "only served, or only described: {differences:?}"
    );
}

#[tokio::test]
async fn the_document_has_every_field_of_a_hosts_responses() {
    let (_hosts, url) = start().await;
    let document = ask(&url, ("GET", "/openapi.json"), "").await;

    let new =
        r#"{"id": 8, "label": "orders", "voters": [{"id": 1, "address": "a"}], "learners": []}"#;
    let schema = &document["components"]["schemas"]["NewGroup"];
    assert_eq!(
        check(&document, schema, &serde_json::from_str(new).unwrap()),
        Ok(())
    );

    for (method, path, group) in [
        ("POST", "/groups", ""),
        ("GET", "/host", ""),
        ("GET", "/hosts", ""),
        ("GET", "/groups", ""),
        ("GET", "/search", ""),
        ("GET", "/can-stop", ""),
        ("GET", "/usage", ""),
        ("GET", "/history", ""),
        ("GET", "/groups/{group}/cluster", "8"),
        ("POST", "/drain", ""),
        ("POST", "/resume", ""),
        ("POST", "/rebalance", ""),
        ("POST", "/hosts/rebalance", ""),
        ("POST", "/groups/{group}/restart", "8"),
        ("POST", "/groups/{group}/destroy", "8"),
        ("POST", "/groups/{group}/discard?accept_loss=true", "7"),
        ("GET", "/copies", ""),
        (
            "POST",
            "/groups/{group}/drop-copy?copy=1&accept_loss=true",
            "7",
        ),
    ] {
        let body = if (method, path) == ("POST", "/groups") {
            new
        } else {
            ""
        };
        let response = ask(&url, (method, &path.replace("{group}", group)), body).await;

        let path = path.split('?').next().unwrap();
        let content =
            &document["paths"][path][method.to_lowercase()]["responses"]["200"]["content"];
        let schema = &content["application/json"]["schema"];
        assert!(schema.is_object(), "{method} {path}");
        assert_eq!(
            check(&document, schema, &response),
            Ok(()),
            "{method} {path}"
        );
    }
}
