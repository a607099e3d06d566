//! The probes, `raftctl` and the metrics show one verdict on hosts.

use raft_admin::host_router;
use raft_admin::http::HttpClient;
use raft_admin::server::Access;
use raft_core::message::Body;
use raft_test_support::{group, id, members, succeeds};
use serde_json::json;

use crate::common::{PATIENCE, fetch, says, unhurried, until};
use crate::site::Site;

impl Site {
    /// Three healthy hosts with three groups, which host 1 has created.
    async fn healthy(adjust: impl FnOnce(&mut Self)) -> Self {
        let mut site = Self::unstarted(3);
        site.has_books = true;
        adjust(&mut site);
        site.start(&[1, 2, 3]).await;
        site.probe_says(3, 200, "ready").await;

        for number in 1..=3 {
            let create = site.host(1).create(group(number), members(3));
            create.within(PATIENCE).await.unwrap();
        }
        site.becomes_healthy().await;
        site
    }

    async fn probe_says(&self, host: u64, status: u16, words: &str) {
        let probe = async || self.get_text(host, "/readyz").await;
        until(probe, |it| it.0 == status && it.1.contains(words)).await;
    }

    async fn status_says(&self, code: i32, words: &str) {
        self.await_output(1, "status", code, words).await;
    }

    async fn becomes_healthy(&self) {
        let wait = "wait healthy --tolerance 1 --node 3 --within 60s";
        let waited = self.raftctl(1, wait).await;
        says(&waited, 0, "every group can lose 1 more host");
    }
}

#[tokio::test]
async fn an_emptied_host_is_neither_ready_nor_healthy_until_every_group_can_rely_on_it() {
    let mut site = Site::healthy(|_| {}).await;
    site.lose_disk(3).await;
    site.network.isolate(3);
    site.start(&[3]).await;
    assert_eq!(site.get_text(3, "/readyz").await.0, 503);
    site.status_says(0, "host 3 lacks 3 replicas").await;
    site.probe_says(3, 503, "its peers expect").await;

    site.network.heal();
    site.network.lose_when(|it| {
        it.to == id(3) && it.group == group(2) && matches!(it.body, Body::Append { .. })
    });
    site.probe_says(3, 503, "of 1 replica").await;
    site.status_says(0, "its vote in 1 group").await;
    says(
        &site.raftctl(1, "can-stop 2").await,
        1,
        "do not stop host 2",
    );
    says(
        &site
            .raftctl(1, "wait available --node 3 --within 1ms")
            .await,
        1,
        "waited",
    );

    site.network.heal();
    site.probe_says(3, 200, "ready").await;
    site.lose_disk(2).await;
    site.start(&[2]).await;
    site.becomes_healthy().await;
}

#[tokio::test]
async fn a_replica_without_a_vote_counts_nowhere() {
    let mut site = Site::healthy(|it| it.config.rejoin_with_empty_stores = false).await;
    site.lose_disk(3).await;
    site.start(&[3]).await;

    site.status_says(0, "host 3 has no vote in 3 groups").await;
    site.status_says(0, "not every group can lose").await;

    says(&site.raftctl(1, "can-stop 2").await, 1, "1, 2, 3");
    says(
        &site.raftctl(1, "can-stop 3 --within 60s").await,
        0,
        "keeps its quorum",
    );
    says(
        &site.raftctl(1, "drain 2").await,
        0,
        "warning: do not stop host 2",
    );

    says(
        &site.raftctl(1, "groups --finding old_disk").await,
        0,
        "follower",
    );

    let (_, metrics) = site.get_text(3, "/metrics").await;
    assert!(
        metrics.contains("raft_host_is_ready{node=\"3\"} 0"),
        "{metrics}"
    );
}

#[tokio::test]
async fn after_two_lost_disks_the_status_advises_a_recovery() {
    let mut site = Site::healthy(|_| {}).await;
    site.lose_disk(2).await;
    site.lose_disk(3).await;
    site.status_says(1, "3 replicas without a leader").await;
    site.status_says(1, "cannot replace it").await;
    site.start(&[2]).await;
    site.start(&[3]).await;
    site.status_says(1, "use `recover DIRECTORY").await;
    assert_eq!(site.get_text(3, "/readyz").await.0, 503);
}

