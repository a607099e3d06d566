//! End-to-end tests of a store and a transport. A backend can pass every single property and still
//! fail under a real node, so these run a real cluster of three members on it.
//!
//! The cluster loses its leader, sends a snapshot to a member that was away, runs on a disturbed network if
//! the backend has one, restores a backup, and restarts as a whole. After each fault, every replica must have exactly
//! the acknowledged writes.

mod machine;
mod members;
mod parts;
mod shared_transport;

use std::io::Cursor;
use std::pin::pin;
use std::time::Duration;

use raft_core::id::{GroupId, LogIndex};
use tokio::time::timeout;

use self::machine::Numbers;
use self::members::{Cluster, IDS, Store};
pub use self::parts::Parts;
use crate::transport::{TransportBackend, Verdict, identity, run, run_with_hosts};

/// Long enough for several election timeouts.
const DISTURBANCE_MAX: Duration = Duration::from_secs(5);

/// Three lone nodes serve one group.
pub fn lone_nodes_keep_their_writes_under_faults(parts: &mut Parts) -> Verdict {
    let mut open = |id| Store::Lone(of_member(&mut parts.stores, id).open());
    let groups = [identity(1).group];
    run(parts.network.as_mut(), async |net| {
        endure_faults(net.backend, &mut open, &groups).await
    })
}

/// Three hosts serve two groups.
pub fn hosts_keep_their_writes_under_faults(parts: &mut Parts) -> Verdict {
    let mut open = |id| Store::Host(of_member(&mut parts.host_stores, id).open());
    let groups = [7, 7 + (1 << 32)].map(GroupId::new);
    run_with_hosts(parts.network.as_mut(), async |net| {
        endure_faults(net.backend, &mut open, &groups).await
    })
}

fn of_member<T>(backends: &mut [T; 3], id: u64) -> &mut T {
    let found = backends
        .iter_mut()
        .zip(IDS)
        .find(|(_, member)| *member == id);
    found.expect("a member").0
}

async fn endure_faults(
    network: &mut dyn TransportBackend,
    open: &mut dyn FnMut(u64) -> Store,
    groups: &[GroupId],
) -> Verdict {
    let group = *groups.first().expect("a group");
    let cluster = &mut Cluster::bootstrap(network, open, groups).await;
    cluster.write(10).await;
    cluster.verify().await;

    lose_the_leader(cluster, group).await;
    fall_behind_a_snapshot(cluster, group).await;
    disturb_the_network(cluster).await;
    restore_a_backup(cluster, group).await;
    restart_all(cluster).await;

    for id in IDS {
        cluster.stop(id).await;
    }
    Verdict::Held
}

/// The isolated leader appends an entry, which it must truncate when it returns.
async fn lose_the_leader(cluster: &mut Cluster<'_>, group: GroupId) {
    cluster.phase = "the loss of the leader";
    let leader = cluster
        .at_leader(group, "a leader is confirmed", async |node| {
            node.verify_leader().await.map(|_| node)
        })
        .await;
    let id = leader.id().get();

    cluster.isolate(id);
    let outcome = leader.propose(Numbers::command(u64::MAX)).await;
    assert!(
        outcome.is_err(),
        "a leader with a stopped transport has committed a write"
    );
    drop(leader);

    cluster.stop(id).await;
    cluster.write(5).await;
    cluster.start(id).await;
    cluster.verify().await;
}

async fn fall_behind_a_snapshot(cluster: &mut Cluster<'_>, group: GroupId) {
    cluster.phase = "a member that needs a snapshot";
    cluster.stop(3).await;
    cluster.write(5).await;
    cluster.verify().await;
    for replica in cluster.replicas(group) {
        cluster
            .retry("a snapshot is taken", async || replica.snapshot().await)
            .await;
    }

    cluster.write(2).await;
    cluster.start(3).await;
    cluster.verify().await;
}

/// Raft promises progress only on a timely network, so the writes may complete after it is healed.
async fn disturb_the_network(cluster: &mut Cluster<'_>) {
    cluster.phase = "a disturbed network";
    let Some(heal) = cluster.network.disturb(1) else {
        return;
    };

    {
        let mut writes = pin!(cluster.write(5));
        let outcome = timeout(DISTURBANCE_MAX, &mut writes).await;
        heal();
        if outcome.is_err() {
            writes.await;
        }
    }
    cluster.verify().await;
}

/// The backup claims to be far ahead of the log, which therefore jumps beyond the index 2^32.
async fn restore_a_backup(cluster: &mut Cluster<'_>, group: GroupId) {
    cluster.phase = "a restore";
    let (mut description, mut reader) = cluster
        .at_leader(group, "a backup is made", async |leader| {
            leader.create_backup().await
        })
        .await;
    description.snapshot.header.last.id.index = LogIndex::new(1 << 32);
    let mut backup = Vec::new();
    reader.read_to_end(&mut backup).expect("the backup is read");
    drop(reader);
    let saved = cluster
        .acknowledged
        .remove(&group)
        .expect("the group has writes");

    cluster.write(2).await;
    cluster
        .at_leader(group, "the backup is restored", async |leader| {
            leader
                .restore_backup(description.clone(), Cursor::new(backup.clone()))
                .await
        })
        .await;
    cluster.acknowledged.insert(group, saved);

    cluster.write(5).await;
    cluster.verify().await;
}

async fn restart_all(cluster: &mut Cluster<'_>) {
    cluster.phase = "the restart of all members";
    for id in IDS {
        cluster.stop(id).await;
    }
    for id in IDS {
        cluster.start(id).await;
    }

    cluster.write(2).await;
    cluster.verify().await;
}
