//! Running nodes take scheduled backups, and `raftctl` lists and restores them.
//!
//! The unit tests of `backup::archive` cover the rules in detail.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use raft_admin::backup::BackupConfig;
use raft_admin::http::HttpClient;
use raft_admin::server::{Access, AdminOptions};
use raft_core::change::MembershipChange;
use raft_core::id::ClusterId;
use raft_core::node::ChangeMembershipError::Refused;
use raft_test_support::{cluster_test, found_if_new, is_hosted, leads};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::common::{Last, PATIENCE, fetch, output_of, post_json, raftctl, says, serve, until};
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

/// The folder of the group's files in a destination.
fn folder_in(destination: &Path) -> PathBuf {
    destination.join(if is_hosted() { "g0" } else { "" })
}

/// A group of one that saves its state each second, in the folder `saved` of a place that others may share.
struct Service {
    group: Group,
    place: PathBuf,
}

impl Service {
    async fn start(place: &Path, cluster: &str) -> Self {
        let mut group = Group::unstarted(1);
        group.cluster_id = ClusterId::from_name(cluster);
        group.config.disk_reserve = 1;
        group.start_replica(1, Last::default()).await;
        found_if_new(group.node(1)).await;

        let section = json!({ "directory": place.join("saved"), "every": "1s", "keep": 1_000 });
        let options = AdminOptions::new(Access::Loopback)
            .cluster_name(cluster)
            .backups(serde_json::from_value(section).unwrap());
        group.serve_by_axum(1, |url| options.url(url)).await;

        Self {
            group,
            place: place.to_owned(),
        }
    }

    async fn set(&self, state: &'static str) {
        self.group.node(1).propose(state).await.unwrap();
    }

    fn state(&self) -> String {
        String::from_utf8(self.group.machines[&1].state().into()).unwrap()
    }

    /// The complete backups of a state.
    fn files_of(&self, state: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(folder_in(&self.place.join("saved")));
        entries
            .into_iter()
            .flatten()
            .map(|entry| entry.unwrap().path())
            .filter(|file| file.extension().is_some_and(|it| it == "backup"))
            .filter(|file| fs::read(file).is_ok_and(|it| it.ends_with(state.as_bytes())))
            .collect()
    }

    /// Sets the state, and returns its first backup once the second of that is over.
    async fn save(&self, state: &'static str) -> Saved {
        self.set(state).await;

        let first = async || self.files_of(state).into_iter().min();
        let file = until(first, Option::is_some).await.unwrap();
        let header = inspect(&file);
        let time = header["created_at"].as_str().unwrap().to_owned();
        let bootstrap_id = header["snapshot"]["header"]["membership"]["founding"].to_string();

        let end = humantime::parse_rfc3339(&time).unwrap() + Duration::from_secs(1);
        #[expect(
            clippy::disallowed_methods,
            reason = "backups have the date of the system"
        )]
        let date = async || SystemTime::now();
        until(date, |now| *now >= end).await;
        Saved {
            file,
            time,
            bootstrap_id,
        }
    }

    /// Stops the node, and so its schedule.
    async fn lose(mut self) {
        self.group.stop_all().await;
    }

    /// `raftctl` without `--group`: the same command works on lone nodes and on hosts.
    fn command(&self, words: &str) -> Command {
        let mut command = raftctl(words);
        command
            .current_dir(&self.place)
            .env("RAFT_NODES", self.group.urls.join(","));
        command
    }

    /// The command must end with this code, and print the `expected` words.
    async fn run(&self, words: &str, code: i32, expected: &str) -> String {
        says(&output_of(self.command(words)).await, code, expected)
    }

    /// Waits until the status has these words, or lacks them, and returns the state of the health.
    async fn health_once(&self, words: &str, are_present: bool) -> Value {
        let status = async || {
            let output = output_of(self.command("status --json")).await;
            let status: Value = serde_json::from_slice(&output.stdout).unwrap();
            status["health"].clone()
        };
        let is_done = |health: &Value| health.to_string().contains(words) == are_present;
        until(status, is_done).await["state"].clone()
    }
}

