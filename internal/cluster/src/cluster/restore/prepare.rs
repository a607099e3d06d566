//! Makes sure that a reserved group exists and can commit, before its backup is uploaded.
//!
//! The group is created if it is missing, and replaced if too many of its replicas have stopped.

use super::commit::ready;
use super::peers::confirming;
use super::set_aside::set_aside;
use crate::api::Problem;
use crate::api::directory::{GroupRecord, NewPlacedGroup};
use crate::api::restore::{RestoreTarget, Subject};
use crate::cluster::creation::Creation;
use crate::cluster::current::CurrentReplica;
use crate::cluster::errors::rejected;
use crate::cluster::local::LocalContext;
use crate::cluster::messages::RestoreQuestion;
use crate::cluster::placement::without;
use crate::cluster::state::{Command, DirectoryData, GroupChange, Lineage};

pub(super) async fn prepare(
    local: &LocalContext,
    restore: u64,
    target: RestoreTarget,
) -> Result<GroupRecord, Problem> {
    let subject = Subject::of(target.id, &target.label);
    let current = ready(local).await?;

    let held = current
        .copy
        .read()
        .restores
        .held(restore, &subject)
        .cloned();
    let reservation = match held {
        Ok(reservation) => reservation,
        Err(reason) => {
            let done = finished(&current.copy.read(), restore, &subject);
            return done.ok_or_else(|| rejected(&reason));
        }
    };

    let holder = current.copy.read().holder(&subject);
    if let Some(holder) = holder.filter(|it| it.is_live) {
        give_up_if_stopped(local, &current, holder.lineage).await?;
    }

    let new = new_group(&current.copy.read(), &subject, &target);
    let mut group = Creation::new(local, new)?
        .for_restore(restore)
        .advance()
        .await?;
    group.is_restoring = true;

    // Pin the group only if it has all its voters. With too few hosts, placement stays in charge of
    // it, so that it gets its other replicas when hosts join.
    let holder = current.copy.read().holder(&subject);
    let is_new = holder.map(|it| it.lineage) != reservation.former;
    let has_all_voters = target
        .replicas
        .is_none_or(|it| group.voters.len() >= it.into());
    if target.is_pinned && is_new && has_all_voters {
        let pin = Command::Group(group.id, GroupChange::SetReplicas(None));
        current.update(vec![pin]).await?;
    }

    Ok(group)
}

/// The group's record, if it has been restored since this restore began. That happens when the
/// response to its upload was lost.
fn finished(state: &DirectoryData, restore: u64, subject: &Subject) -> Option<GroupRecord> {
    let group = state.record(state.holder(subject)?.lineage.id)?;
    let is_done = group.last_restore?.restore >= restore && !group.is_restoring;
    is_done.then_some(group)
}

/// The request that creates the group. A named group keeps its id from the backup, unless the
/// cluster has given the name a different id or has already used that one.
fn new_group(state: &DirectoryData, subject: &Subject, target: &RestoreTarget) -> NewPlacedGroup {
    let keeps_id = match subject {
        Subject::Id(_) => true,
        Subject::Name(_) => {
            state.holder(subject).is_none() && !state.groups.contains_key(&target.id)
        }
    };

    NewPlacedGroup {
        id: keeps_id.then_some(target.id),
        label: target.label.clone(),
        replicas: target.replicas,
    }
}

/// Takes the group out of service if it cannot commit a backup, because too many voters have
/// stopped or have no replica. An unreachable host does not count, because it may return.
async fn give_up_if_stopped(
    local: &LocalContext,
    current: &CurrentReplica,
    group: Lineage,
) -> Result<(), Problem> {
    let Some(entry) = current.copy.read().groups.get(&group.id).cloned() else {
        return Ok(());
    };
    let record = entry.record(group.id);

    let present = without(&record.voters, &record.missing);
    let stopped = confirming(local, &present, RestoreQuestion::IsStopped(group.id)).await;
    if present.len() - stopped.len() > record.voters.len() / 2 {
        return Ok(());
    }

    if !entry.is_named {
        return Err(rejected(
            &"too many of its replicas have stopped or are lost, and a host uses an id only once: use `create-group` with a new id, \
              and restore the file with --group. If all its disks are lost, `forget-group` frees the id",
        ));
    }

    set_aside(local, current, group).await
}
