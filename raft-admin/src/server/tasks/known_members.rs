//! Keeps the [`LastMembers`] current, and recalls their URLs after a restart.
//!
//! The configuration alone may not lead back to the cluster: that of a member that has joined names
//! only the node through which it did, and that of the first node names none.

use std::future::pending;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt as _;
use raft_core::node::{EventStream, NodeEvent, Status};
use tokio::time::timeout;

use crate::api::NodeReport;
use crate::cluster::{Directory, HostRecord, HostState};
use crate::erased::IntoTree as _;
use crate::replicas::Replicas;
use crate::server::known_members::LastMembers;
use crate::server::state::Admin;

/// The pause between two looks at the URLs, and at the hosts of the cluster directory.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Runs until the API is dropped, or the lone node or the host stops.
pub(super) async fn run(admin: Weak<Admin>) {
    let mut events = admin.upgrade().and_then(|admin| match &admin.replicas {
        Replicas::Lone(node) => Some(node.events()),
        Replicas::Hosted(_) => None,
    });

    while let Some(admin) = admin.upgrade() {
        match &admin.replicas {
            Replicas::Lone(node) => match node.status().await {
                Ok(status) => note_group(&admin, &status),
                Err(_) => return,
            },
            Replicas::Hosted(host) if host.stopped().now_or_never().is_some() => return,
            Replicas::Hosted(_) => note_hosts(&admin),
        }

        let changed = Arc::clone(&admin.membership_changed);
        drop(admin);
        if timeout(LOOK_EVERY, next_change(events.as_mut()))
            .await
            .is_ok()
        {
            // Announce at once: the change may restore the vote of a member that has lost its disk,
            // and all URLs with it.
            changed.notify_one();
        }
    }
}

/// Ends at the next change of a lone node's membership, or when that node has stopped.
async fn next_change(events: Option<&mut EventStream>) {
    let Some(events) = events else {
        return pending().await;
    };

    while let Some(event) = events.next().await {
        if matches!(event, NodeEvent::MembershipChanged { .. }) {
            return;
        }
    }
}

fn note_group(admin: &Admin, status: &Status) {
    let raft = &status.raft;
    // A node that lacks data has only its initial membership, or an outdated one.
    let is_current = raft.membership.founding().is_some()
        && raft.rebuilding.is_none()
        && raft.last.index >= raft.heard_commit;
    if !is_current {
        return;
    }

    let members = raft.membership.members().keys().map(|id| id.get());
    note(
        admin,
        NodeReport::of(status).voter_sets,
        &Vec::from_iter(members),
    );
}

fn note_hosts(admin: &Admin) {
    let hosts = Vec::from_iter(current_hosts(admin).map(|host| host.id));
    if !hosts.is_empty() {
        note(admin, vec![hosts.clone()], &hosts);
    }
}

fn note(admin: &Admin, voter_sets: Vec<Vec<u64>>, members: &[u64]) {
    let is_of_host = !admin.replicas.is_lone();
    let url_of = |id: u64| {
        let known = admin.urls.known().get(&id).cloned();
        let known = known.filter(|entry| entry.is_host == is_of_host);
        known.map(|entry| entry.url).or_else(|| last_url(admin, id))
    };
    let others = members.iter().filter(|id| **id != admin.id.get());
    let urls = others.filter_map(|id| Some((*id, url_of(*id)?)));

    let current = LastMembers {
        is_of_host,
        voter_sets,
        urls: urls.into_map(),
    };
    if *admin.known_members.borrow() != current {
        admin.known_members.send_replace(current);
    }
}

/// Falls back to the stored URLs of those `members` that have not announced one since the start.
///
/// Former members are omitted. So a node that was recovered without them does not contact them by
/// itself, and a copy of it in a drill leaves the real cluster alone.
pub(super) fn recall(admin: &Admin, members: impl Iterator<Item = u64>) {
    let is_host = !admin.replicas.is_lone();
    let unknown = members.filter(|id| admin.urls.url(*id).is_none());

    for id in unknown {
        // A host with a new disk has only its copy of the cluster directory.
        let recorded = || current_hosts(admin).find(|host| host.id == id)?.url;
        if let Some(url) = recorded().or_else(|| last_url(admin, id)) {
            admin.urls.recall(id, url, is_host);
        }
    }
}

fn last_url(admin: &Admin, id: u64) -> Option<String> {
    let last = admin.known_members.borrow();
    let is_usable = last.is_of_host != admin.replicas.is_lone();
    last.urls.get(&id).filter(|_| is_usable).cloned()
}

fn current_hosts(admin: &Admin) -> impl Iterator<Item = HostRecord> {
    let all = admin.directory.iter().flat_map(Directory::hosts);
    all.filter(|host| host.state != HostState::Retired)
}