struct Saved {
    file: PathBuf,
    time: String,
    bootstrap_id: String,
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
    let folder = folder_in(&place.path().join("1"));
    let files: Vec<_> = folder.read_dir().unwrap().collect();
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

#[cluster_test(worker_threads = 2)]
async fn a_failure_shows_in_the_status_the_events_and_the_metrics_until_a_retry_succeeds() {
    const FINDING: &str = "without a recent backup";
    let place = tempfile::tempdir().unwrap();
    let obstacle = place.path().join("saved");
    fs::write(&obstacle, "a file is in the way").unwrap();
    let service = Service::start(place.path(), "orders").await;
    let api = &service.group.urls[0];

    assert_eq!(service.health_once(FINDING, true).await, "degraded");
    assert!(events(api, "backup_failed", 1).await.contains("cannot "));
    let url = format!("{api}/metrics");
    let metrics = page(&url, |text| {
        let mut lines = text.lines();
        lines.any(|line| line.starts_with("raft_backups_failed_total") && !line.ends_with(" 0"))
    });
    assert!(!metrics.await.contains(NEWEST));

    fs::remove_file(&obstacle).unwrap();
    events(api, "backup_written", 1).await;
    service.health_once(FINDING, false).await;
}

#[cluster_test(worker_threads = 2)]
async fn a_leader_without_the_schedule_of_a_different_member_is_reported() {
    let mut group = start(9).await;
    group.start_replica(2, Last::of("orders", 9)).await;
    let add = MembershipChange::new().add_learner(2, "b:1");
    group.node(1).change_membership(add).await.unwrap();

    let mut scheduled = BackupConfig::default();
    scheduled.directory = Some(group.place.path().join("saved"));
    for (id, backups) in [(1, BackupConfig::default()), (2, scheduled)] {
        let options = AdminOptions::new(Access::Loopback)
            .others(&group.urls)
            .backups(backups);
        group.serve_by_axum(id, |url| options.url(url)).await;
    }

    let place = group.place.path().to_owned();
    let service = Service { group, place };
    service.health_once("without scheduled backups", true).await;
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
    assert_eq!(folder_in(place.path()).read_dir().unwrap().count(), 2);
}

#[cluster_test]
async fn a_replica_that_a_recovery_has_given_up_stops_its_backups() {
    let place = tempfile::tempdir().unwrap();
    let service = Service::start(place.path(), "orders").await;
    let api = &service.group.urls[0];
    let cluster = service.group.cluster_id.to_string();
    let news =
        json!({ "from": 2, "cluster": cluster, "group": 0, "known": {}, "recovery_epoch": 7 });

    // Axum's server offers the local token from its first request on.
    let client = HttpClient::new();
    fetch(&client, &format!("{api}/healthz")).await;
    let report = async || {
        let request = post_json(&format!("{api}/nodes"), &news.to_string());
        assert_eq!(client.send(request).await.unwrap().status(), 200);
        events(api, "backup_failed", 0).await
    };
    until(report, |it| it.contains("so its state is not the group's")).await;
}

#[cluster_test(worker_threads = 2)]
async fn a_group_goes_back_to_a_time_that_the_listing_and_the_dry_run_name() {
    let place = tempfile::tempdir().unwrap();
    let service = Service::start(place.path(), "orders").await;
    let good = service.save("good state").await;
    let bad = service.save("bad state").await;
    service.set("unsaved state").await;

    service.run("backups saved", 0, &good.time).await;
    let name = bad.file.file_name().unwrap().to_str().unwrap();
    service.run("backups saved --json", 0, name).await;
    service.run("inspect saved", 0, "intact: 1 of 1").await;

    let early = "restore saved --at 2020-01-01T00:00:00Z --yes";
    service.run(early, 1, "nothing was done").await;
    let restore = format!("restore saved --at {}", good.time);
    let plan = format!("restored to {}", good.time);
    service.run(&restore, 0, &plan).await;
    assert_eq!(service.state(), "unsaved state");

    service.run(&format!("{restore} --yes"), 0, "").await;
    assert_eq!(service.state(), "good state");
}

#[cluster_test(worker_threads = 2)]
async fn a_corrupt_backup_is_not_replaced_by_an_earlier_one() {
    let place = tempfile::tempdir().unwrap();
    let service = Service::start(place.path(), "orders").await;
    service.save("first state").await;
    let second = service.save("second state").await;
    service.save("third state").await;

    let files = service.files_of("second state");
    let restore = format!("restore saved --at {} --yes", second.time);
    for length in [fs::metadata(&second.file).unwrap().len() - 5, 1] {
        for file in &files {
            let file = fs::File::options().write(true).open(file).unwrap();
            file.set_len(length).unwrap();
        }
        service.run(&restore, 1, "corrupt").await;
        assert_eq!(service.state(), "third state");
    }
}

#[cluster_test(worker_threads = 2)]
async fn a_group_that_began_empty_does_not_pass_for_the_lost_one() {
    let place = tempfile::tempdir().unwrap();
    let lost = Service::start(place.path(), "orders").await;
    let last = lost.save("its data").await;
    lost.lose().await;
    let service = Service::start(place.path(), "orders").await;
    service.save("the successor").await;

    for at in [String::new(), format!(" --at {}", last.time)] {
        let restore = format!("restore saved --yes{at}");
        service.run(&restore, 1, &last.bootstrap_id).await;
    }
    assert_eq!(service.state(), "the successor");

    let restore = format!("restore saved --from {} --yes", last.bootstrap_id);
    service.run(&restore, 0, "").await;
    assert_eq!(service.state(), "its data");
}

#[cluster_test(worker_threads = 2)]
async fn the_newer_backups_of_a_drill_do_not_pass_for_those_of_production() {
    let place = tempfile::tempdir().unwrap();
    let service = Service::start(place.path(), "orders").await;
    let own = service.save("real state").await;
    let drill = Service::start(place.path(), "orders").await;
    // With the same log index, both would want the same file names.
    drill.set("a further entry").await;
    drill.save("test state").await;
    drill.lose().await;
    service.save("a mistake").await;

    service.run("restore saved --yes", 1, "--from").await;
    let from = format!("--from {} --at {}", own.bootstrap_id, own.time);
    service
        .run(&format!("restore saved {from} --yes"), 0, "")
        .await;
    assert_eq!(service.state(), "real state");
}

#[cluster_test(
    worker_threads = 2,
    lone = "hosts need a cluster directory: see `whole_cluster`"
)]
async fn a_restored_state_is_saved_although_the_interval_has_a_backup() {
    let mut group = start(9).await;
    let saved = group.place.path().join("saved");
    let api = serve_admin(&group, 1, json!({ "directory": saved, "every": ONCE })).await;
    events(&api, "backup_written", 1).await;
    group.urls.push(api.clone());

    group.node(1).propose("restored state").await.unwrap();
    group.done("backup file", "wrote").await;
    group
        .fails("restore file --at latest --yes", "not their folder")
        .await;
    group.done("restore file --yes", "").await;
    events(&api, "backup_written", 2).await;
}

