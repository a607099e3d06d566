//! A service whose state machine reports corruption.

use std::fs;
use std::future::pending;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU8, Ordering};

use axum::Router;
use raft_core::id::NodeId;
use raft_core::sessions::Sessions;
use raft_core::{Identity, StateMachineError, TypedAdapter};

use super::application::{Application, CounterFile, Filed};
use super::{Cluster, DEADLINE, Tickets, until};
use crate::{App, Failure, Group, GroupId, Groups, InMemory, Service};

#[tokio::test]
async fn a_state_that_is_corrupt_at_the_start_or_later_is_moved_aside() {
    for self_repair in [true, false] {
        let cluster = Cluster::new(3, &format!("self_repair = {self_repair}"));
        let file = cluster.place.path().join("state");
        let starts = AtomicU8::new(1);
        let service: Service = Service::open("orders", move |_, _| {
            let start = starts.fetch_add(1, Ordering::Relaxed);
            fs::write(&file, [start]).unwrap();
            let corrupt = StateMachineError::corrupt("page 7 is empty", [&file]);
            if start == 1 {
                return Err(Failure::of(&corrupt));
            }
            let machine = Sessions::new(TypedAdapter(InMemory::new(Tickets(0))));
            Ok(App::new(machine, |replica| {
                replica.node().report_corruption(corrupt);
                Router::new()
            }))
        });
        let failure = service
            .serve(&cluster.file(1), pending())
            .await
            .unwrap_err();
        assert!(failure.to_string().contains("page 7 is empty"), "{failure}");
        for start in 1..=3 {
            let aside = fs::read(cluster.place.path().join(format!("state.damaged-{start}")));
            assert_eq!(aside.ok(), self_repair.then(|| vec![start]), "{failure}");
        }
    }
}

/// Three stopped services with one counter, whose logs are purged behind placeholders.
struct Purged {
    cluster: Cluster,
    /// `None` for lone nodes.
    group: Option<GroupId>,
    files: Vec<PathBuf>,
    identities: Vec<Identity>,
}

impl Purged {
    async fn new(is_hosted: bool) -> Self {
        let mut this = Self {
            cluster: Cluster::with_elections(3, ""),
            group: is_hosted.then_some(GroupId::new(7)),
            files: Vec::new(),
            identities: Vec::new(),
        };
        let mut running = Vec::new();
        for id in 1..=3 {
            let tuning = "raft.tuning = { snapshot_entries = 1, snapshots_retained = 1, trailing_entries = 0,";
            this.cluster.edit(id, "raft.tuning = {", tuning);
            running.push(this.start(id).await);
        }
        if let Some(groups) = &running[0].groups {
            this.group = Some(groups.get_or_create("orders").await.unwrap().id());
        }

        this.handle(&running[0]).execute(40).await.unwrap();
        for member in &running {
            let group = this.handle(member);
            until(async || group.read(|_| ()).await.is_ok()).await;
            this.files.push(group.read(Clone::clone).await.unwrap());
        }
        // A member that has caught up by a whole snapshot now replaces that by a placeholder.
        this.handle(&running[0]).execute(0).await.unwrap();
        for member in &running {
            let group = this.handle(member);
            group.read(|_| ()).await.unwrap();
            let node = group.node().await.unwrap();
            node.wait_for(|status| status.raft.purged == status.raft.last.index)
                .await
                .unwrap();
            this.identities.push(node.identity());
        }

        // The leader stops last. A successor would take a whole snapshot for the member that has left.
        let node = this.handle(&running[0]).node().await.unwrap();
        let leader = node.watch().borrow().leader;
        running.sort_by_key(|member| {
            Some(NodeId::new(member.application.service.config().id)) == leader
        });
        drop(node);
        for member in running {
            member.application.service.shutdown().await.unwrap();
        }
        this
    }

    async fn start(&self, id: usize) -> Member {
        let lone = Group::on_disk(CounterFile::open);
        let groups = self
            .group
            .map(|_| Groups::on_disk(CounterFile::open).with_timeout(DEADLINE));
        let service = match groups.clone() {
            Some(groups) => Service::many_groups("test-counters", groups, Router::new()),
            None => Service::one_group("test-counter", lone.clone(), Router::new()),
        };
        let application = self.cluster.embed(id, service).await;
        Member {
            application,
            lone,
            groups,
        }
    }

    fn handle(&self, member: &Member) -> Group<Filed> {
        match member.groups.as_ref().zip(self.group) {
            Some((groups, id)) => groups.by_id(id),
            None => member.lone.with_timeout(DEADLINE),
        }
    }
}

struct Member {
    application: Application,
    lone: Group<Filed>,
    groups: Option<Groups<Filed>>,
}

#[tokio::test]
async fn two_logs_and_one_intact_state_are_enough() {
    for is_hosted in [false, true] {
        let purged = Purged::new(is_hosted).await;
        fs::write(&purged.files[0], "").unwrap();

        let members = [purged.start(1).await, purged.start(2).await];
        let repaired = purged.handle(&members[0]);
        assert_eq!(repaired.execute(2).await.unwrap(), 42);
        until(async || repaired.read(|path| CounterFile::count(path)).await == Ok(42)).await;
        assert_eq!(
            repaired.node().await.unwrap().identity(),
            purged.identities[0]
        );
        assert!(purged.files[0].with_extension("damaged-1").exists());
    }
}

#[tokio::test]
async fn without_an_intact_state_every_member_is_reported_and_keeps_its_files() {
    for is_hosted in [false, true] {
        let purged = Purged::new(is_hosted).await;
        let mut members = Vec::new();
        for (id, file) in (1..).zip(&purged.files) {
            fs::write(file, "").unwrap();
            members.push(purged.start(id).await);
        }

        let group = purged.group.map(|id| format!("/groups/{id}"));
        let path = format!("/raft{}/cluster", group.unwrap_or_default());
        until(async || {
            let (_, report) = purged.cluster.send(1, "GET", &path).await;
            report.matches("has a corrupt state").count() >= 3 && report.contains("UNAVAILABLE")
        })
        .await;
        if is_hosted {
            let verdict = async || purged.cluster.send(1, "GET", "/raft/hosts").await.1;
            until(async || verdict().await.contains("no voter can serve")).await;
        }
        for file in &purged.files {
            assert_eq!(fs::read(file).unwrap(), b"");
        }
    }
}
