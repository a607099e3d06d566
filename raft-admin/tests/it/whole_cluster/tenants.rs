//! A [`Site`] with a cluster directory, on disks that the offline commands can use.

use futures_util::future::join_all;
use raft_admin::cluster::{Directory, GroupRecord, PlacementConfig};
use raft_core::id::GroupId;
use raft_core::units::HumanDuration;

use crate::common::{said, says, until};
use crate::host_directories::write;
use crate::site::Site;

impl Site {
    /// No host runs yet.
    pub(super) fn on_files() -> Self {
        let mut placement = PlacementConfig::default();
        placement.move_delay = HumanDuration::from_millis(0);

        let mut site = Self::unstarted(0);
        site.placement = Some(placement);
        site.state_bytes = Some(0);
        site
    }

    /// Hosts with these tenants, each of which has its name as its state.
    pub(crate) async fn with_tenants(ids: &[u64], names: &[&str]) -> Self {
        let mut site = Self::on_files();
        site.start(ids).await;
        site.directory().ready().await.unwrap();
        join_all(names.iter().map(|name| site.set(name, name))).await;
        site
    }

    pub(super) fn directory(&self) -> &Directory {
        self.admin(self.first()).directory().unwrap()
    }

    /// Waits until every host knows that the directory has this many voters.
    pub(super) async fn await_directory_voters(&self, count: usize) {
        for id in self.running.keys() {
            let directory = self.admin(*id).directory().unwrap();
            until(
                async || directory.report().await.voters.len(),
                |it| *it >= count,
            )
            .await;
        }
        let id = self.directory().report().await.group.unwrap();
        self.run(&format!("wait --group {id} --tolerance 1"), 0, "")
            .await;
    }

    pub(super) async fn record(&self, id: u64) -> GroupRecord {
        let look = async || {
            self.directory().refresh().await.ok()?;
            self.directory().cached(GroupId::new(id))
        };
        until(look, Option::is_some).await.unwrap()
    }

    /// Creates the tenant if need be, and returns its id when all its voters have the state.
    pub(super) async fn set(&self, name: &str, state: &str) -> u64 {
        let group = self.directory().get_or_create(name).await.unwrap();
        for voter in &group.voters {
            write(self.host(*voter), group.id, state.into()).await;
        }
        group.id
    }

    /// The state of the group with this id or name.
    pub(super) async fn state(&self, group: &str) -> String {
        let backup = self
            .run(&format!("backup - --group {group}"), 0, "wrote ")
            .await;
        let (_, rest) = backup.split_once('\n').unwrap();
        rest.split_once("wrote ").unwrap().0.to_owned()
    }

    /// Runs `raftctl` beside the hosts' directories. It must end with this code, and print these words.
    pub(crate) async fn run(&self, words: &str, code: i32, expected: &str) -> String {
        says(&self.raftctl(self.first(), words).await, code, expected)
    }

    /// As [`Self::run`], and repeats the command until it prints the words.
    pub(crate) async fn comes_to(&self, words: &str, code: i32, expected: &str) {
        let run = async || self.raftctl(self.first(), words).await;
        let output = until(run, |it| said(it).contains(expected)).await;
        says(&output, code, expected);
    }

    /// The running host with the lowest id.
    fn first(&self) -> u64 {
        *self.running.keys().next().unwrap()
    }
}
