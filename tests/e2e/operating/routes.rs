//! The pages on the HTTP APIs have every route and no other, with its methods and its permission.

use std::collections::BTreeSet;

use axum::body::Body;
use axum::extract::Request;
use raft_admin::http::HttpClient;

use super::text::{code, page, quoted, rows, section};
use crate::cluster::Cluster;
use crate::common::unhurried;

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

/// The text on the routes that `kv` serves: its own, and the admin API of a node.
pub(super) fn pages_of_kv() -> String {
    page("../raft-kv/http-api.md") + section(&page("reference/admin-api.md"), "The API of a node")
}

/// An axum router cannot list its routes, so they are read from the sources.
#[test]
fn the_paths_match() {
    let page = [
        "reference/admin-api.md",
        "../raft-kv/http-api.md",
        "../examples/http-apis.md",
    ]
    .map(page)
    .concat();
    let code = code(".");
    let routes = code.split(".route(").skip(1);
    let paths = routes.filter_map(|route| route.trim_start().strip_prefix('"')?.split_once('"'));
    let paths: BTreeSet<String> = paths.map(|(path, _)| path.replace('*', "")).collect();
    let below_mount = |path: &str| match path {
        "/raft" => "/".to_owned(),
        _ => path.trim_start_matches("/raft").to_owned(),
    };
    let documented = documented(&page).into_iter();
    let documented = documented.map(|(_, path, _)| below_mount(path));
    assert_eq!(documented.collect::<BTreeSet<_>>(), paths);
}

#[tokio::test]
async fn the_methods_and_permissions_of_kv_match() {
    let mut cluster = Cluster::running(1, |config| {
        unhurried(config);
        config.https = true;
        config.access.read_token = "read".into();
        config.access.write_token = "write".into();
        config.access.operate_token = "operate".into();
    })
    .await;
    let config = cluster.config(1);
    let client = HttpClient::trusting(&config.raft.tls.unwrap().authorities, None).unwrap();
    let page = pages_of_kv();
    let documented = documented(&page);
    let url = |path: &str| cluster.url(1) + &path.replace(['{', '}'], "");
    assert_eq!(documented, served(&client, url, &documented).await);
    cluster.stop_all().await.unwrap();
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