#[cluster_test(worker_threads = 2)]
async fn the_backups_of_a_cluster_with_a_different_name_are_not_taken_for_its_own() {
    let place = tempfile::tempdir().unwrap();
    let service = Service::start(place.path(), "orders").await;
    service.save("own state").await;
    let other = Service::start(place.path(), "billing").await;
    other.save("other state").await;
    if !is_hosted() {
        // The other service's user may be the only one who can read its files.
        let name = "billing_g0_2026-03-01T00-00-00Z_n1_e0_i999.backup";
        fs::write(place.path().join("saved").join(name), "?").unwrap();
    }

    service.run("restore saved --yes", 0, "").await;
    assert_eq!(service.state(), "own state");
}

#[cluster_test(worker_threads = 2)]
async fn a_different_cluster_gets_the_backups_of_a_configuration_file_only_on_request() {
    let place = tempfile::tempdir().unwrap();
    let production = Service::start(place.path(), "orders").await;
    production.save("real state").await;
    production.lose().await;

    let elsewhere = tempfile::tempdir().unwrap();
    let drill = Service::start(elsewhere.path(), "drill").await;
    let config = format!("backup.directory = '{}/saved'", place.path().display());
    fs::write(elsewhere.path().join("1.toml"), config).unwrap();

    drill.run("restore 1.toml --yes", 1, "--any-cluster").await;
    drill.run("restore 1.toml --yes --any-cluster", 0, "").await;
    assert_eq!(drill.state(), "real state");
}

#[cfg(feature = "s3")]
#[cluster_test(worker_threads = 2)]
async fn s3_backups_are_listed_and_restored_straight_from_the_bucket() {
    let place = tempfile::tempdir().unwrap();
    let lost = Service::start(place.path(), "orders").await;
    let saved = lost.save("its data").await;
    lost.lose().await;
    let elsewhere = tempfile::tempdir().unwrap();
    let service = Service::start(elsewhere.path(), "orders").await;

    let endpoint = crate::bucket::serve(place.path().to_owned()).await;
    let config = format!(
        "[backup.s3]\nbucket = 'bucket'\nprefix = 'saved'\nendpoint = '{endpoint}'\nregion = 'test'\n\
         access_key_id = 'id'\nsecret_access_key = 'secret'"
    );
    fs::write(elsewhere.path().join("1.toml"), config).unwrap();

    let mut list = raftctl("backups s3://bucket/saved");
    list.env("AWS_ENDPOINT_URL_S3", &endpoint)
        .env("AWS_ACCESS_KEY_ID", "id")
        .env("AWS_SECRET_ACCESS_KEY", "secret");
    says(&output_of(list).await, 0, &saved.time);

    service.run("restore 1.toml --yes", 0, "").await;
    assert_eq!(service.state(), "its data");
}

/// These tests need the server of `scripts/with-s3.sh`.
#[cfg(feature = "s3")]
mod s3_server {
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
