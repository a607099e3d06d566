//! Takes a final backup of a group before it is destroyed.
//!
//! This file only finds a voter to do it. That host's `LossHook` writes the backup and reports the
//! outcome. The backup is a separate step, because it may take far longer than an attempt to
//! destroy the group.

use std::pin::pin;

use futures_util::future::{Either, select};
use raft_base::erased::sort_by_key;
use raft_core::host::GroupError;
use raft_core::id::GroupId;
use raft_core::internal::cluster::{LOSS_HOOK_WITHIN, StateLoss};
use tokio::time::sleep;

use super::errors::rejected;
use super::local::{ANSWER_WITHIN, LocalContext};
use super::messages::{Answer, Question};
use super::placement::without;
use crate::api::Problem;
use crate::api::directory::{GroupRecord, RecordState};

/// Makes one attempt. Does nothing unless this host has a backup schedule, which all hosts are
/// assumed to share.
///
/// Fails with the status 409 if a voter has tried and failed, and with 503 if none could try.
pub(super) async fn back_up(local: &LocalContext, group: &GroupRecord) -> Result<(), Problem> {
    if local.layer.loss_hook().is_none() || group.state != RecordState::Live {
        return Ok(());
    }

    let mut voters = without(&group.voters, &group.missing);
    sort_by_key(&mut voters, |voter| *voter != local.id);

    let mut outcome = Answer::Failed("none of its voters has a replica".to_owned());
    for voter in voters {
        match ask(local, voter, group.id).await {
            Answer::Done => return Ok(()),
            _ if matches!(outcome, Answer::Rejected(_)) => {} // That voter has tried, so it knows more.
            answer => outcome = answer,
        }
    }
    check_saved(group.id, outcome)
}

/// As [`back_up`], without a record of the group. Only this host tries.
pub(super) async fn back_up_alone(local: &LocalContext, id: u64) -> Result<(), Problem> {
    if local.layer.loss_hook().is_none() {
        return Ok(());
    }
    check_saved(id, back_up_here(local, id).await)
}

/// Fails unless the backup was taken. Being unable to try is an error too: the group may regain its
/// quorum a moment later, and would then be destroyed without a backup.
fn check_saved(id: u64, answer: Answer) -> Result<(), Problem> {
    match answer {
        Answer::Done => Ok(()),
        Answer::Rejected(text) => Err(rejected(&text)),
        answer => Err(Problem::unavailable(&format!(
            "group {id} was not destroyed, because no voter can back it up: {}. Repeat it when the group has a quorum, or use \
             `raftctl forget-group {id}` if the group is lost",
            answer.into_reason()
        ))),
    }
}

/// Asks `host` to back the group up. A backup may take long, so this also stops waiting once the
/// link to that host is down.
async fn ask(local: &LocalContext, host: u64, id: u64) -> Answer {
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
pub(super) async fn back_up_here(local: &LocalContext, id: u64) -> Answer {
    let group = GroupId::new(id);
    let Some(hook) = local.layer.loss_hook() else {
        return Answer::Failed(format!("host {} has no backup schedule", local.id));
    };
    if local.host.node(group).is_none() {
        return Answer::Failed(format!("host {} runs no replica of it", local.id));
    }

    let saved = hook.before(group, StateLoss::Destruction, LOSS_HOOK_WITHIN);
    match saved.await {
        Ok(()) => Answer::Done,
        Err(reason) => Answer::Rejected(GroupError::StateNotSaved { group, reason }.to_string()),
    }
}
