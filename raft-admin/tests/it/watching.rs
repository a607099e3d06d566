//! The output of `raftctl` about a running group.

#![cfg(all(feature = "redb", feature = "wal", feature = "certs"))]

use raft_test_support::{cluster_test, is_hosted};

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Output, Stdio};

use serde_json::{Value, json};

use crate::common::{output_of, said, says, tokens, until};
use crate::group::{Group, raftctl_at};

const TOKEN: &str = "s3cr3t";

async fn group(voters: u64, spares: u64) -> Group {
    let access = tokens(TOKEN, &format!("other-{TOKEN}"));
    Group::start(voters, spares, &access).await
}

fn command(url: &str, words: &str) -> Command {
    let mut command = raftctl_at(url, words);
    command.env("RAFT_TOKEN", TOKEN);
    command
}

/// Runs `raftctl` until it prints these words: on a busy machine, a look at a node may time out.
async fn prints(url: &str, arguments: &str, words: &str) -> Output {
    let run = async || output_of(command(url, arguments)).await;
    until(run, |output| said(output).contains(words)).await
}

#[cluster_test(worker_threads = 1)]
async fn status_names_the_cluster_and_the_version_of_each_node() {
    let group = group(2, 0).await;
    let url = &group.urls[0];
    let wait = "wait healthy --node 2 --within 60s";
    says(&command(url, wait).output().unwrap(), 0, "healthy");
    let status = prints(url, "status", &format!("v2       {}", group.urls[1])).await;
    says(&status, 0, "\ncluster orders (");
    let wait = "wait available --tolerance 1 --within 0s";
    says(
        &prints(url, wait, "cannot lose another").await,
        1,
        "waited for",
    );
}

#[cluster_test(
    worker_threads = 1,
    lone = "a host bootstraps a group when it creates it"
)]
async fn a_watch_follows_the_group_until_its_output_is_closed() {
    let group = group(1, 0).await;
    let mut watch = command(&group.urls[0], "status --watch --json");
    let mut watch = watch.stdout(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(watch.stdout.take().unwrap()).lines();
    let mut looks = lines.take(60).map(|line| {
        let status: Value = serde_json::from_str(&line.unwrap()).unwrap();
        json!([status["cluster_name"], status["health"]["state"]])
    });
    assert!(looks.any(|look| look == json!(["orders", "unavailable"])));
    group.node(1).found().await.unwrap();
    assert!(looks.any(|look| look == json!(["orders", "healthy"])));
    drop(looks);
    assert!(watch.wait().unwrap().success());
}

#[cluster_test(worker_threads = 1)]
async fn a_bundle_has_every_node_and_no_secret_and_needs_no_leader() {
    // A host is in the bundle of a group only if it has a replica.
    let group = match is_hosted() {
        true => group(2, 0).await,
        false => group(1, 1).await,
    };

    let url = &group.urls[0];
    let bundle = async || {
        let output = prints(url, "debug -", "raftctl_version").await;
        assert!(!said(&output).contains(TOKEN));
        serde_json::from_slice::<Value>(&output.stdout).unwrap()
    };
    let is_whole = |node: &Value| {
        let parts = [
            &node["settings"]["settings"],
            &node["history"]["samples"],
            &node["metrics"],
        ];
        parts.iter().all(|part| part.is_array())
    };

    let bundle = until(bundle, |it| {
        is_whole(&it["nodes"][0]) && is_whole(&it["nodes"][1])
    })
    .await;
    assert_eq!(bundle["status"]["cluster_name"], "orders");

    let place = tempfile::tempdir().unwrap();
    let file = place.path().join("bundle.json");
    let debug = format!("debug {}", file.display());
    says(&prints(url, &debug, "wrote").await, 0, "no secrets");
    says(&prints(url, &debug, "cannot write").await, 1, "bundle.json");
}

#[cluster_test(
    worker_threads = 1,
    lone = "`--group` is an error if no host has the group"
)]
async fn a_url_of_no_member_says_nothing_about_the_group() {
    let group = group(0, 1).await;
    // A socket that is bound and does not listen keeps its port, and refuses connections.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let mistyped = format!("http://{}/raft", closed.local_addr().unwrap());
    for (url, words) in [
        (&group.urls[0], "belong to no group"),
        (&mistyped, "no node answers"),
    ] {
        let status = prints(url, "status", words).await;
        assert!(status.stdout.starts_with(b"UNKNOWN\n"));
        says(&status, 1, "the state of the group is not known");
    }
}

#[cluster_test(worker_threads = 1)]
async fn a_change_that_waits_says_so() {
    let group = group(2, 0).await;
    // Nobody runs node 9, so it never catches up.
    let mut add = command(&group.urls[0], "add 9 9:1 --within 60s");
    add.env("RAFT_TOKEN", format!("other-{TOKEN}"));
    let mut add = add.stderr(Stdio::piped()).spawn().unwrap();
    let said = BufReader::new(add.stderr.take().unwrap()).lines().next();
    add.kill().unwrap();
    add.wait().unwrap();
    let said = said.unwrap().unwrap();
    assert!(said.starts_with("waiting for the change to "), "{said}");
}

#[cluster_test(worker_threads = 1)]
async fn a_wait_for_one_node_passes_the_fault_of_a_different_one() {
    let mut group = group(3, 0).await;
    prints(&group.urls[0], "wait", "healthy").await;
    group.stop_node(3).await;

    let run = async |words| output_of(command(&group.urls[0], words)).await;
    says(&run("wait --node 2 --within 60s").await, 0, "works");
    says(&run("wait --node 3 --within 0s").await, 1, "waited");
    says(&run("wait healthy --node 2 --within 0s").await, 1, "waited");
    says(&run("wait --within 0s").await, 1, "waited");
}
