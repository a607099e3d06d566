//! The steps that the scenarios share.

use futures_util::future::join_all;
use tokio::time::sleep;

use crate::api::directory::{DirectoryReport, GroupRecord, HostState};
use crate::cluster::Directory;
use crate::simulation::cluster::checks::{best_report, is_calm, no_write_is_lost};
use crate::simulation::cluster::clients::use_name;
use crate::simulation::cluster::world::{SECOND, World};

impl World {
    /// Starts further hosts, and waits until the cluster is calm (see `checks::is_calm`).
    pub(super) async fn grow(&self, hosts: usize) {
        for _ in 0..hosts {
            self.add_server();
        }
        self.start_all();
        self.calm().await;
    }

    /// Waits until the cluster is calm without an operator, and checks its data.
    pub(super) async fn calm(&self) {
        for _ in 0..150 {
            sleep(SECOND).await;
            if is_calm(self).await.is_ok() {
                break;
            }
        }
        is_calm(self).await.unwrap();
        no_write_is_lost(self).await;
    }

    /// The directory handle of a running host.
    pub(super) fn at(&self, host: u64) -> Directory {
        self.directory(host).unwrap()
    }

    /// Creates `tenant-0` and so on through host 1, and writes to them.
    pub(super) async fn tenants(&self, count: usize) -> Vec<GroupRecord> {
        let create = async |number| {
            use_name(self, &self.at(1), &format!("tenant-{number}"))
                .await
                .unwrap()
        };
        join_all((0..count).map(create)).await
    }

    pub(super) async fn report_after(&self, seconds: u32) -> DirectoryReport {
        sleep(seconds * SECOND).await;
        best_report(self).await.1
    }

    /// Asserts that moves are blocked for a reason that contains `words`, both in the directory's
    /// report and in its list of moves.
    pub(super) async fn moves_wait_for(&self, words: &str) {
        let report = self.report_after(20).await;
        assert!(
            report.waits.iter().any(|it| it.reason.contains(words)),
            "{report:?}"
        );
        let list = self
            .at(report.leader.unwrap())
            .moves(None, 100)
            .await
            .unwrap();
        assert!(
            list.moves
                .iter()
                .flat_map(|it| &it.waits)
                .any(|it| it.contains(words)),
            "{list:?}"
        );
    }

    pub(super) fn was_told(&self, words: &str) -> bool {
        self.network
            .state()
            .told
            .iter()
            .any(|it| it.contains(words))
    }

    pub(super) fn others(&self, hosts: &[u64]) -> Vec<u64> {
        self.ids()
            .into_iter()
            .filter(|it| !hosts.contains(it))
            .collect()
    }
}

pub(super) fn hosts_in(report: &DirectoryReport, state: HostState) -> Vec<u64> {
    report
        .hosts
        .iter()
        .filter(|it| it.state == state)
        .map(|it| it.id)
        .collect()
}
