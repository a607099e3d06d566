//! The requests that a restore sends to other hosts, and their handlers.

use raft_base::erased::join_all;
use raft_core::host::GroupState;
use raft_core::id::GroupId;
use raft_core::internal::cluster::Holding;

use super::commit::ready;
use crate::api::Problem;
use crate::api::directory::HostState;
use crate::cluster::local::{ANSWER_WITHIN, LocalContext};
use crate::cluster::messages::{Answer, Question, RestoreQuestion};
use crate::cluster::state::Lineage;

/// Asks every host to catch up and snapshot its copy, so that it honours the reservations even
/// after a restart. A host that fails here learns of them when its copy catches up.
pub(super) async fn persist_everywhere(local: &LocalContext) {
    let hosts: Vec<u64> = local
        .roster()
        .iter()
        .filter(|it| it.state != HostState::Retired)
        .map(|it| it.id)
        .collect();

    confirming(local, &hosts, RestoreQuestion::Persist).await;
}

/// Asks each reachable one of `hosts`, and returns those that answer [`Answer::Done`].
pub(super) async fn confirming(
    local: &LocalContext,
    hosts: &[u64],
    question: RestoreQuestion,
) -> Vec<u64> {
    let ask = async |host: u64| {
        let answered = if host == local.id {
            answer(local, question).await.ok()?
        } else if local.view().hears(host) {
            let within = local.quorum_within() + ANSWER_WITHIN;
            local.ask(host, Question::Restore(question), within).await
        } else {
            return None;
        };
        matches!(answered, Answer::Done).then_some(host)
    };

    let answers = join_all(hosts.iter().copied().map(ask)).await;
    answers.into_iter().flatten().collect()
}

pub(in crate::cluster) async fn answer(
    local: &LocalContext,
    question: RestoreQuestion,
) -> Result<Answer, Problem> {
    match question {
        RestoreQuestion::Persist => {
            local.refreshed().await?.node.snapshot().await?;
            Ok(Answer::Done)
        }
        RestoreQuestion::IsStopped(group) => match local.holdings(&[group]).await?.first() {
            Some(Holding::Replica(view)) if view.state == GroupState::Stopped => Ok(Answer::Done),
            _ => Ok(Answer::Failed("no replica has stopped here".to_owned())),
        },
        RestoreQuestion::Discard(group) => discard(local, group).await,
    }
}

/// Takes this host's replica of a reserved group out of service, and keeps a copy of its data.
async fn discard(local: &LocalContext, group: Lineage) -> Result<Answer, Problem> {
    let current = ready(local).await?;
    let Some(Holding::Replica(view)) = local.holdings(&[group.id]).await?.pop() else {
        return Ok(Answer::Done);
    };

    // The request may arrive after the restore was cancelled, and the replica may belong to a
    // different group with this id.
    let is_meant = view.bootstrap.is_none() || view.bootstrap == group.bootstrap;
    if !is_meant || !current.copy.read().is_group_reserved(group.id) {
        return Ok(Answer::Failed(
            "no restore replaces this replica".to_owned(),
        ));
    }

    local.host.discard(GroupId::new(group.id)).await?;
    Ok(Answer::Done)
}
