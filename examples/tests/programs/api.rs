//! The HTTP API as any program uses it.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::Instant;

use crate::common::{KV, PATIENCE, http, kv, running, texts, unhurried};

fn json_of(body: &str) -> Value {
    serde_json::from_str(body).expect(body)
}

#[tokio::test]
async fn any_node_changes_and_reads_keys() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = running(directory.path(), 3, unhurried).await;
    for id in 1..=3 {
        let at = |path: &str| format!("{}/kv/{path}", cluster.url(id));
        let (status, _, body) = http(("PUT", &at("a/b%20c")), &[], "Utrecht");
        assert_eq!((status, &json_of(&body)["existed"]), (200, &json!(id > 1)));
        let (status, head, value) = http(("GET", &at("a/b%20c?read=bounded=1us")), &[], "");
        assert_eq!((status, value.as_str()), (200, "Utrecht"));
        let tag = format!("etag: \"{}\"", json_of(&body)["index"]);
        assert!(head.contains(&tag), "{head}");
        assert!(head.contains("raft-epoch: 0"), "{head}");
    }
    let key = format!("{}/kv/a%2Fb%20c", cluster.url(1));
    let (status, _, body) = http(("DELETE", &key), &[], "");
    assert_eq!((status, &json_of(&body)["existed"]), (200, &json!(true)));
    let (status, _, body) = http(("GET", &key), &[], "");
    assert_eq!((status, &json_of(&body)["code"]), (404, &json!("no_key")));
    cluster.stop_all().await.unwrap();
}

#[tokio::test]
async fn a_change_with_a_condition_is_made_only_if_it_is_met() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = running(directory.path(), 1, |_| {}).await;
    let key = format!("{}/kv/city", cluster.url(1));
    let put = |condition: &str, value: &str| http(("PUT", &key), &[condition], value);
    let (status, _, body) = put("If-None-Match: *", "Utrecht");
    assert_eq!(status, 200, "{body}");
    let first = format!("If-Match: \"{}\"", json_of(&body)["index"]);
    assert_eq!(put("If-None-Match: *", "Delft").0, 412);
    assert_eq!(put(&first, "Delft").0, 200);
    let (status, _, body) = put(&first, "Leiden");
    assert_eq!(status, 412);
    assert_eq!(json_of(&body)["code"], "condition_failed", "{body}");
    assert_eq!(put("If-Match: Utrecht", "Leiden").0, 400);
    assert_eq!(http(("GET", &key), &[], "").2, "Delft");
    let admin = format!("{}/raft/snapshot", cluster.url(1));
    assert_eq!(http(("POST", &admin), &[&first], "").0, 412);
    cluster.stop_all().await.unwrap();
}

#[tokio::test]
async fn several_changes_are_made_together_and_keys_are_listed_in_pages() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = running(directory.path(), 1, |_| {}).await;
    let all = format!("{}/kv", cluster.url(1));
    let post = |changes: &Value| http(("POST", &all), &[], &changes.to_string());
    let keys = ["a", "b/1", "b/2", "b/3"];
    let changes = keys.map(|key| json!({"key": key, "value": key.to_uppercase()}));
    let (status, _, body) = post(&json!(changes));
    assert_eq!(status, 200, "{body}");
    let entry = json_of(&body)["index"].clone();

    let unmet = json!([{"key": "a", "value": null}, {"key": "c", "value": "C", "if": "exists"}]);
    assert_eq!(post(&unmet).0, 412);
    let met = json!([{"key": "a", "value": null, "if": {"changed_by": entry}}]);
    assert_eq!(post(&met).0, 200);
    let (status, _, body) = post(&json!([{"kye": "a"}]));
    assert_eq!((status, &json_of(&body)["code"]), (422, &json!("refused")));

    let list = |query: &str| json_of(&http(("GET", &format!("{all}?{query}")), &[], "").2);
    let page = list("prefix=b/&limit=2");
    assert_eq!(page["entries"][1]["value"], "B/2", "{page}");
    assert_eq!(page["next"], "b/2");
    let page = list("prefix=b/&limit=2&after=b/2");
    assert_eq!(page["entries"].as_array().unwrap().len(), 1, "{page}");
    assert_eq!(page["next"], Value::Null);
    assert_eq!(list("limit=0&after=b/1")["next"], "b/1");
    assert_eq!(list("")["entries"].as_array().unwrap().len(), 3);
    cluster.stop_all().await.unwrap();
}

#[tokio::test]
async fn a_request_with_an_idempotency_key_may_be_sent_again_to_any_node() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = running(directory.path(), 3, unhurried).await;
    let named = ["Idempotency-Key: order 17"];
    let put = |id: u64, headers: &[&str], value: &str| {
        let key = format!("{}/kv/city", cluster.url(id));
        let (status, _, body) = http(("PUT", &key), headers, value);
        assert_eq!(status, 200, "{body}");
        json_of(&body)
    };
    let first = put(1, &named, "Utrecht");
    put(2, &[], "Delft");
    assert_eq!(put(3, &named, "Utrecht"), first);
    let key = format!("{}/kv/city", cluster.url(1));
    let (status, _, body) = http(("PUT", &key), &named, "Leiden");
    assert_eq!(status, 422, "{body}");
    assert_eq!(http(("GET", &key), &[], "").2, "Delft");
    let different_key = format!("{}/kv/town", cluster.url(1));
    assert_eq!(http(("PUT", &different_key), &named, "Leiden").0, 200);
    assert_eq!(http(("GET", &different_key), &[], "").2, "Leiden");
    let metrics = format!("{}/raft/metrics", cluster.url(1));
    let metrics = http(("GET", &metrics), &[], "").2;
    let mut lines = metrics.lines();
    let remembered = lines.find(|line| line.starts_with("raft_named_requests{"));
    assert!(remembered.unwrap().ends_with(" 4"), "{metrics}");
    cluster.stop_all().await.unwrap();
}

