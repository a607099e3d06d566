//! The commands of `kv` through the real binary: what they print, and how they end.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use raft_service::config::StoreKind;
use serde_json::json;

use crate::cluster::Cluster;
use crate::common::{
    KV, Killed, PATIENCE, await_status, fails, free_address, kv, succeeds, texts, unhurried,
};

#[tokio::test]
async fn what_is_put_is_read_at_every_node_until_it_is_removed() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    succeeds(&cluster.kv("put city Utrecht"));
    for id in 1..=3 {
        let one = cluster.url(id);
        let get = kv(&["get", "city", "--servers", &one]);
        assert_eq!(texts(&get).0, "Utrecht\n", "node {id}");
        // The change reaches the leader through any server.
        succeeds(&kv(&["put", "city", "Utrecht", "--servers", &one]));
    }
    assert!(succeeds(&cluster.kv("del city")).starts_with("removed"));
    fails(&cluster.kv("get city"), &["there is no key \"city\""]);
    cluster.stop_all().await.unwrap();
}

#[tokio::test]
async fn keys_are_compared_and_set_listed_and_watched_across_servers() {
    let mut cluster = Cluster::running(3, unhurried).await;
    let servers = [1, 2, 3].map(|id| cluster.url(id)).join(",");
    let command = |words: &str| {
        let mut command = Command::new(KV);
        command.args(words.split(' '));
        command.args(["--within", "60s", "--servers", &servers]);
        command
    };
    let run = |words: &str| command(words).output().unwrap();
    let entry = |words: &str| {
        let (stored, errors) = texts(&run(words));
        let entry = stored.trim().rsplit_once(" as entry ").expect(&errors).1;
        entry.to_owned()
    };
    let watch = command("watch a --after 0").stdout(Stdio::piped()).spawn();
    let mut watch = Killed(watch.unwrap());
    let mut lines = BufReader::new(watch.0.stdout.take().unwrap()).lines();
    let mut next = || lines.next().unwrap().unwrap();

    let first = entry("cas a 1 --if-absent");
    assert_eq!(next(), format!("{first}\tput\ta\t1"));
    cluster.stop(1).await.unwrap();
    let second = entry(&format!("cas a 2\x1b --if-version {first}"));
    for unmet in [
        "--if-absent",
        "--if-value 1",
        &format!("--if-version {first}"),
    ] {
        fails(
            &run(&format!("cas a 3 {unmet}")),
            &["condition was not met"],
        );
    }
    let pages: Vec<_> = (0..1001)
        .map(|at| json!({"key": format!("b{at}"), "value": ""}))
        .collect();
    while cluster
        .http(2, "POST /kv", &[], &json!(pages).to_string())
        .0
        == 503
    {}
    assert_eq!(
        texts(&run("list a")).0,
        format!("a\t{second}\t2\\u{{1b}}\n")
    );
    assert_eq!(texts(&run("list --json")).0.lines().count(), 1002);
    let third = entry("cas a --delete --if-value 2\x1b");
    assert_eq!(next(), format!("{second}\tput\ta\t2\\u{{1b}}"));
    assert_eq!(next(), format!("{third}\tdel\ta"));
    let mut beyond = Command::new(KV);
    beyond.args("watch --after 99999 --within 60s --servers".split(' '));
    let gone = beyond.arg(cluster.url(2)).output().unwrap();
    fails(&gone, &["read the keys again"]);
    cluster.stop_all().await.unwrap();
}

#[tokio::test]
async fn nodes_in_memory_form_a_cluster_too() {
    let mut cluster = Cluster::running(3, |config| {
        config.raft.store = StoreKind::Memory;
    })
    .await;
    cluster.put("city", "Utrecht").await;
    for id in 1..=3 {
        assert_eq!(cluster.get(id, "city").await, "Utrecht");
        assert!(!cluster.data_directory(id).exists(), "nothing is written");
    }
    cluster.stop_all().await.unwrap();
}

#[tokio::test]
async fn the_status_is_a_table_for_people_and_json_for_programs() {
    let mut cluster = Cluster::running(3, unhurried).await;
    let config = cluster.config_path(1);
    let (table, _) = texts(&await_status(&config, "healthy, can lose 1 more node"));
    assert_eq!(table.matches("follower").count(), 2, "{table}");
    cluster.kill(3);
    let (json, _) = texts(&cluster.kv("status --json"));
    let status: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(status["nodes"][0]["report"]["id"], 1, "{json}");
    assert!(status["nodes"][2]["error"].is_string(), "{json}");
    cluster.stop_all().await.unwrap();
}

