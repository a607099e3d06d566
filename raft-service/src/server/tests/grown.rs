//! Clusters that begin with one node or host, whose file names no other. Two more join through it.

use std::fs;
use std::path::Path;

use axum::Router;
use raft_core::{MembershipChange, StateMachineError};
use serde_json::Value;

use super::application::{Application, Counter};
use super::{Cluster, DEADLINE, until};
use crate::server::members_file::stored_members;
use crate::{Group, Groups, Service};

struct Grown {
    cluster: Cluster,
    is_hosted: bool,
}

struct Member {
    application: Application,
    /// `None` on a host.
    group: Option<Group<Counter>>,
    groups: Option<Groups<Counter>>,
}

impl Grown {
    /// Returns the running members too. Their counter is at 40.
    async fn new(is_hosted: bool) -> (Self, [Member; 3]) {
        let cluster = Cluster::with_elections(3, "");
        let [_, seed] = cluster.addresses(1);
        for id in 1..=3 {
            for other in (1..=3).filter(|other| *other != id) {
                cluster.edit(id, &format!("peers.{other} ="), "#");
            }
            if id > 1 {
                cluster.edit(
                    id,
                    "raft.listen",
                    &format!("join = ['{seed}']\nraft.listen"),
                );
            }
        }

        let this = Self { cluster, is_hosted };
        let members = [
            this.start(1).await,
            this.start(2).await,
            this.start(3).await,
        ];
        if !is_hosted {
            assert_eq!(this.cluster.send(1, "POST", "/raft/found").await.0, 200);
        }
        for id in 1..=3 {
            this.stores_members(id, &[1, 2, 3]).await;
        }

        assert_eq!(members[0].counter().await.execute(40).await.unwrap(), 40);
        for member in &members {
            member.reads(40).await;
        }
        (this, members)
    }

    async fn start(&self, id: usize) -> Member {
        let (service, group, groups) = self.service();
        Member {
            application: self.cluster.embed(id, service).await,
            group,
            groups,
        }
    }

    fn service(&self) -> (Service, Option<Group<Counter>>, Option<Groups<Counter>>) {
        if self.is_hosted {
            let groups = Groups::in_memory(|_| Counter(0)).with_timeout(DEADLINE);
            let service = Service::many_groups("test-counters", groups.clone(), Router::new());
            return (service, None, Some(groups));
        }

        let group = Group::in_memory(Counter::default).with_timeout(DEADLINE);
        let service = Service::one_group("test-counter", group.clone(), Router::new());
        (service, Some(group), None)
    }

    async fn stores_members(&self, id: usize, voters: &[u64]) {
        let directory = self.cluster.data_directory(id);
        until(async || {
            let stored = stored_members(&directory).unwrap_or_default();
            stored.voter_sets == [voters] && stored.urls.len() == voters.len() - 1
        })
        .await;
    }

    /// Waits until `id` gets a report on the counter's group from the admin API of `other`.
    async fn reaches(&self, id: usize, member: &Member, other: usize) {
        let path = match &member.groups {
            Some(_) => format!("/raft/groups/{}/cluster", member.counter().await.id()),
            None => "/raft/cluster".to_owned(),
        };

        until(async || {
            let (_, body) = self.cluster.send(id, "GET", &path).await;
            let report: Value = serde_json::from_str(&body).unwrap();
            let mut nodes = report["nodes"].as_array().into_iter().flatten();
            nodes.any(|node| node["id"] == other && node["report"].is_object())
        })
        .await;
    }
}

impl Member {
    async fn counter(&self) -> Group<Counter> {
        match &self.groups {
            Some(groups) => groups.get_or_create("orders").await.unwrap(),
            None => self.group.clone().unwrap(),
        }
    }

    async fn reads(&self, count: u64) {
        let counter = self.counter().await;
        until(async || counter.read(|state| state.0).await == Ok(count)).await;
    }

    async fn stop(self) {
        self.application.stop().await;
    }
}

/// Overwrites the beginning of each segment, behind its format version.
fn corrupt_log(directory: &Path) {
    for entry in fs::read_dir(directory.join("raft.wal")).unwrap() {
        let path = entry.unwrap().path();
        if path
            .extension()
            .is_some_and(|extension| extension == "segment")
        {
            let mut bytes = fs::read(&path).unwrap();
            bytes[8..512].fill(0x55);
            fs::write(path, bytes).unwrap();
        }
    }
}

async fn members_that_restart_without_the_first_reach_each_other(is_hosted: bool) {
    let (grown, members) = Grown::new(is_hosted).await;
    for member in members {
        member.stop().await;
    }

    let members = [grown.start(2).await, grown.start(3).await];
    grown.reaches(2, &members[0], 3).await;
    grown.reaches(3, &members[1], 2).await;
}

#[tokio::test]
async fn nodes_that_restart_without_the_first_reach_each_other() {
    members_that_restart_without_the_first_reach_each_other(false).await;
}

#[tokio::test]
async fn hosts_that_restart_without_the_first_reach_each_other() {
    members_that_restart_without_the_first_reach_each_other(true).await;
}

async fn the_first_member_repairs_a_corrupt_log(is_hosted: bool) {
    let (grown, [first, _second, _third]) = Grown::new(is_hosted).await;
    first.stop().await;
    let directory = grown.cluster.data_directory(1);
    corrupt_log(&directory);

    let first = grown.start(1).await;
    first.reads(40).await;
    assert!(directory.join("damaged-1").exists());
}

#[tokio::test]
async fn the_first_node_repairs_a_corrupt_log() {
    the_first_member_repairs_a_corrupt_log(false).await;
}

#[tokio::test]
async fn the_first_host_repairs_a_corrupt_log() {
    the_first_member_repairs_a_corrupt_log(true).await;
}

#[tokio::test]
async fn the_first_node_repairs_a_corrupt_state_and_a_corrupt_shape() {
    let (grown, [first, _second, _third]) = Grown::new(false).await;
    let node = first.counter().await.node().await.unwrap();
    let state = grown.cluster.place.path().join("state");
    fs::write(&state, "rot").unwrap();
    node.report_corruption(StateMachineError::corrupt("page 7 is empty", [&state]));
    node.stopped().await;
    drop(node);
    first.reads(40).await;

    first.stop().await;
    fs::write(grown.cluster.data_directory(1).join("shape"), "rot").unwrap();
    grown.start(1).await.reads(40).await;
}

#[tokio::test]
async fn a_node_that_has_joined_keeps_a_corrupt_log_if_the_others_are_not_a_quorum() {
    let (grown, [first, second, third]) = Grown::new(false).await;
    let nodes = [&first, &second, &third].map(|node| node.group.clone().unwrap());
    until(async || {
        for group in &nodes {
            let node = group.node().await.unwrap();
            if node
                .ensure_membership(MembershipChange::new().remove(3))
                .await
                .is_ok()
            {
                return true;
            }
        }
        false
    })
    .await;
    grown.stores_members(2, &[1, 2]).await;

    second.stop().await;
    let directory = grown.cluster.data_directory(2);
    corrupt_log(&directory);

    let (service, ..) = grown.service();
    let failure = service.start(grown.cluster.file(2)).await.unwrap_err();
    assert!(failure.to_string().contains("corrupt"), "{failure}");
    assert!(!directory.join("damaged-1").exists());
}