#[tokio::test]
async fn changes_are_watched_from_an_entry_on() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = running(directory.path(), 3, unhurried).await;
    let client = cluster.client();
    client.put("a/1", b"one", PATIENCE).await.unwrap();
    let url = format!("{}/kv", cluster.url(2));
    let page = json_of(&http(("GET", &url), &[], "").2);
    let first = client.put("a/2", b"two", PATIENCE).await.unwrap();
    client.put("b", b"other", PATIENCE).await.unwrap();

    let (address, _) = url.trim_start_matches("http://").split_once('/').unwrap();
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let index = &page["index"];
    let (status, _, refusal) = http(("GET", &format!("{url}?watch=9999")), &[], "");
    assert_eq!(status, 410, "{refusal}");
    write!(
        stream,
        "GET /kv?watch={index}&prefix=a/ HTTP/1.1\r\nhost: {address}\r\n\r\n"
    )
    .unwrap();
    let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
    // Progress lines have no key.
    let mut next = || json_of(&lines.find(|line| line.contains("\"key\"")).unwrap());
    let expected = json!({"key": "a/2", "value": "two", "exists": true});
    assert_eq!(next(), json!({"index": first.index, "changes": [expected]}));
    let second = client.delete("a/1", PATIENCE).await.unwrap();
    let expected = json!({"key": "a/1", "value": null, "exists": false});
    assert_eq!(
        next(),
        json!({"index": second.index, "changes": [expected]})
    );
    // The open answer does not keep the server from stopping.
    let began = Instant::now();
    cluster.stop(2).await.unwrap();
    assert!(
        began.elapsed() < Duration::from_secs(4),
        "{:?}",
        began.elapsed()
    );
    cluster.stop_all().await.unwrap();
}

/// A server that may open few files keeps enough for itself.
#[cfg(feature = "wal")]
#[tokio::test]
async fn clients_that_do_nothing_stop_nobody() {
    let directory = tempfile::tempdir().unwrap();
    let limited = directory.path().join("kv-limited");
    let program = format!("#!/bin/sh\nulimit -n 300\nexec {KV} \"$@\"\n");
    std::fs::write(&limited, program).unwrap();
    std::fs::set_permissions(&limited, PermissionsExt::from_mode(0o755)).unwrap();
    let mut cluster = running(directory.path(), 3, unhurried).await;
    cluster.stop(1).await.unwrap();
    cluster.set_program(1, &limited);
    cluster.start(1).unwrap();
    let client = cluster.client();
    let is_up = cluster.wait_for(1, &client, PATIENCE, |_| true);
    is_up.await.unwrap();
    let url = cluster.url(1);
    let address = url.trim_start_matches("http://");
    let idle: Vec<TcpStream> = (0..400)
        .map(|_| TcpStream::connect(address).unwrap())
        .collect();
    let key = format!("{url}/kv/city");
    let (status, _, body) = http(("PUT", &key), &[], "Utrecht");
    assert_eq!(status, 200, "{body}");
    drop(idle);
    cluster.stop_all().await.unwrap();
}

#[cfg(feature = "tls")]
#[tokio::test]
async fn over_https_a_client_needs_a_certificate_or_a_token() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = running(directory.path(), 3, |config| {
        unhurried(config);
        config.https = true;
        config.access.operators = vec!["ann".into()];
        config.access.read_token = "look".into();
    })
    .await;
    let certificates = directory.path().join("certificates");
    let file = |name: &str| certificates.join(name).display().to_string();
    let certs = ["certs", "--cluster", "test", "--operator", "ann,bob"];
    let made = kv(&[&certs[..], &["--directory", &file("")]].concat());
    assert!(made.status.success(), "{:?}", texts(&made));

    let url = cluster.url(2);
    assert!(url.starts_with("https://"), "{url}");
    let authority = file("authority.pem");
    let servers = ["--within", "60s", "--servers", &url, "--ca", &authority];
    let run = |command: &[&str], proof: &[&str]| {
        let (output, errors) = texts(&kv(&[command, &servers, proof].concat()));
        format!("{output}{errors}")
    };
    let (put, get) = (["put", "city", "Utrecht"], ["get", "city"]);
    let (ann, bob) = (
        [file("ann.pem"), file("ann.key")],
        [file("bob.pem"), file("bob.key")],
    );
    let ann = ["--cert", &ann[0], "--key", &ann[1]];
    let bob = ["--cert", &bob[0], "--key", &bob[1]];
    let token = ["--token", "look"];
    assert!(run(&put, &ann).starts_with("stored"), "{}", run(&put, &ann));
    for reader in [&ann[..], &bob, &token] {
        assert_eq!(run(&get, reader), "Utrecht\n");
    }
    for (command, proof) in [
        (&put[..], &bob[..]),
        (&put, &token),
        (&put, &[]),
        (&get, &[]),
    ] {
        let said = run(command, proof);
        assert!(!said.contains("majority"), "{said}");
        assert!(
            said.contains("certificate") || said.contains("token"),
            "{said}"
        );
    }
    // The node's own file has all that a command on its machine needs.
    crate::common::await_status(&cluster.config_path(1), "healthy");
    cluster.stop_all().await.unwrap();
}