#[tokio::test]
async fn a_change_without_a_majority_ends_as_unknown_or_as_not_done_and_says_which() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    let leader = cluster.leader().await;
    for id in (1..=3).filter(|id| *id != leader) {
        cluster.kill(id);
    }
    let put = cluster.kv("put city Utrecht --within 2s");
    let (_, said) = texts(&put);
    match put.status.code() {
        Some(3) => assert!(said.contains("the outcome is unknown"), "{said}"),
        Some(1) => assert!(said.contains("nothing was done"), "{said}"),
        other => panic!("exit code {other:?}: {said}"),
    }
    // A read needs a majority too.
    fails(&cluster.kv("get city --within 1s"), &[]);
    cluster.kill(leader);
}

#[test]
fn servers_that_are_not_there_are_reported_with_their_address() {
    let nobody = free_address().to_string();
    let get = kv(&["get", "city", "--within", "2s", "--servers", &nobody]);
    fails(&get, &[&nobody, "cannot be reached"]);
    let status = kv(&["status", "--servers", &nobody]);
    assert_eq!(status.status.code(), Some(1));
    assert!(texts(&status).0.contains("no node answers"));
}

#[test]
fn a_command_without_servers_or_with_a_bad_address_is_refused() {
    assert_eq!(kv(&["get", "city"]).status.code(), Some(2));
    let bad = kv(&["get", "city", "--servers", "localhost"]);
    fails(&bad, &["write HOST:PORT"]);
}

#[tokio::test]
async fn the_leadership_is_handed_over() {
    let mut cluster = Cluster::running(3, unhurried).await;
    cluster.put("city", "Utrecht").await;
    let successor = 1 + cluster.leader().await % 3;
    let told = succeeds(&cluster.kv(&format!("transfer {successor}")));
    assert_eq!(told, format!("node {successor} leads\n"));
    fails(&cluster.kv("transfer 9"), &["9"]);
    succeeds(&cluster.kv("transfer"));
    cluster.stop_all().await.unwrap();
}

#[tokio::test]
async fn a_value_is_read_as_fresh_as_is_asked_for() {
    let mut cluster = Cluster::running(3, |config| {
        config.raft.tuning.lease_reads = true;
    })
    .await;
    cluster.put("city", "Utrecht").await;
    for freshness in ["linearizable", "lease", "bounded=1us"] {
        let get = cluster.kv(&format!("get city --read {freshness}"));
        assert_eq!(texts(&get).0, "Utrecht\n", "{freshness}");
    }
    // Without the others, only the node's own data is left.
    let last = cluster.leader().await;
    for id in (1..=3).filter(|id| *id != last) {
        cluster.kill(id);
    }
    let address = cluster.url(last);
    let servers = ["--within", "2s", "--servers", &address];
    let get = |freshness| {
        let words = ["get", "city", "--read", freshness];
        kv(&[&words[..], &servers].concat())
    };
    assert_eq!(texts(&get("local")).0, "Utrecht\n");
    assert_eq!(get("linearizable").status.code(), Some(1));
    let bad = get("fresh");
    assert_eq!(bad.status.code(), Some(2));
    assert!(texts(&bad).1.contains("bounded=2s"), "{:?}", texts(&bad));
    cluster.kill(last);
}

/// The service manager learns when the server can be reached, and the paths in its file do not depend on where it
/// was started.
#[cfg(feature = "wal")]
#[tokio::test]
async fn a_service_manager_can_start_a_server_from_anywhere() {
    use std::os::unix::net::UnixDatagram;

    let mut cluster = Cluster::running(1, |_| {}).await;
    cluster.stop(1).await.unwrap();
    let config = cluster.config_path(1);
    let text = std::fs::read_to_string(&config).unwrap();
    let text = text.replace(cluster.file("").to_str().unwrap(), "");
    assert!(text.contains("directory = \"node-1\""), "{text}");
    std::fs::write(&config, text).unwrap();

    let socket = cluster.file("notify");
    let manager = UnixDatagram::bind(&socket).unwrap();
    manager.set_read_timeout(Some(PATIENCE)).unwrap();
    let socket = socket.display();
    cluster.wrap(&format!("cd /\nNOTIFY_SOCKET={socket} exec {KV} \"$@\""));
    cluster.start(1).unwrap();
    let heard = || {
        let mut buffer = [0; 64];
        let count = manager.recv(&mut buffer).unwrap();
        String::from_utf8(buffer[..count].to_vec()).unwrap()
    };
    assert_eq!(heard(), "READY=1");
    let status = cluster.client().status_of(&cluster.url(1), PATIENCE).await;
    assert!(status.unwrap().last > 0, "it has its data");
    cluster.stop(1).await.unwrap();
    assert_eq!(heard(), "STOPPING=1");
}
