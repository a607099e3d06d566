//! Finds a host that backs a group up before its destruction. The host's `LossHook` does the work, and reports its outcome.
//!
//! This is a step of its own, because a backup may take far longer than an attempt to destroy the group.

use std::pin::pin;

use futures_util::future::{Either, select};
use raft_core::id::GroupId;
use raft_core::internal::cluster::{LOSS_HOOK_WITHIN, StateLoss};
use tokio::time::sleep;

use super::local::{ANSWER_WITHIN, Local};
use super::messages::{Answer, Question};
use super::placement::without;
use crate::api::directory::{GroupRecord, RecordState};
use crate::api::node::LAST_BACKUP_FAILED;
use crate::erased::sort_by_key;

/// Does nothing unless this host has a backup schedule. All hosts have the same one.
pub(super) async fn back_up(local: &Local, group: &GroupRecord) {
    if local.layer.loss_hook().is_none() || group.state != RecordState::Live {
        return;
    }

    let mut voters = without(&group.voters, &group.missing);
    sort_by_key(&mut voters, |it| *it != local.id);

    let mut reason = "none of its voters has a replica".to_owned();
    for voter in voters {
        match ask(local, voter, group.id).await {
            Answer::Done => return,
            answer => reason = answer.into_reason(),
        }
    }

    let text = format!(
        "group {} ({:?}) is not backed up before its destruction, which goes on: {reason}",
        group.id, group.label
    );
    local.environment.tell(LAST_BACKUP_FAILED, text);
}

async fn ask(local: &Local, host: u64, id: u64) -> Answer {
    if host == local.id {
        return back_up_here(local, id).await;
    }

    let is_silent = pin!(async {
        while local.view().hears(host) {
            sleep(ANSWER_WITHIN).await;
        }
    });
    let within = LOSS_HOOK_WITHIN + ANSWER_WITHIN;
    let answer = pin!(local.ask(host, Question::BackUp(id), within));

    match select(is_silent, answer).await {
        Either::Left(_) => Answer::Failed(format!("host {host} is silent")),
        Either::Right((answer, _)) => answer,
    }
}

/// Answers [`Question::BackUp`].
pub(super) async fn back_up_here(local: &Local, id: u64) -> Answer {
    let group = GroupId::new(id);
    let Some(hook) = local.layer.loss_hook() else {
        return Answer::Failed(format!("host {} has no backup schedule", local.id));
    };
    if local.host.node(group).is_none() {
        return Answer::Failed(format!("host {} runs no replica of it", local.id));
    }

    hook.before(group, StateLoss::Destruction, LOSS_HOOK_WITHIN)
        .await;
    Answer::Done
}
