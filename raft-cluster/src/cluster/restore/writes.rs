//! Keeps a host from acknowledging a write that a restore discards.
//!
//! A host that was down or cut off has missed the reservation, and its replica may commit before its copy of the directory has
//! caught up. So a host acknowledges writes only under a lease, and a restore that has not reached every host waits until those
//! leases are over. Groups must serve without the directory, so a quorum of the group's own voters can give a lease too.
//!
//! The check follows the commit, because a proposal may wait through a whole partition.

use std::pin::pin;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::{Either, select};
use futures_util::stream::FuturesUnordered;
use raft_core::internal::cluster::Holding;
use tokio::time::{Instant, sleep};

use super::commit::ready;
use crate::api::restore::Subject;
use crate::cluster::local::{ANSWER_WITHIN, Local};
use crate::cluster::messages::{Answer, CommittedWrite, Question, RestoreQuestion};
use crate::cluster::placement::without;
use crate::cluster::reserved::check_group;
use crate::cluster::state::{Members, lock};

/// The time for which a host relies on its knowledge of the reservations. It must be the same on all hosts.
pub(super) const LEASE: Duration = Duration::from_secs(2);
/// A write does not wait for an election in the directory.
const ASK_VOTERS_AFTER: Duration = Duration::from_millis(20);

pub(super) async fn may_acknowledge(local: &Local, write: CommittedWrite) -> bool {
    // Boxed, so that this rare step does not enlarge the future of every command.
    if !has_lease(local, write.group) && !Box::pin(renew_lease(local, write)).await {
        return false;
    }

    check_group(local, write.group).is_ok() && !is_discarded(local, write)
}

/// Whether this host's copy has a restore that the writer did not know of, and that discards the write or has done so.
pub(super) fn is_discarded(local: &Local, write: CommittedWrite) -> bool {
    let Some(copy) = local.copy() else {
        return false;
    };
    let state = copy.read();
    if state.restores.revision <= write.revision {
        return false;
    }

    let last_restore = state
        .holder(&Subject::Id(write.group))
        .and_then(|it| state.restores.last_restore(it.lineage));
    state.is_group_reserved(write.group) || last_restore.is_some_and(|it| it.index > write.index)
}

fn has_lease(local: &Local, group: u64) -> bool {
    let leases = lock(&local.write_leases);
    let latest = leases.of_host.max(leases.of_groups.get(&group).copied());
    latest.is_some_and(|began| began.elapsed() < LEASE)
}

/// Returns `false` if a voter objects to the write, or if the replica is gone.
async fn renew_lease(local: &Local, write: CommittedWrite) -> bool {
    if local.view().leader().is_none() {
        return renew_at_voters(local, write).await;
    }

    let at_directory = pin!(renew_at_directory(local));
    let at_voters = pin!(async {
        sleep(ASK_VOTERS_AFTER).await;
        renew_at_voters(local, write).await
    });
    match select(at_directory, at_voters).await {
        Either::Left((is_renewed, at_voters)) => is_renewed || at_voters.await,
        Either::Right((is_renewed, _)) => is_renewed,
    }
}

async fn renew_at_directory(local: &Local) -> bool {
    let began = Instant::now();
    if ready(local).await.is_err() {
        return false;
    }

    let mut leases = lock(&local.write_leases);
    leases.of_host = Some(began);
    leases.of_groups.clear();
    true
}

/// Only an objection denies the lease. A voter of an earlier release cannot answer, and must not stop the group's writes.
async fn renew_at_voters(local: &Local, write: CommittedWrite) -> bool {
    let began = Instant::now();
    let holding = local
        .holdings(&[write.group])
        .await
        .unwrap_or_default()
        .pop();
    let Some(Holding::Replica(view)) = holding else {
        return false;
    };
    let voters = Members::of(&view).voters;

    let question = RestoreQuestion::KeepsWrite(write);
    let mut answers: FuturesUnordered<_> = without(&voters, &[local.id])
        .into_iter()
        .map(|voter| local.ask(voter, Question::Restore(question), ANSWER_WITHIN))
        .collect();

    let mut agreeing = usize::from(voters.contains(&local.id));
    while agreeing <= voters.len() / 2
        && let Some(answer) = answers.next().await
    {
        if matches!(answer, Answer::Rejected(_)) {
            return false;
        }
        agreeing += usize::from(matches!(answer, Answer::Done));
    }

    lock(&local.write_leases)
        .of_groups
        .insert(write.group, began);
    true
}
