//! The routes that a service adds to the admin API are in its OpenAPI document.

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use raft_admin::server::Tokens;
use raft_http::HttpClient;
use serde_json::Value;

use super::{Cluster, Tickets};
use crate::{Access, Group, Groups, Service};

/// The paths that the document ascribes to this crate. Each exists, and needs the operate permission.
async fn added_paths(service: Service) -> Vec<String> {
    let tokens = Tokens {
        write: "write".into(),
        operate: "operate".into(),
        ..Tokens::default()
    };
    let service = service.access(move |_| Access::Tokens(tokens.clone()));
    let cluster = Cluster::new(1, "open = true");
    let application = cluster.embed(1, service).await;

    let status = async |method: &str, path: &str, token: &str| {
        let [_, http] = cluster.addresses(1);
        let request = Request::builder()
            .method(method.to_uppercase().as_str())
            .uri(format!("http://{http}/raft{path}"))
            .header("authorization", format!("Bearer {token}"))
            .body(Body::empty());
        let response = HttpClient::new().send(request.unwrap()).await;
        response.unwrap().status().as_u16()
    };

    let (_, document) = cluster.send(1, "GET", "/raft/openapi.json").await;
    let document: Value = serde_json::from_str(&document).unwrap();
    let mut paths = Vec::new();
    for (path, item) in document["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap() {
            if operation["x-served-by"] == "raft-service" {
                assert_eq!(operation["x-permission"], "operate");
                assert_eq!(status(method, path, "write").await, 403, "{path}");
                let permitted = status(method, path, "operate").await;
                assert!(matches!(permitted, 200 | 400), "{path}: {permitted}");
                paths.push(path.clone());
            }
        }
    }
    assert_eq!(status("post", "/unknown", "operate").await, 404);

    application.stop().await;
    paths.sort();
    paths
}

#[tokio::test]
async fn the_document_has_the_routes_that_a_service_adds() {
    let group = Group::in_memory(Tickets::default);
    let lone = Service::one_group("test-queues", group, Router::new());
    assert_eq!(added_paths(lone).await, ["/dropped-fields", "/shape"]);

    let groups = Groups::in_memory(|_| Tickets::default());
    let hosted = Service::many_groups("test-queues", groups, Router::new());
    assert_eq!(
        added_paths(hosted).await,
        ["/commands", "/dropped-fields", "/shape"]
    );
}
