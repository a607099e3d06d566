//! Sends the simple commands for one running group, such as a membership change or a transfer, and
//! prints their progress and result.

use std::time::Duration;

use raft_core::membership::Priority;
use tokio::time::sleep;

use super::client::Session;
use super::wait::stop_verdict;
use crate::actions::results;
use crate::api::{ChangeRequest, Changed, SnapshotTaken, TransferRequest, Transferred};
use crate::cli::failure::Failure;
use crate::cli::terminal::{complain, progress};
use crate::health::Verdict;
use crate::health::overview::Effect;

pub(super) async fn change(
    session: &Session<'_>,
    change: &ChangeRequest,
    accepts_loss: bool,
) -> Result<(), Failure> {
    if let ([id], []) = (
        &[&change.remove[..], &change.demote].concat()[..],
        &change.add[..],
    ) {
        warn_of_removal(session, *id, accepts_loss).await;
    }
    let path = if accepts_loss {
        "/members?accept_loss=true"
    } else {
        "/members"
    };
    let changed = tokio::select! {
        changed = session.command(path, change) => changed,
        () = show_progress(session, change) => return Ok(()), // It has no end.
    };
    let changed: Changed = changed?;
    let text = results::changed(change, session.group.is_some(), &changed);
    session.tell(&changed, &text)
}

/// Warns if the group would tolerate no failure without this voter.
async fn warn_of_removal(session: &Session<'_>, id: u64, accepts_loss: bool) {
    // Without a verdict, skip the warning. The request itself will report what is wrong.
    let Ok((cluster, _)) = session.cluster().await else {
        return;
    };
    let Some(verdict) = Verdict::of(&cluster.nodes) else {
        return;
    };
    let voters = verdict.leader.voter_sets.concat();
    if !voters.contains(&id) || voters.len() == 1 {
        return;
    }

    // The leader rejects a removal that is not allowed, with the same reason.
    let effect = Effect::of_removal(&verdict, id);
    if effect.tolerance == 0 && (effect.allowed || accepts_loss) {
        complain(format_args!("warning: {}", effect.text));
    }
}

/// Runs until it is dropped. Prints once that the change is waiting, and shows on a terminal how
/// much of the log the new members have.
async fn show_progress(session: &Session<'_>, change: &ChangeRequest) {
    let added = change.add.iter().map(|member| member.id);
    let joining: Vec<u64> = added.chain(change.promote.iter().copied()).collect();
    let bar = progress("entries to new members", 0);
    let mut has_told = false;

    loop {
        sleep(LOOK_EVERY).await;
        let Ok((cluster, _)) = session.cluster().await else {
            continue;
        };
        let Some(leader) = cluster.leader() else {
            continue;
        };

        if let Some(goal) = leader.changing_to.as_ref().filter(|_| !has_told) {
            has_told = true;
            bar.suspend(|| {
                complain(format_args!(
                    "waiting for the change to {goal}. It continues if you interrupt this command: see `status` and \
                     `abort`"
                ));
            });
        }

        let members = leader.members.iter();
        let joining = members.filter(|member| joining.contains(&member.id));
        let matched = joining.filter_map(|member| Some(member.progress.as_ref()?.matched));
        if let Some(least) = matched.min() {
            bar.set_length(leader.last);
            bar.set_position(least);
        }
    }
}

pub(super) async fn drain(session: &Session<'_>, id: u64) -> Result<(), Failure> {
    let (before, _) = session.cluster().await?;
    let report = before.newest();
    let report = report.ok_or_else(|| Failure::new(before.health.to_string()))?;
    let member = report.members.iter().find(|member| member.id == id);
    let member = member.ok_or_else(|| Failure::new(format!("node {id} is not a member")))?;
    let changed: Changed = session.command("/members", &results::drain_of(id)).await?;
    let mut text = String::new();
    if before.leader().is_none_or(|leader| leader.id == id) {
        let to = TransferRequest::default();
        text = results::transferred(&session.command("/transfer", &to).await?) + "\n";
    }

    let group = session.group.map(|group| session.names.of(group));
    text += &results::node_drained(id, Priority::new(member.priority), group);
    session.tell(&changed, &text)?;

    let verdict = stop_verdict(session, id, SETTLES_WITHIN).await?;
    match verdict.safe {
        true if session.is_for_program() => {}
        true => session.tell(&verdict, &verdict)?,
        false => complain(format_args!("warning: {verdict}")),
    }
    Ok(())
}

pub(super) async fn bootstrap(session: &Session<'_>) -> Result<(), Failure> {
    session.command::<()>("/found", &()).await?;
    session.tell(&(), &results::BOOTSTRAPPED)
}

pub(super) async fn snapshot(session: &Session<'_>) -> Result<(), Failure> {
    let taken: SnapshotTaken = session.command("/snapshot", &()).await?;
    session.tell(&taken, &results::snapshot_taken(taken.last))
}

pub(super) async fn transfer(session: &Session<'_>, to: Option<u64>) -> Result<(), Failure> {
    let to = TransferRequest { to };
    let done: Transferred = session.command("/transfer", &to).await?;
    session.tell(&done, &results::transferred(&done))
}

/// How long to wait for a new leader to hear from its followers.
const SETTLES_WITHIN: Duration = Duration::from_secs(3);
const LOOK_EVERY: Duration = Duration::from_secs(1);
