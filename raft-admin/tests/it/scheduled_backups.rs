//! Running nodes take scheduled backups. The unit tests of `backup::archive` cover the rules in detail.

use std::path::Path;

use raft_admin::backup::BackupConfig;
use raft_admin::http::HttpClient;
use raft_admin::server::{Access, AdminOptions};
use raft_core::change::MembershipChange;
use raft_core::node::ChangeMembershipError::Refused;
use raft_test_support::{cluster_test, found_if_new, is_hosted, leads};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::common::{Last, PATIENCE, fetch, post_json, raftctl, serve, until};
use crate::group::Group;

const NEWEST: &str = "raft_backup_last_success_timestamp_seconds{";
/// No test sees the end of this interval.
const ONCE: &str = "1000years";

/// A group of one.
async fn start(state_bytes: usize) -> Group {
    let mut group = Group::unstarted(1);
    group.config.disk_reserve = 1;
    group
        .start_replica(1, Last::of("orders", state_bytes))
        .await;
    found_if_new(group.node(1)).await;
    group
}

/// Starts an admin API with this `[backup]` section, as a start of the process does. Returns its URL.
async fn serve_admin(group: &Group, id: u64, section: Value) -> String {
    let backups: BackupConfig = serde_json::from_value(section).unwrap();
    let options = AdminOptions::new(Access::Loopback).cluster_name("orders");
    serve(group.router(id, options.backups(backups))).await
}

/// Waits until the page at `url` satisfies `is_done`, and returns it.
async fn page(url: &str, is_done: impl Fn(&str) -> bool) -> String {
    let client = HttpClient::new();
    until(async || fetch(&client, url).await.1, |text| is_done(text)).await
}

/// Waits until the node knows a backup, and returns its time.
async fn newest(api: &str) -> u64 {
    let metrics = page(&format!("{api}/metrics"), |text| text.contains(NEWEST)).await;
    let line = metrics.lines().find(|line| line.starts_with(NEWEST));
    line.unwrap().rsplit(' ').next().unwrap().parse().unwrap()
}

/// A restarted lone node reports the time of the backup that it finds, and a host that of its own pass over all groups.
async fn assert_is_found(api: &str, taken_at: u64) {
    let reported = newest(api).await;
    match is_hosted() {
        true => assert!(reported >= taken_at),
        false => assert_eq!(reported, taken_at),
    }
}

/// Waits until the node has reported this many events of a kind, and returns all its events.
async fn events(api: &str, kind: &str, count: usize) -> String {
    let report = if is_hosted() { "host" } else { "node" };
    let url = format!("{api}/{report}");
    page(&url, |text| text.matches(kind).count() >= count).await
}