#[tokio::test]
async fn full_disks_of_idle_followers_are_an_outage_of_writes_and_leave_the_hosts_ready() {
    let set_free = |site: &Site, bytes| {
        site.disks[&2].set_free_bytes(bytes);
        site.disks[&3].set_free_bytes(bytes);
    };
    let site = Site::healthy(|site| set_free(site, 1 << 40)).await;
    set_free(&site, 0);
    site.status_says(1, "no quorum can store a write").await;
    site.await_ids(2, "finding=unready", &[1, 2, 3]).await;
    site.probe_says(2, 200, "ready").await;

    site.disks[&3].set_free_bytes(1 << 40);
    site.await_output(1, "wait --node 2", 0, "works").await;

    set_free(&site, 1 << 40);
    site.becomes_healthy().await;
}

#[tokio::test]
async fn a_failed_group_fails_the_status_but_no_host_and_its_probes_hide_the_reason() {
    let mut site = Site::healthy(|_| {}).await;
    let create = site.host(1).create(group(7), members(1));
    let node = succeeds(create.into_future()).await;
    node.propose("panic").await.unwrap_err();
    site.status_says(1, "1 stopped replica").await;
    assert!(
        site.get_text(1, "/groups/7/status")
            .await
            .1
            .contains("told to panic")
    );
    let of_node = crate::common::serve(raft_admin::server::router(node, Access::Loopback)).await;
    for url in [of_node, format!("{}/groups/7", site.url(1))] {
        for probe in ["healthz", "readyz"] {
            let (status, text) = fetch(&HttpClient::new(), &format!("{url}/{probe}")).await;
            assert_eq!(status, 503);
            assert!(
                text.contains("has stopped") && !text.contains("panic"),
                "{text}"
            );
        }
    }
    site.replace_api(1).await;
    site.probe_says(1, 200, "ready").await;
}

#[tokio::test]
async fn a_host_whose_groups_were_recovered_without_it_is_not_ready() {
    let site = Site::healthy(|_| {}).await;
    let cluster = site.host(1).identity().cluster.to_string();
    let announce = async |epochs| {
        let news = json!({ "from": 9, "cluster": cluster, "known": {}, "recovered": epochs });
        assert_eq!(site.post(2, "/nodes", &news.to_string()).await.0, 200);
    };
    announce(json!({ "1": 5 })).await;
    site.status_says(0, "1 replica that a recovery has given up")
        .await;
    site.probe_says(2, 200, "ready").await;
    announce(json!({ "1": 5, "2": 5, "3": 5 })).await;
    site.probe_says(2, 503, "a recovery").await;
    site.status_says(0, "has given up (1, 2, 3)").await;
}

#[tokio::test]
async fn the_reason_why_a_host_declines_a_replica_is_shown_until_it_has_the_replica() {
    let site = Site::healthy(|_| {}).await;
    site.books[&3].state().failing.insert(9);
    let create = site.host(1).create(group(9), members(3));
    let created = tokio::spawn(create.within(PATIENCE).into_future());
    site.status_says(1, "declined group 9: ").await;
    let repeated = site
        .raftctl(
            1,
            "create-group 9 1=a:1 2=b:1 3=c:1 --if-absent --within 1ms",
        )
        .await;
    says(&repeated, 1, "Host 3 has declined its replica: ");
    site.books[&3].state().failing.clear();
    site.host(1).restart(group(9)).await.unwrap();
    site.becomes_healthy().await;
    assert_eq!(site.status(3).await.health.declined, None);
    created.abort();
}

