//! The HTTP API as any program uses it.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::common::{KV, PATIENCE, http, kv, succeeds, texts, unhurried};

fn json_of(body: &str) -> Value {
    serde_json::from_str(body).expect(body)
}

#[tokio::test]
async fn any_node_changes_and_reads_keys() {
    let mut cluster = Cluster::running(3, unhurried).await;
    for id in 1..=3 {
        let (status, _, body) = cluster.http(id, "PUT /kv/a/b%20c", &[], "Utrecht");
        assert_eq!((status, &json_of(&body)["existed"]), (200, &json!(id > 1)));
        let (status, head, value) = cluster.http(id, "GET /kv/a/b%20c?read=bounded=1us", &[], "");
        assert_eq!((status, value.as_str()), (200, "Utrecht"));
        let tag = format!("etag: \"{}\"", json_of(&body)["index"]);
        assert!(head.contains(&tag), "{head}");
        assert!(head.contains("raft-epoch: 0"), "{head}");
    }
    let (status, _, body) = cluster.http(1, "DELETE /kv/a%2Fb%20c", &[], "");
    assert_eq!((status, &json_of(&body)["existed"]), (200, &json!(true)));
    let (status, _, body) = cluster.http(1, "GET /kv/a%2Fb%20c", &[], "");
    assert_eq!((status, &json_of(&body)["code"]), (404, &json!("no_key")));
    cluster.stop_all().await.unwrap();
}

#[tokio::test]
async fn a_change_with_a_condition_is_made_only_if_it_is_met() {
    let mut cluster = Cluster::running(1, |_| {}).await;
    let put = |condition: &str, value: &str| cluster.http(1, "PUT /kv/city", &[condition], value);
    let (status, _, body) = put("If-None-Match: *", "Utrecht");
    assert_eq!(status, 200, "{body}");
    let first = format!("If-Match: \"{}\"", json_of(&body)["index"]);
    assert_eq!(put("If-None-Match: *", "Delft").0, 412);
    assert_eq!(put(&first, "Delft").0, 200);
    let (status, _, body) = put(&first, "Leiden");
    assert_eq!(status, 412);
    assert_eq!(json_of(&body)["code"], "condition_failed", "{body}");
    assert_eq!(put("If-Match: Utrecht", "Leiden").0, 400);
    assert_eq!(cluster.http(1, "GET /kv/city", &[], "").2, "Delft");
    assert_eq!(cluster.http(1, "POST /raft/snapshot", &[&first], "").0, 412);
    cluster.stop_all().await.unwrap();
}

#[tokio::test]
async fn several_changes_are_made_together_and_keys_are_listed_in_pages() {
    let mut cluster = Cluster::running(1, |_| {}).await;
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
    let mut cluster = Cluster::running(3, unhurried).await;
    let named = ["Idempotency-Key: order 17"];
    let put = |id: u64, headers: &[&str], value: &str| {
        let (status, _, body) = cluster.http(id, "PUT /kv/city", headers, value);
        assert_eq!(status, 200, "{body}");
        json_of(&body)
    };
    let first = put(1, &named, "Utrecht");
    put(2, &[], "Delft");
    assert_eq!(put(3, &named, "Utrecht"), first);
    let (status, _, body) = cluster.http(1, "PUT /kv/city", &named, "Leiden");
    assert_eq!(status, 422, "{body}");
    let empty = ["Idempotency-Key: "];
    assert_eq!(cluster.http(1, "PUT /kv/city", &empty, "Leiden").0, 400);
    assert_eq!(cluster.get(1, "city").await, "Delft");
    assert_eq!(cluster.http(1, "PUT /kv/town", &named, "Leiden").0, 200);
    assert_eq!(cluster.get(1, "town").await, "Leiden");
    let metrics = cluster.http(1, "GET /raft/metrics", &[], "").2;
    let mut lines = metrics.lines();
    let remembered = lines.find(|line| line.starts_with("raft_named_requests{"));
    // Two keys. A node that has not heard its peers' programs yet adds a reservation, and the plain put may have a random name.
    let remembered = remembered.unwrap().rsplit(' ').next().unwrap();
    assert!(matches!(remembered, "2" | "3" | "4" | "5"), "{metrics}");
    cluster.stop_all().await.unwrap();
}

#[tokio::test]
async fn changes_are_watched_from_an_entry_on() {
    let mut cluster = Cluster::running(3, |config| {
        unhurried(config);
        config.limits.stop_timeout.0 = Duration::from_secs(3600);
    })
    .await;
    cluster.put("a/1", "one").await;
    let url = format!("{}/kv", cluster.url(2));
    let page = json_of(&http(("GET", &url), &[], "").2);
    let first = cluster.put("a/2", "two").await;
    cluster.put("b", "other").await;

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
    let second = cluster.client.delete("a/1", PATIENCE).await.unwrap();
    let expected = json!({"key": "a/1", "value": null, "exists": false});
    assert_eq!(
        next(),
        json!({"index": second.index, "changes": [expected]})
    );
    // The open answer does not keep the server from stopping.
    cluster.stop(2).await.unwrap();
    cluster.stop_all().await.unwrap();
}

/// A server that may open few files keeps enough for itself.
#[cfg(feature = "wal")]
#[tokio::test]
async fn clients_that_do_nothing_stop_nobody() {
    let mut cluster = Cluster::running(3, unhurried).await;
    cluster.stop(1).await.unwrap();
    cluster.wrap(&format!("ulimit -n 300\nexec {KV} \"$@\""));
    cluster.start(1).unwrap();
    cluster.until(1, |_| true).await;
    let url = cluster.url(1);
    let address = url.trim_start_matches("http://");
    let idle: Vec<TcpStream> = (0..400)
        .map(|_| TcpStream::connect(address).unwrap())
        .collect();
    let (status, _, body) = cluster.http(1, "PUT /kv/city", &[], "Utrecht");
    assert_eq!(status, 200, "{body}");
    drop(idle);
    cluster.stop_all().await.unwrap();
}

#[cfg(feature = "tls")]
#[tokio::test]
async fn over_https_a_client_needs_a_certificate_or_a_token() {
    let mut cluster = Cluster::running(3, |config| {
        unhurried(config);
        config.https = true;
        config.access.operators = vec!["ann".into()];
        config.access.read_token = "look".into();
    })
    .await;
    let certificates = cluster.file("certificates");
    let file = |name: &str| certificates.join(name).display().to_string();
    let certs = ["certs", "--cluster", "test", "--operator", "ann,bob"];
    succeeds(&kv(&[&certs[..], &["--directory", &file("")]].concat()));

    let url = cluster.url(2);
    assert!(url.starts_with("https://"), "{url}");
    let authority = file("authority.pem");
    let servers = ["--within", "60s", "--servers", &url, "--ca", &authority];
    let run = |command: &[&str], proof: &[&str]| {
        let (output, errors) = texts(&kv(&[command, &servers, proof].concat()));
        format!("{output}{errors}")
    };
    let (put, get) = (["put", "city", "Utrecht"], ["get", "city"]);
    let [ann, bob] = ["ann", "bob"].map(|name| [".pem", ".key"].map(|end| file(name) + end));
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
