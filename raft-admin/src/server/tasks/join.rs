//! Lets a new node join its group.
//!
//! A node with empty stores and without an initial membership waits until a group adds it. With
//! [`AdminOptions::join`](crate::server::AdminOptions::join) it asks for that itself, at the nodes whose URLs it was
//! given. They pass the request on to the leader. A node that knows a membership never asks: if that membership does
//! not contain the node, an operator has removed it.
//!
//! A member that has lost its data does not know that it is a member. The group does, and sends it everything again.

use std::sync::Weak;
use std::time::Duration;

use axum::http::Method;
use tokio::time::sleep;

use super::announce::announce_once;
use crate::api::{ChangeRequest, Changed, MemberReport, NewMember};
use crate::health::{ClusterReport, SILENT_MILLIS};
use crate::server::directory::Location;
use crate::server::state::Shared;

/// The pause between two attempts.
const RETRY_EVERY: Duration = Duration::from_secs(1);
/// The time for a look at the group.
const LOOK_WITHIN: Duration = Duration::from_secs(5);
/// The time for one attempt. The answer comes when the node has caught up and votes, and if that takes longer, the
/// change goes on without a caller.
const ANSWER_WITHIN: Duration = Duration::from_secs(60);

/// Asks until the node is a member, or the API is dropped.
pub(crate) async fn run(api: Weak<Shared>, address: String) {
    let mut last = String::new();
    while let Some(api) = api.upgrade() {
        let Ok(status) = api.node.status().await else {
            return;
        };
        if !status.raft.membership.members().is_empty() {
            return;
        }
        if let Err(error) = ask_to_be_added(&api, &address).await
            && error != last
        {
            tracing::warn!(node = %api.node.id(), %error, "this node is not added yet, and keeps asking");
            last = error;
        }
        drop(api);
        sleep(RETRY_EVERY).await;
    }
}

/// Asks one node after the other. The error is a text for people.
async fn ask_to_be_added(api: &Shared, address: &str) -> Result<(), String> {
    // Only nodes of this group answer an announcement.
    let (nodes, mut errors) = announce_once(api).await;
    for node in nodes {
        match ask_at(api, &node, address).await {
            Ok(()) => return Ok(()),
            Err(error) => errors.push(error),
        }
    }
    Err(match errors.is_empty() {
        true => "no other node has answered: give this one the URL of a member".to_owned(),
        false => errors.join("; "),
    })
}

async fn ask_at(api: &Shared, node: &Location, address: &str) -> Result<(), String> {
    let look = (Method::GET, "/cluster");
    let group = api.ask::<ClusterReport>(node, look, &(), LOOK_WITHIN);
    let group = group.await?;
    let leader = group.leader();
    let leader = leader.ok_or_else(|| format!("{node} does not reach a leader"))?;
    let own = NewMember {
        id: api.node.id().get(),
        address: address.to_owned(),
    };
    let mut request = ChangeRequest::default();
    match leader.members.iter().find(|member| member.id == own.id) {
        None => request.add.push(own),
        Some(member) if member.address != address => {
            has_moved(member)?;
            request.set_address.push(own);
        }
        Some(member) => return is_reached(member),
    }
    let change = (Method::POST, "/members");
    let Changed { index, .. } = api.ask(node, change, &request, ANSWER_WITHIN).await?;
    tracing::info!(node = %api.node.id(), index, "this node has joined the group");
    Ok(())
}

/// Refuses to take the place of a member that runs elsewhere.
fn has_moved(member: &MemberReport) -> Result<(), String> {
    let MemberReport { id, address, .. } = member;
    match is_silent(member) {
        true => Ok(()),
        false => Err(format!(
            "node {id} runs at {address} already: give this node an id of its own"
        )),
    }
}

/// The group sends its data to a member by itself, if it can.
fn is_reached(member: &MemberReport) -> Result<(), String> {
    let MemberReport { id, address, .. } = member;
    match is_silent(member) {
        true => Err(format!(
            "the group knows node {id}, and has not reached it yet: can the other machines connect to {address}?"
        )),
        false => Ok(()),
    }
}

fn is_silent(member: &MemberReport) -> bool {
    let progress = member.progress.as_ref();
    progress.is_some_and(|progress| progress.last_contact >= SILENT_MILLIS)
}
