//! A read-only mock of S3 on loopback. Its one bucket has the name `bucket`, and the files of a folder as its objects.

use std::fs;
use std::path::{Path, PathBuf};

use axum::Router;
use axum::http::Uri;
use axum::routing::get;

use crate::common::listen;

/// Returns the endpoint.
pub(crate) async fn serve(root: PathBuf) -> String {
    let answer = async move |uri: Uri| {
        let body = match uri.query() {
            Some(query) => list(&root, query).into_bytes(),
            None => fs::read(root.join(uri.path().strip_prefix("/bucket/").unwrap())).unwrap(),
        };
        (
            [
                ("etag", "1"),
                ("last-modified", "Thu, 01 Jan 2026 00:00:00 GMT"),
            ],
            body,
        )
    };

    let (listener, endpoint) = listen("http", "").await;
    let routes = Router::new().fallback_service(get(answer));
    tokio::spawn(async { axum::serve(listener, routes).await });
    endpoint
}

fn list(root: &Path, query: &str) -> String {
    const FACTS: &str = "<Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified>";
    let (_, prefix) = url::form_urlencoded::parse(query.as_bytes())
        .find(|(name, _)| name == "prefix")
        .unwrap();
    let (folder, _) = prefix.rsplit_once('/').unwrap();

    let mut items: Vec<String> = fs::read_dir(root.join(folder))
        .unwrap()
        .map(|entry| format!("{folder}/{}", entry.unwrap().file_name().display()))
        .filter(|key| key.starts_with(&*prefix))
        .map(|key| {
            if root.join(&key).is_dir() {
                format!("<CommonPrefixes><Prefix>{key}/</Prefix></CommonPrefixes>")
            } else {
                format!("<Contents><Key>{key}</Key>{FACTS}</Contents>")
            }
        })
        .collect();
    items.sort();
    format!("<ListBucketResult>{}</ListBucketResult>", items.concat())
}
