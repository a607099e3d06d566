//! Lets a new node join its group.
//!
//! A node with empty stores and no initial membership waits until a group adds it. With
//! [`AdminOptions::join`](crate::server::AdminOptions::join) it asks for that itself, at the nodes
//! whose URLs it was given. They forward the request to the leader. `raft_cluster::internal::join`
//! decides what it asks for.

use std::sync::Weak;
use std::time::Duration;

use axum::http::Method;
use raft_cluster::internal::join::{Step, next_step, request};
use raft_core::id::GroupId;
use raft_core::node::ReadMode;
use tokio::time::{sleep, timeout};

use super::announce::{Announcer, announce_once};
use crate::api::{Changed, NodeReport};
use crate::erased::join_all;
use crate::health::{ClusterReport, two_clusters};
use crate::server::replica::ReplicaApi;
use crate::server::state::Admin;
use crate::server::urls::Location;

/// The pause between two attempts.
const RETRY_EVERY: Duration = Duration::from_secs(1);
/// The timeout for reading the group's state.
const LOOK_WITHIN: Duration = Duration::from_secs(5);
/// The timeout of one change. A change that takes longer continues without its caller.
const ANSWER_WITHIN: Duration = Duration::from_secs(60);

/// Asks until the node has joined, or the API is dropped.
pub(crate) async fn run(admin: Weak<Admin>, group: GroupId, address: String) {
    let mut last = String::new();
    while let Some(api) = admin
        .upgrade()
        .and_then(|it| ReplicaApi::of_group(&it, group))
    {
        match api.while_running(attempt(&api, &address)).await {
            None | Some(Ok(true)) => return,
            Some(Err(error)) if error != last => {
                tracing::warn!(node = %api.node.id(), %error, "this node is not added yet, and keeps asking");
                last = error;
            }
            Some(_) => {}
        }
        drop(api);
        sleep(RETRY_EVERY).await;
    }
}

/// Returns whether the node has nothing more to do. The error is a human-readable message.
async fn attempt(api: &ReplicaApi, address: &str) -> Result<bool, String> {
    let mut has_read = false;
    while let Ok(own) = api.report().await {
        match next_step(&own, has_read) {
            Step::Done => break,
            Step::Ask => return ask(api, &own, address).await.map(|()| false),
            Step::Read => {
                let read = timeout(LOOK_WITHIN, api.node.read_barrier(ReadMode::Linearizable));
                has_read = matches!(read.await, Ok(Ok(_)));
                if !has_read {
                    return Ok(false);
                }
            }
            // `Step::Wait`: the caller tries again later.
            _ => return Ok(false),
        }
    }
    Ok(true)
}

/// Asks one node after the other.
async fn ask(api: &ReplicaApi, own: &NodeReport, address: &str) -> Result<(), String> {
    // Only nodes of this group answer an announcement.
    let (nodes, mut errors) = announce_once(Announcer::Replica(api)).await;

    for node in of_one_cluster(api, nodes).await? {
        match ask_at(api, &node, own, address).await {
            Ok(()) => return Ok(()),
            Err(error) => errors.push(error),
        }
    }
    Err(match errors.is_empty() {
        true => "no other node has answered: give this one the URL of a member".to_owned(),
        false => errors.join("; "),
    })
}

/// Drops the strangers from `nodes`. Fails if the rest belong to two clusters, because asking one
/// would choose between them. The two need not know of each other.
async fn of_one_cluster(api: &ReplicaApi, nodes: Vec<Location>) -> Result<Vec<Location>, String> {
    let look = |node| api.ask::<ClusterReport>(node, (Method::GET, "/cluster"), &(), LOOK_WITHIN);
    let answers = join_all(nodes.iter().map(look)).await;
    let views = answers
        .into_iter()
        .map(|answer| answer.map(|cluster| cluster.nodes).unwrap_or_default());
    let mut answers = Vec::from_iter(nodes.into_iter().zip(views));

    // From a stranger's side the members are the strangers, so trust only the nodes that the
    // operator has named.
    let is_named = |node: &Location| api.urls.others.contains(&node.url);
    let strangers: Vec<String> = answers
        .iter()
        .filter(|(node, _)| is_named(node))
        .flat_map(|(_, views)| views)
        .flat_map(|view| &view.strangers)
        .map(|stranger| stranger.url.clone())
        .collect();
    answers.retain(|(node, _)| is_named(node) || !strangers.contains(&node.url));

    let (nodes, views): (Vec<_>, Vec<_>) = answers.into_iter().unzip();
    two_clusters(&ClusterReport::new(views.concat()).nodes).map_or(Ok(nodes), Err)
}

async fn ask_at(
    api: &ReplicaApi,
    node: &Location,
    own: &NodeReport,
    address: &str,
) -> Result<(), String> {
    let look = (Method::GET, "/cluster");
    let group: ClusterReport = api.ask(node, look, &(), LOOK_WITHIN).await?;
    let request = request(own, address, &group.nodes);
    let Some(request) = request.map_err(|error| format!("{node}: {error}"))? else {
        return Ok(());
    };
    let change = (Method::POST, "/members");
    let Changed { index, .. } = api.ask(node, change, &request, ANSWER_WITHIN).await?;
    if request.add_learners.is_empty() {
        tracing::info!(node = %own.id, index, "this node has joined the group");
    }
    Ok(())
}
