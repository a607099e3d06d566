//! Lets a new node join its group.
//!
//! A node with empty stores and without an initial membership waits until a group adds it. With
//! [`AdminOptions::join`](crate::server::AdminOptions::join) it asks for that itself, at the nodes whose URLs it was
//! given. They pass the request on to the leader. A node that knows a membership never asks: if that membership does
//! not contain the node, an operator has removed it.
//!
//! The node joins as a learner, and asks for its vote when it has caught up. So a node that never catches up blocks no
//! other change. After a restart in between it stays a learner, because it cannot be told from a spare.
//!
//! A member that has lost its data does not know that it is a member. The group does, and sends it everything again.

use std::sync::Weak;
use std::time::Duration;

use axum::http::Method;
use raft_core::node::ReadMode;
use tokio::time::{sleep, timeout};

use super::announce::announce_once;
use crate::api::{ChangeRequest, Changed, NewMember};
use crate::health::{ClusterReport, Fault, Verdict};
use crate::server::directory::Location;
use crate::server::state::Shared;

/// The pause between two attempts.
const RETRY_EVERY: Duration = Duration::from_secs(1);
/// The time for a look at the group.
const LOOK_WITHIN: Duration = Duration::from_secs(5);
/// The time for one change. If it takes longer, it goes on without a caller.
const ANSWER_WITHIN: Duration = Duration::from_secs(60);

struct Joiner {
    address: String,
    /// Whether this process has asked to be added, and has no vote yet.
    wants_vote: bool,
}

/// Asks until the node is a member, or the API is dropped.
pub(crate) async fn run(api: Weak<Shared>, address: String) {
    let wants_vote = false;
    let mut joiner = Joiner {
        address,
        wants_vote,
    };
    let mut last = String::new();
    while let Some(api) = api.upgrade() {
        let Ok(status) = api.node.status().await else {
            return;
        };
        let (id, membership) = (status.raft.id, &status.raft.membership);
        let is_new = membership.members().is_empty();
        if !is_new && (!joiner.wants_vote || membership.is_voter(id)) {
            return;
        }
        let attempt = async {
            // A linearizable read succeeds when this node has applied everything that is committed.
            let read = || timeout(LOOK_WITHIN, api.node.read_barrier(ReadMode::Linearizable));
            match is_new || matches!(read().await, Ok(Ok(_))) {
                true => joiner.ask(&api, is_new).await,
                false => Ok(()),
            }
        };
        if let Some(Err(error)) = api.while_running(attempt).await
            && error != last
        {
            tracing::warn!(node = %id, %error, "this node is not added yet, and keeps asking");
            last = error;
        }
        drop(api);
        sleep(RETRY_EVERY).await;
    }
}

impl Joiner {
    /// Asks one node after the other. The error is a text for people.
    async fn ask(&mut self, api: &Shared, is_new: bool) -> Result<(), String> {
        // Only nodes of this group answer an announcement.
        let (nodes, mut errors) = announce_once(api).await;
        for node in nodes {
            match self.ask_at(api, &node, is_new).await {
                Ok(()) => return Ok(()),
                Err(error) => errors.push(error),
            }
        }
        Err(match errors.is_empty() {
            true => "no other node has answered: give this one the URL of a member".to_owned(),
            false => errors.join("; "),
        })
    }

    async fn ask_at(&mut self, api: &Shared, node: &Location, is_new: bool) -> Result<(), String> {
        let look = (Method::GET, "/cluster");
        let group: ClusterReport = api.ask(node, look, &(), LOOK_WITHIN).await?;
        let verdict = Verdict::of(&group.nodes);
        let verdict = verdict.ok_or_else(|| format!("{node} does not reach a leader"))?;
        let (id, address) = (api.node.id().get(), self.address.clone());
        let is_silent = matches!(verdict.fault(id), Some(Fault::Silent(_)));
        let mut request = ChangeRequest::default();
        match verdict.leader.members.iter().find(|member| member.id == id) {
            Some(member) if member.address != address && !is_silent && is_new => {
                let address = &member.address;
                return Err(format!(
                    "node {id} runs at {address} already: give this node an id of its own"
                ));
            }
            Some(member) if !is_new && !member.voter => request.promote.push(id),
            // It has its vote, or an operator has removed it.
            _ if !is_new => {
                self.wants_vote = false;
                return Ok(());
            }
            // This node will restart when it learns the epoch, and forget its wish. So the group has to remember it.
            None if verdict.leader.recovery_epoch > api.node.identity().epoch.get() => {
                request.add.push(NewMember { id, address });
            }
            None => {
                self.wants_vote = true;
                request.add_learners.push(NewMember { id, address });
            }
            Some(member) if member.address != address => {
                request.set_address.push(NewMember { id, address });
            }
            Some(_) if is_silent => {
                return Err(format!(
                    "the group knows node {id}, and has not reached it yet: can the other machines connect to {address}?"
                ));
            }
            // The group sends its data to a member by itself.
            Some(_) => return Ok(()),
        }
        let change = (Method::POST, "/members");
        let Changed { index, .. } = api.ask(node, change, &request, ANSWER_WITHIN).await?;
        if request.add_learners.is_empty() {
            self.wants_vote &= is_new;
            tracing::info!(node = %id, index, "this node has joined the group");
        }
        Ok(())
    }
}