#[cfg(feature = "certs")]
#[tokio::test]
async fn rejected_tls_files_are_reported_until_they_are_fixed() {
    use raft_admin::certs::{make, section};
    use raft_admin::http::Credentials;
    use raft_admin::server::{AdminOptions, router};
    use raft_test_support::Hosts;

    let place = tempfile::tempdir().unwrap();
    make("orders", &[1], place.path(), 365).unwrap();
    let files = section(place.path(), 1);
    let credentials = Credentials::load(files.clone()).unwrap();
    let options = AdminOptions::new(Access::Loopback).credentials(credentials.clone());
    let mut hosts = Hosts::unstarted(1);
    hosts.start_all().await;
    let node = succeeds(hosts.host(1).create(group(1), members(1)).into_future()).await;
    let of_node = crate::common::serve(router(node, options.clone())).await;
    let of_host = crate::common::serve(host_router(hosts.host(1).clone(), options)).await;
    let both_say = async |words: &str| {
        for url in [format!("{of_node}/cluster"), format!("{of_host}/hosts")] {
            until(
                async || fetch(&HttpClient::new(), &url).await.1,
                |it| it.contains(words),
            )
            .await;
        }
    };
    let key = std::fs::read(&files.key).unwrap();
    std::fs::write(&files.key, "not a key").unwrap();
    credentials.reload().unwrap_err();
    both_say("1 rejects its changed TLS files").await;
    std::fs::write(&files.key, key).unwrap();
    credentials.reload().unwrap();
    both_say(r#""state":"healthy""#).await;
}

#[tokio::test]
async fn a_disk_that_stalls_in_one_group_counts_in_the_idle_ones_too() {
    let site = Site::healthy(|site| site.disks[&3].state().may_block = true).await;
    site.disks[&3].gate.close();
    site.write(1..=1, 0..1).await;
    site.status_says(0, "the disk of host 3").await;
    let health = async || site.get_text(1, "/hosts").await.1;
    until(health, |it| it.contains(r#""under_replicated_groups":3"#)).await;
    site.probe_says(3, 503, "stalled").await;
    site.disks[&3].gate.open();
    site.becomes_healthy().await;
}

#[tokio::test]
async fn a_disk_that_stalls_is_reported_although_no_replica_runs() {
    let mut site = Site::unstarted(1);
    site.disks[&1].state().may_block = true;
    site.start(&[1]).await;
    site.disks[&1].gate.close();
    let create = site.host(1).create(group(1), members(1));
    let stall = async {
        site.probe_says(1, 503, "stalled").await;
        site.status_says(0, "the disk of host 1 has completed no write")
            .await;
        site.disks[&1].gate.open();
    };
    tokio::join!(create.within(PATIENCE), stall).0.unwrap();
    site.probe_says(1, 200, "ready").await;
}

#[cfg(feature = "wal")]
#[tokio::test]
async fn a_loss_of_unknown_groups_is_reported_until_an_operator_deletes_its_record() {
    use raft_backends::{StoreConfig, StoreKind};
    use raft_core::host::Host;
    use raft_core::memory::Network;
    use raft_test_support::Books;

    let place = tempfile::tempdir().unwrap();
    let store = StoreConfig::new(StoreKind::Wal, place.path())
        .open_host()
        .unwrap();
    let record = place.path().join("damaged-1/lost-groups");
    std::fs::create_dir(record.parent().unwrap()).unwrap();
    std::fs::write(&record, "").unwrap();
    let transport = Box::new(Network::new().transport(1));
    let host = Host::builder_boxed(1, store, transport, Box::new(Books::default()));
    let host = succeeds(host.start()).await;
    let url = crate::common::serve(host_router(host, Access::Loopback)).await + "/hosts";
    let status = async || fetch(&HttpClient::new(), &url).await.1;
    assert!(status().await.contains("may have lost whole groups"));
    std::fs::remove_file(record).unwrap();
    until(status, |it| it.contains(r#""state":"healthy""#)).await;
}

#[cfg(feature = "wal")]
#[tokio::test]
async fn the_record_of_a_loss_is_retired_when_the_cluster_directory_misses_no_group() {
    use raft_admin::cluster::DirectoryOptions;
    use raft_admin::server::{AdminOptions, HostAdmin};
    use raft_backends::{StoreConfig, StoreKind};
    use raft_core::host::Host;
    use raft_core::memory::Network;
    use raft_test_support::Books;

    let place = tempfile::tempdir().unwrap();
    let start = async || {
        let store = StoreConfig::new(StoreKind::Wal, place.path())
            .open_host()
            .unwrap();
        let transport = Box::new(Network::new().transport(1));
        let builder = Host::builder_boxed(1, store, transport, Box::new(Books::default()));
        let directory = DirectoryOptions::new("a:1");
        let host = succeeds(directory.install(builder.config(unhurried())).start()).await;
        let options = AdminOptions::new(Access::Loopback).directory(directory);
        (host.clone(), HostAdmin::new(host, options))
    };

    let (host, admin) = start().await;
    succeeds(admin.directory().unwrap().get_or_create("acme")).await;
    succeeds(host.shutdown()).await;

    let record = place.path().join("damaged-1/lost-groups");
    std::fs::create_dir(record.parent().unwrap()).unwrap();
    std::fs::write(&record, "").unwrap();

    let (host, _admin) = start().await;
    until(async || host.unnamed_loss(), Option::is_none).await;
    assert!(record.with_extension("repaired").exists());
}
