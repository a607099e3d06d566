//! A cluster of processes under load grows, shrinks, and loses a zone, its directory, and at last every machine.

use std::ops::RangeInclusive;

use axum::http::Method;
use raft_admin::cluster::{DirectoryReport, DirectoryState};
use raft_examples::local_demo::{TIMEOUTS, await_placement, for_each};
use raft_test_support::sampled;
use serde_json::{Value, json};

use super::TENANTS;
use super::clients::Clients;
use crate::processes::{Processes, stoppable};

pub(super) struct Cluster {
    pub(super) processes: Processes,
    pub(super) clients: Clients,
    pub(super) tenants: Vec<u64>,
    /// Further top-level keys of each host's file.
    pub(super) settings: String,
}

#[tokio::test]
#[ignore = "takes minutes; scripts/long.sh runs it"]
async fn no_payment_is_lost_with_hosts_a_zone_the_directory_or_all_machines() {
    let cluster = Cluster {
        processes: Processes::unstarted(15),
        clients: Clients::default(),
        tenants: (1..=sampled(48, 300)).collect(),
        settings: String::new(),
    };
    let clients = &cluster.clients;
    cluster.bootstrap(1..=3).await;
    for_each("creating", cluster.tenants.clone(), |it| clients.create(it))
        .await
        .unwrap();
    let changes = async {
        cluster.grow_and_shrink().await;
        cluster.lose_zone().await;
        cluster.lose_directory().await;
        Ok(())
    };
    clients.pay_during(Box::pin(changes)).await.unwrap();
    cluster.verify().await;

    println!("every machine is lost");
    cluster.processes.raftctl("backup backup").await;
    for id in cluster.running() {
        cluster.destroy(id);
    }
    cluster.bootstrap(12..=15).await;
    cluster.processes.raftctl("restore backup --yes").await;
    cluster.verify().await;
    clients.pay_during(async { Ok(()) }).await.unwrap();
    cluster.processes.raftctl("verify").await;
}

impl Cluster {
    async fn grow_and_shrink(&self) {
        println!("3 hosts become 9");
        for id in 4..=9 {
            self.join(id).await;
        }
        self.stays_calm().await;
        println!("9 hosts become 6");
        self.processes.raftctl("hosts remove 1 2 3").await;
        for id in 1..=3 {
            self.destroy(id);
        }
        self.stays_calm().await;
    }

    async fn lose_zone(&self) {
        println!("a zone is lost");
        self.destroy(4);
        self.destroy(7);
        self.await_payments().await;
        self.clients.create(NEW_TENANTS[0]).await.unwrap();
        self.join(10).await;
        self.processes.raftctl("hosts remove 4 7").await;
        self.stays_calm().await;
    }

    async fn lose_directory(&self) {
        println!("the directory is lost");
        let before = self.clients.directory().await.unwrap();
        let placed = self.placement().await;
        let discard = format!(
            "/raft/groups/{}/discard?accept_loss=true",
            before.group.unwrap()
        );
        let body = json!({});
        let discards = before
            .voters
            .iter()
            .map(|id| self.processes.send(*id, &discard, Some(&body)));
        futures_util::future::try_join_all(discards).await.unwrap();
        for id in self.running() {
            let is_lost = |report: &Value| report["state"] != json!(DirectoryState::Ready);
            self.processes.until(id, "/raft/directory", is_lost).await;
        }
        self.await_payments().await;
        self.processes.raftctl("hosts rebuild").await;
        self.stays_calm().await;
        assert_eq!(self.placement().await, placed);
        self.clients.create(NEW_TENANTS[1]).await.unwrap();
    }

    /// Waits until every host has exactly its share. Then no group changes its members, for longer than `move_delay`.
    async fn stays_calm(&self) {
        let report = async || self.clients.directory().await;
        let report: DirectoryReport = await_placement(self.running().len(), report).await.unwrap();
        assert!(
            report.zones.iter().all(|zone| zone.at_risk.count == 0),
            "{report:?}"
        );
        for id in self.running() {
            let share = report.shares.iter().find(|share| share.id == id).unwrap();
            assert!(
                share.replicas > 0 && share.replicas == share.target,
                "{report:?}"
            );
            let has_share =
                |list: &Value| list["groups"].as_array().unwrap().len() == share.replicas;
            self.processes
                .until(id, "/raft/groups?limit=1000", has_share)
                .await;
        }
        self.processes.raftctl("wait --within 2m").await;
        let placed = self.placement().await;
        for _ in 0..5 {
            self.await_payments().await;
            assert_eq!(self.placement().await, placed);
        }
    }

    /// The name and the members of every group.
    async fn placement(&self) -> Vec<Value> {
        let list = self
            .clients
            .send(Method::GET, "/raft/directory/groups", None)
            .await
            .unwrap();
        let groups = list["groups"].as_array().unwrap().iter();
        groups
            .map(|it| json!([it["name"], it["replicas"], it["voters"], it["learners"]]))
            .collect()
    }

    /// Waits for about two payments of each tenant.
    async fn await_payments(&self) {
        let enough = self.clients.payments() + 2 * self.tenants.len() as u64;
        let attempt = async || match self.clients.payments() >= enough {
            true => Ok(()),
            false => Err("the payments have stopped".to_owned()),
        };
        self.processes.repeat(attempt).await;
    }

    async fn verify(&self) {
        let all = [&self.tenants[..], &NEW_TENANTS].concat();
        for_each("verifying", all, |it| self.clients.verify(it))
            .await
            .unwrap();
    }

    pub(super) async fn bootstrap(&self, ids: RangeInclusive<u64>) {
        let peers = self.processes.peers(ids.clone());
        for id in ids {
            self.start(id, &peers).await;
        }
        self.processes.raftctl("wait --within 2m").await;
    }

    async fn join(&self, id: u64) {
        let member = self.processes.http_address(self.running()[0]);
        self.start(id, &format!("join = ['{member}']")).await;
    }

    async fn start(&self, id: u64, others: &str) {
        let settings = &self.settings;
        let zone = id % 3;
        let keys = format!(
            "{others}
             {settings}
             placement = {{ zone = 'zone-{zone}', move_delay = '1s' }}
             raft.transport = 'tcp'
             {TIMEOUTS}"
        );
        self.processes.serve(id, stoppable(TENANTS), &keys);

        self.processes.until(id, "/raft/healthz", |_| true).await;
        self.clients
            .urls
            .borrow_mut()
            .insert(id, self.processes.url(id));
    }

    pub(super) fn destroy(&self, id: u64) {
        self.clients.urls.borrow_mut().remove(&id);
        self.processes.kill(id);
        std::fs::remove_dir_all(self.processes.data_directory(id)).unwrap();
    }

    fn running(&self) -> Vec<u64> {
        self.clients.urls.borrow().keys().copied().collect()
    }
}

/// These are created after the loss of a zone, and after that of the directory.
const NEW_TENANTS: [u64; 2] = [1_001, 1_002];