fn inspect(file: &Path) -> Value {
    let output = raftctl("inspect --json").arg(file).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

#[cluster_test]
async fn the_leader_takes_one_backup_that_a_restart_finds_and_a_successor_continues() {
    let place = tempfile::tempdir().unwrap();
    let section = |name| json!({ "directory": place.path().join(name), "every": ONCE });
    let mut group = start(9).await;
    group.start_replica(2, Last::of("orders", 9)).await;
    let first = group.node(1);
    let add = MembershipChange::new().add_learner(2, "b:1");
    first.change_membership(add).await.unwrap();
    let mut successor = serve_admin(&group, 2, section("2")).await;
    let written = first.propose("a command").await.unwrap().id.index.get();

    let time = newest(&serve_admin(&group, 1, section("1")).await).await;
    assert_is_found(&serve_admin(&group, 1, section("1")).await, time).await;
    let directory = if is_hosted() { "1/g0" } else { "1" };
    let files: Vec<_> = place.path().join(directory).read_dir().unwrap().collect();
    let [Ok(file)] = files.as_slice() else {
        unreachable!("{files:?}");
    };
    let backup = inspect(&file.path());
    assert_eq!(backup["scheduled_as"].as_str(), file.file_name().to_str());
    let index = backup.pointer("/snapshot/header/last/id/index").unwrap();
    assert!(index.as_u64().unwrap() >= written);
    assert!(!place.path().join("2").exists(), "a learner takes none");

    let replace = MembershipChange::new().promote(2).remove(1);
    // The leader rejects the change while node 2 seems silent. Once it has begun, any leader completes it.
    let begun = timeout(PATIENCE, async {
        while let Err(Refused(_)) = first.change_membership(replace.clone()).await {}
    });
    begun.await.unwrap();
    if is_hosted() {
        // The host's next pass is a minute away, and a start makes one at once. The directory is new, because the first API still runs.
        leads(group.node(2)).await;
        successor = serve_admin(&group, 2, section("restarted")).await;
    }
    events(&successor, "backup_written", 1).await;
}

#[cluster_test]
async fn a_failure_is_reported_and_counted_and_the_backup_is_retried() {
    let place = tempfile::tempdir().unwrap();
    let directory = place.path().join("backups");
    std::fs::write(&directory, "a file is in the way").unwrap();
    let group = start(9).await;
    let api = serve_admin(&group, 1, json!({ "directory": directory, "every": "1s" })).await;
    assert!(events(&api, "backup_failed", 1).await.contains("cannot "));
    let url = format!("{api}/metrics");
    let metrics = page(&url, |text| {
        let mut lines = text.lines();
        lines.any(|line| line.starts_with("raft_backups_failed_total") && !line.ends_with(" 0"))
    });
    assert!(!metrics.await.contains(NEWEST));
    std::fs::remove_file(&directory).unwrap();
    events(&api, "backup_written", 1).await;
}

#[cluster_test]
async fn a_group_that_is_created_again_takes_its_own_backup_and_keeps_that_of_the_lost_one() {
    let place = tempfile::tempdir().unwrap();
    let section = json!({ "directory": place.path(), "every": ONCE, "keep": 1 });
    let lost = start(9).await;
    newest(&serve_admin(&lost, 1, section.clone()).await).await;
    let again = start(9).await;
    again.node(1).propose("a later index").await.unwrap();
    newest(&serve_admin(&again, 1, section).await).await;
    let folder = place.path().join(if is_hosted() { "g0" } else { "" });
    assert_eq!(folder.read_dir().unwrap().count(), 2);
}

#[cluster_test(lone = "hosts announce differently: see `host_services`")]
async fn a_node_that_a_recovery_has_given_up_stops_its_backups() {
    let place = tempfile::tempdir().unwrap();
    let group = start(9).await;
    let api = serve_admin(
        &group,
        1,
        json!({ "directory": place.path(), "every": "1s" }),
    )
    .await;
    let cluster = group.cluster_id.to_string();
    let news =
        json!({ "from": 2, "cluster": cluster, "group": 0, "known": {}, "recovery_epoch": 7 });
    let request = post_json(&format!("{api}/nodes"), &news.to_string());
    assert_eq!(HttpClient::new().send(request).await.unwrap().status(), 200);
    events(&api, "has given this node up", 1).await;
}

/// These tests need the server of `scripts/with-s3.sh`.
#[cfg(feature = "s3")]
mod s3_server {
    use std::process::Command;

    use super::*;

    fn variable(name: &str) -> String {
        std::env::var(name).expect("run this test through scripts/with-s3.sh")
    }

    /// The credentials come from the environment.
    fn section(prefix: &str, every: &str) -> Value {
        let endpoint = variable("S3_TEST_ENDPOINT");
        assert!(endpoint.starts_with("http://127.0.0.1:"), "{endpoint}");
        let s3 = json!({ "endpoint": endpoint, "bucket": "backups", "prefix": prefix });
        json!({ "s3": s3, "every": every, "keep": 2 })
    }

    /// A request to the bucket by a different client.
    fn curl(path: &str, options: &[&str]) -> String {
        let user = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"].map(variable);
        let mut command = Command::new("curl");
        command.args(["-sS", "--fail-with-body", "--noproxy", "*"]);
        command.args(["--aws-sigv4", "aws:amz:us-east-1:s3", "-u", &user.join(":")]);
        command.args(["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]);
        command.arg(format!("{}/backups{path}", variable("S3_TEST_ENDPOINT")));
        let output = command.args(options).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn keys(prefix: &str) -> Vec<String> {
        let listing = curl(&format!("?list-type=2&prefix={prefix}"), &[]);
        let keys = listing.split("<Key>").skip(1);
        let keys = keys.filter_map(|rest| Some(rest.split_once("</Key>")?.0.to_owned()));
        keys.collect()
    }

    #[cluster_test(lone = "one bucket serves one run", memory = "the same")]
    #[ignore = "needs an S3 server: scripts/long.sh s3"]
    async fn a_backup_of_several_parts_arrives_intact_and_a_restart_finds_it() {
        let place = tempfile::tempdir().unwrap();
        let group = start(20 << 20).await;
        let time = newest(&serve_admin(&group, 1, section("large/a", ONCE)).await).await;
        let restarted = serve_admin(&group, 1, section("large/a", ONCE)).await;
        assert_is_found(&restarted, time).await;
        let keys = keys("large");
        let [key] = keys.as_slice() else {
            unreachable!("{keys:?}");
        };
        let file = place.path().join("backup");
        curl(&format!("/{key}"), &["-o", file.to_str().unwrap()]);
        assert_eq!(inspect(&file)["snapshot"]["size"], 20 << 20);
    }

    #[cluster_test(lone = "one bucket serves one run", memory = "the same")]
    #[ignore = "needs an S3 server: scripts/long.sh s3"]
    async fn retention_deletes_old_backups_and_no_other_object() {
        let foreign = "small/orders_g0_2020-01-01T00-00-00Z_n1_e0_i1.backup";
        curl(
            &format!("/{foreign}"),
            &["-X", "PUT", "-H", "content-type: text/plain", "-d", "notes"],
        );

        let group = start(9).await;
        let api = serve_admin(&group, 1, section("small", "1s")).await;
        let events = events(&api, "backup_written", 6).await;
        assert!(!events.contains("backup_failed"), "{events}");
        group.node(1).shutdown().await.unwrap();
        let keys = keys("small");
        assert_eq!(keys.first().unwrap(), foreign);
        // The node may have stopped between a backup and the deletion.
        assert!(matches!(keys.len() - 1, 2 | 3), "{keys:?}");
    }

    #[cluster_test(lone = "one bucket serves one run", memory = "the same")]
    #[ignore = "needs an S3 server: scripts/long.sh s3"]
    async fn a_wrong_secret_is_reported_without_being_shown() {
        let mut section = section("denied", ONCE);
        section["s3"]["access_key_id"] = variable("AWS_ACCESS_KEY_ID").into();
        section["s3"]["secret_access_key"] = "hunter2".into();

        let group = start(9).await;
        let events = events(&serve_admin(&group, 1, section).await, "backup_failed", 1).await;
        assert!(events.contains("s3://backups/denied"), "{events}");
        assert!(
            events.contains("403") && !events.contains("hunter2"),
            "{events}"
        );
    }
}
