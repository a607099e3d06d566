//! A node whose store is corrupt becomes a voter again without an operator.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use raft_conformance::directory;
use raft_core::config::Config;
use raft_core::id::NodeId;
use raft_core::membership::Membership;
use raft_core::memory::Network;
use raft_core::node::{EventStream, Node, NodeEvent, ProposeError, ReadMode, RoleName};
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{Committed, SnapshotView, StateMachine, StateMachineError};
use tokio::runtime::Handle;

use super::files::change;
use super::used::assert_corrupt;
use crate::store::{newest_file, open_or_rebuild};

/// A machine that keeps its commands as lines. The response is all of them so far.
#[derive(Clone, Default)]
pub(crate) struct Book(Arc<Mutex<Vec<String>>>);

impl StateMachine for Book {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        let mut lines = self.0.lock();
        let apply = |committed: &Committed| {
            lines.push(String::from_utf8_lossy(&committed.command).into_owned());
            Bytes::from(lines.concat())
        };
        Ok(batch.iter().map(apply).collect())
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(self.0.lock().join("\n")))
    }

    fn restore(&mut self, _: &SnapshotMeta, from: &mut dyn Read) -> Result<(), StateMachineError> {
        let mut text = String::new();
        from.read_to_string(&mut text)?;
        *self.0.lock() = text.lines().map(str::to_owned).collect();
        Ok(())
    }
}

pub(crate) async fn soon<T>(what: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), what)
        .await
        .expect("it never happened")
}

async fn event(events: &mut EventStream, wanted: impl Fn(&NodeEvent) -> bool) {
    soon(async {
        loop {
            if wanted(&events.next().await.expect("the node has stopped")) {
                return;
            }
        }
    })
    .await;
}

async fn start(network: &Network, id: u64, directory: &Path) -> (Node, Book) {
    let book = Book::default();
    let stores = open_or_rebuild(directory).expect("open");
    let members = (1..=3_u64).map(|id| (id, format!("memory:{id}")));
    let mut config = Config::default();
    // The election timeout is long, so that the leader rarely changes. The test allows for a
    // change.
    config.election_timeout = Duration::from_secs(2);
    config.disk_stall_timeout = Duration::from_secs(20);
    let node = Node::builder(id, stores, network.transport(id), book.clone())
        .config(config)
        .initial_membership(Membership::of_voters(members).expect("voters"))
        .runtime(Handle::current());
    (node.start().await.expect("it starts"), book)
}

async fn leader(nodes: &BTreeMap<u64, (Node, Book)>) -> u64 {
    let waits = nodes.iter().map(|(id, (node, _))| {
        let (id, mut leadership) = (*id, node.watch());
        let wait: Pin<Box<dyn Future<Output = u64>>> = Box::pin(async move {
            let leads = leadership.wait_for(|now| now.role == RoleName::Leader);
            leads.await.expect("it runs");
            id
        });
        wait
    });
    let mut waits: Vec<_> = waits.collect();
    soon(std::future::poll_fn(|context| {
        let polled = waits.iter_mut().map(|wait| wait.as_mut().poll(context));
        let ready = polled.filter(Poll::is_ready).last();
        ready.unwrap_or(Poll::Pending)
    }))
    .await
}

/// Writes 30 lines. Adds each attempt to `attempts`, and whether it was acknowledged: the leader
/// may change.
async fn write(nodes: &BTreeMap<u64, (Node, Book)>, attempts: &mut Vec<(String, bool)>) {
    for _ in 0..30 {
        soon(async {
            loop {
                let line = format!("line {}", attempts.len());
                let node = &nodes[&leader(nodes).await].0;
                let before = *node.watch().borrow();
                let result = node.propose(line.clone()).await;
                let after = node.status().await.expect("it runs").raft.leadership;
                let has_led = [before, after].map(|it| it.role) == [RoleName::Leader; 2];
                let is_written = result.is_ok();
                // A leader that hands over rejects commands.
                let is_excused = matches!(result, Err(ProposeError::Transferring { .. }));
                assert!(
                    is_written || is_excused || !has_led || before.term != after.term,
                    "{result:?}"
                );
                attempts.push((line, is_written));
                if is_written {
                    return;
                }
            }
        })
        .await;
    }
}

#[tokio::test]
async fn a_group_writes_on_while_one_of_its_logs_rots_and_gets_the_voter_back() {
    let directories: Vec<_> = (0..3).map(|_| directory()).collect();
    let network = Network::new();
    let mut nodes = BTreeMap::new();
    for (id, directory) in (1..).zip(&directories) {
        nodes.insert(id, start(&network, id, directory.path()).await);
    }

    let mut attempts = Vec::new();
    write(&nodes, &mut attempts).await;

    // The incarnations are recorded, so from here on any node may lose its disk.
    for (node, _) in nodes.values() {
        let mut events = node.events();
        let status = soon(node.status()).await.expect("it runs");
        if status.raft.membership.unrecorded().next().is_some() {
            event(&mut events, |event| match event {
                NodeEvent::MembershipChanged { membership, .. } => {
                    membership.unrecorded().next().is_none()
                }
                _ => false,
            })
            .await;
        }
    }

    let leads = leader(&nodes).await;
    let victim = if leads == 3 { 2 } else { 3 };
    let (node, _) = nodes.remove(&victim).expect("it runs");
    soon(node.shutdown()).await.expect("stopped");
    // A handle would keep the snapshots open.
    drop(node);
    let place = usize::try_from(victim - 1).expect("small");
    change(&newest_file(directories[place].path()), |bytes| {
        bytes.iter_mut().step_by(512).for_each(|byte| *byte ^= 0xff);
    });
    write(&nodes, &mut attempts).await;
    assert_corrupt(directories[place].path(), "");

    let (node, book) = start(&network, victim, directories[place].path()).await;
    let mut events = node.events();
    let status = soon(node.status()).await.expect("it runs");
    if status.raft.rebuilding.is_some() {
        event(&mut events, |event| matches!(event, NodeEvent::Rebuilt)).await;
    }
    let status = soon(node.status()).await.expect("it runs");
    assert!(status.raft.rebuilding.is_none() && status.raft.superseded_by.is_none());
    let own = status.identity.incarnation;
    assert!(status.raft.membership.admits(NodeId::new(victim), own));
    nodes.insert(victim, (node, book));

    // The vote and the disk of the rebuilt node count in full: the group needs them now.
    let other = *nodes
        .keys()
        .find(|id| **id != leads && **id != victim)
        .expect("three");
    let (node, _) = nodes.remove(&other).expect("it runs");
    soon(node.shutdown()).await.expect("stopped");
    write(&nodes, &mut attempts).await;

    let (node, book) = &nodes[&victim];
    soon(async {
        while node.read_barrier(ReadMode::Linearizable).await.is_err() {
            leader(&nodes).await;
        }
    })
    .await;
    let mut found = book.0.lock().clone();
    // An attempt that failed may have been committed all the same.
    found.retain(|line| !attempts.contains(&(line.clone(), false)));
    let written = attempts.into_iter().filter(|(_, is_written)| *is_written);
    assert_eq!(found, Vec::from_iter(written.map(|(line, _)| line)));

    // RocksDB must be closed before the process ends.
    for (node, _) in nodes.values() {
        soon(node.shutdown()).await.expect("stopped");
    }
}
