//! The OpenAPI documents and the pages on the examples' APIs have every path and no other.

use std::collections::BTreeSet;

use axum::body::Body;
use axum::extract::Request;
use raft_admin::http::HttpClient;
use serde_json::Value;

use super::text::{code, page, quoted, rows};

const METHODS: [&str; 5] = ["GET", "PUT", "POST", "DELETE", "PATCH"];
/// In ascending order. Each but the first is also the token that grants it.
const PERMISSIONS: [&str; 4] = ["none", "read", "write", "operate"];

/// The method, the path and the second cell of each request in a table.
pub(super) fn documented(page: &str) -> BTreeSet<(&str, &str, &str)> {
    let requests = rows(page).flat_map(|row| {
        let requests = quoted(row[0]).filter_map(|request| request.split_once(' '));
        requests.map(move |(method, path)| (method, path, row[1]))
    });
    let requests = requests.filter(|(method, ..)| METHODS.contains(method));
    requests.collect()
}

/// An axum router cannot list its routes, so they are read from the sources of these crates.
fn paths_in(crates: &[&str]) -> BTreeSet<String> {
    let code: String = crates.iter().map(|name| code(name)).collect();
    let routes = code.split(".route(").skip(1);
    let constants = code.split("const PATH: &str = ").skip(1);
    routes
        .chain(constants)
        .filter_map(|rest| rest.trim_start().strip_prefix('"')?.split_once('"'))
        .map(|(path, _)| path.replace('*', ""))
        .collect()
}

#[test]
fn the_openapi_documents_have_the_paths_of_the_admin_api() {
    let mut described = BTreeSet::new();
    for name in ["openapi.json", "openapi-host.json"] {
        let text = page(&format!("../raft-admin/src/server/routes/{name}"));
        let document: Value = serde_json::from_str(&text).unwrap();
        described.extend(document["paths"].as_object().unwrap().keys().cloned());
    }
    // A document can name the root of a group's routes, but not its own mount point.
    assert!(described.remove("/groups/{group}"));
    described.insert("/".to_owned());

    assert_eq!(described, paths_in(&["raft-admin", "raft-service"]));
}

/// A host merges both documents, so a component of its own would replace that of a node.
#[test]
fn the_openapi_documents_give_no_name_to_two_components() {
    let mut names = BTreeSet::new();
    for file in ["openapi.json", "openapi-host.json"] {
        let text = page(&format!("../raft-admin/src/server/routes/{file}"));
        let document: Value = serde_json::from_str(&text).unwrap();

        for (kind, components) in document["components"].as_object().unwrap() {
            for name in components.as_object().unwrap().keys() {
                assert!(names.insert(format!("{kind}/{name}")), "{kind}/{name}");
            }
        }
    }
}

#[test]
fn the_pages_of_the_examples_have_their_paths() {
    let pages = ["../raft-kv/http-api.md", "../examples/http-apis.md"].map(page);
    let documented = pages.iter().flat_map(|page| documented(page));
    let documented = BTreeSet::from_iter(documented.map(|(_, path, _)| path.to_owned()));
    assert_eq!(documented, paths_in(&["raft-kv", "examples", "benches"]));
}

/// The methods and permissions with which a server answers the paths of `routes`. Its tokens are the [`PERMISSIONS`].
pub(super) async fn served<'a>(
    client: &HttpClient,
    url: impl Fn(&str) -> String,
    routes: &BTreeSet<(&str, &'a str, &str)>,
) -> BTreeSet<(&'a str, &'a str, &'a str)> {
    let status = async |method: &str, path: &str, token: &str| {
        let request = Request::builder().method(method).uri(url(path));
        let request = request.header("authorization", format!("Bearer {token}"));
        let response = client.send(request.body(Body::empty()).unwrap()).await;
        response.unwrap().status().as_u16()
    };
    let paths: BTreeSet<&str> = routes.iter().map(|(_, path, _)| *path).collect();
    let mut served = BTreeSet::new();
    for (path, method) in paths.iter().flat_map(|path| METHODS.map(|it| (*path, it))) {
        for permission in PERMISSIONS {
            match status(method, path, permission).await {
                401 | 403 => continue,
                405 => {}
                404 if !path.contains('{') => {}
                _ => drop(served.insert((method, path, permission))),
            }
            break;
        }
    }
    served
}
